//! Entries: XADD, XDEL, XTRIM, XSETID.

use std::ops::Range;

use resp::Encoder;

use super::ahead::read_ids_ahead;
use super::changes;
use super::idempotence::{count_duplicate, default_limits};
use super::references::Trimming;
use super::trim::{NewId, Options};
use crate::data::values::stream::{Counters, REDIS_8_LEVEL, Receipt, StreamId};
use crate::data::{KeyEvent, Stream};
use crate::runtime::{Replied, WriteContext};
use crate::syntax::{errors, existing, or_reply, or_return, parse_integer};
use crate::work::steps;

/// The most bytes of an entry's fields and values.
const ENTRY_BYTES_MAX: usize = 1 << 30;

const TOO_SMALL: &str =
    "ERR The ID specified in XADD is equal or smaller than the target stream top item";

/// `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]`
pub(super) fn xadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let options = or_reply!(
        out,
        Options::parse(&args[2..], true, repeats_redis(context))
    );
    let fields = &args[2 + options.length..];
    if fields.is_empty() || fields.len() % 2 == 1 {
        return out.error(errors::wrong_number_of_arguments("xadd"));
    }
    if options.id == NewId::Given(StreamId::MIN) {
        return out.error("ERR The ID specified in XADD must be greater than 0-0");
    }
    let Some(trim) = options.visiting_trim() else {
        return or_reply!(out, add(context, args[1], &options, fields, out).map(drop));
    };
    let (mut task, (mut added, mut trimming)) = context.task::<(Option<Added>, Trimming)>();
    task.once(|| added = Some(add(context, args[1], &options, fields, out)));
    if added == Some(Ok(true)) {
        trimming.run(context, &mut task, args[1], trim);
    }
    if let Some((Some(Err(error)), _)) = task.finish(context.work(), (added, trimming)) {
        out.error(error);
    }
}

/// True if XADD has added its entry, or the error that it has yet to reply.
type Added = Result<bool, &'static str>;

/// Adds an entry and replies its id. It also trims, unless the trim must visit each entry.
fn add(
    context: &mut WriteContext<'_>,
    key: &[u8],
    options: &Options<'_>,
    fields: &[&[u8]],
    out: &mut Encoder<'_>,
) -> Added {
    let now_ms = context.clock().wall_ms();
    let stream = match context.lookup::<Stream>(key, out) {
        Ok(None) if options.needs_stream => {
            out.null();
            return Ok(false);
        }
        Ok(stream) => stream,
        Err(Replied) => return Ok(false),
    };
    let names = options.origin.map(|origin| origin.names(fields));
    if let (Some((producer, own_id)), NewId::Automatic) = (&names, options.id) {
        let found = stream.and_then(|it| it.producers()?.find(producer, own_id, now_ms));
        // Redis passes on a new entry with its id, and a repeated request with `*`.
        if found.is_some() || repeats_redis(context) {
            if stream.is_some() {
                count_duplicate(context, key);
            }
            found.unwrap_or_default().reply(out);
            return Ok(false);
        }
    }
    let last_id = stream.map_or(StreamId::MIN, |stream| stream.counters().last_id);
    let id = new_id(options.id, last_id, now_ms)?;
    if fields.iter().map(|text| text.len()).sum::<usize>() > ENTRY_BYTES_MAX {
        return Err("ERR Elements are too large to be stored");
    }
    let trim = options
        .trim
        .as_ref()
        .filter(|_| options.visiting_trim().is_none());
    let limits = default_limits(context.state());
    let garbage = context.update(key, out, |stream: &mut Stream| {
        stream.push(id, fields);
        if names.is_some() || stream.producers().is_some() {
            let producers = stream.producers_mut(limits);
            producers.remove_expired(now_ms);
            if let Some((producer, own_id)) = &names {
                producers.add(Receipt {
                    producer,
                    own_id,
                    id,
                });
            }
        }
        let trimmed = trim.map_or(0, |trim| trim.count(stream));
        let garbage = (trimmed > 0).then(|| stream.remove_first(trimmed));
        (garbage, Some(KeyEvent::Stream("xadd")))
    });
    let is_trimmed = matches!(garbage, Ok(Some(_)));
    context.propagate(|it| changes::entry(it, key, (id, fields), is_trimmed));
    if let Ok(Some(garbage)) = garbage {
        context.discard(garbage);
        context.notify(KeyEvent::Stream("xtrim"), key);
    }
    id.reply(out);
    Ok(true)
}

/// Returns true if a Redis has accepted the command already, so that its forms for replicas hold.
fn repeats_redis(context: &WriteContext<'_>) -> bool {
    context.state().following.repeats_redis() && context.feature_level() >= REDIS_8_LEVEL
}

/// The id of a new entry: greater than the last one, whatever the time is.
fn new_id(asked: NewId, last_id: StreamId, now_ms: u64) -> Result<StreamId, &'static str> {
    let next = last_id
        .next()
        .ok_or("ERR The stream has exhausted the last possible ID, unable to add more items")?;
    let id = match asked {
        NewId::Automatic => next.max(StreamId::new(now_ms, 0)),
        NewId::AutomaticSequence(time_ms) if time_ms == next.time_ms() => next,
        NewId::AutomaticSequence(time_ms) => StreamId::new(time_ms, 0),
        NewId::Given(id) => id,
    };
    if id <= last_id {
        return Err(TOO_SMALL);
    }
    Ok(id)
}

