//! The inner loops, with versions for AVX2, for NEON and for all other processors.
//!
//! All give the same bits. Sums of floats have a fixed order, and Rust never fuses a
//! multiplication with an addition.

use branches::prefetch_read_data;
use multiversion::multiversion;
use multiversion::target::match_target;

use crate::paged::prefetch;

/// All slices here are padded with zeros to a multiple of this many elements.
pub(super) const PADDING: usize = 32;
/// The vectors whose signs share a block.
pub(super) const BLOCK_ROWS: usize = 32;
/// The largest entry of a [`Table`]. The sum of eight fits a byte.
pub(super) const TABLE_ENTRY_MAX: usize = 31;
const LANES: usize = 16;
/// A scan loads codes this far ahead. The processor's own prefetching stops at each page.
const PREFETCH_BYTES: usize = 4096;

/// Eight signs of each vector of a block.
pub(super) type Signs = [u8; BLOCK_ROWS];
/// A value for each pattern of four signs. The 16 values appear twice, as AVX2 needs them.
pub(super) type Table = [u8; 32];

/// Writes the inner product of the query and each code. The caller rules out an overflow.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn code_products(query: &[i16], codes: &[i8], products: &mut [i32]) {
    let is_run = codes.len() > query.len();
    for (code, product) in codes.chunks_exact(query.len()).zip(products) {
        if is_run {
            for line in code.chunks(64) {
                prefetch_read_data::<_, 0>(line.as_ptr().wrapping_add(PREFETCH_BYTES));
            }
        }
        *product = match_target! {
            "x86_64+avx2" => avx2::code_product(query, code),
            _ => plain::code_product(query, code),
        };
    }
}

/// Returns each vector's sum of table entries, and meanwhile loads a `later` block. The caller rules out an overflow.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn table_sums(
    tables: &[[Table; 2]],
    block: &[Signs],
    later: &[Signs],
) -> [u16; BLOCK_ROWS] {
    match_target! {
        "x86_64+avx2" => avx2::table_sums(tables, block, later),
        _ => {
            prefetch(later);
            // Every arm64 processor has NEON, so `multiversion` would make no version that may call it.
            #[cfg(target_arch = "aarch64")]
            if let Some(token) = fearless_simd::Level::baseline().as_neon() {
                return neon::table_sums(token, tables, block);
            }
            plain::table_sums(tables, block)
        }
    }
}

#[multiversion(targets("x86_64+avx2"))]
pub(super) fn product(left: &[f64], right: &[f64]) -> f64 {
    sum(left, right, |left, right| left * right)
}

/// Returns the square of the Euclidean distance.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn squared_gap(left: &[f64], right: &[f64]) -> f64 {
    sum(left, right, |left, right| (left - right) * (left - right))
}

/// Returns the inner product of `numbers` and the signs of `signs`.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn signed_sum(signs: &[f64], numbers: &[f64]) -> f64 {
    sum(signs, numbers, |sign, number| 1f64.copysign(sign) * number)
}

#[inline(always)]
fn sum(left: &[f64], right: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let mut sums = [0.0; LANES];
    for (left, right) in (left.as_chunks::<LANES>().0.iter()).zip(right.as_chunks::<LANES>().0) {
        for lane in 0..LANES {
            sums[lane] += term(left[lane], right[lane]);
        }
    }
    sums.iter().sum()
}

#[multiversion(targets("x86_64+avx2"))]
pub(super) fn largest_magnitude(numbers: &[f64]) -> f64 {
    let mut largest = [0.0; LANES];
    for numbers in numbers.as_chunks::<LANES>().0 {
        for lane in 0..LANES {
            let magnitude = numbers[lane].abs();
            largest[lane] = if magnitude > largest[lane] {
                magnitude
            } else {
                largest[lane]
            };
        }
    }
    largest.into_iter().fold(0.0, f64::max)
}

/// Multiplies the numbers by `gain`, and writes the nearest integers to `code`. Returns the sums of
/// the squares of those integers, and of the rounding errors.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn round(numbers: &[f64], gain: f64, code: &mut [i16]) -> (f64, f64) {
    // A sum with this number has no fraction, and its low bits are the integer.
    const SHIFT: f64 = (3u64 << 51) as f64;
    for (number, integer) in numbers.iter().zip(code) {
        *integer = (number * gain + SHIFT).to_bits() as i16;
    }
    let rounded = |number: f64| number * gain + SHIFT - SHIFT;
    let error = |number: f64| number * gain - rounded(number);
    (
        sum(numbers, numbers, |it, _| rounded(it) * rounded(it)),
        sum(numbers, numbers, |it, _| error(it) * error(it)),
    )
}

