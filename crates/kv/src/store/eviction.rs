//! The node's part of an LRU, LFU or LRM policy: it reports reads, and chooses victims while it leads.

use super::Store;
use crate::runtime::VictimChooser;
use crate::system::{HeatChange, VictimChange};

impl Store {
    /// Returns true under an LRU, LFU or LRM policy. Otherwise the other methods here do nothing.
    #[inline]
    pub fn lists_victims(&self) -> bool {
        self.state.lists_victims()
    }

    /// Returns true under an LRU or LFU policy. Otherwise reads leave no trace.
    #[inline]
    pub fn notes_use(&self) -> bool {
        self.state.notes_use()
    }

    /// Returns a report of the reads since the last call, if there were any. Call it at every tick,
    /// and send the report to the other members.
    pub fn take_read_report(&self, now_ms: u64) -> Option<Vec<u8>> {
        self.state.take_read_report(now_ms)
    }

    /// Notes the reads in another member's report. Any bytes are safe.
    pub fn merge_read_report(&self, report: &[u8]) {
        self.state.merge_read_report(report);
    }

    /// Returns a change that the leader must write to the log, of about `bytes_max` bytes at most.
    /// Call it at every tick, unless the last change is still on its way.
    pub fn choose_victims(
        &self,
        chooser: &mut VictimChooser,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<VictimChange> {
        let evicted_count = self.local.counters(&self.state).evicted.get();
        chooser.choose(&self.state, evicted_count, now_ms, bytes_max)
    }

    /// Like [`Store::choose_victims`], for the map of hot keys.
    pub fn survey_heat(
        &self,
        chooser: &mut VictimChooser,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<HeatChange> {
        let evicted_count = self.local.counters(&self.state).evicted.get();
        chooser.survey_heat(&self.state, evicted_count, now_ms, bytes_max)
    }
}
