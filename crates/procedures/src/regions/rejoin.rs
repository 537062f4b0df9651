//! `quorate rejoin`: replaces superseded nodes, or those of an unfinished failover, with new members on the same machines.
//!
//! The tool asks for the new ids itself, so the nodes need no credentials.

use std::time::Duration;

use group::RegionRole;
use management::{config::Address, status::NodeInfo};
use replica::take_back;
use serde_json::json;
use wal::Charter;

use super::nodes::Nodes;
use super::{NODE_TIMEOUT, leader_of, step};
use crate::admin::{Admin, charter};
use crate::console::{Console, Waiting};
use crate::members::remove;
use crate::outcome::{Failure, Outcome};
use crate::survey;

/// The token of a join is this plus the old id, so a repetition gets the same new id.
const TOKEN_BASE: u64 = u64::from_be_bytes(*b"rejoin\0\0");

const KNOWS_LATER: &str = "knows a later failover than the nodes of --cluster";

const RESTART_TIME: Duration = Duration::from_secs(60);

/// Takes the nodes at `addresses` back. `old_console` logs in with the password that they still have.
pub fn run(
    addresses: &[Address],
    old_console: &dyn Console,
    admin: &mut Admin,
) -> Result<Outcome, Failure> {
    let leader = leader_of(admin)?;
    let mut nodes = Vec::new();
    for address in addresses {
        let unchanged = |reason: String| Failure::running(format!("{reason}; nothing was changed"));
        let node = look(address, old_console, admin).map_err(|reason| {
            match reason.contains("WRONGPASS") {
                true => unchanged(format!(
                    "{reason}; if the password has changed since the failover, add --old-pass-file"
                )),
                false => unchanged(reason),
            }
        })?;
        let is_due =
            must_rejoin(&node, &leader).map_err(|it| unchanged(format!("{address} {it}")))?;
        nodes.push((address, node, is_due));
    }
    for (address, node, _) in nodes.iter().filter(|it| it.2) {
        end_failover(address, node, &leader, old_console).map_err(|reason| {
            Failure::running(format!(
                "{address} cannot rejoin: {reason}; no node has rejoined"
            ))
        })?;
    }
    let (mut lines, mut list) = (Vec::new(), Vec::new());
    for (address, node, is_due) in nodes {
        let unfinished =
            |reason| format!("{address} has not rejoined: {reason}; repeat this command");
        let (old, mut new) = (node.id, node.id);
        if is_due {
            new = rejoin(admin, address, &node, &leader, old_console)
                .map_err(|it| Failure::Running(unfinished(it)))?;
            lines.push(format!(
                "{address} is now node {new}, and catches up; its old data is in superseded-{old}"
            ));
        } else {
            lines.push(format!("{address} already follows as node {new}"));
        }
        list.push(json!({"address": address.to_string(), "node": new, "changed": is_due}));
    }
    Ok(Outcome::new(lines.join("\n"), json!({"nodes": list})))
}

/// Asks a node that may have got the cluster's users by now.
fn look(address: &Address, old_console: &dyn Console, admin: &Admin) -> Result<NodeInfo, String> {
    let ask = |console| survey::ask(address, console, NODE_TIMEOUT).map_err(|it| it.to_string());
    ask(old_console).or_else(|reason| ask(admin.console()).or(Err(reason)))
}

/// Returns false if the node is a learner of this leader already.
fn must_rejoin(node: &NodeInfo, leader: &NodeInfo) -> Result<bool, &'static str> {
    let (Some(own), Some(leading)) = (node.region(), leader.region()) else {
        return Err("or the cluster has no region");
    };
    match own.role {
        _ if !node.shares_history(leader) => {
            Err("belongs to another cluster or shard: give --cluster a node of its own")
        }
        RegionRole::Superseded if leading.era < own.era => Err(KNOWS_LATER),
        _ if leading.era < own.committed_era() => Err(KNOWS_LATER),
        RegionRole::Superseded | RegionRole::Sealed => Ok(true),
        _ if leading.era < own.era => Ok(true),
        _ if leading.left_behind.contains(&node.id) => {
            Err("has not heard of the failover: restore its link to the other region first")
        }
        _ if leader.voters.contains(&node.id) => {
            Err("is a voter, and neither superseded nor sealed")
        }
        _ => Ok(false),
    }
}

/// Takes back the failover that has put a node into a later era than its leader's, if there is one.
fn end_failover(
    address: &Address,
    node: &NodeInfo,
    leader: &NodeInfo,
    old_console: &dyn Console,
) -> Result<(), String> {
    let regions = node.region().zip(leader.region());
    let Some((own, leading)) = regions.filter(|(own, leading)| own.era > leading.era) else {
        return Ok(());
    };
    let mut nodes = Nodes::new(old_console, RESTART_TIME);
    nodes.add_region(&own.name, node, address);
    nodes.add_members(&own.name, leader);
    let members = leader.members.keys().copied().collect();
    take_back(&mut nodes, node.id, leading.era, &members)
}

/// Returns the node's new id.
fn rejoin(
    admin: &mut Admin,
    address: &Address,
    node: &NodeInfo,
    leader: &NodeInfo,
    old_console: &dyn Console,
) -> Result<u64, Failure> {
    let members = admin.members()?;
    let recorded = members.find(node.id).map(|it| &it.peer_addr);
    let peer_addr = (node.region().and_then(|it| it.new_address.as_ref()))
        .or(recorded)
        .or(node.members.get(&node.id).map(|it| &it.peer_addr))
        .cloned()
        .unwrap_or_default();
    let (token, level) = (TOKEN_BASE.wrapping_add(node.id), node.known_feature_level());
    let mut request = format!(
        "QUORATE JOIN {peer_addr} {token:x} LEVELS {} {level}",
        levels::OLDEST_SERVED
    );
    let region = node.region().map_or("", |it| &it.configured);
    let needs_vote = leader
        .region()
        .is_some_and(|it| it.active.as_deref() == Some(region));
    match members.find(node.id) {
        // A leader of release 0.6.0 gives the replacement of a learner no vote.
        Some(old) if needs_vote && !old.is_voter => drop(remove(admin, old.id, false)?),
        Some(old) => request += &format!(" REPLACE {}", old.id),
        None if region.is_empty() => request += " LEARNER",
        None => {}
    }
    let reply = admin.ask(&Vec::from_iter(request.split(' ')), true)?;
    let place = charter::answered(&reply, Charter::default(), &peer_addr);
    let place = place.ok_or_else(|| Failure::running("the leader's reply is no id"))?;
    let others = place
        .members
        .iter()
        .filter(|(id, _)| ![node.id, place.node].contains(id));
    let others = String::from_iter(others.map(|(id, at)| format!(" {id} {at}")));
    // The node may restart before its reply has left.
    let told = step(
        address,
        old_console,
        &format!("REJOIN {} {token}{others}", place.node),
    );
    let mut waiting = Waiting::new(old_console, RESTART_TIME);
    while !look(address, old_console, admin).is_ok_and(|it| it.id == place.node) {
        if !waiting.pause(&format!("waiting for the restart of {address}")) {
            return Err(Failure::running(
                told.err()
                    .unwrap_or("it has not restarted, so read its log".to_owned()),
            ));
        }
    }
    Ok(place.node)
}
