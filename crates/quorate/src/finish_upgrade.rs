//! `quorate finish-upgrade`: lets the feature level of all shards rise.
//!
//! It changes only the running nodes. A restart holds the level again, ready for the next upgrade.

use std::{
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::json;
use server::{
    config::{Address, value::Value as _},
    status::{Absence, NodeInfo, Row, Status},
};

use crate::{
    client::Connection,
    failure::Failure,
    login::Login,
    outcome::Format,
    progress::Progress,
    status::{ask, survey},
    target::ClusterArguments,
};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);
const WAIT_INTERVAL: Duration = Duration::from_millis(50);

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

/// The nodes of one shard, with their client addresses.
type Shard = Vec<(Address, NodeInfo)>;

pub(crate) fn run(arguments: &FinishArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let unchanged = |reason| Failure::running(format!("{reason}; nothing was changed"));
    let shards = survey_shards(&seeds, &login).map_err(unchanged)?;
    let nodes = || shards.iter().flatten();
    let level = nodes()
        .map(|(_, it)| it.known_feature_level())
        .max()
        .unwrap_or(0);
    if let Some((address, _)) = nodes().find(|(_, it)| it.known_feature_level() < level) {
        return Err(unchanged(format!(
            "{address} still runs an older release, so upgrade it first"
        )));
    }
    let is_behind = |shard: &&Shard| shard.iter().any(|(_, it)| it.feature_level() < level);
    let (started, mut is_raised) = (Instant::now(), false);
    for shard in shards.iter().filter(is_behind) {
        let patience = arguments.timeout.saturating_sub(started.elapsed());
        let raised =
            release(shard, &login).and_then(|()| await_level(shard, level, &login, patience));
        raised.map_err(|reason| Failure::running(format!(
            "{reason}; the level may have risen or still rise, so see `quorate status`, and repeat this command"
        )))?;
        is_raised = true;
    }
    let text = match is_raised {
        true => format!("the cluster now runs at feature level {level}"),
        false => format!("the cluster already runs at feature level {level}"),
    };
    arguments
        .format
        .print(text, json!({"feature_level": level, "raised": is_raised}))
}

/// Returns all shards in the order of an upgrade, which ends with the first.
fn survey_shards(seeds: &[Address], login: &Login) -> Result<Vec<Shard>, String> {
    let (status, own) = answering(survey(seeds, login))?;
    let mut shards = vec![own];
    for (number, leader) in status.other_leaders() {
        let leader = leader
            .parse()
            .map_err(|_| format!("shard {number} has no known leader"))?;
        let other = answering(survey(&[leader], login));
        shards.push(
            other
                .map_err(|reason| format!("shard {number}: {reason}"))?
                .1,
        );
    }
    shards.sort_by_key(|it| std::cmp::Reverse(it.first().map(|(_, node)| node.shard_rank())));
    Ok(shards)
}

/// Fails unless a shard serves, and all its nodes answer.
fn answering(rows: Vec<Row>) -> Result<(Status, Shard), String> {
    let (mut nodes, status) = (Shard::new(), Status::new(rows.clone()));
    for row in &rows {
        match (&row.address, &row.node) {
            (_, Ok(node)) if node.region().is_some_and(|it| it.role.is_stopped()) => {}
            (_, Err(Absence::Unreachable(_))) if status.is_standby(row) => {}
            (Some(address), Ok(node)) => nodes.push((address.clone(), node.clone())),
            (Some(address), Err(Absence::Unwilling { wish, advice })) => {
                return Err(format!("{address} {wish}: {advice}"));
            }
            (address, _) => {
                let name = address
                    .as_ref()
                    .map_or("a member".into(), Address::to_string);
                return Err(format!(
                    "{name} does not answer, so start or remove that node first"
                ));
            }
        }
    }

    match status.is_healthy() {
        true => Ok((status, nodes)),
        false => Err(status.sentence()),
    }
}

/// Ends the hold on every node, because any of them may lead next.
fn release(shard: &Shard, login: &Login) -> Result<(), String> {
    for (address, node) in shard {
        for (setting, value) in node.level_holds() {
            let connection = Connection::open(address, login, NODE_TIMEOUT);
            let reply = connection
                .and_then(|mut it| it.call(&["CONFIG", "SET", setting, value], NODE_TIMEOUT));
            if let Some(error) = reply.map_err(|it| it.to_string())?.as_error() {
                return Err(format!(
                    "{address} refuses CONFIG SET: {}",
                    String::from_utf8_lossy(error)
                ));
            }
        }
    }
    Ok(())
}

fn await_level(shard: &Shard, level: u64, login: &Login, patience: Duration) -> Result<(), String> {
    let (started, mut progress) = (Instant::now(), Progress::new());
    for (address, _) in shard {
        while !ask(address, login, NODE_TIMEOUT).is_ok_and(|it| it.feature_level() >= level) {
            if started.elapsed() >= patience {
                return Err(format!(
                    "{address} has not reached feature level {level} in time"
                ));
            }
            progress.show(|| format!("waiting for feature level {level} at {address}"));
            thread::sleep(WAIT_INTERVAL);
        }
    }
    Ok(())
}
