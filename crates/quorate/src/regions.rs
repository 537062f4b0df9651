//! The flags of `quorate switchover`, `quorate failover` and `quorate rejoin`.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::Args;
use procedures::admin::Admin;
use procedures::regions::{failover, rejoin, switchover};
use server::config::{Address, value::Value as _};

use crate::{failure::Failure, login::read_password, outcome::Format, target::ClusterArguments};

#[derive(Debug, Args)]
#[command(
    after_help = "Both regions must run. The old voters become the standbys, and keep their clients."
)]
pub(crate) struct SwitchoverArguments {
    /// The region that gets the votes.
    region: String,
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Give up waiting for a leader in that region after this time.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = Duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Args)]
#[command(
    after_help = "--cluster must name a node of the region, and a majority of the region must run. Stop the clients of \
    the other region yourself: it takes writes until it reaches this one, and those are lost. With shards, \
    --cluster must name such a node of each shard."
)]
pub(crate) struct FailoverArguments {
    /// The region that goes on.
    region: String,
    /// Only say what a failover would keep now. The exit code is 0 if the standbys can take over.
    #[arg(long)]
    dry_run: bool,
    /// Accept the loss of the writes that have not reached the region.
    #[arg(long)]
    yes: bool,
    /// With shards, also accept that each shard loses its own last writes. The shards then resume from
    /// different points in time, which can tear a write across shards.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Give up waiting for the nodes after this time.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = Duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Args)]
#[command(
    after_help = "--cluster must name a node of the region that serves. Each node moves its data into the folder \
    superseded-ID of its data directory, restarts itself under a new id, and copies all data again."
)]
pub(crate) struct RejoinArguments {
    /// The client addresses of superseded nodes, or of those that an unfinished failover has sealed.
    #[arg(required = true, value_name = "HOST:PORT")]
    nodes: Vec<Address>,
    /// Confirm that these nodes start over.
    #[arg(long, required = true)]
    yes: bool,
    /// File with the password that these nodes still have, if it has changed since the failover.
    #[arg(long, value_name = "FILE")]
    old_pass_file: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn switch_over(arguments: &SwitchoverArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let outcome = switchover::run(&arguments.region, arguments.timeout, &seeds, &login)?;
    arguments.format.print_outcome(outcome)
}

pub(crate) fn fail_over(arguments: &FailoverArguments) -> Result<ExitCode, Failure> {
    if !arguments.dry_run && !arguments.yes {
        return Err(Failure::usage(
            "a failover can lose acknowledged writes, so it needs --yes; --dry-run says what it would keep",
        ));
    }
    let (seeds, login) = arguments.cluster.resolve()?;
    let request = failover::Arguments {
        region: &arguments.region,
        dry_run: arguments.dry_run,
        accept_loss: arguments.accept_loss,
        timeout: arguments.timeout,
    };
    arguments
        .format
        .print_outcome(failover::run(&request, &seeds, &login)?)
}

pub(crate) fn rejoin(arguments: &RejoinArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let mut old_login = login.clone();
    if let Some(path) = &arguments.old_pass_file {
        old_login.set_password_line(read_password("--old-pass-file", path)?.as_bytes());
    }
    let outcome = rejoin::run(&arguments.nodes, &old_login, &mut Admin::new(seeds, &login))?;
    arguments.format.print_outcome(outcome)
}
