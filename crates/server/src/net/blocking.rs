//! A blocking stream over TCP or TLS, for the tools and for threads beside the reactor.

use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use socket2::{Domain, SockRef, Socket, Type};

use super::transport::Transport;

/// A blocking stream. A call that exceeds its timeout fails with [`ErrorKind::TimedOut`], and may be
/// repeated. Over TLS, the first write makes the handshake.
#[derive(Debug)]
pub struct BlockingStream(Transport);

impl BlockingStream {
    /// Connects to the first address that answers. With `tls`, the server's certificate must name
    /// `host`. The timeout applies to each address, and to each later read and write.
    ///
    /// # Errors
    /// The failure at the last address.
    pub fn dial(
        addresses: &[SocketAddr],
        tls: Option<&Arc<ClientConfig>>,
        host: &str,
        timeout: Duration,
    ) -> io::Result<Self> {
        Self::dial_watched(addresses, tls, host, timeout, |_| Ok(()))
    }

    /// Like [`dial`](Self::dial), but shows each socket to `watch` before it connects.
    pub(crate) fn dial_watched(
        addresses: &[SocketAddr],
        tls: Option<&Arc<ClientConfig>>,
        host: &str,
        timeout: Duration,
        watch: impl Fn(&Socket) -> io::Result<()>,
    ) -> io::Result<Self> {
        let mut socket = Err(io::Error::other("the host has no address"));
        for address in addresses {
            socket = socket.or_else(|_| {
                let socket = Socket::new(Domain::for_address(*address), Type::STREAM, None)?;
                watch(&socket)?;
                socket.connect_timeout(&(*address).into(), timeout)?;
                socket.set_tcp_nodelay(true).map(|()| socket)
            });
        }
        Self::of_socket(socket?, tls, host, timeout)
    }

    /// Like [`dial`](Self::dial), for a Unix socket. Reads, writes, peeks and timeouts are the same calls for both kinds.
    ///
    /// # Errors
    /// If nobody listens at the path.
    pub fn dial_unix(
        path: &Path,
        tls: Option<&Arc<ClientConfig>>,
        host: &str,
        timeout: Duration,
    ) -> io::Result<Self> {
        let socket = OwnedFd::from(UnixStream::connect(path)?);
        Self::of_socket(socket.into(), tls, host, timeout)
    }

    fn of_socket(
        socket: Socket,
        tls: Option<&Arc<ClientConfig>>,
        host: &str,
        timeout: Duration,
    ) -> io::Result<Self> {
        let socket = mio::net::TcpStream::from_std(socket.into());
        Self::new(Transport::dial(socket, tls, host)?, timeout)
    }

    /// Makes a stream block. No poll may watch it any more.
    pub(crate) fn new(transport: Transport, timeout: Duration) -> io::Result<Self> {
        let stream = Self(transport);
        stream.socket().set_nonblocking(false)?;
        stream.set_read_timeout(timeout)?;
        stream.set_write_timeout(timeout)?;
        Ok(stream)
    }

    /// Hands all bytes to the socket.
    ///
    /// # Errors
    /// If the handshake or a write fails. Some of the bytes may have been sent.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes)?;
        self.flush()
    }

    /// Makes only the TLS handshake, and returns the certificate that the other side has shown.
    ///
    /// # Errors
    /// If the handshake fails.
    pub fn into_certificate(mut self) -> io::Result<Option<Vec<u8>>> {
        self.handshake()?;
        self.close();
        Ok(self.0.certificate().map(Vec::from))
    }

    /// Completes the TLS handshake, if there is one.
    pub(crate) fn handshake(&mut self) -> io::Result<()> {
        self.0.handshake().map_err(name_timeout)
    }

    /// Tells the other side that no more bytes follow.
    pub(crate) fn close(&mut self) {
        self.0.close();
    }

    /// # Errors
    /// If the timeout is zero.
    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket().set_read_timeout(Some(timeout))
    }

    /// # Errors
    /// If the timeout is zero.
    pub fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket().set_write_timeout(Some(timeout))
    }

    /// Returns true if the other side has closed the connection. It neither waits nor takes input.
    pub fn is_closed(&self) -> bool {
        if self.socket().set_nonblocking(true).is_err() {
            return true;
        }
        let is_open = match self.0.socket().peek(&mut [0]) {
            Ok(count) => count > 0,
            Err(error) => error.kind() == ErrorKind::WouldBlock,
        };
        self.socket().set_nonblocking(false).is_err() || !is_open
    }

    pub fn is_tls(&self) -> bool {
        matches!(self.0, Transport::Tls(_))
    }

    /// Returns true until the TLS handshake is complete.
    pub fn is_handshaking(&self) -> bool {
        self.0.is_handshaking()
    }

    pub(crate) fn socket(&self) -> SockRef<'_> {
        self.0.socket().into()
    }
}

impl Read for BlockingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(name_timeout)
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.handshake()?;
        self.0.write(bytes).map_err(name_timeout)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush().map_err(name_timeout)
    }
}

/// A blocking socket reports its timeout as `WouldBlock`.
fn name_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
        _ => error,
    }
}
