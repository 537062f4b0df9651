//! Makes one reply of the replies to a job's parts.

use std::collections::BTreeSet;

use kv::{CommandSpec, ShardRule as Rule};
use resp::{Encoder, Protocol, Value};

use crate::replies::{self, is_error, is_uncertain};

use super::{Cover, Exists, Gather, JointRead, Part, streams};

#[derive(Debug)]
pub(crate) enum Join {
    /// The job has one part.
    Only,
    /// The part has the reply to EXEC. From a session, those to MULTI and the queued commands come first.
    Transaction,
    /// MGET. Holds the part of each key.
    Values(Vec<usize>),
    /// XREAD. Holds the part and the name of each key.
    Streams(Vec<(usize, Vec<u8>)>),
    /// EXEC in several parts. Holds the part of each command.
    Transactions(Vec<usize>),
    /// Adds the numbers, in arrays too. Other replies are equal.
    Sum,
    /// Takes the least of the numbers, in arrays too.
    Least,
    /// Lists each element of the arrays once.
    Union,
    /// Takes the reply of a shard that has something to tell.
    Any,
    /// Answers OK, unless a shard was not reached.
    Reached,
    /// Answers OK if all parts do.
    Fenced,
    /// MIGRATE in several parts.
    Migrate,
    Cover(Box<Cover>),
    Exists(Box<Exists>),
    Gather(Box<Gather>),
    Joint(Box<JointRead>),
}

impl Join {
    /// Returns the join of a command that runs once in each shard.
    pub(super) fn of_shards(spec: &CommandSpec) -> Option<Join> {
        match spec.shard_rule {
            Rule::EachSum | Rule::LoadScript | Rule::FlushScripts => Some(Join::Sum),
            Rule::EachLeast | Rule::EachWritten => Some(Join::Least),
            Rule::EachUnion | Rule::Feeds => Some(Join::Union),
            Rule::EachAny => Some(Join::Any),
            _ => None,
        }
    }

    /// Joins the replies of parts that are done. [`Join::Only`] and the jobs with rounds are the caller's.
    pub(crate) fn reply(&self, parts: &[Part], is_write: bool, protocol: Protocol) -> Vec<u8> {
        if let (Join::Transaction, [part]) = (self, parts) {
            return reply_to_exec(part.reply());
        }
        if let Join::Transactions(order) = self {
            let execs = Vec::from_iter(parts.iter().map(|part| reply_to_exec(part.reply())));
            let all = execs.iter().map(Vec::as_slice);
            return failure_of(all.clone(), is_write, false)
                .unwrap_or_else(|| in_order(all, order, protocol));
        }
        if let Join::Fenced = self {
            return match parts.iter().all(|it| it.reply() == replies::OK) {
                true => replies::OK.to_vec(),
                false => replies::error("NOSESSION a branch was not fenced"),
            };
        }
        if let Join::Reached = self {
            let mut replies = parts.iter().map(Part::reply);
            let error =
                replies.find(|it| it.starts_with(b"-CLUSTERDOWN") || it.starts_with(b"-ERR"));
            return error.unwrap_or(b"+OK\r\n").to_vec();
        }
        if let Join::Migrate = self {
            return super::migrate::reply(parts);
        }
        if let Join::Any = self {
            let best = parts.iter().map(Part::reply).min_by_key(|it| rank(it));
            return best.unwrap_or_default().to_vec();
        }
        if let Some(error) = failure(parts, is_write, false) {
            return error;
        }
        if let Join::Values(order) = self {
            return in_order(parts.iter().map(Part::reply), order, protocol);
        }
        if let Join::Streams(order) = self {
            return streams::join(parts, order, protocol);
        }
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, protocol);
        let elements = || parts.iter().map(|part| replies::elements(part.reply()));
        match self {
            Join::Union => {
                let all: BTreeSet<&[u8]> = elements().flatten().collect();
                out.array(all.len());
                all.into_iter().for_each(|element| out.raw(element));
            }
            _ => {
                let operation = match self {
                    Join::Least => i64::min,
                    _ => i64::saturating_add,
                };
                let values = parts.iter().filter_map(|it| replies::decode(it.reply()));
                match values.reduce(|all, value| combine(all, value, operation)) {
                    Some(value) => value.encode(&mut reply, protocol),
                    None => out.null(),
                }
            }
        }
        reply
    }
}

