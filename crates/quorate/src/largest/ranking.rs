//! Finds the largest keys and prefixes in bounded memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The most prefixes in memory. Beyond that, the smaller half is forgotten.
const PREFIX_COUNT_MAX: usize = 100_000;

const PREFIX_BYTES_MAX: usize = 256;

/// A measured key. Keys sort by their size.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) bytes: u64,
    pub(super) database: u8,
    pub(super) name: Vec<u8>,
    pub(super) kind: String,
    pub(super) expires: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sum {
    pub(super) bytes: u64,
    pub(super) key_count: u64,
    pub(super) expiring_count: u64,
}

#[derive(Default)]
pub(super) struct Ranking {
    pub(super) total: Sum,
    /// The most bytes that the sum of any prefix lacks, because it was forgotten while it was small.
    pub(super) error_bytes: u64,
    count: usize,
    depth: Option<u8>,
    keys: BTreeSet<Key>,
    prefixes: BTreeMap<(u8, Vec<u8>), Sum>,
}

impl Ranking {
    pub(super) fn new(count: usize, depth: Option<u8>) -> Ranking {
        Ranking {
            count,
            depth,
            ..Ranking::default()
        }
    }

    pub(super) fn add(&mut self, key: Key) {
        let prefix = (key.database, prefix_of(&key.name, self.depth).to_vec());
        for sum in [&mut self.total, self.prefixes.entry(prefix).or_default()] {
            sum.bytes = sum.bytes.saturating_add(key.bytes);
            sum.key_count += 1;
            sum.expiring_count += u64::from(key.expires);
        }
        self.keys.insert(key);
        if self.keys.len() > self.count {
            self.keys.pop_first();
        }
        if self.prefixes.len() > PREFIX_COUNT_MAX {
            let mut all = Vec::from_iter(std::mem::take(&mut self.prefixes));
            let (_, median, _) =
                all.select_nth_unstable_by_key(PREFIX_COUNT_MAX / 2, |it| Reverse(it.1.bytes));
            self.error_bytes = self.error_bytes.saturating_add(median.1.bytes);
            self.prefixes = all.into_iter().take(PREFIX_COUNT_MAX / 2).collect();
        }
    }

    /// Returns the largest keys, from the largest on.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().rev()
    }

    /// Returns the largest prefixes with their databases, from the largest on.
    pub(super) fn prefixes(&self) -> impl Iterator<Item = (u8, &[u8], Sum)> {
        let mut all = Vec::from_iter(
            self.prefixes
                .iter()
                .map(|(it, sum)| (it.0, &it.1[..], *sum)),
        );
        all.sort_by_key(|it| Reverse(it.2.bytes));
        all.into_iter().take(self.count)
    }
}

fn prefix_of(key: &[u8], depth: Option<u8>) -> &[u8] {
    let colons = (0..key.len().min(PREFIX_BYTES_MAX)).filter(|at| key[*at] == b':');
    match colons.take(depth.unwrap_or(0).into()).last() {
        Some(at) => &key[..=at],
        None => kv::routing::key_prefix(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_prefix_stands_out_among_more_than_fit() {
        let mut ranking = Ranking::new(2, None);
        let mut add = |name: String, bytes| {
            ranking.add(Key {
                bytes,
                database: 0,
                name: name.into(),
                kind: String::new(),
                expires: false,
            });
        };
        add("late:0".into(), 7);
        (0..PREFIX_COUNT_MAX + 9).for_each(|it| add(format!("{it}:x"), 10));
        (1..=100).for_each(|it| add(format!("late:{it}"), 7));
        assert!(ranking.prefixes.len() < PREFIX_COUNT_MAX && ranking.keys.len() == 2);
        let (_, name, sum) = ranking.prefixes().next().expect("a prefix");
        assert_eq!(
            (name, sum.bytes, ranking.error_bytes),
            (&b"late:"[..], 700, 10)
        );
        assert_eq!(ranking.total.key_count, PREFIX_COUNT_MAX as u64 + 110);
    }

    #[test]
    fn a_depth_counts_colons() {
        for (depth, expected) in [(None, "a:b:"), (Some(1), "a:"), (Some(9), "a:b:7:")] {
            assert_eq!(prefix_of(b"a:b:7:c", depth), expected.as_bytes());
        }
    }
}
