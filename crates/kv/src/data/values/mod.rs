//! The values of keys. Each type is one folder; its commands are in [`crate::types`].
//!
//! # A new type
//! 1. Copy the shape of [`list`]: `value.rs` implements [`DataType`] and [`Defrag`], and `encoding.rs` its [`Decoder`].
//! 2. Add a `mod` and a variant of [`Value`] below. A value has 16 bytes: an `Arc`, or an enum of them.
//! 3. Add its commands to [`crate::types`].
//! 4. Name it in `edits.rs`. Without edits of its own, a move of slots sends its values whole.
//! 5. Name it in `packed.rs`. Without a packing, each of its keys takes a whole entry.

pub(crate) mod bloom;
pub(crate) mod capacity;
mod cold;
mod data_type;
mod edits;
pub(crate) mod hash;
pub(crate) mod json;
pub(crate) mod list;
mod member;
mod new_value;
mod packed;
pub(crate) mod piece;
mod set;
pub(crate) mod stream;
mod string;
pub(crate) mod zset;

use self::data_type::{Decoder, FORM_BITS};
use super::pool::Pool;
use super::tree::Garbage;
use crate::data::Skew;
use crate::data::defrag::{Defrag, Mover};
use crate::work::{Task, Work};

pub(crate) use self::bloom::BloomValue;
pub(crate) use self::cold::{ColdValue, StoredValue};
pub(crate) use self::data_type::{DataType, MalformedPiece, Variant};
pub(crate) use self::edits::{Compared, Cursor, Edits};
pub(crate) use self::hash::HashValue;
pub(crate) use self::json::JsonValue;
pub(crate) use self::list::List;
pub(crate) use self::new_value::NewValue;
pub(crate) use self::packed::{Buffer, Packed, Packing, ValueRef};
pub(crate) use self::set::SetValue;
pub(crate) use self::stream::Stream;
pub(crate) use self::string::StringValue;
pub(crate) use self::zset::ZSetValue;
use data_type::data_types;

data_types! {
    /// A string: bytes or a decimal integer.
    String(StringValue),
    /// Fields with values.
    Hash(HashValue),
    /// Members without order.
    Set(SetValue),
    /// A list of byte strings.
    List(List),
    /// Members ordered by their scores.
    SortedSet(ZSetValue),
    /// Entries with fields, in the order of their ids.
    Stream(Stream),
    /// A JSON document.
    Json(JsonValue),
    /// A Bloom filter.
    Bloom(BloomValue),
}

/// Most methods forward to the [`DataType`] method of the same name.
impl Value {
    /// A placeholder that owns no memory.
    pub(crate) const EMPTY: Value = Value::String(StringValue::ZERO);

    pub(crate) fn encoding(&self) -> &'static str {
        each_type!(self, it => it.encoding())
    }

    pub(crate) fn length(&self) -> usize {
        each_type!(self, it => DataType::length(it))
    }

    pub(crate) fn data_bytes(&self) -> usize {
        each_type!(self, it => it.data_bytes())
    }

    #[inline]
    pub(crate) fn prefetch(&self) {
        each_type!(self, it => it.prefetch())
    }

    pub(crate) fn steps(&self) -> usize {
        each_type!(self, it => it.steps())
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        each_type!(self, it => DataType::heap_bytes(it))
    }

    pub(crate) fn reference_count(&self) -> i64 {
        each_type!(self, it => it.reference_count())
    }

    pub(crate) fn next_expiry(&self, after_ms: u64) -> Option<u64> {
        each_type!(self, it => it.next_expiry(after_ms))
    }

    pub(crate) fn is_expired(&self, time_ms: u64) -> bool {
        each_type!(self, it => it.is_expired(time_ms))
    }

    pub(crate) fn remove_expired(&mut self, time_ms: u64, count_max: usize) -> usize {
        each_type!(self, it => it.remove_expired(time_ms, count_max))
    }

    pub(crate) fn into_garbage(self) -> Garbage {
        each_type!(self, it => it.into_garbage())
    }

    pub(crate) fn share(&mut self, pool: &mut Pool) {
        each_type!(self, it => it.share(pool))
    }

    pub(crate) fn encode(
        &self,
        mark: u64,
        bytes_max: usize,
        out: &mut impl piece::Output,
    ) -> Option<u64> {
        each_type!(self, it => it.encode(mark, bytes_max, out))
    }

    pub(crate) fn is_absent(&self) -> bool {
        each_type!(self, it => it.is_absent())
    }

    pub(crate) fn element_count(&self) -> usize {
        each_type!(self, it => it.element_count())
    }

    pub(crate) fn dump(&self, task: &mut Task, skew: Skew, writer: &mut rdb::Writer) {
        each_type!(self, it => it.dump(task, skew, writer))
    }

    /// Returns the payload of DUMP, without a pause.
    pub(crate) fn payload(&self, skew: Skew) -> Vec<u8> {
        let (mut task, mut writer) = Task::resume::<rdb::Writer>(&Work::default(), false);
        self.dump(&mut task, skew, &mut writer);
        writer.finish()
    }

    pub(crate) fn restore(&mut self, element: rdb::Element<'_>) -> bool {
        each_type!(self, it => it.restore(element))
    }

    pub(crate) fn rolling_hash(&self) -> u64 {
        each_type!(self, it => it.rolling_hash())
    }

    /// Returns the type's number and the [`DataType::form`] of the value, in one byte.
    pub(crate) fn kind(&self) -> u8 {
        self.type_number() << FORM_BITS | each_type!(self, it => it.form())
    }

    /// Feeds the type and the contents to a hash, to compare replicas.
    pub(crate) fn digest(&self, hasher: &mut impl std::hash::Hasher) {
        hasher.write_u8(self.type_number());
        each_type!(self, it => it.digest(hasher))
    }
}

/// A keyspace entry must fit one cache line. That leaves a type room for a pointer and eight more
/// bytes.
const _: () = assert!(size_of::<StoredValue>() == 24);

impl Defrag for Value {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        each_type!(self, it => it.defrag(mover))
    }
}
