//! A new value of a key.

use super::{Buffer, DataType, Packed, StoredValue, StringValue, Value};
use crate::data::garbage::GarbageQueue;

/// A new value of a key.
#[derive(Debug)]
pub(crate) enum NewValue<'a> {
    /// A string of these bytes, in the smallest representation.
    Bytes(&'a [u8]),
    /// A value that is already built.
    Value(StoredValue),
}

impl NewValue<'_> {
    /// The value, for a key that was not there.
    pub(crate) fn into_value(self) -> StoredValue {
        match self {
            NewValue::Bytes(bytes) => StringValue::from_bytes(bytes).into(),
            NewValue::Value(value) => value,
        }
    }

    /// See [`DataType::data_bytes`](crate::data::DataType::data_bytes).
    pub(crate) fn data_bytes(&self) -> usize {
        match self {
            NewValue::Bytes(bytes) => bytes.len(),
            NewValue::Value(value) => value.view().data_bytes(),
        }
    }

    /// Packs the value, if it is small.
    #[inline]
    pub(crate) fn pack<'a>(&'a self, buffer: &'a mut Buffer) -> Option<Packed<'a>> {
        match self {
            NewValue::Bytes(bytes) => Packed::of_bytes(bytes),
            NewValue::Value(StoredValue::Resident(value)) => Packed::of_value(value, buffer),
            NewValue::Value(StoredValue::Cold(_)) => None,
        }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            NewValue::Bytes(_) => StringValue::NAME,
            NewValue::Value(value) => value.view().type_name(),
        }
    }

    /// Replaces `old`, which goes to `garbage`. Bytes of the same length overwrite it in place, because
    /// most values keep their length when they are written again.
    pub(crate) fn replace(self, old: &mut StoredValue, garbage: &mut GarbageQueue) {
        if let NewValue::Bytes(bytes) = self
            && let StoredValue::Resident(Value::String(string)) = old
            && string.overwrite(bytes)
        {
            return;
        }
        garbage.add_value(std::mem::replace(old, self.into_value()));
    }
}

impl<'a> From<&'a [u8]> for NewValue<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        NewValue::Bytes(bytes)
    }
}

impl<V: Into<StoredValue>> From<V> for NewValue<'_> {
    fn from(value: V) -> Self {
        NewValue::Value(value.into())
    }
}
