//! The spill files of one process.

use std::collections::{BTreeMap, VecDeque};
use std::panic::resume_unwind;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kv::{FileRange, SpillDisk, SpillHealth, SpillState};

use crate::report::FaultClass;

const PAGE_BYTES: usize = 4 << 10;

/// The time of a call from which the server says that the disk hangs.
const HUNG_US: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Disk(Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    /// The pages by file and offset.
    pages: BTreeMap<(u32, u32), Page>,
    /// The time of the process's last step.
    pub(super) now_us: u64,
    /// The last fault, and its end.
    pub(super) fault: Option<(FaultClass, u64)>,
    /// True while the disk is full, whatever that fault is.
    pub(super) stays_full: bool,
    /// True while the node reads. The judges get each page as it was written.
    pub(super) shows_damage: bool,
    /// True once the node has got a wrong block or an error.
    pub(super) has_failed_read: bool,
    /// The reason for which the node has asked to end.
    pub(super) stop_reason: Option<String>,
    /// The calls that the node has asked for, and that have no event yet.
    pub(super) new_read_count: usize,
    pub(super) wants_writer: bool,
    pub(super) wants_turn: bool,
    /// The starts of the running calls.
    pub(super) reads_us: VecDeque<u64>,
    pub(super) write_us: Option<u64>,
    /// The outcome of the last write.
    pub(super) write_state: SpillState,
    /// True if a loader must spill.
    pub(super) is_memory_short: bool,
}

#[derive(Debug, Default)]
struct Page {
    written: Vec<u8>,
    stored: Vec<u8>,
}

impl Disk {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    pub(super) fn suffers(&self, class: FaultClass) -> bool {
        (self.fault).is_some_and(|(it, until_us)| it == class && self.now_us < until_us)
            || (self.stays_full && class == FaultClass::SpillFull)
    }

    /// Flips one bit of one page.
    pub(super) fn flip(&mut self, choice: usize) {
        let nth = choice % self.pages.len().max(1);
        if let Some(Page { stored, .. }) = self.pages.values_mut().nth(nth)
            && let Some(at) = (choice >> 16).checked_rem(stored.len())
        {
            stored[at] ^= 1 << ((choice >> 12) % 8);
        }
    }

    /// Ends the fault, and undoes the damage that the node has not found.
    pub(super) fn heal(&mut self) {
        self.fault = None;
        (self.pages.values_mut()).for_each(|it| it.stored.clone_from(&it.written));
    }

    fn block(&self, range: FileRange, bytes_of: fn(&Page) -> &[u8]) -> Vec<u8> {
        let mut block = vec![0; range.length as usize];
        for (part, place) in block.chunks_mut(PAGE_BYTES).zip(places(range)) {
            let bytes = self.pages.get(&place).map_or(&[][..], bytes_of);
            let length = bytes.len().min(part.len());
            part[..length].copy_from_slice(&bytes[..length]);
        }
        block
    }
}

impl SpillDisk for Disk {
    fn write(&self, blocks: &[(FileRange, &[u8])], _: bool) -> bool {
        let mut state = self.state();
        state.write_state = match () {
            () if state.suffers(FaultClass::SpillFull) => SpillState::Full,
            () if state.suffers(FaultClass::SpillFailing) => SpillState::Failing,
            () => SpillState::Ok,
        };
        let is_taken = state.write_state.takes_writes();
        let is_lost = state.suffers(FaultClass::SpillLostWrite);
        // A write that fails has done a part of its work.
        let count = blocks.len() / if is_taken { 1 } else { 2 };
        for (range, block) in &blocks[..count] {
            for (part, place) in block.chunks(PAGE_BYTES).zip(places(*range)) {
                let page = state.pages.entry(place).or_default();
                page.written = part.to_vec();
                if !is_lost {
                    page.stored = part.to_vec();
                }
            }
        }
        is_taken
    }

    fn read(&self, range: FileRange, _: Vec<u8>) -> Result<Vec<u8>, String> {
        let mut state = self.state();
        let written = Ok(state.block(range, |it| &it.written));
        if !state.shows_damage {
            return written;
        }
        let read = match state.suffers(FaultClass::SpillFailing) {
            true => Err("the disk fails".to_owned()),
            false => Ok(state.block(range, |it| &it.stored)),
        };
        state.has_failed_read |= read != written;
        read
    }

    fn punch_holes(&self, ranges: &[FileRange]) {
        let mut state = self.state();
        for place in ranges.iter().copied().flat_map(places) {
            state.pages.remove(&place);
        }
    }

    fn remove(&self, file: u32) {
        self.state().pages.retain(|place, _| place.0 != file);
    }

    fn wake_reader(&self) {
        self.state().new_read_count += 1;
    }

    fn wake_reactor(&self) {
        self.state().wants_turn = true;
    }

    fn wake_writer(&self) {
        self.state().wants_writer = true;
    }

    fn stop(&self, range: FileRange, reason: &str) -> ! {
        let reason = format!("cannot read {range:?} of the spill files: {reason}");
        self.state().stop_reason = Some(reason.clone());
        resume_unwind(Box::new(reason))
    }

    fn health(&self) -> SpillHealth {
        let state = self.state();
        let [read_wait_us, write_wait_us] = [state.reads_us.front().copied(), state.write_us]
            .map(|start_us| start_us.map_or(0, |it| state.now_us - it));
        SpillHealth {
            state: match state.write_state {
                SpillState::Ok if read_wait_us.max(write_wait_us) >= HUNG_US => SpillState::Hung,
                other => other,
            },
            read_wait_us,
            write_wait_us,
            free_bytes: u64::from(!state.suffers(FaultClass::SpillFull)) << 34,
            ..SpillHealth::default()
        }
    }

    fn is_memory_short(&self) -> bool {
        self.state().is_memory_short
    }
}

/// Returns the file and the offset of each page of a block.
fn places(range: FileRange) -> impl Iterator<Item = (u32, u32)> {
    let offsets = (range.offset..range.offset + range.length).step_by(PAGE_BYTES);
    offsets.map(move |offset| (range.file, offset))
}
