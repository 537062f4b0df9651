//! The procedures for a standby region.

pub mod failover;
pub mod rejoin;
pub mod switchover;

mod nodes;

use std::collections::BTreeSet;
use std::time::Duration;

use gateway::RegionReport;
use management::{config::Address, status::NodeInfo};
use replica::parse_report;

use crate::console::{Console, Waiting};
use crate::{admin::Admin, outcome::Failure, survey};

const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// A node that catches up takes its `request-timeout` to say so.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);

/// The time in which a new leader records the regions of the members.
const RECORDING_TIME: Duration = Duration::from_secs(3);

/// Refuses a node whose region the cluster would not record. It would get a vote, however far away it is.
pub(crate) fn check_join(admin: &mut Admin, region: &str) -> Result<(), Failure> {
    let (mut leader, mut waiting) = (
        leader_of(admin)?,
        Waiting::new(admin.console(), RECORDING_TIME),
    );
    while let Some(id) = leader
        .voters
        .iter()
        .find(|id| leader.region_of(**id).is_none())
    {
        if leader
            .voters
            .iter()
            .any(|id| leader.region_of(*id) == Some(region))
            || leader.region().is_some_and(|it| it.configured == region)
        {
            return Ok(());
        }
        if !waiting.pause("waiting for the regions of the voters") {
            return Err(Failure::usage(format!(
                "this node has the region {region}, but node {id} has none in force, so nothing was changed: first set \
                 region on all members"
            )));
        }
        leader = leader_of(admin)?;
    }
    let known = BTreeSet::from_iter(leader.members.keys().filter_map(|id| leader.region_of(*id)));
    match Vec::from_iter(&known)[..] {
        [one, other] if !known.contains(region) => Err(Failure::usage(format!(
            "the cluster has the regions {one} and {other}, and allows no third, so nothing was changed: correct the setting region"
        ))),
        _ => Ok(()),
    }
}

/// Refuses a voter of unknown place beside standbys. The join itself reports a seed that does not answer.
pub(crate) fn check_join_without_region(admin: &Admin) -> Result<(), Failure> {
    let seed = survey::ask(admin.seed(), admin.console(), NODE_TIMEOUT).ok();
    match seed.as_ref().and_then(NodeInfo::region) {
        Some(it) if !it.standbys.is_empty() => Err(Failure::usage(
            "the cluster has a standby region, so this node needs the setting region; nothing was changed",
        )),
        _ => Ok(()),
    }
}

fn leader_of(admin: &mut Admin) -> Result<NodeInfo, Failure> {
    admin.members()?;
    survey::ask(admin.seed(), admin.console(), NODE_TIMEOUT).map_err(Failure::running)
}

/// Sends `QUORATE REGION` with these words to one node, once.
fn step(address: &Address, console: &dyn Console, words: &str) -> Result<RegionReport, String> {
    let request = Vec::from_iter(["QUORATE", "REGION"].into_iter().chain(words.split(' ')));
    let reply = console.exchange(address, &request, NODE_TIMEOUT, STEP_TIMEOUT);
    parse_report(&reply.map_err(|error| error.into_cause().to_string())?)
}
