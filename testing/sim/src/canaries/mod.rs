//! Tests the judges: runs seed after seed with each canary until a run fails.
//!
//! A canary counts as caught by a seed if the run fails with it and does not fail without it. How
//! many seeds that takes is measured from several starts, far from each other, because one start
//! may be lucky; the report gives the first and the median. A canary that no seed of the first
//! start catches is not tried from the others.

pub mod focus;
pub mod properties;
pub mod scenarios;
pub mod table;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use buggify::Canary;

use crate::canaries::focus::Focus;
use crate::judges::Violation;
use crate::profile::Profile;
use crate::report::{RunOptions, RunReport};
use crate::runner;
use crate::world::condition;

/// The distance between starts. It exceeds the number of seeds tried from each.
const START_DISTANCE: u64 = 1_000_000;

/// The maximum number of runs per canary and start.
pub const SEEDS_MAX: u64 = 2_000;

/// The number of independent searches per canary.
pub const STARTS: usize = 5;

/// The maximum number of runs per canary in [`Plan::quick`].
const QUICK_SEEDS_MAX: u64 = 200;

/// The options of a search for canaries.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The canaries to test.
    pub canaries: Vec<Canary>,
    /// The number of starts.
    pub starts: usize,
    /// The first seed of the first start.
    pub first_seed: u64,
    /// At most this many seeds from each start.
    pub seeds_max: u64,
    /// Runs only the seeds that suit each canary's [`Focus`], and counts only the property that
    /// must [catch](properties) it. The profile `all` always does.
    pub is_focused: bool,
    /// The number of parallel runs.
    pub jobs: usize,
    /// The options of each run. The seed and the canary are ignored.
    pub template: RunOptions,
}

impl Plan {
    /// Tests every canary that the world can expose, with enough starts for a median.
    pub fn full(jobs: usize, template: RunOptions) -> Plan {
        let is_sought = |canary: &&Canary| !table::WITHOUT_WORLD.contains(canary);
        Plan {
            canaries: Canary::ALL.iter().filter(is_sought).copied().collect(),
            starts: STARTS,
            first_seed: 1,
            seeds_max: SEEDS_MAX,
            is_focused: false,
            jobs,
            template,
        }
    }

    /// Tests all but the slow canaries from one start, with short and focused runs.
    pub fn quick(jobs: usize, template: RunOptions) -> Plan {
        let mut plan = Plan {
            starts: 1,
            seeds_max: QUICK_SEEDS_MAX,
            // Other profiles may never meet the conditions.
            is_focused: template.profile == Profile::Default,
            ..Plan::full(jobs, template)
        };
        plan.canaries.retain(|canary| !table::SLOW.contains(canary));
        plan
    }
}

/// A canary that was looked for.
#[derive(Clone, Debug)]
pub struct Sought {
    /// The canary.
    pub canary: Canary,
    /// The result from each start, in order.
    pub hunts: Vec<Hunt>,
}

/// The result of testing a canary from one start.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// Seeds that were run with the canary.
    pub seeds: u64,
    /// The catch, if there was one.
    pub catch: Option<Catch>,
    /// Seeds that fail without the canary as well, and hence were not counted as a catch.
    pub failing_anyway: Vec<u64>,
    /// Simulated time of all its runs.
    pub simulated_us: u64,
    /// Time that its runs took.
    pub busy: Duration,
}

/// A run that detected the canary.
#[derive(Clone, Debug)]
pub struct Catch {
    /// Its seed.
    pub seed: u64,
    /// The duration that repeats the run.
    pub duration_us: u64,
    /// The violation found.
    pub violation: Violation,
    /// When, in simulated time.
    pub at_us: u64,
}

impl Sought {
    /// Returns true if it was caught from every start.
    pub fn is_caught(&self) -> bool {
        !self.hunts.is_empty() && self.hunts.iter().all(|hunt| hunt.catch.is_some())
    }

    /// Seeds needed from the first start.
    pub fn first(&self) -> Option<u64> {
        let hunt = self.hunts.first()?;
        hunt.catch.as_ref().map(|_| hunt.seeds)
    }

