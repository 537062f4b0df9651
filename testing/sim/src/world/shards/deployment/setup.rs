//! The options of a deployment, and its installation before the first fault.

use super::applications::{self, Stage as Load};
use super::tools::Tool;
use super::{Deployment, Place};
use crate::features::{Feature, Features};
use crate::profile::Profile;
use crate::report::FaultClass;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::condition::Condition;
use crate::world::memory::{MACHINE_RESERVE_BYTES, SPARE_BYTES};
use crate::world::shards::plan::Plan;
use crate::world::swarm::{Level, Swarm};

/// The first site of the options. Those below belong to the features.
const OPTIONS_SITE: usize = 32;

const POLICIES: [&str; 4] = [
    "volatile-lru",
    "volatile-lfu",
    "volatile-ttl",
    "volatile-random",
];

/// The highest chance of an outage or a mistake at each occasion.
const PERCENT_MAX: u64 = 40;

/// The time in which a new group elects its leader, and learns its members' regions.
pub(super) const FOUNDING_US: u64 = 2_000_000;

pub(super) struct Setup {
    pub(super) features: Features,
    pub(super) has_only_sidecars: bool,
    /// True if the operator only changes the shards, and waits for nothing. The workload then replaces the applications.
    pub(super) is_hurried: bool,
    /// True if a sidecar will sleep until its sessions have expired.
    pub(super) has_long_sleep: bool,
    pub(super) shard_count: usize,
    /// The machines of each shard in the east and in the west.
    pub(super) sizes: [usize; 2],
    /// The memory of each machine. With spilling or eviction, the sessions and the backlog exceed it.
    pub(super) memory_bytes: u64,
    policy: &'static str,
    /// True if that policy is `cache-policy`. The applications' database is then always among the caches.
    pub(super) has_caches: bool,
    snapshot_log_bytes: u64,
    unready_client_timeout_ms: u64,
    /// By fault class, the chance of an outage or a mistake at each occasion.
    percents: [u64; FaultClass::ALL.len()],
}

impl Setup {
    pub(super) fn draw(profile: Profile, tape: &mut Tape) -> (Setup, Plan) {
        let features = match profile {
            Profile::All => Features::draw(tape),
            Profile::Sidecars => Features::draw_for_sidecars(tape),
            // The plan has the features of the workload.
            _ => Features::default(),
        };
        let mut plan = Plan::draw(profile, tape);
        let mut site = OPTIONS_SITE;
        let mut pick = |choices: &[u64]| {
            site += 1;
            choices[tape.below(Site::new(SiteKind::Feature, site), choices.len() as u64) as usize]
        };
        let is_tight = features.has(Feature::Spilling) || features.has(Feature::Eviction);
        let room_bytes = pick(match is_tight {
            true => &[100 << 10, 140 << 10, 200 << 10],
            false => &[SPARE_BYTES, SPARE_BYTES, 260 << 10],
        });
        let mut setup = Setup {
            features,
            has_only_sidecars: profile == Profile::Sidecars,
            is_hurried: !profile.is_deployment(),
            has_long_sleep: false,
            unready_client_timeout_ms: 0,
            shard_count: pick(match features.has(Feature::Shards) {
                true => &[2, 2, 3],
                false => &[1],
            }) as usize,
            sizes: [
                pick(&[1, 3, 3]),
                pick(match features.has(Feature::Regions) {
                    true => &[1, 3, 3],
                    false => &[0],
                }),
            ]
            .map(|it| it as usize),
            memory_bytes: 3 * MACHINE_RESERVE_BYTES + room_bytes,
            policy: POLICIES[pick(&[0, 1, 2, 3]) as usize],
            has_caches: false,
            snapshot_log_bytes: pick(&[4 << 20, 1 << 20, 300 << 10]),
            percents: std::array::from_fn(|index| match FaultClass::ALL[index] {
                class if class.is_of_deployment() || class == FaultClass::ShardLost => {
                    pick(&[0, 0, 15, PERCENT_MAX])
                }
                _ => 0,
            }),
        };
        let archive = (
            pick(&[1_000, 300]),
            Some(pick(&[0, 8_000])).filter(|ms| *ms > 0),
        );
        setup.unready_client_timeout_ms = pick(&[0, 2_000, 1_000]);
        // The first `add-shard` then meets sessions that are at work.
        if features.has(Feature::Sidecars) && features.has(Feature::Moves) && pick(&[0, 1, 1]) == 1
        {
            setup.shard_count = 1;
        }
        if setup.has_only_sidecars {
            (setup.shard_count, setup.sizes) = (1, [pick(&[3, 3, 3, 5]) as usize, 0]);
            setup.has_long_sleep = pick(&[0, 0, 0, 0, 0, 1]) == 1 && !plan.has_group_faults;
            setup.memory_bytes = SPARE_BYTES;
            setup.snapshot_log_bytes = pick(&[4 << 20, 4 << 20, 15_000]);
        }
        setup.has_caches =
            features.has(Feature::Eviction) && !features.has(Feature::Held) && pick(&[0, 1]) == 1;
        setup.fit_plan(&mut plan, profile, archive);
        (setup, plan)
    }

    pub(super) fn percent(&self, class: FaultClass) -> u64 {
        self.percents[class as usize]
    }

