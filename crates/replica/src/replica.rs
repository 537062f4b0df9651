//! The replica, and the inputs and questions of its shell.

mod archiving;
mod attached;
mod clients;
mod defrag;
mod early_reads;
mod leased_reads;
mod pressure;
mod regions;
mod shards;
mod snapshots;
mod sources;
mod stage;
pub(crate) mod startup;
mod stop;
mod turn;
mod upkeep;

use std::collections::VecDeque;

use buggify::Point;
use gateway::Rejoin;
use gateway::report::Deferred;
use gateway::{ClusterSetting, Gateway, HostStats, Metrics, Node, Traffic, UserNews};
use gateway::{RaftReport, ServerReport, StatusReport};
use group::Received;
use group::{Config, Disconnect, Group, Now, PeerInfo, PeerMessage, Placement};
use raft::{Entry, NodeId, Raft, ReadRequestId, WriteId};

use crate::apply_position::ApplyPosition;

use self::stage::Stage;
use self::upkeep::Upkeep;

/// One replica with its clients; see the [crate] documentation. The shell must follow five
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
/// 5. Read the clock for `drain` after the turn's inputs. A process can sleep between an earlier reading and a
///    request, and would then answer by a lease that has ended.
#[derive(Debug)]
pub struct Replica {
    gateway: Gateway,
    group: Group,
    /// Committed entries that wait to be applied.
    unapplied: VecDeque<Entry>,
    /// The state of applying them.
    stage: Stage,
    /// Decides which reads may run while a command is paused.
    lookahead: Option<early_reads::Lookahead>,
    /// True from a tick until its turn looks for reads that wait for a commit. Busy turns then pay nothing for that.
    has_ticked: bool,
    /// True from a wait for views that this node needs until it has caught up.
    lags_for_views: bool,
    upkeep: Upkeep,
    apply_position: ApplyPosition,
    /// The time of the last search for idle clients.
    clients_checked_us: u64,
    /// Set when an operator has given this node a new id.
    rejoin: Option<Rejoin>,
    address_hints: Vec<(NodeId, String)>,
}

impl Replica {
    /// Advances timers. Call it every [`Config::tick_ms`].
    pub fn tick(&mut self, now: Now) {
        self.set_now(now);
        self.group.tick();
        self.has_ticked = true;
        self.check_deadlines();
        self.tick_stop();
        let level_max = self.gateway.feature_level_limit(&self.group);
        self.charge_upkeep(|it| it.group.maintain(it.gateway.is_paused(), level_max));
        if self.node().tick_users() {
            // A node writes its commit index only with further entries. After this one, a node that restarts without a
            // quorum applies the change too. Only a leader's proposal is taken, and a new leader appends an entry anyway.
            self.group.propose_noop();
        }
        let (is_busy, room) = (self.is_busy(), self.group.changed_room());
        let is_running = is_busy && !self.awaits_spill_disk() && !self.group.awaits_verdict();
        self.group.tick_health(
            is_running || matches!(self.stage, Stage::Resting),
            self.gateway
                .receipt_wait_us()
                .max(self.group.spill_wait_us()),
        );
        self.node().tick(is_busy, room);
        self.upkeep.is_eviction_due = true;
        self.gateway.tick_defrag();
        let awaited = self.gateway.take_awaited_loans(self.group.store());
        self.group.report_awaited_keys(awaited);
        // Checks of all clients run once a second, however short the tick is.
        if now.mono_us.saturating_sub(self.clients_checked_us) >= 1_000_000 {
            self.clients_checked_us = now.mono_us;
            if buggify::point(Point::ResignUnasked) {
                self.group.resign();
            }
            if buggify::point(Point::CampaignUnasked) {
                self.group.campaign();
            }
            self.node().check_clients();
        }
    }

    /// Reports a new connection to a peer. Messages on the old one may be lost.
    pub fn peer_connected(&mut self, now: Now, peer: NodeId, info: PeerInfo) {
        self.set_now(now);
        self.group.peer_connected(peer, info);
        self.gateway.peer_connected(peer);
    }

    /// Reports the end of a connection to a peer.
    pub fn peer_disconnected(&mut self, now: Now, peer: NodeId, reason: Disconnect) {
        self.set_now(now);
        self.group.peer_disconnected(peer, reason);
    }

