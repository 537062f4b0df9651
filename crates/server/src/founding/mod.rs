//! Queries the other nodes before a node without data founds or joins a cluster.
//!
//! [`group::founding`] decides, and this module does its I/O. Each question and each incoming
//! connection gets a thread, which blocks with short timeouts. All of this happens before the node
//! serves.
//!
//! A node that would found or restore a cluster also heeds the archive: see `archived`.
//! A node without peers to ask needs other guards: see `alone`.
//!
//! Nothing is written before the decision. A node that stops here leaves its data directory as it was.

mod alone;
mod archived;
mod inquiry;
mod mounts;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use group::admission::{Hello, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Purpose};
use group::founding::{Answer, Decision, Founding, LISTEN_US, Place, Plan};
use raft::{ClusterId, NodeId};
use tracing::{info, warn};
use wal::{Charter, DataDirError};

pub use self::alone::check_lone_start;
use self::archived::Archived;
pub use self::archived::{RESTORE_ONCE, Waiting};
pub use self::inquiry::{Unanswered, ask_peer};
use crate::config::value::EmptyStart;
use crate::config::{Config, logging};
use crate::data_dir::identity::{draw_token, read_charter, write_charter};
use crate::disk::DiskMetrics;
use crate::error::ServeError;
use crate::net::transport::PeerTls;
use crate::os::signals::Signals;
use crate::os::supervisor;
use crate::peer::codec::Greeting;
use crate::peer::question::Connection;
use crate::ports::tls::{CertificateMetrics, Renewal};
use crate::ports::{listener, tls};
use crate::server::{bind_admin, check_first, start_admin};
use crate::status::Published;

/// The polling interval.
const TURN: Duration = Duration::from_millis(10);

/// A reason for waiting is logged after this delay, and again every [`REMINDER_INTERVAL`].
const LOG_DELAY: Duration = Duration::from_millis(400);

const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// The most nodes that may dial the peer port at the same time.
const VISITORS_MAX: usize = 64;

/// The time for which a first restore waits for a member that has met this node.
const RESTORE_LISTEN_US: u64 = 3 * LISTEN_US;

const LOOKING: &str = "looking for this cluster's data in the archive";

/// The next step of a node without data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// It starts. Its data directory now holds its identity.
    Serve,
    /// It asks to join as a new node.
    Join,
    /// It was asked to stop by a signal.
    Stop,
    /// It restores its cluster from the archive.
    Restore,
    /// It restores the state that `restore-from` names.
    RestorePoint,
}

/// The operator's flags for a node without data, beside its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOptions {
    /// It may join a cluster that does not know it yet.
    pub may_join: bool,
    /// Founders that do not answer are gone for good.
    pub is_new_cluster: bool,
    /// The operator founds a cluster of one with this command.
    pub is_founding: bool,
    /// The node's file of settings, if `quorate join` has installed it.
    pub installed_settings: Option<PathBuf>,
}

/// The end of a round of questions.
enum Outcome {
    Decided(Decision),
    /// The caller has heard enough without a decision.
    Enough,
    /// A signal has asked the node to stop.
    Stopped,
}

/// Decides how a node without data starts, and records that in its data directory. Waits
/// indefinitely for the other nodes' answers, and logs which are missing.
///
/// # Errors
/// Fails if a port is taken, or if other nodes or the archive show that the node's data is missing.
pub fn prepare(config: &Config, options: &StartOptions) -> Result<Start, ServeError> {
    logging::init(config);
    let bucket = check_first(config)?;
    // The other founders wait for this node's answer, so the archive cannot hold their first upload yet.
    let archived = {
        let _waiting = Waiting::begin(config, LOOKING)?;
        Archived::of_settings(config, bucket)?
    };
    // A restore follows a disaster, so a founder may be missing. The archive then answers for it.
    let is_first_restore = config.restore_from.is_some() && matches!(archived, Archived::Nothing);
    let is_enough = |_: &Founding, now_us: u64| is_first_restore && now_us >= RESTORE_LISTEN_US;
    // A node without a peer port cannot have had peers.
    if config.serves_peers() {
        match ask_others(config, options, is_enough)? {
            (Outcome::Stopped, _) => return Ok(Start::Stop),
            (Outcome::Decided(Decision::Found), true) => {
                return found(config).map(|()| Start::Serve);
            }
            (Outcome::Decided(Decision::Found) | Outcome::Enough, _) => {}
            (Outcome::Decided(Decision::Enter(place)), _) => {
                return enter(config, place).map(|()| Start::Serve);
            }
            (Outcome::Decided(Decision::Join), _) => return Ok(Start::Join),
            (Outcome::Decided(Decision::Stop(line)), _) => {
                return Err(ServeError::NotFounded(line));
            }
            (Outcome::Decided(Decision::Removed(line)), _) => {
                return Err(ServeError::Removed(line));
            }
        }
    }
    let start = archived.choose_start(config)?;
    check_lone_start(config, options, start)?;
    if start == Start::Serve {
        found(config)?;
    }
    Ok(start)
}

