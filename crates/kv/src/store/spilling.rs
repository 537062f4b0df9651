//! Keeps a store within its node's memory, between commands. Nothing here changes the state.
//!
//! Bales that are in memory go to the disk first. Then a *sweep* walks over the keys, and bales the values that no
//! command has used since the sweep before the last.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Store;
use crate::data::keyspace::Sweep;
use crate::data::{Key, Position, Value};
use crate::spill::{Fetch, Spill};
use crate::system::{SYSTEM_DATABASE, TRANSIT_DATABASE};

/// The work of one step of a sweep, in bytes: from a quarter of a millisecond to four.
const STEP_BYTES_MIN: u64 = 128 << 10;
const STEP_BYTES_MAX: u64 = 2 << 20;

/// Between those bounds, a step does this part of the wanted work.
const STEPS_PER_ORDER: u64 = 32;

/// A sweep passes every key, so it must be able to free this much for each.
const GAIN_BYTES_PER_KEY: u64 = 16;

/// The bytes after which reads bring nothing back until the memory is sampled again.
const WARMED_BYTES_MAX: u64 = 8 << 20;

/// The progress of the sweeps.
#[derive(Debug, Default)]
pub(super) struct Sweeper {
    /// The database and the position of the next key. `None` between two sweeps.
    cursor: Option<(u8, Position)>,
    /// The bytes that the node's last sample of its memory has asked for.
    wanted_bytes: u64,
    /// True if that sample allows one more step, even of a sweep that promises nothing.
    may_step: bool,
    /// The bytes that reads have brought back since that sample.
    warmed_bytes: u64,
    /// The loose bytes that the last sweep could not take, because indexes or frozen views hold them.
    held_bytes: u64,
    /// The loose bytes that the current sweep has not met yet.
    unmet_bytes: u64,
    /// True if a view existed at the last sample, or at a step since.
    had_views: bool,
    /// Cold keys that return to memory once their bales are read.
    warming: VecDeque<(u8, Key, Fetch)>,
}

impl Store {
    /// Returns true if this node has or makes bales.
    #[inline]
    pub fn uses_bales(&self) -> bool {
        self.state.bale_gate.is_some()
    }

    pub fn spill(&self) -> &Arc<Spill> {
        &self.spill
    }

    /// Returns the part of [`Store::data_bytes`] that is in bales at this node.
    pub fn baled_bytes(&self) -> u64 {
        let databases = self.state.databases().iter();
        databases.map(|it| it.keys().count().baled_bytes).sum()
    }

    /// Returns the part of those bytes that takes no memory.
    pub fn spilled_bytes(&self) -> u64 {
        self.baled_bytes()
            .saturating_sub(self.spill.figures().memory_bytes)
    }

    /// Returns true if the paused command can do nothing until a read ends.
    #[inline]
    pub fn awaits_bales(&self) -> bool {
        self.uses_bales() && self.state.work().awaits_bales()
    }

    /// Drops a read that has paused before it began, and returns its bales. Repeat it when they are ready.
    pub fn take_waiting_read(&self) -> Option<Fetch> {
        let may_leave =
            self.state.work().is_at_gate() && !self.state.is_paused() && !self.spill.is_crowded();
        may_leave.then(|| self.state.work().take_held().fetch)
    }

    /// Takes the memory that the data may still use. A negative number asks to free that much.
    pub fn set_spare_memory(&mut self, bytes: i64) {
        self.plan_repacking();
        let wanted_bytes = self.spill.allow(bytes);
        let (has_views, loose_bytes) = (self.state.has_views(), self.loose_bytes());
        let (is_on, sweeper) = (self.spills(), &mut self.sweeper);
        sweeper.wanted_bytes = wanted_bytes;
        sweeper.warmed_bytes = 0;
        sweeper.may_step = true;
        sweeper.held_bytes = sweeper.held_bytes.min(loose_bytes);
        if std::mem::replace(&mut sweeper.had_views, has_views) && !has_views {
            (sweeper.held_bytes, sweeper.unmet_bytes) = (0, 0);
        }
        if self.baled_bytes() == 0 && !self.is_paused() {
            self.spill.empty_cache();
            self.state.work().take_held();
            self.sweeper.warming.clear();
            self.state.bale_gate.take_if(|_| !is_on);
        }
    }

    /// Returns true if waiting for the disk or for a sweep will free memory.
    pub fn can_spill_more(&self) -> bool {
        let has_view_ended = self.sweeper.had_views && !self.state.has_views();
        let held_bytes = self.sweeper.held_bytes * u64::from(!has_view_ended);
        self.spill.has_excess() || (self.spills() && self.is_worth_sweep(held_bytes))
    }

    /// Returns true between two commands, also those of a script or a transaction. One entry can warm any number of
    /// values, so a sweep cannot wait for its end.
    pub fn may_sweep(&self) -> bool {
        !self.state.work().has_task() && self.ending.is_none()
    }

    /// Returns true if [`Store::step_spilling`] needs a turn.
    #[inline]
    pub fn has_spill_work(&self) -> bool {
        match self.sweeper.warming.front() {
            _ if !self.uses_bales() || !self.may_sweep() => false,
            _ if self.repacker.has_work() => true,
            Some((.., fetch)) => fetch.is_ready(),
            None => {
                self.sweeper.wanted_bytes > 0
                    && self.spills()
                    && self.is_worth_sweep(self.sweeper.held_bytes)
            }
        }
    }

