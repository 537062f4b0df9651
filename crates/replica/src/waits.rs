//! Connects this node's blocked clients with their waits in the replicated state (see `kv`).
//!
//! A client waits once its command was applied and found nothing. Its later commands do not start.
//! The node reports on its clients in *notes*, which are commands without a client in its batches.
//! Each note is applied once: a batch that fails for its clients keeps its notes.

mod pops;
mod receipt;

use std::collections::{BTreeMap, BTreeSet};

use kv::{Pop, PopId, Store, UnblockReply, WaitEvent, WaitId, WaitNote, WaitingClient};
use raft::{LogIndex, NodeId};
use resp::{Encoder, Protocol};

use crate::config::{ClientId, Config};
use crate::errors::Failure;
use crate::gateway::Gateway;
use crate::node::Node;
use crate::replica::Replica;
use crate::session::SessionWait;
use crate::witness::{AFTER_ENTRY, Witness};

use self::pops::Pops;
pub use self::receipt::RECEIPT_BYTES_MAX;

/// The interval at which the leader repeats its notes about dead nodes.
const GONE_AGAIN_US: u64 = 1_000_000;

/// No client, for steps that answer nobody.
pub(crate) const NOBODY: ClientId = ClientId {
    slot: u32::MAX,
    generation: 0,
};

/// The waits of this node's clients.
#[derive(Debug, Default)]
pub(crate) struct LocalWaits {
    /// This node.
    gateway: u64,
    /// True once a batch of this run was applied. Older waits belong to earlier runs, whose clients are gone.
    is_current: bool,
    clients: BTreeMap<WaitId, LocalWait>,
    /// The log times at which the clients' waits end.
    deadlines: BTreeSet<(u64, WaitId)>,
    /// The waits whose [`WaitNote::Take`] is under way. Their clients may have left since.
    claims: BTreeSet<WaitId>,
    /// The wait that the last command began, and its deadline.
    began: Option<(WaitId, u64)>,
    /// The pop that the last command made without waiting, and its record.
    popped: Option<(PopId, Vec<u8>)>,
    pub(crate) pops: Pops,
    /// Replies that are due.
    answers: Vec<(LocalWait, Vec<u8>)>,
    /// Notes for the next batch.
    notes: Vec<WaitNote>,
    /// The time of the last note about a dead node.
    gone_us: Option<u64>,
}

/// A client that waits.
#[derive(Debug)]
struct LocalWait {
    client: ClientId,
    protocol: Protocol,
    /// The log time at which the wait ends; 0 for never.
    until_ms: u64,
    /// CLIENT REPLY silences the reply.
    is_silent: bool,
}

impl LocalWaits {
    pub(crate) fn new(config: &Config) -> Self {
        LocalWaits {
            gateway: config.node.0,
            pops: Pops::new(config.incarnation),
            ..LocalWaits::default()
        }
    }

    /// The client of a wait.
    pub(crate) fn client(&self, gateway: u64, wait: WaitId) -> WaitingClient {
        match self.clients.get(&wait) {
            _ if gateway != self.gateway || !self.is_current => WaitingClient::Elsewhere,
            Some(local) => WaitingClient::Here(local.protocol),
            None => WaitingClient::Gone,
        }
    }

