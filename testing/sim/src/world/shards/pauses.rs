//! Tells the [judge of pauses](pauses) the causes that a run has for an error, and lets clients compete for keys
//! once it has none. No client learns that its keys were in several shards.

use buggify::Point;
use shards::Standing;

use crate::clients::dice::Dice;
use crate::history::{Operation, Outcome};
use crate::judges::Violation;
use crate::judges::evidence::{asked, told};
use crate::judges::shards::pauses::{self, Cause};
use crate::report::FaultClass;
use crate::world::node::Down;
use crate::world::shards::Cluster;
use crate::world::shards::clients::{Role, is_plain};
use crate::world::shards::group::{Group, Stage};
use crate::world::shards::phases::PATIENCE_US;

/// The faults that must cause no error by themselves.
const HARMLESS: [FaultClass; 5] = [
    FaultClass::Duplicate,
    FaultClass::ShardMessageDoubled,
    FaultClass::ShardAdded,
    FaultClass::ShardRemoved,
    FaultClass::ShardKept,
];

/// The time in which a healed cluster must recover. Late messages take up to 1.5 s.
pub(super) const RECOVERY_US: u64 = 2_500_000;

/// The time in which the nodes of a shard learn of a commit.
const NEWS_US: u64 = 500_000;

/// The errands that each client of the contest must begin, and the least time between two.
const ERRAND_COUNT: usize = 8;
const ERRAND_GAP_US: u64 = 30_000;

impl Cluster {
    /// Lets clients compete for keys after the healing. All go on until the slowest is done, so one that starves
    /// gets an error, which nothing explains.
    pub(super) fn hold_contest(&mut self, healed_us: u64) {
        if self.plan.crossing_percent == 0 || self.listed().len() < 2 || self.has_lasting_fault() {
            return;
        }
        // A late packet within a shard can repeat old news, such as that of a full disk.
        let worlds = self.groups.iter().map(|it| &it.world);
        let stale_us =
            worlds.map(|it| it.network.last_arrival_us() + 2 * it.swarm.election_timeout_max_us());
        self.run_until(stale_us.fold(healed_us + RECOVERY_US, u64::max));
        self.demand(Cluster::missing_quiet);
        if self.report.failure.is_some() {
            return;
        }
        self.phase("clients compete for keys");
        let is_rival = |it: &usize| {
            is_plain(*it) && matches!(self.clients[*it].role, Role::Worker | Role::Borrower)
        };
        let mut rivals = Vec::from_iter((0..self.clients.len()).filter(is_rival).map(|it| (it, 0)));
        // An older connection may not count as relayed.
        rivals.iter().for_each(|it| self.close(it.0));
        let (mut dice, until_us) = (Dice::new(self.now_us), self.now_us + PATIENCE_US);
        self.is_in_contest = true;
        while self.report.failure.is_none()
            && self.now_us < until_us
            && rivals.iter().any(|it| it.1 < ERRAND_COUNT)
        {
            for (client, count) in &mut rivals {
                if self.clients[*client].is_idle() {
                    self.compete(*client, &mut dice);
                    *count += 1;
                }
            }
            self.run_until(self.now_us + ERRAND_GAP_US);
        }
        self.demand(Cluster::missing_answers);
        self.demand_settling();
        self.is_in_contest = false;
        self.report.shards.contests += 1;
    }

    fn compete(&mut self, client: usize, dice: &mut Dice) {
        if dice.percent(10) {
            let group = dice.pick(&self.listed());
            return self.ask_group(client, group, "DBSIZE", dice);
        }
        let tag = dice.below(self.plan.tags.len() as u64) as usize;
        let requests = match dice.below(5) {
            0 => self.crossing_pipeline(tag, dice),
            count => (0..count.div_ceil(2))
                .map(|_| self.crossing_work(tag, dice))
                .collect(),
        };
        self.ask_owner(client, tag, requests, dice);
    }

    /// Notes the time, if a group is no full member. Call it before and after each change of its state.
    pub(super) fn note_outsider(&mut self, group: usize) {
        let state = self.owners.state(group);
        if state.standing() != Standing::Open
            || state.is_drained()
            || self.owners.store(group).state().common_version() == 0
        {
            self.groups[group].outside_us = self.now_us;
        }
    }

