//! Clients of this node that wait for keys: BLPOP and its kin. The waits are state of the log (see `kv`); this is the part
//! that only their node knows, and what it writes into the log about them.
//!
//! A client waits from the moment at which its command was applied without finding anything. Nothing behind the command is
//! started. Notes say that a client is there to take its elements, or has left; they are commands without a client in
//! this node's batches. Each note is applied once: a batch that fails for its clients keeps its notes. A snapshot hides
//! what happened to waits, so afterwards they are compared with the state.

use std::collections::{BTreeMap, BTreeSet};

use kv::{UnblockReply, WAIT_NOTE, WaitEvent, WaitId, WaitNote, WaitingClient};
use raft::{LogIndex, NodeId};
use resp::{Encoder, Protocol};

use crate::config::ClientId;
use crate::encoding::{encoded_length, push_command};
use crate::errors::Failure;
use crate::gateway::Gateway;
use crate::node::Node;
use crate::replica::Replica;
use crate::session::SessionWait;
use crate::witness::{AFTER_ENTRY, Witness};

/// How long the leader waits before it says again that a node is gone.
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
    /// A batch of this run of the node was applied. The waits before it are those of earlier runs, whose clients are gone.
    is_current: bool,
    clients: BTreeMap<WaitId, LocalWait>,
    /// The command that was just executed waits.
    began: Option<WaitId>,
    /// Replies that are due.
    answers: Vec<(LocalWait, Vec<u8>)>,
    /// Notes for the next batch.
    notes: Vec<WaitNote>,
    /// Some notes may be lost, or some waits unknown here.
    is_unsure: bool,
    /// When a node was last said to be gone.
    gone_us: Option<u64>,
}

/// A client that waits.
#[derive(Debug)]
struct LocalWait {
    client: ClientId,
    protocol: Protocol,
    /// CLIENT REPLY silences the reply.
    is_silent: bool,
}

impl LocalWaits {
    pub(crate) fn new(node: NodeId) -> Self {
        LocalWaits {
            gateway: node.0,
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

    /// Takes note of what happens to a wait.
    pub(crate) fn event(&mut self, gateway: u64, wait: WaitId, event: WaitEvent) {
        if gateway != self.gateway || !self.is_current {
            return;
        }
        match event {
            WaitEvent::Began => self.began = Some(wait),
            WaitEvent::Answered(reply) => {
                if let Some(local) = self.clients.remove(&wait) {
                    self.answers.push((local, reply));
                }
            }
            WaitEvent::SetAside => self.notes.push(match self.clients.contains_key(&wait) {
                true => WaitNote::Take(wait),
                false => WaitNote::Forget(wait),
            }),
            WaitEvent::Unclaimed(record) => self.notes.push(WaitNote::Return(record)),
            WaitEvent::Dropped(record) => self.notes.push(WaitNote::Renew(wait, record)),
        }
    }

    /// Takes note of whether a batch of this run of the node was applied.
    pub(crate) fn set_current(&mut self, is_current: bool) {
        self.is_current = is_current;
    }

    /// Notes may be lost: everything is told again.
    pub(crate) fn note_loss(&mut self) {
        self.is_unsure = true;
    }

    /// The client of a wait has left.
    pub(crate) fn leave(&mut self, wait: WaitId) {
        if self.clients.remove(&wait).is_some() {
            self.notes.push(WaitNote::Forget(wait));
        }
    }

    /// Frees a client. Whether something else came first is not known before the log says it.
    pub(crate) fn unblock(&mut self, wait: WaitId, reply: UnblockReply) {
        self.notes.push(WaitNote::Unblock(wait, reply));
    }

    /// Returns true if something is to be written into the log.
    pub(crate) fn has_notes(&self) -> bool {
        !self.notes.is_empty()
    }

    /// Returns true if clients wait, or the log is to hear of it.
    pub(crate) fn is_in_use(&self) -> bool {
        self.has_notes() || !self.clients.is_empty()
    }

    /// The clients that wait.
    pub(crate) fn clients(&self) -> Vec<ClientId> {
        self.clients.values().map(|local| local.client).collect()
    }
}

impl Gateway {
    /// Looks whether the command that was just executed waits. If its client is not there, the wait is forgotten.
    pub(crate) fn note_began(&mut self, client: Option<ClientId>, is_silent: bool) {
        let Some(wait) = self.waits.began.take() else {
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
            is_silent,
        };
        self.waits.clients.insert(wait, local);
    }
}

impl Node<'_> {
    /// Sends the replies to clients whose wait is over, and lets them go on. Called between entries.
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

    /// Answers clients whose time has been over for long: no majority confirms it.
    fn end_uncertain_waits(&mut self) {
        let waited_ms = self.gateway.config.request_timeout_ms;
        let until_ms = self.group.due_ms().saturating_sub(waited_ms);
        let overdue: Vec<WaitId> = self.group.machine.store.waits_until(until_ms).collect();
        for wait in overdue {
            if let Some(local) = self.gateway.waits.clients.remove(&wait) {
                let mut reply = Vec::new();
                let text = Failure::Uncertain { waited_ms }.of_write();
                Encoder::new(&mut reply, local.protocol).error(text);
                self.end_session_wait(local.client, &reply, local.is_silent);
                self.gateway.waits.notes.push(WaitNote::Forget(wait));
            }
        }
    }

    /// Compares the waits of this node's clients with the state, and writes the notes that are due and not under way.
    fn recheck_waits(&mut self) {
        let gateway = self.gateway.waits.gateway;
        let in_state: BTreeMap<WaitId, bool> = self.group.machine.store.waits_of(gateway).collect();
        let waits = &mut self.gateway.waits;
        let [mut taken, mut forgotten, mut renewed] = [const { BTreeSet::new() }; 3];
        for note in self.gateway.outbox.notes().chain(&waits.notes) {
            match note {
                WaitNote::Take(wait) => taken.insert(*wait),
                WaitNote::Forget(wait) => forgotten.insert(*wait),
                WaitNote::Renew(wait, _) => renewed.insert(*wait),
                _ => false,
            };
        }
        for (&wait, &is_set_aside) in &in_state {
            match waits.clients.contains_key(&wait) {
                true if is_set_aside && !taken.contains(&wait) => {
                    waits.notes.push(WaitNote::Take(wait))
                }
                false if !forgotten.contains(&wait) => waits.notes.push(WaitNote::Forget(wait)),
                _ => {}
            }
        }
        // A wait is never renewed a second time: its command may have taken effect since.
        let is_missing = |wait: &WaitId| !in_state.contains_key(wait) && !renewed.contains(wait);
        let missing: Vec<WaitId> = waits.clients.keys().copied().filter(is_missing).collect();
        for wait in missing {
            if let Some(local) = self.gateway.waits.clients.remove(&wait) {
                // Only a snapshot hides how a wait ended.
                let mut reply = Vec::new();
                let text = Failure::ContainedInSnapshot.of_write();
                Encoder::new(&mut reply, local.protocol).error(text);
                self.gateway.waits.answers.push((local, reply));
            }
        }
        self.answer_waits();
    }
}

impl Replica {
    /// Returns the nodes that have waits in the replicated state.
    pub fn waiting_gateways(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.group.machine.store.waiting_gateways().map(NodeId)
    }

