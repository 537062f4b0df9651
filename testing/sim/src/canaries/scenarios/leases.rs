//! Mistakes in Raft's leases that need a rare order of events. Each leaves a holder without a committed entry.

use bytes::Bytes;
use raft::{EntryKind, MembershipChange, NodeId, Raft, Signal, TimeoutNow};

use super::group::Group;

const LEASE_US: u64 = 1_000_000;
const ALL: &[u64] = &[1, 2, 3, 4];
/// A quorum without node 4, which is the holder.
const OTHERS: &[u64] = &[1, 2, 3];

pub(super) fn new_leader_passes_a_holder() {
    assert!(after_election());
}

pub(super) fn slow_clock_outlasts_its_bound() {
    assert!(after_drift());
}

pub(super) fn lagging_member_holds_a_lease() {
    assert!(after_lost_append());
}

pub(super) fn restarted_member_holds_a_lease() {
    assert!(after_lost_receipt());
}

pub(super) fn next_leader_knows_of_no_lease() {
    assert!(after_lost_change());
}

fn after_election() -> bool {
    let mut it = Leased::new(&[]);
    it.settle(ALL, ALL);
    it.elect(2, OTHERS);
    it.is_stale(4)
}

fn after_drift() -> bool {
    let mut it = Leased::new(&[]);
    it.settle(ALL, ALL);
    it.now_us = [LEASE_US; 6];
    it.now_us[4] = LEASE_US * 9 / 10;
    it.propose();
    it.settle(OTHERS, OTHERS);
    it.is_stale(4)
}

fn after_lost_append() -> bool {
    let mut it = Leased::new(&[]);
    it.propose();
    it.settle(OTHERS, OTHERS);
    it.settle(OTHERS, ALL);
    it.is_stale(4)
}

/// Node 4 reports an entry, and loses it in a crash before its sync.
fn after_lost_receipt() -> bool {
    let mut it = Leased::new(&[]);
    it.propose();
    let (own, others) = it
        .group
        .network
        .drain(..)
        .partition(|it| it.to == NodeId(4));
    let (own, mut crashing): (Vec<_>, _) = (own, it.group.nodes[&NodeId(4)].clone());
    own.into_iter().for_each(|append| _ = crashing.step(append));
    crashing.drive_leases(0, 0, LEASE_US);
    for (_, receipt) in crashing.take_signals() {
        it.group.with(1, |raft| raft.signal(NodeId(4), receipt));
    }
    it.settle(OTHERS, ALL);
    it.group.network.extend::<Vec<_>>(others);
    it.settle(OTHERS, OTHERS);
    it.is_stale(4)
}

/// The entry that switches leases on reaches only a learner.
fn after_lost_change() -> bool {
    let mut it = Leased::new(&[5]);
    it.length_us = [0, LEASE_US, 0, 0, 0, LEASE_US];
    it.group
        .change(1, MembershipChange::Keep)
        .expect("nothing is under way");
    it.group.exchange(&[1, 5]);
    it.settle(ALL, &[1, 5]);
    it.elect(2, &[2, 3, 4]);
    it.is_stale(5)
}

/// A group with a clock and a length of leases for each node, by its id.
struct Leased {
    group: Group,
    now_us: [u64; 6],
    length_us: [u64; 6],
}

impl Leased {
    fn new(learners: &[u64]) -> Leased {
        Leased {
            group: Group::led(learners),
            now_us: [0; 6],
            length_us: [LEASE_US; 6],
        }
    }

    fn propose(&mut self) {
        let propose = |raft: &mut Raft| raft.propose(EntryKind::Noop, Bytes::new(), 0);
        self.group.with(1, propose).expect("node 1 leads");
    }

    fn elect(&mut self, id: u64, by: &[u64]) {
        let term = self.group.nodes[&NodeId(id)].term();
        self.group.say(1, id, TimeoutNow { term });
        self.settle(by, by);
        assert!(self.group.nodes[&NodeId(id)].is_leader());
    }

    /// Delivers the messages among some nodes, and the signals among others.
    fn settle(&mut self, talking: &[u64], signalling: &[u64]) {
        // A lease needs a request, a round and a grant.
        for _ in 0..4 {
            for &id in signalling {
                let (now_us, length_us) = (self.now_us[id as usize], self.length_us[id as usize]);
                let signals: Vec<(NodeId, Signal)> = self.group.with(id, |raft| {
                    raft.drive_leases(now_us, length_us, length_us);
                    raft.take_signals().collect()
                });
                for (to, signal) in signals
                    .into_iter()
                    .filter(|it| signalling.contains(&it.0.0))
                {
                    self.group
                        .with(to.0, |raft| raft.signal(NodeId(id), signal));
                }
            }
            self.group.exchange(talking);
        }
    }

    fn is_stale(&self, id: u64) -> bool {
        let raft = &self.group.nodes[&NodeId(id)];
        let committed = self.group.committed.values().next_back().expect("an entry");
        raft.leased_index(self.now_us[id as usize]).is_some() && !raft.contains(*committed)
    }
}

#[test]
fn the_correct_code_leaves_no_holder_behind() {
    let outcomes = [
        after_election(),
        after_drift(),
        after_lost_append(),
        after_lost_receipt(),
        after_lost_change(),
    ];
    assert_eq!(outcomes, [false; 5]);
}
