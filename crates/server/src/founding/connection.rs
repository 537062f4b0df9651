//! A short-lived connection for one question or greeting.

use std::io;
use std::net::{TcpStream as StdStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use replica::admission::Hello;
use replica::founding::Answer;

use crate::net::transport::{Transport, server_name};
use crate::peer::codec::{self, Greeting};
use crate::peer::frame::FrameReader;
use crate::peer::handshake::{HANDSHAKE_BYTES_MAX, MAGIC};

/// The longest time that a whole exchange may take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The longest answer: it lists the members.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A blocking connection.
pub(super) struct Connection {
    transport: Transport,
    reader: FrameReader,
    deadline: Instant,
}

impl Connection {
    /// Dials a peer address.
    pub(super) fn dial(
        address: &str,
        tls: Option<&Arc<rustls::ClientConfig>>,
    ) -> io::Result<Connection> {
        let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for resolved in address.to_socket_addrs()? {
            match StdStream::connect_timeout(&resolved, TIMEOUT) {
                Ok(socket) => {
                    let tls = match tls {
                        Some(config) => Some((config, server_name(address)?)),
                        None => None,
                    };
                    let socket = blocking(socket)?;
                    return Ok(Connection::new(
                        Transport::dial(socket, tls)?,
                        ANSWER_BYTES_MAX,
                    ));
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Takes a connection from the peer port.
    pub(super) fn accept(
        socket: StdStream,
        tls: Option<&Arc<rustls::ServerConfig>>,
    ) -> io::Result<Connection> {
        let transport = Transport::accept(blocking(socket)?, tls)?;
        Ok(Connection::new(transport, HANDSHAKE_BYTES_MAX))
    }

    fn new(transport: Transport, bytes_max: usize) -> Connection {
        Connection {
            transport,
            reader: FrameReader::new(bytes_max),
            deadline: Instant::now() + TIMEOUT,
        }
    }

    /// Asks the other node, and returns its answer.
    pub(super) fn ask(&mut self, question: Hello) -> io::Result<Answer> {
        self.send(&Greeting::Hello(question))?;
        match self.receive() {
            Ok(Greeting::Answer(answer)) => Ok(answer),
            Ok(Greeting::Refused(refused)) => Err(io::Error::other(refused.text)),
            Ok(_) => Err(io::Error::other("it gave no answer")),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(io::Error::other(
                "it does not answer such questions: is it an older release?",
            )),
            Err(error) => Err(error),
        }
    }

    /// Waits for the other node's greeting.
    pub(super) fn hear(&mut self) -> io::Result<Hello> {
        match self.receive()? {
            Greeting::Hello(hello) => Ok(hello),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    pub(super) fn send(&mut self, greeting: &Greeting) -> io::Result<()> {
        let mut out = Vec::new();
        codec::encode_greeting(greeting, true, &mut out);
        let mut sent = 0;
        loop {
            let step = match sent < out.len() {
                true => self.transport.write(&out[sent..]),
                false => self.transport.flush().map(|()| 0),
            };
            match step {
                Ok(0) if sent < out.len() => return Err(io::ErrorKind::WriteZero.into()),
                Ok(0) => return Ok(()),
                Ok(count) => sent += count,
                Err(error) => self.allow_retry(error)?,
            }
        }
    }

    fn receive(&mut self) -> io::Result<Greeting> {
        let mut scratch = [0; 4096];
        loop {
            if !self.reader.is_prefix_taken() {
                match self.reader.take_prefix::<{ MAGIC.len() }>() {
                    Some(magic) if magic != MAGIC => return Err(io::ErrorKind::InvalidData.into()),
                    _ => {}
                }
            }
            if self.reader.is_prefix_taken()
                && let Some(body) = self.reader.next_body().map_err(io::Error::other)?
            {
                return codec::decode_greeting(body).map_err(io::Error::other);
            }
            match self.transport.read(&mut scratch) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.reader.extend(&scratch[..count]),
                Err(error) => self.allow_retry(error)?,
            }
        }
    }

    /// Returns `Ok` if a system call timed out and may be retried before the deadline.
    fn allow_retry(&self, error: io::Error) -> io::Result<()> {
        match error.kind() {
            io::ErrorKind::WouldBlock if Instant::now() < self.deadline => Ok(()),
            io::ErrorKind::WouldBlock => Err(io::ErrorKind::TimedOut.into()),
            _ => Err(error),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.transport.close();
    }
}

/// Makes the socket blocking, with short timeouts.
fn blocking(socket: StdStream) -> io::Result<TcpStream> {
    let patience = Some(Duration::from_millis(100));
    socket.set_nonblocking(false)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(patience)?;
    socket.set_write_timeout(patience)?;
    Ok(TcpStream::from_std(socket))
}
