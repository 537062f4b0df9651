//! Guesses the next keys of a script that numbers them by a counter, as BullMQ does with its jobs.
//!
//! Each new number would be a miss, and all scripts that use the counter would miss the same key. So after misses
//! of rising numbers, the relay also borrows the following keys. As with the read-ahead of a file, their count
//! doubles while the numbers go on, and falls to zero when they jump.

use std::collections::BTreeMap;

/// The most keys that follow one miss.
const AHEAD_MAX: u64 = 256;

/// The numbers that a series may skip. The keys of the first shard never miss.
const GAP_MAX: u64 = 6;

/// The table starts again when it has this many series. A longer key belongs to none.
const SERIES_MAX: usize = 1_024;
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Successors {
    /// The last missed number and the last guessed one, by the bytes before and behind the number.
    series: BTreeMap<(Vec<u8>, Vec<u8>), (u64, u64)>,
}

impl Successors {
    /// Notes a key that a script has missed. Returns the keys that it will probably need next.
    pub(crate) fn after(&mut self, key: &[u8]) -> Vec<Vec<u8>> {
        let Some((before, number, behind)) = split(key) else {
            return Vec::new();
        };
        if self.series.len() >= SERIES_MAX {
            self.series.clear();
        }
        let series = self.series.entry((before.to_vec(), behind.to_vec()));
        let (missed, guessed) = series.or_insert((number, number));
        if number == *missed {
            return Vec::new();
        }
        let goes_on = (*missed..=*guessed + GAP_MAX).contains(&number);
        let count = if goes_on { 2 * (number - *missed) } else { 0 };
        (*missed, *guessed) = (number, number + count.min(AHEAD_MAX));
        let named = |it: u64| [before, it.to_string().as_bytes(), behind].concat();
        (number + 1..=*guessed).map(named).collect()
    }
}

/// Finds the last part of a key between colons that is a number.
fn split(key: &[u8]) -> Option<(&[u8], u64, &[u8])> {
    let mut end = Some(key.len()).filter(|it| *it <= KEY_BYTES_MAX)?;
    for part in key.rsplit(|byte| *byte == b':') {
        let start = end - part.len();
        if let Some(number) = resp::parse_i64(part).and_then(|it| u64::try_from(it).ok()) {
            return Some((&key[..start], number, &key[end..]));
        }
        end = start.saturating_sub(1);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guesses_grow_with_a_series_and_end_with_it() {
        let mut successors = Successors::default();
        let mut after = |number: u64| successors.after(format!("q:7:{number}:lock").as_bytes());
        assert_eq!(after(1).len(), 0);
        assert_eq!(after(2), [b"q:7:3:lock", b"q:7:4:lock"]);
        let counts = [2, 5, 12, 27, 58, 121, 248, 503, 510, 9_000, 8_999].map(|it| after(it).len());
        assert_eq!(counts, [0, 6, 14, 30, 62, 126, 254, 256, 14, 0, 0]);
        for key in ["", ":", "a1", "a:-1", "a:-2", "a:01", "a:02"] {
            assert_eq!(successors.after(key.as_bytes()).len(), 0);
        }
    }
}
