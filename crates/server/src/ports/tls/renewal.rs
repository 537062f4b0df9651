//! Certificates that are replaced while the node runs.
//!
//! A thread looks at the files of certificates, keys and authorities, and at once when the process gets SIGHUP. New
//! contents are taken into use for new connections once they fit together; connections that exist go on.
//! Certificate and key are usually replaced one after the other, so a pair that does not fit is an error only if it
//! stays so.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use management::status::{CertificatesInUse, Validity};
use tracing::{error, info, warn};

use super::chain;
use super::expiry::Expiry;
use super::in_use::{InUse, Ports};
use crate::config::{AllowedNames, Config};
use crate::error::ServeError;
use crate::net::transport::{PeerTls, ServerTls};
use crate::ports::tls::CertificateMetrics;

/// The interval between checks of the files. `quorate join` waits for the next one.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Looks at files that do not fit together before that is an error.
const LOOKS_PATIENT: u32 = 60;

/// The TLS of the admin port, whose thread does not depend on the reactor.
pub(crate) type AdminTls = tokio::sync::watch::Sender<Arc<rustls::ServerConfig>>;

/// TLS of the ports, as the files say; `None` where a port does without.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeTls {
    /// The client port.
    pub(crate) clients: Option<ServerTls>,
    /// The peer port.
    pub(crate) peers: Option<PeerTls>,
    admin: Option<Arc<rustls::ServerConfig>>,
}

impl NodeTls {
    /// Reads all files.
    pub(crate) fn load(config: &Config) -> Result<NodeTls, ServeError> {
        Ok(NodeTls {
            clients: super::client_port(config)?,
            peers: super::peer_port(config)?,
            admin: super::admin_port(config)?,
        })
    }
}

/// The thread that looks at the files. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Renewal {
    /// `None` if no port speaks TLS.
    asks: Option<Sender<Ask>>,
    renewed: Arc<Renewed>,
    metrics: CertificateMetrics,
}

/// A request to the thread.
#[derive(Debug)]
enum Ask {
    Look,
    /// The value of `peer-tls-allowed-names` after a reload.
    Allow(Option<AllowedNames>),
}

/// The certificates that the thread has read.
#[derive(Debug, Default)]
struct Renewed {
    is_there: AtomicBool,
    news: Mutex<News>,
}

/// The report travels with the certificates, so that it never shows them before the ports do.
#[derive(Debug, Default)]
struct News {
    tls: Option<NodeTls>,
    report: Option<CertificatesInUse>,
}

impl Renewed {
    fn lock(&self) -> MutexGuard<'_, News> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Renewal {
    /// Starts to look after the files of this configuration.
    pub(crate) fn start(
        config: &Config,
        metrics: CertificateMetrics,
        admin: Option<AdminTls>,
    ) -> std::io::Result<Renewal> {
        let renewed = Arc::new(Renewed::default());
        if !config.has_client_tls() && !config.has_peer_tls() {
            return Ok(Renewal {
                asks: None,
                renewed,
                metrics,
            });
        }
        let (asks, asked) = channel();
        let verified = super::verify_peer_certificate(config)
            .inspect_err(|reason| warn!("other nodes may refuse this one: {reason}"));
        let mut watch = Watch {
            config: config.clone(),
            contents: Vec::new(),
            is_verified: verified.is_ok(),
            misfits: 0,
            ends: ends(config),
            authorities: authorities(config),
            expiry: Expiry::default(),
            in_use: InUse::default(),
            admin,
            metrics: metrics.clone(),
            renewed: Arc::clone(&renewed),
        };
        // The files may have changed while the node read its data.
        let (contents, ports) = (contents(config), Ports::read(config));
        if let Ok(tls) = NodeTls::load(config) {
            watch.take_into_use(contents, tls, ports);
        }
        thread::Builder::new()
            .name("certificates".into())
            .spawn(move || watch.run(&asked))?;
        Ok(Renewal {
            asks: Some(asks),
            renewed,
            metrics,
        })
    }

    /// Looks at the files now.
    pub(crate) fn ask(&self) {
        self.send(Ask::Look);
    }

    /// Applies the allowed names of a reloaded configuration to new connections of peers.
    pub(crate) fn allow(&self, config: &Config) {
        self.send(Ask::Allow(config.peer_tls_allowed_names.clone()));
    }

