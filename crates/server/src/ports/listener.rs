//! Listening sockets.
//!
//! A process may be unable to accept because it lacks descriptors or a security module forbids it.
//! The listener then stays readable. To avoid a busy loop, it pauses for [`ACCEPT_PAUSE`] before
//! retrying.

mod local;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::path::PathBuf;
use std::time::Duration;

use gateway::ClientPort;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry};
use rustix::io::Errno;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};

pub(crate) use self::local::LocalListener;
use crate::config::Address;
use crate::error::ServeError;
use crate::net::tokens::Source;

/// The listen backlog, equal to Linux's default `somaxconn`. After a failure all of a node's clients connect at once, and
/// each one that overflows the queue loses a second.
const BACKLOG: i32 = 4_096;

/// The pause after a failed accept.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connections accepted per listener and turn, so that a flood of them cannot starve the others.
const ACCEPTS_PER_TURN: usize = 64;

/// The calls of [`Listener::accept_all`] that empty a full backlog.
pub(crate) const BACKLOG_TURNS: usize = BACKLOG as usize / ACCEPTS_PER_TURN + 1;

/// Linux refuses a longer `tcp-keepalive`.
const KEEPALIVE_SECONDS_MAX: u64 = 32_767;

#[derive(Debug)]
pub(crate) struct Listener {
    socket: ListenerSocket,
    /// The kind of port, if clients connect here.
    port: ClientPort,
    /// Set by a poll event. Cleared when nothing is left to accept.
    is_readable: bool,
    /// No accept before this time, in microseconds of the reactor's clock.
    resume_at_us: Option<u64>,
    /// True if an error was reported and no accept has succeeded since.
    has_complained: bool,
}

#[derive(Debug)]
enum ListenerSocket {
    Tcp(TcpListener),
    Local(LocalListener),
}

/// The source of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Network(SocketAddr),
    /// The unix socket at this path.
    Local(PathBuf),
}

/// Uses the format of Redis's CLIENT LIST.
impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Network(address) => address.fmt(formatter),
            Origin::Local(path) => write!(formatter, "{}:0", path.display()),
        }
    }
}

#[derive(Debug)]
pub(crate) enum Accepted {
    Connection(TcpStream, Origin),
    /// No connection is waiting.
    Empty,
    /// The accept failed, and the listener must pause.
    Refused(io::Error),
}

/// Binds every socket address that `address` resolves to.
pub(crate) fn bind(
    setting: &'static str,
    address: &Address,
) -> Result<Vec<StdListener>, ServeError> {
    bind_with(setting, address, bind_one)
}

/// Like [`bind`], with another way to get the socket of each address.
pub(crate) fn bind_with(
    setting: &'static str,
    address: &Address,
    bind_one: impl FnMut(SocketAddr) -> io::Result<StdListener>,
) -> Result<Vec<StdListener>, ServeError> {
    let fail = |source: io::Error| ServeError::Bind {
        setting,
        address: address.to_string(),
        source,
    };
    let resolved = address
        .resolve()
        .map_err(|error| fail(io::Error::new(io::ErrorKind::AddrNotAvailable, error)))?;
    bind_each(resolved, bind_one).map_err(fail)
}

fn bind_each(
    mut resolved: Vec<SocketAddr>,
    mut bind_one: impl FnMut(SocketAddr) -> io::Result<StdListener>,
) -> io::Result<Vec<StdListener>> {
    // Without IPv6, the resolver may give 127.0.0.1 for both of localhost's lines in /etc/hosts.
    let mut seen = BTreeSet::new();
    resolved.retain(|address| seen.insert(*address));
    let mut listeners = Vec::new();
    let mut failure = None;
    for socket_addr in resolved {
        match bind_one(socket_addr) {
            Ok(listener) => listeners.push(listener),
            // A name such as localhost may stand for an address family that the machine lacks.
            Err(error) if is_of_missing_family(&error) => failure = Some(error),
            Err(error) => return Err(error),
        }
    }
    match (listeners.is_empty(), failure) {
        (false, _) => Ok(listeners),
        (true, Some(error)) => Err(error),
        (true, None) => Err(io::ErrorKind::AddrNotAvailable.into()),
    }
}