    /// Queues the reply or the note that an event calls for.
    pub(crate) fn event(&mut self, gateway: u64, wait: WaitId, event: WaitEvent) {
        if gateway != self.gateway {
            return;
        }
        if !self.is_current {
            if matches!(event, WaitEvent::Began(_)) {
                self.pops.check_receipt();
            }
            return;
        }
        match event {
            WaitEvent::Began(until_ms) => self.began = Some((wait, until_ms)),
            WaitEvent::SetAside if !self.clients.contains_key(&wait) => {
                self.notes.push(WaitNote::Forget(wait));
            }
            WaitEvent::SetAside => {
                if self.claims.insert(wait) {
                    self.notes.push(WaitNote::Take(wait));
                }
            }
            WaitEvent::Answered(reply) => {
                self.claims.remove(&wait);
                if let Some(local) = self.remove(wait) {
                    self.answers.push((local, reply));
                }
            }
            WaitEvent::Unclaimed(pop, record) => {
                self.claims.remove(&wait);
                match pop {
                    Some(pop) => self.pops.give_back(pop, record),
                    None => self.notes.push(WaitNote::Return(None, record)),
                }
            }
            WaitEvent::Dropped(record) => {
                self.claims.remove(&wait);
                self.notes.push(match self.clients.contains_key(&wait) {
                    true => WaitNote::Renew(wait, record),
                    false => WaitNote::Discard(wait),
                });
            }
        }
    }

    /// Takes charge of popped elements if they are for this node.
    pub(crate) fn popped(&mut self, pop: &Pop<'_>) {
        match pop.wait {
            _ if pop.gateway != self.gateway => {}
            _ if !self.is_current => self.pops.replay(pop),
            None => self.popped = Some((pop.id, pop.record())),
            Some(wait) => {
                // Without a client, the event `Unclaimed` follows.
                if let Some(local) = self.clients.get(&wait) {
                    self.pops
                        .hold(local.client, local.is_silent, pop.id, pop.record());
                }
            }
        }
    }

    /// Records whether a batch of this run was applied.
    pub(crate) fn set_current(&mut self, is_current: bool) {
        self.is_current = is_current;
    }

    /// Cancels the wait of a client that has left.
    pub(crate) fn leave(&mut self, wait: WaitId) {
        if self.remove(wait).is_some() {
            self.notes.push(WaitNote::Forget(wait));
        }
    }

    /// Unblocks a client, unless the log serves it first.
    pub(crate) fn unblock(&mut self, wait: WaitId, reply: UnblockReply) {
        self.notes.push(WaitNote::Unblock(wait, reply));
    }

    /// Returns true if notes are pending.
    pub(crate) fn has_notes(&self) -> bool {
        !self.notes.is_empty() || self.pops.has_notes()
    }

    /// Returns true if clients wait or notes are pending.
    pub(crate) fn is_in_use(&self) -> bool {
        self.has_notes() || !self.clients.is_empty()
    }

    /// The clients that wait.
    pub(crate) fn clients(&self) -> Vec<ClientId> {
        self.clients.values().map(|local| local.client).collect()
    }

    /// Returns true if a wait has been served and its claim is under way.
    pub(crate) fn is_claimed(&self, wait: WaitId) -> bool {
        self.claims.contains(&wait)
    }

    /// Answers a client with an error, and treats it as gone from then on.
    fn fail(&mut self, wait: WaitId, failure: Failure) {
        if let Some(local) = self.remove(wait) {
            let mut reply = Vec::new();
            Encoder::new(&mut reply, local.protocol).error(failure.of_write());
            self.answers.push((local, reply));
            self.notes.push(WaitNote::Forget(wait));
        }
    }

    fn remove(&mut self, wait: WaitId) -> Option<LocalWait> {
        let local = self.clients.remove(&wait)?;
        self.deadlines.remove(&(local.until_ms, wait));
        Some(local)
    }
}

impl Gateway {
    /// Registers the wait or the pop of the last command, if any. Undoes it if the client has left.
    pub(crate) fn note_began(&mut self, client: Option<ClientId>, is_silent: bool) {
        if let Some((pop, record)) = self.waits.popped.take() {
            match client {
                Some(client) => self.waits.pops.hold(client, is_silent, pop, record),
                None => self.waits.pops.give_back(pop, record),
            }
        }
        let Some((wait, until_ms)) = self.waits.began.take() else {
            return;
        };
        let session = client.and_then(|client| self.sessions.find_mut(client));
        let (Some(client), Some(session)) = (client, session) else {
            return self.waits.notes.push(WaitNote::Forget(wait));
        };
        session.waits = Some(SessionWait::Logged(wait));
        let local = LocalWait {
            client,
            protocol: session.protocol,
            until_ms,
            is_silent,
        };
        if until_ms > 0 {
            self.waits.deadlines.insert((until_ms, wait));
        }
        self.waits.clients.insert(wait, local);
    }
}

