//! `canaries`: checks that the judges catch each known mistake.

use std::path::PathBuf;

use buggify::Canary;
use clap::{Args, value_parser};
use sim::canaries::{self, Plan, scenarios, table};
use sim::profile::Profile;
use sim::report::RunOptions;

use crate::cli::{self, Exit, UsageError, default_jobs, files, run};

/// Runs seeds with each canary (a known mistake) until a judge catches it, and prints the number of
/// seeds needed. Fails if a canary is missed. Start it with testing/sim/mistakes/run.
#[derive(Debug, Args)]
#[command(after_help = cli::EXIT_CODES)]
pub(crate) struct CanariesArguments {
    /// The canaries to test; `profiles --canaries` lists them [default: all].
    #[arg(value_name = "NAME", value_parser = cli::canary)]
    names: Vec<Canary>,
    /// Use one start, only suitable seeds and shorter runs, and skip the slow canaries.
    #[arg(long)]
    quick: bool,
    /// The number of independent searches for each canary [default: 5, or 1 with --quick].
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    starts: Option<u16>,
    /// The first seed of the first start [default: 1].
    #[arg(long)]
    seed: Option<u64>,
    /// The maximum number of seeds per start [default: 2000, or 200 with --quick].
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The number of parallel runs [default: one for each core].
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// The faults to inject; `profiles` lists the choices.
    #[arg(long, default_value = "default", value_parser = cli::profile)]
    profile: Profile,
    /// Simulated seconds of each run.
    #[arg(long, value_name = "SECONDS", default_value = "120", value_parser = cli::seconds_as_us)]
    duration: u64,
    /// Write the table as Markdown, too.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

pub(crate) fn run(arguments: &CanariesArguments) -> Result<Exit, UsageError> {
    cli::require_canaries()?;
    if let Some(path) = &arguments.markdown {
        files::must_be_writable(path)?;
    }
    let stop = run::stop_flag()?;
    let plan = plan(arguments);
    let scenarios_pass = run_scenarios(&arguments.names);
    let sought = canaries::run(&plan, &cli::world, &stop, &mut |canary, start, hunt| {
        eprintln!("{}", table::line(canary, start, hunt));
    });
    say!("{}", table::text(&sought).trim_end());
    if let Some(path) = &arguments.markdown {
        files::write_text(path, &table::markdown(&sought))?;
    }
    let is_caught = scenarios_pass && sought.iter().all(|canary| canary.is_caught());
    Ok(if is_caught { Exit::Fine } else { Exit::Broke })
}

/// Runs the scenarios of these canaries, or all scenarios. Returns true if they pass.
fn run_scenarios(names: &[Canary]) -> bool {
    let mut all_pass = true;
    for scenario in scenarios::ALL {
        if names.is_empty() || names.contains(&scenario.canary) {
            let (row, canary) = (scenario.canary.row(), scenario.canary.name());
            let failure = scenario.run().err().map(|error| format!("FAILED: {error}"));
            all_pass &= failure.is_none();
            let outcome = failure.as_deref().unwrap_or("ok");
            say!("{row:>3} {canary:<28} {}: {outcome}", scenario.name);
        }
    }
    all_pass
}

fn plan(arguments: &CanariesArguments) -> Plan {
    let template = RunOptions {
        duration_us: arguments.duration,
        ..RunOptions::new(0, arguments.profile)
    };
    let jobs = arguments.jobs.map_or_else(default_jobs, usize::from);
    let mut plan = match arguments.quick {
        true => Plan::quick(jobs, template),
        false => Plan::full(jobs, template),
    };
    if !arguments.names.is_empty() {
        plan.canaries.clone_from(&arguments.names);
        plan.canaries
            .retain(|canary| !table::WITHOUT_WORLD.contains(canary));
    }
    plan.starts = arguments.starts.map_or(plan.starts, usize::from);
    plan.first_seed = arguments.seed.unwrap_or(plan.first_seed);
    plan.seeds_max = arguments.seeds.unwrap_or(plan.seeds_max);
    plan
}
