//! Tells a node what a pop will take, and what it has taken. Nothing here changes the state.

use resp::ReplyParser;

use super::with_record;
use crate::data::values::{list, zset};
use crate::data::{Value, ValueRef};
use crate::runtime::{CommandSpec, pop_record};
use crate::store::Store;
use crate::syntax::{KeyFlags, parse_double, parse_integer, parse_mpop};
use crate::system::{Parcel, Popped, PoppedMembers, Record, WaitId, tables};
use crate::work::meter;

/// The most elements that a forecast measures. Further ones count with their mean.
const MEASURED_MAX: usize = 256;

/// The bytes that a reply adds to an element.
const FRAME_BYTES: usize = 8;

/// The size of a pop's reply by the present state. Other writes may come before the pop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PopForecast {
    /// The room to keep for it. It allows for other pops that take the first elements.
    pub room_bytes: usize,
    /// The bytes that it would remove for good. A move removes none.
    pub removed_bytes: usize,
}

/// The arguments of a pop.
struct Taking<'a> {
    keys: &'a [&'a [u8]],
    /// True for the right end of a list, and for the highest scores.
    is_from_last: bool,
    count: usize,
}

impl<'a> Taking<'a> {
    fn parse(spec: &CommandSpec, args: &'a [&'a [u8]]) -> Option<Self> {
        let (first, all) = (args.get(1..2)?, &args[1..args.len() - 1]);
        let count = || (args.get(2)).map_or(Some(1), |it| parse_integer(it)?.try_into().ok());
        let is_last = |end: &[u8]| {
            Some(end.eq_ignore_ascii_case(b"right") || end.eq_ignore_ascii_case(b"max"))
        };
        let (keys, is_from_last, count) = match spec.name {
            "lpop" | "zpopmin" | "spop" => (first, false, count()?),
            "rpop" | "zpopmax" => (first, true, count()?),
            "getdel" => (first, false, 1),
            "blpop" | "bzpopmin" => (all, false, 1),
            "brpop" | "bzpopmax" => (all, true, 1),
            "lmpop" | "zmpop" => parse_mpop(&args[1..], is_last).ok()?,
            "blmpop" | "bzmpop" => parse_mpop(&args[2..], is_last).ok()?,
            "lmove" | "blmove" => (first, is_last(args[3])?, 1),
            "rpoplpush" | "brpoplpush" => (first, true, 1),
            _ => return None,
        };
        Some(Taking {
            keys,
            is_from_last,
            count,
        })
    }

    /// Returns the bytes of the first `count` elements, unless they have no order or may be on disk.
    fn measure(&self, value: ValueRef<'_>, count: usize) -> Option<usize> {
        let length = value.element_count();
        let range = match self.is_from_last {
            true => length - count..length,
            false => 0..count,
        };
        meter::free(|| match value {
            ValueRef::Whole(Value::List(list)) if list.baled_bytes() == 0 => {
                Some(list.range(range).map(<[u8]>::len).sum())
            }
            ValueRef::Whole(Value::SortedSet(zset)) => {
                Some(zset.range(range).map(|it| it.0.len()).sum())
            }
            _ => None,
        })
    }
}

impl CommandSpec {
    /// Returns true if the command removes data from its first key, and may reply with that data.
    #[inline]
    pub fn may_pop(&self) -> bool {
        let takes = KeyFlags::ACCESS.union(KeyFlags::DELETE);
        (self.key_specs.first()).is_some_and(|it| it.flags.contains(takes))
    }
}

impl Store {
    /// Returns the size of a pop's reply, or `None` for another request. The arity must be right.
    pub fn forecast_pop(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Option<PopForecast> {
        let taking = Taking::parse(spec, args)?;
        let database = self.state.database(database);
        let Some(entry) = (taking.keys.iter()).find_map(|it| database.live(it, self.time_ms()))
        else {
            return Some(PopForecast::default());
        };
        let (bytes, length) = (entry.value.data_bytes(), entry.value.element_count());
        let count = taking.count.min(length);
        let mean_bytes = bytes / length.max(1);
        let first_count = count.min(MEASURED_MAX);
        let taken_bytes = match taking.measure(entry.value, first_count) {
            Some(first_bytes) if count == first_count => first_bytes,
            _ if count == length => bytes,
            first_bytes => {
                let first_bytes = first_bytes.unwrap_or(0);
                first_bytes + (count - first_count) * ((bytes - first_bytes) / length)
            }
        };
        Some(PopForecast {
            room_bytes: taken_bytes.max(count * mean_bytes) + count * FRAME_BYTES,
            removed_bytes: match spec.key_specs.len() {
                1 => taken_bytes + count * FRAME_BYTES,
                _ => 0,
            },
        })
    }

    /// Returns the size of a wait, with the elements that are set aside for it.
    pub fn wait_bytes(&self, wait: WaitId) -> usize {
        let entry = tables::WAITS.entry(self.state.system(), &wait);
        entry.map_or(0, |it| it.value.data_bytes())
    }

    /// Returns true if a wait has its elements, and only lacks its claim.
    pub fn is_set_aside(&self, wait: WaitId) -> bool {
        with_record(&self.state, wait, |it| it.parcel.is_some()) == Some(true)
    }

    /// Returns the record for [`WaitNote::Return`](super::WaitNote) of the plain pop that has just made this reply.
    /// Returns `None` for another command, and for a set.
    pub fn record_of_reply(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        reply: &[u8],
    ) -> Option<Vec<u8>> {
        let (is_list, names_key) = match spec.name {
            "lpop" | "rpop" => (true, false),
            "lmpop" => (true, true),
            "zpopmin" | "zpopmax" => (false, false),
            "zmpop" => (false, true),
            _ => return None,
        };
        let mut words = Vec::new();
        let parsed = ReplyParser::new().parse(reply);
        flatten(parsed.ok()??.0, &mut words)?;
        let taking = Taking::parse(spec, args)?;
        let key = match names_key {
            true => (!words.is_empty()).then(|| words.remove(0))?,
            false => taking.keys[0].to_vec(),
        };
        let parcel = match is_list {
            true => Parcel::List(Popped {
                key,
                end: [list::End::Left, list::End::Right][usize::from(taking.is_from_last)],
                is_array: true,
                elements: words,
            }),
            false => {
                let (mut words, mut members) = (words.into_iter(), Vec::new());
                while let Some(member) = words.next() {
                    members.push((member, parse_double(&words.next()?)?));
                }
                Parcel::SortedSet(PoppedMembers {
                    key,
                    end: [zset::End::Min, zset::End::Max][usize::from(taking.is_from_last)],
                    has_pairs: true,
                    members,
                })
            }
        };
        let waits = &self.state.waits;
        Some(pop_record(
            waits.gateway,
            waits.request_id,
            database,
            &parcel,
        ))
    }

    /// Returns the number that a pop's request has in its session, if it has one.
    pub fn number_of_pop(record: &[u8]) -> Option<u64> {
        Some(Record::decode(record)?.request_id?.number)
    }
}

/// Appends the texts and scores of a reply. Returns `None` if it has anything else.
fn flatten(reply: resp::Value, words: &mut Vec<Vec<u8>>) -> Option<()> {
    match reply {
        resp::Value::Bulk(word) => words.push(word),
        resp::Value::Double(score) => words.push(format!("{score:e}").into_bytes()),
        resp::Value::Array(items) => items.into_iter().try_for_each(|it| flatten(it, words))?,
        _ => return None,
    }
    Some(())
}
