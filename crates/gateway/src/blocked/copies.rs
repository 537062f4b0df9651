//! WAIT and WAITAOF: counts the disks that hold a client's writes. WAIT also counts this node's Redis replicas.
//!
//! Only the leader knows each member's durable index. A follower with waiting clients sends it the
//! last index that they wait for. The leader answers at once, and again on each advance, until all
//! members hold that entry. This needs no polling, and only one index per follower.

use std::collections::{BTreeMap, BTreeSet};

use group::{AskCopies, Copies, PeerMessage};
use raft::{LogIndex, NodeId, Term};

use crate::client::ClientId;
use crate::connection::blocked::{Blocked, WaitEnd};
use crate::connection::{Connection, Connections};

use super::Blocking;

/// The leader is asked again after this long, because a question or an answer may get lost.
const ASK_AGAIN_US: u64 = 1_000_000;

/// The copies that each member holds, and the clients that wait for them.
#[derive(Debug, Default)]
pub(crate) struct CopyCounts {
    /// The durable indexes of responsive members, from the leader's last report. Empty while no
    /// client waits.
    held: Vec<(NodeId, LogIndex)>,
    /// Clients of this node that wait.
    waiting: BTreeSet<ClientId>,
    /// On a follower: the leader that was asked, and when. `None` if a question is due.
    asked: Option<(NodeId, Term, u64)>,
    /// On the leader: the followers that asked.
    watchers: BTreeMap<NodeId, Watcher>,
    /// On the leader, while copies are wanted: the last index for which standbys count.
    pub(crate) lasting_index: LogIndex,
}

/// A follower whose clients wait.
#[derive(Debug)]
struct Watcher {
    /// The last index that its clients wait for.
    until: LogIndex,
    /// The last answer; `None` before the first.
    told: Option<Vec<(NodeId, LogIndex)>>,
}

impl CopyCounts {
    /// Registers a client that starts or continues a wait.
    pub(crate) fn insert(&mut self, client: ClientId) {
        if self.waiting.insert(client) {
            self.asked = None;
        }
    }

    /// Unregisters a waiting client.
    pub(super) fn remove(&mut self, client: ClientId) {
        self.waiting.remove(&client);
        if self.waiting.is_empty() {
            self.held.clear();
        }
    }

    /// Forgets the durable indexes after a change of leader.
    pub(crate) fn forget(&mut self) {
        self.held.clear();
        self.asked = None;
    }

    /// Returns the last index that a client waits for.
    pub(crate) fn last_awaited(&self, connections: &Connections) -> Option<LogIndex> {
        let waiting = self.waiting.iter().filter_map(|it| connections.find(*it));
        waiting.map(|connection| connection.last_logged).max()
    }

    /// Returns true if a client of this node, or of a follower, waits.
    #[inline]
    pub(crate) fn is_wanted(&self) -> bool {
        !self.waiting.is_empty() || !self.watchers.is_empty()
    }

    /// Returns true if each turn checks this client's wait.
    pub(crate) fn contains(&self, client: ClientId) -> bool {
        self.waiting.contains(&client)
    }
}

