//! The types of values. Each type is one folder.
//!
//! # A new type
//! Copy the shape of [`string`]: `value.rs` implements [`DataType`], `rows.rs` has the rows of the
//! command table, and the other files have handlers. Three lines register the type:
//!
//! 1. a `mod`, below;
//! 2. a variant of [`Value`], in `data_types!` below;
//! 3. its rows, in `FAMILIES` of [`crate::table`], which also lists the command numbers of each family.
//!
//! Each row says by `.level(N)` which feature level its command came with: below it no node serves the command.
//!
//! Bitmaps, HyperLogLogs and geospatial indexes are commands on values of other types. Their folders have
//! rows and handlers, and need lines 1 and 3. A value is an `Arc`, or an enum of such: it has 16 bytes.
//!
//! # A handler
//! Handlers read a value with `lookup` and change it with `update`. Both reply WRONGTYPE
//! themselves. `update` also sets the version for WATCH, removes an empty collection and raises the
//! event.
//!
//! ```text
//! /// `SCARD key`
//! pub(crate) fn scard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
//!     if let Ok(set) = context.lookup::<Set>(args[1], out) {
//!         out.integer(set.map_or(0, Set::len) as i64);
//!     }
//! }
//!
//! /// `SREM key member [member ...]`
//! pub(crate) fn srem(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
//!     let removed = context.update(args[1], out, |set: &mut Set| {
//!         let removed = args[2..].iter().filter(|member| set.remove(member)).count();
//!         (removed, (removed > 0).then_some(KeyEvent::Set("srem")))
//!     });
//!     if let Ok(removed) = removed {
//!         out.integer(removed as i64);
//!     }
//! }
//! ```
//!
//! # Tests
//! Replies recorded from Redis are a file in `tests/golden`, in both protocols. Everything else about a type
//! is a file of its own in `tests`.

pub(crate) mod bitmap;
mod capacity;
pub(crate) mod collection;
mod data_type;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod hyperloglog;
pub(crate) mod list;
mod new_value;
pub(crate) mod piece;
pub(crate) mod set;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod zset;

use resp::Encoder;

use crate::errors;
use data_type::data_types;
pub(crate) use data_type::{DataType, Decoder, FORM_BITS, MalformedPiece, Variant};
pub(crate) use hash::HashValue;
pub(crate) use list::List;
pub(crate) use new_value::NewValue;
pub(crate) use set::SetValue;
pub(crate) use stream::Stream;
pub(crate) use string::StringValue;
pub(crate) use zset::ZSetValue;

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
}

/// The value of a key as one of type `T`; `None` if the key is absent. If it is of another type, that is
/// the reply.
pub(crate) fn typed<'v, T: DataType>(
    value: Option<&'v Value>,
    out: &mut Encoder<'_>,
) -> Result<Option<&'v T>, Replied> {
    let Some(value) = value else {
        return Ok(None);
    };
    match T::of(value) {
        Some(value) => Ok(Some(value)),
        None => {
            out.error(errors::WRONG_TYPE);
            Err(Replied)
        }
    }
}

/// The reply is given, an error: nothing is left to be done.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replied;

impl Value {
    /// A placeholder that owns no memory.
    pub(crate) const EMPTY: Value = Value::String(StringValue::ZERO);
}

/// A keyspace entry must fit one cache line. That leaves a type room for a pointer and eight more
/// bytes.
const _: () = assert!(size_of::<Value>() == 24);
