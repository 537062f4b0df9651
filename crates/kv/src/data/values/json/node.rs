//! A value within a document.

use std::cmp::{Ordering, Reverse};

use smallvec::SmallVec;

use super::object::{MEMBER_BYTES, Object};
use super::sequence::{Element, Sequence, Sum, WIDTH_MAX};
use super::sharing::{KnownParts, Table};
use super::text::Text;
use crate::data::defrag::{Defrag, Mover};
use crate::data::rolling::{SEEDS, mix};
use crate::work::meter;

/// The bytes counted for each value.
const VALUE_BYTES: usize = size_of::<Json>();
const _: () = assert!(VALUE_BYTES == 16, "sizes are part of the log's meaning");

/// The bytes counted for the head of an array or object.
const CONTAINER_BYTES: usize = 96;

/// The steps of copying and summing one chunk.
const CHUNK_STEPS: usize = 16;

/// The bytes counted for an array or object without children.
pub(super) const EMPTY_BYTES: usize = VALUE_BYTES + CONTAINER_BYTES;

pub(crate) type Array = Sequence<Json>;

/// A JSON value. Cloning takes constant time. `==` also compares the layout: see [`Json::equals`].
#[derive(Clone, Debug, Default)]
pub(crate) enum Json {
    #[default]
    Null,
    Bool(bool),
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// A finite number.
    Float(f64),
    String(Text),
    Array(Array),
    Object(Object),
}

/// The way from the root to a value.
pub(crate) type Place = SmallVec<ChildKey, 3>;

/// The index or name of a child. The descending order of places is RedisJSON's order of changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ChildKey {
    Index(usize),
    Name(Reverse<Text>),
}

impl ChildKey {
    pub(crate) fn name(name: &Text) -> ChildKey {
        ChildKey::Name(Reverse(name.clone()))
    }
}

impl Json {
    pub(crate) fn of_length(length: usize) -> Json {
        Json::Integer(length as i64)
    }

    /// Calls `change` on the value at a place, with the [`Json::changed_bytes`] of all its parents.
    /// Returns `None` if there is no such value.
    pub(crate) fn update<R>(
        &mut self,
        place: &[ChildKey],
        change: impl FnOnce(&mut Json, usize) -> R,
    ) -> Option<R> {
        let (mut change, mut result) = (Some(change), None);
        self.update_below(place, 0, &mut |value, bytes| {
            result = change.take().map(|change| change(value, bytes));
        });
        result
    }

    /// Sets a member of an object. Returns false for any other value.
    pub(crate) fn insert(&mut self, name: &Text, value: Json) -> bool {
        // The members and their index both change.
        (0..2).for_each(|_| self.charge_change());
        let Json::Object(object) = self else {
            return false;
        };
        object.insert(name, value);
        true
    }

    /// Removes a child. Returns true if it existed. Unless `keeps_order`, the last member of an
    /// object takes the place of the removed one, as in RedisJSON.
    pub(crate) fn remove(&mut self, step: &ChildKey, keeps_order: bool) -> bool {
        let moves_member = !keeps_order && matches!(self, Json::Object(_));
        (0..if moves_member { 3 } else { 1 }).for_each(|_| self.charge_change());
        match (self, step) {
            (Json::Object(object), ChildKey::Name(Reverse(name))) => {
                object.remove(name, keeps_order)
            }
            (Json::Array(array), &ChildKey::Index(index)) if index < array.len() => {
                array.remove(index..index + 1);
                true
            }
            _ => false,
        }
    }

    /// Returns the value at a place.
    pub(crate) fn at(&self, place: &[ChildKey]) -> Option<&Json> {
        place
            .iter()
            .try_fold(self, |parent, step| match (parent, step) {
                (Json::Object(object), ChildKey::Name(Reverse(name))) => object.get(name),
                (Json::Array(array), ChildKey::Index(index)) => array.at(*index),
                _ => None,
            })
    }

    /// Returns about the bytes that a change of one child copies, if a clone shares them.
    pub(crate) fn changed_bytes(&self) -> usize {
        let (count, child_bytes) = match self {
            Json::Array(array) => (array.len(), VALUE_BYTES),
            Json::Object(object) => (object.len(), VALUE_BYTES + MEMBER_BYTES),
            _ => return 0,
        };
        // One leaf, and one chunk of pointers for each level above it.
        let level_count = (count | 1).ilog2() as usize / 4;
        CONTAINER_BYTES + count.min(WIDTH_MAX) * (child_bytes + level_count * VALUE_BYTES)
    }

    /// Charges for adding, replacing or removing a child.
    pub(crate) fn charge_change(&self) {
        let count = self.child_count().unwrap_or(0);
        meter::charge(4 + count.min(CHUNK_STEPS) * (1 + (count | 1).ilog2() as usize / 4));
    }

    /// Returns the number of children of an array or object.
    pub(crate) fn child_count(&self) -> Option<usize> {
        match self {
            Json::Array(array) => Some(array.len()),
            Json::Object(object) => Some(object.len()),
            _ => None,
        }
    }

