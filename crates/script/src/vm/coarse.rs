//! The counts of [`Rules::Coarse`](crate::Rules::Coarse), which old log entries need.
//!
//! Every call of these functions is part of the log's format, with its place and its argument. New
//! code does not call them. Under the metered rules they have no effect.

use super::{Raise, Stop, Vm};
use crate::value::Value;

/// Bytes of text read or written per step.
pub(crate) const BYTES_PER_STEP: usize = 16;

/// Values that are copied in one step.
pub(super) const VALUES_PER_STEP: usize = 8;

pub(super) const ERROR_STEPS: usize = 10;

/// Bytes of the heap that the collector visits in one step.
const COLLECTED_BYTES_PER_STEP: usize = 64;

impl Vm {
    #[inline]
    pub(crate) fn coarse_steps(&mut self, steps: usize) {
        self.coarse_step_count += steps as u64;
    }

    /// Counts steps for reading a value, if it is a string.
    #[inline]
    pub(crate) fn coarse_text(&mut self, value: Value) {
        if let Value::String(text) = value {
            self.coarse_steps(self.heap.strings.length(text) / BYTES_PER_STEP);
        }
    }

    /// Counts a string that a library function returns.
    pub(crate) fn coarse_result(&mut self, length: usize) -> Result<(), Raise> {
        self.coarse_fit(length)?;
        self.coarse_steps(1 + length / BYTES_PER_STEP);
        Ok(())
    }

    /// Fails if the run has allocated too much, or would with `bytes` more.
    #[inline]
    pub(crate) fn coarse_fit(&self, bytes: usize) -> Result<(), Raise> {
        let meter = &self.heap.meter;
        match meter.is_coarse() && meter.allocated().saturating_add(bytes) > meter.bytes_max() {
            true => Err(Raise::Stop(Stop::Memory)),
            false => Ok(()),
        }
    }

    /// Like [`Vm::coarse_fit`], for the functions that check only buffers above 1 MiB.
    pub(crate) fn coarse_fit_large(&self, bytes: usize) -> Result<(), Raise> {
        match bytes > 1 << 20 {
            true => self.coarse_fit(bytes),
            false => Ok(()),
        }
    }

    /// Collects garbage in one piece.
    #[cold]
    pub(super) fn coarse_collect(&mut self) -> Result<(), Raise> {
        self.coarse_fit(0)?;
        self.coarse_steps(self.heap.meter.allocated() / COLLECTED_BYTES_PER_STEP);
        self.begin_collection();
        self.heap.tidy_all();
        Ok(())
    }
}
