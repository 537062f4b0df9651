//! SAVE, BGSAVE, LASTSAVE and INFO's persistence section.
//!
//! Saving takes a snapshot on this node, which shortens the log and the next start. Durability does
//! not depend on it, because acknowledged writes are in a majority's logs.

use crate::commands::prelude::*;
use crate::commands::replication::role;
use crate::connection::blocked::Awaited;
use crate::node::{Gateway, GroupRequest};

pub(crate) static ROWS: &[CommandSpec] = &[
    command(420, "lastsave", 1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[LOADING, STALE, FAST])
        .categories(&[category::ADMIN, category::DANGEROUS])
        .tips(&["nondeterministic_output"])
        .docs(
            "Returns when the data set was last written to disk.",
            "O(1)",
            "",
        )
        .facts(&UNAUDITED)
        .session(&reporting(lastsave)),
    command(463, "save", 1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING, NO_MULTI])
        .docs("Writes a snapshot of the data set to this node's disk.", "O(N)", "")
        .facts(&UNAUDITED)
        .session(&deferred(save)),
    command(464, "bgsave", -1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING])
        .docs(
            "Writes a snapshot of the data set to this node's disk in the background.",
            "O(1)",
            "[SCHEDULE]",
        )
        .facts(&UNAUDITED)
        .session(&in_place(bgsave)),
    command(465, "bgrewriteaof", 1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING])
        .docs("Compacts the log in the background.", "O(1)", "")
        .refused("there is no append-only file beside the log, and the log is cut behind snapshots by itself"),
];

const SAVE_IN_PROGRESS: &str = "ERR Background save already in progress";

/// `SAVE`: replies when the snapshot is durable. Only this connection waits for it.
fn save(node: &mut Node, deferred: Deferred) {
    node.gateway
        .errands
        .requests
        .push(GroupRequest::Snapshot(Some(deferred)));
}

impl Gateway {
    /// Continues a SAVE with the name of its snapshot, or with `None` if another is under way.
    pub fn await_snapshot(&mut self, saver: Deferred, name: Option<u64>) {
        match name {
            Some(name) => self.wait_for(saver, Awaited::Snapshot(name), None),
            None => self.answer(saver, |out| out.error(SAVE_IN_PROGRESS)),
        }
    }

    /// Returns true if a client waits in SAVE.
    pub fn has_savers(&self) -> bool {
        self.awaits_any(|awaited| matches!(awaited, Awaited::Snapshot(_)))
    }
}

/// Writes the reply to SAVE if its snapshot has ended.
pub(crate) fn poll_save(node: &Node, name: u64, out: &mut Encoder<'_>) {
    match node.group.compaction().outcome() {
        _ if !node.group.compaction().has_ended(name) => {}
        Some(Err(reason)) => out.error(format!("ERR the snapshot failed: {reason}")),
        _ => out.ok(),
    }
}

/// Returns true if a snapshot is requested or under way.
fn is_saving(node: &Node) -> bool {
    let mut requests = node.gateway.errands.requests.iter();
    node.group.compaction().is_running()
        || requests.any(|request| matches!(request, GroupRequest::Snapshot(_)))
}

/// `BGSAVE [SCHEDULE]`. SCHEDULE makes no difference: nothing else ever keeps a snapshot waiting.
fn bgsave(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match args {
        [_] => {}
        [_, option] if is(option, "schedule") => {}
        _ => return out.error(SYNTAX),
    }
    if is_saving(node) {
        return out.error(SAVE_IN_PROGRESS);
    }
    node.gateway
        .errands
        .requests
        .push(GroupRequest::Snapshot(None));
    out.simple("Background saving started");
}

/// `LASTSAVE`: when the last snapshot was finished, or, before the first, when the node started.
fn lastsave(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.integer(last_save_seconds(node) as i64);
}

fn last_save_seconds(node: &Node) -> u64 {
    let last = node.group.compaction().last();
    last.map_or(node.gateway.started.wall_ms, |last| last.wall_ms) / 1_000
}

/// INFO's section. The fields that begin with `rdb` are Redis's, about snapshots; those with `aof`
/// are about the log.
pub(super) fn info(node: &Node, fields: &mut Fields) {
    let compaction = node.group.compaction();
    let seconds = |seconds: Option<u64>| seconds.map_or(-1, |seconds| seconds as i64);
    let status = |is_good: bool| if is_good { "ok" } else { "err" };
    let is_saved = !matches!(compaction.outcome(), Some(Err(_)));
    let last = compaction.last();
    let is_loading = node.group.store().state().is_loading() || node.group.is_emptied();
    fields.add("loading", u8::from(is_loading));
    fields.add("async_loading", 0);
    fields.add(
        "rdb_changes_since_last_save",
        compaction.changes_since_last(),
    );
    fields.add("rdb_bgsave_in_progress", u8::from(is_saving(node)));
    fields.add("rdb_last_save_time", last_save_seconds(node));
    fields.add("rdb_last_bgsave_status", status(is_saved));
    fields.add(
        "rdb_last_bgsave_time_sec",
        seconds(compaction.took_seconds()),
    );
    fields.add(
        "rdb_current_bgsave_time_sec",
        seconds(compaction.running_seconds(node.gateway.now)),
    );
    fields.add("rdb_last_cow_size", 0);
    // Redisson 3.46 to 3.52 read INFO ALL. With 1, their locks pass `connected_slaves` to WAITAOF, which counts only
    // members, and would wait or fail. With 0, they use WAIT.
    let needs_wait = fields.is_all && role::counts_more_than_members(node, fields.is_direct);
    fields.add("aof_enabled", u8::from(!needs_wait));
    fields.add("aof_rewrite_in_progress", 0);
    fields.add("aof_rewrite_scheduled", 0);
    fields.add("aof_last_rewrite_time_sec", -1);
    fields.add("aof_current_rewrite_time_sec", -1);
    fields.add("aof_last_bgrewrite_status", "ok");
    fields.add(
        "aof_last_write_status",
        status(!node.group.consensus().disk_full),
    );
    fields.add("aof_last_cow_size", 0);
    fields.add("aof_current_size", node.gateway.stats.host.log_bytes);
    // The log continues the last snapshot, as an append-only file continues its base.
    fields.add("aof_base_size", last.map_or(0, |last| last.bytes));
    fields.add("aof_pending_rewrite", 0);
    fields.add("aof_buffer_length", node.gateway.outbox.unapplied_bytes());
    fields.add("aof_rewrite_buffer_length", 0);
    let consensus = node.group.consensus();
    let is_syncing = consensus.durable < consensus.last;
    fields.add("aof_pending_bio_fsync", u8::from(is_syncing));
    fields.add("aof_delayed_fsync", 0);
    fields.add("snapshot_index", last.map_or(0, |last| last.last.index.0));
    fields.add("snapshot_bytes", last.map_or(0, |last| last.bytes));
    fields.add(
        "snapshot_disk_bytes",
        node.gateway.stats.host.snapshot_bytes,
    );
    fields.add("log_disk_bytes", node.gateway.stats.host.log_bytes);
    fields.add("log_first_index", node.group.consensus().first.0);
    fields.add("log_bytes_since_snapshot", compaction.log_bytes());
}