    /// Returns a number, rounded if it is a large integer.
    pub(crate) fn as_float(&self) -> Option<f64> {
        match *self {
            Json::Integer(number) => Some(number as f64),
            Json::Unsigned(number) => Some(number as f64),
            Json::Float(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the name that JSON.TYPE replies.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Integer(_) | Json::Unsigned(_) => "integer",
            Json::Float(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// Returns the bytes that count towards `maxmemory`, in constant time.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Json::String(text) => VALUE_BYTES + text.heap_bytes(),
            Json::Array(array) => EMPTY_BYTES + array.sum().bytes,
            Json::Object(object) => EMPTY_BYTES + object.members().sum().bytes,
            _ => VALUE_BYTES,
        }
    }

    /// Returns the most arrays and objects that enclose each other, in constant time.
    pub(crate) fn depth(&self) -> usize {
        self.sum().depth as usize
    }

    /// Compares contents. The order of members does not count, and 1 is not 1.0.
    pub(crate) fn equals(&self, other: &Json) -> bool {
        meter::charge(2);
        match (self, other) {
            _ if self.child_count() != other.child_count() => false,
            (Json::Array(own), Json::Array(other)) => {
                let (mut own, mut other) = (own.cursor(0), other.cursor(0));
                while let (Some(own), Some(other)) = (own.advance(), other.advance()) {
                    if !own.equals(other) {
                        return false;
                    }
                }
                true
            }
            (Json::Object(own), Json::Object(other)) => {
                let differs =
                    |name: &Text, value: &Json| other.get(name).is_none_or(|it| !it.equals(value));
                own.members()
                    .find(&|it| differs(&it.name, &it.value))
                    .is_none()
            }
            (Json::Integer(_), Json::Integer(_))
            | (Json::Unsigned(_), Json::Unsigned(_))
            | (Json::Float(_), Json::Float(_))
            | (Json::String(_), Json::String(_)) => self.compare(other) == Some(Ordering::Equal),
            _ => self == other,
        }
    }

    /// Orders two numbers, strings, booleans or nulls.
    pub(crate) fn compare(&self, other: &Json) -> Option<Ordering> {
        match (self, other) {
            (Json::Null, Json::Null) => Some(Ordering::Equal),
            (Json::Bool(own), Json::Bool(other)) => Some(own.cmp(other)),
            (Json::Integer(own), Json::Integer(other)) => Some(own.cmp(other)),
            (Json::Unsigned(own), Json::Unsigned(other)) => Some(own.cmp(other)),
            (Json::String(own), Json::String(other)) => {
                meter::charge_read(own.len().min(other.len()));
                Some(own.cmp(other))
            }
            _ => self.as_float()?.partial_cmp(&other.as_float()?),
        }
    }

    fn update_below(
        &mut self,
        place: &[ChildKey],
        bytes: usize,
        change: &mut dyn FnMut(&mut Json, usize),
    ) {
        let Some((step, rest)) = place.split_first() else {
            return change(self, bytes);
        };
        self.charge_change();
        let bytes = bytes + self.changed_bytes();
        let mut below = |child: &mut Json| child.update_below(rest, bytes, change);
        match (self, step) {
            (Json::Object(object), ChildKey::Name(Reverse(name))) => {
                object.update(name, &mut below)
            }
            (Json::Array(array), &ChildKey::Index(index)) if index < array.len() => {
                array.update(index, &mut below);
            }
            _ => {}
        }
    }
}

impl Element for Json {
    #[inline]
    fn sum(&self) -> Sum {
        let scalar = |kind: u64, bits: u64| {
            let hash = mix(mix(bits ^ SEEDS[0], SEEDS[1]) ^ kind, SEEDS[2]);
            Sum::of_one(VALUE_BYTES, hash)
        };
        let container = |kind: u64, children: Sum| {
            let mut sum = scalar(kind, children.hash);
            sum.depth = children.depth + 1;
            sum.value_count += children.value_count;
            sum.bytes = self.bytes();
            sum
        };
        match self {
            Json::Null => scalar(0, 0),
            Json::Bool(value) => scalar(1, u64::from(*value)),
            Json::Integer(number) => scalar(2, *number as u64),
            Json::Unsigned(number) => scalar(3, *number),
            Json::Float(number) => scalar(4, number.to_bits()),
            Json::String(text) => Sum::of_one(self.bytes(), text.hash()),
            Json::Array(array) => container(5, array.sum()),
            Json::Object(object) => container(6, object.members().sum()),
        }
    }

    fn share(&mut self, known: &mut KnownParts) {
        match self {
            Json::String(text) => text.share(known),
            Json::Array(array) => array.share(known),
            Json::Object(object) => object.share(known),
            _ => {}
        }
    }

    fn identity(&self) -> u64 {
        let address = match self {
            Json::Array(array) => array.address(),
            Json::Object(object) => object.members().address(),
            _ => 0,
        };
        self.sum().hash ^ address
    }

    fn chunks(known: &mut KnownParts) -> &mut Table<Array> {
        &mut known.elements
    }
}

impl PartialEq for Json {
    fn eq(&self, other: &Json) -> bool {
        match (self, other) {
            (Json::Null, Json::Null) => true,
            (Json::Bool(own), Json::Bool(other)) => own == other,
            (Json::Integer(own), Json::Integer(other)) => own == other,
            (Json::Unsigned(own), Json::Unsigned(other)) => own == other,
            (Json::Float(own), Json::Float(other)) => own.to_bits() == other.to_bits(),
            (Json::String(own), Json::String(other)) => own == other,
            (Json::Array(own), Json::Array(other)) => own == other,
            (Json::Object(own), Json::Object(other)) => own == other,
            _ => false,
        }
    }
}

impl Eq for Json {}

impl Defrag for Json {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match self {
            Json::String(text) => text.defrag(mover),
            Json::Array(array) => array.defrag(mover),
            Json::Object(object) => object.defrag(mover),
            Json::Null | Json::Bool(_) | Json::Integer(_) | Json::Unsigned(_) | Json::Float(_) => {}
        }
    }
}
