//! SORT and SORT_RO: the elements of a list, a set or a sorted set in another order.
//!
//! The order is the same on every replica. Numeric ties are ordered by their bytes. Other ties
//! under BY keep their stored order. Text is compared by its bytes.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use resp::Encoder;

use crate::data::values::list::End;
use crate::data::{Database, Expiry, KeyEvent, List, StringValue, Value};
use crate::runtime::{ReadContext, State, WriteContext, gate};
use crate::spill::Bale;
use crate::syntax::{KeyPattern, errors, or_reply, parse_double, parse_integer, split_pattern};
use crate::system::SPILL;
use crate::work::{Row, Rows, Task, fetch_each, steps};

/// Looks up the keys that BY and GET patterns name.
#[derive(Clone, Copy)]
struct Lookup<'f, 's> {
    value_of: &'f dyn Fn(&[u8]) -> Option<&'s Value>,
    /// The database, if some of its values may be cold.
    baled_database: Option<&'s Database>,
    /// The time used to check the expiry of hash fields.
    time_ms: u64,
    /// Reads the number by which an element is sorted.
    parse_weight: fn(&[u8]) -> Option<f64>,
    /// True if a list can be larger than memory.
    spills: bool,
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]
/// [STORE destination]`
pub(crate) fn sort(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let sort = or_reply!(out, Sort::parse(&args[2..], true));
    let lookup = Lookup {
        value_of: &|key| {
            context
                .get(key)
                .inspect(|it| gate::charge_unnamed(context.state(), it))
        },
        baled_database: with_bales(context.state().database(context.database_number())),
        time_ms: context.expired_by_ms(),
        parse_weight: weight_parser(context.state()),
        spills: context.state().setting(&SPILL) != 0,
    };
    let source = context.get(args[1]);
    let (mut task, (mut rows, mut list)) = context.task::<(Rows, List)>();
    or_reply!(out, sort.order(&mut task, source, lookup, &mut rows));
    match sort.destination {
        Some(_) => sort.visit_results(&mut task, &rows, lookup, |result| {
            list.push(End::Right, result.unwrap_or_default())
        }),
        None => sort.reply(&mut task, &rows, lookup, out),
    }
    let state = task.finish(context.work(), (rows, list));
    let (Some(destination), Some((_, list))) = (sort.destination, state) else {
        return;
    };
    let length = list.len();
    if length > 0 {
        let event = KeyEvent::List("sortstore");
        context.set(event, destination, list, Expiry::Clear);
    } else {
        context.remove(KeyEvent::DEL, destination);
    }
    out.integer(length as i64);
}

/// `SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]`
pub(crate) fn sort_read_only(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let sort = or_reply!(out, Sort::parse(&args[2..], false));
    let lookup = Lookup {
        value_of: &|key| {
            context
                .get(key)
                .inspect(|it| gate::charge_unnamed(context.state(), it))
        },
        baled_database: with_bales(context.database()),
        time_ms: context.now_ms(),
        parse_weight: weight_parser(context.state()),
        spills: context.state().setting(&SPILL) != 0,
    };
    let source = context.get(args[1]);
    let (mut task, mut rows) = context.task::<Rows>();
    or_reply!(out, sort.order(&mut task, source, lookup, &mut rows));
    sort.reply(&mut task, &rows, lookup, out);
    task.finish(context.work(), rows);
}

/// SORT_RO on every replica.
pub(crate) fn apply_sort_read_only(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    or_reply!(out, Sort::parse(&args[2..], false));
    sort(context, args, out);
}

/// The options of SORT.
#[derive(Debug)]
struct Sort<'a> {
    by: Option<Pattern<'a>>,
    /// True if any BY has no `*`, which disables sorting.
    keeps_order: bool,
    gets: Vec<Pattern<'a>>,
    /// The offset and count. A negative count means all.
    limit: (i64, i64),
    is_descending: bool,
    /// Elements are text, not numbers.
    is_alpha: bool,
    destination: Option<&'a [u8]>,
}

