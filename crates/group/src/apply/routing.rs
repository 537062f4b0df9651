//! Decides whether a shard runs a transaction. [`kv::routing`] has the rule.

use std::borrow::Borrow;

use kv::routing::{Need, Reach, Refusal};
use kv::{CommandSpec, Rejection, Store};

use super::Start;
use crate::entry::batch::Watches;
use crate::entry::command::Command;

/// Returns the end of a transaction that only reads, if this shard must not begin it.
///
/// A transaction with watched keys is never redirected. Some clients would repeat it at the new owner
/// without its WATCH.
pub fn misrouted_for<'a>(
    is_relayed: bool,
    store: &Store,
    watches: &Watches<'_>,
    commands: impl Iterator<Item = Command<'a>>,
) -> Option<Start> {
    judge(store, (is_relayed, false), watches, commands)
}

/// Does the same for a transaction of the current batch. A relay keeps the watches, so it may be redirected.
pub(super) fn misrouted_in_log<'a>(
    store: &Store,
    watches: &Watches<'_>,
    commands: impl Iterator<Item = Command<'a>>,
) -> Option<Start> {
    let is_relayed = store.is_batch_relayed();
    judge(store, (is_relayed, is_relayed), watches, commands)
}

/// Returns the end of a command whose chain is fenced. It names the command's own missing keys, or else a relay
/// would need one round for each such command of a pipeline.
#[cold]
pub(super) fn fenced(store: &Store, command: &Command<'_>) -> Start {
    let error = spec_of(store, command)
        .and_then(|spec| store.route_error_for(true, spec, command.db, &command.args));
    repeated(error)
}

/// Returns the refusal of a transaction, which may have a chain. A refused transaction fences that chain.
pub(super) fn in_chain(
    store: &mut Store,
    refusal: Option<Start>,
    is_fenced: bool,
) -> Option<Start> {
    match (refusal, is_fenced) {
        (refusal, _) if store.feature_level() < levels::CHAINED_TRANSACTIONS => refusal,
        (Some(Start::Refused(error)), true) => Some(repeated(Some(error))),
        (_, true) => Some(repeated(None)),
        (refusal, false) => refusal.inspect(|_| store.fence_chain()),
    }
}

/// Returns a refusal that makes a relay send its record again. It is `error` if that does so.
fn repeated(error: Option<Rejection>) -> Start {
    let error = error.filter(Rejection::is_elsewhere);
    Start::Refused(error.unwrap_or_else(Rejection::empty_miss))
}

fn judge<'a>(
    store: &Store,
    (is_relayed, keeps_watches): (bool, bool),
    watches: &Watches<'_>,
    commands: impl Iterator<Item = Command<'a>>,
) -> Option<Start> {
    if !store.shards().is_sharded() {
        return None;
    }
    let commands = Vec::from_iter(commands);
    let keys = || watches.iter().map(|(database, key, _)| (*database, *key));
    let error = match joined_need(store, keys(), commands.iter()) {
        Ok(Need::Slot(slot)) if store.state().loans.touches(slot) => {
            reach_error(store, keys(), &commands, is_relayed)
        }
        Ok(need) => store.need_error(need),
        Err(_) if store.allows_crossing() => reach_error(store, keys(), &commands, is_relayed),
        Err(refusal) => return Some(Start::Refused(Rejection::Refused(refusal))),
    }?;
    Some(match watches.is_empty() || keeps_watches {
        true => Start::Refused(error),
        false => Start::Overtaken,
    })
}

fn reach_error<'a>(
    store: &Store,
    watched: impl Iterator<Item = (u8, &'a [u8])>,
    commands: &'a [Command<'_>],
    is_relayed: bool,
) -> Option<Rejection> {
    let mut reach = Reach::default();
    watched.for_each(|(database, key)| reach.add_key(database, key));
    for command in commands {
        if let Some(spec) = spec_of(store, command)
            && let Err(refusal) = reach.add(spec, command.db, &command.args)
        {
            return Some(Rejection::Refused(refusal));
        }
    }
    store.reach_error(&reach, is_relayed)
}

/// Returns the need of a transaction, from its watched keys with their databases, and its commands.
///
/// # Errors
/// Returns the reason if no shard may run it.
pub fn transaction_need<'a, 'b>(
    store: &Store,
    watched: impl Iterator<Item = (u8, &'a [u8])>,
    commands: impl Iterator<Item = Command<'b>>,
) -> Result<Need, Refusal> {
    joined_need(store, watched, commands)
}

fn joined_need<'a, 'b>(
    store: &Store,
    mut watched: impl Iterator<Item = (u8, &'a [u8])>,
    mut commands: impl Iterator<Item = impl Borrow<Command<'b>>>,
) -> Result<Need, Refusal> {
    let need = watched.try_fold(Need::Nothing, |need, (db, key)| need.with_key(db, key))?;
    commands.try_fold(need, |need, command| {
        let command = command.borrow();
        spec_of(store, command).map_or(Ok(need), |spec| need.with(spec, command.db, &command.args))
    })
}

fn spec_of(store: &Store, command: &Command<'_>) -> Option<&'static CommandSpec> {
    let spec = store.commands().by_id(command.id);
    spec.filter(|spec| spec.accepts_argument_count(command.args.len()))
}
