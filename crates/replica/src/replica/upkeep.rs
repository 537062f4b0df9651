//! Shares one budget of time in each turn among the work that no client has asked for.
//!
//! Every entry begins by removing expired and evicted keys. The log prescribes that, so it only takes from the budget.
//! The other jobs work in short steps, and begin one only while time is left. So clients are served between two steps.
//!
//! A job never waits for two turns in a row, because each must keep up with the writes. The jobs change no state,
//! so replicas agree whatever their stopwatches say.

use buggify::Point;

use super::Replica;

const BUDGET_US: u64 = 200;

/// The work that can wait, in the order of a turn.
#[derive(Clone, Copy, Debug)]
enum Job {
    /// The leader chooses the next victims.
    Eviction,
    Spilling,
    Compaction,
}

/// The budget of the current turn.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    spent_us: u64,
    turn: u64,
    /// By job, the turn in which it was put off.
    waiting_since: [Option<u64>; 3],
    /// True from a tick until eviction has had its step.
    pub(super) is_eviction_due: bool,
    /// True if compaction may follow the replies of the turn that has ended.
    pub(super) may_compact: bool,
}

impl Upkeep {
    /// Returns true if eviction needs another turn. The other jobs ask for theirs.
    #[inline]
    pub(super) fn has_put_off_eviction(&self) -> bool {
        self.waiting_since[Job::Eviction as usize].is_some()
    }

    /// Returns true if a job may take a step now.
    fn admit(&mut self, job: Job) -> bool {
        let since = &mut self.waiting_since[job as usize];
        let may_run = self.spent_us < BUDGET_US || since.is_some_and(|turn| turn < self.turn);
        *since = (!may_run).then_some(self.turn);
        may_run
    }

    fn end_turn(&mut self) {
        self.may_compact = self.admit(Job::Compaction);
        (self.spent_us, self.turn) = (0, self.turn + 1);
    }
}

impl Replica {
    /// Does some upkeep, and takes its time from the budget.
    #[inline]
    pub(super) fn charge_upkeep<T>(&mut self, work: impl FnOnce(&mut Replica) -> T) -> T {
        let start_us = self.gateway.timing.read_us();
        let result = work(self);
        self.upkeep.spent_us += match buggify::point(Point::UpkeepSlow) {
            true => BUDGET_US,
            false => self.gateway.timing.read_us().saturating_sub(start_us),
        };
        result
    }

    /// Does a step of eviction if one is due. Returns true if a write then waits for another round.
    #[inline]
    pub(super) fn step_eviction(&mut self) -> bool {
        if !self.upkeep.is_eviction_due || !self.upkeep.admit(Job::Eviction) {
            return false;
        }
        self.upkeep.is_eviction_due = false;
        let is_busy = self.is_busy();
        self.charge_upkeep(|it| it.gateway.step_eviction(&it.group, is_busy))
    }

    /// Gives the rest of the budget to spilling, and then to compaction.
    #[inline]
    pub(super) fn end_upkeep(&mut self) {
        self.group.free_passed_values();
        if self.group.store().uses_bales() && self.upkeep.admit(Job::Spilling) {
            self.charge_upkeep(|it| it.group.step_spilling());
        }
        self.upkeep.end_turn();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a turn in which expiry and each step take these times. Returns the jobs that ran.
    fn turn(upkeep: &mut Upkeep, expiry_us: u64, step_us: u64) -> [bool; 3] {
        upkeep.spent_us += expiry_us;
        let [evicts, spills] = [Job::Eviction, Job::Spilling].map(|job| {
            // A turn can have several rounds.
            let runs = upkeep.admit(job) || upkeep.admit(job);
            upkeep.spent_us += u64::from(runs) * step_us;
            runs
        });
        upkeep.end_turn();
        [evicts, spills, upkeep.may_compact]
    }

    #[test]
    fn no_step_begins_once_the_time_is_spent() {
        for (expiry_us, step_us, expected) in [
            (0, 99, [true, true, true]),
            (0, 100, [true, true, false]),
            (100, 100, [true, false, false]),
            (200, 0, [false, false, false]),
        ] {
            assert_eq!(turn(&mut Upkeep::default(), expiry_us, step_us), expected);
        }
    }

    #[test]
    fn endless_expiry_starves_no_job() {
        let mut upkeep = Upkeep::default();
        for number in 0..6 {
            assert_eq!(turn(&mut upkeep, 1_000, 100), [number % 2 == 1; 3]);
        }
    }
}
