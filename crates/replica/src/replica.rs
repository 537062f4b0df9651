//! One replica of one group: Raft, the state machine, and this node's clients, driven by a shell.

mod early_reads;
mod requests;
mod script_kill;
mod snapshots;
mod stop;
mod turn;
mod unfinished;
mod users;

use std::collections::VecDeque;

use buggify::Point;
use raft::{Entry, NodeId, Raft, ReadRequestId, Recovered, WriteId};

use crate::apply_position::ApplyPosition;
use crate::commands;
use crate::config::{ClientId, ClientInfo, Config, Disconnect, HostStats, Now, PeerInfo};
use crate::deferred::Deferred;
use crate::execute;
use crate::gateway::Gateway;
use crate::group::{Group, MemorySample, StartError};
use crate::message::PeerMessage;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::output_limits::one_reply_bytes_max;
use crate::plan::Plan;
use crate::session::{Session, SessionWait};
use crate::snapshot::LoadedSnapshot;
use crate::tracking::Mode;

use self::requests::Waiting;
use self::unfinished::Unfinished;

/// One replica with its clients; see the [crate](crate) documentation. The shell must follow four
/// rules:
///
/// 1. Call [`tick`](Self::tick) every [`Config::tick_ms`], and pass each input as it arrives.
/// 2. End each turn with one [`drain`](Self::drain), and carry out its [`Output`](crate::Output). Keep writes in
///    order. Send each peer's messages in order and at most once: a refusal proves that a batch is
///    not in the log only if it had no duplicate.
/// 3. Report a write as [`persisted`](Self::persisted) only when it and all earlier writes are
///    durable. Every acknowledgement depends on this.
/// 4. Call [`receipt_for_output`](Self::receipt_for_output) before writing to a client. Otherwise its popped
///    elements go back when it disconnects.
#[derive(Debug)]
pub struct Replica {
    pub(crate) gateway: Gateway,
    pub(crate) group: Group,
    pub(crate) apply_position: ApplyPosition,
    /// Clients that wait for a membership change, oldest first.
    member_changes: Vec<Waiting>,
    /// Clients in SAVE, with the name of their snapshot.
    savers: Vec<(u64, Deferred)>,
    /// Committed entries that wait to be applied.
    unapplied: VecDeque<Entry>,
    /// Kills of scripts that wait for the log.
    script_kills: script_kill::ScriptKills,
    /// The paused work. Nothing else is applied until it is done.
    unfinished: Option<Unfinished>,
    /// Decides which reads may run during the pause.
    lookahead: Option<early_reads::Lookahead>,
    /// True in the turn that finishes a paused entry. No other entry begins in it, so that a
    /// series of them cannot starve reads and snapshots.
    is_resting: bool,
    /// Reads that found a possibly expired key, and must go through the log.
    deferred: Plan,
    /// The time of the last search for idle clients.
    clients_checked_us: u64,
    /// True while the node stops: it takes no more client input.
    draining: bool,
}

impl Replica {
    /// Starts a replica from the newest intact snapshot, if any, and the log after it.
    ///
    /// Fails if the configuration is inconsistent or the log does not continue the snapshot.
    pub fn new(
        config: Config,
        recovered: Recovered,
        snapshot: Option<LoadedSnapshot>,
        now: Now,
    ) -> Result<Self, StartError> {
        let mut replica = Replica {
            group: Group::new(config.clone(), recovered, snapshot, now)?,
            gateway: Gateway::new(config, now),
            apply_position: ApplyPosition::default(),
            member_changes: Vec::new(),
            savers: Vec::new(),
            unapplied: VecDeque::new(),
            script_kills: script_kill::ScriptKills::default(),
            unfinished: None,
            lookahead: None,
            is_resting: false,
            deferred: Plan::default(),
            clients_checked_us: now.mono_us,
            draining: false,
        };
        replica.gateway.stats.entries_by_snapshot = replica.group.consensus.applied.0;
        replica.check_own_numbers();
        Ok(replica)
    }

