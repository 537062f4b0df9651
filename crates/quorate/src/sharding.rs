//! The flags and the output of `quorate add-shard` and `quorate remove-shard`.

use std::{collections::BTreeSet, process::ExitCode};

use clap::{Args, value_parser};
use procedures::{
    admin::Admin,
    sharding::{self, Addition, Control},
};
use serde_json::json;
use server::{config::Address, status::Status};
use shards::ShardId;

use crate::{
    failure::Failure, init::plan, login::Login, outcome::Format, shard_check::refuse_if_unfit,
    status::survey, target::ClusterArguments,
};

/// Arguments of `quorate add-shard`.
#[derive(Debug, Args)]
pub(crate) struct AddArguments {
    /// Host or peer address of a node of the new shard. Its nodes need shard-of and direct-bind.
    ///
    /// Without a port, the command takes the peer port of the cluster's nodes.
    /// If the node belongs to a leaving shard, the command takes that removal back.
    #[arg(value_name = "HOST[:PEER-PORT]", value_parser = host_and_port)]
    peer_address: (String, Option<u16>),
    /// Put a recovered, restored or empty shard in the place of this lost one.
    #[arg(long, value_name = "SHARD", value_parser = value_parser!(u32).range(1..))]
    replace: Option<u32>,
    /// Open that shard although data is lost: the keys of some slots, or the last changes of keys that it had borrowed.
    #[arg(long, requires = "replace")]
    accept_loss: bool,
    /// Switch sharding on even if clients send commands that shards refuse. It cannot be switched off.
    #[arg(long)]
    force: bool,
    /// Do not wait for the slots to move.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// Arguments of `quorate remove-shard`.
#[derive(Debug, Args)]
pub(crate) struct RemoveArguments {
    /// The shard. The first shard cannot leave, and the keys must fit into the other shards.
    ///
    /// To take the removal back while slots still move, run add-shard with a peer address of the shard.
    #[arg(value_parser = value_parser!(u32).range(1..))]
    shard: u32,
    /// Do not wait for the slots to move.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn add(arguments: &AddArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let mut control = Control::find(&seeds, &login, arguments.replace == Some(ShardId::FIRST.0))?;
    if arguments.replace.is_none()
        && let Some(text) = Status::new(survey(&seeds, &login))
            .database_sizes()
            .movable_text()
    {
        eprintln!("quorate: {text}");
    }
    if !arguments.force && !control.view()?.is_sharded() {
        refuse_if_unfit(&seeds, &login)?;
    }
    let (host, port) = &arguments.peer_address;
    let port = port.map_or_else(|| peer_port(&seeds, &login), Ok)?;
    let addition = Addition {
        peer_address: &Address::new(host, port),
        replace: arguments.replace,
        accept_loss: arguments.accept_loss,
        no_wait: arguments.no_wait,
    };
    let (shard, line) = sharding::add(&mut control, &addition)?;
    report(&mut control, shard, &line, arguments.format)
}

fn host_and_port(text: &str) -> Result<(String, Option<u16>), String> {
    match text.parse::<Address>() {
        Ok(address) => Ok((address.host, Some(address.port))),
        Err(error) => plan::host(text).map(|host| (host, None)).or(Err(error)),
    }
}

/// Returns the peer port that all members have.
fn peer_port(seeds: &[Address], login: &Login) -> Result<u16, Failure> {
    let members = Admin::new(seeds.to_vec(), login).members()?.members;
    let addresses = (members.iter()).filter_map(|it| it.peer_addr.parse::<Address>().ok());
    let mut ports = BTreeSet::from_iter(addresses.map(|it| it.port));
    ports
        .pop_first()
        .filter(|_| ports.is_empty())
        .ok_or_else(|| {
            Failure::usage(
                "the members' peer ports differ, nothing was changed: write HOST:PEER-PORT",
            )
        })
}

pub(crate) fn remove(arguments: &RemoveArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let mut control = Control::find(&seeds, &login, false)?;
    let line = sharding::remove(&mut control, arguments.shard, arguments.no_wait)?;
    report(&mut control, arguments.shard, &line, arguments.format)
}

fn report(
    control: &mut Control,
    shard: u32,
    line: &str,
    format: Format,
) -> Result<ExitCode, Failure> {
    let mut json = json!({"shard": shard, "text": line});
    if format.json {
        json["slots"] = control.view()?.slot_count(shard).into();
    }
    format.print(line, json)
}
