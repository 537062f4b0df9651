//! Loops that can pause, for native commands on many elements.
//!
//! A paused command is executed again in the next turn, and nothing else runs in between. So its handler finds the
//! same keys and reaches the same loops in the same order. A [`Task`] counts these loops. It skips the finished
//! ones and continues the one that was interrupted. Once the turn is used up, it skips all others.
//!
//! ```text
//! let (mut task, mut removed) = context.task::<i64>();
//! task.repeat(0..keys.len(), steps::CHANGE, |part| {
//!     for key in &keys[part] {
//!         removed += i64::from(context.remove(KeyEvent::DEL, key));
//!     }
//! });
//! if let Some(removed) = task.finish(context.work(), removed) {
//!     out.integer(removed);
//! }
//! ```
//!
//! A handler follows three rules:
//!
//! 1. Code outside of the loops runs in every turn. Before `finish`, it must be quick, change nothing and reply nothing.
//! 2. Every turn reaches the finished loops again, in the same order.
//! 3. The result must not depend on how a loop is cut into parts, because each release cuts it differently.
//!
//! The parts of a loop depend only on its charges, and a task pauses only between parts. So the
//! [meter] reaches the same total wherever a node pauses. Code that a later turn
//! repeats runs without a limit, and its charges are dropped.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use buggify::Point;

use super::meter::{self, Meter};
use super::turn::{PausedTask, Position, Work};
use crate::spill::{self, Bale, Fetch};

/// The least that one element of a loop is charged, in steps. The structures that it uses may charge more.
pub(crate) mod steps {
    /// Reading the next element of a collection, and comparing or copying it.
    pub(crate) const VISIT: u64 = 2;
    /// Writing an element to the reply.
    pub(crate) const REPLY: u64 = 4;
    /// Finding a key or a member.
    pub(crate) const LOOKUP: u64 = 10;
    /// Inserting or removing a key or a member.
    pub(crate) const CHANGE: u64 = 25;
}

/// The number of bytes that a loop handles in one step.
const BYTES_PER_STEP: usize = 64;

/// The approximate steps of a part. A task can pause after each part.
const PART_STEPS: u64 = 4_096;

/// The most elements in the first part of a loop. They may be far larger than usual.
const FIRST_PART_MAX: usize = 16;

/// A part has at most this multiple of the elements of the part before it.
const PART_GROWTH_MAX: usize = 8;

/// The bytes of scattered bales that a loop requests together, unless one part needs more.
const SCATTERED_BYTES: usize = 1 << 20;

/// The loops of one command in one turn.
#[derive(Debug)]
pub(crate) struct Task {
    position: Position,
    /// The number of loops that the handler has reached in this turn.
    loops_reached: usize,
    /// The steps that the command may take in this turn. `None`: it may not pause.
    steps_max: Option<u64>,
    steps_taken: u64,
    /// The meter at the pause, until the handler reaches the interrupted loop again.
    resumed: Option<Meter>,
    /// The meter at the pause in this turn.
    paused: Option<Meter>,
    /// The bales of the current loop, and the number of its elements that need no others.
    fetch: Option<Box<Fetch>>,
    ready_count: usize,
}

impl Task {
    /// Continues the paused task with its state, or begins one with the default state.
    pub(crate) fn resume<S: Any + Default>(work: &Work, may_pause: bool) -> (Task, S) {
        let mut steps_max = work.task_steps();
        let (position, resumed, state, fetch) = match work.take_task() {
            None => (Position::default(), None, S::default(), None),
            Some(paused) => {
                // Each turn decodes the arguments and finds the keys again. That must not take
                // longer than the work itself.
                steps_max = steps_max.max(Meter::current().steps_since(Meter::UNLIMITED));
                let state = paused.state.downcast::<S>();
                let state = *state.expect("the paused command runs before any other");
                (paused.position, Some(paused.meter), state, paused.fetch)
            }
        };
        let task = Task {
            position,
            loops_reached: 0,
            steps_max: may_pause.then_some(steps_max),
            steps_taken: 0,
            resumed,
            paused: None,
            fetch,
            ready_count: usize::MAX,
        };
        (task, state)
    }