/// Multiplies the numbers by `factors`, and applies the Walsh-Hadamard transform without its
/// normalization. Both slices have the same length, a power of two.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn hadamard(numbers: &mut [f64], factors: &[f64]) {
    let fours = numbers.as_chunks_mut::<4>().0;
    for (four, factors) in fours.iter_mut().zip(factors.as_chunks::<4>().0) {
        let [a, b, c, d] = std::array::from_fn(|at| four[at] * factors[at]);
        let [a, b, c, d] = [a + b, a - b, c + d, c - d];
        *four = [a + c, b + d, a - c, b - d];
    }
    // The later stages add whole registers.
    for stride in (0..fours.len().ilog2()).map(|it| 1 << it) {
        for run in fours.chunks_exact_mut(2 * stride) {
            let (lefts, rights) = run.split_at_mut(stride);
            for (left, right) in lefts.iter_mut().zip(rights) {
                let (a, b) = (*left, *right);
                *left = std::array::from_fn(|at| a[at] + b[at]);
                *right = std::array::from_fn(|at| a[at] - b[at]);
            }
        }
    }
}

pub(super) mod plain {
    use super::{BLOCK_ROWS, Signs, Table};

    #[inline]
    pub(in crate::vector) fn code_product(query: &[i16], code: &[i8]) -> i32 {
        (query.iter().zip(code))
            .map(|(&left, &right)| i32::from(left) * i32::from(right))
            .sum()
    }

    pub(in crate::vector) fn table_sums(
        tables: &[[Table; 2]],
        block: &[Signs],
    ) -> [u16; BLOCK_ROWS] {
        let mut sums = [0; BLOCK_ROWS];
        for ([low, high], signs) in tables.iter().zip(block) {
            for (sum, &byte) in sums.iter_mut().zip(signs) {
                *sum += u16::from(low[usize::from(byte & 15)] + high[usize::from(byte >> 4)]);
            }
        }
        sums
    }
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use std::arch::x86_64::{
        _mm_add_epi32, _mm_cvtsi128_si32, _mm_shuffle_epi32, _mm256_add_epi8, _mm256_add_epi16,
        _mm256_add_epi32, _mm256_and_si256, _mm256_castsi256_si128, _mm256_cvtepi8_epi16,
        _mm256_cvtepu8_epi16, _mm256_extracti128_si256, _mm256_madd_epi16, _mm256_set1_epi8,
        _mm256_setzero_si256, _mm256_shuffle_epi8, _mm256_srli_epi16,
    };

    use bytemuck::cast;

    use super::{BLOCK_ROWS, Signs, Table};

    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn code_product(query: &[i16], code: &[i8]) -> i32 {
        let mut sums = _mm256_setzero_si256();
        for (query, code) in query
            .as_chunks::<16>()
            .0
            .iter()
            .zip(code.as_chunks::<16>().0)
        {
            let products = _mm256_madd_epi16(cast(*query), _mm256_cvtepi8_epi16(cast(*code)));
            sums = _mm256_add_epi32(sums, products);
        }
        let four = _mm_add_epi32(
            _mm256_castsi256_si128(sums),
            _mm256_extracti128_si256::<1>(sums),
        );
        let two = _mm_add_epi32(four, _mm_shuffle_epi32::<0b1110>(four));
        _mm_cvtsi128_si32(_mm_add_epi32(two, _mm_shuffle_epi32::<1>(two)))
    }

    /// One shuffle looks up 32 entries (André, Kermarrec and Le Scouarnec, "Cache locality is not
    /// enough", 2015).
    #[inline]
    #[target_feature(enable = "avx2")]
    pub(super) fn table_sums(
        tables: &[[Table; 2]],
        block: &[Signs],
        later: &[Signs],
    ) -> [u16; BLOCK_ROWS] {
        let nibble = _mm256_set1_epi8(15);
        let (mut first, mut last) = (_mm256_setzero_si256(), _mm256_setzero_si256());
        for ((tables, block), later) in tables
            .as_chunks::<4>()
            .0
            .iter()
            .zip(block.as_chunks::<4>().0)
            .zip(later.as_chunks::<4>().0)
        {
            super::prefetch(later);
            let mut bytes = _mm256_setzero_si256();
            for ([low, high], signs) in tables.iter().zip(block) {
                let lows = _mm256_and_si256(cast(*signs), nibble);
                let highs = _mm256_and_si256(_mm256_srli_epi16::<4>(cast(*signs)), nibble);
                bytes = _mm256_add_epi8(bytes, _mm256_shuffle_epi8(cast(*low), lows));
                bytes = _mm256_add_epi8(bytes, _mm256_shuffle_epi8(cast(*high), highs));
            }
            first = _mm256_add_epi16(first, _mm256_cvtepu8_epi16(_mm256_castsi256_si128(bytes)));
            last = _mm256_add_epi16(
                last,
                _mm256_cvtepu8_epi16(_mm256_extracti128_si256::<1>(bytes)),
            );
        }
        cast([first, last])
    }
}

