//! Union, intersection and difference of sorted sets. Plain sets are accepted, with a score of 1
//! for each member.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use resp::Encoder;

use super::range::{begin_members, reply_member, store};
use crate::data::values::zset::ZSetBuilder;
use crate::data::{DataType, SetValue, Value, ZSetValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, parse_double, parse_integer};
use crate::types::set::is_union_cheaper;
use crate::work::{Row, Task, meter, steps};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// The weighted scores that are joined in a step.
const TERMS_PER_STEP: usize = 4;

/// The result of an operation, and the union of the sets that a difference subtracts.
type Combined = (ZSetBuilder, SetValue);

/// The rule for combining a member's scores from several sets.
#[derive(Clone, Copy, Debug)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have the member.
    Count,
}

/// A set or sorted set. A key that is named several times is one source.
#[derive(Clone, Debug)]
struct Source<'a> {
    value: SourceValue<'a>,
    /// Its places among the terms, in ascending order.
    terms: Vec<usize>,
}

/// One mention of a source, with the factor of its scores.
#[derive(Clone, Copy, Debug)]
struct Term {
    source: usize,
    weight: f64,
}

#[derive(Clone, Copy, Debug)]
enum SourceValue<'a> {
    Absent,
    Set(&'a SetValue),
    SortedSet(&'a ZSetValue),
}

/// The kind of reply, which determines the allowed options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reply {
    Members,
    /// The number of members that were stored.
    Stored,
    Count,
}

struct Request<'a> {
    sources: Vec<Source<'a>>,
    /// The terms, in the order in which their scores are joined. That shows in a sum's last digits.
    terms: Vec<Term>,
    aggregate: Aggregate,
    with_scores: bool,
    limit: usize,
}

impl<'a> Source<'a> {
    fn of(value: Option<&'a Value>) -> Result<Source<'a>, &'static str> {
        let value = match value {
            None => SourceValue::Absent,
            Some(Value::Set(set)) => SourceValue::Set(set),
            Some(Value::SortedSet(zset)) => SourceValue::SortedSet(zset),
            Some(_) => return Err(errors::WRONG_TYPE),
        };
        Ok(Source {
            value,
            terms: Vec::new(),
        })
    }

    fn len(&self) -> usize {
        match self.value {
            SourceValue::Absent => 0,
            SourceValue::Set(set) => set.len(),
            SourceValue::SortedSet(zset) => zset.len(),
        }
    }

    /// The score of a member.
    fn score(&self, member: &[u8]) -> Option<f64> {
        match self.value {
            SourceValue::Absent => None,
            SourceValue::Set(set) => set.contains(member).then_some(1.0),
            SourceValue::SortedSet(zset) => zset.score(member),
        }
    }

    /// The members at some places, with their scores. Large sets give them in the order of their hashes.
    fn members(&self, part: Range<usize>) -> Box<dyn Iterator<Item = (Cow<'a, [u8]>, f64)> + 'a> {
        match self.value {
            SourceValue::Absent => Box::new(std::iter::empty()),
            SourceValue::Set(set) => {
                let members = set.iter_from(part.start).take(part.len());
                Box::new(members.map(|it| (it, 1.0)))
            }
            SourceValue::SortedSet(zset) => match zset.by_member() {
                Some(tree) => {
                    let members = tree.range(part);
                    Box::new(members.map(|it| (Cow::Borrowed(it.0.1), it.1)))
                }
                None => {
                    let members = zset.range(part);
                    Box::new(members.map(|it| (Cow::Borrowed(it.0), it.1)))
                }
            },
        }
    }
}

/// An infinite score times 0, and the sum of two infinite scores, count as 0.
fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

impl Aggregate {
    fn parse(name: &[u8], level: u32) -> Option<Aggregate> {
        Some(match name {
            _ if name.eq_ignore_ascii_case(b"sum") => Aggregate::Sum,
            _ if name.eq_ignore_ascii_case(b"min") => Aggregate::Min,
            _ if name.eq_ignore_ascii_case(b"max") => Aggregate::Max,
            _ if name.eq_ignore_ascii_case(b"count") && level >= levels::NEWER_OPTIONS => {
                Aggregate::Count
            }
            _ => return None,
        })
    }

    /// Returns the share of one set in a member's score.
    fn weigh(self, weight: f64, score: f64) -> f64 {
        match self {
            Aggregate::Count => weight,
            _ => weight * score,
        }
    }