/// `XDEL key id [id ...]`
pub(super) fn xdel(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    existing!(context.lookup::<Stream>(args[1], out), out.integer(0));
    let (mut task, (mut ids, mut removed)) = context.task::<(Vec<StreamId>, i64)>();
    let parse = |id: &&[u8]| StreamId::parse(id, 0).map(|id| ids.push(id));
    or_reply!(out, task.try_each(&args[2..], steps::VISIT, parse));
    read_ids_ahead(context, &mut task, (args[1], ids.len()), |_, at| {
        Some(ids[at])
    });
    let remove = |stream: &mut Stream, part: Range<usize>| {
        removed += ids[part].iter().filter(|id| stream.remove(**id)).count() as i64;
        removed > 0
    };
    let (all, event) = (0..args.len() - 2, KeyEvent::Stream("xdel"));
    let updated = context.update_in_parts(&mut task, args[1], all, event, out, remove);
    if let (Ok(()), Some((_, removed))) = (updated, task.finish(context.work(), (ids, removed))) {
        out.integer(removed);
    }
}

/// `XTRIM key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`
pub(super) fn xtrim(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let options = or_reply!(
        out,
        Options::parse(&args[2..], false, repeats_redis(context))
    );
    if let Some(trim) = options.visiting_trim() {
        let stream = or_return!(context.lookup::<Stream>(args[1], out));
        let steps = stream.map_or(0, |it| it.len() as u64 * trim.1.steps_each(it));
        let (mut task, mut trimming) = context.task::<Trimming>();
        task.once(|| context.expect_steps(args[1], steps));
        trimming.run(context, &mut task, args[1], trim);
        if let Some(trimming) = task.finish(context.work(), trimming) {
            out.integer(trimming.count as i64);
        }
        return;
    }
    let count = match (context.lookup::<Stream>(args[1], out), options.trim) {
        (Ok(Some(stream)), Some(trim)) => trim.count(stream),
        (Ok(_), _) => 0,
        (Err(Replied), _) => return,
    };
    if count > 0 {
        let garbage = context.update(args[1], out, |stream: &mut Stream| {
            (stream.remove_first(count), Some(KeyEvent::Stream("xtrim")))
        });
        if let Ok(garbage) = garbage {
            context.discard(garbage);
        }
    }
    context.propagate(|it| changes::trim(it, args[1]));
    out.integer(count as i64);
}

/// `XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]`
pub(super) fn xsetid(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let asked = or_reply!(out, parse_counters(&args[2..]));
    let stream = existing!(
        context.lookup::<Stream>(args[1], out),
        out.error(errors::NO_SUCH_KEY)
    );
    // A followed Redis 7.0 accepts such an id.
    let is_checked = context.feature_level() >= REDIS_8_LEVEL && !repeats_redis(context);
    if is_checked && asked.last_id < stream.counters().last_deleted {
        return out
            .error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
    }
    if stream.last_entry_id().is_some_and(|id| id > asked.last_id) {
        return out
            .error("ERR The ID specified in XSETID is smaller than the target stream top item");
    }
    let length = stream.len() as u64;
    if asked.entries_added.is_some_and(|added| added < length) {
        return out.error(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        );
    }
    let before = stream.counters();
    let counters = Counters {
        last_id: asked.last_id,
        entries_added: asked.entries_added.unwrap_or(before.entries_added),
        last_deleted: asked.last_deleted.unwrap_or(before.last_deleted),
    };
    let updated = context.update(args[1], out, |stream: &mut Stream| {
        stream.set_counters(counters);
        ((), Some(KeyEvent::Stream("xsetid")))
    });
    context.propagate(|it| match counters.last_id < before.last_deleted {
        // Redis refuses such an id since version 7.2.
        true => it.value(args[1]),
        false => changes::counters(it, args[1]),
    });
    if updated.is_ok() {
        out.ok();
    }
}

/// The arguments of XSETID.
struct AskedCounters {
    last_id: StreamId,
    entries_added: Option<u64>,
    last_deleted: Option<StreamId>,
}

fn parse_counters(args: &[&[u8]]) -> Result<AskedCounters, &'static str> {
    let mut asked = AskedCounters {
        last_id: StreamId::parse(args[0], 0)?,
        entries_added: None,
        last_deleted: None,
    };
    for option in args[1..].chunks(2) {
        match option {
            [name, number] if name.eq_ignore_ascii_case(b"entriesadded") => {
                let added = parse_integer(number).ok_or(errors::NOT_AN_INTEGER)?;
                let added = u64::try_from(added);
                asked.entries_added =
                    Some(added.map_err(|_| "ERR entries_added must be positive")?);
            }
            [name, id] if name.eq_ignore_ascii_case(b"maxdeletedid") => {
                let id = StreamId::parse(id, 0)?;
                if id > asked.last_id {
                    return Err(
                        "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                    );
                }
                asked.last_deleted = (id != StreamId::MIN).then_some(id);
            }
            _ => return Err(errors::SYNTAX),
        }
    }
    Ok(asked)
}
