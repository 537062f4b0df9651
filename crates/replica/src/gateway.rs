//! The part of a node that serves clients: their sessions, and their requests until they are answered.
//!
//! A gateway never changes its group. It produces values for it: batches in its [`Outbox`], read tokens
//! in [`Reads`], and [`GroupRequest`]s. The [`Replica`](crate::Replica) passes them on.

use std::collections::{BTreeMap, BTreeSet};

use kv::{CommandId, PausedCommand};
use raft::NodeId;
use resp::Encoder;

use crate::backup::Backups;
use crate::cluster_settings::ClusterSetting;
use crate::commands::Link;
use crate::commands::quorate::Request;
use crate::config::{ClientId, Config, HostStats, Now};
use crate::copies::CopyCounts;
use crate::deferred::Deferred;
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};
use crate::outbox::Outbox;
use crate::output::{Output, Shutdown};
use crate::output_limits::{OutputLimits, one_reply_bytes_max};
use crate::pubsub::PubSub;
use crate::random::Random;
use crate::read_waits::ReadWaits;
use crate::reads::Reads;
use crate::session::{Session, Sessions};
use crate::settings::Settings;
use crate::slowlog::Slowlog;
use crate::stats::Stats;
use crate::subscriber_counts::SubscriberCounts;
use crate::users::Access;
use crate::waits::LocalWaits;
use crate::watchers::Watchers;
use crate::witness::{Applied, Witness};

/// Gateways hold new requests once a script has run this long. Earlier requests enter the log behind
/// it.
const HELD_AFTER_US: u64 = 50_000;

/// The time in which a client must authenticate, if a password is required.
const AUTHENTICATION_DEADLINE_US: u64 = 10_000_000;

/// This node's clients and their requests. None of it is replicated.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(crate) config: Config,
    /// The parameters that CONFIG SET changes on this node.
    pub(crate) settings: Settings,
    pub(crate) output_limits: OutputLimits,
    /// The size above which one reply is given up. It follows the host's free memory.
    pub(crate) reply_bytes_max: usize,
    /// The time of the input that is being handled.
    pub(crate) now: Now,
    pub(crate) started: Now,
    pub(crate) access: Access,
    pub(crate) sessions: Sessions,
    pub(crate) pubsub: PubSub,
    pub(crate) subscriber_counts: SubscriberCounts,
    pub(crate) watchers: Watchers,
    /// The values that this node's configuration gives for settings of the cluster.
    pub(crate) cluster_settings: Vec<ClusterSetting>,
    /// The connections to peers, for CLUSTER LINKS.
    pub(crate) links: BTreeMap<NodeId, Link>,

    /// Writes on their way into the log.
    pub(crate) outbox: Outbox,
    /// Reads that wait for a read index.
    pub(crate) reads: Reads,
    /// Other requests for the group.
    pub(crate) requests: Vec<GroupRequest>,

    /// Clients that wait for keys: BLPOP and the like.
    pub(crate) waits: LocalWaits,
    /// Clients in XREAD BLOCK.
    pub(crate) read_waits: ReadWaits,
    /// Clients in WAIT and WAITAOF.
    pub(crate) copies: CopyCounts,
    /// Clients that fetch a snapshot.
    pub(crate) backups: Backups,
    /// Clients in DEBUG SLEEP, with the time at which it ends.
    pub(crate) sleepers: BTreeMap<ClientId, (u64, Deferred)>,
    /// Clients whose next request waits for time or for room. Each tick wakes them.
    pub(crate) waiting: BTreeSet<ClientId>,
    /// The paused command, with the time at which it first paused.
    pub(crate) busy: Option<(PausedCommand, u64)>,
    pub(crate) pause: Option<Pause>,

    /// Clients whose next request may start now.
    pub(crate) runnable: Vec<ClientId>,
    /// Clients with output for the shell to write.
    pub(crate) flush: Vec<ClientId>,
    /// Clients for the shell to disconnect.
    pub(crate) closing: Vec<ClientId>,
    /// Clients whose sockets the shell may read again.
    pub(crate) resumed: Vec<ClientId>,
    /// Set by SHUTDOWN.
    pub(crate) shutdown: Option<Shutdown>,
    /// The log positions of this turn's replies, for the simulator.
    pub(crate) witnesses: Vec<Witness>,
    /// The steps that this turn has applied, for the simulator.
    pub(crate) applied: Vec<Applied>,

    /// Counters for INFO and metrics.
    pub(crate) stats: Stats,
    pub(crate) slowlog: Slowlog,
    pub(crate) host: HostStats,
    /// Random numbers that may differ between replicas.
    pub(crate) random: Random,
}

/// A request to the group that is neither a write nor a read.
#[derive(Debug)]
pub(crate) enum GroupRequest {
    /// Kills the paused script on every replica.
    KillScript(Deferred, kv::PausedCommand),
    /// Take a snapshot. SAVE waits for it, BGSAVE does not.
    Snapshot(Option<Deferred>),
    /// Change the members or the leader.
    Members(Request, Deferred),
    /// Count the subscribers of all members.
    Subscribers(Deferred),
}

/// CLIENT PAUSE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    /// The end of the pause, in [`Now::mono_us`].
    pub(crate) until_us: u64,
    /// True if only writes wait (CLIENT PAUSE … WRITE).
    pub(crate) writes_only: bool,
}

