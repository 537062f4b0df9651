//! MULTI, EXEC, DISCARD and WATCH. A transaction is stored within one log entry, and its watched
//! versions are compared when that entry is applied.

use bytes::Bytes;
use group::entry::batch::{Watch, push_transaction};
use group::entry::command::{Command, Reader};
use kv::row::{access, keys};

use crate::commands::kinds::{Kind, kind};
use crate::commands::prelude::*;
use crate::connection::Multi;
use crate::outbox::plan::{Plan, Step};
use crate::resumption::Notice;

/// Begins the row of a command of this file.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Transactions, since)
        .categories(&[category::TRANSACTION])
}

pub(crate) static ROWS: &[CommandSpec] = &[
    row(600, "multi", 1, "1.2.0")
        .flags(&[NOSCRIPT, LOADING, STALE, FAST, ALLOW_BUSY])
        .docs("Begins to gather commands into a transaction.", "O(1)", "")
        .session(&Kind::Multi),
    row(601, "exec", 1, "1.2.0")
        .flags(&[NOSCRIPT, LOADING, STALE, SKIP_SLOWLOG])
        .docs(
            "Executes the gathered commands as one entry of the log.",
            "Depends on the commands",
            "",
        )
        .session(&Kind::Exec),
    row(602, "discard", 1, "2.0.0")
        .flags(&[NOSCRIPT, LOADING, STALE, FAST, ALLOW_BUSY])
        .docs(
            "Throws the gathered commands away.",
            "O(N), N being the number of gathered commands",
            "",
        )
        .session(&Kind::Discard),
    row(603, "watch", -2, "2.2.0")
        .flags(&[NOSCRIPT, LOADING, STALE, FAST, ALLOW_BUSY])
        .keys(&[keys(1, -1, 1, access::INSPECT)])
        .docs(
            "Makes the next EXEC depend on keys staying as they are.",
            "O(N), N being the number of keys",
            "key [key ...]",
        )
        .shards(kv::ShardRule::Watch)
        .session(&Kind::Watch),
    row(604, "unwatch", 1, "2.2.0")
        .flags(&[NOSCRIPT, LOADING, STALE, FAST, ALLOW_BUSY])
        .docs("Forgets the watched keys.", "O(1)", "")
        .session(&Kind::Unwatch),
];

/// EXEC after a command was refused while queueing.
pub(crate) const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
pub(crate) const EXEC_WITHOUT_MULTI: &str = "ERR EXEC without MULTI";
pub(crate) const DISCARD_WITHOUT_MULTI: &str = "ERR DISCARD without MULTI";
pub(crate) const NESTED_MULTI: &str = "ERR MULTI calls can not be nested";
pub(crate) const WATCH_INSIDE_MULTI: &str = "ERR WATCH inside MULTI is not allowed";

/// Returns true if a pause of writes holds back any of the queued commands.
pub(crate) fn is_paused_as_write(multi: &Multi, store: &kv::Store) -> bool {
    let mut reader = Reader::new(&multi.commands);
    std::iter::from_fn(|| reader.command().ok()).any(|command| {
        COMMANDS
            .by_id(command.id)
            .is_some_and(|spec| store.is_paused_as_write(spec, &command.args))
    })
}

/// Remembers the versions that the keys have at this point of the log.
pub(crate) fn watch(
    node: &mut Node,
    client: ClientId,
    command: &Command<'_>,
    out: &mut Encoder<'_>,
) {
    let store = node.group.store();
    let (connection, keys) = (node.connection(client), &command.args[1..]);
    // A sidecar brings the versions that the keys had when its client watched them at another node.
    let brought = (connection.attachment.as_mut()).map(|it| std::mem::take(&mut it.versions));
    let versions = match brought.filter(|it| it.len() == keys.len()) {
        Some(versions) => versions,
        None => Vec::from_iter(keys.iter().map(|it| store.watched_version(command.db, it))),
    };
    connection.watch(keys.iter().zip(&versions).map(|(key, version)| Watch {
        db: command.db,
        key: Bytes::copy_from_slice(key),
        version: *version,
    }));
    if connection.attachment.is_some() {
        out.raw(&Notice::Versions(versions).to_bytes());
    }
    out.ok();
}

/// Adds a transaction's commands after its `Exec` step. `is_logged` is true if the batch has its reads too.
pub(crate) fn push_steps(plan: &mut Plan, client: ClientId, multi: &Multi, is_logged: bool) {
    if multi.write_count == multi.count {
        return (0..multi.count).for_each(|_| plan.write(client));
    }
    for_each(multi, |kind, bytes| {
        let length = bytes.len() as u32;
        match kind {
            Kind::Write => plan.write(client),
            Kind::Read => plan.encoded(client, Step::Read { length, is_logged }, bytes),
            _ => plan.encoded(client, Step::Session { length }, bytes),
        }
    });
}

/// Adds a queued transaction to a batch: what it watches, then its writes.
pub(crate) fn push_writes(batch: &mut Vec<u8>, multi: &Multi, watches: &[Watch]) {
    push_transaction(batch, watches, multi.write_count);
    if multi.write_count == multi.count {
        return batch.extend_from_slice(&multi.commands);
    }
    for_each(multi, |kind, bytes| {
        if matches!(kind, Kind::Write) {
            batch.extend_from_slice(bytes);
        }
    });
}

/// Like [`push_writes`], with the reads, so that every replica can make the replies that depend on the data.
pub(crate) fn push_all(batch: &mut Vec<u8>, multi: &Multi, watches: &[Watch]) {
    if !multi.has_local_commands() {
        push_transaction(batch, watches, multi.count);
        return batch.extend_from_slice(&multi.commands);
    }
    let mut on_data = Vec::new();
    for_each(multi, |kind, bytes| {
        on_data.extend(matches!(kind, Kind::Read | Kind::Write).then_some(bytes));
    });
    push_transaction(batch, watches, on_data.len() as u32);
    on_data.iter().for_each(|it| batch.extend_from_slice(it));
}

fn for_each<'a>(multi: &'a Multi, mut visit: impl FnMut(Kind, &'a [u8])) {
    let mut reader = Reader::new(&multi.commands);
    while !reader.is_at_end() {
        let start = reader.position();
        let command = reader.command().expect("this gateway encoded the queue");
        visit(kind(command.id), &multi.commands[start..reader.position()]);
    }
}
