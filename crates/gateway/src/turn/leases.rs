//! Answers reads by this node's lease, without a round trip.

use kv::Footprint;
use raft::LogIndex;

use crate::node::{Gateway, Node};
use crate::reply::run_independent;

impl Gateway {
    /// Returns true if reads have arrived in this turn, and have no read index yet.
    #[inline]
    pub fn has_new_reads(&self) -> bool {
        self.reads.has_new()
    }

    /// Gives those reads a committed read index from this node's lease.
    pub fn lease_reads(&mut self, index: LogIndex) {
        self.stats.reads_leased += self.reads.gathering().read_count();
        (self.reads).lease(index, self.now.mono_us, self.timeout_us());
    }

    /// Counts those reads as ones that no lease has served.
    pub fn count_unleased_reads(&mut self) {
        self.stats.reads_unleased += self.reads.gathering().read_count();
    }
}

impl Node<'_> {
    /// Answers the new reads whose keys lie outside the `footprint` of the unapplied entries, which end at `last`
    /// with the time `time_ms`. The others stay.
    pub fn run_leased_reads(&mut self, last: LogIndex, time_ms: u64, footprint: &mut Footprint) {
        let gateway = &mut *self.gateway;
        let mut plan = gateway.take_independent_reads(footprint);
        if plan.is_empty() {
            return;
        }
        plan.confirmed = (self.group.consensus().applied, gateway.now.mono_us);
        (plan.early_index, plan.is_leased) = (Some(last), true);
        let rest = run_independent(gateway, self.group, &plan, time_ms);
        gateway.stats.reads_leased += plan.read_count() - rest.read_count();
        gateway.reads.resume(rest);
    }
}
