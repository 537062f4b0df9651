//! Elements by content: LINSERT, LREM, LPOS.

use std::ops::Range;

use resp::Encoder;

use crate::data::tree::BACKLOG_BYTES_MIN;
use crate::data::values::list::End;
use crate::data::{DataType as _, Garbage, KeyEvent, List};
use crate::runtime::{ReadContext, State, WriteContext};
use crate::spill::READ_BYTES_PER_STEP;
use crate::syntax::{errors, existing, or_reply, or_return, parse_integer};
use crate::system::SPILL;
use crate::work::{Task, meter, mirror, steps};

const RANK_IS_ZERO: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the \
                            second ... or use negative to start from the end of the list";

/// `LINSERT key BEFORE | AFTER pivot element`
pub(super) fn linsert(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (place, pivot, element) = (args[2], args[3], args[4]);
    let behind = place.eq_ignore_ascii_case(b"after");
    if !behind && !place.eq_ignore_ascii_case(b"before") {
        return out.error(errors::SYNTAX);
    }
    let list = existing!(context.lookup::<List>(args[1], out), out.integer(0));
    let (mut task, mut matches) = context.task::<Matches>();
    PositionOptions::FIRST.find(context.state(), &mut task, list, pivot, &mut matches);
    let Some(matches) = task.finish(context.work(), matches) else {
        return;
    };
    let Some(&found) = matches.indexes.first() else {
        return out.integer(-1);
    };
    let length = context.update(args[1], out, |list: &mut List| {
        list.insert(found + usize::from(behind), element);
        (list.len(), Some(KeyEvent::List("linsert")))
    });
    if let Ok(length) = length {
        out.integer(length as i64);
    }
}

/// `LREM key count element`: the first ones that are equal, the last ones if `count` is negative, all if it is 0.
pub(super) fn lrem(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let count = or_reply!(out, parse_integer(args[2]).ok_or(errors::NOT_AN_INTEGER));
    if count == i64::MIN && context.state().answers_as_redis_8() {
        return out.error(errors::NOT_A_COUNT);
    }
    let list = existing!(context.lookup::<List>(args[1], out), out.integer(0));
    let options = PositionOptions {
        rank: if count < 0 { -1 } else { 1 },
        count: Some(count),
        length_max: 0,
    };
    let (mut task, mut matches) = context.task::<Matches>();
    options.find(context.state(), &mut task, list, args[3], &mut matches);
    task.once(|| {
        if count < 0 {
            matches.indexes.reverse();
        }
    });
    let all = 0..matches.indexes.len();
    if let Some(backlog) = list.backlog() {
        task.read_each_ahead(all.end, |at| {
            let index = matches.indexes[all.end - 1 - at];
            backlog.first_bale(index..index + 1)
        });
    }
    let mut garbage = Garbage::default();
    // The last matches go first, so the indexes of the others stay valid.
    let remove = |list: &mut List, part: Range<usize>| {
        garbage.append(list.remove_each(&matches.indexes[mirror(part, &all)]));
        true
    };
    let event = KeyEvent::List("lrem");
    let updated = context.update_in_parts(&mut task, args[1], all.clone(), event, out, remove);
    context.discard(garbage);
    if updated.is_ok() && task.finish(context.work(), matches).is_some() {
        out.integer(all.len() as i64);
    }
}

#[derive(Default)]
struct Matches {
    /// The indexes of the matches, in the order in which they were found.
    indexes: Vec<usize>,
    /// The number of matches, including those that RANK skips.
    seen: usize,
}

/// The options of LPOS. LINSERT and LREM search in the same way.
struct PositionOptions {
    /// The first match to reply, counted from 1, from the right if it is negative.
    rank: i64,
    /// The number of matches to reply, 0 for all. `None`: one, and not as an array.
    count: Option<i64>,
    /// The number of elements to look at, 0 for all.
    length_max: i64,
}

impl PositionOptions {
    const FIRST: PositionOptions = PositionOptions {
        rank: 1,
        count: None,
        length_max: 0,
    };

    fn parse(args: &[&[u8]], is_redis_8: bool) -> Result<Self, &'static str> {
        let mut options = PositionOptions::FIRST;
        for option in args.chunks(2) {
            let [name, value] = option else {
                return Err(errors::SYNTAX);
            };
            let not_negative = |error| {
                parse_integer(value)
                    .filter(|value| *value >= 0)
                    .ok_or(error)
            };
            if name.eq_ignore_ascii_case(b"rank") {
                options.rank = parse_integer(value).ok_or(errors::NOT_AN_INTEGER)?;
                if options.rank == 0 {
                    return Err(RANK_IS_ZERO);
                }
                if options.rank == i64::MIN && is_redis_8 {
                    return Err(errors::NOT_A_COUNT);
                }
            } else if name.eq_ignore_ascii_case(b"count") {
                options.count = Some(not_negative("ERR COUNT can't be negative")?);
            } else if name.eq_ignore_ascii_case(b"maxlen") {
                options.length_max = not_negative("ERR MAXLEN can't be negative")?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Searches the list, as a loop of a task.
    fn find(
        &self,
        state: &State,
        task: &mut Task,
        list: &List,
        wanted: &[u8],
        matches: &mut Matches,
    ) {
        let unless_zero = |limit: i64| match limit {
            0 => usize::MAX,
            limit => limit.unsigned_abs() as usize,
        };
        let length = list.len().min(unless_zero(self.length_max));
        // The least integer has no opposite: Redis skips nothing then.
        let skipped = self.rank.checked_abs().map_or(0, |rank| rank as usize - 1);
        let count_max = unless_zero(self.count.unwrap_or(1));
        // Some replica may have to read these elements from its disk.
        let may_read = state.setting(&SPILL) != 0 && list.data_bytes() > BACKLOG_BYTES_MIN;
        let mut is_last = |index: usize, element: &[u8]| {
            if may_read {
                meter::charge(element.len() / READ_BYTES_PER_STEP);
            }
            if element == wanted {
                matches.seen += 1;
                if matches.seen > skipped {
                    meter::charge_bytes(size_of_val(&index));
                    matches.indexes.push(index);
                }
            }
            matches.indexes.len() == count_max
        };
        if let Some(backlog) = list.backlog() {
            let start = if self.rank > 0 {
                0
            } else {
                list.len() - length
            };
            backlog.read_ahead(task, start..start + length, self.rank < 0);
        }
        task.repeat_until(0..length, steps::VISIT, |part| {
            let (mut indexes, from) = match self.rank > 0 {
                true => (part, End::Left),
                false => (mirror(part, &(0..list.len())), End::Right),
            };
            let last = list.position(indexes.clone(), from, |element| {
                let index = match from {
                    End::Left => indexes.next(),
                    End::Right => indexes.next_back(),
                };
                index.is_some_and(|index| is_last(index, element))
            });
            last.is_some()
        });
    }
}

/// `LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]`
pub(super) fn lpos(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_redis_8 = context.state().answers_as_redis_8();
    let options = or_reply!(out, PositionOptions::parse(&args[3..], is_redis_8));
    let list = or_return!(context.lookup::<List>(args[1], out));
    let (mut task, mut matches) = context.task::<Matches>();
    if let Some(list) = list {
        options.find(context.state(), &mut task, list, args[2], &mut matches);
    }
    let found = &matches.indexes;
    task.once(|| match options.count {
        Some(_) => out.array(found.len()),
        None if found.is_empty() => out.null(),
        None => {}
    });
    task.walk(
        0..found.len(),
        false,
        |part| found[part].iter(),
        |index| out.integer(*index as i64),
    );
    task.finish(context.work(), matches);
}
