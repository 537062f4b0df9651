//! The parts that commands on collections share: random picks and scans.

use std::collections::BTreeSet;
use std::ops::Range;

use resp::Encoder;

use crate::data::Random;
use crate::runtime::{ReadContext, State};
use crate::syntax::{errors, glob, parse_integer};
use crate::work::{Task, meter, steps};

/// The places that SPOP, SRANDMEMBER, HRANDFIELD or ZRANDMEMBER picks.
#[derive(Debug, Default)]
pub(crate) struct Picks {
    pub(crate) places: Vec<usize>,
    distinct: BTreeSet<usize>,
    random: Random,
}

impl Picks {
    /// Returns the error for a negative count whose reply could exhaust the node's memory.
    pub(crate) fn check_count(count: i64) -> Result<(), &'static str> {
        match count >= -10_000_000 {
            true => Ok(()),
            false => Err("ERR value is out of range, a negative count must be at least -10000000"),
        }
    }

    /// Picks distinct places below `length`, in ascending order. A negative count picks any, in any order.
    pub(crate) fn pick(&mut self, task: &mut Task, picker: Picker<'_>, count: i64, length: usize) {
        self.draw(task, || picker.seed(), count, length);
        if !usize::try_from(count).is_ok_and(|it| it >= length) {
            task.once(|| picker.repeat_earlier(&mut self.places, count >= 0));
        }
    }

    fn draw(&mut self, task: &mut Task, seed: impl FnOnce() -> u64, count: i64, length: usize) {
        task.once(|| {
            let picked =
                usize::try_from(count).map_or(count.unsigned_abs() as usize, |it| it.min(length));
            // A pick is in `distinct` and in `places`.
            meter::charge_bytes(picked * 3 * size_of::<usize>());
            self.random = Random(seed());
        });
        match usize::try_from(count) {
            Ok(count) if count >= length => {
                task.repeat(0..length, steps::VISIT, |part| self.places.extend(part));
            }
            Ok(count) => {
                // Floyd's algorithm.
                task.repeat(length - count..length, steps::LOOKUP, |part| {
                    for last in part {
                        if !self.distinct.insert(self.random.below(last + 1)) {
                            self.distinct.insert(last);
                        }
                    }
                });
                task.repeat(0..count, steps::VISIT, |part| {
                    self.places
                        .extend(part.filter_map(|_| self.distinct.pop_first()));
                });
            }
            Err(_) => task.repeat(0..count.unsigned_abs() as usize, steps::VISIT, |part| {
                self.places.extend(part.map(|_| self.random.below(length)));
            }),
        }
    }
}

/// A collection whose members have places.
pub(crate) trait Pickable {
    fn member_at(&self, place: usize) -> Option<Vec<u8>>;

    fn place_of(&self, member: &[u8]) -> Option<usize>;
}

/// The inputs of a command's picks. In a relayed script, it prefers the members of the last attempt.
#[derive(Clone, Copy)]
pub(crate) struct Picker<'a> {
    state: &'a State,
    seed: u64,
    key: &'a [u8],
    collection: &'a dyn Pickable,
}

impl<'a> Picker<'a> {
    pub(crate) fn new(
        state: &'a State,
        seed: u64,
        key: &'a [u8],
        collection: &'a dyn Pickable,
    ) -> Self {
        Picker {
            state,
            seed,
            key,
            collection,
        }
    }

    /// Picks one place below `length`.
    pub(crate) fn pick_one(self, length: usize) -> usize {
        let mut places = [Random(self.seed()).below(length)];
        self.repeat_earlier(&mut places, false);
        places[0]
    }

    fn seed(self) -> u64 {
        let mut attempt = self.state.loans.attempts.calling.borrow_mut();
        attempt.as_mut().map_or(self.seed, |it| it.next_seed())
    }

    /// Replaces fresh picks by those of the last attempt that still exist, and notes the result for the next one.
    fn repeat_earlier(self, places: &mut [usize], is_distinct: bool) {
        let Some(attempt) = &mut *self.state.loans.attempts.calling.borrow_mut() else {
            return;
        };
        let earlier = attempt.take_earlier(self.key, places.len());
        let earlier = Vec::from_iter(earlier.iter().map(|it| self.collection.place_of(it)));
        if !is_distinct {
            (places.iter_mut().zip(earlier)).for_each(|(place, it)| *place = it.unwrap_or(*place));
        } else if !earlier.is_empty() {
            meter::charge(places.len());
            prefer(places, &earlier);
        }
        let members = places
            .iter()
            .filter_map(|it| self.collection.member_at(*it));
        attempt.note_picks(self.key, members);
    }
}

