//! Changes of the members of one shard. Each function returns its result in a line, or the id of a new node.

use std::time::Duration;

use management::config::Address;

use crate::admin::{Admin, Members};
use crate::outcome::Failure;

/// The interval for polling progress.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval for printing progress.
const PRINT_INTERVAL: Duration = Duration::from_secs(1);

/// The intent of a member whose removal has begun.
pub(crate) const LEAVING: &str = "is being removed";

/// Lists a node that has not started yet.
pub fn add(
    admin: &mut Admin,
    address: &str,
    id: Option<u64>,
    is_learner: bool,
) -> Result<u64, Failure> {
    let mut request = vec!["QUORATE", "ADD-NODE", address];
    let id = id.map(|id| id.to_string());
    if let Some(id) = &id {
        request.extend(["ID", id]);
    }
    if is_learner {
        request.push("LEARNER");
    }
    number(&admin.ask(&request, false)?)
}

/// Lists a node in the place of a lost one. Also returns its peer address, which is the old one by default.
pub fn replace(
    admin: &mut Admin,
    id: u64,
    peer_address: Option<&Address>,
) -> Result<(u64, String), Failure> {
    let old = id.to_string();
    let address = match peer_address {
        Some(address) => address.to_string(),
        None => {
            let members = admin.members()?;
            let member = members.find(id);
            let member = member.ok_or_else(|| {
                Failure::running(format!(
                    "node {old} is not a member: `quorate status` lists the members"
                ))
            })?;
            member.peer_addr.clone()
        }
    };
    let id = number(&admin.ask(&["QUORATE", "REPLACE", &old, &address], false)?)?;
    Ok((id, address))
}

fn number(reply: &resp::Value) -> Result<u64, Failure> {
    let number = reply.as_integer().and_then(|id| u64::try_from(id).ok());
    number.ok_or_else(|| {
        Failure::running(
            "the leader sent an unexpected reply; check the result \
     with `quorate status`",
        )
    })
}

/// Waits until a new node has caught up, and has its vote if it gets one.
pub fn await_node(admin: &mut Admin, id: u64) -> Result<String, Failure> {
    watch(admin, |members| {
        let Some(node) = members.find(id) else {
            return Progress::Failed(format!("node {id} is not a member any more"));
        };
        let behind = members.commit.saturating_sub(node.matched);
        let is_settled = node.intent.is_empty() && !members.is_changing;
        let has_left = members
            .members
            .iter()
            .any(|other| other.intent == LEAVING || other.intent.starts_with("replaces node"));
        match () {
            () if is_settled && node.is_voter && !has_left => Progress::Done(format!(
                "node {id} votes; the voters are {}",
                members.voters()
            )),
            () if is_settled && !node.is_voter && node.matched > 0 && behind == 0 => {
                Progress::Done(format!("node {id} has caught up, as a learner"))
            }
            () if node.matched == 0 => Progress::Pending(format!("waiting for node {id} to start")),
            () => Progress::Pending(format!(
                "node {id}: {} of {} entries",
                node.matched, members.commit
            )),
        }
    })
}

pub fn remove(admin: &mut Admin, id: u64, force: bool) -> Result<String, Failure> {
    let was_member = admin.members()?.find(id).is_some();
    if let Err(failure) = take(admin, "REMOVE-NODE", id, force) {
        // The node's drain can outlast the leader, or the time for its answer.
        let is_leaving = |it: Members| it.find(id).is_none_or(|node| node.intent == LEAVING);
        if !was_member || !admin.members().is_ok_and(is_leaving) {
            return Err(failure);
        }
    }
    await_removal(admin, id)
}

/// Waits until a node whose removal has begun is gone.
pub fn await_removal(admin: &mut Admin, id: u64) -> Result<String, Failure> {
    watch(admin, |members| match members.find(id) {
        None => Progress::Done(format!(
            "node {id} is removed, and its id is not used again; the voters are {}",
            members.voters()
        )),
        Some(node) => Progress::Pending(format!("node {id} {}", node.intent)),
    })
}

/// Turns a voter into a learner.
pub fn demote(admin: &mut Admin, id: u64, force: bool) -> Result<String, Failure> {
    take(admin, "DEMOTE", id, force)?;
    let voters = admin.members()?.voters();
    Ok(format!("node {id} is a learner; the voters are {voters}"))
}

fn take(admin: &mut Admin, name: &str, id: u64, force: bool) -> Result<(), Failure> {
    let id = id.to_string();
    let mut request = vec!["QUORATE", name, &id];
    if force {
        request.push("FORCE");
    }
    admin.ask(&request, false).map(drop)
}

/// Turns a learner into a voter.
pub fn promote(admin: &mut Admin, id: u64) -> Result<String, Failure> {
    admin.ask(&["QUORATE", "PROMOTE", &id.to_string()], false)?;
    let voters = admin.members()?.voters();
    Ok(format!("node {id} votes; the voters are {voters}"))
}

/// Transfers leadership.
pub fn transfer(admin: &mut Admin, id: u64) -> Result<String, Failure> {
    admin.ask(&["QUORATE", "TRANSFER", &id.to_string()], false)?;
    Ok(format!("node {id} leads"))
}

enum Progress {
    Done(String),
    Pending(String),
    Failed(String),
}

/// Polls the members and prints changes until `judge` reports success or failure.
fn watch(admin: &mut Admin, judge: impl Fn(&Members) -> Progress) -> Result<String, Failure> {
    let console = admin.console();
    let mut printed: Option<(String, Duration)> = None;
    loop {
        match judge(&admin.members()?) {
            Progress::Done(line) => return Ok(line),
            Progress::Failed(line) => return Err(Failure::running(line)),
            Progress::Pending(line) => {
                let is_due = printed.as_ref().is_none_or(|(last, at)| {
                    *last != line && console.now() - *at >= PRINT_INTERVAL
                });
                if is_due {
                    console.say(&line);
                    printed = Some((line, console.now()));
                }
            }
        }
        console.sleep(POLL_INTERVAL);
    }
}