impl Blocking<'_> {
    /// Counts the local (0 or 1) and remote copies of a client's last write. Without a report
    /// from the leader, the remote count is the minimum that the commit implies.
    pub(crate) fn copies_of(&self, connection: &Connection, needs_disks: bool) -> (i64, i64) {
        let last = connection.last_logged;
        // A relay may name an entry that a failover has dropped. It learns that once this node applies the fork.
        if last > self.group.consensus().applied && !self.group.has_applied_era() {
            return (0, 0);
        }
        let replicas = self.attached.reports(self.now);
        let replica_count = replicas
            .filter(|it| !needs_disks && it.can_confirm && it.index >= last.0)
            .count();
        let own = self.config.node;
        let local = i64::from(self.group.consensus().durable >= last);
        // A WAIT in a transaction does not go to the relay, so `last` may lack the client's writes.
        let has_waited = matches!(connection.wait.blocked, Some(Blocked::Copies(_)));
        if !has_waited || self.blocked.copies.held.is_empty() {
            let least = match self.group.consensus().is_changing {
                true => 0,
                false => self.group.ids(true).count() / 2,
            };
            return (local, (least + replica_count) as i64);
        }
        // A standby counts as the leader does. If it left itself out, a voter would stand in for a standby.
        let leader = self.group.raft().leader();
        let uncounted = leader.filter(|_| self.group.is_standby(own)).unwrap_or(own);
        let others = self.blocked.copies.held.iter();
        let others = others.filter(|(node, held)| *node != uncounted && *held >= last);
        (local, (others.count() + replica_count) as i64)
    }

    /// Returns true if a client's wait is over.
    pub(crate) fn wait_is_over(&self, connection: &Connection) -> bool {
        let Some(Blocked::Copies(wait)) = &connection.wait.blocked else {
            return true;
        };
        let now_us = self.now.mono_us;
        if wait.end.is_some() {
            return true;
        }
        let waited_ms = now_us.saturating_sub(wait.since_us) / 1000;
        let is_known = wait.is_told || waited_ms >= self.config.request_timeout_ms;
        let (local, others) = self.copies_of(connection, wait.needs_disks);
        is_known && local >= wait.local && others >= wait.replicas
    }

    /// Updates the durable indexes if they are needed, and resumes clients whose wait is over.
    /// Called every turn.
    pub(crate) fn refresh_copies(&mut self) {
        if !self.group.raft().is_leader() {
            self.blocked.copies.watchers.clear();
            self.ask_for_copies();
        } else if self.blocked.copies.is_wanted() {
            let held = self.copies_held();
            self.tell_watchers(&held);
            self.record_copies(held);
        }
        let waiting = &self.blocked.copies.waiting;
        let is_over = |client: &&ClientId| {
            let connection = self.connections.find(**client);
            connection.is_none_or(|connection| self.wait_is_over(connection))
        };
        let over: Vec<ClientId> = waiting.iter().filter(is_over).copied().collect();
        for client in over {
            // The wait stays in the connection, and its command is parsed again from the input.
            self.blocked.copies.waiting.remove(&client);
            self.connections.wake(client);
        }
    }

    /// Handles a follower's request for the durable indexes.
    pub(crate) fn on_ask_copies(&mut self, from: NodeId, asked: AskCopies) {
        if self.group.raft().is_leader() {
            let watcher = Watcher {
                until: asked.until,
                told: None,
            };
            self.blocked.copies.watchers.insert(from, watcher);
        }
    }

    /// Handles the leader's report.
    pub(crate) fn on_copies(&mut self, from: NodeId, copies: Copies) {
        if self.group.raft().leader() == Some(from) {
            self.record_copies(copies.held);
        }
    }

    /// Returns the durable indexes of the responsive members, including this node.
    fn copies_held(&self) -> Vec<(NodeId, LogIndex)> {
        let status = self.group.raft().status();
        let quiet_max = self.group.raft().config().election_timeout_ticks_min;
        let members = self.group.members();
        let answers = |peer: &&raft::PeerStatus| {
            let is_connected = members.get(&peer.id).is_some_and(|peer| peer.connected);
            is_connected && !peer.leaving && peer.quiet_ticks < quiet_max
        };
        let others = status.peers.iter().filter(answers);
        let others = others.map(|peer| match self.group.is_standby(peer.id) {
            true => (
                peer.id,
                peer.match_index.min(self.blocked.copies.lasting_index),
            ),
            false => (peer.id, peer.match_index),
        });
        std::iter::once((status.id, status.durable))
            .chain(others)
            .collect()
    }

    fn tell_watchers(&mut self, held: &[(NodeId, LogIndex)]) {
        let messages = &mut *self.messages;
        self.blocked.copies.watchers.retain(|&follower, watcher| {
            let until = watcher.until;
            // No client waits for later entries.
            let held = held.iter().map(|&(node, held)| (node, held.min(until)));
            let held: Vec<(NodeId, LogIndex)> = held.collect();
            let is_done = held.iter().all(|(_, held)| *held == until);
            if watcher.told.as_ref() != Some(&held) {
                let copies = Copies { held: held.clone() };
                messages.push((follower, PeerMessage::Copies(copies)));
                watcher.told = Some(held);
            }
            !is_done
        });
    }

    /// Asks the leader, if clients wait and it was not asked.
    fn ask_for_copies(&mut self) {
        let now_us = self.now.mono_us;
        let Some(leader) = self.group.raft().leader() else {
            return;
        };
        let asked = self.blocked.copies.asked;
        let is_asked = asked.is_some_and(|(node, term, at_us)| {
            (node, term) == (leader, self.group.raft().term()) && now_us < at_us + ASK_AGAIN_US
        });
        if let Some(until) = self.blocked.copies.last_awaited(self.connections)
            && !is_asked
        {
            self.blocked.copies.asked = Some((leader, self.group.raft().term(), now_us));
            let ask = PeerMessage::AskCopies(AskCopies { until });
            self.messages.push((leader, ask));
        }
    }

    /// Ends a client's wait. Returns false if it does not wait.
    pub(crate) fn end_copy_wait(&mut self, client: ClientId, end: WaitEnd) -> bool {
        let connection = self.connections.find_mut(client);
        let Some(wait) = connection.and_then(Connection::copy_wait) else {
            return false;
        };
        wait.end.get_or_insert(end);
        self.connections.wake(client);
        true
    }

    /// Ends all waits with the counts known so far.
    pub(crate) fn end_copy_waits(&mut self) {
        for client in self.blocked.copies.waiting.clone() {
            self.end_copy_wait(client, WaitEnd::Timeout);
        }
    }

    /// Records the durable indexes that the leader reported.
    fn record_copies(&mut self, held: Vec<(NodeId, LogIndex)>) {
        if self.blocked.copies.waiting.is_empty() {
            return;
        }
        self.blocked.copies.held = held;
        for client in &self.blocked.copies.waiting {
            let connection = self.connections.find_mut(*client);
            if let Some(wait) = connection.and_then(Connection::copy_wait) {
                wait.is_told = true;
            }
        }
    }
}
