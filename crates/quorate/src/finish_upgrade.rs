//! `quorate finish-upgrade`: lets the feature level of all shards rise.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use server::config::value::Value as _;

use crate::{failure::Failure, outcome::Format, target::ClusterArguments};

/// The flags of `quorate finish-upgrade`.
#[derive(Debug, Args)]
#[command(
    after_help = "Every node of every shard must answer, and run the new release. Afterwards, no node can return to the old one."
)]
pub(crate) struct FinishArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Give up waiting for the level after this time.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = Duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(arguments: &FinishArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let outcome = procedures::finish_upgrade::run(arguments.timeout, &seeds, &login)?;
    arguments.format.print_outcome(outcome)
}