impl Node<'_> {
    /// Sends the replies of finished waits. Called between entries.
    pub(crate) fn answer_waits(&mut self) {
        for (local, reply) in std::mem::take(&mut self.gateway.waits.answers) {
            self.end_session_wait(local.client, &reply, local.is_silent);
        }
    }

    /// Ends the wait of a client, and with it its run.
    pub(crate) fn end_session_wait(&mut self, client: ClientId, reply: &[u8], is_silent: bool) {
        let Some(session) = self.gateway.sessions.find_mut(client) else {
            return;
        };
        session.waits = None;
        if buggify::ENABLED && !is_silent {
            self.gateway.witnesses.push(Witness {
                client,
                offset: session.output.written_bytes + session.output.pending().len() as u64,
                index: LogIndex(self.group.machine.store.applied()),
                order: AFTER_ENTRY,
            });
        }
        if reply.starts_with(b"-")
            && let Some(spec) = session.last_command
        {
            self.gateway.stats.count_late_error(spec.id, reply);
        }
        if !is_silent {
            session.output.push(reply);
        }
        session.last_logged = LogIndex(self.group.machine.store.applied());
        session.runs_in_flight -= 1;
        session.solo &= session.runs_in_flight > 0;
        let has_input = !session.input.pending().is_empty();
        self.gateway.flush(client);
        if has_input {
            self.gateway.wake(client);
        }
    }

    /// Fails the waits whose timeout or claim no majority has confirmed by `request-timeout` after their deadline.
    fn end_uncertain_waits(&mut self) {
        let waited_ms = self.gateway.config.request_timeout_ms;
        let overdue_ms = self.group.due_ms().saturating_sub(waited_ms);
        while let Some(&(until_ms, wait)) = self.gateway.waits.deadlines.first()
            && until_ms <= overdue_ms
        {
            self.gateway
                .waits
                .fail(wait, Failure::Uncertain { waited_ms });
            self.answer_waits();
        }
    }

    /// Derives the events that an installed snapshot has skipped. `old` is the state that it replaced.
    pub(crate) fn recover_waits(&mut self, old: &Store) {
        let (waits, store) = (&mut self.gateway.waits, &self.group.machine.store);
        let notes = self.gateway.outbox.notes().chain(&waits.notes);
        waits.pops.skip_to(store.applied(), notes);
        if !waits.is_current {
            return;
        }
        let gateway = waits.gateway;
        // A wait is renewed only once for each drop, or its command could take effect twice.
        let notes = self.gateway.outbox.notes().chain(&waits.notes);
        let renewed = notes.filter_map(|note| match note {
            WaitNote::Renew(wait, _) => Some(*wait),
            _ => None,
        });
        let mut open: BTreeSet<WaitId> = renewed.collect();
        for (wait, record) in store.dropped_waits_of(gateway) {
            if open.insert(wait) {
                waits.event(gateway, wait, WaitEvent::Dropped(record));
            }
        }
        for (wait, is_set_aside) in store.waits_of(gateway) {
            open.insert(wait);
            if is_set_aside {
                waits.event(gateway, wait, WaitEvent::SetAside);
            } else if !waits.clients.contains_key(&wait) {
                waits.notes.push(WaitNote::Forget(wait));
            }
        }
        // Only a drop can defeat a claim. These claims therefore took the elements that the old state holds.
        for wait in &waits.claims - &open {
            waits.claims.remove(&wait);
            if old.keeps_dropped_waits()
                && let Some(event) = old.claim_event(wait, waits.client(gateway, wait))
            {
                waits.event(gateway, wait, event);
            }
        }
        let ended = waits.clients.keys().filter(|wait| !open.contains(wait));
        for wait in ended.copied().collect::<Vec<_>>() {
            waits.fail(wait, Failure::ContainedInSnapshot);
        }
        self.answer_waits();
    }
}

