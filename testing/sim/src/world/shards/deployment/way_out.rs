//! There is always a way out: once the faults have ended, the advice of the status and the tools restores full service
//! and tolerance, and workers can drain their queue.
//!
//! The operator does only what a text names. The judge looks into the nodes, and believes no status.

use std::collections::BTreeSet;

use group::RegionRole;
use management::status::Status;
use procedures::survey::survey;
use raft::NodeId;
use shards::{SLOT_COUNT, ShardId, SlotSet, Standing};

use super::applications::Stage as Load;
use super::drills::SETTLE_US;
use super::tools::Tool;
use super::{Deployment, Place, Stage};
use crate::report::FaultClass;
use crate::world::World;
use crate::world::memory::SPARE_BYTES;
use crate::world::node::Down;
use crate::world::shards::phases::PATIENCE_US;

const PROPERTY: &str = "way out";

/// The times that the operator reads the status, and follows all its advice.
const ROUND_COUNT: usize = 4;

impl Deployment<'_> {
    /// Everything after the operator's last procedure.
    pub(super) fn demand_way_out(&mut self) {
        if self.has_failed() {
            return;
        }
        self.phase("all faults end");
        self.mend(|_, _| true);
        self.end_passing_faults();
        self.cluster.outwait_clocks();
        self.pass(SETTLE_US);
        self.applications.stage = Load::Stopped;
        self.recover();
        self.demand_of_applications(Load::Draining);
        self.lift_limits();
        self.recover();
        self.demand_rest();
        self.demand_of_applications(Load::Checking);
        self.demand_of_applications(Load::Closing);
        self.applications.stage = Load::Stopped;
        self.finish_sidecars();
        self.demand_archives();
    }

    pub(super) fn demand_whole(&mut self, group: usize) {
        self.demand(|it| it.missing_member(group));
    }

    /// Drifting clocks can stop the first moves, as the manual says. The end of the run sets the clocks, and demands rest.
    pub(super) fn demand_installation(&mut self) {
        let drifts = |group| self.world(group).report.faults.of(FaultClass::ClockDrift) > 0;
        if self.groups().into_iter().any(drifts) {
            let until_us = self.now_us() + PATIENCE_US / 2;
            self.demand(|it| {
                it.missing_rest()
                    .filter(|_| it.now_us() < until_us)
                    .or_else(|| it.missing_service())
            });
        } else {
            self.demand_rest();
        }
    }

    fn demand_rest(&mut self) {
        self.demand(|it| it.missing_rest().or_else(|| it.missing_service()));
    }

    pub(super) fn demand(&mut self, missing: impl Fn(&Self) -> Option<String>) {
        let until_us = self.now_us() + PATIENCE_US;
        while !self.has_failed()
            && let Some(what) = missing(self)
        {
            match self.now_us() < until_us {
                true => self.pass(50_000),
                false => self.fail(PROPERTY, what),
            }
        }
    }

    fn demand_of_applications(&mut self, stage: Load) {
        self.phase(&format!("the applications are {stage:?}"));
        self.applications.region = self.region(self.contact(self.cluster.first));
        self.applications.stage = stage;
        self.demand(|it| it.applications.missing());
    }

    /// Follows the advice until nothing is missing.
    fn recover(&mut self) {
        let mut errors = BTreeSet::<String>::new();
        for round in 0..ROUND_COUNT {
            // That advice is a last resort, so the other advice gets two rounds first.
            if round >= 2 && errors.iter().any(|it| it.contains("like lost machines")) {
                self.replace_stranded_standbys();
            }
            errors.clear();
            for tool in self.operator.unfinished.clone() {
                errors.extend(self.follow(tool, self.cluster.first));
            }
            for group in self.cluster.listed() {
                // The machine of a removed node joins as any new one. So does a superseded one whose disk is damaged.
                for place in self.machines(group) {
                    let node = self.node(place);
                    let is_stranger = (self.leader(group))
                        .is_some_and(|(_, it)| !it.raft().conf().contains(node.id));
                    if node.down == Down::Removed || (node.down == Down::Refused && is_stranger) {
                        errors.extend(self.follow(Tool::Join(place), group));
                    }
                }
                for advice in self.problems(group) {
                    for tool in self.heed(&advice, group) {
                        errors.extend(self.follow(tool, group));
                    }
                }
            }
            if self.wait_for(SETTLE_US, |it| it.missing_service().is_none()) || self.has_failed() {
                return;
            }
        }
        self.demand(|it| {
            Some(format!(
                "{}; the advised tools say {errors:?}",
                it.missing_service()?
            ))
        });
    }

    /// Replaces the standbys that an unfinished failover keeps from following their leader.
    fn replace_stranded_standbys(&mut self) {
        for group in self.cluster.listed() {
            let Some((_, leader)) = self.leader(group) else {
                continue;
            };
            let era = leader.raft().term().era();
            let stranded = Vec::from_iter(self.machines(group).filter(|at| {
                leader.group().is_standby(self.node(*at).id)
                    && (self.replica(*at)).is_none_or(|it| it.raft().term().era() > era)
            }));
            for place in stranded {
                self.phase(&format!("drops the data of {place:?}"));
                self.drop_data(place);
                let _ = self.run_tool(Tool::Join(place), None);
            }
        }
    }

    /// Runs a tool, and then those that its output names. Returns its error.
    fn follow(&mut self, tool: Tool, group: usize) -> Option<String> {
        let result = self.run_tool(tool, None);
        let (Ok(output) | Err(output)) = &result;
        for next in self
            .heed(output, group)
            .into_iter()
            .filter(|it| *it != tool)
        {
            let _ = self.run_tool(next, None);
        }
        result.err()
    }

    /// Returns each problem in the status of a group, with its advice and its command.
    fn problems(&mut self, group: usize) -> Vec<String> {
        let machines = self
            .machines(group)
            .filter(|it| self.node(*it).is_present());
        let seeds = Vec::from_iter(machines.map(|it| self.address(it)));
        let status = self
            .on_terminal(None, |it| Ok(Status::new(survey(&seeds, it)).to_json()))
            .unwrap_or_default();
        let line = |it: &serde_json::Value| {
            ["text", "advice", "command"]
                .map(|name| it[name].as_str().expect("a field of each problem"))
                .join(": ")
        };
        let lines = Vec::from_iter(
            status["problems"]
                .as_array()
                .into_iter()
                .flatten()
                .map(line),
        );
        for line in &lines {
            self.phase(&format!("reads at group {group}: {line}"));
        }
        lines
    }

    /// Does the work on machines that a text advises, and returns the tools that it names.
    fn heed(&mut self, advice: &str, group: usize) -> Vec<Tool> {
        let says = |words| advice.contains(words);
        let number_after = |words| {
            advice
                .split_once(words)?
                .1
                .split([' ', '`'])
                .next()?
                .parse::<u32>()
                .ok()
        };
        let with_role = |it: &Self, test: fn(RegionRole) -> bool| {
            Vec::from_iter(it.machines(group).filter(|at| {
                it.replica(*at)
                    .is_some_and(|it| test(it.group().region_role()))
            }))
        };
        let unfinished = Vec::from_iter(self.machines(group).filter(|at| {
            self.replica(*at).is_some_and(|it| {
                !it.group().is_superseded()
                    && it.raft().term().era() > it.raft().committed().term.era()
            })
        }));
        let mut tools = Vec::new();
        if says("quorate rejoin") {
            let superseded = with_role(self, |it| it == RegionRole::Superseded);
            tools.extend(
                superseded
                    .iter()
                    .chain(&unfinished)
                    .copied()
                    .map(Tool::Rejoin),
            );
        }
        if says("repeat the failover") {
            tools.extend(
                unfinished
                    .first()
                    .map(|it| Tool::Failover(self.region(*it))),
            );
        }
        if says("the failover of the shards is unfinished") {
            tools.extend((self.leader(group)).map(|(at, _)| Tool::Failover(self.region(at))));
        }
        if let Some(id) = number_after("quorate remove-node ") {
            tools.push(Tool::RemoveNode(group, NodeId(id.into())));
        }
        if says("quorate promote") {
            tools.extend(
                with_role(self, |it| it == RegionRole::Active)
                    .into_iter()
                    .map(Tool::Promote),
            );
        }
        if says("quorate finish-upgrade") || says("Finish the upgrade") {
            tools.push(Tool::FinishUpgrade);
        }
        if let Some(id) = number_after("quorate replace-node ").map(|it| NodeId(it.into())) {
            let node = self.world(group).node_of(id);
            tools.push(node.map_or(Tool::RemoveNode(group, id), |node| {
                Tool::Join(Place { group, node })
            }));
        }
        if let Some(number) = number_after("--replace ").map(ShardId) {
            tools.push(Tool::ReplaceShard(self.group_of(number), number));
        }
        if let Some(number) = number_after("shard ")
            .filter(|_| says("has been silent"))
            .map(ShardId)
        {
            // The manual replaces a shard whose nodes cannot be started.
            let heir = self.group_of(number);
            let is_new = self.cluster.groups[heir].stage != Stage::Listed(number);
            tools.extend(is_new.then_some(Tool::ReplaceShard(heir, number)));
        }
        if let Some(number) = number_after("shard ").filter(|_| says("add standbys with")) {
            let shard = self.group_of(ShardId(number));
            let machines = self.machines(shard);
            let unused = machines.filter(|it| self.node(*it).down == Down::NoMachine);
            tools.extend(unused.map(Tool::Join));
        }
        if says("Stop its nodes") {
            self.cluster.stop_group(group, "the status says so");
        }
        if says("Give standbys as much memory") {
            for place in with_role(self, |it| it == RegionRole::Standby) {
                self.cluster.groups[group].world.nodes[place.node].memory_bytes = Some(SPARE_BYTES);
            }
        }
        tools
    }

    /// Returns the group that is a shard, or is meant to become it. Starts one if there is none.
    fn group_of(&mut self, number: ShardId) -> usize {
        let stages = [Stage::Listed(number), Stage::Joining(Some(number))];
        let group = self
            .cluster
            .groups
            .iter()
            .rposition(|it| stages.contains(&it.stage));
        group.unwrap_or_else(|| self.start_heir(number))
    }

    /// Gives all machines enough memory, as the status advises for a full cluster.
    fn lift_limits(&mut self) {
        self.phase("adds memory");
        for node in self
            .cluster
            .groups
            .iter_mut()
            .flat_map(|it| &mut it.world.nodes)
        {
            node.memory_bytes = Some(SPARE_BYTES);
        }
        self.pass(SETTLE_US / 2);
        if let Err(error) = self.command(self.contact(self.cluster.first), "CONFIG SET maxmemory 0")
        {
            self.fail(
                PROPERTY,
                format!("the operator cannot lift maxmemory: {error}"),
            );
        }
    }

    /// Demands that each shard's archive restores its leader's state.
    fn demand_archives(&mut self) {
        for group in self.cluster.listed() {
            if self.world(group).archive.is_some() && !self.has_failed() {
                self.cluster.with_world(group, World::land_late_requests);
                self.demand(|it| {
                    it.world(group)
                        .restore_of_leader()
                        .is_none()
                        .then(|| format!("the archive of group {group} does not catch up"))
                });
                self.cluster.with_world(group, World::restore_leader);
            }
        }
    }

    fn missing_service(&self) -> Option<String> {
        self.cluster
            .listed()
            .into_iter()
            .find_map(|it| self.missing_member(it))
            .or_else(|| self.missing_slots())
    }

    /// Describes a group that does not tolerate the failures that its machines allow for.
    fn missing_member(&self, group: usize) -> Option<String> {
        let Some((at, leader)) = self.leader(group) else {
            return Some(format!("group {group} has no leader"));
        };
        let conf = leader.raft().conf();
        let mut strangers: BTreeSet<NodeId> = conf.members();
        for place in self
            .machines(group)
            .filter(|it| self.node(*it).down != Down::NoMachine)
        {
            let id = self.node(place).id;
            let fault = match self.replica(place) {
                _ if !strangers.remove(&id) => "is no member",
                None => "is down",
                Some(it) if it.group().region_role().is_stopped() => {
                    it.group().region_role().name()
                }
                Some(it) if !it.is_ready() => "is not ready",
                _ if self.region(place) == self.region(at) && !conf.is_voter(id) => "has no vote",
                _ if self.region(place) != self.region(at) && !leader.group().is_standby(id) => {
                    "is no standby"
                }
                _ => continue,
            };
            return Some(format!("{id} of group {group}: {fault}"));
        }
        strangers
            .first()
            .map(|id| format!("group {group} lists {id}, which has no machine"))
    }

    /// Describes a closed shard, or slots that do not have exactly one owner.
    pub(super) fn missing_slots(&self) -> Option<String> {
        let (mut served, mut count) = (SlotSet::default(), 0);
        for group in self.groups() {
            let state = match (self.cluster.groups[group].stage, self.leader(group)) {
                (Stage::Spare, _) => continue,
                (Stage::Listed(_), Some((_, leader))) => leader.store().shards(),
                _ => {
                    return Some(format!(
                        "group {group} has not taken the place of its shard"
                    ));
                }
            };
            match state.standing() {
                _ if !state.is_sharded() => return None,
                Standing::Retired => continue,
                Standing::Open => served.extend(state.slots().ranges().iter().copied()),
                standing => return Some(format!("the shard of group {group} is {standing:?}")),
            }
            count += u32::from(state.slots().count());
        }
        (served.count() < SLOT_COUNT || count > SLOT_COUNT.into())
            .then(|| format!("the shards serve {} slots, {count} times", served.count()))
    }

    pub(super) fn missing_rest(&self) -> Option<String> {
        let rests = self.leader(self.cluster.first).is_some_and(|(_, it)| {
            let count = it.store().shards().roster().shards().count();
            !it.store().shards().is_sharded()
                || it
                    .gateway
                    .shards_overview()
                    .is_some_and(|it| it.is_resting && it.shards.len() == count)
        });
        (!rests).then(|| "the slots do not come to rest".to_owned())
    }
}
