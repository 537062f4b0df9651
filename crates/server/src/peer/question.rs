//! A short-lived connection for one question or greeting.

use std::io::{self, Read as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use group::admission::Hello;
use group::founding::Answer;

use crate::net::blocking::BlockingStream;
use crate::net::resolver::RESOLVER;
use crate::net::transport::{ServerTls, Transport, host_of};
use crate::peer::codec::{self, Greeting};
use crate::peer::frame::FrameReader;
use crate::peer::handshake::HANDSHAKE_BYTES_MAX;
use crate::peer::next_greeting;

/// The timeout for connecting, for each write, and for a whole greeting.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The longest answer: it lists the members.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A blocking connection.
pub(crate) struct Connection {
    stream: BlockingStream,
    reader: FrameReader,
}

impl Connection {
    /// Dials a peer address.
    pub(crate) fn dial(
        address: &str,
        tls: Option<&Arc<rustls::ClientConfig>>,
    ) -> io::Result<Connection> {
        let (addresses, _) = RESOLVER.wait(address)?;
        let stream = BlockingStream::dial(&addresses, tls, host_of(address), TIMEOUT)?;
        Ok(Connection::new(stream, ANSWER_BYTES_MAX))
    }

    /// Takes a connection from the peer port.
    pub(crate) fn accept(socket: TcpStream, tls: Option<&ServerTls>) -> io::Result<Connection> {
        socket.set_nodelay(true)?;
        let transport = Transport::accept(mio::net::TcpStream::from_std(socket), tls)?;
        let stream = BlockingStream::new(transport, TIMEOUT)?;
        Ok(Connection::new(stream, HANDSHAKE_BYTES_MAX))
    }

    fn new(stream: BlockingStream, bytes_max: usize) -> Connection {
        Connection {
            stream,
            reader: FrameReader::new(bytes_max),
        }
    }

    /// Asks the other node, and returns its answer.
    pub(crate) fn ask(&mut self, question: Hello) -> io::Result<Answer> {
        self.send(&Greeting::Hello(question))?;
        match self.receive() {
            Ok(Greeting::Answer(answer)) => Ok(answer),
            Ok(Greeting::Refused(refused)) => Err(io::Error::other(refused.text)),
            Ok(_) => Err(io::Error::other("it gave no answer")),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(io::Error::other(
                "it closed the connection without an answer",
            )),
            Err(error) => Err(error),
        }
    }

    /// Waits for the other node's greeting.
    pub(crate) fn hear(&mut self) -> io::Result<Hello> {
        match self.receive()? {
            Greeting::Hello(hello) => Ok(hello),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    pub(crate) fn send(&mut self, greeting: &Greeting) -> io::Result<()> {
        let mut out = Vec::new();
        codec::encode_greeting(greeting, true, &mut out);
        self.stream.send(&out)
    }

    fn receive(&mut self) -> io::Result<Greeting> {
        let (mut scratch, started) = ([0; 4096], Instant::now());
        loop {
            if let Some(greeting) = next_greeting(&mut self.reader)? {
                return Ok(greeting);
            }
            if started.elapsed() >= TIMEOUT {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match self.stream.read(&mut scratch)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.reader.extend(&scratch[..count]),
            }
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.stream.close();
    }
}
