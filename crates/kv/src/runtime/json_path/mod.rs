//! Paths into a document, in RedisJSON's dialect of JSONPath.
//!
//! A *legacy* path is one that does not begin with `$`. It has the same grammar, but commands reply
//! about one match only.
//!
//! The crates for JSONPath follow RFC 9535, whose syntax and results differ. They cannot pause either.

mod filter;
mod parse;
mod pattern;
mod rules;
mod search;
mod selector;

use smallvec::SmallVec;

use self::filter::Filter;
use crate::data::values::json::Text;

pub(crate) use self::rules::{Rules, VERSION_8_8};
pub(crate) use self::search::Search;
pub(crate) use self::selector::Selector;

#[derive(Debug)]
pub(crate) struct Path {
    pub(crate) is_legacy: bool,
    pub(crate) segments: Vec<Segment>,
}

/// A part of a path. It selects values below each value that the earlier parts have selected.
#[derive(Debug)]
pub(crate) enum Segment {
    /// `.a` or `['a','b']`
    Names(SmallVec<Text, 1>),
    /// `[0,-1]`
    Indexes(SmallVec<i64, 1>),
    /// `[start:end:step]`
    Slice { start: i64, end: i64, step: usize },
    /// `.*` or `[*]`
    All,
    /// `..`: the value and all below it. Another segment always follows.
    Descend,
    /// `[?(…)]`
    Filter(Filter, Rules),
}

impl Path {
    pub(crate) fn is_legacy(text: &[u8]) -> bool {
        !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
    }

    pub(crate) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns true if the path names one place, whatever the document.
    pub(crate) fn is_static(&self) -> bool {
        self.segments.iter().all(|segment| match segment {
            Segment::Names(names) => names.len() == 1,
            Segment::Indexes(indexes) => indexes.len() == 1,
            _ => false,
        })
    }
}

/// Resolves an index that counts from the end if it is negative. The result is in `0..=length`.
pub(crate) fn clamp_index(index: i64, length: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    match index {
        0.. => distance.min(length),
        _ => length.saturating_sub(distance),
    }
}