    /// Looks after waits whose notes may be lost, and, as the leader, after those of dead nodes. Called every tick.
    pub(crate) fn tick_waits(&mut self) {
        self.node().end_uncertain_waits();
        if self.group.raft.leader().is_none() || self.is_stopping() || self.is_busy() {
            return;
        }
        if !self.gateway.waits.is_current {
            self.end_waits_of_the_run_before();
        } else if std::mem::take(&mut self.gateway.waits.is_unsure) {
            self.node().recheck_waits();
        }
        if self.group.raft.is_leader() {
            self.end_waits_of_the_dead();
        }
    }

    /// The first batch of a run ends the waits of the run before, whatever is in it.
    fn end_waits_of_the_run_before(&mut self) {
        let first = self
            .group
            .machine
            .store
            .waits_of(self.gateway.waits.gateway)
            .next();
        if let Some((wait, _)) = first
            && self.gateway.outbox.unapplied_count() == 0
        {
            self.gateway.waits.notes.push(WaitNote::Forget(wait));
        }
    }

    fn end_waits_of_the_dead(&mut self) {
        let now_us = self.gateway.now.mono_us;
        let said_us = self.gateway.waits.gone_us;
        if said_us.is_some_and(|said_us| now_us < said_us + GONE_AGAIN_US) {
            return;
        }
        let quiet_ms_max = self.gateway.config.election_timeout_ms * 2;
        let (own, members) = (self.gateway.config.node, &self.group.members);
        let is_dead = |gateway: &NodeId| {
            let member = members.get(gateway);
            *gateway != own && member.is_none_or(|member| member.quiet_ms >= quiet_ms_max)
        };
        let gateways = self.group.machine.store.waiting_gateways().map(NodeId);
        for gateway in gateways.filter(is_dead).collect::<Vec<_>>() {
            let last = self.group.machine.last_batch(gateway);
            let incarnation = last.map_or(0, |last| last.incarnation);
            let note = WaitNote::Gone(gateway.0, incarnation);
            self.gateway.waits.notes.push(note);
            self.gateway.waits.gone_us = Some(now_us);
        }
    }

    /// Puts notes into the batch that is being gathered.
    pub(crate) fn write_wait_notes(&mut self) {
        let now_us = self.gateway.now.mono_us;
        let timeout_us = self.gateway.config.request_timeout_ms * 1000;
        for note in std::mem::take(&mut self.gateway.waits.notes) {
            let args = note.to_args();
            let args = args.iter().map(Vec::as_slice);
            let gathered = self.gateway.outbox.gathering().bytes();
            let bytes = gathered + encoded_length(args.clone());
            if gathered > 0 && bytes > self.gateway.config.batch_bytes_max {
                self.gateway.outbox.close_batch(now_us, timeout_us);
            }
            let gathering = self.gateway.outbox.gathering();
            gathering.plan.write(NOBODY);
            push_command(gathering.records(), WAIT_NOTE, 0, args);
            gathering.notes.push(note);
        }
    }
}
