//! The profile `failover-shards`: the standbys fall behind at different moments while slots move, and then take over.
//!
//! Each slot must get one owner, and keep the keys that all standbys had.

use std::collections::BTreeSet;

use replica::Replica;
use replica::internal::{Enrolment, ShardReport};
use resp::Value;
use shards::{SLOT_COUNT, ShardId, SlotSet, Standing};
use vfs::Crash;

use crate::judges::Violation;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::node::Down;
use crate::world::shards::Cluster;
use crate::world::shards::group::Stage;
use crate::world::shards::phases::PATIENCE_US;

const KEY_COUNT: usize = 80;

/// The operator's pause between two requests.
const PAUSE_US: u64 = 50_000;

impl Cluster {
    /// Runs all phases.
    pub(super) fn live_in_regions(&mut self) {
        // The judges of clients and of single entries know only one history.
        self.plan.aim_percent = 0;
        let count = 2 + self.draw(2);
        for _ in 0..count {
            self.start_group(None);
        }
        self.run_apart(|_, world| world.add_standbys());
        for key in 0..KEY_COUNT {
            self.call(0, &format!("SET {key} {key}"));
        }
        (1..count).for_each(|group| self.add_shard(group));
        if self.draw(2) == 1 {
            self.demand(Cluster::missing_rest);
            let number = 2 + self.draw(count - 1);
            self.call(0, &format!("QUORATE SHARD REMOVE {number}"));
        }
        // In some runs, one shard keeps its east.
        let spared = self.draw(4 * count);
        let lost = Vec::from_iter((0..count).filter(|it| *it != spared));
        self.lose_east(&lost);
        self.run_apart(|group, world| {
            world.branches = Some(Box::default());
            if lost.contains(&group) {
                world.fail_shard_over();
            }
        });
        self.reopen();
        self.demand_keys();
        self.phase("the regions meet again");
        for group in lost {
            self.with_world(group, |world| {
                world.network.heal();
                world.start_all();
            });
            self.demand(|it| {
                let is_superseded = it.groups[group]
                    .world
                    .holds_on(0, |it| it.group().is_superseded());
                (!is_superseded).then(|| format!("the east of group {group} goes on"))
            });
        }
        self.demand_keys();
    }

    /// Lets each world run by itself, while all messages between them are lost.
    fn run_apart(&mut self, act: impl Fn(usize, &mut World)) {
        if self.report.failure.is_some() {
            return;
        }
        let start_us = self.now_us;
        for (group, it) in self.groups.iter_mut().enumerate() {
            it.world.now_us = start_us;
            act(group, &mut it.world);
            self.now_us = self.now_us.max(it.world.now_us);
        }
        while self.queue.pop(self.now_us).is_some() {}
        for group in 0..self.groups.len() {
            self.groups[group].world.run_until(self.now_us);
            self.with_world(group, |world| world.outside.clear());
        }
    }

    /// Adds a shard, and waits until its standbys and those of the first shard know it. A node that lacks the cluster's
    /// users takes no command of an operator.
    fn add_shard(&mut self, group: usize) {
        let (number, address) = (
            ShardId(group as u32 + 1),
            &self.groups[group].world.nodes[0].peer_addr,
        );
        self.call(0, &format!("QUORATE SHARD ADD {address}"));
        self.groups[group].stage = Stage::Listed(number);
        self.demand(|cluster| {
            let mut processes = [0, group]
                .into_iter()
                .flat_map(|it| &cluster.groups[it].world.nodes)
                .flat_map(|it| &it.process);
            let is_known = processes.all(|it| {
                let store = it.replica.group().store();
                store.shards().roster().get(number).is_some() && store.common_version() > 0
            });
            (!is_known).then(|| format!("a node does not know shard {number}"))
        });
    }

    /// Cuts the standbys off one by one, and then stops the voters.
    fn lose_east(&mut self, groups: &[usize]) {
        let gap_us = [2, 10, 50, 300][self.draw(4)] * self.plan.latency_us as usize;
        let mut left = groups.to_vec();
        while !left.is_empty() {
            let group = left.remove(self.draw(left.len()));
            for node in 1..self.groups[group].world.nodes.len() {
                self.with_world(group, |world| world.cut_from_east(node));
                let wait_us = self.draw(gap_us) as u64;
                self.run_until(self.now_us + wait_us);
            }
        }
        for &group in groups {
            self.with_world(group, |world| {
                world.crash(0, Crash::LoseUnsynced, "the east is lost");
                world.nodes[0].down = Down::Frozen;
            });
        }
    }

