//! Stops a standby whose memory runs out, and lets it follow again once the data would fit.
//!
//! Nobody slows down for a standby, so an *overfull* one takes no entries. It then misses the deletions that would free
//! its memory. So it tells the leader how much data it could hold. Once the leader's data is smaller, the leader writes
//! a snapshot and sends it, and the standby frees its keys for that as any follower does.
//!
//! The standby keeps its log and its old snapshot until the new one is installed, so it never forgets an entry that it
//! has acknowledged. It can take no part in a failover during the load, so only one standby loads at a time.

use raft::{LogIndex, NodeId};

use crate::notice::Notice;

use super::control::{Control, SAMPLE_INTERVAL_US};
use super::gauge::MemorySample;
use super::inputs::{Readings, Situation};
use super::orders::Orders;

/// A shorter shortage, such as the copies beneath a snapshot, is not worth a transfer of all data.
const LASTING_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// The least time between two reports. It lets each regular sample through.
const REPORT_INTERVAL_US: u64 = SAMPLE_INTERVAL_US / 2;

/// The state of an overfull standby.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortage {
    next_report_us: u64,
    /// The leader has said that its snapshots fit from this entry on.
    pub(super) fits_from: Option<LogIndex>,
}

impl Control {
    /// Tells the leader how much data this standby could hold, if it has been overfull for a while.
    pub(super) fn report_overfull(
        &mut self,
        situation: &Situation,
        readings: &Readings,
        orders: &mut Orders,
    ) {
        let (sample, now_us) = (readings.sample, situation.now_us);
        if !readings.is_settled_standby || !is_overfull(sample) || readings.is_emptied {
            self.shortage = None;
            return;
        }
        let shortage = self.shortage.get_or_insert_with(|| {
            tracing::warn!(
                free_mib = sample.free_bytes >> 20,
                "this standby lacks memory, and stops following until the data fits: delete keys or add memory"
            );
            Shortage {
                next_report_us: now_us + LASTING_US,
                fits_from: None,
            }
        });
        if now_us < shortage.next_report_us {
            return;
        }
        shortage.next_report_us = now_us + REPORT_INTERVAL_US;
        if let Some(leader) = situation.leader {
            let bytes = holdable_bytes(sample, situation.data_bytes);
            (orders.messages).push((leader, Notice::Overfull(bytes).into()));
        }
    }

    /// As the leader, has a standby get a snapshot from after the moment at which the data became
    /// small enough.
    pub(super) fn on_overfull(
        &mut self,
        situation: &Situation,
        from: NodeId,
        holdable_bytes: u64,
        orders: &mut Orders,
    ) {
        let earlier = self.reports.of(from, situation).fitting;
        let least = earlier.map_or(situation.applied, |(index, _)| index);
        let fits = situation.leads_with_current_data()
            && situation.role(from).is_some_and(|it| it.is_standby)
            && situation.data_bytes < holdable_bytes;
        self.reports.row(from).fitting = fits.then_some((least, situation.now_us));
        let has_snapshot = situation.snapshot_index.is_some_and(|it| it >= least);
        orders.wants_snapshot = fits && !has_snapshot;
        orders.fitting_standby = (fits && has_snapshot).then_some((from, least));
    }

    pub(super) fn on_fits(&mut self, situation: &Situation, from: NodeId, index: LogIndex) {
        if let Some(shortage) = &mut self.shortage
            && situation.leader == Some(from)
        {
            shortage.fits_from = Some(index);
        }
    }
}

/// Returns true if further entries might end a standby's process.
#[inline]
pub(super) fn is_overfull(sample: MemorySample) -> bool {
    sample.is_in_force() && sample.free_bytes <= sample.reserve_bytes() / 2
}

/// Returns the size of the data that would leave a little more than the reserve free, if the process shrinks in
/// proportion. The result is below `data_bytes`, so a standby for which it was too hopeful asks for less next time.
fn holdable_bytes(sample: MemorySample, data_bytes: u64) -> u64 {
    let lacking_bytes = (sample.reserve_bytes() / 4 * 5).saturating_sub(sample.free_bytes);
    let resident_bytes = match sample.resident_bytes {
        0 => data_bytes.max(1),
        bytes => bytes,
    };
    let kept_bytes = resident_bytes.saturating_sub(lacking_bytes);
    (u128::from(data_bytes) * u128::from(kept_bytes) / u128::from(resident_bytes)) as u64
}