/// Keeps a restored directory from its first start if its cluster has run before, and only the archive remembers that.
/// A founder that is merely late finds a running member. Does nothing for any other directory.
///
/// # Errors
/// Fails if no other node has the cluster's data, or if one has met this node before.
pub fn confirm_restored(config: &Config) -> Result<Start, ServeError> {
    let Some(cluster) = unstarted_restore(config)? else {
        return Ok(Start::Serve);
    };
    logging::init(config);
    let bucket = check_first(config)?;
    let archived = {
        let _waiting = Waiting::begin(config, LOOKING)?;
        Archived::of_cluster(cluster, bucket)?
    };
    let refusal = match archived {
        Archived::Data(origin) => archived::repeated_restore(config, origin),
        Archived::Unknown(reason) => archived::unchecked_restore(config, &reason),
        _ => return Ok(Start::Serve),
    };
    if config.serves_peers() {
        info!(
            "the archive may have later writes of this restored cluster, so this node starts only beside a member that runs"
        );
        match ask_others(config, &StartOptions::default(), Founding::knows_cluster)? {
            (Outcome::Stopped, _) => return Ok(Start::Stop),
            (Outcome::Decided(Decision::Stop(line) | Decision::Removed(line)), _) => {
                return Err(ServeError::NotFounded(format!(
                    "{} was restored again, so delete it first: {line}",
                    config.data_dir.display()
                )));
            }
            (_, true) => return Ok(Start::Serve),
            (_, false) => {}
        }
    }
    Err(refusal)
}

/// Returns the start that the archive would allow if no other node had data. Asks no node, and changes nothing.
///
/// # Errors
/// Fails as [`prepare`] or [`confirm_restored`] would then.
pub fn foresee(config: &Config) -> Result<Start, ServeError> {
    let bucket = crate::archive::open_bucket(config)?;
    if !has_data(config)? {
        return Archived::of_settings(config, bucket)?.choose_start(config);
    }
    let archived = unstarted_restore(config)?.map(|it| Archived::of_cluster(it, bucket));
    match archived.transpose()? {
        Some(Archived::Data(origin)) => Err(archived::repeated_restore(config, origin)),
        Some(Archived::Unknown(reason)) => Err(archived::unchecked_restore(config, &reason)),
        _ => Ok(Start::Serve),
    }
}

/// Returns the cluster of a restored directory on which no node has run, if the archive matters to it.
fn unstarted_restore(config: &Config) -> Result<Option<u64>, ServeError> {
    if config.archive.is_none() || config.archive_empty_start == EmptyStart::Allow {
        return Ok(None);
    }
    let charter = read_charter(&config.data_dir)?;
    let Some(charter) = charter.filter(|it| it.former_cluster != 0 && !it.is_joined()) else {
        return Ok(None);
    };
    let identity = wal::data_dir::read_identity(&vfs::StdVfs, &config.data_dir)?;
    Ok((identity.is_none_or(|it| !it.log_exists)).then_some(charter.cluster))
}