    /// Returns the reply of `WAIT` that includes a majority of the standbys, whichever region votes.
    pub(super) fn copy_count(&self) -> Option<usize> {
        let [east, west] = self.sizes;
        (west > 0).then(|| east + west - 1 - (east.min(west) - 1) / 2)
    }

    fn fit_plan(&self, plan: &mut Plan, profile: Profile, archive: (u64, Option<u64>)) {
        match profile {
            Profile::Shards => {}
            Profile::ManyShards => plan.fit_many_shards(),
            Profile::SlowShards => plan.fit_slowness(),
            _ => {
                plan.archive = self.features.has(Feature::Archive).then_some(archive);
                plan.spills = self.features.has(Feature::Spilling);
                plan.fit_deployment();
            }
        }
    }

    fn fit(&self, swarm: &mut Swarm) {
        let [east, west] = self.sizes;
        (swarm.nodes, swarm.places, swarm.has_regions) = (east, east + west, west > 0);
        (swarm.memory_bytes, swarm.churns) = (Some(self.memory_bytes), false);
        swarm.lease_ms = 200 * u64::from(self.features.has(Feature::Leases));
        swarm.unready_client_timeout_us = self.unready_client_timeout_ms * 1_000;
        // The tools expect a node to answer within their own timeouts.
        swarm.request_timeout_ms = swarm.request_timeout_ms.max(3_000);
        (swarm.segment_bytes, swarm.chunk_bytes) = (256 << 10, 64 << 10);
        swarm.snapshot_log_bytes = (self.snapshot_log_bytes, self.snapshot_log_bytes);
        if let Some(archive) = &mut swarm.archive {
            archive.config.segment_bytes = 256 << 10;
            archive.config.log_bytes_max *= 32;
            archive.config.snapshot_log_bytes_min *= 100;
        }
        // The last restore names no timeline, so it must find only one cluster.
        swarm.rates[FaultClass::StoreShared as usize] = 0;
    }
}

/// Returns true if the run of this seed meets all conditions. Those that deployments lack never hold.
pub(in crate::world::shards) fn all_hold(
    conditions: &[Condition],
    seed: u64,
    profile: Profile,
) -> bool {
    let (setup, plan) = Setup::draw(profile, &mut Tape::new(seed));
    conditions.iter().all(|condition| match *condition {
        Condition::Has(feature) => setup.features.has(feature),
        Condition::Lacks(feature) => !setup.features.has(feature),
        Condition::Nodes(count) => setup.sizes[0] == count,
        Condition::Standbys(count) => setup.sizes[1] == count,
        Condition::With(FaultClass::Pause) => setup.has_long_sleep,
        Condition::With(class) => setup.percent(class) == PERCENT_MAX || plan.is_frequent(class),
        Condition::Without(class) => setup.percent(class) == 0 && plan.rate_ppm(class) == 0,
        Condition::CalmNodes => !plan.has_group_faults && plan.points.is_empty(),
        Condition::ShortLogs => setup.snapshot_log_bytes < 1 << 20,
        _ => false,
    })
}

impl Deployment<'_> {
    /// Sets the cluster up as the manual says, and starts the applications.
    pub(super) fn install(&mut self) {
        self.phase(&format!(
            "the features are: {}",
            self.setup.features.names().join(" ")
        ));
        self.end_passing_faults();
        for _ in 0..self.setup.shard_count {
            self.start_group();
        }
        self.pass(FOUNDING_US);
        for group in self.groups() {
            let addition = (group > 0).then_some(Tool::AddShard(group));
            for tool in self.joins(group).into_iter().chain(addition) {
                self.demand_whole(group);
                if let Err(error) = self.run_tool(tool, None) {
                    self.fail("setup", format!("{tool:?}: {error}"));
                }
            }
        }
        self.demand_installation();
        let policy = match self.setup.has_caches {
            true => format!(
                "CONFIG SET cache-databases 0 cache-policy {}",
                self.setup.policy
            ),
            false => format!("CONFIG SET maxmemory-policy {}", self.setup.policy),
        };
        let commands = applications::DEFINITIONS
            .into_iter()
            .chain([(Feature::Eviction, &*policy)]);
        for (feature, command) in commands {
            if self.has(feature)
                && let Err(error) = self.command(Place { group: 0, node: 0 }, command)
            {
                self.fail("setup", format!("{command}: {error}"));
            }
        }
        self.pass(FOUNDING_US);
        if self.has(Feature::Held) {
            self.set_level(Level::Held);
        }
        if self.has(Feature::Sidecars) {
            self.install_sidecars();
        }
        self.applications.stage = Load::Working;
    }

    /// Starts the first members of a new group.
    pub(super) fn start_group(&mut self) -> usize {
        let (setup, level) = (&self.setup, self.operator.level);
        let group = self.cluster.start_fitted_group(None, |swarm| {
            setup.fit(swarm);
            swarm.level = level;
        });
        self.cluster.groups[group].world.is_healing = self.cluster.is_healing;
        self.apply_outages();
        group
    }

    /// Returns the joins of a group's standbys.
    pub(super) fn joins(&self, group: usize) -> Vec<Tool> {
        let west = self.machines(group).skip(self.setup.sizes[0]);
        west.map(Tool::Join).collect()
    }

    /// Changes the setting for all later starts.
    pub(super) fn set_level(&mut self, level: Level) {
        self.operator.level = level;
        for group in &mut self.cluster.groups {
            group.world.swarm.level = level;
        }
    }
}
