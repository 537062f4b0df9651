//! Fabricated facts for the judges' own tests.

use bytes::Bytes;
use group::{Config, Now, PeerMessage, Write};
use raft::{
    ConfChange, ConfState, EntryId, EntryKind, HardState, LogIndex, Message, NodeId, Role, Term,
    WriteId,
};
use replica::{Output, Replica, Startup};
use wal::Record;

use crate::judges::{Fact, Judge, Shadow, View, Violation};

/// A judge that is shown facts, until it finds a violation.
pub(super) struct MadeUp<J> {
    pub(super) judge: J,
    pub(super) shadow: Shadow,
    /// The replica that steps show by default.
    replica: Replica,
    outcome: Result<(), Violation>,
}

impl<J: Judge> MadeUp<J> {
    /// Nodes that have just been started for the first time.
    pub(super) fn new(nodes: usize, judge: J) -> MadeUp<J> {
        MadeUp::with_room(nodes, nodes, judge)
    }

    /// Starts `first` nodes, with room for `nodes` in total.
    pub(super) fn with_room(first: usize, nodes: usize, judge: J) -> MadeUp<J> {
        let mut made_up = MadeUp {
            judge,
            shadow: Shadow::default(),
            replica: replica(),
            outcome: Ok(()),
        };
        made_up.show(&Fact::Begin { nodes, first });
        for node in 1..=first as u64 {
            made_up.restart(node, &[], view(0, 0, 0));
        }
        made_up
    }

    pub(super) fn show(&mut self, fact: &Fact<'_>) {
        if self.outcome.is_ok() {
            self.shadow.take(fact);
            self.outcome = self.judge.see(fact, &self.shadow);
        }
    }

    /// Restarts a node from these records.
    pub(super) fn restart(&mut self, node: u64, recovered: &[Record], view: View) {
        let node = NodeId(node);
        self.show(&Fact::Ended { node });
        let incarnation = self.shadow.node(node).incarnation + 1;
        self.show(&Fact::Started {
            node,
            incarnation,
            recovered,
            snapshot: None,
            view,
        });
    }

    /// A snapshot is durable.
    pub(super) fn snapshot(&mut self, node: u64, last: EntryId) {
        self.show(&Fact::SnapshotDurable {
            node: NodeId(node),
            last,
            is_received: false,
        });
    }

    pub(super) fn damage(&mut self, node: u64) {
        let node = NodeId(node);
        self.show(&Fact::Damaged { node });
    }

    pub(super) fn hand(&mut self, node: u64, id: u64, records: &[Record]) {
        let write = Write {
            id: WriteId(id),
            records: records.to_vec(),
            sync: true,
        };
        let node = NodeId(node);
        self.show(&Fact::Handed {
            node,
            write: &write,
        });
    }

    pub(super) fn persist(&mut self, node: u64, id: u64) {
        let (node, write) = (NodeId(node), WriteId(id));
        self.show(&Fact::Persisted { node, write });
    }

    pub(super) fn send(&mut self, from: u64, to: u64, message: impl Into<Message>) {
        let message = &PeerMessage::Raft(message.into());
        let (from, to) = (NodeId(from), NodeId(to));
        self.show(&Fact::Sent { from, to, message });
    }

    pub(super) fn step(&mut self, node: u64, view: View) {
        let replica = std::mem::replace(&mut self.replica, replica());
        self.step_of(node, view, &replica);
        self.replica = replica;
    }

    pub(super) fn step_of(&mut self, node: u64, view: View, replica: &Replica) {
        let node = NodeId(node);
        self.show(&Fact::Stepped {
            node,
            view,
            replica,
        });
    }

    /// Asserts that the judge found no violation.
    pub(super) fn assert_passes(&self) {
        assert_eq!(self.outcome, Ok(()));
    }