    /// The median of the seeds needed; `None` if half of the starts or more did not catch it.
    pub fn median(&self) -> Option<u64> {
        let mut needed: Vec<u64> = self
            .hunts
            .iter()
            .map(|hunt| hunt.catch.as_ref().map_or(u64::MAX, |_| hunt.seeds))
            .collect();
        needed.sort_unstable();
        let median = *needed.get(needed.len().checked_sub(1)? / 2)?;
        (median != u64::MAX).then_some(median)
    }
}

/// Looks for the canaries of a plan. `run` makes one run; no run starts once `stop` is true. `tell`
/// hears of each hunt as it ends.
pub fn run<F>(
    plan: &Plan,
    run: &F,
    stop: &AtomicBool,
    tell: &mut dyn FnMut(Canary, usize, &Hunt),
) -> Vec<Sought>
where
    F: Fn(&RunOptions) -> RunReport + Sync,
{
    let mut sought: Vec<Sought> = plan
        .canaries
        .iter()
        .map(|&canary| Sought {
            canary,
            hunts: Vec::new(),
        })
        .collect();
    // Run every canary's first start first, because those results matter most.
    let firsts = (0..sought.len()).map(|place| (place, 0));
    let queue = Mutex::new(firsts.collect::<VecDeque<_>>());
    let work = |done: Sender<(usize, usize, Hunt)>| {
        while !stop.load(Ordering::Relaxed) {
            let Some((place, start)) = lock(&queue).pop_front() else {
                return;
            };
            let hunt = hunt(plan, run, stop, plan.canaries[place], start);
            if hunt.catch.is_some() && start + 1 < plan.starts {
                lock(&queue).push_back((place, start + 1));
            }
            if done.send((place, start, hunt)).is_err() {
                return;
            }
        }
    };
    thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        for _ in 0..plan.jobs.max(1) {
            let sender = sender.clone();
            scope.spawn(|| work(sender));
        }
        drop(sender);
        for (place, start, hunt) in receiver {
            tell(sought[place].canary, start, &hunt);
            sought[place].hunts.push(hunt);
        }
    });
    sought
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Looks for a canary from one start.
fn hunt<F>(plan: &Plan, run: &F, stop: &AtomicBool, canary: Canary, start: usize) -> Hunt
where
    F: Fn(&RunOptions) -> RunReport + Sync,
{
    let began = Instant::now();
    let first_seed = plan.first_seed + start as u64 * START_DISTANCE;
    let mut hunt = Hunt {
        seeds: 0,
        catch: None,
        failing_anyway: Vec::new(),
        simulated_us: 0,
        busy: Duration::ZERO,
    };
    // Few deployments suit a mistake, and each takes long.
    let (focus, expected) =
        if plan.is_focused || profile_for(canary).is_some_and(Profile::is_deployment) {
            (Focus::of(canary), properties::catching(canary))
        } else {
            (Focus::NONE, None)
        };
    let template = template_for(canary, &plan.template);
    let duration_us = focus.duration_us.min(template.duration_us);
    let is_suitable = |seed: &u64| condition::all_hold(focus.conditions, *seed, template.profile);
    for seed in (first_seed..=u64::MAX).filter(is_suitable) {
        if hunt.seeds == plan.seeds_max || stop.load(Ordering::Relaxed) {
            break;
        }
        hunt.seeds += 1;
        let mut options = RunOptions {
            seed,
            canary: Some(canary),
            duration_us,
            ..template.clone()
        };
        let report = runner::guarded(run, &options);
        hunt.simulated_us += report.simulated_us;
        let Some(failure) = report.failure else {
            continue;
        };
        if expected.is_some_and(|it| it != failure.violation.property) {
            continue;
        }
        // The control run needs faults only up to the time of the failure. A panic of the simulator
        // has no time.
        if failure.at_us > 0 {
            options.duration_us = duration_us.min(failure.at_us);
        }
        options.canary = None;
        if runner::guarded(run, &options).failure.is_some() {
            hunt.failing_anyway.push(seed);
            continue;
        }
        hunt.catch = Some(Catch {
            seed,
            duration_us,
            violation: failure.violation,
            at_us: failure.at_us,
        });
        break;
    }
    hunt.busy = began.elapsed();
    hunt
}

