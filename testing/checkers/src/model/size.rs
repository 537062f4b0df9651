//! Bounds for the size of values, as `maxmemory` counts it (crates/kv/MEMORY.md).
//! A string counts exactly. The packing of elements is the server's choice.

use std::iter::Sum;
use std::ops::Add;

use crate::model::Contents;
use crate::model::json::Document;
use crate::model::typed::Collection;

/// More than the head of any collection.
const HEAD_BYTES_MAX: usize = 256;

/// More than an element takes beside its text.
const ELEMENT_BYTES_MAX: usize = 32;

/// More than a dense HyperLogLog, and than any set of the simulated clients.
pub const OPAQUE_BYTES_MAX: usize = 16 << 10;

/// Bounds for a number of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub least: u64,
    pub most: u64,
    /// An upper bound for the number of elements that hold these bytes.
    pub elements: u64,
}

impl Size {
    pub fn exactly(bytes: usize) -> Size {
        Size {
            least: bytes as u64,
            ..Size::at_most(0, bytes)
        }
    }

    /// Returns the size of some elements, whose texts have at most `bytes` together.
    pub fn at_most(elements: usize, bytes: usize) -> Size {
        Size {
            least: 0,
            most: (elements * ELEMENT_BYTES_MAX + bytes) as u64,
            elements: elements as u64,
        }
    }

    /// Returns the size of a collection. An index may hold each element a second time.
    pub(super) fn of_elements<'a>(elements: impl IntoIterator<Item = &'a Vec<u8>>) -> Size {
        let each = |it: &Vec<u8>| Size::exactly(it.len()) + Size::at_most(1, it.len());
        Size::at_most(0, HEAD_BYTES_MAX) + elements.into_iter().map(each).sum()
    }
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            least: self.least + other.least,
            most: self.most + other.most,
            elements: self.elements + other.elements,
        }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Size>>(sizes: I) -> Size {
        sizes.fold(Size::default(), Size::add)
    }
}

impl Contents {
    /// Returns the size of the value, without its key.
    pub fn size(&self) -> Size {
        match &self.collection {
            None => Size::exactly(self.value.as_ref().map_or(0, Vec::len)),
            Some(Collection::List(list)) => Size::of_elements(list),
            Some(Collection::Hash(hash)) => Size::of_elements(hash.keys().chain(hash.values())),
            Some(Collection::Set(set)) => Size::of_elements(set),
            Some(Collection::SortedSet(scores)) => Size::of_elements(scores.keys()),
            Some(Collection::Stream(stream)) => stream.size(),
            Some(Collection::Json(document)) => document.iter().map(Document::size).sum(),
            Some(Collection::UnknownSet | Collection::Sketch(_)) => {
                Size::at_most(0, OPAQUE_BYTES_MAX)
            }
        }
    }
}