    /// Asserts that the judge found a violation with this detail.
    pub(super) fn fired(&self, detail: &str) {
        let violation = self.outcome.as_ref().expect_err("nothing was noticed");
        assert_eq!(violation.property, self.judge.property());
        assert!(violation.detail.contains(detail), "{violation}");
    }
}

/// A follower whose log ends with an entry of its term.
pub(super) fn view(term: u64, last: u64, commit: u64) -> View {
    View {
        role: Role::Follower,
        term: Term(term),
        vote: None,
        leader: None,
        commit: LogIndex(commit),
        applied: LogIndex(0),
        durable: LogIndex(0),
        last: EntryId::new(if last == 0 { 0 } else { term }, last),
    }
}

pub(super) fn leader(term: u64, last: u64, commit: u64) -> View {
    View {
        role: Role::Leader,
        ..view(term, last, commit)
    }
}

/// Returns an entry that depends only on the arguments.
pub(super) fn entry(term: u64, index: u64, payload: &'static str) -> Record {
    Record::entry(
        1,
        term,
        index,
        2,
        index,
        Bytes::from_static(payload.as_bytes()),
    )
}

/// An entry that brings a configuration.
pub(super) fn conf_entry(term: u64, index: u64, conf: &ConfState) -> Record {
    let change = ConfChange {
        conf: conf.clone(),
        context: Bytes::new(),
    };
    let tag = EntryKind::Membership as u8;
    Record::entry(1, term, index, tag, index, change.encode())
}

/// Voters and learners.
pub(super) fn conf(voters: &[u64], learners: &[u64]) -> ConfState {
    ConfState {
        learners: learners.iter().copied().map(NodeId).collect(),
        ..ConfState::of_voters(voters.iter().copied().map(NodeId))
    }
}

/// Returns the joint configuration between two sets of voters.
pub(super) fn joint(from: &[u64], to: &[u64]) -> ConfState {
    let outgoing = conf(from, &[]).voters;
    let voters = conf(to, &[]).voters;
    ConfState {
        learners_next: outgoing.difference(&voters).copied().collect(),
        voters_outgoing: outgoing,
        voters,
        auto_leave: true,
        ..ConfState::default()
    }
}

pub(super) fn truncate(first_dropped: u64) -> Record {
    Record::truncate(1, first_dropped)
}

/// A log begins behind this entry.
pub(super) fn base(term: u64, index: u64) -> Record {
    Record::base(1, term, index, 0)
}

pub(super) fn state(term: u64, vote: Option<u64>, commit: u64) -> Record {
    let state = HardState {
        term: Term(term),
        vote: vote.map(NodeId),
        commit: LogIndex(commit),
    };
    Record::state(1, Bytes::copy_from_slice(&state.encode()))
}

/// A replica of a cluster of one that has done nothing.
pub(super) fn replica() -> Replica {
    let members = [(NodeId(1), String::new())].into();
    let config = Config {
        seed: 1,
        entry_bytes_max: 1 << 20,
        unapplied_bytes_max: 1 << 20,
        state_check_entries: 16,
        clients_max: 10,
        output_bytes_max: 1 << 20,
        ..Config::new(raft::ClusterId(7), NodeId(1), members, [1; 16])
    };
    Replica::open(Startup::plain(
        config,
        raft::Recovered::default(),
        None,
        Now::default(),
    ))
    .expect("it is valid")
}
/// Returns a single replica that has elected itself and applied its first entry.
pub(super) fn replica_that_has_applied() -> Replica {
    let mut replica = replica();
    let mut output = Output::default();
    for tick in 1..1000 {
        let now = Now {
            wall_ms: tick * 10,
            mono_us: tick * 10_000,
        };
        replica.tick(now);
        replica.drain(now, &mut output);
        for write in &output.writes {
            replica.persisted(now, write.id);
        }
        if replica.raft().applied_index() > LogIndex(0) {
            return replica;
        }
    }
    unreachable!("a cluster of one elects itself in ten seconds")
}
