//! The flags and the output of `quorate add-shard` and `quorate remove-shard`.

mod feeds;

use std::process::ExitCode;

use clap::{Args, value_parser};
use procedures::sharding::{self, Addition, Control};
use serde_json::json;
use server::config::Address;
use shards::ShardId;

use crate::{
    failure::Failure, outcome::Format, shard_check::refuse_if_unfit, target::ClusterArguments,
};

/// Arguments of `quorate add-shard`.
#[derive(Debug, Args)]
pub(crate) struct AddArguments {
    /// Peer address of a node of the new shard. Start its nodes with --shard-of and --direct-bind.
    ///
    /// If the node belongs to a leaving shard, the command takes that removal back.
    #[arg(value_name = "PEER-HOST:PORT")]
    peer_address: Address,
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
    if !arguments.force && !control.view()?.is_sharded() {
        feeds::refuse_if_split(&seeds, &login)?;
        refuse_if_unfit(&seeds, &login)?;
    }
    let addition = Addition {
        peer_address: &arguments.peer_address,
        replace: arguments.replace,
        accept_loss: arguments.accept_loss,
        no_wait: arguments.no_wait,
    };
    let (shard, line) = sharding::add(&mut control, &addition)?;
    report(&mut control, shard, &line, arguments.format)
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
