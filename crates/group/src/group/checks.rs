//! Checks that the other members have the same history. For the state hashes, see [`crate::consistency`].

use raft::{LogIndex, Message, NodeId, ReadToken};

use crate::admission::Refused;
use crate::consistency::{SCHEME, StateHash, Verdict};
use crate::message::PeerMessage;

use super::Group;

impl Group {
    /// Returns the index of a committed entry that the leader has written after this node's whole log.
    ///
    /// Members that return from old volumes may use a term again, and Raft then takes their entries
    /// for this node's. But the time never falls within one log.
    pub(super) fn rewritten_entry(&self, message: &Message) -> Option<LogIndex> {
        let Message::AppendEntries(append) = message else {
            return None;
        };
        let commit = self.raft.commit();
        let mut committed = append.entries.iter().take_while(|it| it.id.index <= commit);
        let later = committed.find(|it| it.time_ms > self.raft.last_time_ms())?;
        (append.term >= self.raft.term()).then_some(later.id.index)
    }

    /// Stops this node, because its leader has another entry in place of a committed one.
    pub(super) fn stop_for_conflict(&mut self, index: LogIndex, leader: NodeId) {
        match self.raft.is_between_eras() {
            true => self.note_divergence(),
            false => {
                self.outdated = Some(Refused::two_histories(self.config.node.0, index, leader.0))
            }
        }
    }

    /// Stops this node if a read index lacks an entry that was committed before its start. The leader may never
    /// send such an entry, because this node has compacted it.
    pub(super) fn check_read_indexes(&mut self, reads: &mut Vec<(ReadToken, LogIndex)>) {
        if reads
            .iter()
            .any(|(_, index)| *index < self.recovered_commit)
        {
            let leader = self.raft.leader().or(self.last_leader);
            self.stop_for_conflict(self.recovered_commit, leader.unwrap_or(NodeId(0)));
            reads.clear();
        }
    }

    /// Hashes the state and sends the hash to the members, if `index` is a multiple of the
    /// interval.
    pub(crate) fn check_state(&mut self, index: LogIndex) {
        let interval = self.config.state_check_entries;
        if interval == 0 || !index.0.is_multiple_of(interval) || self.fatal.is_some() {
            return;
        }
        let own = self.config.node;
        let hash = self.machine.rolling_hash();
        self.consistency.note(own, index, hash);
        let told = StateHash {
            index,
            scheme: self.hash_scheme(),
            hash,
            is_answer: false,
        };
        let mut members = self.raft.conf().members();
        members.retain(|id| self.shares_branch(*id));
        for node in members.into_iter().filter(|node| *node != own) {
            self.send(node, PeerMessage::StateHash(told));
        }
        self.compare_states(index);
    }

    /// Handles another member's state hash.
    pub fn on_state_hash(&mut self, from: NodeId, told: StateHash) {
        let own = self.config.node;
        let is_comparable = told.scheme == self.hash_scheme() && self.raft.conf().contains(from);
        if !is_comparable || from == own || !self.shares_branch(from) {
            return;
        }
        self.consistency.note(from, told.index, told.hash);
        let ours = self.consistency.own(own, told.index);
        self.compare_states(told.index);
        if let Some(hash) = ours.filter(|hash| *hash != told.hash)
            && !told.is_answer
        {
            let answer = StateHash {
                hash,
                is_answer: true,
                ..told
            };
            self.send(from, PeerMessage::StateHash(answer));
        }
    }

    /// Each era has its own scheme, because a node may not know yet that a fork has abandoned its entries.
    fn hash_scheme(&self) -> u32 {
        SCHEME | (self.raft.term().era() << u8::BITS)
    }

    fn shares_branch(&self, id: NodeId) -> bool {
        !self.raft.is_between_eras() && !self.is_superseded() && !self.is_left_behind(id)
    }

    fn compare_states(&mut self, index: LogIndex) {
        let own = self.config.node;
        let conf = self.raft.conf();
        let verdict = self.consistency.compare(own, conf, index);
        self.consistency.trim(conf, own);
        match verdict {
            None => {}
            Some(Verdict::WeDiffer(others)) => {
                let ours = self.consistency.own(own, index).unwrap_or_default();
                self.fatal = Some(format!(
                    "after entry {index} this node's data differs from that of a majority (nodes \
                     {}; hash here {ours:016x}): its memory, its disk or this program has failed. \
                     Start it once more: it rebuilds its data from its snapshot and its log. If \
                     it stops with this line again, replace it with `quorate serve --join \
                     HOST:PORT --replace {}` and a new --data-dir, and keep the old one for a \
                     report",
                    list(&others),
                    own.0
                ));
            }
            Some(Verdict::TheyDiffer(others)) => {
                tracing::error!(
                    index = index.0,
                    nodes = list(&others),
                    "the data of other nodes differs from that of the majority, so they will \
                     stop; this node agrees with the majority"
                );
            }
            Some(Verdict::Undecided(others)) => {
                tracing::error!(
                    index = index.0,
                    nodes = list(&others),
                    "the data of other nodes differs from this node's, and no majority agrees: it \
                     is unknown which is right. Back up every node's data directory before \
                     anything else"
                );
            }
        }
    }
}

fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids: Vec<String> = nodes.into_iter().map(|node| node.0.to_string()).collect();
    ids.join(", ")
}
