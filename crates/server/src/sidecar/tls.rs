//! The TLS of the links. A thread loads the files again when they change, and new links use them.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mio::net::TcpStream;
use rustls::client::{
    ClientSessionMemoryCache, ClientSessionStore, Resumption, Tls12ClientSessionValue,
    Tls13ClientSessionValue,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, NamedGroup};
use tracing::{info, warn};

use super::Settings;
use crate::error::ServeError;
use crate::net::transport::{Transport, host_of};
use crate::ports::tls::ClientTlsNames;

const NAMES: ClientTlsNames = ClientTlsNames {
    ca: "--cacert",
    cert: "--cert",
    key: "--key",
};

/// The interval between two comparisons of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The most unused tickets. A node remembers no more sessions.
const TICKETS_MAX: usize = 256;

/// The most hosts whose tickets are kept.
const HOSTS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct LinkTls {
    config: Arc<Mutex<Arc<ClientConfig>>>,
    /// The name in the nodes' certificates, if it is not their host.
    name: Option<String>,
    /// Wakes the thread. Dropping it ends the thread.
    wake: Sender<()>,
}

impl LinkTls {
    /// Returns `None` if the links use no TLS.
    pub(super) fn start(settings: &Settings) -> Result<Option<LinkTls>, ServeError> {
        let seen = contents(settings);
        let Some(config) = load(settings)? else {
            return Ok(None);
        };
        let (config, (wake, woken)) = (Arc::new(Mutex::new(config)), channel());
        let (shared, own) = (Arc::clone(&config), settings.clone());
        let thread = std::thread::Builder::new().name("certificates".into());
        (thread.spawn(move || watch(&own, seen, &shared, &woken)))
            .map_err(ServeError::system("start a thread"))?;
        let name = settings.sni.clone();
        Ok(Some(LinkTls { config, name, wake }))
    }

    /// Loads the files now, and the system's authorities too.
    pub(super) fn reload(&self) {
        // The thread lives as long as this sender.
        let _ = self.wake.send(());
    }

    /// Begins the handshake with the node at `HOST:PORT`.
    pub(super) fn wrap(&self, socket: TcpStream, address: &str) -> io::Result<Transport> {
        let config = Arc::clone(&lock(&self.config));
        let name = self.name.as_deref().unwrap_or(host_of(address));
        Transport::dial(socket, Some(&config), name)
    }
}

pub(super) fn load(settings: &Settings) -> Result<Option<Arc<ClientConfig>>, ServeError> {
    if !settings.has_tls() {
        return Ok(None);
    }
    let identity = settings.cert.as_deref().zip(settings.key.as_deref());
    let mut config = NAMES.load(settings.cacert.as_deref(), identity)?;
    Arc::make_mut(&mut config).resumption = Resumption::store(Arc::new(Sessions {
        tickets: Mutex::default(),
        others: ClientSessionMemoryCache::new(TICKETS_MAX),
    }));
    Ok(Some(config))
}

/// Returns the reason for the end of a link, with the remedy if it lies with TLS.
pub(super) fn explain(error: &io::Error) -> String {
    match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => {
            "it does not speak TLS; check the port, or remove --tls and --cacert".to_owned()
        }
        Some(error) => NAMES.explain(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "it has closed the connection without ending TLS".to_owned()
        }
        None => error.to_string(),
    }
}

fn watch(
    settings: &Settings,
    mut seen: Vec<Option<Vec<u8>>>,
    config: &Mutex<Arc<ClientConfig>>,
    woken: &Receiver<()>,
) {
    loop {
        let is_forced = match woken.recv_timeout(CHECK_INTERVAL) {
            Err(RecvTimeoutError::Disconnected) => return,
            result => result.is_ok(),
        };
        let before = std::mem::replace(&mut seen, contents(settings));
        if before == seen && !is_forced {
            continue;
        }
        match load(settings) {
            Ok(loaded) => {
                loaded.into_iter().for_each(|it| *lock(config) = it);
                info!("loaded the certificates again");
            }
            Err(error) => warn!("{error}; the earlier certificates stay in use"),
        }
    }
}

