//! The MEMORY command. MEMORY USAGE reads a key and is in `kv`.

mod doctor;

use crate::accounts::MemoryReport;
use crate::commands::prelude::*;

pub(crate) static ROWS: &[CommandSpec] = &[data_row("", "memory").subcommands(&[
    subcommand(422, "memory", "doctor", 2)
        .in_group(Group::Server, "4.0.0")
        .tips(EACH_SHARD_TIPS)
        .docs("Comments on the use of memory.", "O(1)", "")
        .session(&reporting(doctor::doctor)),
    help_row(423, "memory", Group::Server, "4.0.0"),
    subcommand(424, "memory", "malloc-stats", 2)
        .in_group(Group::Server, "4.0.0")
        .tips(EACH_SHARD_TIPS)
        .docs("Reports the counters of the allocator.", "O(1)", "")
        .session(&in_place(malloc_stats)),
    subcommand(425, "memory", "purge", 2)
        .in_group(Group::Server, "4.0.0")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .docs("Asks the allocator to release unused memory.", "O(1)", "")
        .session(&in_place(purge)),
    subcommand(426, "memory", "stats", 2)
        .in_group(Group::Server, "4.0.0")
        .tips(EACH_SHARD_TIPS)
        .docs("Reports memory usage.", "O(1)", "")
        .session(&reporting(stats)),
    data_row("memory", "usage"),
])];

/// The node's accounts in Redis's terms. INFO and MEMORY STATS share them.
pub(super) struct Figures {
    pub(super) report: MemoryReport,
    pub(super) allocations: kv::Allocations,
    pub(super) allocated_bytes: u64,
    pub(super) startup_bytes: u64,
    /// The allocated bytes beyond the count of the data.
    pub(super) overhead_bytes: u64,
    pub(super) dataset_percentage: f64,
    /// The resident bytes for each allocated one. Redis's `used_memory` is the allocator's count.
    pub(super) fragmentation: f64,
    /// The account of the clients, split into Redis replicas and all others.
    pub(super) replica_bytes: u64,
    pub(super) normal_bytes: u64,
}

impl Figures {
    pub(super) fn of(node: &Node) -> Figures {
        let (gateway, store) = (&node.gateway, node.group.store());
        let allocations = store.allocations();
        let report = node.memory_report_with(allocations);
        let allocated_bytes = gateway
            .duties
            .defrag
            .live_bytes()
            .unwrap_or(report.allocated_bytes());
        let replicas = gateway.connections.iter().filter(|(_, it)| it.is_attached);
        let replica_bytes = replicas.map(|(_, it)| it.total_bytes() as u64).sum();
        Figures {
            allocations,
            allocated_bytes,
            startup_bytes: gateway.stats.startup_bytes.unwrap_or(0),
            overhead_bytes: allocated_bytes.saturating_sub(store.data_bytes()),
            dataset_percentage: percentage(report.data_bytes, allocated_bytes),
            fragmentation: percentage(gateway.stats.host.rss_bytes, allocated_bytes) / 100.0,
            replica_bytes,
            normal_bytes: report.client_bytes.saturating_sub(replica_bytes),
            report,
        }
    }
}

/// `MEMORY MALLOC-STATS`
fn malloc_stats(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(allocated) = node.gateway.duties.defrag.live_bytes() else {
        return out.bulk(b"Stats not supported for the current allocator");
    };
    let host = &node.gateway.stats.host;
    let (resident, peak) = (host.rss_bytes, host.rss_peak_bytes);
    let lines = format!("Allocated: {allocated}\nResident: {resident}\nPeak resident: {peak}\n");
    out.bulk(lines.as_bytes());
}

/// `MEMORY PURGE`. The work goes on after the reply.
fn purge(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.gateway.duties.defrag.request();
    out.ok();
}

/// `MEMORY STATS`: the applicable fields in Redis's order, and then the accounts.
fn stats(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let (store, figures) = (node.group.store(), Figures::of(node));
    let keys: usize = (0..kv::DATABASE_COUNT).map(|db| store.key_count(db)).sum();
    let (report, total) = (&figures.report, figures.allocated_bytes);
    let peak = node.gateway.stats.host.rss_peak_bytes.max(total);
    let counts = [
        ("peak.allocated", peak),
        ("total.allocated", total),
        ("startup.allocated", figures.startup_bytes),
        ("replication.backlog", 0),
        ("clients.slaves", figures.replica_bytes),
        ("clients.normal", figures.normal_bytes),
        ("cluster.links", node.link_bytes()),
        ("aof.buffer", node.entry_bytes()),
        ("lua.caches", figures.allocations.script_bytes),
        ("functions.caches", figures.allocations.function_bytes),
        ("overhead.total", figures.overhead_bytes),
        ("keys.count", keys as u64),
        (
            "keys.bytes-per-key",
            report.data_bytes.checked_div(keys as u64).unwrap_or(0),
        ),
        ("dataset.bytes", store.data_bytes()),
    ];
    let ratios = [
        ("dataset.percentage", figures.dataset_percentage),
        ("peak.percentage", percentage(total, peak)),
        ("fragmentation", figures.fragmentation),
    ];
    let sizes = [
        ("fragmentation.bytes", report.waste_bytes),
        ("node.limit", report.limit_bytes),
        ("node.pressure", report.pressure_step),
    ];
    out.map(counts.len() + ratios.len() + sizes.len() + report.accounts().count());
    for (name, count) in counts {
        integer_field(out, name, count as i64);
    }
    for (name, ratio) in ratios {
        key(out, name);
        out.double(ratio);
    }
    for (name, size) in sizes {
        integer_field(out, name, size as i64);
    }
    for (name, bytes) in report.accounts() {
        integer_field(out, &format!("account.{name}"), bytes as i64);
    }
}

/// Returns `part` as a percentage of `whole`, or 0 if `whole` is 0.
pub(super) fn percentage(part: u64, whole: u64) -> f64 {
    match whole {
        0 => 0.0,
        whole => part as f64 * 100.0 / whole as f64,
    }
}