    fn send(&self, ask: Ask) {
        if let Some(asks) = &self.asks {
            // The thread ends only with this.
            let _ = asks.send(ask);
        }
    }

    /// Returns the certificates that were renewed since the last call. The caller must use them at
    /// once, because the node now reports them.
    pub(crate) fn take(&self) -> Option<NodeTls> {
        if !self.renewed.is_there.swap(false, Ordering::Acquire) {
            return None;
        }
        let News { tls, report } = std::mem::take(&mut *self.renewed.lock());
        if let Some(report) = report {
            self.metrics.set_in_use(report);
        }
        tls
    }
}

/// The state of the thread.
struct Watch {
    config: Config,
    /// The files as they were when they were last taken into use.
    contents: Vec<Option<Vec<u8>>>,
    /// True if the peer certificate in use passed its verification when it was read.
    is_verified: bool,
    /// Looks in a row at which the files did not fit together.
    misfits: u32,
    /// The ends of the certificates in use.
    ends: Vec<End>,
    /// The authorities that each setting trusts.
    authorities: Vec<(&'static str, Vec<Validity>)>,
    expiry: Expiry,
    in_use: InUse,
    admin: Option<AdminTls>,
    metrics: CertificateMetrics,
    renewed: Arc<Renewed>,
}

impl Watch {
    fn run(&mut self, asked: &Receiver<Ask>) {
        self.look_at_expiry();
        loop {
            match asked.recv_timeout(LOOK_INTERVAL) {
                Ok(Ask::Look) => self.look(true),
                Ok(Ask::Allow(names)) => self.allow(names),
                Err(RecvTimeoutError::Timeout) => self.look(false),
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.look_at_expiry();
            // The warning of a lost name ends with time.
            self.hand_over(None);
        }
    }

    fn allow(&mut self, names: Option<AllowedNames>) {
        if names == self.config.peer_tls_allowed_names {
            return;
        }
        self.config.peer_tls_allowed_names = names;
        // The next look loads the files with the new names, and repeats that until it succeeds.
        self.contents.clear();
        self.look(true);
        if !self.contents.is_empty() {
            info!("the allowed names of peers have changed");
        }
    }

    fn look(&mut self, is_asked: bool) {
        let contents = contents(&self.config);
        if contents == self.contents {
            if is_asked {
                info!("the certificates are the same as before");
            }
            self.misfits = 0;
            self.metrics.set_renewal_failed(false);
            return;
        }
        let (ends, ports) = (ends(&self.config), Ports::read(&self.config));
        let loaded = self.load(&ends);
        // Files that change while they are read would be reported wrongly.
        if contents != self::contents(&self.config) {
            return;
        }
        match loaded {
            Ok((tls, is_verified)) => {
                self.is_verified = is_verified;
                self.take_into_use(contents, tls, ports);
                info!("new certificates are used from now on");
                self.ends = ends;
                self.authorities = authorities(&self.config);
                self.metrics.set_renewal_failed(false);
                self.misfits = 0;
            }
            Err(reason) => {
                self.misfits += 1;
                if is_asked || self.misfits == LOOKS_PATIENT {
                    self.metrics.set_renewal_failed(true);
                    error!("new certificates cannot be used, the old ones stay in force: {reason}");
                }
            }
        }
    }

    fn take_into_use(&mut self, contents: Vec<Option<Vec<u8>>>, tls: NodeTls, ports: Ports) {
        if let Some((admin, new)) = self.admin.as_ref().zip(tls.admin.clone()) {
            admin.send_replace(new);
        }
        self.contents = contents;
        self.in_use.replace(ports, Instant::now());
        self.hand_over(Some(tls));
    }

    /// Passes the present report to the reactor, with new certificates if there are any.
    fn hand_over(&self, tls: Option<NodeTls>) {
        let mut news = self.renewed.lock();
        news.tls = tls.or(news.tls.take());
        news.report = Some(self.in_use.report(Instant::now()));
        self.renewed.is_there.store(true, Ordering::Release);
    }

    /// Reads the files. The second result is true if the peer certificate passes its verification.
    ///
    /// A certificate that fails must not replace a good one. It may replace a failing one, because the
    /// other nodes may trust other authorities than this one does.
    fn load(&self, ends: &[End]) -> Result<(NodeTls, bool), ServeError> {
        self.refuse_expired(ends)?;
        let tls = NodeTls::load(&self.config)?;
        let has_expired = |end: &End| end.port == "peers" && end.at <= SystemTime::now();
        match super::verify_peer_certificate(&self.config) {
            Ok(()) => Ok((tls, true)),
            Err(reason) if self.is_verified && !self.ends.iter().any(has_expired) => Err(reason),
            Err(reason) => {
                warn!("other nodes may refuse this one: {reason}");
                Ok((tls, false))
            }
        }
    }

    /// Refuses a new certificate that has expired. One that is in use already does not hold up the other files.
    fn refuse_expired(&self, ends: &[End]) -> Result<(), ServeError> {
        let is_in_use = |end: &End| {
            self.ends
                .iter()
                .any(|it| (it.port, it.at) == (end.port, end.at))
        };
        let mut new = ends.iter().filter(|end| !is_in_use(end));
        match new.find(|end| end.at <= SystemTime::now()) {
            Some(end) => Err(super::refuse(end.setting, &end.path, &"has expired")),
            None => Ok(()),
        }
    }

    fn look_at_expiry(&mut self) {
        let now_seconds = SystemTime::UNIX_EPOCH
            .elapsed()
            .map_or(0, |it| it.as_secs());
        let mut chains = Vec::new();
        for end in &self.ends {
            for (place, (validity, path)) in end.chain.iter().enumerate() {
                if let Some(words) = self.expiry.judge((end.port, place), *validity, now_seconds) {
                    warn!(file = %path.display(), "{words}");
                }
            }
            chains.push((end.port, Vec::from_iter(end.chain.iter().map(|it| it.0))));
        }
        // An authority in one of the node's own chains has an alarm already.
        let has_expired = |it: &Validity| {
            it.end_seconds <= now_seconds && chains.iter().all(|(_, chain)| !chain.contains(it))
        };
        let expired = self
            .authorities
            .iter()
            .filter(|(_, all)| all.iter().any(has_expired));
        let settings = expired.map(|(setting, _)| (*setting).to_owned()).collect();
        self.metrics.set_chains(&chains, settings);
    }
}

/// The end of a port's certificate.
struct End {
    port: &'static str,
    setting: &'static str,
    path: PathBuf,
    at: SystemTime,
    /// The certificate and its authorities, each with its file.
    chain: Vec<(Validity, PathBuf)>,
}

fn ends(config: &Config) -> Vec<End> {
    let (ca, peer_ca) = (config.tls_ca.as_deref(), config.peer_tls_ca.as_deref());
    // No setting names the authority that clients trust. It is often in one of these files.
    let files = [
        ("clients", "tls-cert", &config.tls_cert, [ca, peer_ca]),
        (
            "peers",
            "peer-tls-cert",
            &config.peer_tls_cert,
            [peer_ca, None],
        ),
    ];
    let ends = files
        .into_iter()
        .filter_map(|(port, setting, path, authorities)| {
            let path = path.clone()?;
            let authorities: Vec<_> = authorities.into_iter().flatten().collect();
            let chain = chain::chain(&path, &authorities);
            Some(End {
                port,
                setting,
                path,
                at: chain::end_of(chain.first()?.0)?,
                chain,
            })
        });
    ends.collect()
}

fn authorities(config: &Config) -> Vec<(&'static str, Vec<Validity>)> {
    let files = [
        ("tls-ca", &config.tls_ca),
        ("peer-tls-ca", &config.peer_tls_ca),
    ];
    let files = files.into_iter();
    Vec::from_iter(
        files.filter_map(|(setting, path)| Some((setting, chain::authorities(path.as_ref()?)))),
    )
}

/// The contents of all files that matter. One that cannot be read has none.
fn contents(config: &Config) -> Vec<Option<Vec<u8>>> {
    let files: [&Option<PathBuf>; 6] = [
        &config.tls_cert,
        &config.tls_key,
        &config.tls_ca,
        &config.peer_tls_cert,
        &config.peer_tls_key,
        &config.peer_tls_ca,
    ];
    crate::net::tls::contents(files.into_iter().flatten())
}
