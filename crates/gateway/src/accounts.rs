//! The node's *accounts*, which say where its memory is.
//!
//! The allocator and the kernel give the totals, and each holder estimates its share. The rest is
//! `other`, so a holder that nothing counts shows there. `quorate/tests/accounts.rs` looks for such
//! holders. No estimate visits all keys or all clients.

use crate::node::Node;
use crate::record;
use crate::spilling::SpillReport;

/// The memory that the log on disk takes for each entry.
const LOG_INDEX_BYTES: u64 = 5;

record! {
    /// A node's memory by account. INFO, MEMORY, the metrics and the status all show this record.
    #[derive(Default)]
    pub struct MemoryReport;
    fn of(node: &Node, allocations: kv::Allocations);
    /// Keys, values, expiries, and the notes for eviction.
    "mem_data" pub data_bytes: u64 = allocations.data_bytes;
    "mem_indexes" pub index_bytes: u64 = node.group.store().index_totals().bytes;
    /// Entries in memory, batches on their way into the log, and the queues to other nodes.
    "mem_log" pub log_bytes: u64 = node.entry_bytes() + node.link_bytes() + node.log_index_bytes();
    /// Connections, and all that the node keeps for them.
    "mem_clients" pub client_bytes: u64 = node.client_bytes();
    /// Compiled and running scripts and functions.
    "mem_scripts" pub script_bytes: u64 = allocations.script_bytes + allocations.function_bytes;
    /// The allocated bytes that no other account has.
    "mem_other" pub other_bytes: u64 = 0;
    /// The resident bytes that are not allocated: gaps, free pages, stacks and the program's code.
    "mem_waste" pub waste_bytes: u64 = 0;
    /// The memory of the machine, the cgroup or `ulimit`; 0 if it is unknown.
    "mem_limit" pub limit_bytes: u64 =
        node.group.memory_sample().map_or(node.gateway.stats.host.usable_memory_bytes, |it| it.total_bytes);
    /// The last step that the node takes against a lack of memory, or "none".
    "mem_pressure" pub pressure: String = node.group.pressure().name().into();
    /// The number of that step, from 0 for none.
    "mem_pressure_step" pub pressure_step: u64 = node.group.pressure() as u64;
    "" pub spill: SpillReport = SpillReport::of_group(node.group);
}

impl MemoryReport {
    /// Returns the name and the bytes of each account.
    pub fn accounts(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let accounts = [
            ("data", self.data_bytes),
            ("indexes", self.index_bytes),
            ("log", self.log_bytes),
            ("clients", self.client_bytes),
            ("scripts", self.script_bytes),
            ("other", self.other_bytes),
            ("waste", self.waste_bytes),
        ];
        accounts.into_iter()
    }

    /// Returns the sum of all accounts.
    pub fn total_bytes(&self) -> u64 {
        self.accounts().map(|it| it.1).fold(0, u64::saturating_add)
    }

    /// Returns the sum without the waste.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.total_bytes() - self.waste_bytes
    }

    /// Fits the estimates to the measured totals. Without the allocator's count, nothing is waste.
    fn balance(mut self, live_bytes: Option<u64>, resident_bytes: u64) -> Self {
        let counted_bytes = self.total_bytes();
        let live_bytes = live_bytes.unwrap_or(resident_bytes.max(counted_bytes));
        // The estimate counts copies and zeros in full.
        self.data_bytes -= counted_bytes
            .saturating_sub(live_bytes)
            .min(self.data_bytes);
        self.other_bytes = live_bytes.saturating_sub(counted_bytes);
        self.waste_bytes = resident_bytes.saturating_sub(live_bytes);
        self
    }
}