    fn join(self, left: f64, right: f64) -> f64 {
        match self {
            Aggregate::Sum | Aggregate::Count => number_or_zero(left + right),
            Aggregate::Min if right < left => right,
            Aggregate::Max if right > left => right,
            Aggregate::Min | Aggregate::Max => left,
        }
    }
}

impl<'a> Request<'a> {
    /// Reads the arguments from the number of keys on. `name` is that of the command.
    fn parse(
        args: &[&[u8]],
        name: &str,
        operation: Operation,
        reply: Reply,
        level: u32,
        get: impl Fn(&[u8]) -> Option<&'a Value>,
    ) -> Result<Request<'a>, Cow<'static, str>> {
        let key_count = parse_integer(args[0]).ok_or(errors::NOT_AN_INTEGER)?;
        let Some(key_count) = usize::try_from(key_count).ok().filter(|count| *count > 0) else {
            let error = format!("ERR at least 1 input key is needed for '{name}' command");
            return Err(error.into());
        };
        let (keys, mut options) = args[1..]
            .split_at_checked(key_count)
            .ok_or(errors::SYNTAX)?;
        let (mut sources, mut terms, mut numbers) = (Vec::new(), Vec::new(), BTreeMap::new());
        for key in keys {
            let found = Source::of(get(key))?;
            let source = *numbers.entry(key).or_insert(sources.len());
            if source == sources.len() {
                sources.push(found);
            }
            terms.push(Term {
                source,
                weight: 1.0,
            });
        }
        let mut request = Request {
            sources,
            terms,
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: usize::MAX,
        };
        let has_weights = operation != Operation::Difference && reply != Reply::Count;
        while let [option, rest @ ..] = options {
            let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
            options = match rest {
                _ if has_weights && rest.len() >= key_count && is("weights") => {
                    let (weights, rest) = rest.split_at(key_count);
                    for (term, weight) in request.terms.iter_mut().zip(weights) {
                        term.weight =
                            parse_double(weight).ok_or("ERR weight value is not a float")?;
                    }
                    rest
                }
                [aggregate, rest @ ..] if has_weights && is("aggregate") => {
                    request.aggregate = Aggregate::parse(aggregate, level).ok_or(errors::SYNTAX)?;
                    rest
                }
                _ if reply == Reply::Members && is("withscores") => {
                    request.with_scores = true;
                    rest
                }
                [limit, rest @ ..] if reply == Reply::Count && is("limit") => {
                    let limit = parse_integer(limit).and_then(|limit| usize::try_from(limit).ok());
                    request.limit = match limit {
                        Some(0) => usize::MAX,
                        Some(limit) => limit,
                        None => return Err("ERR LIMIT can't be negative".into()),
                    };
                    rest
                }
                _ => return Err(errors::SYNTAX.into()),
            };
        }
        let Request { sources, terms, .. } = &mut request;
        if operation != Operation::Difference {
            terms.sort_by_key(|term| sources[term.source].len());
        }
        for (place, term) in terms.iter().enumerate() {
            sources[term.source].terms.push(place);
        }
        Ok(request)
    }

    /// Adds the members of the result to `result`, in any order.
    fn collect(&self, task: &mut Task, operation: Operation, (result, subtracted): &mut Combined) {
        match operation {
            Operation::Union => self.union(task, result),
            Operation::Intersection => self.visit_common(task, |member, score| {
                result.push(member, score);
                false
            }),
            Operation::Difference => self.difference(task, result, subtracted),
        }
    }

    /// Holds one row for each member of each source, however often the source is named.
    fn union(&self, task: &mut Task, result: &mut ZSetBuilder) {
        for (number, source) in self.sources.iter().enumerate() {
            task.repeat(0..source.len(), steps::REPLY, |part| {
                for (member, score) in source.members(part) {
                    result.push_of_source(&member, score, number as u32);
                }
            });
        }
        result.rows.sort(task, Row::by_tag);
        let mut scores = Vec::new();
        result.rows.join_equal(task, |rows| {
            scores.clear();
            for row in rows {
                let source = &self.sources[ZSetBuilder::source_of(row) as usize];
                meter::charge(source.terms.len() / TERMS_PER_STEP);
                scores.extend(source.terms.iter().map(|&place| (place, row.score)));
            }
            scores.sort_by_key(|(place, _)| *place);
            let weighted = scores.iter().map(|&(place, score)| {
                number_or_zero(self.aggregate.weigh(self.terms[place].weight, score))
            });
            let joined = weighted.reduce(|left, right| self.aggregate.join(left, right));
            joined.expect("a source has a term")
        });
    }

    /// Visits the members that all sources have, until `visit` returns true.
    fn visit_common(&self, task: &mut Task, mut visit: impl FnMut(&[u8], f64) -> bool) {
        let (first, others) = self.terms.split_first().expect("there is a key");
        let smallest = &self.sources[first.source];
        let mut scores = vec![0.0; self.sources.len()];
        task.repeat_until(0..smallest.len(), self.member_steps(), |part| {
            smallest.members(part).any(|(member, score)| {
                for (number, source) in self.sources.iter().enumerate() {
                    match (number == first.source)
                        .then_some(score)
                        .or_else(|| source.score(&member))
                    {
                        Some(score) => scores[number] = score,
                        None => return false,
                    }
                }
                meter::charge(others.len() / TERMS_PER_STEP);
                let weighted = others
                    .iter()
                    .map(|term| self.aggregate.weigh(term.weight, scores[term.source]));
                let join = |left, right| self.aggregate.join(left, right);
                visit(
                    &member,
                    weighted.fold(
                        number_or_zero(self.aggregate.weigh(first.weight, score)),
                        join,
                    ),
                )
            })
        });
    }

