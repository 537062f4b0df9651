//! `QUORATE FEED`: creates, lists and deletes change feeds. Module `runtime::feeds` fills them.

use resp::Encoder;

use crate::data::{Expiry, KeyEvent, Stream, Value, Variant as _, key_slot};
use crate::runtime::{FEEDS_MAX, Feed, State, WriteContext};
use crate::syntax::or_reply;
use crate::system::{FeedDefinition, SourceFeed, tables, tagged_stream};

/// The longest name of a feed. Every write is compared with the names.
const NAME_BYTES_MAX: usize = 1 << 10;

const HELP: &[&str] = &[
    "QUORATE FEED <subcommand> [<arg> ...]. Subcommands are:",
    "CREATE <stream> [<option> ...]",
    "    Makes a stream that gets an entry for each change of a key. Options are:",
    "    * MATCH <pattern>: only keys that match. May be repeated.",
    "    * EVENTS <letters>: only these classes of notify-keyspace-events, out of Ag$lshzxetd.",
    "    * MAXLEN <entries>, MAXAGE <seconds>, MAXBYTES <size>: bounds. The default is 64mb.",
    "    * VALUES <size>: adds each new value of up to this size, at most 1mb.",
    "    * REPLACE: changes the options of an existing feed, and keeps its entries.",
    "DELETE <stream>",
    "    Ends a feed, and deletes its stream.",
    "LIST",
    "    Lists the feeds with their options.",
    "HELP",
    "    Prints this help.",
];

/// `QUORATE FEED <CREATE stream [option ...] | DELETE stream | LIST | HELP>`
pub(crate) fn feed(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    // Staged changes name their feeds by place, so the feeds change only between units.
    if context.state().is_in_transaction() {
        return out.error("ERR Command not allowed inside a transaction");
    }
    let is = |name: &str| args[2].eq_ignore_ascii_case(name.as_bytes());
    match &args[3..] {
        [name, options @ ..] if is("create") => create(context, name, options, out),
        [name] if is("delete") => out.integer(delete(context, name).into()),
        [] if is("list") => {
            let feeds = context.state().feeds().all();
            out.array(feeds.len());
            for feed in feeds {
                describe(context.state(), feed, out);
            }
        }
        [] if is("help") => {
            out.array(HELP.len());
            HELP.iter().for_each(|line| out.simple(line));
        }
        _ => {
            out.error("ERR unknown subcommand or wrong number of arguments. Try QUORATE FEED HELP.")
        }
    }
}

fn create(context: &mut WriteContext<'_>, name: &[u8], options: &[&[u8]], out: &mut Encoder<'_>) {
    let parsed = FeedDefinition::parse(context.database_number(), options);
    let (mut definition, replaces) = or_reply!(out, parsed);
    let old = context.state().feeds().find(name);
    let (stream, is_tagged) = match old {
        Some(old) => (old.name().to_vec(), old.definition().is_tagged),
        None => or_reply!(out, new_stream(context.state(), definition.database, name)),
    };
    definition.is_tagged = is_tagged;
    match old.map(Feed::definition) {
        Some(old) if *old == definition => return out.ok(),
        Some(old) if old.database != definition.database => {
            return out.error(format!(
                "ERR a feed of this name exists in database {}, and was not changed; \
                 select that database, or choose another name",
                old.database
            ));
        }
        Some(_) if !replaces => {
            return out.error(
                "ERR this feed exists with other options, and was not changed; add REPLACE to change them",
            );
        }
        Some(_) => {}
        None => or_reply!(out, check_new(context.state(), name, &stream)),
    }
    define(context, &stream, &definition);
    out.ok();
}

