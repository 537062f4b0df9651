//! Keys of any type: DEL, EXISTS, RENAME, COPY and the like.

use resp::Encoder;

use crate::data::{EntryRef, Expiry, KeyEvent, Random, Value};
use crate::runtime::{Propagation, ReadContext, WriteContext, gate};
use crate::syntax::{errors, or_reply, parse_integer};
use crate::system::DATABASE_COUNT;
use crate::work::steps;

/// `DEL key [key ...]`
pub(crate) fn del(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (mut task, mut removed) = context.task::<i64>();
    gate::read_removed_ahead(
        &mut task,
        context.state(),
        context.database_number(),
        &args[1..],
    );
    task.repeat(1..args.len(), steps::CHANGE, |part| {
        for key in &args[part] {
            removed += i64::from(context.remove(KeyEvent::DEL, key));
        }
    });
    if let Some(removed) = task.finish(context.work(), removed) {
        out.integer(removed);
    }
}

/// `UNLINK key [key ...]`: the same as DEL, which also frees large values gradually.
pub(crate) fn unlink(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    del(context, args, out);
}

/// `EXISTS key [key ...]`: a key that is named twice counts twice.
pub(crate) fn exists(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    count_keys(context, args, out, |_| {});
}

/// `TOUCH key [key ...]`: counts as EXISTS does, and uses the keys, also under CLIENT NO-TOUCH.
pub(crate) fn touch(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    count_keys(context, args, out, |key| context.touch(key));
}

/// Replies with the number of keys that exist, and calls `found` for each.
fn count_keys(
    context: &ReadContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
    found: impl Fn(&[u8]),
) {
    let (mut task, mut present) = context.task::<i64>();
    task.repeat(1..args.len(), steps::LOOKUP, |part| {
        for key in &args[part] {
            present += i64::from(context.peek(key).inspect(|_| found(key)).is_some());
        }
    });
    if let Some(present) = task.finish(context.work(), present) {
        out.integer(present);
    }
}

/// `TYPE key`
pub(crate) fn type_(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    out.simple(
        context
            .peek(args[1])
            .map_or("none", |entry| entry.value.type_name()),
    );
}

/// `RENAME key newkey`
pub(crate) fn rename(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (source, destination) = (args[1], args[2]);
    if !context.exists(source) {
        return out.error(errors::NO_SUCH_KEY);
    }
    if source != destination {
        move_key(context, source, destination);
    }
    out.ok();
}

/// `RENAMENX key newkey`
pub(crate) fn renamenx(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (source, destination) = (args[1], args[2]);
    if !context.exists(source) {
        return out.error(errors::NO_SUCH_KEY);
    }
    if context.exists(destination) {
        return out.integer(0);
    }
    move_key(context, source, destination);
    out.integer(1);
}

/// `COPY source destination [DB destination-db] [REPLACE]`
pub(crate) fn copy(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (source, destination) = (args[1], args[2]);
    let mut database = context.database_number();
    let mut replace = false;
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"replace") {
            replace = true;
        } else if option.eq_ignore_ascii_case(b"db") && options.len() > 0 {
            let number = options.next().copied().unwrap_or_default();
            database = or_reply!(out, database_number(number));
        } else {
            return out.error(errors::SYNTAX);
        }
    }
    if database == context.database_number() && source == destination {
        return out.error(errors::SAME_OBJECT);
    }
    let Some(entry) = context.entry(source) else {
        return out.integer(0);
    };
    let (value, expiry) = (entry.value.unpack().copy(), expiry_of(entry));
    if matches!(value, Value::Bloom(_)) {
        // RedisBloom refuses COPY, so a replica gets the value.
        context.state_mut().begin_changes(Propagation::Results);
    }
    let mut target = context.in_database(database);
    if !replace && target.exists(destination) {
        return out.integer(0);
    }
    target.set(KeyEvent::Generic("copy_to"), destination, value, expiry);
    out.integer(1);
}

/// `MOVE key db`
pub(crate) fn move_(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let key = args[1];
    let database = or_reply!(out, database_number(args[2]));
    if database == context.database_number() {
        return out.error(errors::SAME_OBJECT);
    }
    if !context.exists(key) || context.in_database(database).exists(key) {
        return out.integer(0);
    }
    if let Some(entry) = context.take(KeyEvent::Generic("move_from"), key) {
        let expiry = expiry_of(entry.as_entry_ref());
        let event = KeyEvent::Generic("move_to");
        let mut target = context.in_database(database);
        target.set(event, key, entry.value, expiry);
    }
    out.integer(1);
}

/// `RANDOMKEY`: picks a key by the read's seed. After too many expired picks, it takes the first
/// live key.
pub(crate) fn randomkey(context: &ReadContext<'_>, _args: &[&[u8]], out: &mut Encoder<'_>) {
    const ATTEMPTS_MAX: u32 = 100;
    let keys = context.database().keys();
    let mut numbers = Random(context.seed());
    let mut random = || numbers.next_u64();
    let mut chosen = None;
    for _ in 0..ATTEMPTS_MAX {
        let Some(entry) = keys.random_entry(&mut random) else {
            return out.null();
        };
        if context.shows(entry) {
            chosen = Some(entry);
            break;
        }
    }
    let entry = chosen.or_else(|| keys.entries().find(|entry| context.shows(*entry)));
    out.bulk_or_null(entry.map(|entry| entry.key));
}

/// Reads the number of a database, with the errors that MOVE and COPY give.
fn database_number(text: &[u8]) -> Result<u8, &'static str> {
    let number = parse_integer(text).ok_or(errors::NOT_AN_INTEGER)?;
    let number = i32::try_from(number).map_err(|_| errors::NOT_AN_INT)?;
    let in_range = u8::try_from(number)
        .ok()
        .filter(|number| *number < DATABASE_COUNT);
    in_range.ok_or(errors::DATABASE_OUT_OF_RANGE)
}

/// Returns the expiry for a copy of this entry.
fn expiry_of(entry: EntryRef<'_>) -> Expiry {
    entry.expire_at().map_or(Expiry::Clear, Expiry::At)
}

/// Moves a key's value and expiry to `destination`.
fn move_key(context: &mut WriteContext<'_>, source: &[u8], destination: &[u8]) {
    if let Some(entry) = context.take(KeyEvent::Generic("rename_from"), source) {
        let expiry = expiry_of(entry.as_entry_ref());
        context.set(
            KeyEvent::Generic("rename_to"),
            destination,
            entry.value,
            expiry,
        );
    }
}
