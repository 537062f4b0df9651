//! Followers commit by themselves, decline and restart, while signals are lost, repeated and reordered.
//!
//! The checker finds a stale read. At the end both followers' disks hang, and all reads must be answered.

use raft::{NodeId, Raft, Signal};

use crate::common::{Cluster, Disk};
use crate::random::Chance;

const LEADER: NodeId = NodeId(1);
const FOLLOWERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

struct Run {
    cluster: Cluster,
    chance: Chance,
    /// All signals so far, with their senders and receivers.
    signals: Vec<(NodeId, NodeId, Signal)>,
    read_count: u64,
    /// The times at which a follower had committed more than the leader.
    early_count: u64,
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut cluster = Cluster::new(3, |config| {
            config.heartbeat_ticks = 1;
            config.election_timeout_ticks_min = 1_000;
            config.election_timeout_ticks_max = 2_000;
        });
        cluster.tracing = false;
        cluster.input(LEADER, "campaigns", Raft::campaign);
        cluster.settle();
        for id in FOLLOWERS {
            cluster.nodes.get_mut(&id).expect("a node").disk = Disk::Slow;
        }
        Run {
            cluster,
            chance: Chance::new(seed),
            signals: Vec::new(),
            read_count: 0,
            early_count: 0,
        }
    }

    fn step(&mut self) {
        let cluster = &mut self.cluster;
        // Node 3 acts seldom, so that the leader often commits nothing by itself.
        let follower = FOLLOWERS[usize::from(self.chance.one_in(10))];
        match self.chance.below(24) {
            0 => {
                cluster.propose(LEADER, "a");
                cluster.input(LEADER, "awaits", |raft| raft.announce_sync_to(follower));
                cluster.let_disk_work(LEADER);
            }
            1 | 2 if cluster.node(follower).writes_under_way() > 0 => {
                cluster.finish_write(follower)
            }
            3 | 4 => cluster.input(follower, "declines", Raft::decline_announcement),
            23 => cluster.input(follower, "names itself", Raft::expect_announcements),
            5 => cluster.tick(NodeId(1 + self.chance.below(3))),
            6 if self.chance.one_in(3) => {
                cluster.crash_torn(follower, self.chance.below(4) as usize);
                cluster.restart(follower);
            }
            7..=9 => {
                self.read_count += 1;
                cluster.read(NodeId(1 + self.chance.below(3)), self.read_count);
            }
            10..=15 if !self.signals.is_empty() => {
                let age = self.chance.below(self.signals.len().min(3) as u64) as usize;
                self.deliver_signal(self.signals.len() - 1 - age);
            }
            _ => {
                for _ in 0..3 {
                    let message = cluster.network.pop_front();
                    let message = message.filter(|_| !self.chance.one_in(4));
                    message.into_iter().for_each(|it| cluster.deliver(it));
                }
            }
        }
        self.take_signals();
        let commit = |id| self.cluster.raft(id).commit();
        self.early_count += u64::from(commit(follower) > commit(LEADER));
    }

    fn take_signals(&mut self) {
        for (&from, node) in &mut self.cluster.nodes {
            let signals = node.raft.iter_mut().flat_map(Raft::take_signals);
            self.signals.extend(signals.map(|(to, it)| (from, to, it)));
        }
    }

    fn deliver_signal(&mut self, at: usize) {
        let (from, to, signal) = self.signals[at];
        (self.cluster).input(to, "gets a signal", |raft| raft.signal(from, signal));
    }

    /// Lets time pass on a sound network. No follower's write ends.
    fn hang(&mut self) {
        for _ in 0..10 {
            self.signals.clear();
            (1..=3).for_each(|id| self.cluster.tick(NodeId(id)));
            let mut delivered = 0;
            loop {
                self.cluster.settle();
                self.take_signals();
                if delivered == self.signals.len() {
                    break;
                }
                self.deliver_signal(delivered);
                delivered += 1;
            }
        }
    }
}

#[test]
fn no_read_is_stale_and_none_waits_for_a_disk() {
    let mut early_count = 0;
    for seed in 0..100 {
        let mut run = Run::new(seed);
        (0..600).for_each(|_| run.step());
        run.hang();
        let cluster = &mut run.cluster;
        cluster.reads.clear();
        (1..=3).for_each(|id| cluster.read(NodeId(id), 0));
        run.hang();
        assert_eq!(run.cluster.reads.len(), 3, "seed {seed}");
        early_count += run.early_count;
    }
    assert!(early_count > 300, "{early_count}");
}