    /// Advances timers. Call it every [`Config::tick_ms`].
    pub fn tick(&mut self, now: Now) {
        self.set_now(now);
        self.group.raft.tick();
        self.group.tick_clocks();
        let mut failed = Vec::new();
        self.tick_requests(&mut failed);
        for (plan, failure) in failed {
            execute::fail(&mut self.gateway, &self.group, &plan, failure);
        }
        self.gateway.stats.sample(now, &self.gateway.host);
        if self.draining {
            self.continue_stop();
        }
        self.group.machine.store.tidy();
        self.group
            .propose_time(self.gateway.pause_in_force().is_some());
        self.group.refresh_members();
        self.group.tick_disks();
        self.group.advance_intents();
        self.group
            .raise_level(self.gateway.settings.feature_level_max);
        self.tick_changes();
        self.tick_waits();
        self.tick_users();
        self.write_configured_settings();
        self.write_memory_room();
        self.answer_subscriber_counts();
        if !self.draining {
            self.gateway.check_freshness();
        }
        commands::wake_sleepers(&mut self.gateway);
        self.node().end_due_reads();
        commands::resume_paused(&mut self.node());
        // Checks of all clients run once a second, however short the tick is.
        if now.mono_us.saturating_sub(self.clients_checked_us) >= 1_000_000 {
            self.clients_checked_us = now.mono_us;
            if buggify::point(Point::ResignUnasked) {
                self.resign();
            }
            if buggify::point(Point::CampaignUnasked) {
                self.group.raft.campaign();
            }
            commands::close_idle(&mut self.node());
            self.gateway.close_unauthenticated();
        }
        for client in std::mem::take(&mut self.gateway.waiting) {
            self.gateway.wake(client);
        }
    }

    /// Reports a new connection to a peer. Messages on the old one may be lost.
    pub fn peer_connected(&mut self, now: Now, peer: NodeId, info: PeerInfo) {
        self.set_now(now);
        self.group.peer_connected(peer, info);
        self.gateway.outbox.connection_restored(peer);
        self.gateway.links.entry(peer).or_default().created_ms = now.wall_ms;
    }

    /// Reports the end of a connection to a peer.
    pub fn peer_disconnected(&mut self, now: Now, peer: NodeId, reason: Disconnect) {
        self.set_now(now);
        self.group.peer_disconnected(peer, reason);
    }

