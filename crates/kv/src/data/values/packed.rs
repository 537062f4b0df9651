//! Small values as plain bytes, which the keyspace stores beside their keys.
//!
//! A string is its text. A collection is its number of elements (`u16`), its hash (`u64`), and the
//! records of its strip. The keyspace can therefore count and hash a packed value as it is. Most
//! commands *unpack* a copy, which costs less than the cache miss of a separate allocation.

use std::borrow::Cow;

use resp::Encoder;
use smallvec::SmallVec;

use super::{
    ColdValue, DataType, HashValue, List, SetValue, Stream, StringValue, Value, ZSetValue,
};
use crate::data::count::{COLLECTION_BYTES, SMALL_BYTES_MAX};
use crate::data::tree::{Layout, Strip};
use crate::data::{cache, rolling};
use crate::syntax::parse_integer;
use crate::work::meter;

/// The bytes before a collection's elements.
const HEAD_BYTES: usize = 10;

/// Room on the stack for one packed value.
pub(crate) type Buffer = SmallVec<u8, 512>;

const _: () = assert!(SMALL_BYTES_MAX < 512 && HEAD_BYTES <= COLLECTION_BYTES);

/// The type and the representation of a packed value. Only memory holds these numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Packing {
    Text,
    Integer,
    /// A string that APPEND or a similar command has changed.
    Growing,
    Hash,
    Set,
    IntegerSet,
    List,
    SortedSet,
}

impl Packing {
    /// All packings, by their numbers.
    pub(crate) const ALL: [Packing; 8] = [
        Packing::Text,
        Packing::Integer,
        Packing::Growing,
        Packing::Hash,
        Packing::Set,
        Packing::IntegerSet,
        Packing::List,
        Packing::SortedSet,
    ];

    #[inline]
    fn is_string(self) -> bool {
        matches!(self, Packing::Text | Packing::Integer | Packing::Growing)
    }

    /// Returns the [`DataType::NUMBER`] and the [`DataType::NAME`].
    #[inline]
    fn data_type(self) -> (u8, &'static str) {
        match self {
            Packing::Text | Packing::Integer | Packing::Growing => {
                (StringValue::NUMBER, StringValue::NAME)
            }
            Packing::Hash => (HashValue::NUMBER, HashValue::NAME),
            Packing::Set | Packing::IntegerSet => (SetValue::NUMBER, SetValue::NAME),
            Packing::List => (List::NUMBER, List::NAME),
            Packing::SortedSet => (ZSetValue::NUMBER, ZSetValue::NAME),
        }
    }
}

/// A packed value. Invariant: it has at most [`SMALL_BYTES_MAX`] bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packed<'a> {
    pub(crate) packing: Packing,
    pub(crate) bytes: &'a [u8],
}

impl<'a> Packed<'a> {
    /// Packs a string as [`StringValue::from_bytes`] would store it. Returns `None` if it is long.
    #[inline]
    pub(crate) fn of_bytes(bytes: &'a [u8]) -> Option<Self> {
        let packing = parse_integer(bytes).map_or(Packing::Text, |_| Packing::Integer);
        (bytes.len() <= SMALL_BYTES_MAX).then_some(Packed { packing, bytes })
    }

    /// Packs a value into an empty buffer. Returns `None` unless it [is small](Value::is_small).
    pub(crate) fn of_value(value: &Value, buffer: &'a mut Buffer) -> Option<Self> {
        if !value.is_small() {
            return None;
        }
        let packing = match value {
            Value::String(string) => string.pack(buffer),
            Value::Hash(hash) => pack_strip(Packing::Hash, hash.strip()?, buffer),
            Value::Set(set) => match set.integers() {
                Some((integers, sum)) => {
                    pack_head(integers.len(), sum, buffer);
                    buffer.extend(integers.iter().flat_map(|it| it.to_le_bytes()));
                    Packing::IntegerSet
                }
                None => pack_strip(Packing::Set, set.strip()?, buffer),
            },
            Value::List(list) => pack_strip(Packing::List, &list.to_strip(), buffer),
            Value::SortedSet(zset) => pack_strip(Packing::SortedSet, zset.strip()?, buffer),
            Value::Stream(_) | Value::Json(_) | Value::Bloom(_) => return None,
        };
        let bytes = buffer;
        Some(Packed { packing, bytes })
    }

