//! The interface of a type to the rest of the crate, and the enum of all types.

use std::fmt::Debug;
use std::hash::Hasher;

use super::Value;
use super::piece::Output;
use crate::data::{Garbage, Pool, Skew};
use crate::work::Task;

/// A type of values.
///
/// The default is the empty value that stands for an absent key. It must not allocate.
///
/// Cloning must be cheap: clones share their contents, and a change copies one part. So the
/// keyspace can change while a snapshot is written.
pub(crate) trait DataType: Variant + Clone + Default {
    /// The name of the type, as TYPE replies it and SCAN's TYPE option takes it.
    const NAME: &'static str;

    /// The type's number in snapshots and hashes, 0 to 31. Never change or reuse one.
    const NUMBER: u8;

    /// The name of the representation, as OBJECT ENCODING replies it. Equal on all replicas, so it must
    /// not depend on more than the commands that were applied.
    fn encoding(&self) -> &'static str;

    /// Returns true if a key with this value is the same as no key: an empty collection. An empty string
    /// is a value, and so is an empty stream.
    fn is_absent(&self) -> bool;

    /// Returns the approximate bytes of the contents.
    fn length(&self) -> usize;

    /// Returns the steps of reading all contents in a script: one for each element, on every
    /// replica.
    fn steps(&self) -> usize;

    /// The bytes that count towards `maxmemory`. Must take constant time, and must be the same after
    /// the value is loaded from a snapshot.
    fn data_bytes(&self) -> usize;

    /// The bytes that the value holds outside of itself, for MEMORY USAGE.
    fn heap_bytes(&self) -> usize;

    /// Prefetches the first allocation of the contents. It must not read them.
    fn prefetch(&self) {}

    /// The reference count that OBJECT REFCOUNT replies.
    fn reference_count(&self) -> i64 {
        1
    }

    /// Hashes the contents, not the representation, to compare running replicas. It runs before and
    /// after each change, so it must not cost more than the change.
    fn rolling_hash(&self) -> u64;

    /// Feeds all of the contents, not the representation, to a hash. May take as long as it needs.
    fn digest(&self, hasher: &mut impl Hasher);

    /// Returns the contents, to be freed in steps. Small contents are dropped at once.
    fn into_garbage(self) -> Garbage;

    /// Replaces large parts with equal ones from the pool, and gives the value its own copy of all
    /// small parts. With a closed pool it takes constant time. See [`crate::data::pool`].
    fn share(&mut self, pool: &mut Pool);

    /// The first time after `after_ms` at which a part of the value expires, such as a field of a hash.
    fn next_expiry(&self, after_ms: u64) -> Option<u64> {
        let _ = after_ms;
        None
    }

    /// Returns true if all parts of the value have expired, which is the same as no key.
    fn is_expired(&self, time_ms: u64) -> bool {
        let _ = time_ms;
        false
    }

    /// Removes up to `count_max` expired parts, the oldest first. Returns their number.
    fn remove_expired(&mut self, time_ms: u64, count_max: usize) -> usize {
        let _ = (time_ms, count_max);
        0
    }

    /// Builds values from snapshots.
    type Decoder: Decoder<Value = Self> + Debug;

    /// Returns the representation that snapshots record, 0 to 7. Only differences that clients can
    /// observe count.
    fn form(&self) -> u8;

    /// Appends a snapshot piece of about `bytes_max` bytes, with at least one element. `mark` is
    /// the position to start at, initially 0. Returns the next mark, or `None` at the end.
    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64>;

    /// Returns the number of elements, or 1 for a type without elements.
    fn element_count(&self) -> usize;

    /// Writes the contents for DUMP, into a new `writer`. Its times become wall times.
    fn dump(&self, task: &mut Task, skew: Skew, writer: &mut rdb::Writer);

    /// Adds an element for RESTORE. Returns false for a duplicate or an element of another type.
    fn restore(&mut self, element: rdb::Element<'_>) -> bool;
}

/// Rebuilds a value from the pieces of [`DataType::encode`]. Pieces are untrusted: they must never
/// cause a panic, and their lengths must not size an allocation.
pub(crate) trait Decoder: Sized {
    /// The type of the value.
    type Value: DataType;

    /// A decoder of a value of this [`DataType::form`]; `None` if there is no such form.
    fn new(form: u8) -> Option<Self>;

    /// Takes a piece that is not the last one.
    fn piece(&mut self, piece: &[u8]) -> Result<(), MalformedPiece>;