/// Asks the other nodes, and answers them as a node without data. Also returns true if the cluster exists.
fn ask_others(
    config: &Config,
    options: &StartOptions,
    is_enough: impl Fn(&Founding, u64) -> bool,
) -> Result<(Outcome, bool), ServeError> {
    let tls = tls::peer_port(config)?;
    let listeners = listener::bind("peer-bind", &config.peer_address())?;
    // The wait may be long, and the node counts as healthy meanwhile.
    let published = Published::new(
        "asking the other nodes about the cluster; the log names those that have not answered",
    );
    let certificate_metrics = CertificateMetrics::default();
    let admin = start_admin(
        config,
        &bind_admin(config)?,
        &published,
        &DiskMetrics::new(),
        &certificate_metrics,
    )?;
    let renewal = Renewal::start(
        config,
        certificate_metrics,
        admin.as_ref().and_then(|it| it.tls()),
    )
    .map_err(ServeError::system("start the thread for certificates"))?;
    let signals = Signals::install().map_err(ServeError::system("handle signals"))?;
    supervisor::ready("asking the other nodes about the cluster");
    let (sender, events) = channel();
    let mut shell = Shell {
        founding: Founding::new(plan(config, options), 0),
        started: Instant::now(),
        question: question(config)?,
        tls,
        renewal,
        listeners,
        signals,
        sender,
        events,
        visitors: 0,
        said: None,
    };
    Ok(shell.run(is_enough))
}

/// Creates a founder's data directory. A node that starts on it skips the questions.
///
/// # Errors
/// Fails on an I/O error.
pub fn found(config: &Config) -> Result<(), ServeError> {
    let members = config.members().into_iter();
    let charter = Charter {
        cluster: config.cluster_id(),
        node: config.node_id,
        cluster_name: config.cluster_name.clone(),
        members: members.map(|(id, at)| (id, at.to_string())).collect(),
        ..Charter::default()
    };
    Ok(write_charter(&config.data_dir, &charter)?)
}

/// Creates the data directory of a member that was added but never started.
fn enter(config: &Config, place: Place) -> Result<(), ServeError> {
    info!(
        node = place.node.0,
        "no member has met this node before: it starts with an empty data directory, and catches up"
    );
    let begun = read_charter(&config.data_dir)?;
    let members = place.members.into_iter();
    let charter = Charter {
        token: begun.map_or_else(draw_token, |charter| Ok(charter.token))?,
        cluster: place.cluster.0,
        node: place.node.0,
        configured_node: config.node_id,
        cluster_name: config.cluster_name.clone(),
        peer_bind: config.peer_address().to_string(),
        members: members.map(|(id, at)| (id.0, at)).collect(),
        ..Charter::default()
    };
    Ok(write_charter(&config.data_dir, &charter)?)
}

fn plan(config: &Config, options: &StartOptions) -> Plan {
    let founders = match config.cluster.is_empty() {
        true => BTreeMap::from([(NodeId(config.node_id), config.reached_at().to_string())]),
        false => config
            .cluster
            .iter()
            .map(|(id, address)| (NodeId(*id), address.to_string()))
            .collect(),
    };
    Plan {
        node: NodeId(config.node_id),
        cluster: ClusterId(config.cluster_id()),
        cluster_name: config.cluster_name.clone(),
        founders,
        peer_addr: config.reached_at().to_string(),
        may_join: options.may_join,
        is_forced: options.is_new_cluster,
    }
}

/// Builds the greeting that this node sends as its question.
fn question(config: &Config) -> Result<Hello, ServeError> {
    Ok(Hello {
        protocol_version: PROTOCOL_VERSION,
        protocol_version_min: PROTOCOL_VERSION_MIN,
        cluster: ClusterId(config.cluster_id()),
        cluster_name: config.cluster_name.clone(),
        node: NodeId(config.node_id),
        target: NodeId(0),
        purpose: Purpose::Question,
        incarnation: 0,
        process: draw_token()?,
        directory: 0,
        client_addr: config.client_address().to_string(),
        sentinel_port: 0,
        direct_addr: String::new(),
        peer_addr: config.reached_at().to_string(),
        version: crate::release::version_with_commit(),
        levels: config.feature_levels(),
        history: 0,
        remembered: None,
    })
}

/// The result of a connection's thread.
enum Event {
    /// The answer from this address, or the error.
    Asked(String, Result<Answer, String>),
    /// A node dialled the peer port. Holds its greeting, if it sent one.
    Visited(Option<Hello>),
}

/// Sockets, clock and threads around the decision.
struct Shell {
    founding: Founding,
    started: Instant,
    question: Hello,
    tls: Option<PeerTls>,
    renewal: Renewal,
    listeners: Vec<TcpListener>,
    signals: Signals,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// The number of threads that serve incoming connections.
    visitors: usize,
    /// The current reason for waiting, its start time, and the time it was last logged.
    said: Option<(String, Instant, Option<Instant>)>,
}

