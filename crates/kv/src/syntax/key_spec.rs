//! Redis 7's *key specifications*, which locate a command's keys and describe its access to them.
//!
//! COMMAND INFO and COMMAND GETKEYS expose them, and cluster clients route by them.
//! [`legacy_range`] derives the older triple of first key, last key and step.

use std::iter::StepBy;
use std::ops::Range;

use bitflags::bitflags;

use super::number::parse_integer;

bitflags! {
    /// A command's access to a key, as in COMMAND INFO.
    ///
    /// Exactly one of the first four flags describes the value as a whole. `ACCESS`, `UPDATE`,
    /// `INSERT` and `DELETE` describe the data in it.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct KeyFlags: u16 {
        /// Reads the value, and changes nothing.
        const RO = 1 << 0;
        /// Modifies the existing value.
        const RW = 1 << 1;
        /// Overwrites the value.
        const OW = 1 << 2;
        /// Removes the key.
        const RM = 1 << 3;
        /// Lets the client see data of the value.
        const ACCESS = 1 << 4;
        /// Changes data of the value.
        const UPDATE = 1 << 5;
        /// Adds data without changing existing data.
        const INSERT = 1 << 6;
        /// Removes data of the value.
        const DELETE = 1 << 7;
        /// A shard channel, which is routed like a key.
        const NOT_KEY = 1 << 8;
        /// The specification does not find all the keys.
        const INCOMPLETE = 1 << 9;
        /// The access depends on other arguments. The flags cover all cases.
        const VARIABLE_FLAGS = 1 << 10;
    }
}

impl KeyFlags {
    /// The names that COMMAND INFO replies, in the order in which Redis lists them.
    pub fn redis_names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: &str =
            "RO RW OW RM access update insert delete not_key incomplete variable_flags";
        names_of_bits(self.bits().into(), NAMES.split(' '))
    }
}

/// Returns the names of the bits that are set. `names` begins with that of the lowest bit.
pub(crate) fn names_of_bits(
    bits: u32,
    names: impl IntoIterator<Item = &'static str>,
) -> impl Iterator<Item = &'static str> {
    let names = names.into_iter().enumerate();
    names.filter_map(move |(bit, name)| (bits & (1 << bit) != 0).then_some(name))
}

/// The rule that finds the first key of a specification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BeginSearch {
    /// At this argument index. The command's name has index 0.
    Index(i32),
    /// After a keyword.
    Keyword {
        /// The keyword, ignoring case.
        keyword: &'static str,
        /// The index at which the search begins. A negative one searches backwards from the end.
        start_from: i32,
    },
    /// In a way that no specification describes.
    Unknown,
}

/// The rule that finds the other keys of a specification from the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FindKeys {
    /// They follow at a fixed distance.
    Range {
        /// The last one, counted from the first; a negative number counts from the end of the
        /// arguments.
        last_key: i32,
        /// The distance between keys.
        key_step: i32,
    },
    /// The keys are the first half of the remaining arguments, as in XREAD.
    Half,
    /// An argument gives the number of keys.
    Count {
        /// The offset of that argument from the start of the search.
        count_at: i32,
        /// The offset of the first key from the start of the search.
        first_key: i32,
        /// The distance between keys.
        key_step: i32,
    },
}

/// The positions of some of a command's keys, and its access to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeySpec {
    pub flags: KeyFlags,
    /// A note for COMMAND INFO.
    pub notes: Option<&'static str>,
    pub begin: BeginSearch,
    pub find: FindKeys,
}

impl KeySpec {
    /// Returns the index of the key, if there is always one at the same place.
    #[inline]
    pub(crate) fn only_place(&self) -> Option<usize> {
        match (self.begin, self.find) {
            (BeginSearch::Index(index), FindKeys::Range { last_key: 0, .. }) => {
                usize::try_from(index).ok()
            }
            _ => None,
        }
    }

    /// The indexes of the keys among `args`; `None` when the arguments end before the keys do.
    #[inline]
    pub(crate) fn places(&self, args: &[&[u8]]) -> Option<StepBy<Range<usize>>> {
        let none = || Some((0..0).step_by(1));
        let count = i64::try_from(args.len()).ok()?;
        let first = match self.begin {
            BeginSearch::Index(index) => i64::from(index),
            BeginSearch::Keyword {
                keyword,
                start_from,
            } => {
                let is_keyword = |at: &usize| args[*at].eq_ignore_ascii_case(keyword.as_bytes());
                let found = match usize::try_from(start_from) {
                    Ok(start) => (start..args.len()).find(is_keyword),
                    Err(_) => {
                        let back = usize::try_from(start_from.unsigned_abs()).ok()?;
                        (1..args.len().saturating_sub(back) + 1)
                            .rev()
                            .find(is_keyword)
                    }
                };
                match found {
                    Some(at) => i64::try_from(at).ok()? + 1,
                    None => return none(),
                }
            }
            BeginSearch::Unknown => return none(),
        };
        let (first, last, key_step) = match self.find {
            FindKeys::Range { last_key, key_step } => {
                let last = i64::from(last_key) + if last_key >= 0 { first } else { count };
                (first, last, key_step)
            }
            FindKeys::Half => (first, first + (count - first) / 2 - 1, 1),
            FindKeys::Count {
                count_at,
                first_key,
                key_step,
            } => {
                let count_at = usize::try_from(first + i64::from(count_at)).ok()?;
                let key_count = parse_integer(args.get(count_at)?).filter(|&count| count > 0)?;
                let first = first + i64::from(first_key);
                let length = i64::from(key_step).checked_mul(key_count - 1)?;
                (first, first.checked_add(length)?, key_step)
            }
        };
        if first >= count || last >= count || last < first {
            return None;
        }
        let step = usize::try_from(key_step).ok().filter(|&step| step > 0)?;
        let (first, last) = (usize::try_from(first).ok()?, usize::try_from(last).ok()?);
        Some((first..last + 1).step_by(step))
    }
}

/// Returns the first key, last key and step for older clients. The range covers all specifications
/// with a fixed start and no count.
pub(crate) const fn legacy_range(key_specs: &[KeySpec]) -> (i32, i32, i32) {
    let mut range = (0, 0, 0);
    let mut at = 0;
    while at < key_specs.len() {
        if let BeginSearch::Index(first) = key_specs[at].begin
            && let FindKeys::Range { last_key, key_step } = key_specs[at].find
        {
            let last = if last_key >= 0 {
                first + last_key
            } else {
                last_key
            };
            if range.0 == 0 {
                range = (first, last, key_step);
            } else if range.1 >= 0 && (last < 0 || last > range.1) {
                range.1 = last;
            }
        }
        at += 1;
    }
    range
}