    /// Builds the value that was packed. This charges nothing.
    pub(crate) fn unpack(self) -> Value {
        match self.packing {
            Packing::Text => StringValue::from_text(self.bytes).into(),
            Packing::Integer => StringValue::from_bytes(self.bytes).into(),
            Packing::Growing => StringValue::growing(self.bytes.to_vec()).into(),
            Packing::Hash => HashValue::of_strip(self.strip()).into(),
            Packing::Set => SetValue::of_strip(self.strip()).into(),
            Packing::IntegerSet => {
                let (_, sum, elements) = self.collection();
                let integers = elements.as_chunks().0.iter();
                let integers = integers.map(|it| i64::from_le_bytes(*it));
                SetValue::of_integers(integers.collect(), sum).into()
            }
            Packing::List => List::Small(self.strip()).into(),
            Packing::SortedSet => ZSetValue::of_strip(self.strip()).into(),
        }
    }

    #[inline]
    fn rolling_hash(self) -> u64 {
        if self.packing.is_string() {
            return rolling::of_bytes(rolling::SEEDS[0], self.bytes);
        }
        let (count, hash, _) = self.collection();
        match self.packing {
            Packing::IntegerSet => hash.wrapping_add(count as u64),
            _ => hash,
        }
    }

    fn strip<L: Layout>(self) -> Strip<L> {
        let (count, hash, records) = self.collection();
        Strip::of_parts(count, hash, records)
    }

    /// Returns a collection's number of elements, its hash and its elements.
    #[inline]
    fn collection(self) -> (usize, u64, &'a [u8]) {
        let parts = self.bytes.split_first_chunk::<HEAD_BYTES>();
        let (&[low, high, hash @ ..], elements) = parts.expect("a collection has a head");
        let count = u16::from_le_bytes([low, high]);
        (count.into(), u64::from_le_bytes(hash), elements)
    }
}

#[cold]
fn reply_cold(string: &ColdValue, out: &mut Encoder<'_>) {
    ValueRef::Whole(&string.open()).reply_string(out);
}

fn pack_strip<L: Layout>(packing: Packing, strip: &Strip<L>, buffer: &mut Buffer) -> Packing {
    pack_head(strip.len(), strip.hash(), buffer);
    buffer.extend_from_slice_copy(strip.records());
    packing
}

fn pack_head(count: usize, hash: u64, buffer: &mut Buffer) {
    // Each element takes at least one of the few bytes.
    buffer.extend_from_slice_copy(&(count as u16).to_le_bytes());
    buffer.extend_from_slice_copy(&hash.to_le_bytes());
}

impl Value {
    /// Returns true if the keyspace can pack the value. `maxmemory` counts such a key as smaller, so
    /// the result is equal on all replicas.
    #[inline]
    pub(crate) fn is_small(&self) -> bool {
        let has_packing = match self {
            Value::String(string) => return !string.is_longer_than(SMALL_BYTES_MAX),
            Value::Hash(hash) => hash.strip().is_some(),
            Value::Set(set) => set.tree().is_none(),
            Value::List(_) => true,
            Value::SortedSet(zset) => !zset.is_large(),
            Value::Stream(_) | Value::Json(_) | Value::Bloom(_) => false,
        };
        has_packing && self.data_bytes() <= SMALL_BYTES_MAX
    }
}

