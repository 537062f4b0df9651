//! Makes the writers of a growing cache wait for measurements.
//!
//! The room in the log is a forecast, and a store that has used it up refuses writes. A cache should
//! refuse nothing, and may not evict for a forecast. So while no limit of eviction lies within the
//! room, the gateways keep their unapplied writes within a part of it. When much of the room is used,
//! they [wait](Situation::awaits_room) until the members have measured a new one.

use super::inputs::{Readings, Situation};

/// The unapplied writes of all gateways may add this part of the room that is left.
const WINDOW_PARTS: u64 = 4;

/// Earlier writes count half after this time.
const HALF_LIFE_US: u64 = 1_000_000;

/// The recent growth of the data, and the log that has caused it. A short request can add much, as a
/// script or SETRANGE does.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The sizes of the data and of the new log at the last sample.
    last: Option<(u64, u64)>,
    added_bytes: u64,
    logged_bytes: u64,
    next_halving_us: u64,
}

impl Growth {
    pub(super) fn note(&mut self, situation: &Situation, readings: &Readings) {
        if situation.now_us >= self.next_halving_us {
            self.next_halving_us = situation.now_us + HALF_LIFE_US;
            (self.added_bytes, self.logged_bytes) = (self.added_bytes / 2, self.logged_bytes / 2);
        }
        // The keys of a snapshot come without any log.
        let is_loading = readings.is_emptied || readings.is_replaying;
        let sizes = (situation.data_bytes, readings.contents.new_log_bytes);
        let new = (!is_loading).then_some(sizes);
        // The count of the log begins again with each snapshot.
        if let Some((old, new)) = std::mem::replace(&mut self.last, new).zip(new)
            && new.1 >= old.1
        {
            self.added_bytes += new.0.saturating_sub(old.0);
            self.logged_bytes += new.1 - old.1;
        }
    }

    /// Returns the bytes of unapplied writes that a gateway may have, if the cache can outgrow its room.
    pub(super) fn window_bytes(&self, situation: &Situation) -> Option<u64> {
        let room = situation.room.filter(|_| situation.can_outgrow_room())?;
        let share = room.left(situation.data_bytes) / WINDOW_PARTS / situation.gateway_count();
        let scaled = u128::from(share) * u128::from(self.logged_bytes);
        Some(match self.added_bytes > self.logged_bytes {
            true => (scaled / u128::from(self.added_bytes)) as u64,
            false => share,
        })
    }
}
