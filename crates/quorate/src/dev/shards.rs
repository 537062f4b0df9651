//! Joins the shards of a development cluster.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use procedures::sharding::{Control, ask_view};

use super::{
    POLL, START_TIMEOUT,
    plan::{NodePlan, Plan},
};
use crate::failure::Failure;

/// Adds the new shards in order, and waits for their slots. Returns false after Ctrl-C.
pub(super) fn enrol(plan: &Plan, stop: &AtomicBool) -> Result<bool, Failure> {
    if !plan.is_sharded() {
        return Ok(true);
    }
    // Any one node may have been killed already.
    let first = plan.shards().take(1).flatten();
    let seeds = Vec::from_iter(first.map(|node| node.client.clone()));
    let mut control = Control::find(&seeds, &plan.login, false)?;
    for nodes in plan.shards().skip(1) {
        let started = Instant::now();
        let mut turns = nodes.iter().cycle();
        // A new cluster raises its feature level a moment after its first election.
        while let Some(Err(failure)) = turns.next().map(|node| add(&control, plan, node)) {
            if started.elapsed() > START_TIMEOUT {
                return Err(failure);
            }
            if pause(stop) {
                return Ok(false);
            }
        }
    }
    eprintln!("waiting for the slots to rest");
    let started = Instant::now();
    while !control.view()?.is_resting() {
        if started.elapsed() > START_TIMEOUT {
            eprintln!("the slots go on moving in the background");
            break;
        }
        if pause(stop) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Adds a node's shard, unless an earlier run has done so. The user may have removed it since.
fn add(control: &Control, plan: &Plan, node: &NodePlan) -> Result<(), Failure> {
    if !ask_view(&node.client, &plan.login)?.is_enrolled {
        control.change(&["ADD", &node.peer.to_string()])?;
    }
    Ok(())
}

/// Waits a moment. Returns true after Ctrl-C.
fn pause(stop: &AtomicBool) -> bool {
    std::thread::sleep(POLL);
    stop.swap(false, Ordering::Relaxed)
}
