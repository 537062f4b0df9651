//! `quorate add-shard` and `quorate remove-shard`.
//!
//! The cluster does the work once its log has the change. These commands only ask for it and watch,
//! so it is harmless to end or to repeat them.

mod control;
mod feeds;
mod removal;
mod reopening;
mod view;

use std::{process::ExitCode, thread, time::Duration};

use clap::{Args, value_parser};
use serde_json::json;
use server::{config::Address, status::uneven_text};

pub(crate) use self::control::{Control, ask_view};
use self::removal::Removal;
pub(crate) use self::reopening::{Leader, reopen};
use self::view::{FIRST, View};
use crate::{
    failure::Failure,
    outcome::Format,
    progress::{Progress, grouped},
    shard_check::refuse_if_unfit,
    target::ClusterArguments,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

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

/// The state of the work that a command watches.
enum Stage {
    Done(String),
    Pending(String),
    Failed(String),
}

pub(crate) fn add(arguments: &AddArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let mut control = Control::find(&seeds, &login, arguments.replace == Some(FIRST))?;
    if !arguments.force && !control.view()?.is_sharded() {
        feeds::refuse_if_split(&seeds, &login)?;
        refuse_if_unfit(&seeds, &login)?;
    }
    let address = arguments.peer_address.to_string();
    let replaced = arguments.replace.map(|shard| shard.to_string());
    let mut request = vec!["ADD", &address];
    request.extend(replaced.iter().flat_map(|shard| ["REPLACE", shard]));
    request.extend(arguments.accept_loss.then_some("ACCEPT-LOSS"));
    let shard = control.change(&request)?;
    let line = if arguments.no_wait {
        format!("shard {shard} is added; its slots move in the background")
    } else {
        eprintln!("shard {shard} is added; Ctrl-C leaves the work running");
        watch(&mut control, |control, view| match arguments.replace {
            Some(_) => opening(control, view, shard, arguments.accept_loss),
            None => filling(view, shard),
        })?
    };
    report(&mut control, shard, &line, arguments.format)
}

fn filling(view: &View, number: u32) -> Stage {
    let slots = slots_text(view, number);
    match view.shard(number) {
        None if view.is_resting() => Stage::Failed(format!("shard {number} was removed meanwhile")),
        Some(_) if view.is_resting() => {
            let rest = view
                .uneven_pair()
                .map_or("the slots rest".into(), uneven_text);
            Stage::Done(format!("shard {number} serves {slots}; {rest}"))
        }
        _ => Stage::Pending(format!("shard {number} serves {slots}")),
    }
}

fn opening(control: &Control, view: &View, number: u32, accepts_loss: bool) -> Stage {
    let shard = view.shard(number);
    if let Some(shard) = shard.filter(|it| !it.is_pending() && !control.is_closed(it)) {
        let (number, slots) = (shard.number, slots_text(view, number));
        return Stage::Done(format!("shard {number} is open again and serves {slots}"));
    }
    if !view.lacking.is_empty() && !accepts_loss {
        return Stage::Failed(format!(
            "no shard has the data of slots {}, or the last changes of their lent keys may be lost, so shard {number} stays \
             closed: replace it with newer data, or repeat the command with --accept-loss to serve what is left",
            view.lacking
        ));
    }
    match view.unenrolled() {
        Some(others) => Stage::Done(format!(
            "shard {number} is added; the cluster opens once you have run add-shard --replace for {others}"
        )),
        None => Stage::Pending(format!("shard {number} waits for its slots")),
    }
}

pub(crate) fn remove(arguments: &RemoveArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let mut control = Control::find(&seeds, &login, false)?;
    let shard = control.change(&["REMOVE", &arguments.shard.to_string()])?;
    let line = if arguments.no_wait {
        format!("shard {shard} is leaving; keep its nodes running while `quorate status` lists it")
    } else {
        eprintln!("shard {shard} is leaving; Ctrl-C leaves the work running");
        let removal = Removal::of(shard);
        watch(&mut control, |control, view| removal.stage(control, view))?
    };
    report(&mut control, shard, &line, arguments.format)
}

/// Shows the progress until `judge` has seen the end twice in a row. The map of slots follows the
/// other facts by a moment, so the second view has the final counts.
fn watch(
    control: &mut Control,
    judge: impl Fn(&Control, &View) -> Stage,
) -> Result<String, Failure> {
    let (mut progress, mut has_ended) = (Progress::new(), false);
    loop {
        let view = control.view().map_err(|failure| {
            let reason = failure.into_line();
            Failure::running(format!(
                "{reason}; the change is made, and repeating the command shows its progress"
            ))
        })?;
        has_ended = match judge(control, &view) {
            Stage::Done(line) if has_ended => return Ok(line),
            Stage::Failed(line) if has_ended => return Err(Failure::running(line)),
            Stage::Done(_) | Stage::Failed(_) => true,
            Stage::Pending(line) => {
                // An obstacle comes first, because a terminal cuts the line.
                progress
                    .show(|| Vec::from_iter(view.obstacle().into_iter().chain([line])).join("; "));
                false
            }
        };
        thread::sleep(POLL_INTERVAL);
    }
}

fn slots_text(view: &View, number: u32) -> String {
    match view.slot_count(number) {
        1 => "1 slot".to_owned(),
        count => format!("{} slots", grouped(count)),
    }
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
