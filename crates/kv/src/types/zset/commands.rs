//! Commands on single members of one sorted set.

use std::ops::Range;

use resp::Encoder;
use smallvec::SmallVec;

use super::add_options::AddOptions;
use crate::data::{KeyEvent, ZSetValue};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_reply, or_return, parse_double};
use crate::work::steps;

/// `ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]`
pub(crate) fn zadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (options, pairs) = or_reply!(out, AddOptions::parse(&args[2..]));
    add_pairs(context, args[1], options, pairs, out);
}

/// `ZINCRBY key increment member`
pub(crate) fn zincrby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let options = AddOptions {
        increments: true,
        ..AddOptions::default()
    };
    add_pairs(context, args[1], options, &args[2..], out);
}

/// Parses and adds score-member pairs, and replies.
fn add_pairs(
    context: &mut WriteContext<'_>,
    key: &[u8],
    options: AddOptions,
    pairs: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let parse = |[score, _]: &[&[u8]; 2]| parse_double(score).ok_or(errors::NOT_A_FLOAT);
    add(context, key, options, pairs.as_chunks().0, parse, out);
}

/// Adds members and replies. Each item ends with a member, and `parse` derives its score.
pub(crate) fn add<const WIDTH: usize, E: AsRef<[u8]>>(
    context: &mut WriteContext<'_>,
    key: &[u8],
    options: AddOptions,
    items: &[[&[u8]; WIDTH]],
    parse: impl Fn(&[&[u8]; WIDTH]) -> Result<f64, E>,
    out: &mut Encoder<'_>,
) {
    let (mut task, (mut scores, mut tally)) = context.task::<(SmallVec<f64, 4>, Tally)>();
    let parsed = task.try_each(items, steps::VISIT, |item| {
        parse(item).map(|score| scores.push(score))
    });
    or_reply!(out, parsed);
    let add = |zset: &mut ZSetValue, part: Range<usize>| {
        tally.add(
            zset,
            options,
            part.map(|at| (scores[at], items[at][WIDTH - 1])),
        )
    };
    let updated =
        context.update_in_parts(&mut task, key, 0..items.len(), event_of(options), out, add);
    if let (Ok(()), Some((_, tally))) = (updated, task.finish(context.work(), (scores, tally))) {
        tally.reply(options, out);
    }
}

fn event_of(options: AddOptions) -> KeyEvent {
    KeyEvent::SortedSet(if options.increments { "zincr" } else { "zadd" })
}

/// The results of ZADD so far.
#[derive(Default)]
struct Tally {
    added: i64,
    changed: i64,
    last_score: Option<f64>,
    /// Only an increment can fail, and it has a single member.
    error: Option<&'static str>,
}

impl Tally {
    /// Adds members. Returns true if the command has changed the set so far.
    fn add<'a>(
        &mut self,
        zset: &mut ZSetValue,
        options: AddOptions,
        members: impl Iterator<Item = (f64, &'a [u8])>,
    ) -> bool {
        for (score, member) in members {
            let before = zset.upsert(member, |before| {
                let after = options.score(before, score);
                (self.last_score, self.error) = (after.unwrap_or(None), after.err());
                self.last_score
            });
            if self.last_score.is_some() && self.last_score != before {
                self.added += i64::from(before.is_none());
                self.changed += 1;
            }
        }
        self.changed > 0
    }

    fn reply(&self, options: AddOptions, out: &mut Encoder<'_>) {
        match (self.error, self.last_score) {
            (Some(error), _) => out.error(error),
            (_, Some(score)) if options.increments => out.double(score),
            (_, None) if options.increments => out.null(),
            _ if options.counts_changed => out.integer(self.changed),
            _ => out.integer(self.added),
        }
    }
}

/// `ZREM key member [member ...]`
pub(crate) fn zrem(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    context.update_each(
        args,
        KeyEvent::SortedSet("zrem"),
        out,
        |zset: &mut ZSetValue, member| zset.remove(member).is_some(),
    );
}

/// `ZCARD key`
pub(crate) fn zcard(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        out.integer(zset.map_or(0, ZSetValue::len) as i64);
    }
}

/// `ZSCORE key member`
pub(crate) fn zscore(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        reply_score(zset, args[2], out);
    }
}

/// `ZMSCORE key member [member ...]`
pub(crate) fn zmscore(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Ok(zset) = context.lookup::<ZSetValue>(args[1], out) {
        context.reply_each(&args[2..], out, |member, out| {
            reply_score(zset, member, out)
        });
    }
}

fn reply_score(zset: Option<&ZSetValue>, member: &[u8], out: &mut Encoder<'_>) {
    match zset.and_then(|zset| zset.score(member)) {
        Some(score) => out.double(score),
        None => out.null(),
    }
}

/// `ZRANK key member [WITHSCORE]`
pub(crate) fn zrank(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply_rank(context, args, false, out);
}

/// `ZREVRANK key member [WITHSCORE]`
pub(crate) fn zrevrank(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    reply_rank(context, args, true, out);
}

fn reply_rank(context: &ReadContext<'_>, args: &[&[u8]], is_reverse: bool, out: &mut Encoder<'_>) {
    let with_score = match &args[3..] {
        [] => false,
        [option] if option.eq_ignore_ascii_case(b"withscore") => true,
        [_] => return out.error(errors::SYNTAX),
        _ => {
            return out.error(errors::wrong_number_of_arguments(if is_reverse {
                "zrevrank"
            } else {
                "zrank"
            }));
        }
    };
    let zset = or_return!(context.lookup::<ZSetValue>(args[1], out));
    let found = zset.and_then(|zset| {
        let (rank, score) = zset.rank(args[2])?;
        let rank = if is_reverse {
            zset.len() - 1 - rank
        } else {
            rank
        };
        Some((rank as i64, score))
    });
    match found {
        Some((rank, score)) if with_score => {
            out.array(2);
            out.integer(rank);
            out.double(score);
        }
        Some((rank, _)) => out.integer(rank),
        None if with_score => out.null_array(),
        None => out.null(),
    }
}
