//! A blocking connection to a source, with or without TLS.

use std::io::{self, BufRead, ErrorKind, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ClientConfig;

use super::steps::{End, Steps};
use crate::config::Address;
use crate::net::blocking::BlockingStream;
use crate::net::resolver::{Answer, Query, RESOLVER};
use crate::ports::tls::ClientTlsNames;

/// As in Redis, a link trusts `tls-ca` and shows the certificate of the client port.
pub(super) const TLS_SETTINGS: ClientTlsNames = ClientTlsNames {
    ca: "tls-ca",
    cert: "tls-cert",
    key: "tls-key",
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The silence after which a source counts as lost: Redis's default `repl-timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The interval at which a waiting link checks whether it was replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most bytes of one read.
const READ_BYTES: usize = 256 << 10;

/// The longest reply of the handshake.
const REPLY_BYTES_MAX: usize = 64 << 10;

/// A connection, and the bytes that have arrived but are not consumed.
pub(super) struct Connection<'a> {
    stream: BlockingStream,
    /// The request for the source's current addresses, if the link uses a remembered one.
    query: Option<Query>,
    steps: &'a Steps,
    scratch: Vec<u8>,
    buffer: Vec<u8>,
    /// The consumed bytes at the start of `buffer`.
    start: usize,
    /// The time since which the link has waited in vain.
    silent_since: Option<Instant>,
    /// The reason why a read through [`BufRead`] has failed.
    failure: Option<End>,
}

impl<'a> Connection<'a> {
    pub(super) fn open(
        address: &Address,
        tls: Option<Arc<ClientConfig>>,
        steps: &'a Steps,
    ) -> Result<Self, End> {
        let (stream, query) = connect(address, tls)
            .map_err(|error| End::Down(format!("cannot connect: {}", words(&error))))?;
        Ok(Connection {
            stream,
            query,
            steps,
            scratch: vec![0; READ_BYTES],
            buffer: Vec::new(),
            start: 0,
            silent_since: None,
            failure: None,
        })
    }

    pub(super) fn send(&mut self, args: &[&[u8]]) -> Result<(), End> {
        let mut request = Vec::new();
        resp::encode_request(&mut request, args);
        self.stream.send(&request).map_err(lost)
    }

    /// Sends a command, and returns the first line of its reply.
    pub(super) fn call(&mut self, args: &[&[u8]]) -> Result<String, End> {
        self.send(args)?;
        self.line()
    }

    /// Reads a line. It skips the empty lines with which a busy source keeps the connection alive.
    pub(super) fn line(&mut self) -> Result<String, End> {
        loop {
            match self.pending().iter().position(|byte| *byte == b'\n') {
                Some(end) => {
                    let line = self.take(end + 1)?;
                    if !line.trim_ascii().is_empty() {
                        return Ok(String::from_utf8_lossy(line.trim_ascii()).into_owned());
                    }
                }
                None if self.pending().len() > REPLY_BYTES_MAX => return Err(not_redis()),
                None => _ = self.receive()?,
            }
        }
    }

    /// Reads exactly `count` bytes of a reply.
    pub(super) fn take(&mut self, count: usize) -> Result<Vec<u8>, End> {
        if count > REPLY_BYTES_MAX {
            return Err(not_redis());
        }
        while self.pending().len() < count {
            self.receive()?;
        }
        self.start += count;
        Ok(self.buffer[self.start - count..self.start].to_vec())
    }

    /// Waits briefly for more bytes. Returns false if none came.
    pub(super) fn receive(&mut self) -> Result<bool, End> {
        if self.steps.is_replaced() {
            return Err(End::Replaced);
        }
        if let Some(Answer::Current(addresses)) =
            (self.query.as_ref()).map(|it| RESOLVER.poll(it, None))
        {
            self.query = None;
            let used = self.stream.socket().peer_addr().map_err(lost)?.as_socket();
            if used.is_none_or(|it| !addresses.contains(&it)) {
                return Err(End::Down("the source has another address now".to_owned()));
            }
        }
        self.buffer.drain(..std::mem::take(&mut self.start));
        match self.stream.read(&mut self.scratch) {
            Ok(0) => Err(lost(ErrorKind::UnexpectedEof.into())),
            Ok(count) => {
                self.buffer.extend_from_slice(&self.scratch[..count]);
                self.silent_since = None;
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                match self.silent_since.get_or_insert_with(Instant::now).elapsed() < SILENCE_MAX {
                    true => Ok(false),
                    false => Err(End::Down("the source has sent nothing for 60 s".to_owned())),
                }
            }
            Err(error) => Err(lost(error)),
        }
    }

    /// Takes the reason why a read through [`BufRead`] has failed.
    pub(super) fn take_failure(&mut self) -> Option<End> {
        self.failure.take()
    }

    pub(super) fn pending(&self) -> &[u8] {
        &self.buffer[self.start..]
    }
}

impl Read for Connection<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for Connection<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.pending().is_empty() {
            if let Err(end) = self.receive() {
                self.failure = Some(end);
                return Err(ErrorKind::ConnectionAborted.into());
            }
        }
        Ok(self.pending())
    }

    fn consume(&mut self, count: usize) {
        self.start += count;
    }
}

fn connect(
    address: &Address,
    tls: Option<Arc<ClientConfig>>,
) -> io::Result<(BlockingStream, Option<Query>)> {
    let ((addresses, query), host) = (RESOLVER.wait(&address.to_string())?, &address.host);
    let mut stream = BlockingStream::dial(&addresses, tls.as_ref(), host, CONNECT_TIMEOUT)?;
    stream.handshake()?;
    stream.set_read_timeout(POLL_INTERVAL)?;
    stream.set_write_timeout(SILENCE_MAX)?;
    Ok((stream, query))
}

pub(super) fn not_redis() -> End {
    End::Down("the answer is not that of a Redis; check the port and tls-replication".to_owned())
}

fn lost(error: io::Error) -> End {
    End::Down(format!("connection lost: {}", words(&error)))
}

fn words(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(cause) => TLS_SETTINGS.explain(cause),
        None if error.kind() == ErrorKind::UnexpectedEof => "closed by the source".to_owned(),
        None if error.kind() == ErrorKind::TimedOut => "no answer in time".to_owned(),
        None => error.to_string(),
    }
}
