//! Membership subcommands: `add-node`, `remove-node`, `promote`, `demote`, `transfer` and
//! `replace-node`.

mod majority;
pub(crate) mod name;
mod start_line;

use std::process::ExitCode;

use clap::Args;
use procedures::{admin::Admin, members};
use serde_json::json;
use server::config::Address;

use self::name::NodeName;
use crate::{failure::Failure, login::Login, outcome::Format, target::ClusterArguments};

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
    /// Host name or id of the lost node.
    #[arg(value_name = "HOST|ID")]
    id: NodeName,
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
    /// Host name or id of the node.
    #[arg(value_name = "HOST|ID")]
    id: NodeName,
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
    /// Host name or id of the node.
    #[arg(value_name = "HOST|ID")]
    id: NodeName,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn add(arguments: &AddArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, login| {
        let address = arguments.peer_address.to_string();
        let id = members::add(admin, &address, arguments.id, arguments.learner)?;
        let settings =
            format!("node-id = {id} and {id}={address} added to the members' `cluster` list");
        await_node(admin, login, id, &address, &settings, arguments.no_wait)
    })
}

pub(crate) fn replace(arguments: &ReplaceArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, login| {
        let old = arguments.id.id(admin)?;
        let (id, address) = members::replace(admin, old, arguments.peer_address.as_ref())?;
        let settings = "the replaced node's command line";
        await_node(admin, login, id, &address, settings, arguments.no_wait)
    })
}

/// Prints the command that starts the new node, then reports its progress.
fn await_node(
    admin: &mut Admin,
    login: &Login,
    id: u64,
    address: &str,
    settings: &str,
    no_wait: bool,
) -> Result<(u64, String), Failure> {
    eprintln!(
        "node {id} is expected at {address}; start it there with {settings}, or with this command and the other nodes' settings, such as zone and archive:\n  {}",
        start_line::start_line(admin.seed(), address, login)
    );
    match no_wait {
        true => Ok((id, format!("node {id} is added"))),
        false => Ok((id, members::await_node(admin, id)?)),
    }
}

pub(crate) fn remove(arguments: &TakeArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, _| {
        let id = arguments.id.id(admin)?;
        Ok((id, members::remove(admin, id, arguments.force)?))
    })
}

pub(crate) fn demote(arguments: &TakeArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, _| {
        let id = arguments.id.id(admin)?;
        Ok((id, members::demote(admin, id, arguments.force)?))
    })
}

pub(crate) fn promote(arguments: &NodeArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, _| {
        let id = arguments.id.id(admin)?;
        Ok((id, members::promote(admin, id)?))
    })
}

pub(crate) fn transfer(arguments: &NodeArguments) -> Result<ExitCode, Failure> {
    change(&arguments.cluster, arguments.format, |admin, _| {
        let id = arguments.id.id(admin)?;
        Ok((id, members::transfer(admin, id)?))
    })
}

/// Runs a change, which returns its node and its result, and prints that result. The JSON form also lists the members.
fn change(
    cluster: &ClusterArguments,
    format: Format,
    run: impl FnOnce(&mut Admin, &Login) -> Result<(u64, String), Failure>,
) -> Result<ExitCode, Failure> {
    let (mut addresses, login) = cluster.resolve()?;
    let first = majority::find_node(&addresses, &login)?;
    addresses.retain(|address| *address != first);
    addresses.insert(0, first);
    let mut admin = Admin::new(addresses, &login);
    let (id, line) = run(&mut admin, &login)?;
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
