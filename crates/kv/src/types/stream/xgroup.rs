//! XGROUP: consumer groups and their consumers.

use resp::Encoder;

use super::changes;
use crate::data::values::stream::{Consumer, Group, REDIS_8_LEVEL, StreamId};
use crate::data::{KeyEvent, Stream};
use crate::runtime::{Replied, WriteContext, feeds};
use crate::syntax::{errors, or_reply, or_return, parse_integer};
use crate::work::steps;

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.";

/// The reply if a group is not there.
pub(super) fn no_group(key: &[u8], group: &[u8]) -> Vec<u8> {
    let parts: [&[u8]; 5] = [
        b"NOGROUP No such consumer group '",
        group,
        b"' for key name '",
        key,
        b"'",
    ];
    parts.concat()
}

/// The reply to a subcommand with arguments that do not parse.
pub(super) fn syntax_error(args: &[&[u8]]) -> Vec<u8> {
    let parts: [&[u8]; 5] = [
        b"ERR unknown subcommand or wrong number of arguments for '",
        &args[1][..args[1].len().min(128)],
        b"'. Try ",
        &args[0].to_ascii_uppercase(),
        b" HELP.",
    ];
    parts.concat()
}

/// The options of XGROUP CREATE and SETID.
#[derive(Default)]
struct Options {
    makes_stream: bool,
    entries_read: Option<u64>,
}

impl Options {
    fn parse(args: &[&[u8]], is_create: bool) -> Result<Options, Vec<u8>> {
        let mut options = Options::default();
        let mut rest = args.get(5..).unwrap_or_default().iter();
        while let Some(option) = rest.next() {
            if is_create && option.eq_ignore_ascii_case(b"mkstream") {
                options.makes_stream = true;
                continue;
            }
            let count = rest
                .next()
                .filter(|_| option.eq_ignore_ascii_case(b"entriesread"));
            let count = count.ok_or_else(|| syntax_error(args))?;
            let count = parse_integer(count).ok_or(errors::NOT_AN_INTEGER)?;
            if count < -1 {
                return Err(b"ERR value for ENTRIESREAD must be positive or -1".into());
            }
            options.entries_read = u64::try_from(count).ok();
        }
        Ok(options)
    }

    /// Returns ENTRIESREAD. From feature level 5 on, it is at most the number of added entries.
    fn entries_read(&self, stream: &Stream, feature_level: u32) -> Option<u64> {
        self.entries_read.map(|count| match feature_level {
            ..REDIS_8_LEVEL => count,
            _ => count.min(stream.counters().entries_added),
        })
    }

    /// Sends the request to replicas, and corrects a rewound id, or a count that Redis 7.0 would not limit.
    fn propagate(
        &self,
        context: &mut WriteContext<'_>,
        args: &[&[u8]],
        stored: Option<u64>,
        is_rewound: bool,
    ) {
        context.propagate(|it| {
            it.command(args);
            if is_rewound || stored != self.entries_read {
                changes::group_position(it, args[2], args[3]);
            }
        });
    }
}

/// `XGROUP CREATE key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]`
pub(super) fn create(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, name) = (args[2], args[3]);
    let options = or_reply!(out, Options::parse(args, true));
    let stream = match context.lookup::<Stream>(key, out) {
        Ok(None) if !options.makes_stream => return out.error(NO_KEY),
        Ok(stream) => stream,
        Err(Replied) => return,
    };
    if args.len() > 8 {
        return out.error(syntax_error(args));
    }
    let last_id = match args[4] {
        b"$" => Ok(stream.map_or(StreamId::MIN, |stream| stream.counters().last_id)),
        id => StreamId::parse(id, 0),
    };
    let last_id = or_reply!(out, last_id);
    let rewound = stream.and_then(|it| rewound(context, key, it, last_id));
    let last_id = rewound.unwrap_or(last_id);
    if stream.is_some_and(|stream| stream.groups().get(name).is_some()) {
        return out.error("BUSYGROUP Consumer Group name already exists");
    }
    let level = context.feature_level();
    let created = context.update(key, out, |stream: &mut Stream| {
        let entries_read = options.entries_read(stream, level);
        let groups = stream.groups_mut();
        let group = Group {
            number: groups.new_number(),
            last_id,
            entries_read,
        };
        groups.set(name, group);
        (entries_read, Some(KeyEvent::Stream("xgroup-create")))
    });
    if let Ok(entries_read) = created {
        options.propagate(context, args, entries_read, rewound.is_some());
        out.ok();
    }
}

