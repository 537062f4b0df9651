//! Decides when this node spills although its state says `spill no`.
//!
//! It does so while a `spill yes` may be on its way: in the log that it has not applied since its last load, or in its
//! own configuration. Afterwards, the data returns as it does after `spill no`.

use kv::SPILL;

use super::MemorySample;
use crate::group::Group;

/// With less free memory, a load that goes on gets its process killed. Between two measurements, it copies
/// some MiB into bales.
const USED_UP_BYTES_MAX: u64 = 8 << 20;

impl MemorySample {
    /// Returns true if a load must spill. A node that refuses growth has over twice this memory free, so it can
    /// load its own data without that.
    pub fn is_critical(self) -> bool {
        self.is_in_force()
            && self.free_bytes <= (self.reserve_bytes() / 2).min(self.total_bytes / 8)
    }

    /// Returns true if a load cannot go on.
    pub fn is_used_up(self) -> bool {
        self.is_in_force() && self.free_bytes <= (self.reserve_bytes() / 3).min(USED_UP_BYTES_MAX)
    }
}

impl Group {
    /// Begins to spill if a sample calls for it. `is_configured` is true while a `spill yes` of this node's
    /// configuration has not reached the log.
    pub fn begin_overflow(&mut self, sample: MemorySample, is_configured: bool) {
        let is_behind = self.consensus.applied < self.consensus.commit;
        let store = &mut self.machine.store;
        let is_due = match is_configured {
            true => sample.calls_for_spilling(),
            false => store.is_catching_up() && is_behind && sample.is_critical(),
        };
        if is_due && !store.spills() && store.spill().health().state.takes_writes() {
            store.state_mut().set_overflow(true);
        }
    }

    /// Leaves the decision to the state once no `spill yes` is on its way.
    #[inline]
    pub fn end_overflow(&mut self, is_configured: bool) {
        if self.store().is_catching_up() && self.has_ended_probe() && self.is_current() {
            self.machine.store.end_catch_up();
        }
        let store = &mut self.machine.store;
        if !store.state().overflows() || store.is_catching_up() || is_configured {
            return;
        }
        store.state_mut().set_overflow(false);
        if store.setting(&SPILL) == 0 && store.baled_bytes() > 0 {
            tracing::warn!(
                spilled_mib = store.baled_bytes() >> 20,
                "this node has spilled in order to load its data, but spill is no; if the data does not fit, \
                 add memory or run CONFIG SET spill yes"
            );
        }
    }
}
