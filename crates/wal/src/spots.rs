//! The places of consecutive entries in one segment, packed.
//!
//! Without pipelines, each write is an entry, and its place stays in memory until a snapshot shortens
//! the log. A place differs little from the one before it, so a block stores the differences.

use crate::format::record_bytes;

/// The spots in a block. A lookup unpacks at most this many.
const BLOCK_SPOTS: usize = 64;

/// The place of one entry within its segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spot {
    pub(crate) offset: u32,
    pub(crate) body_bytes: u32,
    /// The entry's stamp, which is needed if a truncation makes this the last entry.
    pub(crate) stamp: u64,
}

impl Spot {
    /// Returns the offset after the record.
    pub(crate) fn end(&self) -> u64 {
        u64::from(self.offset) + record_bytes(u64::from(self.body_bytes))
    }
}

/// A list of spots that is never empty.
#[derive(Clone, Debug)]
pub(crate) struct Spots {
    blocks: Vec<Box<[u8]>>,
    /// The spots after the blocks: at least one, and at most a block.
    tail: Vec<Spot>,
    /// The number of dropped spots at the front. They go when their whole block is dropped.
    skipped: usize,
}

impl Spots {
    pub(crate) fn new(first: Spot) -> Spots {
        Spots {
            blocks: Vec::new(),
            tail: vec![first],
            skipped: 0,
        }
    }

    pub(crate) fn push(&mut self, spot: Spot) {
        if self.tail.len() == BLOCK_SPOTS {
            self.blocks.push(pack(&self.tail));
            self.tail.clear();
        }
        self.tail.push(spot);
    }

    /// Keeps the first `count` spots.
    pub(crate) fn truncate(&mut self, count: usize) {
        assert!((1..=self.len()).contains(&count), "cannot keep {count}");
        let last = self.skipped + count - 1;
        if let Some(block) = self.blocks.drain(last / BLOCK_SPOTS..).next() {
            self.tail = unpack(&block).collect();
        }
        self.tail.truncate(last % BLOCK_SPOTS + 1);
    }

    /// Drops the first `count` spots.
    pub(crate) fn drop_front(&mut self, count: usize) {
        assert!(count < self.len(), "cannot drop {count}");
        let first = self.skipped + count;
        self.blocks.drain(..first / BLOCK_SPOTS);
        self.skipped = first % BLOCK_SPOTS;
    }

    pub(crate) fn len(&self) -> usize {
        self.blocks.len() * BLOCK_SPOTS + self.tail.len() - self.skipped
    }

    pub(crate) fn last(&self) -> Spot {
        *self.tail.last().expect("the tail has a spot")
    }

    pub(crate) fn iter_from(&self, position: usize) -> impl Iterator<Item = Spot> + '_ {
        let first = self.skipped.saturating_add(position);
        let passed = (first / BLOCK_SPOTS).min(self.blocks.len());
        let packed = self.blocks[passed..].iter().flat_map(|block| unpack(block));
        packed
            .chain(self.tail.iter().copied())
            .skip(first - passed * BLOCK_SPOTS)
    }

    /// Like [`slice::partition_point`].
    pub(crate) fn partition_point(&self, is_before: impl Fn(&Spot) -> bool) -> usize {
        let begun = self
            .blocks
            .partition_point(|block| unpack(block).next().is_some_and(|it| is_before(&it)));
        let passed = (begun.saturating_sub(1) * BLOCK_SPOTS).saturating_sub(self.skipped);
        passed + self.iter_from(passed).take_while(is_before).count()
    }
}

/// Writes three numbers in LEB128 for each spot: the gap before it, its length, and the rise of the stamp.
fn pack(spots: &[Spot]) -> Box<[u8]> {
    let (mut bytes, mut before) = (Vec::with_capacity(8 * spots.len()), Spot::default());
    for &spot in spots {
        let gap = u64::from(spot.offset).wrapping_sub(before.end());
        let rise = spot.stamp.wrapping_sub(before.stamp);
        for mut number in [gap, u64::from(spot.body_bytes), rise] {
            while number >= 0x80 {
                bytes.push(number as u8 | 0x80);
                number >>= 7;
            }
            bytes.push(number as u8);
        }
        before = spot;
    }
    bytes.as_slice().into()
}

fn unpack(block: &[u8]) -> impl Iterator<Item = Spot> + '_ {
    let join = |high: u64, byte: &u8| high << 7 | u64::from(byte & 0x7f);
    let mut numbers = block
        .split_inclusive(|byte| *byte < 0x80)
        .map(move |bytes| bytes.iter().rfold(0, join));
    let mut spot = Spot::default();
    std::iter::from_fn(move || {
        spot = Spot {
            offset: spot.end().wrapping_add(numbers.next()?) as u32,
            body_bytes: numbers.next()? as u32,
            stamp: spot.stamp.wrapping_add(numbers.next()?),
        };
        Some(spot)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list_of(model: &[Spot]) -> Spots {
        let mut spots = Spots::new(model[0]);
        model[1..].iter().for_each(|spot| spots.push(*spot));
        spots
    }

    #[test]
    fn behaves_as_a_vector_at_every_edge_of_a_block() {
        // Lengths and stamps have all sizes, and stamps also fall.
        let all = Vec::from_iter((0..4 * BLOCK_SPOTS as u32).map(|number| Spot {
            offset: number.pow(4),
            body_bytes: u32::MAX >> (number % 32),
            stamp: u64::MAX >> (number * 37 % 64),
        }));
        let edges = || (0..=all.len()).filter(|at| (at + 1) % BLOCK_SPOTS < 3);
        let check = |spots: &Spots, model: &[Spot]| {
            assert_eq!(spots.len(), model.len());
            assert_eq!(Some(&spots.last()), model.last());
            for at in edges().chain([usize::MAX]) {
                assert!(spots.iter_from(at).eq(model.iter().copied().skip(at)));
                let is_before = |spot: &Spot| all.get(at).is_none_or(|it| spot.offset < it.offset);
                let expected = model.partition_point(is_before);
                assert_eq!(spots.partition_point(is_before), expected);
            }
        };
        for end in edges() {
            for first in edges().filter(|first| *first < end) {
                let mut spots = list_of(&all);
                spots.drop_front(first / 2);
                spots.truncate(end - first / 2);
                spots.drop_front(first - first / 2);
                check(&spots, &all[first..end]);
                all[end..].iter().for_each(|spot| spots.push(*spot));
                check(&spots, &all[first..]);
            }
        }
    }

    #[test]
    fn a_small_entry_takes_at_most_five_bytes() {
        // Other records lie between the entries.
        let all = Vec::from_iter((0..100_000).map(|number| Spot {
            offset: 512 * number,
            body_bytes: 100,
            stamp: 1_800_000_000_000 + 3 * u64::from(number),
        }));
        let Spots { blocks, tail, .. } = list_of(&all);
        let bytes = blocks.iter().map(|block| block.len()).sum::<usize>()
            + blocks.capacity() * size_of::<Box<[u8]>>()
            + tail.capacity() * size_of::<Spot>();
        assert!(bytes <= 5 * all.len(), "{bytes}");
    }
}
