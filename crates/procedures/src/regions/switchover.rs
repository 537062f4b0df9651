//! `quorate switchover`: checks all shards, and then moves the votes of each to a region.

use std::time::Duration;

use group::ChangeRefusal;
use management::{config::Address, status::Status};
use replica::{check_switchover, parse_report};
use serde_json::json;

use super::leader_of;
use super::nodes::Nodes;
use crate::console::{Console, Waiting};
use crate::outcome::{Failure, Outcome};
use crate::{admin::Admin, members::LEAVING, survey::survey};

const ELECTION_TIME: Duration = Duration::from_secs(10);

/// The time in which a standby that has caught up tells the leader that it is ready.
const READINESS_TIME: Duration = Duration::from_secs(3);

pub fn run(
    region: &str,
    timeout: Duration,
    seeds: &[Address],
    console: &dyn Console,
) -> Result<Outcome, Failure> {
    let status = await_leader(seeds, console, timeout)?;
    let mut shards = Vec::new();
    for (number, leader) in status.other_leaders() {
        let unknown = |_| {
            Failure::running(format!(
                "shard {number} has no known leader; nothing was changed"
            ))
        };
        shards.push(vec![leader.parse().map_err(unknown)?]);
    }
    shards.push(seeds.to_vec());
    let (count, mut is_changed) = (shards.len(), false);
    let mut admins = Vec::from_iter(shards.into_iter().map(|it| Admin::new(it, console)));
    let mut tolerated = usize::MAX;
    for admin in &mut admins {
        admin.limit_patience(timeout);
        let spare = check(admin, region, timeout).map_err(|failure| match count {
            1 => failure,
            _ => Failure::Running(format!("in the shard of {}, {failure}", admin.seed())),
        })?;
        tolerated = tolerated.min(spare);
    }
    for (done, mut admin) in admins.into_iter().enumerate() {
        is_changed |= switch_over(&mut admin, region, timeout).map_err(|failure| match count {
            1 => failure,
            _ => Failure::Running(format!(
                "{done} of {count} shards are in {region}, so repeat this command; in the shard of {}, {}",
                admin.seed(),
                failure
            )),
        })?;
    }
    let text = match is_changed {
        true => format!(
            "{region} now has the votes, and tolerates the failure of {tolerated} of its nodes; send your clients there"
        ),
        false => format!("{region} already has the votes"),
    };
    Ok(Outcome::new(
        text,
        json!({"region": region, "changed": is_changed, "failures_tolerated": tolerated}),
    ))
}

fn await_leader(
    seeds: &[Address],
    console: &dyn Console,
    patience: Duration,
) -> Result<Status, Failure> {
    let mut waiting = Waiting::new(console, patience.min(ELECTION_TIME));
    loop {
        let rows = survey(seeds, console);
        let is_unanswered = rows.iter().all(|it| it.node.is_err());
        let status = Status::new(rows);
        // The request itself explains a wrong address or login.
        if status.is_healthy() || is_unanswered {
            return Ok(status);
        }
        if !waiting.pause("waiting for a leader") {
            return Err(Failure::running(format!(
                "{}; nothing was changed; if the region of the voters is lost, use `quorate failover`",
                status.sentence()
            )));
        }
    }
}

/// Succeeds if the region has a group's votes, or if both its nodes and their leader say that they can take them.
/// Returns the failures that the group then tolerates.
fn check(admin: &mut Admin, region: &str, patience: Duration) -> Result<usize, Failure> {
    // Its refusal explains a wrong login or a low feature level.
    admin.ask(&["QUORATE", "REGION", "STATE"], true)?;
    let mut waiting = Waiting::new(admin.console(), READINESS_TIME);
    loop {
        let leader = leader_of(admin)?;
        let is_in_region = |id: &u64| leader.region_of(*id) == Some(region);
        if leader.voters.iter().all(is_in_region) {
            let rows = survey(std::slice::from_ref(admin.seed()), admin.console());
            let [.., tolerated] = Status::new(rows).voter_counts();
            return Ok(tolerated);
        }
        let mut nodes = Nodes::new(admin.console(), patience);
        nodes.add_region(region, &leader, admin.seed());
        let is_due = |id: &&u64| {
            let stays = leader
                .members
                .get(id)
                .is_some_and(|it| it.intent != LEAVING);
            is_in_region(id)
                && stays
                && leader
                    .region()
                    .is_some_and(|it| !it.left_behind.contains(id))
        };
        let mut unready = leader.region().into_iter().flat_map(|it| &it.unready);
        let refusal = match (check_switchover(&mut nodes), unready.find(is_due)) {
            _ if !leader.members.keys().any(|id| is_due(&id)) => {
                ChangeRefusal::EmptyRegion(region.to_owned()).to_string()
            }
            (Err(fault), _) => format!("{fault}; nothing was changed"),
            (Ok(_), Some(id)) => ChangeRefusal::StandbyNotReady(*id).to_string(),
            (Ok(outlook), None) => return Ok(outlook.failures_tolerated),
        };
        if !waiting.pause("waiting for the standbys") {
            return Err(Failure::running(refusal.trim_start_matches("ERR ")));
        }
    }
}

/// Returns false if the group's leader was in the region already.
fn switch_over(admin: &mut Admin, region: &str, patience: Duration) -> Result<bool, Failure> {
    let (mut waiting, mut is_changed) = (Waiting::new(admin.console(), patience), false);
    loop {
        admin.limit_patience(
            patience
                .saturating_sub(waiting.elapsed())
                .max(Duration::from_secs(1)),
        );
        // A new leader may lack the change, so each one is asked for it.
        let reply = match admin.ask(&["QUORATE", "REGION", "SWITCHOVER", region], true) {
            Ok(reply) => reply,
            Err(Failure::Running(reason))
                if matches!(
                    ChangeRefusal::recognize(&format!("ERR {reason}")),
                    Some(ChangeRefusal::StandbyNotReady(_))
                ) && waiting.elapsed() < READINESS_TIME
                    && waiting.pause("waiting for the standbys") =>
            {
                continue;
            }
            Err(failure) if is_changed => {
                return Err(Failure::running(format!(
                    "the switchover has begun, but: {}; if the regions have lost each other, mend the link or use `quorate failover`",
                    failure
                )));
            }
            Err(failure) => return Err(failure),
        };
        let leader = parse_report(&reply).map_err(Failure::running)?;
        if leader.name == region && leader.voters.is_subset(&leader.nodes) {
            if leader.voters.len() < 3 && leader.voters.len() < leader.standbys.len() {
                admin.console().say(&format!(
                    "quorate: warning: {region} has fewer than three voters, so the loss of one stops the cluster: add or rejoin nodes there"));
            }
            return Ok(is_changed);
        }
        is_changed = true;
        if !waiting.pause("waiting for a leader in the new region") {
            return Err(Failure::running(format!(
                "no node of {region} leads yet, but the switchover may still end: see `quorate status`"
            )));
        }
    }
}
