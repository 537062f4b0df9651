//! The leader's work on the [map of hot keys](super::heat): compares it with this node's marks.
//!
//! The leader writes a part when one of its keys is hotter than the map says. Keys that have cooled
//! wait for such a write, for an eviction or for the next minute. So steady reads write nothing.

use super::chooser::check_interval_ms;
use super::heat::{Heat, PART_COUNT, cells_of};
use super::usage::{KeyHash, Usage};
use crate::runtime::State;
use crate::system::{HeatChange, Policy};

/// The size of a part that has keys. Between these bounds it has a byte for each, so at most a
/// quarter of its cells are taken.
const PART_BYTES_MIN: usize = 8;
const PART_BYTES_MAX: usize = 1_024;

/// The buckets or the marks that are read in each [`check_interval_ms`], at most.
const INTERVAL_BUCKETS: usize = 4_096;
const INTERVAL_MARKS: usize = 16_384;

/// A step ends after it has read this many of both together, or has filled this many bytes.
const STEP_READS_MAX: usize = 4_096;
const STEP_BYTES_MAX: usize = 8_192;

/// The pause after a step pays for its bytes. So the map adds at most 32 KB a second to the log.
const BYTES_PER_MS: usize = 32;

/// The time between two passes that write the keys that have cooled.
const COOLING_MS: u64 = 60_000;

/// The leader's progress through the parts.
#[derive(Debug, Default)]
pub(super) struct Survey {
    next_part: u8,
    /// The parts that have not been compared since the last change of `seen`.
    parts_left: usize,
    /// The policy, the count of changed marks and the count of evictions at the last step.
    seen: Option<(Policy, u64, u64)>,
    /// The parts that remain of the last pass for cooled keys, and the time of its start.
    cooling_left: usize,
    cooled_ms: Option<u64>,
    stepped_ms: u64,
    pause_ms: u64,
    /// The part of [`check_interval_ms`] that the last step has left for the next, in marks.
    spare_marks: usize,
}

impl Survey {
    /// See [`Store::survey_heat`](crate::Store::survey_heat).
    pub(super) fn step(
        &mut self,
        state: &State,
        evicted_count: u64,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<HeatChange> {
        let (usage, policy) = (state.memory.usage.as_deref()?.borrow(), state.policy()?);
        let rest_ms = check_interval_ms(state) * (INTERVAL_MARKS - self.spare_marks) as u64
            / INTERVAL_MARKS as u64;
        let is_due = now_ms.abs_diff(self.stepped_ms) >= self.pause_ms.max(rest_ms);
        if !is_due || state.follows() {
            return None;
        }
        let seen = (policy, usage.change_count(), evicted_count);
        let last = self.seen.replace(seen);
        if last != Some(seen) {
            self.parts_left = PART_COUNT;
        }
        if now_ms.abs_diff(*self.cooled_ms.get_or_insert(now_ms)) >= COOLING_MS {
            (self.parts_left, self.cooling_left) = (PART_COUNT, PART_COUNT);
            self.cooled_ms = Some(now_ms);
        }
        let has_evicted = last.is_some_and(|(.., before)| before != evicted_count);
        let may_cool = has_evicted || self.cooling_left > 0;
        let (parts, has_risen) = self.compare(state, &usage, now_ms, bytes_max);
        (self.stepped_ms, self.pause_ms) = (now_ms, 0);
        if parts.is_empty() || !(has_risen || may_cool) {
            return None;
        }
        let bytes: usize = parts.iter().map(|(_, cells)| logged_bytes(cells)).sum();
        self.pause_ms = bytes.div_ceil(BYTES_PER_MS) as u64;
        Some(HeatChange { parts })
    }

    /// Returns the next parts that differ from the marks, and true if one of their keys has become hotter.
    fn compare(
        &mut self,
        state: &State,
        usage: &Usage,
        now_ms: u64,
        bytes_max: usize,
    ) -> (Vec<(u8, Vec<u8>)>, bool) {
        let (map, scale) = (&state.memory.heat, state.heat_scale(now_ms));
        // The last part may exceed the step's bytes, so each gets half.
        let (step_bytes, part_bytes) = (STEP_BYTES_MAX.min(bytes_max / 2), bytes_max / 2);
        let (mut parts, mut has_risen) = (Vec::new(), false);
        let (mut keys, mut bucket_count, mut mark_count, mut bytes) = (Vec::new(), 0, 0, 0);
        while self.parts_left > 0
            && bucket_count + mark_count < STEP_READS_MAX
            && bytes < step_bytes
        {
            let part = self.next_part;
            (self.next_part, self.parts_left) = (part.wrapping_add(1), self.parts_left - 1);
            self.cooling_left = self.cooling_left.saturating_sub(1);
            let (buckets, marks) = usage.reused_in(part);
            bucket_count += buckets;
            let marks = marks.inspect(|_| mark_count += 1);
            let heats = marks.map(|(tag, mark)| (tag, scale.heat(mark)));
            keys.clear();
            keys.extend(heats.filter(|(_, heat)| *heat != Heat::Cold));
            let size = match keys.len() {
                0 => 0,
                count => count.clamp(PART_BYTES_MIN, PART_BYTES_MAX).min(part_bytes),
            };
            let cells = cells_of(&keys, size);
            if cells != map.cells(part) {
                let is_hotter =
                    |&(tag, heat): &(u32, Heat)| heat > map.heat(KeyHash::new(part, tag));
                has_risen = has_risen || keys.iter().any(is_hotter);
                bytes += logged_bytes(&cells);
                parts.push((part, cells));
            }
        }
        let used_marks = mark_count.max(bucket_count * (INTERVAL_MARKS / INTERVAL_BUCKETS));
        self.spare_marks = match self.parts_left {
            0 => 0,
            _ => INTERVAL_MARKS.saturating_sub(used_marks),
        };
        (parts, has_risen)
    }
}

fn logged_bytes(cells: &[u8]) -> usize {
    HeatChange::HEADER_BYTES + cells.len()
}