/// Makes one array of the elements of several. `order` names the array of each element.
fn in_order<'a>(
    arrays: impl Iterator<Item = &'a [u8]> + Clone,
    order: &[usize],
    protocol: Protocol,
) -> Vec<u8> {
    let mut reply = Vec::with_capacity(32 + arrays.clone().map(<[u8]>::len).sum::<usize>());
    let out = &mut Encoder::new(&mut reply, protocol);
    let mut values = Vec::from_iter(arrays.map(replies::elements));
    out.array(order.len());
    for array in order {
        match values[*array].next() {
            Some(value) => out.raw(value),
            None => out.null(),
        }
    }
    reply
}

/// Returns the reply to a job in which a part has failed. `has_effect` is true if an earlier round has run.
pub(super) fn failure(parts: &[Part], is_write: bool, has_effect: bool) -> Option<Vec<u8>> {
    failure_of(parts.iter().map(Part::reply), is_write, has_effect)
}

pub(super) fn failure_of<'a>(
    replies: impl Iterator<Item = &'a [u8]> + Clone,
    is_write: bool,
    has_effect: bool,
) -> Option<Vec<u8>> {
    let all = || replies.clone();
    let error = all().find(|reply| is_error(reply))?;
    let may_have_effect = has_effect || all().any(|it| !is_error(it) || is_uncertain(it));
    let first = replies::split(error).next().unwrap_or(error);
    Some(match is_write && may_have_effect {
        true => replies::error(format_args!(
            "UNCERTAIN the command runs in parts, and some may have taken effect; one has failed with: {}",
            replies::text(first)
        )),
        false => first.to_vec(),
    })
}

/// Orders the replies of [`Join::Any`]. The cluster lacks a script only if every shard says so.
fn rank(reply: &[u8]) -> u8 {
    let is_null = |value: &[u8]| value == b"$-1\r\n" || value == b"_\r\n";
    match reply {
        // The shard has left.
        [] => 3,
        _ if reply.starts_with(b"-NOTBUSY") || reply.starts_with(b"-NOSCRIPT") => 2,
        [b'-', ..] => 1,
        // FUNCTION STATS begins with the function that runs.
        [b'*' | b'%', ..] if replies::elements(reply).nth(1).is_some_and(is_null) => 2,
        _ => 0,
    }
}

/// The client's own session has answered MULTI and the queued commands already.
fn reply_to_exec(all: &[u8]) -> Vec<u8> {
    let all: Vec<&[u8]> = replies::split(all).collect();
    let [multi, queued @ .., exec] = &all[..] else {
        // A lane has run the transaction, or the relay has given it up.
        return all.concat();
    };
    let refusal = [multi].into_iter().chain(queued).find(|it| is_error(it));
    match refusal.map(|it| replies::text(it)) {
        None => exec.to_vec(),
        Some(text) if is_error(multi) && !queued.iter().all(|it| is_error(it)) => {
            replies::error(format_args!(
                "UNCERTAIN the commands have run outside a transaction, because MULTI got: {text}"
            ))
        }
        Some(text) => replies::error(format_args!(
            "EXECABORT Transaction discarded because of: {text}"
        )),
    }
}

fn combine(one: Value, other: Value, operation: fn(i64, i64) -> i64) -> Value {
    match (one, other) {
        (Value::Integer(one), Value::Integer(other)) => Value::Integer(operation(one, other)),
        (Value::Array(ones), Value::Array(others)) => {
            let pairs = ones.into_iter().zip(others);
            Value::Array(
                pairs
                    .map(|(one, other)| combine(one, other, operation))
                    .collect(),
            )
        }
        (one, _) => one,
    }
}
