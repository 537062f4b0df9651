//! The type of Bloom filters.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rdb::bloom::{self, Header, Layer};
use rdb::{Element, Writer};

use super::encoding::{self, BloomDecoder};
use super::sizes::{self, BYTES_MAX, Unmade};
use crate::data::defrag::{Defrag, Mover, defrag_fields};
use crate::data::values::piece::Output;
use crate::data::values::{DataType, StringValue};
use crate::data::{Garbage, Pool, Skew, rolling};
use crate::work::{Task, meter};

/// The bytes that RedisBloom counts for a filter and for each layer, beside the bits.
const HEAD_BYTES: usize = 32;
const LAYER_BYTES: usize = 64;

/// The steps of testing or setting one bit, which is rarely in the processor's cache.
const BIT_STEPS: usize = 3;

/// The most bytes that a new bit copies: a chunk of a rope, and its shelf.
const COPIED_BYTES_PER_BIT: usize = 10 << 10;

/// The most bytes that it copies of a string that is no rope.
const COPIED_BYTES_FLAT: usize = 64 << 10;

/// A Bloom filter. The default has no layer, and stands for an absent key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BloomValue(Option<Arc<Filter>>);

/// Invariant: the header is valid, and `bits` has the bytes of its layers and is no integer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Filter {
    pub(super) header: Header,
    pub(super) bits: StringValue,
}

/// The hashes of an item. Its bits in a layer are at `first`, `first + stride`, and so on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ItemHash {
    pub(crate) first: u64,
    pub(crate) stride: u64,
}

/// The result of adding an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Added {
    New,
    /// All its bits were set in some layer.
    Known,
    /// The filter is full, and does not scale.
    Full,
    /// The filter is full, and cannot get another layer.
    Refused(Unmade),
}

impl BloomValue {
    /// Returns a filter without a set bit, or `None` if it would be too large.
    pub(crate) fn zeroed(header: Header) -> Option<BloomValue> {
        let mut bits = StringValue::default();
        bits.grow(Some(header.bytes()).filter(|it| *it <= BYTES_MAX)? as usize);
        BloomValue::new(header, bits)
    }

    /// Returns `None` unless `bits` has the length that the header states.
    pub(crate) fn new(header: Header, mut bits: StringValue) -> Option<BloomValue> {
        if bits.length() as u64 != header.bytes() || header.bytes() > BYTES_MAX {
            return None;
        }
        if bits.as_integer().is_some() {
            bits = bits.with_bytes(StringValue::from_text);
        }
        meter::charge_stored(HEAD_BYTES + LAYER_BYTES * header.layers.len());
        Some(BloomValue(Some(Arc::new(Filter { header, bits }))))
    }

    /// Adds an item. `copied_bytes` counts the bits that the command has paid to copy.
    pub(crate) fn add(&mut self, hash: ItemHash, copied_bytes: &mut usize) -> Added {
        if self.contains(hash) {
            return Added::Known;
        }
        let is_full = (self.header().layers.last()).is_none_or(|it| it.item_count >= it.capacity);
        if is_full && !self.header().is_scaling {
            return Added::Full;
        }
        let Filter { header, bits } = self.filter_mut();
        if is_full {
            if let Err(reason) = sizes::expand(header) {
                return Added::Refused(reason);
            }
            meter::charge_stored(LAYER_BYTES);
            bits.grow(header.bytes() as usize);
        }
        let layer = header.layers.last_mut().expect("a filter has a layer");
        layer.item_count += 1;
        // Any chunk may be one of zeros or a shared one, but a command copies each only once.
        let copied = match bits.length() {
            length @ ..=COPIED_BYTES_FLAT => length,
            _ => layer.hash_count as usize * COPIED_BYTES_PER_BIT,
        };
        let copied = copied.min(bits.length().saturating_sub(*copied_bytes));
        *copied_bytes += copied;
        meter::charge(layer.hash_count as usize * BIT_STEPS + copied / meter::READ_BYTES_PER_STEP);
        meter::charge_bytes(copied);
        let start = bits.length() - layer.bytes as usize;
        meter::free(|| {
            for (offset, mask) in hash.places(layer, start) {
                let byte = byte_at(bits, offset);
                if byte & mask == 0 {
                    bits.write(offset, &[byte | mask]);
                }
            }
        });
        Added::New
    }

