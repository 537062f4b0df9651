//! A blocking connection to one node, with timeouts.
//!
//! A request may be resent only if it certainly never arrived. Callers must know that, so there are
//! no hidden retries and no pool.

use std::{
    io::{self, ErrorKind, Read},
    sync::{
        Once,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use procedures::console::ClientError;
use resp::{ReplyBuffer, ReplyLimits, Value, encode_request};
use server::{BlockingStream, ClientTlsNames, config::Address};

use crate::login::Login;

/// The interval at which a wait checks for Ctrl-C.
const INTERRUPT_POLL: Duration = Duration::from_millis(100);

/// The first byte of a TLS alert (RFC 8446, section 5.1), which a TLS port sends to a plaintext
/// client. No RESP reply begins with it.
const TLS_ALERT: u8 = 0x15;

/// The beginning of the reply to AUTH if the default user has no password.
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password";

/// A connection to one node.
pub(crate) struct Connection {
    address: Address,
    stream: BlockingStream,
    tls_flags: &'static ClientTlsNames,
    replies: ReplyBuffer,
    /// True once the node has sent anything.
    has_heard: bool,
    /// The timeout for writing a request.
    send_timeout: Duration,
}

impl Connection {
    /// Connects and logs in.
    pub(crate) fn open(
        address: &Address,
        login: &Login,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let stream =
            connect(address, login, timeout).map_err(|error| ClientError::Unreachable {
                address: address.clone(),
                reason: plain_reason(&error),
            })?;
        let mut connection = Self {
            address: address.clone(),
            stream,
            tls_flags: login.tls_flags(),
            replies: ReplyBuffer::default(),
            has_heard: false,
            send_timeout: timeout,
        };
        match (connection.log_in(login, timeout), login.with_mark()) {
            (Err(ClientError::Refused { reason, .. }), Some(marked))
                if reason.starts_with("WRONGPASS") =>
            {
                connection.log_in(&marked, timeout)?
            }
            (outcome, _) => outcome?,
        }
        Ok(connection)
    }

    /// Sets the time for which the node may leave a request unread.
    pub(crate) fn set_send_timeout(&mut self, timeout: Duration) -> Result<(), ClientError> {
        self.send_timeout = timeout;
        let set = self.stream.set_write_timeout(timeout);
        set.map_err(|error| self.lost(&error))
    }

    /// Raises the limit for the lines of later replies. Call it while no reply is on its way.
    pub(crate) fn set_line_bytes_max(&mut self, line_bytes_max: usize) {
        self.replies = ReplyBuffer::with_limits(ReplyLimits {
            line_bytes_max,
            ..ReplyLimits::default()
        });
    }

    /// Sends requests that [`encode_request`] wrote.
    pub(crate) fn send(&mut self, requests: &[u8]) -> Result<(), ClientError> {
        let Err(mut error) = self.stream.send(requests) else {
            return Ok(());
        };
        // A server that refuses our certificate closes at once. Its alert gives the reason.
        let is_closed = matches!(
            error.kind(),
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
        );
        if is_closed && !self.has_heard && self.stream.is_tls() {
            let alert = self.stream.read(&mut [0]).err();
            error = alert
                .filter(|it| it.kind() == ErrorKind::InvalidData)
                .unwrap_or(error);
        }
        Err(self.broken(&error))
    }

    /// Waits for the next reply or push. Without a `timeout` it waits until there is one.
    pub(crate) fn receive(
        &mut self,
        timeout: Option<Duration>,
        interrupted: Option<&AtomicBool>,
    ) -> Result<Value, ClientError> {
        let started = Instant::now();
        let mut chunk = [0; 16 * 1024];
        loop {
            let next = self.replies.next_value();
            if let Some(value) = next.map_err(|error| self.lost(&error))? {
                return Ok(value);
            }
            if interrupted.is_some_and(|flag| flag.load(Ordering::Relaxed)) {
                return Err(ClientError::Interrupted);
            }
            let left = timeout.map(|timeout| timeout.saturating_sub(started.elapsed()));
            if left == Some(Duration::ZERO) {
                let within = timeout.unwrap_or_default();
                return Err(ClientError::TimedOut {
                    address: self.address.clone(),
                    within,
                });
            }
            let wait = left.map_or(INTERRUPT_POLL, |left| left.min(INTERRUPT_POLL));
            let set = self.stream.set_read_timeout(wait);
            set.map_err(|error| self.lost(&error))?;
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(self.broken(&ErrorKind::UnexpectedEof.into())),
                Ok(_) if self.is_told_to_speak_tls(chunk[0]) => {
                    return Err(ClientError::NeedsTls {
                        address: self.address.clone(),
                    });
                }
                Ok(count) => {
                    self.has_heard = true;
                    self.replies.feed(&chunk[..count]);
                }
                Err(error) if error.kind() == ErrorKind::TimedOut => {}
                Err(error) => return Err(self.broken(&error)),
            }
        }
    }

    /// Sends one command and waits for its reply.
    pub(crate) fn call(
        &mut self,
        args: &[impl AsRef<[u8]>],
        timeout: Duration,
    ) -> Result<Value, ClientError> {
        let mut request = Vec::new();
        encode_request(&mut request, args);
        self.send(&request)?;
        loop {
            let value = self.receive(Some(timeout), None)?;
            if !matches!(value, Value::Push(_)) {
                return Ok(value);
            }
        }
    }

    /// Returns true if the node has closed this idle connection. Checking first avoids losing a
    /// request.
    pub(crate) fn is_closed(&self) -> bool {
        self.stream.is_closed()
    }

    /// The node's address, as it was given.
    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    fn log_in(&mut self, login: &Login, timeout: Duration) -> Result<(), ClientError> {
        let user = login.user.clone().unwrap_or_else(|| b"default".to_vec());
        if login.is_resp3 {
            let mut hello = vec![b"HELLO".to_vec(), b"3".to_vec()];
            if let Some(password) = &login.password {
                hello.extend([b"AUTH".to_vec(), user, password.clone()]);
            }
            self.must("HELLO 3", &hello, timeout)?;
        } else if let Some(password) = &login.password {
            let mut auth = vec![b"AUTH".to_vec()];
            auth.extend(login.user.clone());
            auth.push(password.clone());
            match self.must("AUTH", &auth, timeout) {
                Err(ClientError::Refused { reason, .. })
                    if login.is_password_optional && reason.starts_with(NO_PASSWORD) =>
                {
                    static WARNING: Once = Once::new();
                    let address = &self.address;
                    WARNING.call_once(|| {
                        eprintln!(
                            "quorate: warning: {address} has no password, so yours is not used"
                        )
                    });
                }
                outcome => outcome?,
            }
        }
        if login.database != 0 {
            let number = login.database.to_string().into_bytes();
            self.must("SELECT", &[b"SELECT".to_vec(), number], timeout)?;
        }
        Ok(())
    }

    fn must(
        &mut self,
        what: &'static str,
        args: &[Vec<u8>],
        timeout: Duration,
    ) -> Result<(), ClientError> {
        match self.call(args, timeout)?.as_error() {
            None => Ok(()),
            Some(error) => Err(ClientError::Refused {
                address: self.address.clone(),
                what,
                reason: String::from_utf8_lossy(error).into_owned(),
            }),
        }
    }

    fn is_told_to_speak_tls(&self, first: u8) -> bool {
        !self.has_heard && !self.stream.is_tls() && first == TLS_ALERT
    }

    /// Converts an I/O error. During the TLS handshake, the likely cause is a node without TLS.
    fn broken(&self, error: &io::Error) -> ClientError {
        if error.kind() == ErrorKind::TimedOut {
            return ClientError::TimedOut {
                address: self.address.clone(),
                within: self.send_timeout,
            };
        }
        let is_end = matches!(
            error.kind(),
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
        );
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        let reason = match (error.kind(), cause) {
            (ErrorKind::UnexpectedEof, _) => "closed by the node".to_owned(),
            (_, Some(cause)) => self.tls_flags.explain(cause),
            (_, None) => plain_reason(error),
        };
        let is_noise = matches!(cause, Some(rustls::Error::InvalidMessage(_)));
        match self.stream.is_handshaking() && (is_end || is_noise) {
            true => ClientError::NotTls {
                address: self.address.clone(),
                reason: match is_noise {
                    true => "it sent an unexpected reply".to_owned(),
                    false => reason,
                },
            },
            false => self.lost(&reason),
        }
    }

    fn lost(&self, reason: &dyn std::fmt::Display) -> ClientError {
        ClientError::Lost {
            address: self.address.clone(),
            reason: reason.to_string(),
        }
    }
}

/// Tries each socket address behind a name, sharing the time between them. A path is a unix socket.
fn connect(address: &Address, login: &Login, timeout: Duration) -> io::Result<BlockingStream> {
    let (tls, name) = (
        login.tls.as_ref(),
        login.tls_name.as_ref().unwrap_or(&address.host),
    );
    if address.host.starts_with('/') {
        return BlockingStream::dial_unix(address.host.as_ref(), tls, name, timeout);
    }
    let mut candidates = address.resolve()?;
    candidates.sort_by_key(|candidate| login.prefers_ipv6 != Some(candidate.is_ipv6()));
    let share = timeout / u32::try_from(candidates.len().max(1)).unwrap_or(1);
    let stream = BlockingStream::dial(&candidates, tls, name, share.max(Duration::from_millis(1)))?;
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;
    Ok(stream)
}

/// Formats an error without its error number.
fn plain_reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_lowercase()
}
