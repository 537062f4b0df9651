//! `quorate finish-upgrade`: lets the feature level of all shards rise.
//!
//! It changes only the running nodes. A restart holds the level again, ready for the next upgrade.

use std::time::Duration;

use management::config::Address;
use management::status::{Absence, NodeInfo, Row, Status};
use serde_json::json;

use crate::console::{Console, Waiting};
use crate::outcome::{Failure, Outcome};
use crate::survey::{ask, survey};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The nodes of one shard, with their client addresses.
type Shard = Vec<(Address, NodeInfo)>;

pub fn run(
    timeout: Duration,
    seeds: &[Address],
    console: &dyn Console,
) -> Result<Outcome, Failure> {
    let unchanged = |reason| Failure::running(format!("{reason}; nothing was changed"));
    let shards = survey_shards(seeds, console).map_err(unchanged)?;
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
    // A shard copies the users only from its own level, so no other shard may rise before it has them.
    let mut behind = shards.iter().filter(is_behind).flatten();
    if let Some((address, _)) = behind.find(|it| shards.len() > 1 && lacks_users(&it.0, console)) {
        return Err(unchanged(format!(
            "{address} does not have the cluster's users yet, so repeat this command in a moment"
        )));
    }
    let (mut waiting, mut is_raised) = (Waiting::new(console, timeout), false);
    for shard in shards.iter().filter(is_behind) {
        let raised = release(shard, level, console)
            .and_then(|()| await_level(shard, level, console, &mut waiting));
        raised.map_err(|reason| Failure::running(format!(
            "{reason}; the level may have risen or still rise, so see `quorate status`, and repeat this command"
        )))?;
        is_raised = true;
    }
    let text = match is_raised {
        true => format!("the cluster now runs at feature level {level}"),
        false => format!("the cluster already runs at feature level {level}"),
    };
    Ok(Outcome::new(
        text,
        json!({"feature_level": level, "raised": is_raised}),
    ))
}

/// Returns all shards in the order of an upgrade, which ends with the first.
fn survey_shards(seeds: &[Address], console: &dyn Console) -> Result<Vec<Shard>, String> {
    let (status, own) = answering(survey(seeds, console))?;
    if let Some((address, _)) = own.iter().find(|(_, it)| it.awaits_enrolment()) {
        return Err(format!(
            "{address} belongs to a shard that takes the level of the cluster that adds it, so add it first"
        ));
    }
    let mut shards = vec![own];
    for (number, leader) in status.other_leaders() {
        let rows = leader
            .parse()
            .map(|it| survey(&[it], console))
            .unwrap_or_default();
        let is_unwilling = |row: &Row| matches!(row.node, Err(Absence::Unwilling { .. }));
        if !rows.iter().any(is_unwilling) && !Status::new(rows.clone()).is_healthy() {
            return Err(format!(
                "shard {number} does not serve, so start its nodes first, or replace it with \
                 `quorate add-shard PEER-HOST:PORT --replace {number}`"
            ));
        }
        let (_, nodes) = answering(rows).map_err(|reason| format!("shard {number}: {reason}"))?;
        shards.push(nodes);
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

/// Returns true for a new shard that refuses its settings, because it cannot check any login yet.
fn lacks_users(address: &Address, console: &dyn Console) -> bool {
    let reply = console.call(
        address,
        &["CONFIG", "GET", "feature-level-max"],
        NODE_TIMEOUT,
    );
    reply.is_ok_and(|it| {
        it.as_error()
            .is_some_and(|it| it == gateway::SHARD_LACKS_USERS.as_bytes())
    })
}

/// Ends the hold on every node, because any of them may lead next.
fn release(shard: &Shard, level: u64, console: &dyn Console) -> Result<(), String> {
    let level = level.to_string();
    for (address, node) in shard {
        let mut changes: Vec<(&str, &str)> = node.level_holds().collect();
        if changes.is_empty() && node.shard_rank() > 1 {
            // Without a limit of its own, the node would wait for the first shard.
            changes.push(("feature-level-max", &level));
        }
        for (setting, value) in changes {
            let reply = console.call(address, &["CONFIG", "SET", setting, value], NODE_TIMEOUT);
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

fn await_level(
    shard: &Shard,
    level: u64,
    console: &dyn Console,
    waiting: &mut Waiting,
) -> Result<(), String> {
    for (address, _) in shard {
        while !ask(address, console, NODE_TIMEOUT).is_ok_and(|it| it.feature_level() >= level) {
            if !waiting.pause(&format!("waiting for feature level {level} at {address}")) {
                return Err(format!(
                    "{address} has not reached feature level {level} in time"
                ));
            }
        }
    }
    Ok(())
}
