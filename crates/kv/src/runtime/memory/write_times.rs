//! Finds the time of a key's last write from its version, for OBJECT IDLETIME under an LRM policy.
//!
//! A version names an entry of the log. This node notes the times of a few entries, so a key costs
//! nothing. The notes are not replicated state.

/// The least time between two notes.
const GAP_MS: u64 = 100;

/// The number of notes at which they are thinned out.
const NOTES_MAX: usize = 4_096;

/// Thinning makes an entry look older by at most its age divided by this. About 100 notes remain
/// for each tripling of the age.
const AGE_PER_ERROR: u64 = 50;

#[derive(Debug)]
pub(super) struct WriteTimes {
    /// The index and the log time of some entries. Invariant: it is sorted, and not empty.
    notes: Vec<(u64, u64)>,
}

impl WriteTimes {
    pub(super) fn new(index: u64, time_ms: u64) -> WriteTimes {
        let notes = vec![(index, time_ms)];
        WriteTimes { notes }
    }

    pub(super) fn begin_entry(&mut self, index: u64, time_ms: u64) {
        if time_ms < self.notes[self.notes.len() - 1].1 + GAP_MS {
            return;
        }
        self.notes.push((index, time_ms));
        if self.notes.len() >= NOTES_MAX {
            self.thin_out(time_ms);
        }
    }

    /// Returns the time of an entry. An entry before the first note gets the time of that note.
    pub(super) fn time_ms(&self, index: u64) -> u64 {
        let count = self.notes.partition_point(|(noted, _)| *noted <= index);
        self.notes[count.saturating_sub(1)].1
    }

    /// Drops each note whose entries can take the time of an earlier note.
    fn thin_out(&mut self, now_ms: u64) {
        let mut kept = vec![self.notes[0]];
        for pair in self.notes[1..].windows(2) {
            let (kept_ms, end_ms) = (kept[kept.len() - 1].1, pair[1].1);
            if end_ms - kept_ms > (now_ms - end_ms) / AGE_PER_ERROR {
                kept.push(pair[0]);
            }
        }
        kept.extend(self.notes.last());
        self.notes = kept;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_entries_takes_few_notes_and_keeps_each_age_within_two_percent() {
        let (mut times, last) = (WriteTimes::new(0, 0), 86_400);
        (1..=last).for_each(|second| times.begin_entry(second, second * 1_000));
        assert!(times.notes.len() <= NOTES_MAX);
        for second in 0..=last {
            let error_ms = second * 1_000 - times.time_ms(second);
            assert!(error_ms <= (last - second) * 20, "{second}: {error_ms}");
        }
    }
}