    /// Checks an operation that a node of the group `near` has relayed and answered.
    pub(super) fn check_pause(&self, near: usize, operation: &Operation) -> Result<(), Violation> {
        match &operation.outcome {
            Outcome::Unknown(error) | Outcome::Failed(error) => {
                pauses::check(error, &self.causes(near, operation.invoked_us, error))
            }
            Outcome::Open | Outcome::Done(_) => Ok(()),
        }
    }

    fn causes(&self, near: usize, invoked_us: u64, error: &str) -> Vec<Cause> {
        if self.is_in_contest {
            return Vec::new();
        }
        let worlds = || self.groups.iter().map(|it| &it.world);
        // Another shard may give up first, and the search for a reply takes up to half of the timeout.
        let has_waited =
            worlds().any(|it| self.now_us >= invoked_us + it.swarm.request_timeout_ms * 500);
        let is_harmful = |class: &FaultClass| !HARMLESS.contains(class) && self.has_struck(*class);
        let was_outside = |group: usize| invoked_us <= self.groups[group].outside_us + NEWS_US;
        let number = self.owners.state(near).number();
        let mut listed = self.owners.state(self.first).roster().shards();
        let is_listed = listed.any(|it| Some(it.0) == number);
        let named = error.split_once("node of shard ").map(|it| it.1);
        // A fault that is aimed at a move may fill a disk or take memory away.
        let is_struck = |class| self.has_struck(class) || self.has_struck(FaultClass::StruckInMove);
        let has_outage = FaultClass::ALL.iter().any(is_harmful) || !self.plan.points.is_empty();
        let all = [
            (Cause::Outage, has_outage),
            (Cause::LongWait, has_waited),
            (
                Cause::Outsider,
                near != 0 && (was_outside(near) || !is_listed),
            ),
            (Cause::FirstSplit, was_outside(0)),
            (
                Cause::RepliesGone,
                named.is_some_and(|named| !self.groups.iter().any(|it| has_all_replies(it, named))),
            ),
            (Cause::Snapshot, worlds().any(|it| it.report.installs > 0)),
            (
                Cause::Maxmemory,
                (self.limited_us).is_some_and(|it| invoked_us <= it + NEWS_US),
            ),
            (Cause::EarlierMaxmemory, self.limited_us.is_some()),
            (Cause::ShortMemory, is_struck(FaultClass::MemoryShort)),
            (
                Cause::FullDisk,
                is_struck(FaultClass::DiskFull)
                    || self.plan.points.contains(&Point::ForwardRefusedFull),
            ),
            (Cause::LostShard, self.has_lost_shard()),
            (Cause::ShortLoans, self.plan.has_short_loans),
        ];
        all.into_iter().filter(|it| it.1).map(|it| it.0).collect()
    }

    fn has_struck(&self, class: FaultClass) -> bool {
        let reports = self.groups.iter().map(|it| &it.world.report);
        reports
            .chain([&self.report])
            .any(|it| it.faults.of(class) > 0)
    }

    /// Returns true if a fault outlasts the healing: rare paths, clocks that differ, or a member that stays down.
    fn has_lasting_fault(&self) -> bool {
        let mut nodes = self
            .listed()
            .into_iter()
            .flat_map(|it| &self.groups[it].world.nodes);
        !self.plan.points.is_empty()
            || self.has_struck(FaultClass::ShardSkewed)
            || nodes.any(|it| it.down == Down::Refused)
    }
}

/// Checks that no reply of an operation refuses it for the places of its keys. Cluster clients use one slot.
pub(super) fn check_crossing(operation: &Operation) -> Result<(), Violation> {
    let text = told(&operation.outcome);
    let signs = [
        "CROSSSLOT",
        "ELSEWHERE",
        "sharded cluster cannot",
        "runs in parts",
    ];
    match signs.iter().any(|it| text.contains(it)) && operation.commands[0][0] != b"FLUSHALL" {
        false => Ok(()),
        true => Err(Violation {
            property: "any keys",
            detail: format!("{} got {text}", asked(&operation.commands)),
        }),
    }
}

/// Returns true if a group is the shard whose number begins `text`, and has a node that has applied every entry.
fn has_all_replies(group: &Group, text: &str) -> bool {
    let is_named = matches!(group.stage, Stage::Listed(it) if text.starts_with(&format!("{it} ")));
    let mut processes = group.world.nodes.iter().flat_map(|it| &it.process);
    is_named
        && group.world.report.installs == 0
        && processes.any(|it| it.replica.config().incarnation == 1)
}
