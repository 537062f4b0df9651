//! One replica of one group: Raft, the state machine, and this node's clients, driven by a shell.

mod apply;
mod checks;
mod clocks;
mod levels;
mod membership;
mod snapshots;
mod start;
mod stop;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use buggify::Point;
use bytes::Bytes;
use raft::{
    Entry, EntryKind, Envelope, Heartbeat, LogIndex, Message, NodeId, Raft, ReadRequestId, Ready,
    Recovered, Role, WriteId,
};
use resp::Encoder;

use crate::backup::Backups;
use crate::batch::BatchReader;
use crate::commands;
use crate::compaction::Compaction;
use crate::config::{ClientId, ClientInfo, Config, Disconnect, HostStats, Now, PeerInfo};
use crate::consistency::Consistency;
use crate::copies::CopyCounts;
use crate::execute;
use crate::features::FeatureLevelError;
use crate::log_clock::LogClock;
use crate::machine::Machine;
use crate::message::{Forward, ForwardRefused, PeerMessage, Refusal};
use crate::metrics::Metrics;
use crate::node::{Consensus, Node};
use crate::outbox::Outbox;
use crate::output::{Output, Write};
use crate::plan::Plan;
use crate::pubsub::PubSub;
use crate::random::Random;
use crate::read_waits::ReadWaits;
use crate::reads::Reads;
use crate::session::{Session, SessionWait, Sessions};
use crate::settings::Settings;
use crate::slowlog::Slowlog;
use crate::snapshot::LoadedSnapshot;
use crate::stats::Stats;
use crate::storage;
use crate::waits::LocalWaits;

use self::levels::Raise;
pub(crate) use self::membership::Asked;
use self::membership::Changes;
use self::unfinished::Unfinished;

/// How long a client may stay connected without authenticating, where a password is required.
const AUTHENTICATION_DEADLINE_US: u64 = 10_000_000;

/// A replica. See the [crate](crate) for what it does; the shell's duties are:
///
/// 1. Call [`tick`](Self::tick) every [`Config::tick_ms`], and pass every input as it comes.
/// 2. After the inputs of a turn, call [`drain`](Self::drain) once and carry out its [`Output`]:
///    writes strictly in order, messages to one peer in order and each at most once: a refused
///    batch is certain not to be in the log only because there was one copy of it.
/// 3. Never report a write as [`persisted`](Self::persisted) before it and all writes before it are
///    on stable storage. The promise of this system rests on that.
#[derive(Debug)]
pub struct Replica {
    pub(crate) raft: Raft,
    pub(crate) node: Node,
    pub(crate) gateway: Outbox,
    pub(crate) reads: Reads,
    /// Changes of the members.
    pub(crate) changes: Changes,
    /// Clients that fetch a snapshot.
    pub(crate) backups: Backups,
    /// Messages that may leave when a write is durable, oldest first.
    held: VecDeque<(WriteId, Vec<Envelope>)>,
    /// Messages that leave at the next drain.
    pub(crate) messages: Vec<(NodeId, PeerMessage)>,
    /// Clients whose next request waits for time to pass or for room, not for their own runs: ticks
    /// look at them again.
    pub(crate) waiting: BTreeSet<ClientId>,
    /// Clients that may be read again.
    pub(crate) resumed: Vec<ClientId>,
    /// Followers that are being sent a snapshot, and the last entry in it.
    sending: BTreeMap<NodeId, LogIndex>,
    /// Committed entries that are to be applied.
    unapplied: std::vec::IntoIter<Entry>,
    /// A command that takes more than a turn: nothing else is applied or read before it is done.
    unfinished: Option<Unfinished>,
    /// Runs of reads that met a key due by the clock: they go through the log.
    deferred: Plan,
    /// The index up to which a time entry of ours must be applied before another is proposed.
    time_entry: Option<LogIndex>,
    /// An entry of ours that raises the feature level, until it is applied.
    raise: Option<Raise>,
    /// When idle clients were last looked for.
    clients_checked_us: u64,
    /// No input of clients is taken any more.
    draining: bool,
    /// The snapshot that the end of the process waits for: the one asked for because it is cheap.
    exit_snapshot: Option<u64>,
    /// The replica cannot go on, and why.
    fatal: Option<String>,
}

