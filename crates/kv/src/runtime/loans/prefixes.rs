//! Finds the prefixes whose keys a shard borrows and uses most. No entry depends on them.
//!
//! This is the summary of Misra and Gries. It never overstates a share, and understates one by at most
//! 1 / [`COUNTERS_MAX`].

use std::cmp::Reverse;

const COUNTERS_MAX: usize = 32;
const PREFIX_BYTES_MAX: usize = 64;

/// The most prefixes in a list.
const LISTED_MAX: usize = 5;

/// All counts are halved at this interval of the log's time.
const HALF_LIFE_MS: u64 = 10_000;

/// The count of one use. So a single use is forgotten after 40 to 50 s.
const USE_WEIGHT: u64 = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct Prefixes {
    counters: Vec<(Vec<u8>, u64)>,
    total: u64,
    /// The number of half-lives between 1970 and the last use.
    period: u64,
}

impl Prefixes {
    /// Counts one use of a key.
    pub(crate) fn add(&mut self, key: &[u8], time_ms: u64) {
        self.fade(time_ms);
        self.total += USE_WEIGHT;
        let (prefix, is_full) = (key_prefix(key), self.counters.len() == COUNTERS_MAX);
        match self.counters.iter_mut().find(|it| it.0 == prefix) {
            Some((_, count)) => *count += USE_WEIGHT,
            None if is_full => self.lower(|count| count.saturating_sub(USE_WEIGHT)),
            None => self.counters.push((prefix.to_vec(), USE_WEIGHT)),
        }
    }

    /// Returns the busiest prefixes at a time, each with its share of the uses in percent.
    pub(crate) fn into_busiest(mut self, time_ms: u64) -> Vec<(Vec<u8>, u64)> {
        self.fade(time_ms);
        self.counters.sort_by_key(|(_, count)| Reverse(*count));
        let counters = self.counters.into_iter().take(LISTED_MAX);
        let shares = counters.map(|(prefix, count)| (prefix, count * 100 / self.total));
        shares.filter(|(_, percent)| *percent > 0).collect()
    }

    fn fade(&mut self, time_ms: u64) {
        let halvings = (time_ms / HALF_LIFE_MS).saturating_sub(self.period);
        if halvings > 0 {
            let fade = |count| count >> halvings.min(63);
            (self.total, self.period) = (fade(self.total), self.period + halvings);
            self.lower(fade);
        }
    }

    fn lower(&mut self, lowered: impl Fn(u64) -> u64) {
        self.counters.retain_mut(|(_, count)| {
            *count = lowered(*count);
            *count > 0
        });
    }
}

/// Returns the start that a key probably shares with the other keys of its kind, in at most 64 bytes.
///
/// Colons divide a key into parts. The prefix lacks the last part, and ends before the first later part with a
/// digit. In a key without colons, `-`, `_`, `.` and `/` divide. A key of one part ends before its first digit.
pub fn key_prefix(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let separators: &[u8] = if key.contains(&b':') { b":" } else { b"-_./" };
    let is_separator = |byte: &u8| separators.contains(byte);
    // Django's keys begin with a separator.
    let Some(first_end) = key.iter().skip(1).position(is_separator).map(|it| it + 2) else {
        return key.split(u8::is_ascii_digit).next().unwrap_or_default();
    };
    let is_word = |part: &&[u8]| {
        part.last().is_some_and(is_separator) && !part.iter().any(u8::is_ascii_digit)
    };
    let parts = key[first_end..].split_inclusive(is_separator);
    &key[..first_end + parts.take_while(is_word).map(<[u8]>::len).sum::<usize>()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_first_id() {
        for (key, expected) in [
            ("bull:jobs:wait", "bull:jobs:"),
            ("bull:jobs:17:lock", "bull:jobs:"),
            ("v2:user:42:cart", "v2:user:"),
            (":1:views.page", ":1:"),
            ("celery-task-meta-8f3a-77", "celery-task-meta-"),
            ("account17", "account"),
            ("celery", "celery"),
            ("a:", "a:"),
            (":", ":"),
            ("17", ""),
            ("", ""),
        ] {
            assert_eq!(key_prefix(key.as_bytes()), expected.as_bytes(), "{key}");
        }
        assert_eq!(key_prefix(&b"a:".repeat(999)).len(), PREFIX_BYTES_MAX);
    }

    #[test]
    fn busy_prefixes_stand_out_among_any_number_of_others_and_fade() {
        let mut prefixes = Prefixes::default();
        for number in 0..10_000 {
            let key = match number % 10 {
                0..3 => format!("jobs:{number}"),
                3 => format!("cart:{number}"),
                _ => format!("{number}:rare"),
            };
            prefixes.add(key.as_bytes(), 1);
            assert!(prefixes.counters.len() <= COUNTERS_MAX);
        }
        let [(first, most), (second, fewer)] = &prefixes.clone().into_busiest(1)[..] else {
            panic!("{prefixes:?}");
        };
        assert_eq!((&first[..], &second[..]), (&b"jobs:"[..], &b"cart:"[..]));
        assert!((27..=30).contains(most) && (7..=10).contains(fewer));
        assert_eq!(prefixes.clone().into_busiest(u64::MAX), []);
        prefixes.add(b"new:1", 20 * HALF_LIFE_MS);
        assert_eq!(prefixes.into_busiest(0), [(b"new:".to_vec(), 100)]);
    }
}
