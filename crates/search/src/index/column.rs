//! The numbers or places of one field, as keys by document. The field's terms have them by range.

use std::ops::RangeInclusive;
use std::sync::Arc;

use multiversion::multiversion;
use roaring::RoaringBitmap;

use crate::budget::heap_bytes;
use crate::paged::{PAGE_COUNT, Paged};

/// Stands for a document without a key. No number or place has this key.
const NONE: u64 = u64::MAX;

const SIGN: u64 = 1 << 63;

#[derive(Clone, Debug)]
pub(super) struct Column {
    /// The first key of each document.
    firsts: Paged<u64>,
    /// The other keys of the documents that have several, and their memory.
    others: Paged<Option<Arc<[u64]>>>,
    other_bytes: usize,
}

impl Column {
    pub(super) fn new() -> Column {
        Column {
            firsts: Paged::new(NONE),
            others: Paged::new(None),
            other_bytes: 0,
        }
    }

    /// Replaces the keys of a document.
    pub(super) fn set(&mut self, number: u32, keys: &[u64]) {
        let (first, others) = keys.split_first().unwrap_or((&NONE, &[]));
        if self.firsts.at(number) != first {
            *self.firsts.at_mut(number) = *first;
        }
        if self.others(number) != others {
            let bytes = |keys: &[u64]| {
                keys.first()
                    .map_or(0, |_| heap_bytes(16 + size_of_val(keys)))
            };
            self.other_bytes = self.other_bytes + bytes(others) - bytes(self.others(number));
            *self.others.at_mut(number) = (!others.is_empty()).then(|| others.into());
        }
    }

    /// Frees the room for numbers that no document has any more.
    pub(super) fn truncate(&mut self, slot_count: usize) {
        self.firsts.truncate(slot_count);
        (self.others).truncate(if self.has_others() { slot_count } else { 0 });
    }

    #[inline]
    pub(super) fn first(&self, number: u32) -> Option<u64> {
        Some(*self.firsts.at(number)).filter(|it| *it != NONE)
    }

    /// Returns the keys of a document behind the first.
    #[inline]
    pub(super) fn others(&self, number: u32) -> &[u64] {
        self.others.at(number).as_deref().unwrap_or_default()
    }

    pub(super) fn has_others(&self) -> bool {
        self.other_bytes > 0
    }

    /// Returns the documents that [`Column::scan`] passes.
    pub(super) fn scanned_count(&self) -> usize {
        self.firsts.capacity()
    }

    /// Returns the documents whose first key is in a range that is not empty.
    pub(super) fn scan(&self, keys: &RangeInclusive<u64>) -> RoaringBitmap {
        let mut bits = vec![0; self.scanned_count().div_ceil(8)];
        for (page, bits) in self.firsts.pages().zip(bits.chunks_mut(PAGE_COUNT / 8)) {
            mark(page, *keys.start(), keys.end() - keys.start(), bits);
        }
        RoaringBitmap::from_lsb0_bytes(0, &bits)
    }

    pub(super) fn bytes(&self) -> usize {
        self.firsts.bytes() + self.others.bytes() + self.other_bytes
    }
}

/// Sets one bit for each key from `least` to `least + span`.
#[multiversion(targets("x86_64+avx2"))]
fn mark(keys: &[u64], least: u64, span: u64, bits: &mut [u8]) {
    let byte = |eight: &[u64]| {
        let hits = eight
            .iter()
            .map(|it| u8::from(it.wrapping_sub(least) <= span));
        hits.enumerate().fold(0, |byte, (at, hit)| byte | hit << at)
    };
    let (eights, rest) = keys.as_chunks::<8>();
    (bits.iter_mut().zip(eights)).for_each(|(to, eight)| *to = byte(eight));
    if let Some(last) = bits.get_mut(eights.len()) {
        *last = byte(rest);
    }
}

/// Returns a key that sorts like the number, which is not NaN.
#[inline]
pub(super) fn number_key(number: f64) -> u64 {
    // The sum turns -0 into 0.
    let bits = (number + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(super) fn key_number(key: u64) -> f64 {
    f64::from_bits(if key & SIGN == 0 { !key } else { key ^ SIGN })
}
