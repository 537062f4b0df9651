//! Packed strings, in which Redis stores small collections.

mod intset;
mod listpack;
mod ziplist;
mod zipmap;

pub(crate) use listpack::Builder as ListpackBuilder;

use crate::encoding::Packing;
use crate::input::Input;
use crate::malformed::Malformed;

/// An element of a packed string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packed<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl<'a> Packed<'a> {
    /// Returns the element as text, formatting an integer in `buffer`.
    pub(crate) fn text(self, buffer: &'a mut itoa::Buffer) -> &'a [u8] {
        match self {
            Packed::Bytes(bytes) => bytes,
            Packed::Integer(integer) => buffer.format(integer).as_bytes(),
        }
    }

    /// Returns the element as an integer, parsing it if it is text.
    pub(crate) fn integer(self) -> Option<i64> {
        match self {
            Packed::Integer(integer) => Some(integer),
            Packed::Bytes(bytes) => std::str::from_utf8(bytes).ok()?.parse().ok(),
        }
    }
}

/// Calls `each` with the elements of a packed string, which came from `input`. They are checked as they come.
pub(crate) fn for_each<'a, I: Input, E: From<I::Error>>(
    packing: Packing,
    bytes: &'a [u8],
    input: &I,
    mut each: impl FnMut(Packed<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let mut elements: Box<dyn Iterator<Item = Option<Packed<'a>>>> = match packing {
        Packing::Ziplist => Box::new(ziplist::Elements::new(bytes)),
        Packing::Listpack => Box::new(listpack::Elements::new(bytes)),
        Packing::Intset => Box::new(intset::Elements::new(bytes)),
        Packing::Zipmap => Box::new(zipmap::Elements::new(bytes)),
    };
    elements.try_for_each(|element| match element {
        Some(element) => each(element),
        None => Err(E::from(input.error(Malformed::Packed(name(packing))))),
    })
}

fn name(packing: Packing) -> &'static str {
    match packing {
        Packing::Ziplist => "ziplist",
        Packing::Listpack => "listpack",
        Packing::Intset => "intset",
        Packing::Zipmap => "zipmap",
    }
}

/// The parts of packed strings, taken from the front of a slice. `None` if it ends too early.
trait Take<'a> {
    fn take_bytes(&mut self, count: usize) -> Option<&'a [u8]>;

    fn take_array<const N: usize>(&mut self) -> Option<[u8; N]>;

    fn take_byte(&mut self) -> Option<u8> {
        Some(self.take_array::<1>()?[0])
    }
}

impl<'a> Take<'a> for &'a [u8] {
    fn take_bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.split_at_checked(count)?;
        *self = rest;
        Some(taken)
    }

    fn take_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take_bytes(N)?.try_into().ok()
    }
}

/// An integer of three bytes, little-endian.
fn integer_of_24_bits([low, middle, high]: [u8; 3]) -> i64 {
    i64::from(i32::from_le_bytes([0, low, middle, high]) >> 8)
}

/// Builds an iterator that ends after the first damaged element.
fn until_damaged<'a>(
    rest: &mut Option<&'a [u8]>,
    next: impl FnOnce(&mut &'a [u8]) -> Step<'a>,
) -> Option<Option<Packed<'a>>> {
    let step = next(rest.as_mut()?);
    if !matches!(step, Step::Element(_)) {
        *rest = None;
    }
    match step {
        Step::Element(element) => Some(Some(element)),
        Step::Damaged => Some(None),
        Step::End => None,
    }
}

/// The next thing in a packed string.
enum Step<'a> {
    Element(Packed<'a>),
    /// The end marker, with no bytes after it.
    End,
    Damaged,
}