/// A replica cannot be made of this configuration and what was recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Raft refuses them.
    #[error(transparent)]
    Raft(#[from] raft::ConfigError),
    /// The tick does not divide time finely enough.
    #[error(
        "the tick ({tick_ms} ms) must be shorter than the heartbeat interval ({heartbeat_ms} ms)"
    )]
    Tick {
        /// The tick.
        tick_ms: u64,
        /// The heartbeat interval.
        heartbeat_ms: u64,
    },
    /// The log or the snapshot is of a cluster whose rules this program does not know.
    #[error(transparent)]
    FeatureLevel(#[from] FeatureLevelError),
}

impl Replica {
    /// A replica that starts from what was recovered: from the newest good snapshot, if there is one,
    /// and the log behind it. Without one the state machine is empty, and is rebuilt by applying the
    /// whole log.
    ///
    /// # Errors
    /// If the configuration contradicts itself or what was recovered, or the log does not continue
    /// the snapshot.
    pub fn new(
        config: Config,
        mut recovered: Recovered,
        snapshot: Option<LoadedSnapshot>,
        now: Now,
    ) -> Result<Self, StartError> {
        if config.tick_ms == 0 || config.tick_ms > config.heartbeat_ms {
            return Err(StartError::Tick {
                tick_ms: config.tick_ms,
                heartbeat_ms: config.heartbeat_ms,
            });
        }
        config.feature_levels.check(config.feature_level_found)?;
        recovered.snapshot = snapshot.as_ref().map(|snapshot| snapshot.meta.clone());
        let raft = Raft::new(start::raft_config(&config), recovered)?;
        let (machine, loaded) = match snapshot {
            Some(snapshot) => {
                let level = snapshot.machine.feature_level();
                config.feature_levels.check(level)?;
                (snapshot.machine, Some((snapshot.meta, snapshot.bytes)))
            }
            None => (Machine::new(), None),
        };
        let patience_us = (config.election_timeout_ms * 4).max(1000) * 1000;
        let gateway = Outbox::new(config.node, config.incarnation, patience_us);
        let reads = Reads::default();
        let mut node = Node {
            settings: Settings::new(&config),
            machine,
            sessions: Sessions::default(),
            pubsub: PubSub::default(),
            compaction: Compaction::default(),
            consistency: Consistency::default(),
            stats: Stats::default(),
            slowlog: Slowlog::default(),
            members: start::members(&config),
            consensus: Consensus::of(&raft),
            host: HostStats::default(),
            now,
            log_clock: LogClock::new(config.node, now),
            started: now,
            random: Random::new(config.seed),
            copies: CopyCounts::default(),
            busy: None,
            waits: LocalWaits::new(config.node),
            read_waits: ReadWaits::default(),
            pause: None,
            flush: Vec::new(),
            closing: Vec::new(),
            runnable: Vec::new(),
            shutdown: None,
            witnesses: Vec::new(),
            config,
        };
        node.consensus.leader_changes = 0;
        let mut replica = Replica {
            raft,
            node,
            gateway,
            reads,
            changes: Changes::new(),
            backups: Backups::default(),
            held: VecDeque::new(),
            messages: Vec::new(),
            waiting: BTreeSet::new(),
            resumed: Vec::new(),
            sending: BTreeMap::new(),
            unapplied: Vec::new().into_iter(),
            unfinished: None,
            deferred: Plan::default(),
            time_entry: None,
            raise: None,
            clients_checked_us: now.mono_us,
            draining: false,
            exit_snapshot: None,
            fatal: None,
        };
        if let Some((meta, bytes)) = loaded {
            replica.note_start(&meta, bytes);
        }
        Ok(replica)
    }