impl Shell {
    /// Also returns true if the cluster exists at the end.
    fn run(&mut self, is_enough: impl Fn(&Founding, u64) -> bool) -> (Outcome, bool) {
        loop {
            let asked = self.signals.take();
            if asked.stop {
                info!("asked to stop by a signal");
                return (Outcome::Stopped, false);
            }
            if asked.reload {
                self.renewal.ask();
            }
            if let Some(renewed) = self.renewal.take() {
                self.tls = renewed.peers;
            }
            self.accept();
            let now_us = self.started.elapsed().as_micros() as u64;
            let todo = self.founding.poll(now_us);
            if todo.decision.is_some() || is_enough(&self.founding, now_us) {
                let outcome = todo.decision.map_or(Outcome::Enough, Outcome::Decided);
                return (outcome, self.founding.knows_cluster(now_us));
            }
            for address in todo.ask {
                self.ask(address);
            }
            self.say(todo.waits);
            match self.events.recv_timeout(TURN) {
                Ok(event) => self.take(event),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
            }
        }
    }

    fn take(&mut self, event: Event) {
        let now_us = self.started.elapsed().as_micros() as u64;
        match event {
            Event::Asked(address, Ok(answer)) => self.founding.answered(now_us, &address, answer),
            Event::Asked(address, Err(reason)) => self.founding.failed(now_us, &address, &reason),
            Event::Visited(hello) => {
                self.visitors -= 1;
                // A link comes from another shard, which may have the same name.
                let is_of_member =
                    |it: &Hello| matches!(it.purpose, Purpose::Messages | Purpose::Snapshot);
                if let Some(hello) = hello.filter(is_of_member) {
                    self.founding.heard(&hello);
                }
            }
        }
    }

    fn ask(&self, address: String) {
        let (sender, question, tls) =
            (self.sender.clone(), self.question.clone(), self.tls.clone());
        thread::spawn(move || {
            let client = tls.as_ref().and_then(|tls| tls.client.as_ref());
            let answer = Connection::dial(&address, client)
                .and_then(|mut connection| connection.ask(question));
            let answer = answer.map_err(|error| {
                crate::net::tls_failures::reason(&error).unwrap_or_else(|| error.to_string())
            });
            // The receiver is gone once the decision is made.
            let _ = sender.send(Event::Asked(address, answer));
        });
    }

    /// Accepts connections on the peer port. Questions are answered; a member gets no reply and
    /// retries later.
    fn accept(&mut self) {
        for listener in &self.listeners {
            while self.visitors < VISITORS_MAX
                && let Ok((socket, _)) = listener.accept()
            {
                self.visitors += 1;
                let (sender, answer) = (self.sender.clone(), self.founding.answer());
                let tls = self.tls.as_ref().map(|tls| tls.server.clone());
                thread::spawn(move || {
                    let hello =
                        Connection::accept(socket, tls.as_ref()).and_then(|mut connection| {
                            let hello = connection.hear()?;
                            if hello.purpose == Purpose::Question {
                                connection.send(&Greeting::Answer(answer))?;
                            }
                            Ok(hello)
                        });
                    let _ = sender.send(Event::Visited(hello.ok()));
                });
            }
        }
    }

    /// Logs the reason for waiting, at a limited rate.
    fn say(&mut self, waits: Option<String>) {
        let Some(line) = waits else {
            self.said = None;
            return;
        };
        let now = Instant::now();
        let (since, logged) = match &self.said {
            Some((said, since, logged)) if *said == line => (*since, *logged),
            _ => (now, None),
        };
        let is_due = match logged {
            None => now - since >= LOG_DELAY,
            Some(at) => now - at >= REMINDER_INTERVAL,
        };
        if is_due {
            warn!("{line}");
        }
        self.said = Some((line, since, if is_due { Some(now) } else { logged }));
    }
}

/// Returns true if a data directory has been used by a node, or prepared for one.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn has_data(config: &Config) -> Result<bool, DataDirError> {
    let charter = read_charter(&config.data_dir)?;
    Ok(charter.is_some_and(|charter| charter.is_complete())
        || crate::data_dir::identity::is_in_use(&config.data_dir)?)
}
