//! `quorate failover`: finds the nodes of a region, and runs [`fail_over`] on them.

mod shards;

use std::time::Duration;

use management::config::Address;
use management::status::utc_text;
use replica::{Failover, FailoverError, fail_over, rehearse_failover};
use serde_json::json;

use super::nodes::Nodes;
use super::{NODE_TIMEOUT, STEP_TIMEOUT};
use crate::console::Console;
use crate::outcome::{Failure, Outcome};
use crate::sharding::{View, await_view};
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
    let views = Vec::from_iter(
        seeds
            .iter()
            .map(|it| (it, await_view(it, console, STEP_TIMEOUT))),
    );
    if let Some(shards) = shards::find(&views, console) {
        return shards.fail_over(arguments, console);
    }
    let mut nodes = find_nodes(arguments, seeds, console)?;
    // Silence does not show that the cluster has no shards. A user who may not ask cannot reopen any either.
    let silence = |view: &Result<View, Failure>| {
        let problem = view.as_ref().err()?.to_string();
        (!problem.contains("NOPERM")).then_some(problem)
    };
    let problems: Option<Vec<String>> = views.iter().map(|it| silence(&it.1)).collect();
    if let Some(problems) = problems
        && !nodes.are_unsharded()
    {
        return Err(Failure::running(format!(
            "{}; repeat this command when a node of --cluster answers; nothing was changed",
            problems.join("; ")
        )));
    }
    let failover = take_over_nodes(&mut nodes, arguments.dry_run)?;
    if let Some((index, _)) = failover.kept
        && !arguments.dry_run
        && nodes.are_sharded_after(index)
    {
        return Err(Failure::running(
            "the region has taken over, but its log has made it a shard, which is still closed: repeat this command \
             with --accept-loss, and with a standby of each shard in --cluster",
        ));
    }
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
    take_over_nodes(&mut find_nodes(arguments, seeds, console)?, is_rehearsal)
}

fn take_over_nodes(nodes: &mut Nodes, is_rehearsal: bool) -> Result<Failover, Failure> {
    let outcome = match is_rehearsal {
        true => rehearse_failover(nodes),
        false => fail_over(nodes),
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

/// Returns the region's members. It asks nobody but the seeds, because the others may be lost.
fn find_nodes<'a>(
    arguments: &Arguments,
    seeds: &[Address],
    console: &'a dyn Console,
) -> Result<Nodes<'a>, Failure> {
    let (mut nodes, region) = (Nodes::new(console, arguments.timeout), arguments.region);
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
        false => Ok(nodes),
    }
}

/// With `is_partial`, another shard has no old leader.
fn text_of(arguments: &Arguments, failover: Failover, is_partial: bool) -> String {
    if let Some(id) = failover.old_leader
        && !arguments.dry_run
    {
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
