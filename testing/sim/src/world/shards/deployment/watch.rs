//! Looks into the nodes for the judges: for the losses that the manual allows, for evictions, and for the features that
//! are at work. It also plays the shell's part of the status.

use std::collections::BTreeMap;

use gateway::report::Deferred;
use management::config::Config;
use management::status::{Network, NodeInfo, Observer, PeerLink, Readings};
use replica::Replica;
use shards::Standing;

use super::drills::SETTLE_US;
use super::{Deployment, Place, Stage};
use crate::features::Feature;
use crate::judges::promises::Losses;
use crate::judges::promises::eviction::{Capacity, Evictions, Holdings};
use crate::world::memory::{MACHINE_RESERVE_BYTES, SPARE_BYTES};
use crate::world::shards::group::Group;

/// The time for which a loss goes on after its cause, because of leases and replies on their way.
const AFTERMATH_US: u64 = 1_000_000;

/// The part of a session that leaves the memory when it spills, by the manual's figures.
const SPILLABLE_PERCENT: u64 = 85;

#[derive(Default)]
pub(super) struct Watch {
    pub(super) losses: Losses,
    groups: Vec<Watched>,
    /// True once a lost shard's heir has opened.
    is_loss_over: bool,
    /// The operator's last `maxmemory`, until its lifting is applied. One turn can set, use and lift it.
    limit_bytes: u64,
    is_limit_lifted: bool,
}

#[derive(Default)]
struct Watched {
    last_leader: usize,
    /// The latest era with a committed entry.
    era: u32,
    evictions: Evictions,
    /// The leader at the last look, if it had caught up.
    judged_leader: Option<usize>,
    /// By machine, its life and the keys that it has evicted in it.
    evicted: BTreeMap<usize, (u32, u64)>,
    /// The counters that show standbys, spilling and the archive at work.
    counters: [u64; 3],
    /// By machine, its life and its part of the status.
    observers: BTreeMap<usize, (u32, Observer)>,
}

/// The tools ask each node themselves, so they need no reports from its pings.
struct WithoutPings;

impl Watch {
    /// Notes that the operator asks for a `maxmemory`, or for none.
    pub(super) fn note_limit(&mut self, bytes: u64) {
        self.is_limit_lifted = bytes == 0;
        if bytes > 0 {
            self.limit_bytes = bytes;
        }
    }

    pub(super) fn last_leader(&self, group: usize) -> usize {
        self.groups.get(group).map_or(0, |it| it.last_leader)
    }
}