    /// Reports that a part of a message of `message_bytes` has come from a peer. Without this call, a large message
    /// on a slow link looks like silence.
    pub fn peer_sending(&mut self, now: Now, peer: NodeId, message_bytes: usize) {
        self.set_now(now);
        self.group.peer_sending(peer, message_bytes);
    }

    /// Handles a peer's message. Invalid messages are dropped.
    pub fn peer_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        self.set_now(now);
        let message = match Received::from(message) {
            Received::Plain(message) => message,
            Received::Notice(group::Notice::SourcePassword(it)) => {
                return self.gateway.duties.passwords.hold(it);
            }
            Received::Notice(notice) => return self.group.on_notice(from, notice),
            Received::Unknown => return,
        };
        match message {
            PeerMessage::Raft(message) => self.group.step(from, message),
            PeerMessage::Forward(forward) => self.group.forwarded(from, forward),
            PeerMessage::StateHash(told) => self.group.on_state_hash(from, told),
            PeerMessage::DiskState(state) => self.group.on_disk_state(from, state),
            PeerMessage::MemoryRoom(bytes) => self.group.on_room(from, bytes),
            PeerMessage::ReadReport(report) => self.group.store().merge_read_report(&report),
            PeerMessage::ArchiveReport(report) => self.group.on_archive_report(from, &report),
            PeerMessage::AskSubscribers(ask) => self.node().on_ask_subscribers(from, &ask),
            PeerMessage::Subscribers(answer) => self.node().on_subscribers(from, &answer),
            PeerMessage::Stopping(stopping) => self.group.peer_stops(from, stopping),
            PeerMessage::KillScript(script) => {
                self.group.propose_verdict(script, kv::Verdict::Kill)
            }
            PeerMessage::AskTransfer(to) => self.group.on_ask_transfer(from, to),
            PeerMessage::AskCopies(asked) => self.node().on_ask_copies(from, asked),
            PeerMessage::Copies(copies) => self.node().on_copies(from, copies),
            PeerMessage::ClockRequest(request) => self.group.on_clock_request(from, request),
            PeerMessage::ClockResponse(response) => self.group.on_clock_response(from, response),
            PeerMessage::ForwardRefused(refusal) => {
                self.gateway.batch_refused(from, &refusal);
                self.answer_refused();
            }
        }
    }

    /// Reports that a write, and all before it, is on stable storage.
    pub fn persisted(&mut self, now: Now, write: WriteId) {
        self.set_now(now);
        self.group.persisted(write);
    }

    /// Returns false if [`persisted`](Self::persisted) can wait for the next message or tick. A finished
    /// write then need not wake the caller.
    pub fn awaits_disk(&self) -> bool {
        self.group.awaits_disk()
    }

    /// Takes entries that were read back from the log on disk.
    pub fn entries_read(&mut self, now: Now, request: ReadRequestId, entries: Vec<Entry>) {
        self.set_now(now);
        self.group.entries_read(request, entries);
    }

    /// Reports that the log's disk is short of space, or has space again. While it is short, only entries that fit
    /// into [`disk_room`](Self::disk_room) are taken: others would wait in front of votes.
    pub fn disk_space(&mut self, now: Now, low: bool) {
        self.set_now(now);
        self.group.set_disk_full(low);
    }

    /// Reports the bytes of entries that the log still takes on a disk that is short of space.
    pub fn disk_room(&mut self, bytes: u64) {
        self.group.set_disk_room(bytes);
    }

    /// Returns true if a snapshot is asked for or being written.
    pub fn is_taking_snapshot(&self) -> bool {
        self.group.compaction().is_running()
    }

    /// Notes the bytes that wait to be sent to other shards.
    pub fn set_link_queue(&mut self, bytes: u64) {
        self.gateway.set_link_queue(bytes)
    }

    /// Notes the bytes that wait to be sent to a peer, for CLUSTER LINKS.
    #[inline]
    pub fn set_peer_queue(&mut self, peer: NodeId, bytes: u64) {
        self.gateway.set_peer_queue(peer, bytes)
    }

    /// Takes figures about the host, for INFO and for the limit on a reply.
    pub fn set_host_stats(&mut self, host: HostStats) {
        self.node().set_host_stats(host);
    }

    /// Returns true if this node knows a leader, has applied all entries that it knows are
    /// committed, and is not stopping. A health check needs [`Group::is_ready`] instead.
    pub fn is_ready(&self) -> bool {
        !self.gateway.drain.is_stopping() && self.group.is_current()
    }

    /// Returns the log's time, by which keys expire, if this node knows it.
    pub fn log_time_ms(&self) -> Option<u64> {
        self.group.log_clock().time_ms()
    }

    /// Returns how far a member's wall clock is ahead of the voters' median, if both are known.
    pub fn clock_off_ms(&self, member: NodeId) -> Option<i64> {
        self.group.clock_off_ms(member)
    }

    /// Returns the group, for inspection.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Asserts the invariants of the gateway and the group, between two turns. Only tests call it.
    pub fn check_invariants(&self) {
        self.gateway.check_invariants();
        self.group.check_invariants();
    }

    /// Returns the Raft state, for inspection.
    pub fn raft(&self) -> &Raft {
        self.group.raft()
    }

    /// Returns figures for monitoring.
    pub fn metrics(&self) -> Metrics {
        Metrics::of(&self.gateway, &self.group)
    }

    /// Returns a handle that follows this replica.
    pub fn apply_position(&self) -> ApplyPosition {
        self.apply_position.clone()
    }

    /// Sets the cluster's settings from this node's configuration. While the node leads, it writes each value to
    /// the log that differs from the last configured one.
    pub fn configure_cluster(&mut self, settings: Vec<ClusterSetting>) {
        self.gateway.duties.configured.values = settings;
    }

    /// Sets this node's zone and priority. Call it before any peer connects.
    pub fn set_placement(&mut self, placement: Placement) {
        self.group.set_placement(placement);
    }

    /// Takes the contents of a file about users. The first `acl-file` must come before the first client.
    pub fn user_news(&mut self, news: UserNews) {
        self.gateway.user_news(news);
    }

    /// Returns the contents of `acl-file` once they are settled, for [`UserNews::Baseline`] at the next start.
    pub fn take_acl_baseline(&mut self) -> Option<crate::UsersFile> {
        self.gateway.take_acl_baseline()
    }

    /// Returns a number that rises with each ACL LOAD. The shell answers a new one with [`UserNews::File`].
    pub fn acl_file_request(&self) -> u64 {
        self.gateway.acl_file_request()
    }

    /// See [`Gateway::defer_status_fields`].
    pub fn defer_status_fields(&mut self, fields: Deferred<Vec<(String, String)>>) {
        self.gateway.defer_status_fields(fields);
    }

    /// See [`Node::status_records`].
    pub fn status_records(&mut self) -> (ServerReport, RaftReport, StatusReport) {
        self.node().status_records()
    }

    /// Returns the fields of `INFO server raft status`.
    pub fn status_report(&mut self) -> String {
        self.node().status_report()
    }

    /// Returns the counts and latencies of this node's commands.
    pub fn traffic(&self) -> Traffic {
        self.gateway.traffic()
    }

    /// Returns the latencies of each command that has run, unless it waits by design.
    pub fn command_latencies(&self) -> Vec<(String, gateway::Latencies)> {
        self.gateway.command_latencies()
    }

    /// Returns the measurements of requests.
    #[inline]
    pub fn timing(&mut self) -> &mut gateway::Timing {
        &mut self.gateway.timing
    }

    /// Counts the clients. This visits each of them.
    pub fn clients_report(&self) -> gateway::ClientsReport {
        self.gateway.clients_report()
    }

    /// Returns the nodes that have waits in the replicated state, dropped ones included. A node may appear twice.
    pub fn waiting_gateways(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.group.waiting_gateways()
    }

    /// Returns true if a node has a wait that was not dropped.
    pub fn has_active_waits(&self, node: NodeId) -> bool {
        self.group.store().waits_of(node.0).next().is_some()
    }

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        self.group.config()
    }

    /// Returns the number of messages that wait for the disk.
    pub fn held_messages(&self) -> usize {
        self.group.held_messages()
    }

    /// Returns the data. It may be in the middle of an entry.
    pub fn store(&self) -> &kv::Store {
        self.group.store()
    }

    /// Returns a hash of the replicated state. It is equal on replicas that have applied the same index.
    pub fn state_hash(&self) -> u64 {
        self.group.machine().state_hash()
    }

    #[inline]
    fn set_now(&mut self, now: Now) {
        self.gateway.set_now(now);
        self.group.set_now(now);
    }

    /// Returns the node as commands see it.
    fn node(&mut self) -> Node<'_> {
        Node::new(&mut self.gateway, &self.group)
    }
}
