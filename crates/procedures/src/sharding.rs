//! `quorate add-shard` and `quorate remove-shard`.
//!
//! The cluster does the work once its log has the change. These commands only ask for it and watch,
//! so it is harmless to end or to repeat them.

mod control;
mod removal;
mod reopening;
mod view;

use std::time::Duration;

use management::{
    config::Address,
    status::{grouped, uneven_text},
};

pub(crate) use self::control::await_view;
pub use self::control::{Control, ask_view};
use self::removal::Removal;
pub(crate) use self::reopening::{Leader, reopen};
pub use self::view::View;
use crate::outcome::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A new shard. Its fields are the flags of `quorate add-shard`.
#[derive(Clone, Copy, Debug)]
pub struct Addition<'a> {
    pub peer_address: &'a Address,
    pub replace: Option<u32>,
    pub accept_loss: bool,
    pub no_wait: bool,
}

/// The state of the work that a command watches.
enum Stage {
    Done(String),
    Pending(String),
    Failed(String),
}

/// Returns the number of the shard, and the result in a line.
pub fn add(control: &mut Control, arguments: &Addition) -> Result<(u32, String), Failure> {
    let address = arguments.peer_address.to_string();
    let replaced = arguments.replace.map(|shard| shard.to_string());
    let mut request = vec!["ADD", &address];
    request.extend(replaced.iter().flat_map(|shard| ["REPLACE", shard]));
    request.extend(arguments.accept_loss.then_some("ACCEPT-LOSS"));
    let shard = control.change(&request)?;
    let line = if arguments.no_wait {
        format!("shard {shard} is added; its slots move in the background")
    } else {
        control.console.say(&format!(
            "shard {shard} is added; Ctrl-C leaves the work running"
        ));
        watch(control, |control, view| match arguments.replace {
            Some(_) => opening(control, view, shard, arguments.accept_loss),
            None => filling(view, shard),
        })?
    };
    Ok((shard, line))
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

/// Returns the result in a line.
pub fn remove(control: &mut Control, shard: u32, no_wait: bool) -> Result<String, Failure> {
    control.change(&["REMOVE", &shard.to_string()])?;
    let line = if no_wait {
        format!("shard {shard} is leaving; keep its nodes running while `quorate status` lists it")
    } else {
        control.console.say(&format!(
            "shard {shard} is leaving; Ctrl-C leaves the work running"
        ));
        let removal = Removal::of(shard);
        watch(control, |control, view| removal.stage(control, view))?
    };
    Ok(line)
}

/// Shows the progress until `judge` has seen the end twice in a row. The map of slots follows the
/// other facts by a moment, so the second view has the final counts.
fn watch(
    control: &mut Control,
    judge: impl Fn(&Control, &View) -> Stage,
) -> Result<String, Failure> {
    let (mut progress, mut has_ended) = (control.console.progress(), false);
    loop {
        let view = control.view().map_err(|reason| {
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
                progress(&Vec::from_iter(view.obstacle().into_iter().chain([line])).join("; "));
                false
            }
        };
        control.console.sleep(POLL_INTERVAL);
    }
}

fn slots_text(view: &View, number: u32) -> String {
    match view.slot_count(number) {
        1 => "1 slot".to_owned(),
        count => format!("{} slots", grouped(count)),
    }
}