    /// Time has passed: call every [`Config::tick_ms`].
    pub fn tick(&mut self, now: Now) {
        self.set_now(now);
        self.raft.tick();
        self.tick_clocks();
        let mut failed = Vec::new();
        self.tick_requests(&mut failed);
        for (plan, failure) in failed {
            execute::fail(&mut self.node, &plan, failure);
        }
        self.node.stats.sample(now, &self.node.host);
        if self.draining {
            self.go_on_stopping();
        }
        self.node.machine.store.tidy();
        self.propose_time();
        self.refresh_members();
        self.pursue_wishes();
        self.raise_level();
        self.tick_changes();
        self.tick_waits();
        self.node.end_due_reads();
        commands::resume_paused(&mut self.node);
        // What looks at every client is done once a second, however short the tick.
        if now.mono_us.saturating_sub(self.clients_checked_us) >= 1_000_000 {
            self.clients_checked_us = now.mono_us;
            if buggify::point(Point::ResignUnasked) {
                self.resign();
            }
            if buggify::point(Point::CampaignUnasked) {
                self.raft.campaign();
            }
            commands::close_idle(&mut self.node);
            self.close_unauthenticated();
        }
        for client in std::mem::take(&mut self.waiting) {
            self.node.wake(client);
        }
    }

    /// A connection to a peer stands: both ways of speaking to it start afresh.
    pub fn peer_connected(&mut self, now: Now, peer: NodeId, info: PeerInfo) {
        self.set_now(now);
        self.ask_for_clock(peer, info.feature_level);
        match self.node.members.contains_key(&peer) {
            true => self.node.peer_connected(peer, info),
            false => self.stranger_connected(peer, info),
        }
        self.changes.note_connected();
        self.raft.peer_connected(peer);
        self.gateway.connection_restored(peer);
    }

    /// A connection to a peer ended.
    pub fn peer_disconnected(&mut self, now: Now, peer: NodeId, reason: Disconnect) {
        self.set_now(now);
        if let Some(member) = self.node.members.get_mut(&peer) {
            member.connected = false;
            member.stopping = None;
        }
        self.stranger_disconnected(peer);
        if reason == Disconnect::Reset {
            self.raft.peer_reset(peer);
        }
    }

