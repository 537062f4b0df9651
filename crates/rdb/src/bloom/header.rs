//! The description of a filter, and its encoding as the first chunk of `BF.SCANDUMP`.
//!
//! All numbers are little-endian. Source: `sb.c` of RedisBloom.
//!
//! | part | fields |
//! |---|---|
//! | the filter | `u64 items, u32 layers, u32 options, u32 expansion` |
//! | each layer | `u64 bytes, u64 bits, u64 items, f64 error rate, f64 bits per item, u32 hashes, u64 capacity, u8 0` |

use crate::input::Input;

/// The options of every filter since RedisBloom 2.2: hashes of 64 bits, and sizes that are not
/// rounded to a power of two.
const OPTIONS: u32 = 1 | 4;
const NOT_SCALING: u32 = 8;

/// Each layer halves the error rate, and a double can be halved at most 1,074 times.
pub(super) const LAYER_COUNT_MAX: usize = 1_100;

/// Each hash halves the error rate too.
const HASH_COUNT_MAX: u32 = 1_100;

/// The limit on a layer's capacity and on its bytes. It keeps their sums from overflowing.
const SIZE_MAX: u64 = 1 << 48;

/// Everything of a filter except its bits.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Header {
    /// A full filter gets another layer.
    pub is_scaling: bool,
    /// The capacity of a new layer, as a multiple of that of the last one.
    pub expansion: u32,
    /// The oldest layer comes first.
    pub layers: Vec<Layer>,
}

/// A plain Bloom filter of a fixed size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Layer {
    pub capacity: u64,
    pub item_count: u64,
    pub error_rate: f64,
    pub bits_per_item: f64,
    /// The number of bits that an item sets.
    pub hash_count: u32,
    /// The size of its bits.
    pub bytes: u64,
}

impl Header {
    /// Reads an untrusted header. Returns `None` unless RedisBloom could have made it.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Header> {
        let input = &mut bytes;
        let (item_count, layer_count) = (long(input)?, short(input)?);
        let (options, expansion) = (short(input)?, short(input)?);
        if layer_count as usize > LAYER_COUNT_MAX {
            return None;
        }
        let mut layers = Vec::new();
        for _ in 0..layer_count {
            let (bytes, bit_count) = (long(input)?, long(input)?);
            let layer = Layer {
                bytes,
                item_count: long(input)?,
                error_rate: f64::from_bits(long(input)?),
                bits_per_item: f64::from_bits(long(input)?),
                hash_count: short(input)?,
                capacity: long(input)?,
            };
            if bit_count != layer.bit_count() || input.byte() != Ok(0) {
                return None;
            }
            layers.push(layer);
        }
        Header::checked(item_count, options.into(), expansion.into(), layers)
            .filter(|_| input.is_empty())
    }

    pub(super) fn checked(
        item_count: u64,
        options: u64,
        expansion: u64,
        layers: Vec<Layer>,
    ) -> Option<Header> {
        let header = Header {
            is_scaling: options == OPTIONS.into(),
            expansion: expansion.try_into().ok()?,
            layers,
        };
        let is_valid = options == header.options().into()
            && !header.layers.is_empty()
            && header.layers.iter().all(Layer::is_valid)
            && header.item_count() == item_count;
        is_valid.then_some(header)
    }

    /// Adds a layer. Returns false if [`Header::decode`] would refuse the result.
    pub fn push(&mut self, layer: Layer) -> bool {
        let is_valid = layer.is_valid() && self.layers.len() < LAYER_COUNT_MAX;
        self.layers.extend(is_valid.then_some(layer));
        is_valid
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.item_count().to_le_bytes().to_vec();
        for number in [self.layers.len() as u32, self.options(), self.expansion] {
            out.extend(number.to_le_bytes());
        }
        for layer in &self.layers {
            for number in [layer.bytes, layer.bit_count(), layer.item_count] {
                out.extend(number.to_le_bytes());
            }
            out.extend(layer.error_rate.to_le_bytes());
            out.extend(layer.bits_per_item.to_le_bytes());
            out.extend(layer.hash_count.to_le_bytes());
            out.extend(layer.capacity.to_le_bytes());
            out.push(0);
        }
        out
    }

    #[must_use]
    pub fn item_count(&self) -> u64 {
        self.layers.iter().map(|layer| layer.item_count).sum()
    }

    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.layers.iter().map(|layer| layer.capacity).sum()
    }

    /// Returns the size of the bits of all layers.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.layers.iter().map(|layer| layer.bytes).sum()
    }

    pub(super) fn options(&self) -> u32 {
        match self.is_scaling {
            true => OPTIONS,
            false => OPTIONS | NOT_SCALING,
        }
    }
}

impl Layer {
    /// Returns the number of hashes that suits a number of bits per item.
    #[must_use]
    pub fn hash_count_for(bits_per_item: f64) -> u32 {
        #[expect(clippy::approx_constant, reason = "RedisBloom has only these digits")]
        const LN_2: f64 = 0.693_147_180_559_945;
        (LN_2 * bits_per_item).ceil() as u32
    }

    #[must_use]
    pub fn bit_count(&self) -> u64 {
        self.bytes.saturating_mul(8)
    }

    fn is_valid(&self) -> bool {
        (self.error_rate > 0.0 && self.error_rate < 1.0)
            && (1..=HASH_COUNT_MAX).contains(&self.hash_count)
            && self.hash_count == Layer::hash_count_for(self.bits_per_item)
            && (1..=SIZE_MAX).contains(&self.bytes)
            && (1..=SIZE_MAX).contains(&self.capacity)
            && self.item_count <= self.capacity
    }
}

fn long(input: &mut &[u8]) -> Option<u64> {
    input.array().ok().map(u64::from_le_bytes)
}

fn short(input: &mut &[u8]) -> Option<u32> {
    input.array().ok().map(u32::from_le_bytes)
}