impl Replica {
    /// Returns the nodes that have waits in the replicated state, dropped ones included. A node may appear twice.
    pub fn waiting_gateways(&self) -> impl Iterator<Item = NodeId> + '_ {
        let store = &self.group.machine.store;
        store
            .waiting_gateways()
            .chain(store.dropped_gateways())
            .map(NodeId)
    }

    /// Returns true if a node has a wait that was not dropped.
    pub fn has_active_waits(&self, node: NodeId) -> bool {
        self.group.machine.store.waits_of(node.0).next().is_some()
    }

    /// Ends overdue waits, and the waits of earlier runs and of dead nodes.
    pub(crate) fn tick_waits(&mut self) {
        self.node().end_uncertain_waits();
        let oversized = self.gateway.outbox.take_oversized();
        self.gateway.waits.notes.extend(oversized);
        if self.is_stopping() {
            // These commands were in flight when the shutdown began.
            for client in self.gateway.waits.clients() {
                self.gateway.close(client);
            }
            return;
        }
        if self.group.raft.leader().is_none() || self.is_busy() {
            return;
        }
        if !self.gateway.waits.is_current {
            self.end_waits_of_earlier_runs();
        }
        if self.group.raft.is_leader() {
            self.end_waits_of_dead_nodes();
        }
    }

    /// Writes a note without effect, because the first batch of a run ends the waits of earlier runs
    /// and releases their unsent pops.
    fn end_waits_of_earlier_runs(&mut self) {
        let own = self.gateway.config.node;
        if self.gateway.outbox.unapplied_count() == 0
            && (self.gateway.waits.pops.has_inherited()
                || self.waiting_gateways().any(|node| node == own))
        {
            self.gateway.waits.notes.push(WaitNote::Forget(WaitId(0)));
        }
    }

    fn end_waits_of_dead_nodes(&mut self) {
        let (waits, group) = (&mut self.gateway.waits, &self.group);
        let now_us = self.gateway.now.mono_us;
        if waits
            .gone_us
            .is_some_and(|gone_us| now_us < gone_us + GONE_AGAIN_US)
        {
            return;
        }
        let quiet_ms_max = self.gateway.config.election_timeout_ms * 2;
        for gateway in group.machine.store.waiting_gateways() {
            let member = group.members.get(&NodeId(gateway));
            if gateway != waits.gateway && member.is_none_or(|it| it.quiet_ms >= quiet_ms_max) {
                let last = group.machine.last_batch(NodeId(gateway));
                let incarnation = last.map_or(0, |last| last.incarnation);
                waits.notes.push(WaitNote::Gone(gateway, incarnation));
                waits.gone_us = Some(now_us);
            }
        }
        for node in group.machine.store.dropped_gateways().map(NodeId) {
            if !group.members.contains_key(&node) && !group.raft.conf_committed().1.contains(node) {
                waits.notes.push(WaitNote::Removed(node.0));
                waits.gone_us = Some(now_us);
            }
        }
    }

    /// Moves the pending notes into batches.
    pub(crate) fn write_wait_notes(&mut self) {
        let (gateway, store) = (&mut self.gateway, &self.group.machine.store);
        if !gateway.waits.has_notes() {
            return;
        }
        let returns = gateway.waits.pops.take_notes();
        for note in gateway.waits.notes.drain(..).chain(returns) {
            if matches!(note, WaitNote::Take(_)) {
                gateway.waits.pops.expect_pop();
            }
            if store.keeps_dropped_waits() || !matches!(note, WaitNote::Discard(_)) {
                gateway
                    .outbox
                    .push_note(note, &gateway.config, gateway.now.mono_us);
            }
        }
    }
}