#[cfg(target_arch = "aarch64")]
mod neon {
    use std::arch::aarch64::{
        uint8x16_t, vaddq_u8, vaddw_high_u8, vaddw_u8, vandq_u8, vdupq_n_u8, vdupq_n_u16,
        vget_low_u8, vqtbl1q_u8, vshrq_n_u8,
    };

    use bytemuck::cast;

    use super::{BLOCK_ROWS, Signs, Table};

    fearless_simd::kernel!(
        /// Works like the version for AVX2, on each half of the rows.
        #[inline]
        pub(super) fn table_sums(
            _token: Neon,
            tables: &[[Table; 2]],
            block: &[Signs],
        ) -> [u16; BLOCK_ROWS] {
            let nibble = vdupq_n_u8(15);
            let mut sums = [[vdupq_n_u16(0); 2]; 2];
            for (tables, block) in (tables.as_chunks::<4>().0.iter()).zip(block.as_chunks::<4>().0)
            {
                let mut bytes = [vdupq_n_u8(0); 2];
                for (pair, signs) in tables.iter().zip(block) {
                    let [low, _, high, _]: [uint8x16_t; 4] = cast(*pair);
                    let halves: [uint8x16_t; 2] = cast(*signs);
                    for (bytes, signs) in bytes.iter_mut().zip(halves) {
                        *bytes = vaddq_u8(*bytes, vqtbl1q_u8(low, vandq_u8(signs, nibble)));
                        *bytes = vaddq_u8(*bytes, vqtbl1q_u8(high, vshrq_n_u8::<4>(signs)));
                    }
                }
                for ([first, last], bytes) in sums.iter_mut().zip(bytes) {
                    *first = vaddw_u8(*first, vget_low_u8(bytes));
                    *last = vaddw_high_u8(*last, bytes);
                }
            }
            cast(sums)
        }
    );
}

/// `tests/platforms/run arm64` runs these for NEON.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::vector::space::draw;

    #[test]
    fn the_kernels_agree_with_the_plain_ones() {
        #[cfg(target_arch = "aarch64")]
        assert!(fearless_simd::Level::baseline().as_neon().is_some());
        let mut turns = 0..;
        let mut below = |count| draw(turns.next().unwrap(), count);
        // The widest tables with the largest entries fill the sums to the top.
        for (width, least_entry) in [(32, 0), (96, 0), (384, 0), (8_448, TABLE_ENTRY_MAX)] {
            let query = Vec::from_iter((0..width.min(384)).map(|_| below(1 << 16) as i16));
            let code = Vec::from_iter(query.iter().map(|_| below(256) as i8));
            let mut product = [0];
            code_products(&query, &code, &mut product);
            assert_eq!(product, [plain::code_product(&query, &code)]);

            let mut table = || {
                let half = [(); 16].map(|()| least_entry.max(below(TABLE_ENTRY_MAX + 1)) as u8);
                std::array::from_fn(|at| half[at % 16])
            };
            let tables = Vec::from_iter((0..width / 8).map(|_| [table(), table()]));
            let signs = |_| std::array::from_fn(|_| below(256) as u8);
            let block = Vec::from_iter((0..width / 8).map(signs));
            assert_eq!(
                table_sums(&tables, &block, &block),
                plain::table_sums(&tables, &block)
            );
        }
    }

    #[test]
    fn a_transform_gives_the_rows_of_the_hadamard_matrix() {
        for row in 0..64_usize {
            let mut numbers = [0.0; 64];
            numbers[row] = 1.0;
            hadamard(&mut numbers, &[2.0; 64]);
            let entry = |column: usize| [2.0, -2.0][(row & column).count_ones() as usize % 2];
            assert_eq!(numbers, std::array::from_fn(entry));
        }
    }
}
