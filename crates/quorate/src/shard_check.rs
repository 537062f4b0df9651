//! `quorate shard-check`: lists the live commands that would cross shards, or stop working with them.
//!
//! | module | job |
//! |---|---|
//! | `watch` | runs MONITOR on every node |
//! | `judge` | puts one node's lines together, and applies the rules of [`kv::routing`] |
//! | `burst` | finds the long pipelines among those lines |
//! | `example` | describes a command without values or secrets |
//! | `verdict` | names the fates of a command, each with its remedy |
//! | `report` | counts the findings, and prints them |

mod burst;
mod example;
mod judge;
mod report;
mod verdict;
mod watch;

use std::{
    process::ExitCode,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use clap::Args;
use server::config::{Address, value::Value};
use signal_hook::consts::{SIGINT, SIGTERM};

use self::watch::Nodes;
use crate::{failure::Failure, login::Login, outcome::Format, target::ClusterArguments};

/// The length of the check before the first `add-shard`.
const SHORT_CHECK: Duration = Duration::from_secs(3);

/// The flags of `quorate shard-check`.
#[derive(Debug, Args)]
#[command(
    after_help = "It runs MONITOR on every node, which slows a busy cluster. Ctrl-C prints the result \
                  so far. The exit code is 0 if no command would be refused, and 1 if \
                  one would or a node was not watched all the time. Commands that would cross shards \
                  do not change it."
)]
pub(crate) struct ShardCheckArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Watch for this time. Cover your rare jobs too.
    #[arg(long = "for", value_name = "DURATION", default_value = "60s", value_parser = Duration::parse)]
    duration: Duration,
    #[command(flatten)]
    format: Format,
}

/// Watches a cluster, and prints the findings.
pub(crate) fn run(arguments: &ShardCheckArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let nodes = Nodes::find(&seeds, &login)?.ok_or_else(|| {
        Failure::usage(
            "this cluster is sharded already; `quorate status` shows the operations across shards, and \
             `quorate cli info errorstats` counts what a node refuses",
        )
    })?;
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))
            .map_err(|error| Failure::running(format!("cannot handle signals: {error}")))?;
    }
    let report = nodes.watch(arguments.duration, &stop)?;
    _ = arguments.format.print(report.to_text(), report.to_json())?;
    let is_good = report.is_fit() && report.is_complete();
    Ok(ExitCode::from(u8::from(!is_good)))
}

/// Watches an unsharded cluster for a moment, and fails if shards would break one of its clients.
pub(crate) fn refuse_if_unfit(seeds: &[Address], login: &Login) -> Result<(), Failure> {
    let Some(nodes) = Nodes::find(seeds, login)? else {
        return Ok(());
    };
    let report = nodes.watch(SHORT_CHECK, &AtomicBool::new(false));
    let report = report.map_err(|failure| {
        let reason = failure.into_line();
        Failure::usage(format!(
            "{reason}. --force skips this check. Nothing was changed"
        ))
    })?;
    if report.is_fit() {
        if let Some(share) = report.crossing_share() {
            eprintln!("quorate: {share}; `quorate shard-check` lists them, each with a remedy");
        }
        return Ok(());
    }
    eprintln!("{}", report.to_text());
    Err(Failure::usage(
        "clients send commands that a sharded cluster refuses; change them and confirm it with \
         `quorate shard-check`, or add --force. Nothing was changed",
    ))
}
