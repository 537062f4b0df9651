//! JSON documents.
//!
//! A document is a tree of [`Json`] values that clones share. Each array and object keeps its
//! children in a [`Sequence`](sequence::Sequence), which also holds their size and hash. So a change copies and sums
//! only the nodes on its path.
//!
//! The [trees](crate::data::tree) of the other types hold bytes, so they cannot hold shared children.
//!
//! Charges depend on lengths and contents only. Sequences charge nothing themselves, because their
//! layout differs between replicas.

mod encoding;
mod garbage;
mod node;
mod object;
mod parse;
mod print;
mod sequence;
mod sharing;
mod text;
mod value;
mod walk;

use std::borrow::Cow;

use crate::work::Quantum;

pub(crate) use self::node::{Array, ChildKey, Json, Place};
pub(crate) use self::object::{Object, ObjectBuilder};
pub(crate) use self::parse::{Parser, unescape};
pub(crate) use self::print::{Format, Printer};
pub(crate) use self::sharing::KnownParts;
pub(crate) use self::text::Text;
pub(crate) use self::value::JsonValue;
pub(crate) use self::walk::{Children, Event, Walk};

/// The most arrays and objects that may enclose each other, as in RedisJSON. It bounds all recursion.
pub(crate) const DEPTH_MAX: usize = 127;

/// The largest document, as [`Json::bytes`] counts it.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 256 << 20;

pub(crate) const TOO_LARGE: &str = "ERR a JSON document may take at most 256 MiB of memory; \
    nothing was changed; spread it over several keys";

pub(crate) const NOT_UTF8: &str = "Couldn't parse as UTF-8 string";

/// The reason why work on a document has returned before its end.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The quantum is used up. The same call continues the work.
    Paused,
    /// The text of an error reply.
    Error(Cow<'static, str>),
}

impl Stop {
    /// Pauses if the quantum is used up.
    #[inline]
    pub(crate) fn check(quantum: &Quantum) -> Result<(), Stop> {
        match quantum.steps_left() {
            0 => Err(Stop::Paused),
            _ => Ok(()),
        }
    }
}

impl From<&'static str> for Stop {
    fn from(text: &'static str) -> Stop {
        Stop::Error(text.into())
    }
}

impl From<String> for Stop {
    fn from(text: String) -> Stop {
        Stop::Error(text.into())
    }
}
