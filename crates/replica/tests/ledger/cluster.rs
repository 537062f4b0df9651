//! The ledger's settings, and the cluster in which one cell is measured.

use std::collections::BTreeMap;

use group::{Config, Placement};
use raft::Role;
use replica::Replica;

use crate::common::World;
use crate::shards::Shards;

/// The nodes of the first shard. In shard `n`, node `n` leads.
pub const LEADER: u64 = 1;
pub const FOLLOWER: u64 = 2;
pub const OTHER: u64 = 3;

/// The time of a message within a zone, and between zones.
pub const NEAR_US: u64 = 50;
const FAR_US: u64 = 750;
const SYNC_US: u64 = 500;
const SLOW_SYNC_US: u64 = 30_000;

pub struct Setting {
    pub name: &'static str,
    shard_count: usize,
    /// Puts node `n` of each shard into zone `n`.
    has_zones: bool,
    pub has_leases: bool,
    /// The faults of the first shard. They begin after a workload's preparation.
    faults: &'static [(u64, Fault)],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Down,
    Slow,
    /// The disk is full, but its log still takes some bytes.
    Full {
        room_bytes: u64,
    },
}

const NEARLY_FULL: Fault = Fault::Full { room_bytes: 8_000 };

pub const SETTINGS: [Setting; 11] = [
    Setting {
        has_zones: false,
        ..zones("one group", &[])
    },
    zones("three zones", &[]),
    Setting {
        has_leases: true,
        ..zones("read leases", &[])
    },
    Setting {
        shard_count: 3,
        has_zones: false,
        ..zones("three shards", &[])
    },
    Setting {
        shard_count: 3,
        ..zones("shards in zones", &[])
    },
    zones("member down", &[(OTHER, Fault::Down)]),
    zones("slow minority", &[(FOLLOWER, Fault::Slow)]),
    zones(
        "slow majority",
        &[(FOLLOWER, Fault::Slow), (OTHER, Fault::Slow)],
    ),
    zones(
        "slow and down",
        &[(FOLLOWER, Fault::Slow), (OTHER, Fault::Down)],
    ),
    zones("full minority", &[(OTHER, Fault::Full { room_bytes: 0 })]),
    zones(
        "full majority",
        &[(FOLLOWER, NEARLY_FULL), (OTHER, NEARLY_FULL)],
    ),
];

const fn zones(name: &'static str, faults: &'static [(u64, Fault)]) -> Setting {
    Setting {
        name,
        shard_count: 1,
        has_zones: true,
        has_leases: false,
        faults,
    }
}

impl Setting {
    /// Founds the cluster whose disks all cells of this setting start from.
    pub fn found(&self) -> Shards {
        match self.shard_count {
            1 => Shards::new(3, |_| {}),
            count => Shards::resting(count, 3),
        }
    }

    pub fn is_down(&self, node: u64) -> bool {
        self.faults.contains(&(node, Fault::Down))
    }

    fn latency_us(&self, from: u64, to: u64) -> u64 {
        match self.has_zones && from != to {
            true => FAR_US,
            false => NEAR_US,
        }
    }
}

/// Each cell has a cluster of its own, so a new row changes no other.
pub struct Cluster<'a> {
    setting: &'a Setting,
    pub started_us: u64,
    groups: Vec<World>,
    /// Messages between shards by their time of arrival, each with its group and node.
    links: BTreeMap<u64, Vec<(usize, u64, Vec<u8>)>>,
    link_bytes: u64,
}