impl Gateway {
    pub(crate) fn new(config: Config, now: Now) -> Self {
        let patience_us = (config.election_timeout_ms * 4).max(1000) * 1000;
        Gateway {
            settings: Settings::new(&config),
            output_limits: OutputLimits::new(config.output_bytes_max),
            now,
            started: now,
            access: Access::default(),
            sessions: Sessions::default(),
            pubsub: PubSub::default(),
            subscriber_counts: SubscriberCounts::default(),
            watchers: Watchers::default(),
            cluster_settings: Vec::new(),
            links: BTreeMap::new(),
            outbox: Outbox::new(config.node, config.incarnation, patience_us),
            reply_bytes_max: one_reply_bytes_max(&HostStats::default(), 0),
            reads: Reads::default(),
            requests: Vec::new(),
            waits: LocalWaits::new(&config),
            read_waits: ReadWaits::default(),
            copies: CopyCounts::default(),
            backups: Backups::default(),
            sleepers: BTreeMap::new(),
            waiting: BTreeSet::new(),
            busy: None,
            pause: None,
            runnable: Vec::new(),
            flush: Vec::new(),
            closing: Vec::new(),
            resumed: Vec::new(),
            shutdown: None,
            witnesses: Vec::new(),
            applied: Vec::new(),
            stats: Stats::default(),
            slowlog: Slowlog::default(),
            host: HostStats::default(),
            random: Random::new(config.seed),
            config,
        }
    }

    /// Moves this turn's orders for the shell to `output`.
    pub(crate) fn drain(&mut self, output: &mut Output) {
        for &client in &self.flush {
            if let Some(session) = self.sessions.find_mut(client) {
                session.output.is_flushing = false;
            }
        }
        output.flush.append(&mut self.flush);
        output.close.append(&mut self.closing);
        output.resumed.append(&mut self.resumed);
        output.backups.append(&mut self.backups.take_requests());
        output.shutdown = self.shutdown.take();
        output.witnesses.append(&mut self.witnesses);
        output.applied.append(&mut self.applied);
    }

    /// Returns the session of a connected client. Panics if the client is gone, which the caller
    /// must rule out.
    pub(crate) fn session(&mut self, client: ClientId) -> &mut Session {
        self.sessions
            .find_mut(client)
            .expect("a session command runs only for a connected client")
    }

    /// Disconnects a client once its output is written. Nothing more of its input is run.
    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.find_mut(client)
            && !session.closing
        {
            session.closing = true;
            self.closing.push(client);
        }
    }

    /// Notes that a client has output for the shell to write.
    pub(crate) fn flush(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.find_mut(client)
            && !session.output.is_flushing
        {
            session.output.is_flushing = true;
            self.flush.push(client);
        }
    }

    /// Notes that the next command of a client may be startable now.
    pub(crate) fn wake(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.find_mut(client)
            && !session.queued
        {
            session.queued = true;
            self.runnable.push(client);
        }
    }

    /// Shows a command that ran for a client to those who watch, and counts it.
    pub(crate) fn note_call(
        &mut self,
        client: ClientId,
        id: CommandId,
        args: &[&[u8]],
        reply: &[u8],
        duration_us: u64,
    ) {
        if self.watchers.is_in_use() {
            self.watch_call(client, id, args);
        }
        let (settings, wall_ms) = (&self.settings, self.now.wall_ms);
        self.stats
            .count_call(id, reply, reply.first() == Some(&b'-'));
        self.stats.count_time(settings, id, wall_ms, duration_us);
        let slower_than_us = settings.slowlog_slower_than_us;
        if slower_than_us >= 0
            && duration_us >= slower_than_us as u64
            && let Some(session) = self.sessions.find(client)
        {
            self.slowlog
                .record(settings, session, wall_ms, duration_us, args);
        }
    }

    /// Records the script that is paused at the end of a turn.
    pub(crate) fn note_busy(&mut self, paused: Option<PausedCommand>) {
        if self.busy.map(|(command, _)| command) != paused {
            self.busy = paused.map(|command| (command, self.now.mono_us));
        }
    }

    /// Returns true if reads and writes have to wait for a long command at their gateway. There
    /// they can still get BUSY. In the log, queued scripts could not be stopped.
    pub(crate) fn holds_requests(&self) -> bool {
        let since_us = self.busy.map(|(_, since_us)| since_us);
        since_us.is_some_and(|since_us| self.now.mono_us - since_us >= HELD_AFTER_US)
    }

    /// The reply to requests while a command takes longer than busy-reply-threshold.
    pub(crate) fn busy_error(&self) -> Option<&'static str> {
        let (command, since_us) = self.busy?;
        let threshold_us = self.settings.busy_reply_threshold_ms.saturating_mul(1_000);
        let is_late = threshold_us > 0 && self.now.mono_us - since_us >= threshold_us;
        is_late.then_some(match command.is_function {
            false => BUSY_SCRIPT,
            true => BUSY_FUNCTION,
        })
    }

    /// Returns the active CLIENT PAUSE, if any.
    pub(crate) fn pause_in_force(&self) -> Option<Pause> {
        self.pause.filter(|pause| pause.until_us > self.now.mono_us)
    }

    pub(crate) fn close_unauthenticated(&mut self) {
        let now_us = self.now.mono_us;
        let late: Vec<ClientId> = self
            .sessions
            .iter()
            .filter(|(_, session)| {
                !session.authenticated
                    && !session.closing
                    && now_us.saturating_sub(session.connected_us) > AUTHENTICATION_DEADLINE_US
            })
            .map(|(client, _)| client)
            .collect();
        for client in late {
            if let Some(session) = self.sessions.find_mut(client) {
                Encoder::new(&mut session.output.buffer, session.protocol)
                    .error("NOAUTH Authentication took too long.");
            }
            self.flush(client);
            self.close(client);
        }
    }
}