    /// Makes the next loop, which has `count` elements, pause until its bales are read. `request` must add those of
    /// the given part. It returns the number of the loop's first elements that then need no further bale.
    pub(crate) fn read_ahead(
        &mut self,
        count: usize,
        request: impl FnOnce(Range<usize>, &mut Fetch) -> usize,
    ) {
        let Position {
            loops_done,
            elements_done,
            part_length,
            ..
        } = self.position;
        if self.has_paused() || self.steps_max.is_none() || self.loops_reached < loops_done {
            return;
        }
        let end = count.min(
            elements_done
                + if part_length == 0 {
                    FIRST_PART_MAX
                } else {
                    part_length
                },
        );
        let mut fetch = Box::<Fetch>::default();
        let ready_count = meter::free(|| request(elements_done..end, &mut fetch));
        fetch.count_wait();
        self.ready_count = if fetch.is_ready() { ready_count } else { 0 };
        self.fetch = Some(fetch);
    }

    /// Like [`Task::read_ahead`], for a loop in which each element needs its own few bales.
    pub(crate) fn read_each_ahead<B: IntoIterator<Item = Arc<Bale>>>(
        &mut self,
        count: usize,
        bales_of: impl Fn(usize) -> B,
    ) {
        self.read_ahead(count, |part, fetch| {
            fetch_each(part, count, fetch, bales_of)
        });
    }

    /// Runs `action` exactly once, after the loops before it.
    pub(crate) fn once(&mut self, action: impl FnOnce()) {
        if self.reach_loop() {
            action();
            self.end_loop();
        }
    }

    /// Calls `body` with consecutive parts of `range`.
    pub(crate) fn repeat(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        mut body: impl FnMut(Range<usize>),
    ) {
        self.repeat_until(range, steps_each, |part| {
            body(part);
            false
        });
    }

    /// Calls `body` with consecutive parts of `range`, until it returns true.
    pub(crate) fn repeat_until(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        mut body: impl FnMut(Range<usize>) -> bool,
    ) {
        self.repeat_parts(range, steps_each, |part, _| Ok(body(part)));
    }

    /// Like [`Task::repeat_until`], but `body` also gets the meter at the start of its part, and may return bales
    /// to wait for. It then gets the same part and meter again, so the parts and their charges stay the same.
    #[inline]
    pub(super) fn repeat_parts(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        mut body: impl FnMut(Range<usize>, Meter) -> Result<bool, Box<Fetch>>,
    ) {
        if !self.reach_loop() {
            return;
        }
        while self.position.elements_done < range.len() {
            let length = match self.position.part_length {
                0 => part_length(FIRST_PART_MAX, steps_each),
                length => length,
            };
            let start = range.start + self.position.elements_done;
            let count = length.min(range.end - start);
            if self.steps_max.is_some_and(|max| self.steps_taken >= max)
                || self.position.elements_done + count > self.ready_count
            {
                return self.pause();
            }
            let before = (self.position.part_start.take()).unwrap_or_else(Meter::current);
            let is_done = match body(start..start + count, before) {
                Ok(is_done) => is_done,
                Err(fetch) => {
                    fetch.count_wait();
                    (self.position.part_start, self.fetch) = (Some(before), Some(fetch));
                    return self.pause();
                }
            };
            let charged = Meter::current().steps_since(before);
            if is_done {
                self.steps_taken += charged;
                break;
            }
            let steps = charged.max(steps_each.saturating_mul(count as u64));
            meter::charge((steps - charged) as usize);
            self.steps_taken += steps;
            self.position.elements_done += count;
            if self.position.elements_done < range.len() {
                self.steps_taken += spill::take_uncharged_steps();
                self.position.part_length =
                    part_length(PART_GROWTH_MAX * length, steps / count as u64);
            }
        }
        self.end_loop();
    }

    /// Calls `body` with consecutive parts of a range of bytes, until it returns true. `passes` is
    /// the cost of `body`, as a multiple of copying its part.
    pub(crate) fn repeat_bytes(
        &mut self,
        range: Range<usize>,
        passes: u64,
        mut body: impl FnMut(Range<usize>) -> bool,
    ) {
        let offset = |block: usize| range.end.min(range.start + block * BYTES_PER_STEP);
        self.repeat_until(0..range.len().div_ceil(BYTES_PER_STEP), passes, |blocks| {
            body(offset(blocks.start)..offset(blocks.end))
        });
    }

