//! The changes of streams, as commands for replicas that run Redis.
//!
//! Ids, trims and deliveries depend on the time and on the implementation, so all are explicit.

use crate::data::values::stream::{Counters, Delivery, StreamId};
use crate::data::{Skew, Stream};
use crate::runtime::ChangeWriter;

/// Sends a new entry, and the trim that came with it.
pub(super) fn entry(
    changes: &mut ChangeWriter<'_>,
    key: &[u8],
    (id, fields): (StreamId, &[&[u8]]),
    is_trimmed: bool,
) {
    let (id, length) = (id.to_string(), length(changes, key));
    let (id, length) = (id.as_bytes(), length.as_bytes());
    match is_trimmed {
        true => changes.command_with(&[b"XADD", key, b"MAXLEN", length, id], fields),
        false => changes.command_with(&[b"XADD", key, id], fields),
    }
}

pub(super) fn trim(changes: &mut ChangeWriter<'_>, key: &[u8]) {
    let length = length(changes, key);
    changes.command(&[b"XTRIM", key, b"MAXLEN", length.as_bytes()]);
}

fn length(changes: &ChangeWriter<'_>, key: &[u8]) -> String {
    let stream = changes.stream(key);
    stream.map_or(0, Stream::len).to_string()
}

/// Sends the entries from a place on, and the counters.
pub(crate) fn entries_from(changes: &mut ChangeWriter<'_>, key: &[u8], first: usize) {
    let Some(stream) = changes.stream(key) else {
        return;
    };
    for (id, fields) in stream.range(first..stream.len()) {
        let fields = fields.iter().flat_map(|(name, value)| [name, value]);
        changes.command_with(&[b"XADD", key, id.to_string().as_bytes()], fields);
    }
    // An import knows the true counters only in its last piece.
    if stream.counters().entries_added >= stream.len() as u64 {
        counters(changes, key);
    }
}

/// Sends the numbers that XSETID sets.
pub(super) fn counters(changes: &mut ChangeWriter<'_>, key: &[u8]) {
    if let Some(counters) = changes.stream(key).map(Stream::counters) {
        set_counters(changes, key, counters);
    }
}

fn set_counters(changes: &mut ChangeWriter<'_>, key: &[u8], counters: Counters) {
    if counters.last_id < counters.last_deleted || i64::try_from(counters.entries_added).is_err() {
        // Redis would refuse these numbers in XSETID.
        return changes.value(key);
    }
    changes.command(&[
        b"XSETID",
        key,
        counters.last_id.to_string().as_bytes(),
        b"ENTRIESADDED",
        counters.entries_added.to_string().as_bytes(),
        b"MAXDELETEDID",
        counters.last_deleted.to_string().as_bytes(),
    ]);
}

pub(super) fn new_consumer(changes: &mut ChangeWriter<'_>, key: &[u8], group: &[u8], name: &[u8]) {
    changes.command(&[b"XGROUP", b"CREATECONSUMER", key, group, name]);
}

/// Sends the place up to which a group has read.
pub(super) fn group_position(changes: &mut ChangeWriter<'_>, key: &[u8], name: &[u8]) {
    let stream = changes.stream(key);
    let Some((group, counters)) =
        stream.and_then(|it| Some((it.groups().get(name)?, it.counters())))
    else {
        return;
    };
    // A wrong ENTRIESREAD can make a group count more entries than were added. Redis 8 would lower
    // that count, so the stream's own is raised for a moment.
    let excess = group
        .entries_read
        .filter(|count| *count > counters.entries_added && i64::try_from(*count).is_ok());
    if let Some(entries_added) = excess {
        set_counters(
            changes,
            key,
            Counters {
                entries_added,
                ..counters
            },
        );
    }
    let entries_read = group.entries_read.and_then(|it| i64::try_from(it).ok());
    changes.command(&[
        b"XGROUP",
        b"SETID",
        key,
        name,
        group.last_id.to_string().as_bytes(),
        b"ENTRIESREAD",
        entries_read.unwrap_or(-1).to_string().as_bytes(),
    ]);
    if excess.is_some() {
        set_counters(changes, key, counters);
    }
}

/// Sends the deliveries of some entries to a group, and acknowledges those that are not pending.
/// A released entry goes to a consumer with an empty name, as delivered at time 0.
/// The caller must omit deleted entries that are still pending, because XCLAIM would drop them.
pub(super) fn deliveries(
    changes: &mut ChangeWriter<'_>,
    key: &[u8],
    name: &[u8],
    ids: impl IntoIterator<Item = StreamId>,
) {
    let Some(stream) = changes.stream(key) else {
        return;
    };
    let groups = stream.groups();
    let Some(group) = groups.get(name) else {
        return;
    };
    let found = ids
        .into_iter()
        .map(|id| (id, groups.delivery(group.number, id)));
    for run in Vec::from_iter(found).chunk_by(|left, right| left.1 == right.1) {
        let ids = run.iter().map(|(id, _)| id.to_string());
        match run[0].1 {
            Some(delivery) => {
                let consumer = groups.name_of(group.number, delivery.consumer);
                let head = [b"XCLAIM", key, name, consumer.unwrap_or_default(), b"0"];
                let options = claim_options(delivery, changes.skew);
                changes.command_with(&head, ids.chain(options));
            }
            None => changes.command_with(&[b"XACK", key, name], ids),
        }
    }
}

/// Returns the options with which XCLAIM makes exactly this delivery.
fn claim_options(delivery: Delivery, skew: Skew) -> [String; 6] {
    let time_ms = skew.to_wall(delivery.delivered_ms());
    let [time, count] = [time_ms, delivery.count].map(|it| it.min(i64::MAX as u64));
    let (time, count) = (time.to_string(), count.to_string());
    ["TIME", &time, "RETRYCOUNT", &count, "FORCE", "JUSTID"].map(String::from)
}
