//! Where the keys of a command are, and what the command does with each.
//!
//! These are Redis 7's *key specifications*: a way to find the first key and a way to find the
//! others from there. Clusters route by them, WATCH and the ACLs will check by them, and COMMAND
//! INFO and COMMAND GETKEYS tell clients. The older triple (first key, last key, step) is computed
//! from them, see [`legacy_range`].

use bitflags::bitflags;

use crate::number::parse_integer;

bitflags! {
    /// What a command does with a key, in the terms of COMMAND INFO.
    ///
    /// Of the first four exactly one is set, for what happens to the value as a whole; `ACCESS`,
    /// `UPDATE`, `INSERT` and `DELETE` say what happens to the data in it.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct KeyFlags: u16 {
        /// Reads the value, and changes nothing.
        const RO = 1 << 0;
        /// Changes what is there.
        const RW = 1 << 1;
        /// Overwrites, whatever is there.
        const OW = 1 << 2;
        /// Removes.
        const RM = 1 << 3;
        /// Lets the client see data of the value.
        const ACCESS = 1 << 4;
        /// Changes data of the value.
        const UPDATE = 1 << 5;
        /// Adds data, and changes none that is there.
        const INSERT = 1 << 6;
        /// Removes data of the value.
        const DELETE = 1 << 7;
        /// Is no key at all, but is routed like one: a shard channel.
        const NOT_KEY = 1 << 8;
        /// The specification does not find all the keys.
        const INCOMPLETE = 1 << 9;
        /// What happens depends on other arguments; the flags say the most that can.
        const VARIABLE_FLAGS = 1 << 10;
    }
}

impl KeyFlags {
    /// The names that COMMAND INFO replies, in the order in which Redis lists them.
    pub fn redis_names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: [&str; 11] = [
            "RO",
            "RW",
            "OW",
            "RM",
            "access",
            "update",
            "insert",
            "delete",
            "not_key",
            "incomplete",
            "variable_flags",
        ];
        NAMES
            .into_iter()
            .enumerate()
            .filter(move |(bit, _)| self.bits() & (1 << bit) != 0)
            .map(|(_, name)| name)
    }
}

/// How to find the first key of a specification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BeginSearch {
    /// At this place among the arguments, the command's name being at 0.
    Index(i32),
    /// Behind a word, looked for from a place on; a negative place looks backwards from the end.
    Keyword {
        /// The word, in any case.
        keyword: &'static str,
        /// Where to begin.
        start_from: i32,
    },
    /// In a way that no specification describes.
    Unknown,
}

/// How to find the other keys of a specification from the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FindKeys {
    /// They follow at a fixed distance.
    Range {
        /// The last one, counted from the first; a negative number counts from the end of the
        /// arguments.
        last_key: i32,
        /// The distance between two.
        key_step: i32,
    },
    /// They are the first half of the remaining arguments; something belongs to each in the second half.
    Half,
    /// An argument tells how many there are.
    Count {
        /// Where that argument is, counted from where the search began.
        count_at: i32,
        /// Where the first key is, counted from there, too.
        first_key: i32,
        /// The distance between two.
        key_step: i32,
    },
}

/// Where some keys of a command are, and what the command does with them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeySpec {
    /// What the command does with them.
    pub flags: KeyFlags,
    /// What the flags do not say, for people.
    pub notes: Option<&'static str>,
    /// How to find the first.
    pub begin: BeginSearch,
    /// How to find the others.
    pub find: FindKeys,
}

impl KeySpec {
    /// The places of the keys among `args`; `None` when the arguments end before the keys do.
    pub(crate) fn places(&self, args: &[&[u8]]) -> Option<Vec<usize>> {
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
                    None => return Some(Vec::new()),
                }
            }
            BeginSearch::Unknown => return Some(Vec::new()),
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
        Some((first..=last).step_by(step).collect())
    }
}

/// First key, last key and step, as clients older than the specifications want them: the smallest
/// range that covers all specifications that begin at a fixed place and need no count.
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