    /// Calls `visit` for each item until it fails. After an error, the handler must reply and return.
    pub(crate) fn try_each<T, E>(
        &mut self,
        items: &[T],
        steps_each: u64,
        mut visit: impl FnMut(&T) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        self.repeat_until(0..items.len(), steps_each, |part| {
            result = items[part].iter().try_for_each(&mut visit);
            result.is_err()
        });
        result
    }

    /// Calls `visit` for the elements at `range`. `elements` returns those of a part.
    pub(crate) fn each<I: Iterator>(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        elements: impl Fn(Range<usize>) -> I,
        mut visit: impl FnMut(I::Item),
    ) {
        self.repeat(range, steps_each, |part| {
            elements(part).for_each(&mut visit)
        });
    }

    /// Calls `visit` for the elements at `range`, in either direction. `elements` returns those of a part.
    pub(crate) fn walk<I: DoubleEndedIterator>(
        &mut self,
        range: Range<usize>,
        is_reverse: bool,
        elements: impl Fn(Range<usize>) -> I,
        mut visit: impl FnMut(I::Item),
    ) {
        self.repeat(range.clone(), steps::REPLY, |part| match is_reverse {
            false => elements(part).for_each(&mut visit),
            true => elements(mirror(part, &range)).rev().for_each(&mut visit),
        });
    }

    /// Returns the state if all loops are done. Otherwise keeps it for the next turn, and the handler must return.
    pub(crate) fn finish<S: Any + Send>(self, work: &Work, state: S) -> Option<S> {
        let Some(meter) = self.paused else {
            debug_assert!(self.resumed.is_none(), "the paused loop was not reached");
            return Some(state);
        };
        work.pause_task(PausedTask {
            position: self.position,
            meter,
            state: Box::new(state),
            fetch: self.fetch,
        });
        None
    }

    /// Returns true if the turn is used up, so that all further loops are skipped.
    pub(crate) fn has_paused(&self) -> bool {
        self.paused.is_some()
    }

    pub(super) fn may_pause(&self) -> bool {
        self.steps_max.is_some()
    }

    fn pause(&mut self) {
        self.paused = Some(Meter::current());
        Meter::UNLIMITED.install();
    }

    /// Returns true if the loop that the handler has reached must run.
    fn reach_loop(&mut self) -> bool {
        self.loops_reached += 1;
        let runs = self.paused.is_none() && self.loops_reached > self.position.loops_done;
        if runs && let Some(meter) = self.resumed.take() {
            meter.install();
        }
        runs
    }

    fn end_loop(&mut self) {
        self.ready_count = usize::MAX;
        self.position = Position {
            loops_done: self.loops_reached,
            ..Position::default()
        };
    }
}

/// Requests the bales of a part's elements, and of some after them. Returns the number of the loop's first elements
/// that then need no further bale, of `count`.
pub(crate) fn fetch_each<B: IntoIterator<Item = Arc<Bale>>>(
    part: Range<usize>,
    count: usize,
    fetch: &mut Fetch,
    bales_of: impl Fn(usize) -> B,
) -> usize {
    let end = count.min(part.start + part.len().max(PART_STEPS as usize));
    let bytes_max = fetch.bytes() + SCATTERED_BYTES;
    let is_beyond = |at: &usize| {
        let mut bales = bales_of(*at).into_iter();
        bales.any(|bale| (*at >= part.end && fetch.bytes() > bytes_max) || !fetch.add(&bale))
    };
    (part.start..end)
        .find(is_beyond)
        .unwrap_or(end)
        .max(part.end)
}

/// Returns the number of elements in a part, if each takes `steps_each`.
#[inline]
fn part_length(length_max: usize, steps_each: u64) -> usize {
    // The simulator's commands are short. All nodes of such a run cut alike.
    if buggify::is_active(Point::LongCommandPaused) {
        return 1;
    }
    match (length_max as u64).saturating_mul(steps_each) {
        ..=PART_STEPS => length_max,
        _ => (PART_STEPS / steps_each).max(1) as usize,
    }
}

/// Returns the part that is as far from the end of `range` as `part` is from its start.
pub(crate) fn mirror(part: Range<usize>, range: &Range<usize>) -> Range<usize> {
    let sum = range.start + range.end;
    sum - part.end..sum - part.start
}
