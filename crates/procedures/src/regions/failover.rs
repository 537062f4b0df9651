//! `quorate failover`: finds the nodes of a region, and runs [`fail_over`] on them.

mod shards;

use std::time::Duration;

use management::config::Address;
use management::status::utc_text;
use replica::internal::{Failover, FailoverError, fail_over, rehearse_failover};
use serde_json::json;

use super::NODE_TIMEOUT;
use super::nodes::Nodes;
use crate::console::Console;
use crate::outcome::{Failure, Outcome};
use crate::survey;

/// The operator's request. Its fields are the flags of `quorate failover`.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    pub region: &'a str,
    pub dry_run: bool,
    pub accept_loss: bool,
    pub timeout: Duration,
}

pub fn run(
    arguments: &Arguments,
    seeds: &[Address],
    console: &dyn Console,
) -> Result<Outcome, Failure> {
    if let Some(shards) = shards::find(seeds, console) {
        return shards.fail_over(arguments, console);
    }
    let failover = take_over(arguments, seeds, console, arguments.dry_run)?;
    Ok(Outcome::new(
        text_of(arguments, failover, false),
        json_of(arguments, failover),
    ))
}

/// Fails one group over, or rehearses that.
fn take_over(
    arguments: &Arguments,
    seeds: &[Address],
    console: &dyn Console,
    is_rehearsal: bool,
) -> Result<Failover, Failure> {
    let mut nodes = Nodes::new(console, arguments.timeout);
    find_nodes(&mut nodes, arguments.region, seeds, console)?;
    let outcome = match is_rehearsal {
        true => rehearse_failover(&mut nodes),
        false => fail_over(&mut nodes),
    };
    outcome.map_err(|error| match error {
        FailoverError::Refused(reason) => Failure::running(format!("{reason}; nothing was changed")),
        FailoverError::Unfinished(reason) => Failure::running(format!(
            "{reason}; nodes may have stopped following, so repeat this command to finish the failover"
        )),
    })
}

fn json_of(arguments: &Arguments, failover: Failover) -> serde_json::Value {
    json!({
        "region": arguments.region,
        "changed": !arguments.dry_run && !failover.was_active && failover.old_leader.is_none(),
        "kept_index": failover.kept.map(|it| it.0),
        "kept_time_ms": failover.kept.map(|it| it.1),
        "failures_tolerated": failover.failures_tolerated,
        "old_leader": failover.old_leader,
    })
}

/// Adds the region's members. It asks nobody but the seeds, because the others may be lost.
fn find_nodes(
    nodes: &mut Nodes,
    region: &str,
    seeds: &[Address],
    console: &dyn Console,
) -> Result<(), Failure> {
    let mut problem = String::new();
    for seed in seeds {
        match survey::ask(seed, console, NODE_TIMEOUT) {
            Ok(node) if node.region_of(node.id) == Some(region) => {
                nodes.add_region(region, &node, seed)
            }
            Ok(node) if node.region().is_some_and(|it| it.configured == region) => {
                problem = format!(
                    "{seed} is still catching up, so name another node of {region} with --cluster"
                );
            }
            Ok(_) => {
                problem = format!(
                    "{seed} is not in the region {region}, so name one of its nodes with --cluster"
                )
            }
            Err(error) => problem = error.to_string(),
        }
    }
    match nodes.is_empty() {
        true => Err(Failure::running(format!("{problem}; nothing was changed"))),
        false => Ok(()),
    }
}

/// With `is_partial`, another shard has no old leader.
fn text_of(arguments: &Arguments, failover: Failover, is_partial: bool) -> String {
    if let Some(id) = failover.old_leader.filter(|_| !arguments.dry_run) {
        return format!(
            "Node {id} still leads, so its region keeps the votes until `quorate switchover`."
        );
    }
    let (state, keeps) = match (failover.was_active, arguments.dry_run) {
        (true, _) => ("already has the votes", "The last failover kept"),
        (false, true) => ("can take over", "It would keep"),
        (false, false) => ("has taken over", "It has kept"),
    };
    let (region, count) = (arguments.region, failover.failures_tolerated);
    let mut lines = vec![format!(
        "The region {region} {state}, and {count} more of its nodes may fail."
    )];
    lines.extend(failover.kept.map(|(index, time_ms)| {
        format!(
            "{keeps} the log up to entry {index}, of {}. Writes after this time may be lost.",
            utc_text(time_ms)
        )
    }));
    lines.extend(failover.old_leader.map(|id| match is_partial {
        true => format!("Node {id} still leads, so a failover would leave this shard where it is."),
        false => format!("Node {id} still leads, so a failover would be refused now."),
    }));
    if !failover.was_active && !arguments.dry_run {
        lines.push("If the other region is only cut off, it still takes writes: stop it or its clients now.".to_owned());
    }
    lines.join("\n")
}
