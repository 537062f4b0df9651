//! Reads values.

use std::collections::BTreeMap;

use crate::element::{Element, StreamId};
use crate::encoding::{Dialect, Encoding, Kind, Packing};
use crate::hash::Template;
use crate::input::Input;
use crate::malformed::Malformed;
use crate::packed::{self, Packed};
use crate::text::Text;
use crate::{bloom, json, module, stream};

/// Reads the values of one file, or of one DUMP payload.
#[derive(Debug)]
pub struct Decoder {
    dialect: Dialect,
    /// Field names that hashes of the same file refer to, by number.
    pub(crate) templates: BTreeMap<u64, Template>,
    pub(crate) texts: [Text; 2],
    pub(crate) completeness: Completeness,
    pub(crate) progress: Progress,
    /// See [`Decoder::set_old_streams`].
    pub(crate) has_old_streams: bool,
    /// Reading pauses once fewer bytes than this are left in the input.
    pause_below: u64,
}

/// The position within a value that is read in parts.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The remaining elements or nodes. `None` before and after the value's main loop.
    units_left: Option<u64>,
    /// The base of a hash's relative expiry times.
    pub(crate) first_time_ms: u64,
    /// The first and last id of a stream's entries so far.
    pub(crate) edges: Option<(StreamId, StreamId)>,
    pub(crate) entry_count: u64,
}

/// The part of a value that was passed to the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Completeness {
    /// All of it.
    Whole,
    /// An element had more than [`STRING_BYTES_MAX`](crate::STRING_BYTES_MAX), and was passed as
    /// empty.
    TooLong,
    /// Everything except the expiry times of set members.
    WithoutTimes,
    /// Nothing: there is no [`Element`] for such a type.
    Nothing,
}