/// Puts the `earlier` places among as many or more distinct ones, which stay distinct and ascending.
fn prefer(places: &mut [usize], earlier: &[Option<usize>]) {
    let mut chosen = BTreeSet::from_iter(earlier.iter().flatten().copied());
    // The substitutes begin near the first lost member. Otherwise all scripts would compete for the lowest places.
    places.rotate_left(earlier.iter().position(Option::is_none).unwrap_or(0));
    for place in places.iter() {
        if chosen.len() < places.len() {
            chosen.insert(*place);
        }
    }
    (places.iter_mut().zip(chosen)).for_each(|(place, it)| *place = it);
}

/// The options of HSCAN, SSCAN and ZSCAN.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    pattern: Option<&'a [u8]>,
    pub(crate) count: usize,
    /// The reply has fields without values, or members without scores.
    pub(crate) no_values: bool,
}

impl<'a> Scan<'a> {
    /// Parses the arguments after the cursor. `no_values` is the command's word for [`Scan::no_values`].
    pub(crate) fn parse(
        args: &[&'a [u8]],
        no_values: Option<&str>,
        is_redis_8: bool,
    ) -> Result<Scan<'a>, &'static str> {
        let mut scan = Scan {
            pattern: None,
            count: 10,
            no_values: false,
        };
        let mut options = args.iter();
        while let Some(option) = options.next() {
            if no_values.is_some_and(|word| option.eq_ignore_ascii_case(word.as_bytes())) {
                scan.no_values = true;
                continue;
            }
            if is_redis_8 && option.eq_ignore_ascii_case(b"novalues") {
                return Err("ERR NOVALUES option can only be used in HSCAN");
            }
            let value = options.next().ok_or(errors::SYNTAX)?;
            if option.eq_ignore_ascii_case(b"match") {
                scan.pattern = Some(value).filter(|pattern| **pattern != b"*").copied();
            } else if option.eq_ignore_ascii_case(b"count") {
                let count = parse_integer(value).ok_or(errors::NOT_AN_INTEGER)?;
                scan.count = match usize::try_from(count) {
                    Ok(count) if count > 0 => count,
                    _ => return Err(errors::SYNTAX),
                };
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(scan)
    }

    pub(crate) fn matches(&self, member: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| glob::matches(pattern, member))
    }

    /// Replies with a page of a large collection: the first `count` elements of `ranks`, and any
    /// more with the same hash as the last. `elements` yields the hash, member and value at some
    /// ranks. `reply` writes `width` replies for an element.
    pub(crate) fn reply_large<'e, E, I: Iterator<Item = (u32, &'e [u8], E)>>(
        &self,
        context: &ReadContext<'_>,
        ranks: Range<usize>,
        elements: impl Fn(Range<usize>) -> I,
        width: usize,
        reply: impl Fn(&[u8], E, &mut Encoder<'_>),
        out: &mut Encoder<'_>,
    ) {
        let (mut task, mut page) = context.task::<Page>();
        task.repeat_until(ranks.clone(), steps::VISIT, |part| {
            for (hash, member, _) in elements(part) {
                if page.examined >= self.count && hash != page.last_hash {
                    page.next_cursor = hash;
                    return true;
                }
                page.examined += 1;
                page.last_hash = hash;
                page.matches_left += usize::from(self.matches(member));
            }
            false
        });
        task.once(|| reply_page(out, page.next_cursor, width * page.matches_left));
        task.repeat_until(ranks, steps::REPLY, |part| {
            let matches = elements(part).filter(|(_, member, _)| self.matches(member));
            for (_, member, value) in matches.take(page.matches_left) {
                reply(member, value, out);
                page.matches_left -= 1;
            }
            page.matches_left == 0
        });
        task.finish(context.work(), page);
    }
}

/// The progress of [`Scan::reply_large`].
#[derive(Default)]
struct Page {
    examined: usize,
    last_hash: u32,
    next_cursor: u32,
    /// The number of matches that are not in the reply yet.
    matches_left: usize,
}

/// Begins the reply of a scan: the next cursor, and the head of the page.
pub(crate) fn reply_page(out: &mut Encoder<'_>, cursor: u32, length: usize) {
    out.array(2);
    out.bulk_i64(i64::from(cursor));
    out.array(length);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_numbers_are_distinct_and_may_be_any() {
        let distinct = |seed, count| {
            let (mut task, mut picks) = Task::resume::<Picks>(&Default::default(), false);
            picks.draw(&mut task, || seed, count, 10);
            picks.places
        };
        let mut seen = [0; 10];
        for seed in 0..1_000 {
            let chosen = distinct(seed, 3);
            assert_eq!(chosen.len(), 3);
            assert!(chosen.is_sorted_by(|left, right| left < right));
            chosen.iter().for_each(|number| seen[*number] += 1);
        }
        assert!(
            seen.iter().all(|count| (200..400).contains(count)),
            "{seen:?}"
        );
        assert_eq!(distinct(1, 10), Vec::from_iter(0..10));
    }
}