    /// Adds the members of the first source that no other has. `subtracted` is scratch space.
    fn difference(&self, task: &mut Task, result: &mut ZSetBuilder, subtracted: &mut SetValue) {
        let (first, others) = self.sources.split_first().expect("there is a key");
        if first.terms.len() > 1 {
            return;
        }
        let mut others: Vec<&Source<'_>> = others.iter().filter(|it| it.len() > 0).collect();
        if is_union_cheaper(first.len(), others.iter().map(|other| other.len())) {
            for other in others.drain(..) {
                task.repeat(0..other.len(), steps::CHANGE, |part| {
                    for (member, _) in other.members(part) {
                        subtracted.insert(&member);
                    }
                });
            }
        }
        let steps_each = steps::LOOKUP * (1 + others.len() as u64);
        task.repeat(0..first.len(), steps_each, |part| {
            for (member, score) in first.members(part) {
                if !subtracted.contains(&member)
                    && others.iter().all(|other| other.score(&member).is_none())
                {
                    result.push(&member, score);
                }
            }
        });
    }

    /// The cost of looking a member up in all sources.
    fn member_steps(&self) -> u64 {
        steps::LOOKUP * self.sources.len() as u64
    }
}

fn read(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    name: &str,
    operation: Operation,
    out: &mut Encoder<'_>,
) {
    let get = |key: &[u8]| context.get(key);
    let level = context.state().feature_level();
    match Request::parse(&args[1..], name, operation, Reply::Members, level, get) {
        Ok(request) => {
            let (mut task, mut combined) = context.task::<Combined>();
            request.collect(&mut task, operation, &mut combined);
            combined.0.rows.sort(&mut task, Row::by_score);
            let rows = &combined.0.rows;
            task.once(|| begin_members(rows.len(), request.with_scores, out));
            task.walk(
                0..rows.len(),
                false,
                |part| rows.range(part),
                |row| reply_member((row.bytes, row.score), request.with_scores, out),
            );
            if let Some((_, subtracted)) = task.finish(context.work(), combined) {
                context.state().discard(subtracted.into_garbage());
            }
        }
        Err(error) => out.error(&*error),
    }
}

fn combine(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    name: &'static str,
    operation: Operation,
    out: &mut Encoder<'_>,
) {
    let get = |key: &[u8]| context.get(key);
    let level = context.state().feature_level();
    let request = match Request::parse(&args[2..], name, operation, Reply::Stored, level, get) {
        Ok(request) => request,
        Err(error) => return out.error(&*error),
    };
    let (mut task, mut combined) = context.task::<Combined>();
    request.collect(&mut task, operation, &mut combined);
    combined.0.build(&mut task);
    if let Some((result, subtracted)) = task.finish(context.work(), combined) {
        context.discard(subtracted.into_garbage());
        store(context, args[1], result.finish(), name, out);
    }
}

/// Returns the feature level that the options of a ZUNIONSTORE or ZINTERSTORE need.
pub(super) fn store_level(args: &[&[u8]]) -> u32 {
    let (level, operation) = (levels::NEWER_OPTIONS, Operation::Union);
    match Request::parse(&args[2..], "", operation, Reply::Stored, level, |_| None) {
        Ok(request) if matches!(request.aggregate, Aggregate::Count) => level,
        _ => 1,
    }
}

/// `ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]`
pub(crate) fn zunion(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, args, "zunion", Operation::Union, out);
}

/// `ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]`
pub(crate) fn zinter(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, args, "zinter", Operation::Intersection, out);
}

/// `ZDIFF numkeys key [key ...] [WITHSCORES]`
pub(crate) fn zdiff(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    read(context, args, "zdiff", Operation::Difference, out);
}

/// `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]`
pub(crate) fn zunionstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    combine(context, args, "zunionstore", Operation::Union, out);
}

/// `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]`
pub(crate) fn zinterstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    combine(context, args, "zinterstore", Operation::Intersection, out);
}

/// `ZDIFFSTORE destination numkeys key [key ...]`
pub(crate) fn zdiffstore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    combine(context, args, "zdiffstore", Operation::Difference, out);
}

/// `ZINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(crate) fn zintercard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let get = |key: &[u8]| context.get(key);
    let level = context.state().feature_level();
    let operation = Operation::Intersection;
    match Request::parse(
        &args[1..],
        "zintercard",
        operation,
        Reply::Count,
        level,
        get,
    ) {
        Ok(request) => {
            let (mut task, mut found) = context.task::<usize>();
            request.visit_common(&mut task, |_, _| {
                found += 1;
                found == request.limit
            });
            if let Some(found) = task.finish(context.work(), found) {
                out.integer(found as i64);
            }
        }
        Err(error) => out.error(&*error),
    }
}
