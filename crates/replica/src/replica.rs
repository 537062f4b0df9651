//! The replica, and the inputs and questions of its shell.

mod attached;
mod defrag;
mod early_reads;
mod leased_reads;
mod pressure;
mod regions;
mod snapshots;
mod sources;
mod stage;
pub(crate) mod startup;
mod stop;
mod turn;
mod upkeep;

use std::collections::VecDeque;

use buggify::Point;
use gateway::{Gateway, Metrics, Node, Rejoin};
use group::{Config, Group, Notice, Now, PeerInfo, PeerMessage};
use raft::{Entry, NodeId, Raft, WriteId};

use crate::apply_position::ApplyPosition;

use self::stage::Stage;
use self::upkeep::Upkeep;

/// One replica with its clients; see the [crate] documentation. The shell must follow five
/// rules:
///
/// 1. Call [`tick`](Self::tick) every [`Config::tick_ms`], and pass each input as it arrives. An input that goes
///    straight to the gateway or the group gets its time from [`at`](Self::at).
/// 2. End each turn with one [`drain`](Self::drain), and carry out its [`Output`](crate::Output). Keep writes in
///    order. Send each peer's messages in order and at most once: a refusal proves that a batch is
///    not in the log only if it had no duplicate.
/// 3. Report a write as [`persisted`](Self::persisted) only when it and all earlier writes are
///    durable. Every acknowledgement depends on this.
/// 4. Call [`Gateway::receipt_for_output`] before writing to a client. Otherwise its popped
///    elements go back when it disconnects.
/// 5. Read the clock for `drain` after the turn's inputs. A process can sleep between an earlier reading and a
///    request, and would then answer by a lease that has ended.
#[derive(Debug)]
pub struct Replica {
    /// The clients, and the parts that serve them. The shell calls it directly.
    pub gateway: Gateway,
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
    /// Sets the time of the input that comes next.
    #[inline]
    pub fn at(&mut self, now: Now) -> &mut Self {
        self.set_now(now);
        self
    }

    /// Returns the gateway with a view of its group, as commands see them.
    #[inline]
    pub fn node(&mut self) -> Node<'_> {
        Node::new(&mut self.gateway, &self.group)
    }

    /// Returns the group, for the shell's reports about links, disks, snapshots and the archive. Only a turn may
    /// poll it or apply its entries.
    #[inline]
    pub fn group_mut(&mut self) -> &mut Group {
        &mut self.group
    }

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

    /// Handles a peer's message. Invalid messages are dropped.
    pub fn peer_message(&mut self, now: Now, from: NodeId, message: PeerMessage) {
        self.set_now(now);
        match message {
            PeerMessage::Raft(message) => self.group.step(from, message),
            PeerMessage::Forward(forward) => self.group.forwarded(from, forward),
            PeerMessage::Notice(Notice::SourcePassword(it)) => {
                self.gateway.duties.passwords.hold(it)
            }
            PeerMessage::Notice(notice) => self.group.on_notice(from, notice),
            PeerMessage::StateHash(told) => self.group.on_state_hash(from, told),
            PeerMessage::DiskState(state) => self.group.on_disk_state(from, state),
            PeerMessage::MemoryRoom(bytes) => self.group.on_room(from, bytes),
            PeerMessage::ReadReport(report) => {
                self.group.store().state().merge_read_report(&report)
            }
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

    /// Sends a text about this shard to nodes of other shards, for their status. It may be lost.
    pub fn send_bulletin(&mut self, addresses: &[String], text: &str) {
        self.gateway.send_bulletin(&self.group, addresses, text);
    }

    /// Returns true if this node knows a leader, has applied all entries that it knows are
    /// committed, and is not stopping. A health check needs [`Group::is_ready`] instead.
    pub fn is_ready(&self) -> bool {
        !self.gateway.drain.is_stopping() && self.group.is_current()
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

    /// Returns the configuration.
    pub fn config(&self) -> &Config {
        self.group.config()
    }

    /// Returns the data. It may be in the middle of an entry.
    pub fn store(&self) -> &kv::Store {
        self.group.store()
    }

    #[inline]
    fn set_now(&mut self, now: Now) {
        self.gateway.set_now(now);
        self.group.set_now(now);
    }
}