fn contents(settings: &Settings) -> Vec<Option<Vec<u8>>> {
    let identity = settings.cert.iter().chain(&settings.key);
    crate::net::tls::contents(settings.cacert.iter().chain(identity))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The sessions that links can resume. A ticket of TLS 1.3 works once, and the library's store keeps
/// only eight for a host. Hundreds of links connect at once when a node has failed.
#[derive(Debug)]
struct Sessions {
    tickets: Mutex<HashMap<ServerName<'static>, VecDeque<Tls13ClientSessionValue>>>,
    others: ClientSessionMemoryCache,
}

impl ClientSessionStore for Sessions {
    fn insert_tls13_ticket(&self, host: ServerName<'static>, ticket: Tls13ClientSessionValue) {
        let mut hosts = lock(&self.tickets);
        if hosts.len() >= HOSTS_MAX && !hosts.contains_key(&host) {
            hosts.clear();
        }
        let tickets = hosts.entry(host).or_default();
        if tickets.len() >= TICKETS_MAX {
            tickets.pop_front();
        }
        tickets.push_back(ticket);
    }

    fn take_tls13_ticket(&self, host: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        lock(&self.tickets).get_mut(host)?.pop_back()
    }

    fn set_kx_hint(&self, host: ServerName<'static>, group: NamedGroup) {
        self.others.set_kx_hint(host, group);
    }

    fn kx_hint(&self, host: &ServerName<'_>) -> Option<NamedGroup> {
        self.others.kx_hint(host)
    }

    fn set_tls12_session(&self, host: ServerName<'static>, session: Tls12ClientSessionValue) {
        self.others.set_tls12_session(host, session);
    }

    fn tls12_session(&self, host: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        self.others.tls12_session(host)
    }

    fn remove_tls12_session(&self, host: &ServerName<'static>) {
        self.others.remove_tls12_session(host);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::TcpListener;

    use rustls::pki_types::PrivateKeyDer;
    use rustls::{HandshakeKind, ServerConfig, ServerConnection};

    use super::*;

    /// The links of one wave. The library's own store would resume only eight of them.
    const WAVE: usize = 20;

    /// Answers each link with one word, and ends every other one without the alert.
    fn serve(listener: &TcpListener, config: ServerConfig) -> Vec<Option<HandshakeKind>> {
        let config = Arc::new(config);
        let answer = |number| {
            let (mut socket, _) = listener.accept().expect("a link");
            let mut session = ServerConnection::new(Arc::clone(&config)).expect("a session");
            session.complete_io(&mut socket).expect("a handshake");
            session.writer().write_all(b"word").expect("taken");
            if number % 2 == 0 {
                session.send_close_notify();
            }
            session.complete_io(&mut socket).expect("written");
            session.handshake_kind()
        };
        (0..2 * WAVE).map(answer).collect()
    }

    #[test]
    fn a_wave_of_links_resumes_and_only_the_alert_is_an_orderly_end() {
        let own = rcgen::generate_simple_self_signed(["node".to_owned()]).expect("a certificate");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, own.cert.pem()).expect("written");
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let provider = crate::net::tls::provider();
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = (builder.with_safe_default_protocol_versions()).expect("versions");
        let config = (builder.with_no_client_auth()).with_single_cert(vec![own.cert.into()], key);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let node = std::thread::spawn(move || serve(&listener, config.expect("a key")));

        let path = file.path().display().to_string();
        let flags = [("cluster", "node:1".into()), ("cacert", path)];
        let settings = Settings::load(None, |_| None, &flags).expect("settings");
        let tls = LinkTls::start(&settings).ok().flatten().expect("TLS");
        for _ in 0..2 {
            let links = [(); WAVE].map(|()| {
                let socket = std::net::TcpStream::connect(address).expect("connected");
                (tls.wrap(TcpStream::from_std(socket), "node:1")).expect("a session")
            });
            for (number, mut link) in links.into_iter().enumerate() {
                let mut received = Vec::new();
                let end = loop {
                    link.flush().expect("written");
                    match link.read_once(&mut [0; 4096], |it| received.extend_from_slice(it)) {
                        Ok(1..) => {}
                        end => break end.map_err(|it| it.kind()),
                    }
                };
                assert_eq!(received, b"word");
                assert_eq!(end, [Ok(0), Err(io::ErrorKind::UnexpectedEof)][number % 2]);
            }
        }
        let kinds = node.join().expect("it has served");
        assert_eq!(kinds[WAVE..], [Some(HandshakeKind::Resumed); WAVE]);
    }
}