impl Node<'_> {
    /// Returns the node's accounts.
    pub fn memory_report(&self) -> MemoryReport {
        self.memory_report_with(self.group.store().allocations())
    }

    /// Returns the most memory that the data can be holding, if the allocator counts. This samples no keys.
    pub fn data_bytes_max(&self) -> Option<u64> {
        let (live_bytes, indexes) = (
            self.gateway.duties.defrag.live_bytes()?,
            self.group.store().index_totals(),
        );
        // The data may share all that waits for an index, and the queues to peers share the log's entries.
        let others =
            indexes.bytes - indexes.queued_bytes + self.entry_bytes() + self.client_bytes();
        Some(live_bytes.saturating_sub(others))
    }

    pub(crate) fn memory_report_with(&self, allocations: kv::Allocations) -> MemoryReport {
        let (live_bytes, host) = (
            self.gateway.duties.defrag.live_bytes(),
            &self.gateway.stats.host,
        );
        MemoryReport::of(self, allocations).balance(live_bytes, host.rss_bytes)
    }

    /// Counts the active connections, and keeps their holdings within the limit. Call it at each tick.
    pub(crate) fn tick_accounts(&mut self) {
        let gateway = &mut *self.gateway;
        let maxmemory = self.group.store().setting(&kv::MAXMEMORY);
        let spare_bytes = (gateway.settings.account_limit.bytes(maxmemory))
            .unwrap_or(gateway.room.free.holding_bytes_max());
        let bytes_max = (gateway.connections.account)
            .limit_holdings(gateway.config.entry_bytes_max, spare_bytes);
        gateway.watchers.tracking.bytes_max = Some(bytes_max);
        gateway.connections.tick_audits();
        let timeout_us = gateway.timeout_us();
        gateway
            .connections
            .tick_uploads(gateway.now.mono_us, timeout_us);
        if gateway.stats.startup_bytes.is_none() {
            self.gateway.stats.startup_bytes = Some(self.memory_report().other_bytes);
        }
    }

    /// Returns the bytes of the entries and batches in memory. The disk's queue shares them.
    pub(crate) fn entry_bytes(&self) -> u64 {
        let cached = self.group.raft().status().log_cache_bytes;
        let unapplied = self.gateway.outbox.unapplied_bytes();
        match self.group.raft().is_leader() {
            // A leader's log shares the bytes of its batches.
            true => cached.max(unapplied) as u64,
            false => (cached + unapplied) as u64,
        }
    }

    /// Returns the bytes in the queues between this node and others.
    pub(crate) fn link_bytes(&self) -> u64 {
        let (gateway, members) = (&self.gateway, self.group.members().keys());
        let peer_bytes: u64 = members.map(|id| gateway.link(*id).queued_bytes).sum();
        peer_bytes + gateway.stats.link_queue_bytes + gateway.sharded.inbox_bytes() as u64
    }

    fn log_index_bytes(&self) -> u64 {
        let consensus = self.group.consensus();
        LOG_INDEX_BYTES * consensus.last.0.saturating_sub(consensus.first.0)
    }

    fn client_bytes(&self) -> u64 {
        let (gateway, watchers) = (&self.gateway, &self.gateway.watchers);
        let bytes = gateway.connections.account.allocated_bytes()
            + gateway.reads.memory()
            + watchers.tracking.memory()
            + watchers.pubsub.reported.memory()
            + watchers.pubsub.backlog.bytes()
            + gateway.sidecars.kept.index_bytes()
            + gateway.sharded.agent.broadcast_bytes();
        bytes as u64 + self.group.store().workers().query_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accounts_add_up_to_the_measured_totals() {
        for (live, resident, expected) in [
            (Some(130), 200, [100, 20, 70]),
            // The data has copies.
            (Some(50), 200, [40, 0, 150]),
            // Some allocations are not touched yet.
            (Some(130), 90, [100, 20, 0]),
            (None, 200, [100, 90, 0]),
            (None, 0, [100, 0, 0]),
        ] {
            let estimates = MemoryReport {
                data_bytes: 100,
                log_bytes: 10,
                ..MemoryReport::default()
            };
            let it = estimates.balance(live, resident);
            assert_eq!([it.data_bytes, it.other_bytes, it.waste_bytes], expected);
        }
    }
}
