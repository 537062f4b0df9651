//! Keeps the stream of a feed in its place.
//!
//! A feed reserves its name in all databases. So one check covers MOVE and COPY, and a swap of
//! databases meets no other key of that name. Eviction asks [`Feeds::is_stream`](super::Feeds::is_stream).

use super::FEED_COMMAND;
use crate::data::{Entry, EntryRef, Key};
use crate::runtime::users::request_keys;
use crate::runtime::{Bound, CommandSpec, Propagation, State};
use crate::syntax::KeyFlags;

/// The words by which a tool recognizes the error for a write to a feed's key.
pub const FEED_REFUSAL: &str = "belongs to a change feed";

/// The commands of readers. They add no entry, and leave the last id alone.
const READERS: [&str; 10] = [
    "xack",
    "xackdel",
    "xautoclaim",
    "xclaim",
    "xdel",
    "xdelex",
    "xgroup",
    "xnack",
    "xreadgroup",
    "xtrim",
];

/// Returns the error for a write that names the key of a feed in order to change it.
pub(in crate::runtime) fn refusal(
    state: &State,
    spec: &CommandSpec,
    database: u8,
    args: &[&[u8]],
) -> Option<String> {
    // A paused command was checked when it began, and a script's commands are checked one by one.
    if state.work.has_task()
        || !args.iter().any(|arg| state.feeds.named(arg).is_some())
        || matches!(spec.bound, Bound::Script)
        || spec.id == FEED_COMMAND
    {
        return None;
    }
    let is_reader = READERS.contains(&spec.name) || READERS.contains(&spec.container);
    let changes = KeyFlags::INSERT | KeyFlags::UPDATE | KeyFlags::DELETE;
    let keys = match args {
        // A step of a followed server has no key specification.
        [_, b"EXTEND", _, _] if spec.container == "source" => vec![(2, KeyFlags::INSERT)],
        _ => request_keys(spec, args),
    };
    let changed = keys.iter().filter(|(_, flags)| flags.intersects(changes));
    let feed = changed
        .filter_map(|(place, _)| state.feeds.named(args[*place]))
        .find(|feed| !is_reader || feed.definition.database != database)?;
    Some(format!(
        "ERR the key '{}' {FEED_REFUSAL} in database {}, so nothing was written; \
         use another key, or end the feed with QUORATE FEED DELETE",
        feed.name.escape_ascii(),
        feed.definition.database
    ))
}

/// Overrules the row of FLUSHALL. Its request would take the streams and borrowed keys from a Redis replica.
pub(in crate::runtime) fn record_results(state: &mut State) {
    if !state.feeds.is_empty() || state.loans.is_in_use() {
        state.begin_changes(Propagation::Results);
    }
}

/// Returns the streams of the feeds in a database that is about to be flushed.
pub(in crate::runtime) fn streams(state: &State, number: u8) -> Vec<Entry> {
    let names = state.feeds.names_in(number);
    let entries = names.filter_map(|name| state.database(number).raw(name));
    entries.map(EntryRef::to_entry).collect()
}

/// Puts [`streams`] back after the flush, and records that flush.
///
/// A replica that runs Redis moves the streams aside meanwhile, so it needs no new copy of them.
pub(in crate::runtime) fn end_flush(state: &mut State, number: u8, streams: Vec<Entry>) {
    let aside = u8::from(number == 0);
    for stream in &streams {
        record_move(state, &stream.key, number, aside);
    }
    state.record_result(number, |changes| changes.command(&[b"FLUSHDB", b"ASYNC"]));
    for stream in streams {
        let name = stream.key.clone();
        record_move(state, &name, aside, number);
        state.database_mut(number).restore(&name, Some(stream));
    }
}

/// Returns the streams of feeds to their databases after a swap.
pub(in crate::runtime) fn unswap(state: &mut State, first: u8, second: u8) {
    for (home, other) in [(first, second), (second, first)] {
        let names: Vec<Key> = state.feeds.names_in(home).cloned().collect();
        for name in names.iter().filter(|_| home != other) {
            let entries =
                [other, home].map(|it| state.database(it).raw(name).map(EntryRef::to_entry));
            for (number, entry) in [home, other].into_iter().zip(entries) {
                state.note_change(number, name);
                state.database_mut(number).restore(name, entry);
            }
            record_move(state, name, other, home);
        }
    }
}

fn record_move(state: &mut State, key: &[u8], from: u8, to: u8) {
    state.record_result(from, |changes| {
        changes.command(&[b"MOVE", key, to.to_string().as_bytes()]);
    });
}
