//! Decides whether a shard runs a transaction. [`kv::routing`] has the rule.

use kv::Store;
use kv::routing::{Need, Refusal};

use super::Start;
use crate::entry::batch::Watches;
use crate::entry::command::Command;

/// Returns the end of a transaction that this shard must not begin.
///
/// A transaction with watched keys is never redirected. Some clients would repeat it at the new owner
/// without its WATCH.
pub fn misrouted<'a>(
    store: &Store,
    watches: &Watches<'_>,
    commands: impl Iterator<Item = Command<'a>>,
) -> Option<Start> {
    if !store.shards().is_sharded() {
        return None;
    }
    let keys = watches.iter().map(|(database, key, _)| (*database, *key));
    let need = match transaction_need(store, keys, commands) {
        Ok(need) => need,
        Err(refusal) => return Some(Start::Refused(refusal.to_string())),
    };
    let error = store.need_error(need)?;
    Some(match watches.is_empty() {
        true => Start::Refused(error),
        false => Start::Overtaken,
    })
}

/// Returns the need of a transaction, from its watched keys with their databases, and its commands.
///
/// # Errors
/// Returns the reason if no shard may run it.
pub fn transaction_need<'a, 'b>(
    store: &Store,
    mut watched: impl Iterator<Item = (u8, &'a [u8])>,
    mut commands: impl Iterator<Item = Command<'b>>,
) -> Result<Need, Refusal> {
    let need = watched.try_fold(Need::Nothing, |need, (db, key)| need.with_key(db, key))?;
    commands.try_fold(need, |need, command| {
        match store.commands().by_id(command.id) {
            Some(spec) if spec.accepts_argument_count(command.args.len()) => {
                need.with(spec, command.db, &command.args)
            }
            _ => Ok(need),
        }
    })
}