    /// Shares the parts that are complete, so that a large copy never exists in full.
    fn share(&mut self, pool: &mut Pool);

    /// Takes the last piece. The caller shares the rest with [`DataType::share`].
    fn finish(self, last: &[u8], pool: &mut Pool) -> Result<Self::Value, MalformedPiece>;
}

/// The error for a piece that [`DataType::encode`] cannot have written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MalformedPiece;

/// The bits of a value's kind that are its form. The others are the number of its type.
pub(crate) const FORM_BITS: u32 = 3;

/// A type that is a variant of [`Value`].
pub(crate) trait Variant: Into<Value> {
    /// Returns the contents, or `None` for another type.
    fn of(value: &Value) -> Option<&Self>;

    /// Returns the contents mutably, or `None` for another type.
    fn of_mut(value: &mut Value) -> Option<&mut Self>;

    /// Takes the contents, or returns `None` for another type.
    fn take(value: Value) -> Option<Self>;
}

/// Defines [`Value`], with a variant for each type.
macro_rules! data_types {
    ($($(#[$doc:meta])* $variant:ident($data_type:ty),)*) => {
        /// The value of a key, in memory.
        ///
        /// Cloning is cheap, because large contents are shared and copied on write. The keyspace
        /// can therefore change while a snapshot is written.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub(crate) enum Value {
            $($(#[$doc])* $variant($data_type),)*
        }

        /// Evaluates an expression on the contents of a value, whatever their type.
        macro_rules! each_type {
            ($value:expr, $it:ident => $call:expr) => {
                match $value {
                    $(Value::$variant($it) => $call,)*
                }
            };
        }

        impl Value {
            /// Returns an empty value of the type with this [`DataType::NAME`].
            pub(crate) fn empty(type_name: &str) -> Option<Value> {
                $(
                    if type_name == <$data_type>::NAME {
                        return Some(Value::$variant(Default::default()));
                    }
                )*
                None
            }

            /// Returns [`DataType::NAME`].
            pub(crate) fn type_name(&self) -> &'static str {
                match self {
                    $(Value::$variant(_) => <$data_type>::NAME,)*
                }
            }

            fn type_number(&self) -> u8 {
                match self {
                    $(Value::$variant(_) => <$data_type>::NUMBER,)*
                }
            }
        }

        /// The [`Decoder`] of any type.
        #[derive(Debug)]
        pub(crate) enum ValueDecoder {
            $($(#[$doc])* $variant(<$data_type as DataType>::Decoder),)*
        }

        impl ValueDecoder {
            /// The decoder for values of a [`Value::kind`]; `None` if it is unknown.
            pub(crate) fn new(kind: u8) -> Option<Self> {
                let form = kind & ((1 << FORM_BITS) - 1);
                match kind >> FORM_BITS {
                    $(<$data_type>::NUMBER => {
                        <$data_type as DataType>::Decoder::new(form).map(ValueDecoder::$variant)
                    })*
                    _ => None,
                }
            }

            /// See [`Decoder::piece`].
            pub(crate) fn piece(&mut self, piece: &[u8]) -> Result<(), MalformedPiece> {
                match self {
                    $(ValueDecoder::$variant(decoder) => decoder.piece(piece),)*
                }
            }

            /// See [`Decoder::share`].
            pub(crate) fn share(&mut self, pool: &mut Pool) {
                match self {
                    $(ValueDecoder::$variant(decoder) => decoder.share(pool),)*
                }
            }

            /// See [`Decoder::finish`].
            pub(crate) fn finish(
                self,
                last: &[u8],
                pool: &mut Pool,
            ) -> Result<Value, MalformedPiece> {
                match self {
                    $(ValueDecoder::$variant(decoder) => {
                        decoder.finish(last, pool).map(Value::$variant)
                    })*
                }
            }
        }

        $(
            impl From<$data_type> for Value {
                fn from(value: $data_type) -> Self {
                    Value::$variant(value)
                }
            }

            impl Variant for $data_type {
                fn of(value: &Value) -> Option<&Self> {
                    match value {
                        Value::$variant(value) => Some(value),
                        _ => None,
                    }
                }

                fn take(value: Value) -> Option<Self> {
                    match value {
                        Value::$variant(value) => Some(value),
                        _ => None,
                    }
                }

                fn of_mut(value: &mut Value) -> Option<&mut Self> {
                    match value {
                        Value::$variant(value) => Some(value),
                        _ => None,
                    }
                }
            }
        )*
    };
}

pub(crate) use data_types;
