//! A real Redis to compare with or import from.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use tempfile::TempDir;

use crate::{Connection, free_ports, poll};

/// A `redis-server` that starts empty, in a temporary directory.
pub struct Redis {
    pub port: u16,
    child: Child,
    directory: TempDir,
}

impl Redis {
    /// Starts any version, with DEBUG enabled. Prints a reason and returns `None` if Redis is not
    /// installed.
    pub fn start(settings: &[&str]) -> Option<Redis> {
        installed_version()?;
        Some(Redis::spawn(
            &[&["--enable-debug-command", "yes"], settings].concat(),
        ))
    }

    /// Starts Redis 7.0, the reference for exact replies. Prints a reason and returns `None` if
    /// that version is not installed.
    pub fn reference(settings: &[&str]) -> Option<Redis> {
        let version = installed_version()?;
        if !version.contains("v=7.0.") {
            crate::skip(&format!("redis-server is not 7.0: {version}"));
            return None;
        }
        Some(Redis::spawn(settings))
    }

    fn spawn(settings: &[&str]) -> Redis {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let port = free_ports(1)[0];
        let child = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", "", "--appendonly", "no", "--daemonize", "no"])
            .args(settings)
            .arg("--dir")
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("redis-server starts");
        let redis = Redis {
            port,
            child,
            directory,
        };
        poll("Redis answers", || {
            let mut connection = Connection::open(port).ok()?;
            connection.ask(&["PING"]).ok().map(drop)
        });
        redis
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.port).expect("Redis takes connections")
    }

    /// Returns the path of the RDB file.
    pub fn file(&self) -> PathBuf {
        self.directory.path().join("dump.rdb")
    }

    /// Saves, and returns the bytes of the file.
    pub fn save(&self) -> Vec<u8> {
        self.connect().call(&["SAVE"]);
        fs::read(self.file()).expect("the saved file")
    }

    /// Returns the server's working directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn kill(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}

fn installed_version() -> Option<String> {
    let Ok(output) = Command::new("redis-server").arg("--version").output() else {
        crate::skip("redis-server is not installed");
        return None;
    };
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}