    /// Overwrites a range within the bits.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        assert!(offset + bytes.len() <= self.bits().length());
        self.filter_mut().bits.write(offset, bytes);
    }

    pub(super) fn filter_mut(&mut self) -> &mut Filter {
        Arc::make_mut(self.0.get_or_insert_default())
    }

    /// Returns false if the item was never added.
    pub(crate) fn contains(&self, hash: ItemHash) -> bool {
        let bits = self.bits();
        let mut start = bits.length();
        // The last layer has most items.
        self.header().layers.iter().rev().any(|layer| {
            start -= layer.bytes as usize;
            hash.places(layer, start).all(|(offset, mask)| {
                meter::charge(BIT_STEPS);
                byte_at(bits, offset) & mask != 0
            })
        })
    }

    pub(crate) fn header(&self) -> &Header {
        &self.filter().header
    }

    /// Returns the bits of all layers.
    pub(crate) fn bits(&self) -> &StringValue {
        &self.filter().bits
    }

    /// Returns the offsets of each layer in the bits.
    pub(crate) fn layer_ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.header().layers.iter().scan(0, |end, layer| {
            let start = std::mem::replace(end, *end + layer.bytes as usize);
            Some(start..*end)
        })
    }

    /// Returns the offsets from `offset` to the end of its layer, or `None` beyond the last layer.
    pub(crate) fn rest_of_layer(&self, offset: usize) -> Option<Range<usize>> {
        meter::charge(self.header().layers.len());
        let layer = self.layer_ranges().find(|it| it.contains(&offset))?;
        Some(offset..layer.end)
    }

    /// Passes the value in RedisBloom's format to `write`, without a pause.
    pub(crate) fn write_rdb(&self, mut write: impl FnMut(&[u8])) {
        for (index, range) in self.layer_ranges().enumerate() {
            write(&bloom::frame(self.header(), index));
            self.bits().for_each_slice(range, |_, slice| write(slice));
        }
        write(&bloom::frame(self.header(), self.header().layers.len()));
    }

    fn filter(&self) -> &Filter {
        static ABSENT: Filter = Filter {
            header: Header {
                is_scaling: false,
                expansion: 0,
                layers: Vec::new(),
            },
            bits: StringValue::EMPTY,
        };
        self.0.as_deref().unwrap_or(&ABSENT)
    }
}

impl ItemHash {
    /// Returns the offset and the mask of each of the item's bits, in a layer that begins at `start`.
    fn places(self, layer: &Layer, start: usize) -> impl Iterator<Item = (usize, u8)> {
        let bit_count = layer.bit_count();
        (0..u64::from(layer.hash_count)).map(move |number| {
            let bit = self.first.wrapping_add(number.wrapping_mul(self.stride)) % bit_count;
            (start + (bit / 8) as usize, 1 << (bit % 8))
        })
    }
}

fn byte_at(bits: &StringValue, offset: usize) -> u8 {
    bits.with_range(offset..offset + 1, |bytes| bytes[0])
}

impl DataType for BloomValue {
    const NAME: &'static str = "MBbloom--";
    const NUMBER: u8 = 8;

    fn encoding(&self) -> &'static str {
        "raw"
    }

    fn is_absent(&self) -> bool {
        self.header().layers.is_empty()
    }

    fn length(&self) -> usize {
        self.data_bytes()
    }

    fn steps(&self) -> usize {
        self.header().layers.len() + self.bits().steps()
    }

    /// `BF.INFO` replies this size too.
    fn data_bytes(&self) -> usize {
        HEAD_BYTES + LAYER_BYTES * self.header().layers.len() + self.bits().length()
    }

    fn heap_bytes(&self) -> usize {
        let layers = size_of::<Layer>() * self.header().layers.capacity();
        size_of::<([usize; 2], Filter)>() + layers + self.bits().heap_bytes()
    }

    fn rolling_hash(&self) -> u64 {
        let layers = &self.header().layers;
        let item_count = layers.last().map_or(0, |layer| layer.item_count);
        let counts = (layers.len() as u64) << 48 ^ item_count;
        rolling::of_bytes(self.bits().rolling_hash(), &counts.to_le_bytes())
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        meter::charge(4 * self.header().layers.len());
        hasher.write(&self.header().encode());
        self.bits().digest(hasher);
    }

    fn into_garbage(self) -> Garbage {
        let filter = self.0.and_then(Arc::into_inner);
        filter.map_or_else(Garbage::default, |filter| filter.bits.into_garbage())
    }

    fn share(&mut self, pool: &mut Pool) {
        self.filter_mut().bits.share(pool);
    }

    type Decoder = BloomDecoder;

    fn form(&self) -> u8 {
        0
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self, mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        1
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        let frame = |index, writer: &mut Writer| {
            meter::charge(8);
            writer.extend_string(&bloom::frame(self.header(), index));
        };
        task.once(|| *writer = Writer::module(self.data_bytes()));
        for (index, range) in self.layer_ranges().enumerate() {
            task.once(|| frame(index, writer));
            task.repeat_bytes(range, 1, |part| {
                let bits = self.bits();
                bits.for_each_slice(part, |_, slice| writer.extend_string(slice));
                false
            });
        }
        task.once(|| frame(self.header().layers.len(), writer));
    }

    /// RESTORE builds a filter itself, because the header comes after the bits.
    fn restore(&mut self, _element: Element<'_>) -> bool {
        false
    }
}

/// A valid header has no NaN.
impl Eq for BloomValue {}

defrag_fields!(BloomValue: 0);

impl Defrag for Filter {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vector(&mut self.header.layers);
        self.bits.defrag(mover);
    }
}
