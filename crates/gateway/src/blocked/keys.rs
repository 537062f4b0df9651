//! Connects this node's clients in BLPOP and the like with their waits in the replicated state (see `kv`).
//!
//! A client waits once its command was applied and found nothing. The elements that a wait takes stay in
//! the state until this node says in an entry that the client is there. Otherwise they go back.
//!
//! The node reports on its clients in *notes*, which are commands without a client in its batches.
//! Each note is applied once: a batch that fails for its clients keeps its notes.
//!
//! The leader drops the waits of a silent node. They stay in the state until that node renews or discards
//! them. So a node that installs a snapshot can tell a dropped wait from a successful claim.

use std::collections::{BTreeMap, BTreeSet};

use group::Config;
use group::entry::relayed::is_relay;
use kv::{Pop, PopId, Rejection, Store, UnblockReply, WaitEvent, WaitId, WaitNote, WaitingClient};
use raft::NodeId;
use resp::{Encoder, Protocol};

use crate::client::ClientId;
use crate::connection::Connections;
use crate::connection::account::{FREE_BYTES, Message};
use crate::connection::blocked::{Blocked, Deadline};
use crate::errors::Failure;

use super::cut::UnlistedPops;
use super::held::Held;
use super::pops::Pops;
use super::{BlockedClients, Blocking};

/// The interval at which the leader repeats its notes about dead nodes.
const GONE_AGAIN_US: u64 = 1_000_000;

/// The silence after which the leader drops the waits of a relay. A relay needs half of it to find the leader.
const RELAY_SILENCE_US_MIN: u64 = 2_500_000;

/// The waits of this node's clients.
#[derive(Debug, Default)]
pub(crate) struct KeyWaits {
    /// This node.
    gateway: u64,
    /// True once a batch of this incarnation was applied. The clients of older waits are gone.
    is_current: bool,
    clients: BTreeMap<WaitId, KeyWait>,
    /// The waits whose [`WaitNote::Take`] is under way. Their clients may have left since.
    claims: BTreeSet<WaitId>,
    /// The wait that the last command began, and its deadline.
    began: Option<(WaitId, u64)>,
    /// The pop that the last command made without waiting, and its record.
    popped: Option<(PopId, Vec<u8>)>,
    /// The record of such a pop if it belongs to a connection. It stays out of the receipt, because
    /// another node may hand out its reply.
    popped_for_session: Option<Vec<u8>>,
    /// True from such a pop until its client has the reply.
    pub(crate) has_unanswered_pop: bool,
    pub(crate) pops: Pops,
    pub(crate) unlisted: UnlistedPops,
    /// Replies that are due.
    answers: Vec<(KeyWait, Result<Vec<u8>, Rejection>)>,
    /// Notes for the next batch.
    pub(super) notes: Vec<WaitNote>,
    /// The time of the last note about a dead node.
    gone_us: Option<u64>,
}

/// A client that waits.
#[derive(Debug)]
struct KeyWait {
    client: ClientId,
    protocol: Protocol,
    /// CLIENT REPLY silences the reply.
    is_silent: bool,
}

impl KeyWaits {
    pub(crate) fn new(config: &Config) -> Self {
        KeyWaits {
            gateway: config.node.0,
            pops: Pops::new(config.incarnation),
            ..KeyWaits::default()
        }
    }