pub(crate) fn bind_one(address: SocketAddr) -> io::Result<StdListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    // Lets a restarted node bind while old connections are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

impl Listener {
    /// Closes listeners. A thread closes a unix socket, because its file system may be frozen.
    pub(crate) fn close_all(listeners: &mut Vec<Listener>) -> Option<std::thread::JoinHandle<()>> {
        let local = listeners
            .drain(..)
            .find(|it| matches!(it.socket, ListenerSocket::Local(_)))?;
        std::thread::Builder::new().spawn(move || drop(local)).ok()
    }

    pub(crate) fn register(
        socket: StdListener,
        registry: &Registry,
        source: Source,
    ) -> io::Result<Listener> {
        let mut socket = TcpListener::from_std(socket);
        registry.register(&mut socket, source.token(), Interest::READABLE)?;
        Ok(Listener::new(ListenerSocket::Tcp(socket)))
    }

    pub(crate) fn register_local(
        socket: LocalListener,
        registry: &Registry,
        source: Source,
    ) -> io::Result<Listener> {
        socket.register(registry, source.token())?;
        Ok(Listener::new(ListenerSocket::Local(socket)))
    }

    fn new(socket: ListenerSocket) -> Listener {
        Listener {
            socket,
            port: ClientPort::Data,
            is_readable: true,
            resume_at_us: None,
            has_complained: false,
        }
    }

    /// Sets the kind of client port.
    pub(crate) fn for_port(self, port: ClientPort) -> Listener {
        Listener { port, ..self }
    }

    pub(crate) fn set_readable(&mut self) {
        self.is_readable = true;
    }

    /// Accepts up to one turn's limit and passes each connection to `take`. A persistent error is
    /// returned only once.
    pub(crate) fn accept_all(
        &mut self,
        now_us: u64,
        mut take: impl FnMut(TcpStream, Origin),
    ) -> Option<io::Error> {
        if !self.is_due(now_us) {
            return None;
        }
        self.resume_at_us = None;
        for _ in 0..ACCEPTS_PER_TURN {
            match self.accept() {
                Accepted::Connection(socket, origin) => {
                    self.has_complained = false;
                    take(socket, origin);
                }
                Accepted::Empty => {
                    self.is_readable = false;
                    return None;
                }
                Accepted::Refused(error) => {
                    self.resume_at_us = Some(now_us + ACCEPT_PAUSE.as_micros() as u64);
                    let should_log = !std::mem::replace(&mut self.has_complained, true);
                    return should_log.then_some(error);
                }
            }
        }
        None
    }

    pub(crate) fn port(&self) -> ClientPort {
        self.port
    }

    /// Returns true if the listener is readable and not paused.
    pub(crate) fn is_due(&self, now_us: u64) -> bool {
        self.is_readable && self.resume_at_us.is_none_or(|at| at <= now_us)
    }

    /// Returns the end of the current pause.
    pub(crate) fn resume_at_us(&self) -> Option<u64> {
        self.resume_at_us
    }

    fn accept(&self) -> Accepted {
        let mut failures = 0;
        loop {
            let accepted = match &self.socket {
                ListenerSocket::Tcp(listener) => listener
                    .accept()
                    .map(|(socket, address)| (socket, Origin::Network(address))),
                ListenerSocket::Local(listener) => listener.accept(),
            };
            match accepted {
                Ok((socket, origin)) => return Accepted::Connection(socket, origin),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Accepted::Empty,
                // Only this connection failed, so try the next. The limit guards against a filter
                // that fails every accept.
                Err(error) if is_of_one_connection(&error) && failures < ACCEPTS_PER_TURN => {
                    failures += 1
                }
                Err(error) => return Accepted::Refused(error),
            }
        }
    }
}

