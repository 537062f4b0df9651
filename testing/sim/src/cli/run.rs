//! `run`: many seeds.

use std::io::{IsTerminal, stderr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use buggify::Canary;
use clap::Args;
use clap::value_parser;
use signal_hook::consts::SIGINT;
use signal_hook::flag;
use sim::features::Feature;
use sim::profile::Profile;
use sim::report::RunOptions;
use sim::runner::{self, News, Plan, Summary};
use sim::world::condition::Condition;

use crate::cli::{
    self, Exit, UsageError, commit_or_version, default_jobs, failing, files, replay_command, totals,
};

/// The default number of seeds.
const SEEDS_DEFAULT: u64 = 100;

/// If none of this many seeds has the wanted features, no seed has.
const SEEDS_SEARCHED: u64 = 200_000;

/// Runs seeds. It stops at the first that fails, shows why, shrinks it and writes a tape file. Ctrl-C
/// stops after the seeds that are running and prints the totals.
#[derive(Debug, Args)]
#[command(after_help = cli::EXIT_CODES)]
pub(crate) struct RunArguments {
    /// The first seed, or the only one without --seeds or --minutes [default: random].
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds [default: 100, or as many as fit into --minutes].
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Start no new seed after this many minutes.
    #[arg(long, value_parser = cli::minutes)]
    minutes: Option<Duration>,
    /// The number of parallel runs [default: one for each core].
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// The faults to inject; `profiles` lists the choices.
    #[arg(long, default_value = "default", value_parser = cli::profile)]
    profile: Profile,
    /// Skip the seeds that lack any of these features.
    #[arg(long, value_name = "FEATURE,...", value_delimiter = ',')]
    with: Vec<Feature>,
    /// Skip the seeds that draw any of these features.
    #[arg(
        long,
        value_name = "FEATURE,...",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    without: Vec<Feature>,
    /// Simulated seconds of each run [default: 120, or 30 for all, or 10 with shards].
    #[arg(long, value_name = "SECONDS", value_parser = cli::seconds_as_us)]
    duration: Option<u64>,
    /// A known mistake to switch on; `profiles --canaries` lists them. Needs testing/sim/mistakes/run.
    #[arg(long, value_name = "NAME", value_parser = cli::canary)]
    canary: Option<Canary>,
    /// Draw the seeds from this text, so that each commit has its own.
    #[arg(long, value_name = "COMMIT", conflicts_with = "seed")]
    from: Option<String>,
    /// Continue after a failing seed. Each broken property is explained once.
    #[arg(long)]
    keep_going: bool,
    /// Exit with 0 instead of 3 if a check was inconclusive.
    #[arg(long)]
    allow_inconclusive: bool,
    /// The percentage of seeds that run twice, to check determinism.
    #[arg(long, value_name = "PERCENT", default_value_t = 1, value_parser = value_parser!(u64).range(0..=100))]
    twice: u64,
    /// The time limit for shrinking a failing run; 0 turns shrinking off.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    shrink: u64,
    /// Write a trace of the first failing seed, or of the first seed if none fails. A name that ends in .txt gets text.
    #[arg(long, value_name = "FILE.html")]
    trace: Option<PathBuf>,
    /// Write that seed's client requests and replies as JSON lines.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// With --profile all, write the table of the features that were at work together. A pair that could meet and did
    /// not makes the result inconclusive.
    #[arg(long, value_name = "FILE.md")]
    pairs: Option<PathBuf>,
}

pub(crate) fn run(arguments: &RunArguments) -> Result<Exit, UsageError> {
    if arguments.canary.is_some() {
        cli::require_canaries()?;
    }
    for path in [&arguments.trace, &arguments.history, &arguments.pairs]
        .into_iter()
        .flatten()
    {
        files::must_be_writable(path)?;
    }
    if arguments.pairs.is_some() && arguments.profile != Profile::All {
        return Err(UsageError("--pairs needs --profile all".to_owned()));
    }
    let mut plan = plan(arguments);
    let Some(first_seed) = plan.suitable_seeds(SEEDS_SEARCHED).next() else {
        return Err(UsageError(format!(
            "no seed of the profile {} has these features: name fewer, or use --profile all",
            arguments.profile.name()
        )));
    };
    plan.first_seed = first_seed;
    let stop = stop_flag()?;
    say!("{}", headline(arguments, &plan));
    let clear = if stderr().is_terminal() {
        "\r\x1b[K"
    } else {
        ""
    };
    let summary = runner::run_all(&plan, &cli::world, &stop, &mut |news| match news {
        News::Progress(so_far) if clear.is_empty() => {
            eprintln!("{}", totals::progress_line(so_far));
        }
        News::Progress(so_far) => eprint!("{clear}{}", totals::progress_line(so_far)),
        News::Failing(failing) => {
            eprint!("{clear}");
            let seed = failing.options.seed;
            say!("FAILING SEED {seed}: {}", failing.failure.violation);
        }
    });
    eprint!("{clear}");
    finish(arguments, &plan, &summary)
}

fn plan(arguments: &RunArguments) -> Plan {
    let first_seed = match (arguments.seed, &arguments.from) {
        (Some(seed), _) => seed,
        (None, Some(text)) => runner::base_of(text),
        (None, None) => runner::fresh_base(),
    };
    let seeds = match (arguments.seeds, arguments.minutes, arguments.seed) {
        (Some(seeds), ..) => Some(seeds),
        (None, Some(_), _) => None,
        (None, None, Some(_)) => Some(1),
        (None, None, None) => Some(SEEDS_DEFAULT),
    };
    let with = arguments.with.iter().copied().map(Condition::Has);
    Plan {
        first_seed,
        conditions: with
            .chain(arguments.without.iter().copied().map(Condition::Lacks))
            .collect(),
        seeds,
        limit: arguments.minutes,
        jobs: arguments.jobs.map_or_else(default_jobs, usize::from),
        twice_percent: arguments.twice,
        keep_going: arguments.keep_going,
        template: RunOptions {
            canary: arguments.canary,
            duration_us: (arguments.duration).unwrap_or(arguments.profile.duration_us()),
            ..RunOptions::new(0, arguments.profile)
        },
        tell_every: Duration::from_secs(if stderr().is_terminal() { 1 } else { 10 }),
    }
}

/// A flag that Ctrl-C sets. The second Ctrl-C ends the program at once.
pub(crate) fn stop_flag() -> Result<Arc<AtomicBool>, UsageError> {
    let stop = Arc::new(AtomicBool::new(false));
    flag::register_conditional_shutdown(SIGINT, 130, Arc::clone(&stop))
        .and_then(|_| flag::register(SIGINT, Arc::clone(&stop)))
        .map_err(|error| UsageError(format!("cannot listen for Ctrl-C: {error}")))?;
    Ok(stop)
}

fn headline(arguments: &RunArguments, plan: &Plan) -> String {
    let seeds = match plan.seeds {
        Some(1) => "seed".to_owned(),
        Some(seeds) => format!("{} seeds from", totals::count(seeds)),
        None => "seeds from".to_owned(),
    };
    let limit = plan.limit.map(totals::time);
    format!(
        "{seeds} {}{}, profile {}, {} s each, {} at once, commit {}",
        plan.first_seed,
        limit.map_or(String::new(), |limit| format!(", for {limit}")),
        arguments.profile.name(),
        plan.template.duration_us as f64 / 1e6,
        plan.jobs,
        commit_or_version()
    )
}

/// Explains what failed, writes the files, prints the totals.
fn finish(arguments: &RunArguments, plan: &Plan, summary: &Summary) -> Result<Exit, UsageError> {
    let mut explained = Vec::new();
    let mut shown = None;
    for seed in &summary.failing {
        let property = seed.failure.violation.property;
        if explained.contains(&property) {
            continue;
        }
        explained.push(property);
        say!("");
        let shrink_for = Duration::from_secs(arguments.shrink);
        let report = failing::explain(&seed.options, &seed.failure, shrink_for, plan.jobs)?;
        shown.get_or_insert((seed.options.clone(), report));
    }
    if arguments.trace.is_some() || arguments.history.is_some() {
        let (options, report) = shown.unwrap_or_else(|| {
            let options = RunOptions {
                seed: plan.first_seed,
                ..plan.template.clone()
            };
            let report = failing::with_trace(&options);
            (options, report)
        });
        let (trace, history) = (arguments.trace.as_deref(), arguments.history.as_deref());
        files::write_artifacts(&options, &report, trace, history)?;
    }
    say!("\n{}", totals::table(&summary.totals).trim_end());
    let pairs = &summary.totals.pairs;
    if let Some(path) = &arguments.pairs {
        say!("\n{}", pairs.table());
        files::write_text(path, &pairs_page(plan, summary))?;
    }
    if summary.is_interrupted {
        say!("stopped by Ctrl-C");
    }
    for failing in &summary.failing {
        say!(
            "FAILING SEED {}: {}: {}",
            failing.options.seed,
            failing.failure.violation.property,
            replay_command(&failing.options)
        );
    }
    let is_inconclusive =
        summary.totals.inconclusive > 0 || (arguments.pairs.is_some() && !pairs.is_complete());
    Ok(match (summary.failing.is_empty(), is_inconclusive) {
        (false, _) => Exit::Broke,
        (true, true) if !arguments.allow_inconclusive => Exit::Inconclusive,
        (true, _) => Exit::Fine,
    })
}

fn pairs_page(plan: &Plan, summary: &Summary) -> String {
    format!(
        "# Features at work together\n\n\
         Each cell counts the seeds in which two features had [an effect](src/features.rs) within one simulated second.\n\
         `run --profile all --pairs FILE` wrote this page from {} seeds, beginning with {}.\n\n{}",
        totals::count(summary.totals.seeds),
        plan.first_seed,
        summary.totals.pairs.table()
    )
}