impl<'a> Sort<'a> {
    fn parse(args: &[&'a [u8]], may_store: bool) -> Result<Sort<'a>, &'static str> {
        let mut sort = Sort {
            by: None,
            keeps_order: false,
            gets: Vec::new(),
            limit: (0, -1),
            is_descending: false,
            is_alpha: false,
            destination: None,
        };
        let mut rest = args;
        while let [option, behind @ ..] = rest {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            rest = behind;
            if is("asc") {
                sort.is_descending = false;
                continue;
            } else if is("desc") {
                sort.is_descending = true;
                continue;
            } else if is("alpha") {
                sort.is_alpha = true;
                continue;
            }
            let [value, behind @ ..] = behind else {
                return Err(errors::SYNTAX);
            };
            rest = behind;
            if is("by") {
                let by = Pattern::parse(value);
                sort.keeps_order |= !matches!(by, Pattern::Key(_));
                sort.by = Some(by);
            } else if is("get") {
                sort.gets.push(Pattern::parse(value));
            } else if is("store") && may_store {
                sort.destination = Some(value);
            } else if is("limit")
                && let [count, behind @ ..] = behind
            {
                let number = |text| parse_integer(text).ok_or(errors::NOT_AN_INTEGER);
                sort.limit = (number(value)?, number(count)?);
                rest = behind;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(sort)
    }

    /// Fills `rows` with the elements of `source`, in the requested order.
    fn order(
        &self,
        task: &mut Task,
        source: Option<&Value>,
        lookup: Lookup<'_, '_>,
        rows: &mut Rows,
    ) -> Result<(), &'static str> {
        let source = match source {
            None => return Ok(()),
            Some(source @ (Value::List(_) | Value::Set(_) | Value::SortedSet(_))) => source,
            Some(_) => return Err(errors::WRONG_TYPE),
        };
        // A set has no order to keep. Redis sorts it as text where the order can show in the data, as in scripts.
        let keeps_order = self.keeps_order && !matches!(source, Value::Set(_));
        if lookup.spills && matches!(source, Value::List(_)) {
            task.once(|| rows.reserve(source.data_bytes()));
        }
        if let Some(database) = lookup.baled_database {
            self.read_source_ahead(task, source, database);
        }
        let mut is_valid = true;
        task.repeat_until(0..source.element_count(), steps::LOOKUP, |part| {
            let mut add =
                |element: &[u8]| self.add_row(element, keeps_order, lookup, rows).is_some();
            is_valid = match source {
                Value::List(list) => list.for_reader().range(part).all(add),
                Value::SortedSet(zset) => zset.range(part).all(|(member, _)| add(member)),
                Value::Set(set) => set
                    .iter_from(part.start)
                    .take(part.len())
                    .all(|member| add(&member)),
                _ => unreachable!("the type was checked"),
            };
            !is_valid
        });
        if !is_valid {
            return Err("ERR One or more scores can't be converted into double");
        }
        // Equal elements keep their order in both directions.
        if self.is_descending {
            rows.sort(task, |left, right| self.compare(right, left));
        } else if !keeps_order {
            rows.sort(task, |left, right| self.compare(left, right));
        }
        Ok(())
    }

    /// Makes the task's next loop wait for the bales of the elements, and then for those of their weights.
    fn read_source_ahead(&self, task: &mut Task, source: &Value, database: &Database) {
        let count = source.element_count();
        task.read_ahead(count, |part, fetch| {
            let ready_count = (source.backlog()).map_or(count, |it| {
                it.fetch_part(0..count, part.clone(), false, fetch)
            });
            let Some(by) = self.by.filter(|_| !self.keeps_order) else {
                return ready_count;
            };
            if !fetch.is_ready() {
                return 0;
            }
            fetch_each(part, ready_count, fetch, |at| match source {
                Value::List(list) => by.bale(list.for_reader().range(at..at + 1).next()?, database),
                Value::SortedSet(zset) => by.bale(zset.range(at..at + 1).next()?.0, database),
                Value::Set(set) => by.bale(&set.iter_from(at).next()?, database),
                _ => None,
            })
        });
    }

    /// Adds the row of an element. Its tag is the element's length; the text that BY finds follows the element.
    /// Returns `None` if the weight is not a number.
    fn add_row(
        &self,
        element: &[u8],
        keeps_order: bool,
        lookup: Lookup<'_, '_>,
        rows: &mut Rows,
    ) -> Option<()> {
        let tag = element.len() as u64;
        let by = self.by.filter(|_| !self.keeps_order);
        let weight = match by.map(|by| by.find_key(element, lookup)) {
            None if keeps_order => rows.len() as f64,
            None if self.keeps_order || self.is_alpha => 0.0,
            None => (lookup.parse_weight)(element)?,
            Some(None) => 0.0,
            Some(Some(found)) if self.is_alpha => {
                // This weight sorts every text after the missing ones.
                found.with_bytes(|text| rows.push(&[element, text], 1.0, tag));
                return Some(());
            }
            Some(Some(found)) => found.with_bytes(lookup.parse_weight)?,
        };
        rows.push(&[element], weight, tag);
        Some(())
    }

    fn compare(&self, mut left: Row<'_>, mut right: Row<'_>) -> Ordering {
        if self.is_alpha && self.by.is_some() && !self.keeps_order {
            left.bytes = &left.bytes[left.tag as usize..];
            right.bytes = &right.bytes[right.tag as usize..];
        }
        Row::by_score(left, right)
    }

    /// Returns the rows that LIMIT selects.
    fn selected(&self, rows: &Rows) -> Range<usize> {
        let start = usize::try_from(self.limit.0).unwrap_or(0).min(rows.len());
        let count = usize::try_from(self.limit.1).unwrap_or(usize::MAX);
        start..start + count.min(rows.len() - start)
    }

    /// Visits the selected elements, or the values that GET finds for them.
    fn visit_results(
        &self,
        task: &mut Task,
        rows: &Rows,
        lookup: Lookup<'_, '_>,
        mut visit: impl FnMut(Option<&[u8]>),
    ) {
        let steps_each = steps::LOOKUP * (1 + self.gets.len() as u64);
        let selected = self.selected(rows);
        if let Some(database) = lookup.baled_database
            && !self.gets.is_empty()
        {
            task.read_each_ahead(selected.len(), |at| {
                let place = selected.start + at;
                rows.range(place..place + 1).flat_map(move |row| {
                    let element = &row.bytes[..row.tag as usize];
                    (self.gets.iter()).filter_map(move |get| get.bale(element, database))
                })
            });
        }
        task.repeat(selected, steps_each, |part| {
            for row in rows.range(part) {
                let element = &row.bytes[..row.tag as usize];
                if self.gets.is_empty() {
                    visit(Some(element));
                }
                for get in &self.gets {
                    match get.find(element, lookup) {
                        Some(found) => found.with_bytes(|bytes| visit(Some(bytes))),
                        None => visit(None),
                    }
                }
            }
        });
    }

    fn reply(&self, task: &mut Task, rows: &Rows, lookup: Lookup<'_, '_>, out: &mut Encoder<'_>) {
        task.once(|| out.array(self.selected(rows).len() * self.gets.len().max(1)));
        self.visit_results(task, rows, lookup, |result| out.bulk_or_null(result));
    }
}

fn with_bales(database: &Database) -> Option<&Database> {
    (database.keys().count().baled_bytes > 0).then_some(database)
}

/// Redis 8 reads a weight like a score of ZADD.
fn weight_parser(state: &State) -> fn(&[u8]) -> Option<f64> {
    match state.answers_as_redis_8() {
        true => parse_double,
        false => parse_lenient_weight,
    }
}

/// Parses like C's `strtod`: leading space is allowed, and an empty text is 0.
fn parse_lenient_weight(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    match text {
        [] => Some(0.0),
        text => parse_double(text.trim_ascii_start()).filter(|number| !number.is_subnormal()),
    }
}

/// The argument of BY or GET.
#[derive(Clone, Copy, Debug)]
enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// The value of a key, or of a field of it.
    Key(KeyPattern<'a>),
    /// A pattern without `*` has no value.
    Nothing,
}

impl<'a> Pattern<'a> {
    fn parse(text: &'a [u8]) -> Pattern<'a> {
        match split_pattern(text) {
            Some(pattern) => Pattern::Key(pattern),
            None if text == b"#" => Pattern::Element,
            None => Pattern::Nothing,
        }
    }

    /// The value for an element, which is the element itself for `#`.
    fn find<'f, 's: 'f>(&self, element: &'f [u8], lookup: Lookup<'_, 's>) -> Option<Found<'f>> {
        match self {
            Pattern::Element => Some(Found::Bytes(element)),
            _ => self.find_key(element, lookup),
        }
    }

    /// Returns the bale that [`Pattern::find`] would open.
    fn bale(&self, element: &[u8], database: &Database) -> Option<Arc<Bale>> {
        match self {
            Pattern::Key(it) => {
                gate::cold_bale(database, &[it.before, element, it.behind].concat())
            }
            Pattern::Element | Pattern::Nothing => None,
        }
    }

    /// Substitutes an element into the pattern, and returns that key's value.
    fn find_key<'s>(&self, element: &[u8], lookup: Lookup<'_, 's>) -> Option<Found<'s>> {
        let Pattern::Key(KeyPattern {
            before,
            behind,
            field,
        }) = self
        else {
            return None;
        };
        let key = [before, element, behind].concat();
        match ((lookup.value_of)(&key)?, field) {
            (Value::String(string), None) => Some(Found::String(string)),
            (Value::Hash(hash), Some(field)) => {
                let found = hash.at(lookup.time_ms).get(field);
                found.map(Found::Bytes)
            }
            _ => None,
        }
    }
}

/// A value that a pattern has found.
#[derive(Clone, Copy, Debug)]
enum Found<'f> {
    String(&'f StringValue),
    Bytes(&'f [u8]),
}

impl Found<'_> {
    fn with_bytes<T>(self, use_bytes: impl FnOnce(&[u8]) -> T) -> T {
        match self {
            Found::String(string) => string.with_bytes(use_bytes),
            Found::Bytes(bytes) => use_bytes(bytes),
        }
    }
}
