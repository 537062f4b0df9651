//! A unix socket for clients of the same machine.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mio::net::TcpStream;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use super::Origin;
use crate::config::FileMode;
use crate::error::ServeError;
use crate::net::blocking::BlockingStream;

/// A bound unix socket. Its file is removed when it is dropped, unless the socket outlives this process.
#[derive(Debug)]
pub(crate) struct LocalListener {
    socket: UnixListener,
    path: PathBuf,
    keeps_file: bool,
}

impl LocalListener {
    /// Binds the socket, replacing a stale one from a dead process.
    pub(crate) fn bind(path: &Path, mode: Option<FileMode>) -> Result<LocalListener, ServeError> {
        let fail = |source| failure(path, source);
        if is_abandoned(path).map_err(fail)? {
            fs::remove_file(path).map_err(fail)?;
        }
        let socket = UnixListener::bind(path).map_err(fail)?;
        LocalListener::new(socket, path, mode, false)
    }

    /// Takes a socket that the service manager keeps.
    pub(crate) fn inherit(
        socket: UnixListener,
        path: &Path,
        mode: Option<FileMode>,
    ) -> Result<LocalListener, ServeError> {
        LocalListener::new(socket, path, mode, true)
    }

    fn new(
        socket: UnixListener,
        path: &Path,
        mode: Option<FileMode>,
        keeps_file: bool,
    ) -> Result<LocalListener, ServeError> {
        let fail = |source| failure(path, source);
        let listener = LocalListener {
            socket,
            path: path.to_owned(),
            keeps_file,
        };
        listener.socket.set_nonblocking(true).map_err(fail)?;
        if let Some(FileMode(mode)) = mode {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(fail)?;
        }
        Ok(listener)
    }

    pub(crate) fn keep_file(&mut self) {
        self.keeps_file = true;
    }

    pub(super) fn register(&self, registry: &Registry, token: Token) -> io::Result<()> {
        let descriptor = self.socket.as_raw_fd();
        registry.register(&mut SourceFd(&descriptor), token, Interest::READABLE)
    }

    /// Accepts a connection and wraps it as a TCP stream, because reads and writes work the same.
    /// Do not use its address or socket options.
    pub(super) fn accept(&self) -> io::Result<(TcpStream, Origin)> {
        let (socket, _) = self.socket.accept()?;
        socket.set_nonblocking(true)?;
        let stream = std::net::TcpStream::from(OwnedFd::from(socket));
        Ok((
            TcpStream::from_std(stream),
            Origin::Local(self.path.clone()),
        ))
    }
}

impl Drop for LocalListener {
    fn drop(&mut self) {
        if !self.keeps_file {
            // If this fails, the next process to bind removes the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl AsFd for LocalListener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn failure(path: &Path, source: io::Error) -> ServeError {
    ServeError::Bind {
        setting: "unixsocket",
        address: path.display().to_string(),
        source,
    }
}

/// Returns true if there is a socket at this path at which nobody listens.
fn is_abandoned(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
        Ok(found) if !found.file_type().is_socket() => Ok(false),
        Ok(_) => match BlockingStream::dial_unix(path, None, "", Duration::from_secs(1)) {
            Ok(_) => Ok(false),
            Err(error) => Ok(error.kind() == io::ErrorKind::ConnectionRefused),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_socket_of_a_dead_process_is_replaced() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("socket");
        drop(UnixListener::bind(&path).expect("bound"));
        let living = LocalListener::bind(&path, Some(FileMode(0o600))).expect("nobody listens");
        let mode = fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let error = LocalListener::bind(&path, None).expect_err("in use");
        assert!(error.to_string().contains("unixsocket"), "{error}");
        drop(living);
        assert!(!path.exists());

        fs::write(&path, "a file of somebody").expect("written");
        LocalListener::bind(&path, None).expect_err("no socket");
        assert!(path.exists());
    }
}