    /// Handles a peer's message. Invalid messages are dropped.
    pub fn peer_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        self.set_now(now);
        match message {
            PeerMessage::Raft(message) => {
                self.group.step(from, message);
            }
            PeerMessage::Forward(forward) => self.group.forwarded(from, forward),
            PeerMessage::StateHash(told) => self.group.on_state_hash(from, told),
            PeerMessage::DiskState(state) => self.group.on_disk_state(from, state),
            PeerMessage::MemoryRoom(bytes) => self.group.on_memory_report(from, bytes),
            PeerMessage::AskSubscribers(ask) => self.on_ask_subscribers(from, &ask),
            PeerMessage::Subscribers(answer) => self.on_subscribers(from, &answer),
            PeerMessage::Stopping(stopping) => self.peer_stops(from, stopping),
            PeerMessage::KillScript(script) => self.propose_verdict(script, kv::Verdict::Kill),
            PeerMessage::AskCopies(asked) => self.on_ask_copies(from, asked),
            PeerMessage::Copies(copies) => self.on_copies(from, copies),
            PeerMessage::ClockRequest(request) => self.group.on_clock_request(from, request),
            PeerMessage::ClockResponse(response) => self.group.on_clock_response(from, response),
            PeerMessage::ForwardRefused(refusal) => {
                self.gateway
                    .outbox
                    .refused(from, &refusal, self.gateway.now.mono_us);
                self.answer_refused();
            }
        }
    }

    /// Reports that a write, and all before it, is on stable storage.
    pub fn persisted(&mut self, now: Now, write: WriteId) {
        self.set_now(now);
        self.group.persisted(write);
    }

    /// Entries read back from the log on disk.
    pub fn entries_read(&mut self, now: Now, request: ReadRequestId, entries: Vec<Entry>) {
        self.set_now(now);
        self.group.raft.entries_read(request, entries);
    }

    /// Reports that the log's disk is short of space, or has space again. While it is short, only entries that fit
    /// into [`disk_room`](Self::disk_room) are taken: others would wait in front of votes.
    pub fn disk_space(&mut self, now: Now, low: bool) {
        self.set_now(now);
        self.group.set_disk_full(low);
    }

    /// Reports the bytes of entries that the log still takes on a disk that is short of space.
    pub fn disk_room(&mut self, bytes: u64) {
        self.group.disks.room_bytes = bytes;
    }

    /// Calls `measure` if the last sample of the node's memory is outdated. Call it before each
    /// [`tick`](Self::tick). A replica without samples sets no limit for the others.
    pub fn sample_memory(&mut self, now: Now, measure: impl FnOnce() -> MemorySample) {
        self.set_now(now);
        if self.group.wants_memory_sample() {
            self.group.on_memory_sample(measure());
        }
    }

    /// Reports how many clients the limit of open files allows.
    pub fn set_clients_possible(&mut self, count: usize) {
        self.gateway.settings.clients_possible = count;
    }

    /// Returns true if a snapshot is asked for or being written.
    pub fn is_taking_snapshot(&self) -> bool {
        self.group.compaction.is_running()
    }

    /// Adds a client. Returns `None` if there are too many, and the shell must disconnect it.
    pub fn client_connected(&mut self, now: Now, info: ClientInfo) -> Option<ClientId> {
        self.set_now(now);
        if self.gateway.sessions.count() >= self.gateway.settings.clients_max {
            self.gateway.stats.rejected_connections += 1;
            return None;
        }
        let client = self.gateway.sessions.insert(info, now.mono_us, false);
        self.node().reset_login(client);
        Some(client)
    }

    /// Removes a client. Its writes in the log still take effect.
    pub fn client_disconnected(&mut self, client: ClientId) {
        self.gateway.stop_watching(client);
        if let Some(mut session) = self.gateway.sessions.remove(client) {
            self.gateway.pubsub.remove_client(client, &mut session);
            self.gateway.waiting.remove(&client);
            self.gateway.forget_wait(client);
            match session.waits {
                Some(SessionWait::Logged(wait)) => self.gateway.waits.leave(wait),
                Some(SessionWait::Read) => self.gateway.read_waits.remove(client),
                None => {}
            }
            self.gateway.waits.pops.remove_client(client);
            self.gateway.backups.forget(client);
            self.gateway.sleepers.remove(&client);
        }
    }

    /// Returns true if the shell may read the client's socket. Otherwise it waits for
    /// [`Output::resumed`](crate::Output::resumed).
    pub fn client_wants_input(&mut self, client: ClientId) -> bool {
        let Some(session) = self.gateway.sessions.find_mut(client) else {
            return false;
        };
        if session.closing || self.draining {
            return false;
        }
        session.input.wants_more()
    }

    /// Returns the most that the shell should read from a client in one turn. A request or
    /// transaction of many small pieces takes far longer to parse than its size suggests.
    pub fn client_input_bytes_max(&self, client: ClientId) -> usize {
        let session = self.gateway.sessions.find(client);
        session.map_or(usize::MAX, |session| {
            let queued_count = session.multi.as_ref().map_or(0, |multi| multi.count);
            session.input.read_bytes_max(queued_count as usize)
        })
    }

    /// Returns true if all of a client's requests are answered and the replies are written. The
    /// shell may then close a half-closed connection.
    pub fn client_is_idle(&self, client: ClientId) -> bool {
        self.gateway
            .sessions
            .find(client)
            .is_none_or(Session::is_idle)
    }

    /// Returns true if the client receives messages that it has not requested.
    pub fn client_is_subscriber(&self, client: ClientId) -> bool {
        self.gateway.sessions.find(client).is_some_and(|session| {
            session.is_listener()
                || session
                    .tracker
                    .as_ref()
                    .is_some_and(|it| it.mode == Mode::Broadcast)
        })
    }

    /// Notes the bytes that wait to be sent to a peer, for CLUSTER LINKS.
    pub fn set_peer_queue(&mut self, peer: NodeId, bytes: u64) {
        self.gateway.links.entry(peer).or_default().queued_bytes = bytes;
    }

    /// Takes figures about the host, for INFO and for the limit on a reply.
    pub fn set_host_stats(&mut self, host: HostStats) {
        let data_bytes = self.group.machine.store.data_bytes();
        self.gateway.reply_bytes_max = one_reply_bytes_max(&host, data_bytes);
        self.gateway.host = host;
    }

    /// Returns true if this node knows a leader, has applied all entries that it knows are
    /// committed, and is not stopping.
    pub fn is_ready(&self) -> bool {
        !self.draining
            && !self.group.is_behind_on_full_disk()
            && self.group.machine.is_bootstrapped()
            && self.group.raft.leader().is_some()
            && self.group.consensus.applied >= self.group.raft.commit()
    }

    /// The log's time now, by which keys expire, if this node knows it.
    pub fn log_time_ms(&self) -> Option<u64> {
        self.group.log_clock.time_ms()
    }

    /// Returns how far a member's wall clock is ahead of the voters' median, if both are known.
    pub fn clock_off_ms(&self, member: NodeId) -> Option<i64> {
        let voters = &self.group.raft.conf().voters;
        self.group.log_clock.off_ms(member, voters)
    }

    /// Returns the Raft state, for inspection.
    pub fn raft(&self) -> &Raft {
        &self.group.raft
    }

    /// Figures for monitoring.
    pub fn metrics(&self) -> Metrics {
        Metrics::of(self)
    }

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        &self.gateway.config
    }

    /// Returns the number of messages that wait for the disk.
    pub fn held_messages(&self) -> usize {
        self.group.held_messages()
    }

    /// A hash of the replicated state: equal on replicas that have applied the same index.
    pub fn state_hash(&self) -> u64 {
        self.group.machine.state_hash()
    }

    pub(crate) fn set_now(&mut self, now: Now) {
        self.gateway.now = now;
        self.group.set_now(now);
    }

    /// Returns the node as commands see it.
    pub(crate) fn node(&mut self) -> Node<'_> {
        Node::new(&mut self.gateway, &self.group)
    }
}