    /// Does a short step of the work that is due. With `has_room`, that brings back the values that are read often,
    /// and after `spill no` all data.
    pub fn step_spilling(&mut self, has_room: bool) {
        if !self.may_sweep() {
            return;
        }
        self.step_repacking(has_room);
        if !self.warm_some(has_room) {
            return;
        }
        let (may_step, wanted_bytes) = (
            std::mem::take(&mut self.sweeper.may_step),
            self.sweeper.wanted_bytes,
        );
        if may_step && !self.is_paused() {
            // Warming has used the bales of the last command. They would stay open until the next one.
            self.state.work().take_held();
        }
        let is_due = match self.spills() {
            true => {
                let held_bytes = if may_step { 0 } else { self.sweeper.held_bytes };
                wanted_bytes > 0 && self.is_worth_sweep(held_bytes)
            }
            false => has_room,
        };
        if is_due {
            self.sweep((wanted_bytes / STEPS_PER_ORDER).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX));
        }
    }

    /// Does all that is due on this thread, for a store that no replica drives.
    pub fn spill_if_short(&mut self) {
        while self.spill.read_next() {}
        if !self.spills() && self.spill.is_memory_critical() {
            self.state.set_overflow(true);
        }
        if !self.may_sweep() || !self.spills() || !self.spill.is_memory_short() {
            return;
        }
        // The first two sweeps may only forget uses.
        let mut sweeps_left = 3;
        while sweeps_left > 0 && self.is_worth_sweep(self.sweeper.held_bytes) {
            self.sweep(STEP_BYTES_MAX);
            sweeps_left -= usize::from(self.sweeper.cursor.is_none());
            while !self.warm_some(false) {
                self.spill.read_next();
            }
            self.spill.write_all();
        }
        self.spill.write_all();
        self.spill.stop_if_out_of_memory();
    }

    /// Returns true if enough loose bytes remain beside some that cannot go.
    fn is_worth_sweep(&self, held_bytes: u64) -> bool {
        let end_bytes = self.spill.end_bytes as u64;
        let gain_bytes_min = self.total_key_count() as u64 * GAIN_BYTES_PER_KEY.min(end_bytes);
        self.loose_bytes().saturating_sub(held_bytes) > gain_bytes_min.max(16 * end_bytes)
    }

    /// Returns the size of the values in memory that could be cold.
    pub fn loose_bytes(&self) -> u64 {
        let databases = (0..).zip(self.state.databases());
        let swept = databases.filter(|(number, _)| *number != SYSTEM_DATABASE);
        swept.map(|(_, it)| it.keys().count().loose_bytes).sum()
    }

    /// Warms the keys whose bales have been read. Returns true if no other waits.
    fn warm_some(&mut self, has_room: bool) -> bool {
        let Some(gate) = &mut self.state.bale_gate else {
            return false;
        };
        for (database, key) in gate.uses().take_reread() {
            if has_room && self.sweeper.warmed_bytes < WARMED_BYTES_MAX {
                let database = self.state.database_mut(database);
                let before = database.keys().count().baled_bytes;
                database.warm_if_read(&key);
                self.sweeper.warmed_bytes += before - database.keys().count().baled_bytes;
            }
        }
        while self
            .sweeper
            .warming
            .front()
            .is_some_and(|it| it.2.is_ready())
            && let Some((database, key, _fetch)) = self.sweeper.warming.pop_front()
        {
            self.state.database_mut(database).warm_if_read(&key);
        }
        self.sweeper.warming.is_empty()
    }

    fn sweep(&mut self, work_bytes: u64) {
        let Some(mut gate) = self.state.bale_gate.take() else {
            return;
        };
        self.sweeper.had_views |= self.state.has_views();
        if self.sweeper.cursor.is_none() {
            self.sweeper.unmet_bytes = self.loose_bytes();
            self.sweeper.cursor = Some((0, Position::FIRST));
        }
        let mut sweep = Sweep::new(self.spills().then_some(&self.spill), work_bytes as usize);
        let (sweeper, uses, mut recent_bytes) = (&mut self.sweeper, gate.uses(), 0);
        while let Some((number, from)) = sweeper.cursor
            && !sweep.is_over()
        {
            let mut is_recent = |key: &[u8], value: &Value| {
                let is_recent = uses.is_recent(key);
                recent_bytes += u64::from(is_recent) * value.data_bytes() as u64;
                is_recent
            };
            sweeper.cursor =
                match self
                    .state
                    .database_mut(number)
                    .sweep(from, &mut sweep, &mut is_recent)
                {
                    Some(next) => Some((number, next)),
                    None => (number < TRANSIT_DATABASE).then_some((number + 1, Position::FIRST)),
                };
            for (key, bale) in sweep.to_warm.drain(..) {
                let mut fetch = Fetch::for_scan();
                fetch.add(&bale);
                sweeper.warming.push_back((number, key, fetch));
            }
        }
        sweeper.wanted_bytes = sweeper.wanted_bytes.saturating_sub(sweep.baled_bytes);
        sweeper.unmet_bytes = sweeper
            .unmet_bytes
            .saturating_sub(sweep.baled_bytes + recent_bytes);
        if sweeper.cursor.is_none() {
            sweeper.held_bytes = sweeper.unmet_bytes;
            uses.age(self.total_key_count());
        }
        self.state.bale_gate = Some(gate);
    }
}