/// See [`feeds::rewound`].
fn rewound(
    context: &WriteContext<'_>,
    key: &[u8],
    stream: &Stream,
    id: StreamId,
) -> Option<StreamId> {
    let place = (context.database_number(), key);
    (context.feature_level() >= levels::FEED_FORKS)
        .then(|| feeds::rewound(context.state(), place, stream, id))?
}

/// Looks up a stream's group. Replies with an error if either is missing.
fn find<'c>(
    context: &'c WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) -> Result<(&'c Stream, Group), Replied> {
    let (key, name) = (args[2], args[3]);
    let Some(stream) = context.lookup::<Stream>(key, out)? else {
        out.error(NO_KEY);
        return Err(Replied);
    };
    let Some(group) = stream.groups().get(name) else {
        out.error(no_group(key, name));
        return Err(Replied);
    };
    Ok((stream, group))
}

/// `XGROUP SETID key group <id | $> [ENTRIESREAD entries-read]`
pub(super) fn setid(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let options = or_reply!(out, Options::parse(args, false));
    let (stream, group) = or_return!(find(context, args, out));
    if args.len() > 7 {
        return out.error(syntax_error(args));
    }
    let last_id = match args[4] {
        b"$" => Ok(stream.counters().last_id),
        id => StreamId::parse_or_end(id, 0),
    };
    let last_id = or_reply!(out, last_id);
    let rewound = rewound(context, args[2], stream, last_id);
    let last_id = rewound.unwrap_or(last_id);
    let entries_read = options.entries_read(stream, context.feature_level());
    let updated = context.update(args[2], out, |stream: &mut Stream| {
        let group = Group {
            last_id,
            entries_read,
            ..group
        };
        stream.groups_mut().set(args[3], group);
        ((), Some(KeyEvent::Stream("xgroup-setid")))
    });
    if updated.is_ok() {
        options.propagate(context, args, entries_read, rewound.is_some());
        out.ok();
    }
}

/// `XGROUP DESTROY key group`
pub(super) fn destroy(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_there = match context.lookup::<Stream>(args[2], out) {
        Ok(Some(stream)) => stream.groups().get(args[3]).is_some(),
        Ok(None) => return out.error(NO_KEY),
        Err(Replied) => return,
    };
    if is_there {
        let garbage = context.update(args[2], out, |stream: &mut Stream| {
            let garbage = stream.groups_mut().remove(args[3]);
            (garbage, Some(KeyEvent::Stream("xgroup-destroy")))
        });
        if let Ok(garbage) = garbage {
            context.discard(garbage);
        }
    }
    out.integer(is_there.into());
}

/// `XGROUP CREATECONSUMER key group consumer`
pub(super) fn create_consumer(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let (stream, group) = or_return!(find(context, args, out));
    let is_new = stream.groups().consumer(group.number, args[4]).is_none();
    if is_new {
        let seen_ms = context.now_ms();
        let created = context.update(args[2], out, |stream: &mut Stream| {
            let groups = stream.groups_mut();
            let consumer = Consumer {
                number: groups.new_number(),
                seen_ms,
                active_ms: None,
            };
            groups.set_consumer(group.number, args[4], consumer);
            ((), Some(CONSUMER_CREATED))
        });
        debug_assert!(created.is_ok(), "the key was a stream");
    }
    out.integer(is_new.into());
}

/// The event of a new consumer.
pub(super) const CONSUMER_CREATED: KeyEvent = KeyEvent::Stream("xgroup-createconsumer");

/// `XGROUP DELCONSUMER key group consumer`
pub(super) fn delete_consumer(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let (stream, Group { number: group, .. }) = or_return!(find(context, args, out));
    let groups = stream.groups();
    let Some(consumer) = groups.consumer(group, args[4]) else {
        return out.integer(0);
    };
    let (mut task, mut count) = context.task::<usize>();
    task.once(|| {
        count = groups
            .owned_places(group, consumer.number, StreamId::MIN)
            .len()
    });
    task.repeat(0..count, steps::CHANGE, |part| {
        context.expect_steps(args[2], count as u64 * steps::CHANGE);
        context.try_update(args[2], |stream: &mut Stream| {
            stream
                .groups_mut()
                .remove_owned(group, consumer.number, part.len());
            ((), Some(KeyEvent::Hidden))
        });
    });
    if task.finish(context.work(), count).is_some() {
        context.try_update(args[2], |stream: &mut Stream| {
            stream
                .groups_mut()
                .remove_consumer(group, consumer.number, args[4]);
            ((), Some(KeyEvent::Stream("xgroup-delconsumer")))
        });
        out.integer(count as i64);
    }
}