/// A callback for the elements of a value.
pub(crate) type Each<'s, E> = &'s mut dyn FnMut(Element<'_>) -> Result<(), E>;

impl Decoder {
    /// A decoder for the values of a file or payload.
    #[must_use]
    pub fn new(dialect: Dialect) -> Self {
        Decoder {
            dialect,
            templates: BTreeMap::new(),
            texts: Default::default(),
            completeness: Completeness::Whole,
            progress: Progress::default(),
            has_old_streams: false,
            pause_below: 0,
        }
    }

    /// Chooses to read streams as release 0.2.0 does: it skips the state of `XADD IDMP`, and gives
    /// released entries to a consumer with an empty name.
    pub fn set_old_streams(&mut self, has_old_streams: bool) {
        self.has_old_streams = has_old_streams;
    }

    /// The type of values with this number; `None` if it is unknown. The number does not tell modules
    /// apart: see [`Payload::kind`](crate::payload::Payload::kind).
    #[must_use]
    pub fn kind(&self, number: u8) -> Option<Kind> {
        Encoding::new(number, self.dialect).map(Encoding::kind)
    }

    /// Reads the value after a type byte, and calls `each` for its elements. A collection may be
    /// empty or contain duplicates.
    pub fn value<I: Input, E: From<I::Error>>(
        &mut self,
        number: u8,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<Completeness, E> {
        // An earlier value may have failed halfway.
        self.progress.units_left = None;
        self.value_part(number, input, u64::MAX, each)?;
        Ok(self.completeness)
    }

    /// Like [`Decoder::value`], but returns `None` after about `bytes_max` bytes of input. Call it
    /// again with the remaining input to continue. It never pauses within a string or within the
    /// groups of a stream.
    pub fn value_part<I: Input, E: From<I::Error>>(
        &mut self,
        number: u8,
        input: &mut I,
        bytes_max: u64,
        each: Each<'_, E>,
    ) -> Result<Option<Completeness>, E> {
        if !self.is_paused() {
            self.completeness = Completeness::Whole;
            self.progress = Progress::default();
        }
        self.pause_below = input.left().saturating_sub(bytes_max);
        let Some(encoding) = Encoding::new(number, self.dialect) else {
            return Err(E::from(input.error(match number {
                6 => Malformed::PreRelease("a module's value"),
                _ => Malformed::UnknownType(number),
            })));
        };
        match encoding {
            Encoding::String => {
                let text = self.text(0, input)?;
                each(Element::String(text))?;
            }
            Encoding::List => self.texts(input, &mut |text| each(Element::Item(text)))?,
            Encoding::Set => self.texts(input, &mut |text| each(Element::Member(text)))?,
            Encoding::PackedList(packing) => {
                self.packed(packing, input, &mut |text| each(Element::Item(text)))?;
            }
            Encoding::PackedSet(packing) => {
                self.packed(packing, input, &mut |text| each(Element::Member(text)))?;
            }
            Encoding::QuickList(packing) => {
                while self.next_unit(input)? {
                    self.packed(packing, input, &mut |text| each(Element::Item(text)))?;
                }
            }
            Encoding::QuickList2 => self.quick_list(input, each)?,
            Encoding::ExpiringSet => {
                while self.next_unit(input)? {
                    each(Element::Member(self.text(0, input)?))?;
                    if i64::from_le_bytes(input.array()?) != -1 {
                        self.completeness = Completeness::WithoutTimes;
                    }
                }
            }
            Encoding::SortedSet { is_binary } => {
                while self.next_unit(input)? {
                    self.text(0, input)?;
                    let score = match is_binary {
                        true => f64::from_le_bytes(input.array()?),
                        false => score_of_digits(input)?,
                    };
                    if score.is_nan() {
                        return Err(E::from(input.error(NOT_A_SCORE)));
                    }
                    each(Element::Scored(self.texts[0].bytes(), score))?;
                }
            }
            Encoding::PackedSortedSet(packing) => self.scored_pairs(packing, input, each)?,
            Encoding::Hash(times) => self.fields(times, input, each)?,
            Encoding::PackedHash(packing) => self.packed_fields(packing, 2, input, each)?,
            Encoding::PackedHashWithTimes { has_first } => {
                if has_first {
                    input.skip(8)?;
                }
                self.packed_fields(Packing::Listpack, 3, input, each)?;
            }
            Encoding::TemplateHash {
                is_packed,
                is_reference,
            } => self.template_fields(is_packed, is_reference, input, each)?,
            Encoding::Stream(version) => stream::read(self, version, input, each)?,
            Encoding::Module => {
                let id = input.number()?;
                let _ = self.module_value(id, input, each)?;
            }
            Encoding::Array => skip_array(input)?,
            Encoding::PathHash => {
                for _ in 0..input.count()? {
                    input.skip_text()?;
                    for _ in 0..input.count()? {
                        input.skip_text()?;
                        input.skip_text()?;
                    }
                }
            }
        }
        if matches!(encoding, Encoding::Array | Encoding::PathHash) {
            self.completeness = Completeness::Nothing;
        }
        Ok((!self.is_paused()).then_some(self.completeness))
    }

    /// Reads a module's value, whose id has been read.
    pub(crate) fn module_value<I: Input, E: From<I::Error>>(
        &mut self,
        id: u64,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<Completeness, E> {
        if json::is_known(id) {
            self.completeness = Completeness::Whole;
            json::read(self, id, input, each)?;
        } else if bloom::is_known(id) {
            self.completeness = Completeness::Whole;
            bloom::read(self, id, input, each)?;
        } else {
            each(Element::Module(&module::type_name(id)))?;
            module::skip_parts(input)?;
            self.completeness = Completeness::Nothing;
        }
        Ok(self.completeness)
    }

    /// Advances a value's main loop, reading its count first. Returns false at the end or at a pause.
    pub(crate) fn next_unit<I: Input>(&mut self, input: &mut I) -> Result<bool, I::Error> {
        let left = match self.progress.units_left {
            Some(left) => left,
            None => input.count()?,
        };
        let proceeds = left > 0 && input.left() >= self.pause_below;
        self.progress.units_left = (left > 0).then(|| left - u64::from(proceeds));
        Ok(proceeds)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.progress.units_left.is_some()
    }

    /// Reads a string. The next one that goes to the same `place` overwrites it.
    pub(crate) fn text<I: Input>(
        &mut self,
        place: usize,
        input: &mut I,
    ) -> Result<&[u8], I::Error> {
        self.texts[place].read(input)?;
        if self.texts[place].is_too_long() {
            self.completeness = Completeness::TooLong;
        }
        Ok(self.texts[place].bytes())
    }

    /// Reads a count and that many strings.
    fn texts<I: Input, E: From<I::Error>>(
        &mut self,
        input: &mut I,
        each: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        while self.next_unit(input)? {
            each(self.text(0, input)?)?;
        }
        Ok(())
    }

    /// Elements in one string.
    fn packed<I: Input, E: From<I::Error>>(
        &mut self,
        packing: Packing,
        input: &mut I,
        each: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let bytes = self.text(0, input)?;
        packed::for_each(packing, bytes, &*input, |element| {
            each(element.text(&mut itoa::Buffer::new()))
        })
    }

    /// Nodes that hold one element or several.
    fn quick_list<I: Input, E: From<I::Error>>(
        &mut self,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<(), E> {
        while self.next_unit(input)? {
            match input.number()? {
                1 => each(Element::Item(self.text(0, input)?))?,
                2 => self.packed(Packing::Listpack, input, &mut |text| {
                    each(Element::Item(text))
                })?,
                _ => {
                    let what = "a node of a list has an unknown kind";
                    return Err(E::from(input.error(Malformed::Elements(what))));
                }
            }
        }
        Ok(())
    }

    /// Members and scores in turn, in one string.
    fn scored_pairs<I: Input, E: From<I::Error>>(
        &mut self,
        packing: Packing,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<(), E> {
        let bytes = self.text(0, input)?;
        let mut member = None;
        packed::for_each(packing, bytes, &*input, |element| {
            let Some(name) = member.take() else {
                member = Some(element);
                return Ok(());
            };
            let score = match element {
                Packed::Integer(integer) => Some(integer as f64),
                Packed::Bytes(digits) => parse_score(digits),
            };
            let Some(score) = score else {
                return Err(E::from(input.error(NOT_A_SCORE)));
            };
            let name: Packed<'_> = name;
            each(Element::Scored(name.text(&mut itoa::Buffer::new()), score))
        })?;
        match member {
            None => Ok(()),
            Some(_) => Err(E::from(input.error(NOT_A_SCORE))),
        }
    }
}

const NOT_A_SCORE: Malformed = Malformed::Elements("a member of a sorted set has no score");

/// Parses a decimal score. NaN is refused.
fn parse_score(digits: &[u8]) -> Option<f64> {
    let score: f64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    (!score.is_nan()).then_some(score)
}

/// Reads a decimal score after its length byte. Three special lengths mean NaN and the infinities.
fn score_of_digits<I: Input>(input: &mut I) -> Result<f64, I::Error> {
    let mut digits = Vec::new();
    match input.byte()? {
        253 => return Ok(f64::NAN),
        254 => return Ok(f64::INFINITY),
        255 => return Ok(f64::NEG_INFINITY),
        count => input.bytes(u64::from(count), &mut digits)?,
    }
    parse_score(&digits).ok_or_else(|| input.error(NOT_A_SCORE))
}

/// Skips a sparse array: its count, an optional insert position, and each element's index, kind and
/// value.
fn skip_array<I: Input>(input: &mut I) -> Result<(), I::Error> {
    let count = input.count()?;
    let has_insert_index = input.number()? == 1;
    input.skip_numbers(u64::from(has_insert_index))?;
    for _ in 0..count {
        input.number()?;
        match input.number()? {
            0 | 3 => input.skip_text()?,
            1 | 2 => input.skip(8)?,
            _ => {
                let what = "an element of an array has an unknown kind";
                return Err(input.error(Malformed::Elements(what)));
            }
        }
    }
    Ok(())
}