impl Deployment<'_> {
    pub(super) fn watch(&mut self) {
        (self.watch.groups).resize_with(self.cluster.groups.len(), Watched::default);
        for group in self.groups() {
            self.watch_leader(group);
            self.watch_eras(group);
            self.watch_counters(group);
            if self.has(Feature::Eviction) {
                self.watch_evictions(group);
            }
        }
        if self.cluster.has_lost_shard() && !self.watch.is_loss_over {
            self.watch.losses.shard_us = self.now_us() + AFTERMATH_US;
            self.watch.is_loss_over = self.missing_slots().is_none();
        }
    }

    /// Notes a pipeline that has got no error.
    pub(super) fn note_service(&mut self, place: Place, is_read: bool) {
        self.cluster.report.answered += 1;
        let leaders = || {
            self.cluster
                .listed()
                .into_iter()
                .filter_map(|it| Some(self.leader(it)?.1))
        };
        let level = leaders()
            .map(|it| it.group().machine().feature_level())
            .max();
        self.note_work([
            (
                Feature::Shards,
                leaders()
                    .filter(|it| !it.store().shards().slots().is_empty())
                    .count()
                    > 1,
            ),
            (
                Feature::Leases,
                is_read
                    && self
                        .replica(place)
                        .is_some_and(|it| it.group().leased_index().is_some()),
            ),
            (Feature::Users, self.has(Feature::Users)),
            (Feature::Held, level == Some(crate::features::HELD_LEVEL)),
        ]);
    }

    /// Sees a request of the operator before its node does.
    pub(super) fn note_request(&mut self, place: Place, command: &str) {
        if command.starts_with("INFO") {
            self.refresh_status(place);
        } else if let Some(era) = command.strip_prefix("QUORATE REGION SEAL ") {
            let (id, era) = (self.node(place).id, era.parse().expect("an era"));
            let world = &mut self.cluster.groups[place.group].world;
            world.branches.get_or_insert_default().note_request(id, era);
            self.cluster.has_branches = true;
        } else if command.starts_with("QUORATE REGION FORK") {
            self.check_fork(place);
        }
    }

    /// A failover must not drop the writes of a leader that its standbys have long been able to reach.
    fn check_fork(&mut self, place: Place) {
        let is_calm =
            self.cluster.is_healing && self.now_us() >= self.outages.mended_us + SETTLE_US;
        let Some(((at, leader), standby)) = self.leader(place.group).zip(self.replica(place))
        else {
            return;
        };
        let (commit, kept) = (leader.raft().commit(), standby.raft().last_index());
        let is_reachable = self.region(at) != self.region(place)
            && !self.world(place.group).network.is_cut(at.node, place.node);
        if is_calm && is_reachable && leader.is_ready() && commit > kept {
            let detail = format!(
                "a failover forks at {kept} on {}, which is connected to a leader that has committed {commit}",
                place.lane()
            );
            self.fail("needless loss", detail);
        }
    }

    fn watch_leader(&mut self, group: usize) {
        let Some((place, leader)) = self.leader(group) else {
            return;
        };
        let state = leader.store().shards();
        let number = state.number().filter(|_| state.cluster() != 0);
        let may_suffer = !self.setup.is_hurried || state.standing() == Standing::Open;
        let work = [
            (Feature::Moves, state.transfer().is_some()),
            (
                Feature::Loans,
                state.is_sharded() && leader.store().loaned_keys().next().is_some(),
            ),
        ];
        self.note_work(work);
        self.watch.groups[group].last_leader = place.node;
        let cluster = &mut self.cluster;
        // The first shard may lack a group that has enrolled, and the operator must then repeat the addition.
        let is_awaited = matches!(cluster.groups[group].stage, Stage::Joining(_))
            && !cluster.has_branches
            && !cluster.is_in_roster(group);
        let Group { stage, world, .. } = &mut cluster.groups[group];
        if let Some(number) = number.filter(|_| !is_awaited) {
            *stage = Stage::Listed(number);
        }
        if let Some(shard) = &mut world.swarm.shard {
            shard.has_opened |= may_suffer && matches!(stage, Stage::Listed(_));
        }
    }

    /// A failover lasts from its first commit until no old leader runs, and its shard is open.
    fn watch_eras(&mut self, group: usize) {
        if self.world(group).branches.is_none() {
            return;
        }
        let replicas = || self.machines(group).filter_map(|it| self.replica(it));
        let known = self.watch.groups[group].era;
        let era = replicas()
            .map(|it| it.raft().committed().term.era())
            .fold(known, u32::max);
        let has_old_leader =
            replicas().any(|it| it.raft().is_leader() && it.raft().term().era() < era);
        let is_closed = |(_, it): (Place, &Replica)| {
            era > 0 && it.store().shards().standing() == Standing::Closed
        };
        let takes_over = era > known || self.leader(group).is_some_and(is_closed);
        self.note_work([(Feature::Failover, takes_over)]);
        self.watch.groups[group].era = era;
        if takes_over || has_old_leader {
            self.watch.losses.failover_us = self.now_us() + AFTERMATH_US;
        }
    }

    fn watch_counters(&mut self, group: usize) {
        let replicas = self.machines(group).filter_map(|it| self.replica(it));
        let standbys = replicas.filter(|it| it.group().is_standby(it.config().node));
        let report = &self.world(group).report;
        let counters = [
            standbys.map(|it| it.raft().applied_index().0).sum(),
            report.spill.reads + report.spill.writes,
            report.archive.segments,
        ];
        let before = std::mem::replace(&mut self.watch.groups[group].counters, counters);
        let features = [Feature::Regions, Feature::Spilling, Feature::Archive];
        self.note_work([0, 1, 2].map(|it| (features[it], counters[it] > before[it])));
    }

    fn watch_evictions(&mut self, group: usize) {
        let (now_us, mut count) = (self.now_us(), 0);
        let leader = self
            .leader(group)
            .filter(|it| it.1.raft().has_applied_current_term());
        let is_idle =
            leader.is_some_and(|it| it.1.raft().applied_index() == it.1.raft().last_index());
        let mut leader = leader.map(|(place, it)| (place, self.holdings(group, it)));
        if let Some((_, holdings)) = leader.as_mut().filter(|it| it.1.limit_bytes == 0) {
            holdings.limit_bytes = self.watch.limit_bytes;
        }
        if is_idle && self.watch.is_limit_lifted && group == self.cluster.first {
            self.watch.limit_bytes = 0;
        }
        let (world, watched) = (
            &self.cluster.groups[group].world,
            &mut self.watch.groups[group],
        );
        for (node, place) in world.nodes.iter().enumerate() {
            let Some(process) = &place.process else {
                continue;
            };
            let evicted = process.replica.store().stats().evicted_keys;
            let before = watched.evicted.insert(node, (place.life, evicted));
            let new_count =
                evicted.saturating_sub(before.filter(|it| it.0 == place.life).map_or(0, |it| it.1));
            if new_count > 0 {
                self.watch.losses.eviction_us = now_us;
            }
            // Other nodes, and a leader that has just caught up, repeat old evictions.
            if leader.as_ref().is_some_and(|it| it.0.node == node)
                && watched.judged_leader == Some(node)
            {
                count = new_count;
            }
        }
        watched.judged_leader = leader.as_ref().map(|it| it.0.node);
        let verdict = leader.map_or(Ok(()), |(_, holdings)| {
            watched.evictions.see(&holdings, count, now_us)
        });
        self.note_work([(Feature::Eviction, count > 0)]);
        if let Err(violation) = verdict {
            let writers = self.machines(group).filter(|it| {
                self.replica(*it)
                    .is_some_and(|it| it.group().compaction().is_running())
            });
            let detail = format!(
                "group {group}: {}; {} nodes write a snapshot",
                violation.detail,
                writers.count(),
            );
            self.fail(violation.property, detail);
        }
    }

    fn holdings(&self, group: usize, leader: &Replica) -> Holdings {
        let (world, store) = (self.world(group), leader.store());
        let conf = leader.raft().conf();
        let members = conf.members().into_iter();
        let members = members
            .filter(|it| !leader.group().is_standby(*it))
            .filter_map(|it| world.node_of(it));
        let capacity = |node: usize| Capacity {
            // Another process may have taken the memory.
            memory_bytes: world.nodes[node]
                .memory_bytes
                .filter(|_| world.nodes[node].spare_bytes == SPARE_BYTES)
                .unwrap_or(0),
            is_spill_disk_bad: world.has_bad_spill_disk(node),
            is_running_voter: world.nodes[node].process.is_some()
                && conf.voters.contains(&world.nodes[node].id),
        };
        let session_bytes = store.state().evictable_bytes().unwrap_or(0) * SPILLABLE_PERCENT / 100;
        Holdings {
            data_bytes: store.data_bytes(),
            spillable_bytes: session_bytes * u64::from(store.setting(&kv::SPILL) != 0),
            limit_bytes: store.setting(&kv::MAXMEMORY),
            reserve_bytes: MACHINE_RESERVE_BYTES,
            members: members.map(capacity).collect(),
            voter_count: conf.voters.len(),
        }
    }

    /// Counts only the effects that applications can meet, and so none of the installation.
    fn note_work<const COUNT: usize>(&mut self, effects: [(Feature, bool); COUNT]) {
        for (feature, _) in effects
            .into_iter()
            .filter(|it| it.1 && self.cluster.report.operations > 0)
        {
            self.work.note(feature, self.cluster.now_us);
        }
    }

    /// Completes a node's INFO, as the server's reactor does all the time.
    fn refresh_status(&mut self, place: Place) {
        let node = &mut self.cluster.groups[place.group].world.nodes[place.node];
        let Some(process) = &mut node.process else {
            return;
        };
        let observers = &mut self.watch.groups[place.group].observers;
        observers.retain(|it, (life, _)| *it != place.node || *life == node.life);
        let (_, observer) = observers.entry(place.node).or_insert_with(|| {
            let mut config = Config::default();
            // The observer looks for a real file in this directory, and must find none.
            config.data_dir = "/dev/null".into();
            (node.life, Observer::new(&config, &[]))
        });
        let replica = &mut process.replica;
        let peers = replica
            .group()
            .listed_members()
            .filter(|it| *it.0 != node.id);
        let readings = Readings {
            replica: &replica.metrics(),
            traffic: &replica.gateway.traffic(),
            peers: peers
                .map(|(id, it)| PeerLink {
                    node: id.0,
                    is_connected: it.connected,
                    round_trip_us: 0,
                })
                .collect(),
            resident_bytes: 0,
            disk_free_bytes: None,
            damage_count: 0,
            certificates: None,
            is_stopping: process.stops_at_us.is_some(),
            has_bad_certificates: false,
            has_bad_users: false,
            has_bad_settings: false,
            has_audit_failed: false,
            archive_fault: None,
            refused_peer: None,
        };
        observer.observe(
            node.clock.at(self.cluster.now_us),
            replica,
            &mut WithoutPings,
            &readings,
        );
    }
}

impl Network for WithoutPings {
    fn set_report(&mut self, _: Deferred<String>) {}

    fn report_of(&self, _: u64) -> Option<(Option<&NodeInfo>, u64)> {
        None
    }

    fn is_link_down(&self, _: &str, _: u64) -> bool {
        false
    }
}