    /// Enrols the closed shards as `quorate failover` does.
    fn reopen(&mut self) {
        let (until_us, mut accepted, mut last) = (self.now_us + PATIENCE_US, BTreeSet::new(), None);
        while self.report.failure.is_none() {
            self.run_until(self.now_us + PAUSE_US);
            self.demand(Cluster::missing_leader);
            self.check_owners();
            let shards = ShardReport::of_members(self.leaders().filter_map(report));
            if !shards.iter().any(|it| it.is_closed) {
                return;
            }
            if self.now_us > until_us {
                return self.stalled(&format!("{shards:?}, after {last:?}"));
            }
            let Some(next) = Enrolment::next(&shards, &accepted) else {
                continue;
            };
            let deputy = shards
                .iter()
                .find(|it| it.is_open && next.number == ShardId::FIRST);
            let world = &self.groups[next.number.0 as usize - 1].world;
            let words = next.words(&world.nodes[world.office().map_or(0, |it| it.1)].peer_addr);
            let reply = self.call(
                deputy.map_or(0, |it| it.number.0 as usize - 1),
                &format!("QUORATE SHARD {words}"),
            );
            if next.accepts_loss && matches!(reply, Some(Value::Integer(_))) {
                accepted.insert(next.number);
            }
            let error = reply.as_ref().and_then(Value::as_error).unwrap_or_default();
            last = Some(format!("{words}: {}", error.escape_ascii()));
        }
    }

    fn demand_keys(&mut self) {
        self.demand(|it| {
            let rests = it
                .leaders()
                .next()
                .and_then(Replica::shards_overview)
                .is_some_and(|it| it.is_resting);
            let count: u16 = it.served_slots().map(SlotSet::count).sum();
            (!rests || count < SLOT_COUNT)
                .then(|| format!("the shards move or serve only {count} slots"))
        });
        self.check_owners();
        for key in 0..KEY_COUNT {
            let reply = self.call(0, &format!("GET {key}"));
            if reply.as_ref().and_then(Value::as_bytes) != Some(key.to_string().as_bytes()) {
                let detail = format!("after the failover, GET {key} gives {reply:?}");
                return self.fail(Violation {
                    property: "kept keys",
                    detail,
                });
            }
            self.report.answered += 1;
        }
    }

    fn check_owners(&mut self) {
        let all = SlotSet::from_iter(
            self.served_slots()
                .flat_map(|it| it.ranges().iter().copied()),
        );
        if all.count() < self.served_slots().map(SlotSet::count).sum() {
            let detail = "after the failover, two shards serve one slot".to_owned();
            self.fail(Violation {
                property: "one owner",
                detail,
            });
        }
    }

    fn served_slots(&self) -> impl Iterator<Item = &SlotSet> {
        let states = self.leaders().map(|it| it.group().store().shards());
        states
            .filter(|it| it.standing() == Standing::Open)
            .map(|it| it.slots())
    }

    fn leaders(&self) -> impl Iterator<Item = &Replica> {
        let worlds = self.groups.iter().map(|it| &it.world);
        let processes = worlds.filter_map(|it| it.nodes[it.office()?.1].process.as_ref());
        processes
            .map(|it| &it.replica)
            .filter(|it| it.raft().has_applied_current_term())
    }

    fn missing_leader(&self) -> Option<String> {
        (self.leaders().count() < self.groups.len()).then(|| "a shard has no leader".to_owned())
    }

    /// Sends a request to a group's leader, and waits for the reply.
    fn call(&mut self, group: usize, line: &str) -> Option<Value> {
        self.demand(Cluster::missing_leader);
        self.phase(&format!("group {group} gets {line}"));
        let (mut call, mut reply) = (None, None);
        self.with_world(group, |world| {
            call = world
                .office()
                .and_then(|(_, node)| world.begin_call(node, line))
        });
        let call = call?;
        self.demand(|it| {
            it.groups[group]
                .world
                .reply_to(call)
                .is_none()
                .then(|| line.to_owned())
        });
        self.with_world(group, |world| reply = world.end_call(call));
        reply
    }

    fn draw(&mut self, bound: usize) -> usize {
        self.tape
            .below(Site::new(SiteKind::Region, 0), bound as u64) as usize
    }
}

fn report(leader: &Replica) -> Option<ShardReport> {
    let state = leader.group().store().shards();
    Some(ShardReport {
        number: state.number()?,
        is_open: state.standing() == Standing::Open,
        is_closed: state.standing() == Standing::Closed,
        is_enrolled: state.cluster() != 0,
        removed: state.roster().removed().map(|it| it.0).collect(),
        lacks_slots: leader
            .shards_overview()
            .is_some_and(|it| !it.lacking.is_empty()),
    })
}