/// Returns true if a connection failed while it waited to be accepted. Linux passes its network errors on to accept(2).
fn is_of_one_connection(error: &io::Error) -> bool {
    is_one_of(
        error,
        &[
            Errno::CONNABORTED,
            Errno::INTR,
            Errno::PROTO,
            Errno::NOPROTOOPT,
            Errno::NETDOWN,
            Errno::NETUNREACH,
            Errno::HOSTDOWN,
            Errno::HOSTUNREACH,
            Errno::OPNOTSUPP,
        ],
    ) || platform::is_off_network(error)
}

/// Returns true if the machine lacks the address or its address family.
fn is_of_missing_family(error: &io::Error) -> bool {
    is_one_of(error, &[Errno::ADDRNOTAVAIL, Errno::AFNOSUPPORT])
}

fn is_one_of(error: &io::Error, errnos: &[Errno]) -> bool {
    let codes = errnos.iter().map(|errno| errno.raw_os_error());
    error
        .raw_os_error()
        .is_some_and(|code| codes.into_iter().any(|it| it == code))
}

/// Disables Nagle's algorithm, and enables keepalive to detect vanished clients.
pub(crate) fn set_client_options(
    socket: &TcpStream,
    origin: &Origin,
    keepalive_seconds: u64,
) -> io::Result<()> {
    if let Origin::Local(_) = origin {
        return Ok(());
    }
    let socket = SockRef::from(socket);
    socket.set_tcp_nodelay(true)?;
    let seconds @ 1.. = keepalive_seconds.min(KEEPALIVE_SECONDS_MAX) else {
        return Ok(());
    };
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(seconds))
        .with_interval(Duration::from_secs(seconds.div_ceil(3)))
        .with_retries(3);
    socket.set_tcp_keepalive(&keepalive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_named_together_with_its_setting() {
        let taken = StdListener::bind("127.0.0.1:0").expect("a free port");
        let port = taken.local_addr().expect("bound").port();
        let error = bind("bind", &Address::new("127.0.0.1", port)).expect_err("in use");
        let text = error.to_string();
        assert!(text.contains(&port.to_string()), "{text}");
        assert!(text.contains("bind"), "{text}");
        assert_eq!(error.exit_code(), 2);
    }

    #[test]
    fn localhost_is_bound_once_on_a_machine_without_ipv6() {
        let resolved =
            ["[::1]:0", "127.0.0.1:0", "127.0.0.1:0"].map(|it| it.parse().expect("an address"));
        let without_ipv6 = |address: SocketAddr| match address.is_ipv6() {
            true => Err(Errno::AFNOSUPPORT.into()),
            false => bind_one(address),
        };
        let bound = bind_each(resolved.to_vec(), without_ipv6).expect("IPv4 is there");
        assert_eq!(bound.len(), 1);
        bind_each(resolved[..1].to_vec(), without_ipv6).expect_err("nothing is left");
    }

    #[test]
    fn a_listener_that_may_not_accept_rests_and_complains_once() {
        // A socket that does not listen refuses every accept.
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        let mut listener = Listener::new(ListenerSocket::Tcp(TcpListener::from_std(socket.into())));
        let pause_us = ACCEPT_PAUSE.as_micros() as u64;
        assert!(listener.accept_all(0, |_, _| {}).is_some());
        assert!(!listener.is_due(pause_us - 1) && listener.is_due(pause_us));
        assert!(listener.accept_all(pause_us, |_, _| {}).is_none());
    }

    #[test]
    fn only_errors_of_one_connection_are_passed_over() {
        let error = |errno: Errno| io::Error::from_raw_os_error(errno.raw_os_error());
        assert!(is_of_one_connection(&error(Errno::CONNABORTED)));
        for errno in [Errno::MFILE, Errno::NOMEM, Errno::ACCESS, Errno::PERM] {
            assert!(!is_of_one_connection(&error(errno)), "{errno}");
        }
    }
}