/// A stored value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueRef<'a> {
    Packed(Packed<'a>),
    Whole(&'a Value),
    Cold(&'a ColdValue),
}

/// Methods without a comment return the same as those of [`Value`], and unpack nothing.
impl<'a> ValueRef<'a> {
    /// Returns the value, as a copy if it is packed or cold, or has bales.
    #[inline]
    pub(crate) fn unpack(self) -> Cow<'a, Value> {
        match self {
            ValueRef::Packed(packed) => Cow::Owned(packed.unpack()),
            ValueRef::Whole(value) if value.has_bales() => Cow::Owned(value.for_reader()),
            ValueRef::Whole(value) => Cow::Borrowed(value),
            ValueRef::Cold(cold) => Cow::Owned(cold.open()),
        }
    }

    /// Returns the form that is in memory, if the value is cold.
    #[inline]
    pub(crate) fn cold(self) -> Option<&'a ColdValue> {
        match self {
            ValueRef::Cold(cold) => Some(cold),
            _ => None,
        }
    }

    /// Like [`ValueRef::unpack`], but returns `None` for another type.
    pub(crate) fn of<T: DataType>(self) -> Option<Cow<'a, T>> {
        match self {
            _ if !self.is::<T>() => None,
            ValueRef::Cold(cold) => T::take(cold.open()).map(Cow::Owned),
            ValueRef::Packed(packed) => T::take(packed.unpack()).map(Cow::Owned),
            ValueRef::Whole(value) => T::of(value).map(Cow::Borrowed),
        }
    }

    /// Borrows a stream, which is never packed or cold. Returns `None` for another type.
    #[inline]
    pub(crate) fn stream(self) -> Option<&'a Stream> {
        match self {
            ValueRef::Whole(Value::Stream(stream)) => Some(stream),
            _ => None,
        }
    }

    /// Borrows a record of the system database, which is never packed or cold. Read a client's string with
    /// [`ValueRef::of`].
    #[inline]
    pub(crate) fn system_record(self) -> Option<&'a StringValue> {
        match self {
            ValueRef::Whole(Value::String(record)) => Some(record),
            _ => None,
        }
    }

    /// Returns true if the value has this type.
    #[inline]
    pub(crate) fn is<T: DataType>(self) -> bool {
        match self {
            ValueRef::Packed(packed) => packed.packing.data_type().0 == T::NUMBER,
            ValueRef::Whole(value) => T::of(value).is_some(),
            ValueRef::Cold(cold) => cold.type_number() == T::NUMBER,
        }
    }

    /// Replies as [`StringValue::reply`] does. Returns false, without a reply, for another type.
    #[inline]
    pub(crate) fn reply_string(self, out: &mut Encoder<'_>) -> bool {
        match self {
            ValueRef::Packed(Packed { packing, bytes }) if packing.is_string() => {
                meter::charge(bytes.len() / meter::READ_BYTES_PER_STEP);
                out.bulk(bytes);
            }
            ValueRef::Whole(Value::String(string)) => string.reply(out),
            ValueRef::Cold(cold) if self.is::<StringValue>() => reply_cold(cold, out),
            _ => return false,
        }
        true
    }

    pub(crate) fn type_name(self) -> &'static str {
        match self {
            ValueRef::Packed(packed) => packed.packing.data_type().1,
            ValueRef::Whole(value) => value.type_name(),
            ValueRef::Cold(cold) => cold.type_name(),
        }
    }

    #[inline]
    pub(crate) fn data_bytes(self) -> usize {
        match self {
            ValueRef::Packed(packed) if packed.packing.is_string() => packed.bytes.len(),
            ValueRef::Packed(packed) => COLLECTION_BYTES + packed.bytes.len() - HEAD_BYTES,
            ValueRef::Whole(value) => value.data_bytes(),
            ValueRef::Cold(cold) => cold.data_bytes(),
        }
    }

    pub(crate) fn element_count(self) -> usize {
        match self {
            ValueRef::Packed(packed) if packed.packing.is_string() => 1,
            ValueRef::Packed(packed) => packed.collection().0,
            ValueRef::Whole(value) => value.element_count(),
            ValueRef::Cold(cold) => cold.element_count(),
        }
    }

    #[inline]
    pub(crate) fn rolling_hash(self) -> u64 {
        match self {
            ValueRef::Packed(packed) => packed.rolling_hash(),
            ValueRef::Whole(value) => value.rolling_hash(),
            ValueRef::Cold(cold) => cold.rolling_hash(),
        }
    }

    #[inline]
    pub(crate) fn is_small(self) -> bool {
        match self {
            ValueRef::Packed(_) => true,
            ValueRef::Whole(value) => value.is_small(),
            ValueRef::Cold(_) => false,
        }
    }

    /// Returns true if the value is or can become cold. That is equal on all replicas.
    #[inline]
    pub(crate) fn is_eligible(self) -> bool {
        match self {
            ValueRef::Packed(_) => false,
            ValueRef::Whole(value) => value.is_eligible(),
            ValueRef::Cold(_) => true,
        }
    }

    #[inline]
    pub(crate) fn baled_and_loose_bytes(self) -> (usize, usize) {
        match self {
            ValueRef::Packed(_) => (0, 0),
            ValueRef::Whole(value) => value.baled_and_loose_bytes(),
            ValueRef::Cold(cold) => (cold.data_bytes(), 0),
        }
    }

    /// A packed value has no allocation of its own.
    pub(crate) fn heap_bytes(self) -> usize {
        match self {
            ValueRef::Packed(_) => 0,
            ValueRef::Whole(value) => value.heap_bytes(),
            ValueRef::Cold(cold) => cold.heap_bytes(),
        }
    }

    #[inline]
    pub(crate) fn next_expiry(self, after_ms: u64) -> Option<u64> {
        match self {
            ValueRef::Packed(_) | ValueRef::Cold(_) => None,
            ValueRef::Whole(value) => value.next_expiry(after_ms),
        }
    }

    #[inline]
    pub(crate) fn is_expired(self, time_ms: u64) -> bool {
        matches!(self, ValueRef::Whole(value) if value.is_expired(time_ms))
    }

    #[inline]
    pub(crate) fn prefetch(self) {
        match self {
            ValueRef::Packed(packed) => cache::prefetch(packed.bytes),
            ValueRef::Whole(value) => value.prefetch(),
            ValueRef::Cold(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::values::list::End;

    /// Returns values of each packing with `count` bytes or elements.
    fn values(count: usize) -> Vec<Value> {
        let (mut hash, mut list) = (HashValue::default(), List::default());
        let (mut set, mut integers) = (SetValue::default(), SetValue::default());
        let mut zset = ZSetValue::default();
        for number in 0..count {
            let name = format!("m{number}").into_bytes();
            hash.restore(rdb::Element::Field {
                name: &name,
                value: b"v",
                expires_at_ms: None,
            });
            list.push(End::Right, b"");
            set.insert(&name);
            integers.insert(&name[1..]);
            zset.insert(&name, number as f64);
        }
        // Another replica may keep the same list in a tree.
        let mut tree = list.clone();
        tree.push(End::Right, &[0; 5_000]);
        tree.push(End::Right, b"");
        drop(tree.remove(count..count + 2));
        vec![
            StringValue::from_bytes(&vec![b'1'; count]).into(),
            StringValue::from_text(&vec![b'1'; count]).into(),
            StringValue::growing(vec![b'1'; count]).into(),
            hash.into(),
            list.into(),
            tree.into(),
            set.into(),
            integers.into(),
            zset.into(),
        ]
    }

    #[test]
    fn a_packed_value_looks_like_the_whole_one() {
        let mut packings = Vec::new();
        let counts = (0..40).chain([44, 45, 287, 288, 289, 320, 321]);
        for value in counts.flat_map(values) {
            let mut buffer = Buffer::new();
            let packed = Packed::of_value(&value, &mut buffer);
            assert_eq!(packed.is_some(), value.is_small());
            let Some(packed) = packed else {
                assert!(value.data_bytes() > SMALL_BYTES_MAX);
                continue;
            };
            assert!(packed.bytes.len() <= SMALL_BYTES_MAX);
            let facts = |it: ValueRef<'_>| {
                let sizes = (it.data_bytes(), it.element_count());
                let form = (it.unpack().kind(), it.unpack().encoding());
                (it.type_name(), it.rolling_hash(), sizes, form)
            };
            let expected = facts(ValueRef::Whole(&value));
            assert_eq!(facts(ValueRef::Packed(packed)), expected);
            assert_eq!(facts(ValueRef::Whole(&packed.unpack())), expected);
            assert_eq!(packed.unpack(), value);
            packings.push(packed.packing);
        }
        for (number, packing) in Packing::ALL.into_iter().enumerate() {
            assert!(packing as usize == number && packings.contains(&packing));
        }
    }
}
