//! The places where a run pauses: between instructions, and between the pieces of a library function.
//!
//! A run pauses at the first such place at which its steps have reached the requested count. Pausing
//! and resuming must charge nothing, because replicas pause at different counts.

use super::{Next, Raise, Vm};
use crate::cost;

/// The result of a piece: the function's result, or `None` if more pieces follow.
pub(crate) type Piece = Result<Option<Next>, Raise>;

/// The rest of a library function that has paused.
pub(super) type Pieces = Box<dyn FnMut(&mut Vm) -> Piece + Send>;

impl Vm {
    /// Runs the rest of a library function by calling `piece` until it has a result. The run may
    /// pause between two pieces, so [`cost::CALL_MAX`] does not apply. No garbage is collected
    /// meanwhile, so `piece` may keep values.
    #[inline]
    pub(crate) fn in_pieces(
        &mut self,
        mut piece: impl FnMut(&mut Vm) -> Piece + Send + 'static,
    ) -> Result<Next, Raise> {
        self.run_pieces(&mut piece)?.ok_or_else(|| {
            self.pieces = Some(Box::new(piece));
            Raise::Interrupt
        })
    }

    /// Continues a library function that has paused.
    #[cold]
    pub(super) fn resume_pieces(&mut self) -> Result<Next, Raise> {
        let mut pieces = self.pieces.take().expect("a function has paused");
        self.run_pieces(&mut pieces)?.ok_or_else(|| {
            self.pieces = Some(pieces);
            Raise::Interrupt
        })
    }

    /// Returns `None` if the run must pause.
    #[inline(always)]
    fn run_pieces(&mut self, piece: &mut impl FnMut(&mut Vm) -> Piece) -> Piece {
        self.deadline = u64::MAX;
        while self.heap.meter.work.get() < self.pause_at_work {
            if self.heap.is_untidy() {
                self.heap.tidy();
                continue;
            }
            self.charge(cost::ITEM);
            if let Some(next) = piece(self)? {
                self.heap.tidy_all();
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    /// Charges for the next part of a library function's work.
    ///
    /// # Errors
    /// Fails if the function cannot pause and has already worked for too long.
    #[inline]
    pub(crate) fn spend(&self, work: u64) -> Result<(), Raise> {
        self.spend_until(self.deadline, work)
    }

    /// Like [`Vm::spend`], for a loop within one piece. `deadline` is from [`Vm::call_deadline`].
    #[inline]
    pub(crate) fn spend_until(&self, deadline: u64, work: u64) -> Result<(), Raise> {
        if self.heap.meter.work.get() > deadline {
            return Err(too_much_work());
        }
        self.charge(work);
        Ok(())
    }

    /// Returns the meter's work at which a loop fails that begins now and cannot pause.
    #[inline]
    pub(crate) fn call_deadline(&self) -> u64 {
        match self.heap.meter.is_coarse() {
            true => u64::MAX,
            false => self.heap.meter.work.get() + cost::CALL_MAX,
        }
    }

    /// Sets the step count at which the run pauses.
    pub(crate) fn pause_at(&mut self, steps: u64) {
        self.pause_at_steps = steps;
        self.pause_at_work = match self.heap.meter.is_coarse() {
            true => u64::MAX,
            false => steps.saturating_mul(cost::STEP),
        };
        self.heap.meter.alarm = 0;
    }

    /// Answers the meter's alarm between two instructions. Returns true if the run must pause.
    #[cold]
    pub(super) fn attend(&mut self) -> bool {
        while self.heap.meter.work.get() < self.pause_at_work {
            if self.heap.is_untidy() {
                self.heap.tidy();
            } else if self.heap.meter.is_collection_due() {
                self.begin_collection();
            } else {
                self.heap.meter.alarm = self.pause_at_work;
                return false;
            }
        }
        true
    }

    /// Begins a collection. Between instructions, all live values are on the stacks.
    pub(super) fn begin_collection(&mut self) {
        self.heap.meter.charge_each(self.threads.len(), cost::ITEM);
        let threads = self.threads.iter().flatten().chain([&self.thread]);
        let stacks = threads.flat_map(|thread| &thread.stack);
        let loaded = (self.permanent_codes..self.codes.len()).map(|at| &self.codes[at as u32]);
        let constants = loaded.flat_map(|code| &code.constants);
        let roots = stacks.chain(constants).copied();
        self.heap.begin_collection(roots);
    }
}

#[cold]
fn too_much_work() -> Raise {
    Raise::message("too much work for one call: pass less data at a time")
}