impl Cluster<'_> {
    pub fn start<'a>(setting: &'a Setting, founded: &Shards) -> Cluster<'a> {
        let mut groups = Vec::new();
        for (leader, original) in (LEADER..).zip(&founded.groups) {
            let mut world = original.restarted_copy(use_timers_of_the_program);
            world.latency_us = setting.latency_us(LEADER, FOLLOWER);
            for id in 1..=3 {
                world.node(id).syncs.duration_us = SYNC_US;
                if setting.has_zones {
                    let placement = Placement::new(&format!("zone-{id}"), 0).expect("valid");
                    world.replica(id).group_mut().set_placement(placement);
                }
            }
            // The ticks of one node pass at once. That picks the leader, and saves the wait.
            let now = world.now;
            let replica = world.replica(leader);
            let has_campaigned = (0..1_000).any(|_| {
                replica.tick(now);
                replica.raft().role() != Role::Follower
            });
            assert!(has_campaigned, "node {leader} does not campaign");
            groups.push(world);
        }
        let mut cluster = Cluster {
            setting,
            started_us: groups[0].now.mono_us,
            groups,
            links: BTreeMap::new(),
            link_bytes: 0,
        };
        let deadline_us = cluster.started_us + 10_000_000;
        while !cluster.is_ready() {
            assert!(cluster.now_us() < deadline_us, "{}: no start", setting.name);
            cluster.run_us(10_000);
        }
        cluster
    }

    /// Returns the group to which the clients connect.
    pub fn first(&mut self) -> &mut World {
        &mut self.groups[0]
    }

    pub fn begin_faults(&mut self) {
        let world = &mut self.groups[0];
        for &(id, fault) in self.setting.faults {
            match fault {
                Fault::Down => world.crash(id),
                Fault::Slow => world.node(id).syncs.duration_us = SLOW_SYNC_US,
                Fault::Full { room_bytes } => {
                    let now = world.now;
                    world.replica(id).group_mut().set_disk_room(room_bytes);
                    world.replica(id).at(now).group_mut().set_disk_full(true);
                }
            }
        }
    }

    pub fn run_us(&mut self, duration_us: u64) {
        let end_us = self.now_us() + duration_us;
        while self.now_us() < end_us {
            self.advance(end_us);
            self.run_woken();
        }
    }

    /// Moves the clock to the next event, but not beyond `limit_us`, and delivers what is due.
    pub fn advance(&mut self, limit_us: u64) {
        let events = self.groups.iter().map(World::next_event_us);
        let arrival_us = self.links.keys().next().copied();
        let now_us = events.chain(arrival_us).fold(limit_us, u64::min);
        for world in &mut self.groups {
            world.advance_to(now_us);
        }
        for (group, id, bytes) in self.links.remove(&now_us).unwrap_or_default() {
            let world = &mut self.groups[group - 1];
            let now = world.now;
            world.replica(id).at(now).gateway.link_message(bytes);
            world.woken.insert(id);
        }
    }

    pub fn run_woken(&mut self) {
        for world in &mut self.groups {
            world.run_woken();
            for (from, address, bytes) in world.links.drain(..) {
                let (group, id) = Shards::place_of(&address);
                let due_us = world.now.mono_us + self.setting.latency_us(from, id);
                self.link_bytes += bytes.len() as u64;
                self.links
                    .entry(due_us)
                    .or_default()
                    .push((group, id, bytes));
            }
        }
    }

    pub fn now_us(&self) -> u64 {
        self.groups[0].now.mono_us
    }

    /// Counts the entries in the logs of all shards.
    pub fn entry_count(&self) -> u64 {
        let last = |world| replicas(world).map(|it| it.raft().last_index().0).max();
        self.groups.iter().filter_map(last).sum()
    }

    pub fn sent_bytes(&self) -> u64 {
        self.link_bytes + self.groups.iter().map(|it| it.sent_bytes).sum::<u64>()
    }

    fn is_ready(&self) -> bool {
        let shard_count = self.groups.len();
        let knows_all_shards = |replica: &Replica| {
            let overview = replica.gateway.shards_overview();
            overview.is_some_and(|it| it.is_resting && it.shards.len() == shard_count)
        };
        (LEADER..).zip(&self.groups).all(|(leader, world)| {
            replicas(world).all(|replica| {
                replica.is_ready()
                    && replica.raft().leader() == Some(raft::NodeId(leader))
                    && (shard_count == 1 || knows_all_shards(replica))
            })
        })
    }
}

fn use_timers_of_the_program(config: &mut Config) {
    config.election_timeout_ms = 500;
    config.heartbeat_ms = 50;
    config.notice_delay_us = 1_000;
    config.state_check_entries = Config::STATE_CHECK_ENTRIES;
}

fn replicas(world: &World) -> impl Iterator<Item = &Replica> {
    world.nodes.iter().filter_map(|node| node.replica.as_ref())
}
