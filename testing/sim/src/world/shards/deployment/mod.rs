//! A cluster as people run it, with clients and an operator who runs the tools' own code. The profile selects its options.
//!
//! In the profile `all`, the seed draws each [`Feature`] and each fault independently, and the operator makes
//! mistakes. When the faults have ended, the advice of the status and the tools must lead back to full service.
//!
//! The judges of single steps and entries follow each shard until a failover seals one of its nodes. The judges of
//! [promises](crate::judges::promises) follow the whole run.
//!
//! | file | what |
//! |---|---|
//! | `setup` | the options of a run, and the first installation |
//! | `applications` | the work of the clients, and its judges |
//! | `sidecars` | sidecars and their own applications, which are all that the profile `sidecars` has |
//! | `operator` | procedures, and mistakes in them |
//! | `resharding` | the profiles `shards` and `many-shards`, in which slots never rest |
//! | `slowness` | the profile `slow-shards`: large values on links that stay narrow |
//! | `tools`, `terminal` | the tools, and the console that they run on |
//! | `outages` | faults that last until somebody mends them |
//! | `watch` | facts for the judges, and the features that are at work |
//! | `drills` | the judge of checks |
//! | `way_out` | the judge of advice, and the end of a run |

mod applications;
mod drills;
mod operator;
mod outages;
mod resharding;
mod setup;
mod sidecars;
mod slowness;
mod terminal;
mod tools;
mod watch;
mod way_out;

use buggify::Point;
use replica::Replica;

use self::applications::Applications;
use self::operator::Operator;
use self::outages::Outages;
use self::setup::Setup;
use self::sidecars::Sidecars;
use self::watch::Watch;
use super::Cluster;
use super::group::{Place, Stage};
use crate::clients::dice::Dice;
use crate::features::{Feature, Work};
use crate::judges::Violation;
use crate::profile::Profile;
use crate::report::{OPERATOR_PREFIX, RunOptions, RunReport};
use crate::tape::{Site, SiteKind};
use crate::world::node::Node;
use crate::world::{World, armed, tape_of};

pub(super) use self::setup::all_hold;

/// The interval at which the clients and the operator read their replies.
const POLL_US: u64 = 4_000;

/// The name of a region. It is empty in a run without regions.
type Region = &'static str;

struct Deployment<'a> {
    cluster: Cluster,
    setup: Setup,
    applications: Applications,
    sidecars: Sidecars,
    operator: Operator,
    outages: Outages,
    watch: Watch,
    work: Work,
    /// Names the points of `buggify` that must not fire from now on.
    silence: &'a dyn Fn(&[Point]),
}

pub(in crate::world) fn run(options: &RunOptions) -> RunReport {
    let mut tape = tape_of(options);
    let (setup, plan) = Setup::draw(options.profile, &mut tape);
    let points = plan.active_points();
    let mut cluster = None;
    let (outcome, decisions) = armed(options, &points, |silence| {
        let mut new = Cluster::new(options, plan, tape);
        let mut deployment = Deployment {
            applications: Applications::new(&setup, &mut new),
            cluster: new,
            operator: Operator::new(&setup),
            setup,
            sidecars: Sidecars::default(),
            outages: Outages::default(),
            watch: Watch::default(),
            work: Work::default(),
            silence,
        };
        if let Err(violation) = crate::world::caught(|| deployment.live()) {
            deployment.cluster.fail(violation);
        }
        deployment.cluster.report.pairs = deployment.work.pairs;
        cluster = Some(deployment.cluster);
    });
    outcome.expect("each panic of the run is caught above");
    cluster.expect("the run has ended").finish(decisions)
}

impl Deployment<'_> {
    fn live(&mut self) {
        match self.cluster.options.profile {
            Profile::SlowShards => self.live_slowly(),
            Profile::Shards | Profile::ManyShards => self.live_in_motion(),
            _ => self.live_with_applications(),
        }
    }

    fn live_with_applications(&mut self) {
        self.install();
        self.resume_faults();
        if self.cluster.options.profile == Profile::Sidecars {
            return self.live_with_sidecars();
        }
        self.operate_until(self.now_us() + self.cluster.options.duration_us);
        self.demand_way_out();
    }

    /// Lets time pass until a condition holds. Returns false if it does not in time, or if the run has failed.
    fn wait_for(&mut self, patience_us: u64, is_done: impl Fn(&Self) -> bool) -> bool {
        let until_us = self.now_us() + patience_us;
        while !self.has_failed() && self.now_us() < until_us && !is_done(self) {
            self.send_for_sidecars();
            self.cluster.run_until(self.now_us() + POLL_US);
            self.run_sidecars();
            self.watch();
            self.run_applications();
        }
        !self.has_failed() && is_done(self)
    }

    fn pass(&mut self, time_us: u64) {
        self.wait_for(time_us, |_| false);
    }

    /// Returns the details of one decision of the operator.
    fn dice(&mut self) -> Dice {
        Dice::new(
            self.cluster
                .tape
                .below(Site::new(SiteKind::Operator, 0), u64::MAX),
        )
    }

    fn phase(&mut self, text: &str) {
        if !self.has_failed() {
            self.cluster.phase(&format!("{OPERATOR_PREFIX}{text}"));
        }
    }

    fn fail(&mut self, property: &'static str, detail: String) {
        self.cluster.fail(Violation { property, detail });
    }

    fn has_failed(&self) -> bool {
        self.cluster.report.failure.is_some()
    }

    fn now_us(&self) -> u64 {
        self.cluster.now_us
    }

    fn has(&self, feature: Feature) -> bool {
        self.setup.features.has(feature)
    }

    /// Returns the groups that have not been stopped for good.
    fn groups(&self) -> Vec<usize> {
        let groups = 0..self.cluster.groups.len();
        groups
            .filter(|it| self.cluster.groups[*it].stage != Stage::Gone)
            .collect()
    }

    fn world(&self, group: usize) -> &World {
        &self.cluster.groups[group].world
    }

    fn machines(&self, group: usize) -> impl Iterator<Item = Place> + use<> {
        (0..self.world(group).nodes.len()).map(move |node| Place { group, node })
    }

    /// Returns the machines of all shards in one region.
    fn machines_in(&self, region: Region) -> Vec<Place> {
        let all = self
            .cluster
            .listed()
            .into_iter()
            .flat_map(|it| self.machines(it));
        all.filter(|it| self.region(*it) == region).collect()
    }

    fn node(&self, place: Place) -> &Node {
        &self.world(place.group).nodes[place.node]
    }

    fn replica(&self, place: Place) -> Option<&Replica> {
        Some(&self.node(place).process.as_ref()?.replica)
    }

    fn region(&self, place: Place) -> Region {
        self.world(place.group).swarm.region(place.node)
    }

    /// Returns the leader with the highest term.
    fn leader(&self, group: usize) -> Option<(Place, &Replica)> {
        let place = Place {
            group,
            node: self.world(group).office()?.1,
        };
        Some((place, self.replica(place)?))
    }
}

fn other(region: Region) -> Region {
    if region == "east" { "west" } else { "east" }
}