    pub(crate) fn is_own(&self, gateway: u64) -> bool {
        gateway == self.gateway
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
            WaitEvent::Answered(reply) => self.end(wait, Ok(reply)),
            WaitEvent::Rejected(rejection) => self.end(wait, Err(rejection)),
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

    fn end(&mut self, wait: WaitId, answer: Result<Vec<u8>, Rejection>) {
        self.claims.remove(&wait);
        if let Some(local) = self.clients.remove(&wait) {
            self.answers.push((local, answer));
        }
    }

    /// Takes charge of popped elements if they are for this node.
    pub(crate) fn popped(&mut self, pop: &Pop<'_>) {
        match pop.wait {
            _ if pop.gateway != self.gateway => {}
            None if pop.is_of_session() && self.is_current => {
                self.popped_for_session = Some(pop.record());
            }
            Some(wait) if pop.is_of_session() && self.is_current => {
                if let Some(local) = self.clients.get(&wait).filter(|it| !it.is_silent) {
                    self.unlisted.hold(local.client, true, pop.record());
                }
            }
            _ if pop.is_of_session() => {}
            _ if !self.is_current => self.pops.replay(pop.id, || pop.record()),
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

    /// Records whether a batch of this incarnation was applied.
    pub(crate) fn set_current(&mut self, is_current: bool) {
        self.is_current = is_current;
    }

    /// Cancels the wait of a client that has left.
    pub(crate) fn leave(&mut self, wait: WaitId) {
        if self.clients.remove(&wait).is_some() {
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

    /// Returns true if a wait has been served and its claim is under way.
    pub(crate) fn is_claimed(&self, wait: WaitId) -> bool {
        self.claims.contains(&wait)
    }

    /// Answers a client with an error, and treats it as gone from then on.
    fn fail(&mut self, wait: WaitId, error: &str) {
        if let Some(local) = self.clients.remove(&wait) {
            let mut reply = Vec::new();
            Encoder::new(&mut reply, local.protocol).error(error);
            self.answers.push((local, Ok(reply)));
            self.notes.push(WaitNote::Forget(wait));
        }
    }
}

impl BlockedClients {
    /// Registers the wait or the pop of the last command, if any. Undoes it if the client has left.
    #[inline(always)]
    pub(crate) fn note_began(
        &mut self,
        connections: &mut Connections,
        client: Option<ClientId>,
        is_silent: bool,
    ) {
        if let Some((pop, record)) = self.keys.popped.take() {
            self.keys.has_unanswered_pop = client.is_some();
            match client {
                Some(client) => self.keys.pops.hold(client, is_silent, pop, record),
                None => self.keys.pops.give_back(pop, record),
            }
        }
        if let Some(record) = self.keys.popped_for_session.take() {
            self.keys.has_unanswered_pop = client.is_some();
            match client {
                Some(_) if is_silent => {}
                Some(client) => self.keys.unlisted.hold(client, true, record),
                None => self.keys.notes.push(WaitNote::Return(None, record)),
            }
        }
        let Some((wait, until_ms)) = self.keys.began.take() else {
            return;
        };
        let connection = client.and_then(|client| connections.find(client));
        let (Some(client), Some(connection)) = (client, connection) else {
            return self.keys.notes.push(WaitNote::Forget(wait));
        };
        let protocol = connection.protocol;
        let local = KeyWait {
            client,
            protocol,
            is_silent,
        };
        self.keys.clients.insert(wait, local);
        let deadline = (until_ms > 0).then_some(Deadline::Log(until_ms));
        self.block(connections, client, Blocked::Keys(wait), deadline);
    }
}

impl Blocking<'_> {
    /// Sends the replies of finished waits. Called between entries.
    pub(crate) fn answer_waits(&mut self) {
        for (local, answer) in std::mem::take(&mut self.blocked.keys.answers) {
            let (reply, rejection) = match answer {
                Ok(reply) => (reply, None),
                Err(rejection) => (rejection.reply(), Some(rejection)),
            };
            let message = &mut Message::new(reply);
            self.answer(local.client, message, rejection.as_ref(), local.is_silent);
        }
    }

    /// Fails a wait whose timeout or claim no majority has confirmed by `request-timeout` after its deadline.
    pub(crate) fn end_uncertain_wait(&mut self, wait: WaitId) {
        let waited_ms = self.config.request_timeout_ms;
        let error = Failure::Uncertain { waited_ms }.of_write(self.group.cause());
        self.blocked.keys.fail(wait, &error);
        self.answer_waits();
    }

    /// Derives the events that an installed snapshot has skipped. `old` is the state that it replaced.
    pub(crate) fn recover_waits(&mut self, old: &Store) {
        let (waits, store) = (&mut self.blocked.keys, self.group.store());
        let notes = self.outbox.notes().chain(&waits.notes);
        let returning = notes.filter_map(|note| match note {
            WaitNote::Return(pop, _) => *pop,
            _ => None,
        });
        waits.pops.skip_to(store.applied(), returning);
        if !waits.is_current {
            return;
        }
        let gateway = waits.gateway;
        // A wait is renewed only once for each drop, or its command could take effect twice.
        let notes = self.outbox.notes().chain(&waits.notes);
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
            waits.fail(wait, &Failure::ContainedInSnapshot.of_write(None));
        }
        self.answer_waits();
    }

    /// Ends the waits of earlier incarnations and of dead nodes.
    pub(crate) fn tick_waits(&mut self, may_write: bool) {
        if self.group.raft().leader().is_none() || !may_write {
            return;
        }
        if !self.blocked.keys.is_current {
            self.end_waits_of_earlier_incarnations();
        }
        if self.group.raft().is_leader() {
            self.end_waits_of_dead_nodes();
        }
    }

    /// Writes a note without effect. The first batch of an incarnation ends the waits of earlier
    /// ones, and releases their unsent pops.
    fn end_waits_of_earlier_incarnations(&mut self) {
        let own = self.config.node;
        if self.outbox.unapplied_count() == 0
            && (self.blocked.keys.pops.has_inherited()
                || self.group.waiting_gateways().any(|node| node == own))
        {
            self.blocked.keys.notes.push(WaitNote::Forget(WaitId(0)));
        }
    }

    fn end_waits_of_dead_nodes(&mut self) {
        let (waits, group) = (&mut self.blocked.keys, self.group);
        let now_us = self.now.mono_us;
        if waits
            .gone_us
            .is_some_and(|gone_us| now_us < gone_us + GONE_AGAIN_US)
        {
            return;
        }
        let quiet_ms_max = self.config.election_timeout_ms * 2;
        let waiting = group.store().waiting_gateways();
        for gateway in BTreeSet::from_iter(waiting.chain(group.store().state().subscribers.nodes()))
        {
            let is_silent = match group.members().get(&NodeId(gateway)) {
                Some(member) => member.quiet_ms >= quiet_ms_max,
                None if is_relay(NodeId(gateway)) => {
                    let silence_us = RELAY_SILENCE_US_MIN.max(quiet_ms_max * 1_000);
                    self.reports.silent_us(gateway, now_us) >= silence_us
                }
                None => true,
            };
            if gateway != waits.gateway && is_silent {
                let last = group.machine().last_batch(NodeId(gateway));
                let incarnation = last.map_or(0, |last| last.incarnation);
                waits.notes.push(WaitNote::Gone(gateway, incarnation));
                waits.gone_us = Some(now_us);
            }
        }
        for node in group.store().dropped_gateways().map(NodeId) {
            let may_return =
                is_relay(node) && self.reports.silent_us(node.0, now_us) < relay::FORGOTTEN_US;
            if !may_return
                && !group.members().contains_key(&node)
                && !group.raft().conf_committed().1.contains(node)
            {
                waits.notes.push(WaitNote::Removed(node.0));
                waits.gone_us = Some(now_us);
            }
        }
    }

    /// Moves the pending notes into batches.
    pub(crate) fn write_wait_notes(&mut self) {
        let store = self.group.store();
        let returns = self.blocked.keys.pops.take_notes();
        let mut notes = std::mem::take(&mut self.blocked.keys.notes);
        for note in notes.drain(..).chain(returns) {
            match note {
                WaitNote::Take(wait) => self.claim(wait),
                WaitNote::Discard(_) if !store.keeps_dropped_waits() => {}
                note => self.outbox.push_note(note, self.config, self.now.mono_us),
            }
        }
        self.blocked.keys.notes = notes;
        self.close_cut_sessions();
    }

    /// Writes a claim, or holds it back until its reply has room.
    fn claim(&mut self, wait: WaitId) {
        let bytes = self.group.store().wait_bytes(wait);
        if bytes <= FREE_BYTES {
            return self.write_claim(wait, 0);
        }
        if self.blocked.held.is_empty() && !self.connections.account.is_short() {
            return self.write_claim(wait, bytes);
        }
        // After a snapshot, `claims` must have only those that the log may have got.
        self.blocked.keys.claims.remove(&wait);
        (self.blocked.held).push(Held::Claim(wait), self.now.mono_us);
    }

    /// Writes a claim that has waited for room, unless its wait has ended or was dropped meanwhile.
    pub(crate) fn write_held_claim(&mut self, wait: WaitId) {
        let (waits, store) = (&mut self.blocked.keys, self.group.store());
        if waits.clients.contains_key(&wait)
            && store.is_set_aside(wait)
            && waits.claims.insert(wait)
        {
            self.write_claim(wait, store.wait_bytes(wait));
        }
    }

    fn write_claim(&mut self, wait: WaitId, promised_bytes: usize) {
        self.blocked.keys.pops.expect_pop();
        (self.outbox).push_note(WaitNote::Take(wait), self.config, self.now.mono_us);
        self.outbox.gathering().promised_bytes += promised_bytes;
        self.connections.account.promised_bytes += promised_bytes;
    }
}
