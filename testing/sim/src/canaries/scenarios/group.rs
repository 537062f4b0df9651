//! A Raft group whose messages a scenario delivers by hand.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::{
    Config, EntryId, Envelope, LogIndex, MembershipChange, MembershipError, Message, NodeId, Raft,
    ReadToken, Recovered, TimeoutNow,
};

/// Nodes with disks that write at once, and the committed entries.
pub(super) struct Group {
    pub(super) nodes: BTreeMap<NodeId, Raft>,
    pub(super) network: VecDeque<Envelope>,
    pub(super) committed: BTreeMap<LogIndex, EntryId>,
    /// Two entries were committed at one index.
    pub(super) is_split: bool,
    /// The read index of each confirmed read.
    pub(super) reads: Vec<(ReadToken, LogIndex)>,
}

impl Group {
    /// Voters 1 to 4, led by node 1, and the learners, which have the whole log.
    pub(super) fn led(learners: &[u64]) -> Group {
        let voters = (1..=4).map(NodeId);
        let all = voters.clone().chain(learners.iter().copied().map(NodeId));
        let start = |id| {
            let mut config = Config::new(id, voters.clone());
            if !config.conf.contains(id) {
                config.conf = raft::ConfState::default();
            }
            Raft::new(config, Recovered::default()).expect("an empty disk")
        };
        let mut group = Group {
            nodes: all.map(|id| (id, start(id))).collect(),
            network: VecDeque::new(),
            committed: BTreeMap::new(),
            is_split: false,
            reads: Vec::new(),
        };
        let everybody = [1, 2, 3, 4, 5, 6];
        group.with(1, Raft::campaign);
        group.exchange(&everybody);
        for &learner in learners {
            group
                .change(1, MembershipChange::AddLearner(NodeId(learner)))
                .expect("nothing is under way");
            group.exchange(&everybody);
        }
        group
    }

    pub(super) fn with<T>(&mut self, id: u64, act: impl FnOnce(&mut Raft) -> T) -> T {
        let raft = self.nodes.get_mut(&NodeId(id)).expect("a node");
        let result = act(raft);
        while let Some(ready) = raft.ready() {
            self.network.extend(ready.messages);
            self.reads.extend(ready.reads);
            if let Some(persist) = ready.persist {
                raft.persisted(persist.write);
                self.network.extend(persist.messages);
            }
            for entry in &ready.apply {
                let known = self.committed.entry(entry.id.index).or_insert(entry.id);
                self.is_split |= *known != entry.id;
                raft.applied(entry.id.index);
            }
        }
        result
    }

    /// Delivers the messages among these nodes, and drops all others.
    pub(super) fn exchange(&mut self, among: &[u64]) {
        while let Some(envelope) = self.network.pop_front() {
            let is_heard = among.contains(&envelope.from.0) && among.contains(&envelope.to.0);
            if is_heard && self.nodes.contains_key(&envelope.to) {
                let to = envelope.to.0;
                // An honest message may be refused when the mistake has done its work.
                let _ = self.with(to, |raft| raft.step(envelope));
            }
        }
    }

    pub(super) fn say(&mut self, from: u64, to: u64, message: impl Into<Message>) {
        let raft = &self.nodes[&NodeId(to)];
        let envelope = Envelope {
            cluster: raft.config().cluster,
            group: raft.config().group,
            from: NodeId(from),
            to: NodeId(to),
            message: message.into(),
        };
        let _ = self.with(to, |raft| raft.step(envelope));
    }

    /// Makes a node campaign at once. Only the nodes in `by` take part.
    pub(super) fn elect(&mut self, id: u64, leader: u64, by: &[u64]) {
        let term = self.nodes[&NodeId(id)].term();
        self.say(leader, id, TimeoutNow { term });
        while let Some(envelope) = self.network.pop_front() {
            let is_vote = matches!(
                envelope.message,
                Message::RequestVote(_) | Message::RequestVoteResponse(_)
            );
            let is_heard = by.contains(&envelope.from.0) && by.contains(&envelope.to.0);
            if is_vote && is_heard {
                let to = envelope.to.0;
                let _ = self.with(to, |raft| raft.step(envelope));
            }
        }
    }

    pub(super) fn change(
        &mut self,
        at: u64,
        change: MembershipChange,
    ) -> Result<EntryId, MembershipError> {
        self.with(at, |raft| raft.propose_membership(change, Bytes::new()))
    }
}
