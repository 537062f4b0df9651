//! The numbers or places of one field, as keys by document. The field's terms have them by range.

use std::ops::RangeInclusive;
use std::sync::Arc;

use multiversion::multiversion;
use multiversion::target::match_target;
use roaring::RoaringBitmap;

use crate::budget::heap_bytes;
use crate::paged::{PAGE_COUNT, Paged, prefetch};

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

    /// Returns [`Column::first`] for many documents, in less time.
    pub(super) fn firsts(&self, numbers: &[u32]) -> impl Iterator<Item = Option<u64>> + use<> {
        (self.firsts.gather(numbers).into_iter()).map(|it| (it != NONE).then_some(it))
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
        let mut ahead = self.firsts.pages().skip(2);
        for (page, bits) in self.firsts.pages().zip(bits.chunks_mut(PAGE_COUNT / 8)) {
            mark(
                page,
                ahead.next().unwrap_or(page),
                *keys.start(),
                keys.end() - keys.start(),
                bits,
            );
        }
        RoaringBitmap::from_lsb0_bytes(0, &bits)
    }

    pub(super) fn bytes(&self) -> usize {
        self.firsts.bytes() + self.others.bytes() + self.other_bytes
    }
}

/// Sets one bit for each key from `least` to `least + span`. Meanwhile it loads a `later` page of the same size.
#[multiversion(targets("x86_64+avx2"))]
fn mark(keys: &[u64], later: &[u64], least: u64, span: u64, bits: &mut [u8]) {
    let (eights, rest) = keys.as_chunks::<8>();
    for ((to, eight), later) in bits.iter_mut().zip(eights).zip(later.as_chunks::<8>().0) {
        prefetch(later);
        *to = match_target! {
            "x86_64+avx2" => marks_avx2(eight, least, span),
            _ => marks(eight, least, span),
        };
    }
    if let Some(last) = bits.get_mut(eights.len()) {
        *last = marks(rest, least, span);
    }
}

/// Returns the bits of at most eight keys.
#[inline]
fn marks(keys: &[u64], least: u64, span: u64) -> u8 {
    (keys.iter()).rfold(0, |byte, it| {
        byte << 1 | u8::from(it.wrapping_sub(least) <= span)
    })
}

#[cfg(target_arch = "x86_64")]
#[inline]
#[target_feature(enable = "avx2")]
fn marks_avx2(keys: &[u64; 8], least: u64, span: u64) -> u8 {
    use std::arch::x86_64::{__m256i, _mm256_cmpgt_epi64, _mm256_movemask_pd, _mm256_sub_epi64};

    use bytemuck::cast;

    // AVX2 compares only signed integers, so both sides flip their highest bit.
    let (least, span) = (cast([least ^ SIGN; 4]), cast([span ^ SIGN; 4]));
    let misses = |four| {
        _mm256_movemask_pd(cast(_mm256_cmpgt_epi64(
            _mm256_sub_epi64(four, least),
            span,
        )))
    };
    let [low, high]: [__m256i; 2] = cast(*keys);
    !(misses(low) | misses(high) << 4) as u8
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_finds_the_keys_of_any_range() {
        let keys = [0, 1, SIGN - 1, SIGN, SIGN + 1, NONE - 1, NONE];
        let key = |number| keys[number as usize % keys.len()];
        for count in [3, 100, 1_000] {
            let mut column = Column::new();
            (0..count).for_each(|it| column.set(it, &[key(it)]));
            for range in (0..6).flat_map(|least| (least..6).map(move |most| key(least)..=key(most)))
            {
                let expected = (0..count).filter(|it| range.contains(&key(*it)));
                assert!(column.scan(&range).iter().eq(expected), "{count} {range:?}");
            }
        }
    }
}