    /// A message of a peer. Whatever it says, it does no harm: what makes no sense is dropped.
    pub fn peer_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        self.set_now(now);
        match message {
            PeerMessage::Raft(message) => {
                let message = self.admit_to_disk(message);
                self.step(from, message);
            }
            PeerMessage::Forward(forward) => self.forwarded(from, forward),
            PeerMessage::StateHash(told) => self.state_told(from, told),
            PeerMessage::Stopping(stopping) => self.peer_stops(from, stopping),
            PeerMessage::AskCopies(asked) => self.asked_for_copies(from, asked),
            PeerMessage::Copies(copies) => self.copies_told(from, copies),
            PeerMessage::ClockRequest(request) => self.clock_asked(from, request),
            PeerMessage::ClockResponse(response) => self.clock_told(from, response),
            PeerMessage::ForwardRefused(refusal) => {
                self.gateway.refused(from, &refusal);
                self.answer_refused();
            }
        }
    }

    /// A write, and all before it, is on stable storage.
    pub fn persisted(&mut self, now: Now, write: WriteId) {
        self.set_now(now);
        self.raft.persisted(write);
        while self.held.front().is_some_and(|(held, _)| *held <= write) {
            if let Some((_, envelopes)) = self.held.pop_front() {
                self.send(envelopes);
            }
        }
    }

    /// Entries read back from the log on disk.
    pub fn entries_read(&mut self, now: Now, request: ReadRequestId, entries: Vec<Entry>) {
        self.set_now(now);
        self.raft.entries_read(request, entries);
    }

    /// The log's disk has run short of space, or has space again. While it is short nothing is taken
    /// that would only wait for space in front of what needs little, such as votes: neither of clients
    /// nor, as a follower, of the leader, and no time entries are proposed.
    pub fn disk_space(&mut self, now: Now, low: bool) {
        self.set_now(now);
        self.node.consensus.disk_full = low;
    }

    /// A client connected. `None`: there are too many, disconnect it.
    pub fn client_connected(&mut self, now: Now, info: ClientInfo) -> Option<ClientId> {
        self.set_now(now);
        if self.node.sessions.count() >= self.node.settings.clients_max {
            self.node.stats.rejected_connections += 1;
            return None;
        }
        let authenticated = !self.node.settings.requires_authentication();
        Some(self.node.sessions.insert(info, now.mono_us, authenticated))
    }

    /// Bytes of a client. Whole requests are started where they stand; only an incomplete rest, or
    /// what has to wait, is copied.
    pub fn client_received(&mut self, now: Now, client: ClientId, bytes: &[u8]) {
        self.set_now(now);
        if !self.draining {
            self.advance(client, bytes);
        }
    }

    /// A client is gone. What it has in the log takes effect; nobody hears the replies.
    pub fn client_disconnected(&mut self, client: ClientId) {
        if let Some(mut session) = self.node.sessions.remove(client) {
            self.node.pubsub.remove_client(client, &mut session);
            self.waiting.remove(&client);
            self.node.forget_wait(client);
            match session.waits {
                Some(SessionWait::Logged(wait)) => self.node.waits.leave(wait),
                Some(SessionWait::Read) => self.node.read_waits.remove(client),
                None => {}
            }
            self.backups.forget(client);
        }
    }

    /// What waits to be written to a client.
    pub fn client_output(&self, client: ClientId) -> &[u8] {
        self.node
            .sessions
            .find(client)
            .map_or(&[], |session| session.pending_output())
    }

    /// The first `count` bytes of [`client_output`](Self::client_output) were written.
    pub fn client_written(&mut self, client: ClientId, count: usize) {
        let Some(session) = self.node.sessions.find_mut(client) else {
            return;
        };
        session.output_written(count);
        if !session.pending_output().is_empty() {
            return;
        }
        if let Some(rest) = session.put_aside.take() {
            self.reads.go_on(rest);
        } else if !session.pending_input().is_empty() {
            self.node.wake(client);
        }
    }

    /// Whether the client's socket is to be read. After a no, wait for [`Output::resumed`].
    pub fn client_wants_input(&mut self, client: ClientId) -> bool {
        let Some(session) = self.node.sessions.find_mut(client) else {
            return false;
        };
        if session.closing || self.draining {
            return false;
        }
        session.input_stopped = session.has_enough_input();
        !session.input_stopped
    }

    /// Whether a client is owed nothing: all its requests are answered and the replies written. A
    /// client that has ended its half of the connection can then be disconnected.
    pub fn client_is_idle(&self, client: ClientId) -> bool {
        self.node.sessions.find(client).is_none_or(Session::is_idle)
    }

    /// Whether messages may come to a client at any time, whether it reads them or not.
    pub fn client_is_subscriber(&self, client: ClientId) -> bool {
        self.node
            .sessions
            .find(client)
            .is_some_and(|session| session.subscription_count() + session.shard_channels.len() > 0)
    }

    /// Whether requests may be started, or gone on with, without any further input: a turn is owed.
    pub fn has_work(&self) -> bool {
        !self.node.runnable.is_empty() || self.reads.is_to_go_on() || self.is_busy()
    }

    /// Ends a turn: starts what can be started, hands over what was gathered, applies what was
    /// committed, and fills `output` with everything that leaves.
    pub fn drain(&mut self, now: Now, output: &mut Output) {
        self.set_now(now);
        output.clear();
        self.go_on();
        loop {
            self.run_runnable();
            self.hand_over();
            self.drain_raft(output);
            self.run_reads();
            self.refresh_copies();
            let has_notes = self.node.waits.has_notes();
            if self.node.runnable.is_empty() && self.deferred.is_empty() && !has_notes {
                break;
            }
        }
        self.end_busy_turn();
        self.cut_snapshot(output);
        output.membership = self.refresh_membership();
        output.messages.append(&mut self.messages);
        for &client in &self.node.flush {
            if let Some(session) = self.node.sessions.find_mut(client) {
                session.flushing = false;
            }
        }
        output.flush.append(&mut self.node.flush);
        output.close.append(&mut self.node.closing);
        output.resumed.append(&mut self.resumed);
        output.backups.append(&mut self.backups.take_requests());
        output.shutdown = self.node.shutdown.take();
        output.fatal.clone_from(&self.fatal);
        output.witnesses.append(&mut self.node.witnesses);
    }

    /// Takes figures about the host, for INFO.
    pub fn set_host_stats(&mut self, host: HostStats) {
        self.node.host = host;
    }

    /// Whether this node can serve reads now: it knows a leader, has applied what it knows to be
    /// committed, and does not stop.
    pub fn is_ready(&self) -> bool {
        !self.draining
            && self.node.machine.is_bootstrapped()
            && self.raft.leader().is_some()
            && self.node.consensus.applied >= self.raft.commit()
    }

    /// The log's time now, by which keys expire, if this node knows it.
    pub fn log_time_ms(&self) -> Option<u64> {
        self.node.log_clock.time_ms()
    }

    /// How far a member's wall clock is ahead of the median of the voters' clocks, if this node knows both.
    pub fn clock_off_ms(&self, member: NodeId) -> Option<i64> {
        let voters = &self.raft.conf().voters;
        self.node.log_clock.off_ms(member, voters)
    }

    /// Consensus, to look at.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Figures for monitoring.
    pub fn metrics(&self) -> Metrics {
        Metrics::of(self)
    }

    /// What it was made with.
    pub fn config(&self) -> &Config {
        &self.node.config
    }

    /// How many messages wait for the disk.
    pub fn held_messages(&self) -> usize {
        self.held.iter().map(|(_, envelopes)| envelopes.len()).sum()
    }

    /// A hash of the replicated state: equal on replicas that have applied the same index.
    pub fn state_hash(&self) -> u64 {
        self.node.machine.state_hash()
    }

    pub(crate) fn set_now(&mut self, now: Now) {
        self.node.now = now;
        self.node.log_clock.set_now(now);
        // 0: the entry has the time of the one before.
        let time_ms = self.node.log_clock.time_ms();
        self.raft.set_wall_ms(time_ms.unwrap_or(0));
    }

    /// What of a message may be taken while the disk is short of space: of an append with entries that
    /// may not fit, only that the leader lives. It sends them again, at most one append for each of
    /// its heartbeats, until they are taken.
    fn admit_to_disk(&self, message: Message) -> Message {
        match message {
            Message::AppendEntries(append)
                if self.node.consensus.disk_full
                    && !append.entries.iter().all(storage::always_finds_room) =>
            {
                Message::Heartbeat(Heartbeat {
                    term: append.term,
                    // How far the logs agree is not examined here.
                    commit: LogIndex(0),
                    round: append.round,
                    session: append.session,
                })
            }
            message => message,
        }
    }

    fn step(&mut self, from: NodeId, message: Message) {
        let envelope = Envelope {
            cluster: self.node.config.cluster,
            group: self.node.config.group,
            from,
            to: self.node.config.node,
            message,
        };
        if let Err(error) = self.raft.step(envelope) {
            tracing::warn!(%from, %error, "refused a message");
        }
    }

    /// A gateway hands over a batch: it goes into the log as it is.
    fn forwarded(&mut self, from: NodeId, forward: Forward) {
        let header = match BatchReader::open(&forward.batch) {
            Ok((header, _)) if header.gateway == from => header,
            _ => {
                tracing::warn!(%from, "refused a forwarded batch that is not one");
                return;
            }
        };
        let oversized = forward.batch.len() > self.node.config.entry_bytes_max.saturating_mul(2);
        let has_no_time = self.raft.is_leader() && self.stamp_ms().is_none();
        let reason = if oversized {
            Refusal::Malformed
        } else if has_no_time || buggify::point(Point::ForwardRefusedBusy) {
            Refusal::Busy
        } else if self.node.consensus.disk_full || buggify::point(Point::ForwardRefusedFull) {
            Refusal::DiskFull
        } else {
            let time_ms = self.stamp_ms().unwrap_or(0);
            match self.raft.propose(EntryKind::Batch, forward.batch, time_ms) {
                Ok(_) => return,
                Err(raft::ProposeError::NotLeader { .. }) => Refusal::NotLeader,
                Err(_) => Refusal::Busy,
            }
        };
        let refusal = ForwardRefused {
            term: forward.term,
            incarnation: header.incarnation,
            sequence: header.sequence,
            reason,
            leader: self.raft.leader(),
        };
        self.messages
            .push((from, PeerMessage::ForwardRefused(refusal)));
    }

    fn run_runnable(&mut self) {
        for client in std::mem::take(&mut self.node.runnable) {
            if let Some(session) = self.node.sessions.find_mut(client) {
                session.queued = false;
                self.advance(client, &[]);
            }
        }
        if !self.deferred.is_empty() {
            let deferred = std::mem::take(&mut self.deferred);
            self.gateway.gathering().plan.append(deferred);
        }
    }

    fn hand_over(&mut self) {
        self.write_wait_notes();
        let (now, time_ms) = (self.node.now, self.stamp_ms());
        let timeout_us = self.node.config.request_timeout_ms * 1000;
        self.gateway.close_batch(now.mono_us, timeout_us);
        let resent =
            self.gateway
                .hand_over(&mut self.raft, now.mono_us, time_ms, &mut self.messages);
        self.node.stats.batches_resent += resent;
        self.reads.ask(&mut self.raft, now.mono_us, timeout_us);
    }

    fn drain_raft(&mut self, output: &mut Output) {
        while let Some(ready) = self.raft.ready() {
            self.handle_ready(ready, output);
        }
        self.note_consensus();
    }

    fn handle_ready(&mut self, ready: Ready, output: &mut Output) {
        self.send(ready.messages);
        if let Some(mut persist) = ready.persist {
            self.note_appended(&persist);
            let envelopes = std::mem::take(&mut persist.messages);
            if !envelopes.is_empty() {
                self.held.push_back((persist.write, envelopes));
            }
            let group = self.node.config.group;
            let records = storage::records(group, &persist, self.raft.snapshot().time_ms);
            self.node
                .compaction
                .note_written(&self.node.config, &records);
            output.writes.push(Write {
                id: persist.write,
                records,
                sync: persist.sync,
            });
        }
        output.entry_reads.extend(ready.read_entries);
        output.send_snapshots.extend(ready.send_snapshots);
        if ready.soft_state.is_some() {
            self.note_consensus();
        }
        if !ready.apply.is_empty() {
            self.unapplied = ready.apply.into_iter();
            self.apply_entries();
        }
        for (token, index) in ready.reads {
            self.node.stats.read_rounds += 1;
            self.reads.confirmed(token, index);
        }
        for token in ready.reads_failed {
            self.reads.refused(token);
        }
    }

    fn send(&mut self, envelopes: Vec<Envelope>) {
        self.messages.extend(
            envelopes
                .into_iter()
                .map(|envelope| (envelope.to, PeerMessage::Raft(envelope.message))),
        );
    }

    fn run_reads(&mut self) {
        while !self.is_busy()
            && let Some(plan) = self.reads.take_ready(self.node.consensus.applied)
        {
            self.serve(plan, None);
        }
    }

    /// Takes over what commands and the gateway see of consensus.
    fn note_consensus(&mut self) {
        let before = self.node.consensus;
        let mut after = Consensus::of(&self.raft);
        after.applied = before.applied;
        after.first = self.raft.base().index.next();
        after.disk_full = before.disk_full;
        after.leader_changes = before.leader_changes;
        after.is_changing = before.is_changing;
        if after.leader.is_some() && (after.leader, after.term) != (before.leader, before.term) {
            after.leader_changes += 1;
        }
        if (after.leader, after.term) != (before.leader, before.term) {
            self.node.forget_copies();
        }
        if (after.role, after.leader) != (before.role, before.leader) {
            log_role(&after);
        }
        if after.leader.is_some() {
            self.node.stats.last_leader = after.leader;
            self.node.stats.last_leader_us = self.node.now.mono_us;
        }
        self.node.consensus = after;
        self.gateway.set_leader(after.leader, after.term);
    }

    /// As the leader, moves the log's time on when a key is due, so that keys go on time. Not during
    /// CLIENT PAUSE: as in Redis, the data then stays as it is. Clients that wait are answered in time all the same.
    fn propose_time(&mut self) {
        let applied = self.node.consensus.applied;
        let is_under_way = self.time_entry.is_some_and(|index| index > applied);
        if is_under_way || self.node.consensus.disk_full || !self.raft.is_leader() {
            return;
        }
        self.time_entry = None;
        let Some(time_ms) = self.stamp_ms() else {
            return;
        };
        let store = &self.node.machine.store;
        let is_paused = self.node.pause_in_force().is_some();
        let next_expiry = store.next_expiry().filter(|_| !is_paused);
        let mut next = next_expiry.into_iter().chain(store.next_wait_end());
        let is_due = next.any(|at| at <= time_ms.max(store.time_ms()));
        let is_due = is_due || buggify::point(Point::TimeEntryUnasked);
        if is_due && let Ok(id) = self.raft.propose(EntryKind::Noop, Bytes::new(), time_ms) {
            self.time_entry = Some(id.index);
        }
    }

    fn refresh_members(&mut self) {
        let status = self.raft.status();
        if !self.raft.is_leader() {
            for member in self.node.members.values_mut() {
                (member.matched, member.is_alive) = (0, true);
                (member.quiet_ms, member.needs_snapshot) = (0, false);
            }
            return;
        }
        let quiet_max = self.node.config.election_timeout_ms / self.node.config.tick_ms;
        for peer in status.peers {
            if let Some(member) = self.node.members.get_mut(&peer.id) {
                member.matched = peer.match_index.0;
                member.is_alive = u64::from(peer.quiet_ticks) < quiet_max;
                member.quiet_ms = u64::from(peer.quiet_ticks) * self.node.config.tick_ms;
                member.needs_snapshot = peer.needs_snapshot;
            }
        }
    }

    fn close_unauthenticated(&mut self) {
        if !self.node.settings.requires_authentication() {
            return;
        }
        let now_us = self.node.now.mono_us;
        let late: Vec<ClientId> = self
            .node
            .sessions
            .iter()
            .filter(|(_, session)| {
                !session.authenticated
                    && now_us.saturating_sub(session.connected_us) > AUTHENTICATION_DEADLINE_US
            })
            .map(|(client, _)| client)
            .collect();
        for client in late {
            if let Some(session) = self.node.sessions.find_mut(client) {
                Encoder::new(&mut session.output, session.protocol)
                    .error("NOAUTH Authentication took too long.");
            }
            self.node.flush(client);
            self.node.close(client);
        }
    }
}

impl Consensus {
    fn of(raft: &Raft) -> Self {
        Consensus {
            role: raft.role(),
            term: raft.term(),
            leader: raft.leader(),
            commit: raft.commit(),
            applied: LogIndex(0),
            first: LogIndex(1),
            last: raft.last_index(),
            durable: raft.durable(),
            leader_changes: 0,
            disk_full: false,
            is_changing: false,
        }
    }
}

fn log_role(consensus: &Consensus) {
    let term = consensus.term.0;
    match (consensus.role, consensus.leader) {
        (Role::Leader, _) => tracing::info!(term, "leading"),
        (Role::Follower, Some(leader)) => tracing::info!(term, leader = leader.0, "following"),
        (role, None) => tracing::info!(term, %role, "no leader"),
        (role, Some(leader)) => tracing::info!(term, %role, leader = leader.0, "campaigning"),
    }
}
