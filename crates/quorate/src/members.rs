//! Membership subcommands: `add-node`, `remove-node`, `promote`, `demote`, `transfer` and
//! `replace-node`.

mod majority;
mod start_line;

use std::{
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::json;
use server::config::Address;

use crate::{
    admin::{Admin, Members},
    failure::Failure,
    outcome::Format,
    target::ClusterArguments,
};

/// The interval for polling progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval for printing progress.
const PRINT_INTERVAL: Duration = Duration::from_secs(1);

/// The intent of a member whose removal has begun.
const LEAVING: &str = "is being removed";

impl ClusterArguments {
    fn admin(&self) -> Result<Admin, Failure> {
        let (mut addresses, login) = self.resolve()?;
        let first = majority::find_node(&addresses, &login)?;
        addresses.retain(|address| *address != first);
        addresses.insert(0, first);
        Ok(Admin::new(addresses, login))
    }
}

/// Arguments of `quorate add-node`.
#[derive(Debug, Args)]
pub(crate) struct AddArguments {
    /// Peer address of the new node.
    #[arg(value_name = "PEER-HOST:PORT")]
    peer_address: Address,
    /// Id of the new node; by default the next free one. Ids are never reused.
    #[arg(long, value_name = "ID")]
    id: Option<u64>,
    /// Keep the node as a learner, without a vote.
    #[arg(long)]
    learner: bool,
    /// Do not wait for the new node to start and catch up.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// Arguments of `quorate replace-node`.
#[derive(Debug, Args)]
pub(crate) struct ReplaceArguments {
    /// Id of the lost node.
    id: u64,
    /// Peer address of the new node, if it differs from the old node's.
    #[arg(value_name = "PEER-HOST:PORT")]
    peer_address: Option<Address>,
    /// Do not wait for the new node to start and catch up.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// Arguments of `quorate remove-node` and `quorate demote`.
#[derive(Debug, Args)]
pub(crate) struct TakeArguments {
    /// The node.
    id: u64,
    /// Proceed even if one more failure would then stop the cluster. A change that would lose the
    /// quorum at once is always refused.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// Arguments of `quorate promote` and `quorate transfer`.
#[derive(Debug, Args)]
pub(crate) struct NodeArguments {
    /// The node.
    id: u64,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn add(arguments: &AddArguments) -> Result<ExitCode, Failure> {
    let mut admin = arguments.cluster.admin()?;
    let address = arguments.peer_address.to_string();
    let mut request = vec!["QUORATE", "ADD-NODE", &address];
    let id = arguments.id.map(|id| id.to_string());
    if let Some(id) = &id {
        request.extend(["ID", id]);
    }
    if arguments.learner {
        request.push("LEARNER");
    }
    let id = number(&admin.ask(&request, false)?)?;
    let settings =
        format!("node-id = {id} and {id}={address} added to the members' `cluster` list");
    let line = await_node(&mut admin, id, &address, &settings, arguments.no_wait)?;
    report(&mut admin, id, &line, arguments.format)
}

pub(crate) fn replace(arguments: &ReplaceArguments) -> Result<ExitCode, Failure> {
    let mut admin = arguments.cluster.admin()?;
    let old = arguments.id.to_string();
    let address = match &arguments.peer_address {
        Some(address) => address.to_string(),
        None => {
            let members = admin.members()?;
            let member = members.find(arguments.id);
            let member = member.ok_or_else(|| {
                Failure::running(format!(
                    "node {old} is not a member: `quorate status` lists the members"
                ))
            })?;
            member.peer_addr.clone()
        }
    };
    let id = number(&admin.ask(&["QUORATE", "REPLACE", &old, &address], false)?)?;
    let settings = "the replaced node's command line";
    let line = await_node(&mut admin, id, &address, settings, arguments.no_wait)?;
    report(&mut admin, id, &line, arguments.format)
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

/// Prints the command that starts the new node, then reports its progress.
fn await_node(
    admin: &mut Admin,
    id: u64,
    address: &str,
    settings: &str,
    no_wait: bool,
) -> Result<String, Failure> {
    eprintln!(
        "node {id} is expected at {address}; start it there with {settings}, or with this command and the other nodes' settings, such as zone and archive:\n  {}",
        start_line::start_line(admin.seed(), address, admin.login())
    );
    if no_wait {
        return Ok(format!("node {id} is added"));
    }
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

pub(crate) fn remove(arguments: &TakeArguments) -> Result<ExitCode, Failure> {
    let (mut admin, id) = (arguments.cluster.admin()?, arguments.id);
    let was_member = admin.members()?.find(id).is_some();
    if let Err(failure) = take(&mut admin, "REMOVE-NODE", arguments) {
        // The node's drain can outlast the leader, or the time for its answer.
        let is_leaving = |it: Members| it.find(id).is_none_or(|node| node.intent == LEAVING);
        if !was_member || !admin.members().is_ok_and(is_leaving) {
            return Err(failure);
        }
    }
    let line = watch(&mut admin, |members| match members.find(id) {
        None => Progress::Done(format!(
            "node {id} is removed, and its id is not used again; the voters are {}",
            members.voters()
        )),
        Some(node) => Progress::Pending(format!("node {id} {}", node.intent)),
    })?;
    report(&mut admin, id, &line, arguments.format)
}

/// Turns a voter into a learner.
pub(crate) fn demote(arguments: &TakeArguments) -> Result<ExitCode, Failure> {
    let mut admin = arguments.cluster.admin()?;
    take(&mut admin, "DEMOTE", arguments)?;
    let (id, voters) = (arguments.id, admin.members()?.voters());
    let line = format!("node {id} is a learner; the voters are {voters}");
    report(&mut admin, id, &line, arguments.format)
}

fn take(admin: &mut Admin, name: &str, arguments: &TakeArguments) -> Result<(), Failure> {
    let id = arguments.id.to_string();
    let mut request = vec!["QUORATE", name, &id];
    if arguments.force {
        request.push("FORCE");
    }
    admin.ask(&request, false).map(drop)
}

/// Turns a learner into a voter.
pub(crate) fn promote(arguments: &NodeArguments) -> Result<ExitCode, Failure> {
    let mut admin = arguments.cluster.admin()?;
    admin.ask(&["QUORATE", "PROMOTE", &arguments.id.to_string()], false)?;
    let (id, voters) = (arguments.id, admin.members()?.voters());
    let line = format!("node {id} votes; the voters are {voters}");
    report(&mut admin, id, &line, arguments.format)
}

/// Transfers leadership.
pub(crate) fn transfer(arguments: &NodeArguments) -> Result<ExitCode, Failure> {
    let mut admin = arguments.cluster.admin()?;
    admin.ask(&["QUORATE", "TRANSFER", &arguments.id.to_string()], false)?;
    let line = format!("node {} leads", arguments.id);
    report(&mut admin, arguments.id, &line, arguments.format)
}

/// Prints the result of a change to node `id`. The JSON form also lists the members.
fn report(admin: &mut Admin, id: u64, line: &str, format: Format) -> Result<ExitCode, Failure> {
    let mut json = json!({"node": id, "text": line});
    if format.json {
        let members = admin.members()?;
        json["leader"] = members.leader.into();
        for (field, is_voter) in [("voters", true), ("learners", false)] {
            let listed = members
                .members
                .iter()
                .filter(|member| member.is_voter == is_voter);
            json[field] = listed.map(|member| member.id).collect();
        }
    }
    format.print(line, json)
}

enum Progress {
    Done(String),
    Pending(String),
    Failed(String),
}

/// Polls the members and prints changes until `judge` reports success or failure.
fn watch(admin: &mut Admin, judge: impl Fn(&Members) -> Progress) -> Result<String, Failure> {
    let mut printed: Option<(String, Instant)> = None;
    loop {
        match judge(&admin.members()?) {
            Progress::Done(line) => return Ok(line),
            Progress::Failed(line) => return Err(Failure::running(line)),
            Progress::Pending(line) => {
                let is_due = printed
                    .as_ref()
                    .is_none_or(|(last, at)| *last != line && at.elapsed() >= PRINT_INTERVAL);
                if is_due {
                    eprintln!("{line}");
                    printed = Some((line, Instant::now()));
                }
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}
