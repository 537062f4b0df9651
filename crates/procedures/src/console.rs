//! The machine on which a procedure runs: its way to the nodes, its clock and its terminal.

use std::time::Duration;

use management::config::Address;
use resp::Value;

/// The time for one try of all addresses. A dead cluster is reported within two seconds.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(1800);

/// The pause of a procedure that is [`Waiting`].
const PAUSE: Duration = Duration::from_millis(50);

/// Shows a line of progress in place of the last one. Dropping it erases the line.
pub type ProgressLine<'a> = Box<dyn FnMut(&str) + 'a>;

/// All that a procedure may use of the world.
pub trait Console {
    /// Sends one request on a new connection, at most once, and waits for the reply.
    fn exchange(
        &self,
        address: &Address,
        request: &[&str],
        connect_timeout: Duration,
        reply_timeout: Duration,
    ) -> Result<Value, CallError>;

    /// Sends a request to several nodes at once, so that silent nodes cost only one timeout.
    fn call_all(
        &self,
        addresses: &[Address],
        request: &[&str],
        timeout: Duration,
    ) -> Vec<Result<Value, ClientError>>;

    /// Returns the time since some fixed moment.
    fn now(&self) -> Duration;

    fn sleep(&self, time: Duration);

    /// Shows the operator a line that stays.
    fn say(&self, line: &str);

    fn progress(&self) -> ProgressLine<'_>;

    /// Like [`Console::exchange`], for a caller that need not know whether the request has left.
    fn call(
        &self,
        address: &Address,
        request: &[&str],
        timeout: Duration,
    ) -> Result<Value, ClientError> {
        self.exchange(address, request, timeout, timeout)
            .map_err(CallError::into_cause)
    }
}

/// A failure of a connection, before or after its request was sent.
#[derive(Debug)]
pub enum CallError {
    /// The node has read no request.
    BeforeSent(ClientError),
    /// The request may have arrived.
    AfterSent(ClientError),
}

impl CallError {
    pub fn into_cause(self) -> ClientError {
        let (CallError::BeforeSent(cause) | CallError::AfterSent(cause)) = self;
        cause
    }
}

/// A failure to communicate with a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// No connection could be made: nothing was sent.
    #[error("cannot reach {address}: {reason}")]
    Unreachable { address: Address, reason: String },
    /// The node did not accept the password, the protocol or the database.
    #[error("{address} refused {what}: {reason}")]
    Refused {
        address: Address,
        /// The command it refused.
        what: &'static str,
        reason: String,
    },
    /// The node requires a password.
    #[error("{address} wants a password: give it with -a or REDISCLI_AUTH")]
    NeedsPassword { address: Address },
    /// The node speaks TLS, and this side does not.
    #[error("{address} speaks TLS: add --certs-dir DIR, or --tls --cacert FILE")]
    NeedsTls { address: Address },
    /// This side speaks TLS, and what came back is not TLS.
    #[error(
        "{address} does not seem to speak TLS ({reason}): try without rediss://, QUORATE_CERTS_DIR and the flags for TLS"
    )]
    NotTls { address: Address, reason: String },
    /// The connection broke, or what came over it was not a reply.
    #[error("connection to {address} lost: {reason}")]
    Lost { address: Address, reason: String },
    /// No reply came in time.
    #[error("no answer from {address} within {} s", within.as_secs_f64())]
    TimedOut { address: Address, within: Duration },
    /// Somebody pressed Ctrl-C.
    #[error("interrupted")]
    Interrupted,
}

impl ClientError {
    /// Returns true if the credentials or TLS options are wrong, so that no retry or other node
    /// will help.
    pub fn is_of_the_login(&self) -> bool {
        match self {
            Self::Refused { reason, .. } => !reason.starts_with("LOADING"),
            Self::NeedsPassword { .. } | Self::NeedsTls { .. } => true,
            // A node that dies during the handshake also causes `NotTls`.
            Self::NotTls { .. }
            | Self::Unreachable { .. }
            | Self::Lost { .. }
            | Self::TimedOut { .. }
            | Self::Interrupted => false,
        }
    }
}

/// The time that a procedure may still wait.
pub(crate) struct Waiting<'a> {
    console: &'a dyn Console,
    started: Duration,
    patience: Duration,
    progress: ProgressLine<'a>,
}

impl Waiting<'_> {
    pub(crate) fn new(console: &dyn Console, patience: Duration) -> Waiting<'_> {
        Waiting {
            console,
            started: console.now(),
            patience,
            progress: console.progress(),
        }
    }

    /// Waits for a moment. Returns false if the time is up.
    pub(crate) fn pause(&mut self, what: &str) -> bool {
        (self.progress)(what);
        self.console.sleep(PAUSE);
        self.elapsed() < self.patience
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.console.now() - self.started
    }
}