/// Creates the feeds that a range's source has and this shard lacks, so that they go on covering its keys.
pub(crate) fn adopt_feeds(context: &mut WriteContext<'_>, sources: &[SourceFeed]) {
    // A restored shard may remember feeds whose streams have left it.
    let (feeds, slots) = (context.state().feeds(), context.state().shards().slots());
    let streams = feeds
        .all()
        .iter()
        .filter(|it| it.definition().database == 0);
    let gone = streams.filter(|it| !slots.contains(key_slot(it.name())));
    for stream in Vec::from_iter(gone.map(|it| it.name().to_vec())) {
        delete(context, &stream);
    }
    for source in sources {
        let (state, name) = (context.state(), source.name());
        let Some(home) = state
            .shards()
            .home()
            .filter(|_| state.feeds().find(name).is_none())
        else {
            continue;
        };
        // The stream of a removed shard may have come with the home slot. The feed then continues it.
        let stream = tagged_stream(name, home);
        let known = context.entry(&stream);
        let is_free =
            known.is_none_or(|it| Stream::of(&it.value).is_some() && it.expire_at().is_none());
        if is_free && state.feeds().all().len() < FEEDS_MAX {
            let mut definition = source.definition.clone();
            (definition.database, definition.is_tagged) = (0, true);
            define(context, &stream, &definition);
        } else {
            tracing::warn!(
                "this shard lacks the feed '{}', because it has {FEEDS_MAX} feeds or the key '{}' is taken",
                name.escape_ascii(),
                stream.escape_ascii()
            );
        }
    }
}

/// Returns the key of a new feed's stream, and true if it has a tag. A shard's home slot never moves away.
fn new_stream(state: &State, database: u8, name: &[u8]) -> Result<(Vec<u8>, bool), &'static str> {
    match state.shards().home() {
        _ if database != 0 || !state.shards().is_sharded() => Ok((name.to_vec(), false)),
        Some(home) => Ok((tagged_stream(name, home), true)),
        None => Err("ERR this shard has no slot, so no feed was created; \
             it gets the feeds of the other shards with their slots"),
    }
}

fn define(context: &mut WriteContext<'_>, stream: &[u8], definition: &FeedDefinition) {
    context.put(&tables::FEEDS, stream, definition);
    context.state_mut().reload_feeds();
    if !context.exists(stream) {
        let (event, value) = (KeyEvent::Stream("feed-create"), Stream::default());
        context.set(event, stream, Value::from(value), Expiry::Clear);
    }
}

fn check_new(state: &State, name: &[u8], stream: &[u8]) -> Result<(), String> {
    let mut databases = state.numbered().iter();
    if let Some(number) = databases.position(|database| database.raw(stream).is_some()) {
        Err(format!(
            "BUSYKEY a key of this name exists in database {number}, so no feed was created; \
             delete the key, or choose another name"
        ))
    } else if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        Err(format!(
            "ERR the name of a feed has 1 to {NAME_BYTES_MAX} bytes; no feed was created"
        ))
    } else if state.feeds().all().len() == FEEDS_MAX {
        Err(format!(
            "ERR a cluster has at most {FEEDS_MAX} feeds, so none was created; \
             delete one, or share one between readers"
        ))
    } else if state.is_rationed() {
        Err(state.memory_error().into())
    } else {
        Ok(())
    }
}

/// Returns true if the feed existed.
fn delete(context: &mut WriteContext<'_>, name: &[u8]) -> bool {
    let Some(feed) = context.state().feeds().find(name) else {
        return false;
    };
    // The name is still reserved, so no other feed reports this removal.
    let (database, stream) = (feed.definition().database, feed.name().to_vec());
    context.in_database(database).remove(KeyEvent::DEL, &stream);
    context.delete(&tables::FEEDS, &stream[..]);
    context.state_mut().reload_feeds();
    true
}

fn describe(state: &State, feed: &Feed, out: &mut Encoder<'_>) {
    let (definition, empty) = (feed.definition(), Stream::default());
    let entry = state.database(definition.database).raw(feed.name());
    let stream = entry.and_then(|it| Stream::of(&it.value)).unwrap_or(&empty);
    let numbers = [
        ("maxlen", definition.length_max),
        ("maxage", definition.age_seconds_max),
        ("maxbytes", state.feed_bytes_max(definition)),
        ("values", definition.value_bytes_max),
        ("length", stream.len() as u64),
    ];
    out.map(5 + numbers.len());
    out.bulk(b"name");
    out.bulk(feed.name());
    out.bulk(b"db");
    out.integer(definition.database.into());
    out.bulk(b"match");
    out.array(definition.patterns().count());
    definition.patterns().for_each(|pattern| out.bulk(pattern));
    out.bulk(b"events");
    out.bulk(definition.event_letters().as_bytes());
    for (name, number) in numbers {
        out.bulk(name.as_bytes());
        out.integer(number.cast_signed());
    }
    out.bulk(b"last-id");
    stream.counters().last_id.reply(out);
}