/// Returns the options of the runs for a canary.
fn template_for(canary: Canary, template: &RunOptions) -> RunOptions {
    match profile_for(canary) {
        Some(profile) => RunOptions {
            profile,
            duration_us: template.duration_us.min(profile.duration_us()),
            ..template.clone()
        },
        None => template.clone(),
    }
}

/// Returns the profile that a mistake of sharding, slowness, regions, deployments or sidecars needs.
fn profile_for(canary: Canary) -> Option<Profile> {
    match canary {
        Canary::LargeTransferResent
        | Canary::ChannelResendsWindow
        | Canary::LaneLeavesLargeBatch => Some(Profile::SlowShards),
        Canary::HungDiskLeads => Some(Profile::Slow),
        _ if matches!(canary.row(), 93 | 94) => Some(Profile::Slow),
        Canary::MoveFinishesEarly => Some(Profile::All),
        _ if canary.row() == 104 => Some(Profile::All),
        _ if canary.row() == 105 => Some(Profile::Sidecars),
        Canary::DemotionEndsBound => Some(Profile::Switchover),
        _ if canary.row() == 102 => Some(Profile::Failover),
        _ if canary.row() == 101 => None,
        _ => canary.needs_shards().then_some(Profile::Shards),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Failure;

    fn plan() -> Plan {
        Plan {
            canaries: Canary::ALL[..3].to_vec(),
            seeds_max: 50,
            ..Plan::full(2, RunOptions::new(0, Profile::Default))
        }
    }

    fn report(options: &RunOptions, fails: bool) -> RunReport {
        let failure = Failure {
            violation: Violation {
                property: "made_up",
                detail: String::new(),
            },
            step: 1,
            at_us: 2,
            nodes: Vec::new(),
        };
        RunReport {
            seed: options.seed,
            simulated_us: 10,
            failure: fails.then_some(failure),
            ..RunReport::default()
        }
    }

    fn seek(run: impl Fn(&RunOptions) -> RunReport + Sync) -> Vec<Sought> {
        super::run(&plan(), &run, &AtomicBool::new(false), &mut |_, _, _| {})
    }

    #[test]
    fn seeds_are_counted_from_every_start() {
        let sought = seek(|options| {
            let nth = options.seed % START_DISTANCE;
            let start = options.seed / START_DISTANCE;
            report(options, options.canary.is_some() && nth == 10 - start)
        });
        assert_eq!(sought.len(), 3);
        for canary in &sought {
            assert!(canary.is_caught());
            assert_eq!((canary.first(), canary.median()), (Some(10), Some(8)));
            assert_eq!(canary.hunts[1].simulated_us, 90);
        }
    }

    #[test]
    fn what_is_never_noticed_is_looked_for_from_one_start_only() {
        let missed = Canary::ALL[1];
        let sought = seek(|options| {
            let is_noticed = options.canary.is_some_and(|canary| canary != missed);
            report(options, is_noticed)
        });
        let caught: Vec<bool> = sought.iter().map(Sought::is_caught).collect();
        assert_eq!(caught, [true, false, true]);
        assert_eq!((sought[1].hunts.len(), sought[1].hunts[0].seeds), (1, 50));
        assert_eq!((sought[1].first(), sought[1].median()), (None, None));
    }

    #[test]
    fn the_quick_form_counts_only_the_expected_judge() {
        let plan = Plan {
            canaries: vec![Canary::WipedNodeTakenBack],
            seeds_max: 2,
            ..Plan::quick(1, RunOptions::new(0, Profile::Default))
        };
        let fails = |options: &RunOptions| report(options, options.canary.is_some());
        let sought = run(&plan, &fails, &AtomicBool::new(false), &mut |_, _, _| {});
        assert_eq!(
            (sought[0].is_caught(), sought[0].hunts[0].seeds),
            (false, 2)
        );
    }

    #[test]
    fn a_canary_without_random_runs_has_a_scenario() {
        for canary in table::WITHOUT_WORLD {
            assert!(scenarios::ALL.iter().any(|it| it.canary == *canary));
        }
    }

    #[test]
    fn a_seed_that_fails_without_the_canary_is_no_catch() {
        let sought = seek(|options| report(options, options.seed % 10 == 3));
        assert!(sought.iter().all(|canary| !canary.is_caught()));
        assert_eq!(sought[0].hunts[0].failing_anyway, [3, 13, 23, 33, 43]);
    }
}
