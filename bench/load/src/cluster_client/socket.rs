//! A socket that never blocks, with its buffers.

use std::io::{self, Read, Write};

use mio::{Interest, Registry, Token, net::TcpStream};

pub(super) struct Socket {
    stream: TcpStream,
    output: Vec<u8>,
    /// The beginning of a reply whose end has not come.
    input: Vec<u8>,
}

impl Socket {
    /// Connects, and waits for it. Its events have `number` as their token.
    pub(super) fn open(address: &str, number: usize, registry: &Registry) -> io::Result<Socket> {
        let stream = std::net::TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        let interest = Interest::READABLE | Interest::WRITABLE;
        registry.register(&mut stream, Token(number), interest)?;
        Ok(Socket {
            stream,
            output: Vec::new(),
            input: Vec::new(),
        })
    }

    pub(super) fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Writes as much of the output as the socket takes.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(bytes) => drop(self.output.drain(..bytes)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the kept bytes, followed by all that have arrived.
    pub(super) fn receive(&mut self) -> io::Result<Vec<u8>> {
        match self.stream.read_to_end(&mut self.input) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Ok(std::mem::take(&mut self.input))
            }
            Err(error) => Err(error),
            Ok(_) => Err(io::Error::other("the server closed the connection")),
        }
    }

    /// Keeps the unused end of the received bytes.
    pub(super) fn keep(&mut self, rest: Vec<u8>) {
        self.input = rest;
    }
}
