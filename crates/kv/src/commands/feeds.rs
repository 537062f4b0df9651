//! `QUORATE FEED`: creates, lists and deletes change feeds. Module `runtime::feeds` fills them.

use resp::Encoder;
use shards::feeds::Entry;

use crate::data::{Expiry, KeyEvent, Stream, Value, key_slot};
use crate::runtime::facts::AuditKind;
use crate::runtime::row::flag::{ADMIN, NOSCRIPT, SKIP_MONITOR, WRITE};
use crate::runtime::row::subcommand;
use crate::runtime::{Bound, CommandSpec, FEEDS_MAX, Feed, ShardRule, State, WriteContext, feeds};
use crate::syntax::{errors, or_reply, parse_integer};
use crate::system::{DATABASE_COUNT, FeedDefinition, SourceFeed, tables, tagged_stream};

/// Applies the encoded [`Entry`] in its last argument. No client can send it, because it has only a number.
pub static SHARD_FEED: CommandSpec = subcommand(797, "shard", "feed", 2)
    .flags(&[WRITE, ADMIN, NOSCRIPT, SKIP_MONITOR])
    .level(levels::MERGED_FEEDS)
    .bound(Bound::Exempt)
    .shards(ShardRule::Local)
    .writes(apply_entry);

const UNKNOWN: &str = "ERR unknown subcommand or wrong number of arguments. Try QUORATE FEED HELP.";

const MERGED_MEANWHILE: &str = "TRYAGAIN this feed has just begun to cover all shards, and was not changed; repeat the command";

const OF_ONE_SHARD: &str = "ERR this feed has a stream on each shard, so its key lacks the other shards' changes, \
    and nothing was changed; send the command to the direct ports, or delete the feed there and create it again";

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
    let state = context.state();
    or_reply!(out, check_database(state, args));
    match &args[3..] {
        [name, ..]
            if state.feeds.merged_feed(name).is_some() && state.feeds.find(name).is_none() =>
        {
            out.error(MERGED_MEANWHILE);
        }
        [name, options @ ..] if is("create") => create(context, name, options, out),
        [name] if is("delete") => out.integer(delete(context, name).into()),
        [] if is("list") => {
            // The name of a feed is a key of its database.
            let hidden = state.hidden_databases();
            let is_shown =
                |it: &&Feed| it.has_stream() && !hidden.contains(it.definition().database);
            let feeds = || state.feeds.all().iter().filter(is_shown);
            out.array(feeds().count());
            feeds().for_each(|feed| describe(state, feed, out));
        }
        [] if is("help") => {
            out.array(HELP.len());
            HELP.iter().for_each(|line| out.simple(line));
        }
        _ => out.error(UNKNOWN),
    }
}

/// A new feed copies data to its readers. LIST and HELP get no line in the audit log.
pub(super) fn audit_kind(args: &[&[u8]]) -> Option<AuditKind> {
    match args.get(2)? {
        verb if verb.eq_ignore_ascii_case(b"create") => Some(AuditKind::Copy),
        verb if verb.eq_ignore_ascii_case(b"delete") => Some(AuditKind::Definitions),
        _ => None,
    }
}

/// Creates or deletes a merged feed, on the first shard. The client's database follows the arguments.
pub(super) fn change_merged(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let [_, _, verb, name, options @ .., database] = args else {
        return out.error(UNKNOWN);
    };
    let database = parse_integer(database).and_then(|it| u8::try_from(it).ok());
    let database = database.filter(|it| *it < DATABASE_COUNT);
    let state = context.state();
    let old = state.feeds.merged_feed(name).map(|it| &it.definition);
    or_reply!(out, check_database(state, &args[..args.len() - 1]));
    let creates = verb.eq_ignore_ascii_case(b"create");
    match database {
        Some(database) if state.feeds.own().any(|it| it.name() == *name) => {
            match creates && repeat_own(context, database, name, options) {
                // The client's node makes this an OK, and awaits no merged stream.
                true => out.simple("KEPT"),
                false => out.error(OF_ONE_SHARD),
            }
        }
        Some(database) if creates => {
            let (mut definition, replaces) =
                or_reply!(out, FeedDefinition::parse(database, options));
            let is_repeated = limit_databases(state, old, &mut definition);
            match old {
                // It must change nothing, because a shard that is not upgraded yet would take no change.
                Some(_) if is_repeated => return out.ok(),
                Some(old) => or_reply!(out, check_replacement(old, &definition, replaces)),
                None => or_reply!(
                    out,
                    check_new(state, name, name, state.feeds.merged_feeds().len())
                ),
            }
            context.define_merged_feed(name, definition);
            out.ok();
        }
        Some(_) if verb.eq_ignore_ascii_case(b"delete") && options.is_empty() => {
            let exists = old.is_some();
            if exists {
                context.delete_merged_feed(name);
            }
            out.integer(exists.into());
        }
        _ => out.error(UNKNOWN),
    }
}

/// A name finds its feed from any database, so the user also needs the database of the stream.
fn check_database(state: &State, args: &[&[u8]]) -> Result<(), String> {
    let Some(name) = args.get(3) else {
        return Ok(());
    };
    let merged = state
        .feeds
        .merged_feed(name)
        .map(|it| it.definition.database);
    let database = merged.or_else(|| Some(state.feeds.find(name)?.definition().database));
    database.map_or(Ok(()), |it| state.check_also_in(it, args))
}

/// Runs a CREATE for a feed of this shard alone. Returns false unless it has that feed's options.
fn repeat_own(
    context: &mut WriteContext<'_>,
    database: u8,
    name: &[u8],
    options: &[&[u8]],
) -> bool {
    let state = context.state();
    let old = state.feeds.find(name).map(Feed::definition);
    let Ok((mut definition, _)) = FeedDefinition::parse(database, options) else {
        return false;
    };
    definition.is_tagged = old.is_some_and(|it| it.is_tagged);
    let is_repeated = state.feature_level() >= levels::FEED_CREATORS
        && limit_databases(state, old, &mut definition);
    if is_repeated && old != Some(&definition) {
        define(&mut context.in_database(database), name, &definition);
    }
    is_repeated
}

fn apply_entry(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    match Entry::decode(args[1]).filter(|_| !context.state().is_in_transaction()) {
        Some(entry) => context.apply_feed_entry(entry),
        None => return out.error(errors::SYNTAX),
    }
    out.ok();
}

fn create(context: &mut WriteContext<'_>, name: &[u8], options: &[&[u8]], out: &mut Encoder<'_>) {
    let parsed = FeedDefinition::parse(context.database_number(), options);
    let (mut definition, replaces) = or_reply!(out, parsed);
    let old = context.state().feeds.find(name);
    let (stream, is_tagged) = match old {
        Some(old) => (old.name().to_vec(), old.definition().is_tagged),
        None => or_reply!(out, new_stream(context.state(), definition.database, name)),
    };
    definition.is_tagged = is_tagged;
    let old = old.map(Feed::definition);
    let is_repeated = limit_databases(context.state(), old, &mut definition);
    match old {
        Some(old) if *old == definition => return out.ok(),
        Some(_) if is_repeated => {}
        Some(old) => or_reply!(out, check_replacement(old, &definition, replaces)),
        None => {
            let count = context.state().feeds.own().count();
            or_reply!(out, check_new(context.state(), name, &stream, count));
        }
    }
    define(context, &stream, &definition);
    out.ok();
}

/// Limits a definition to the databases that its caller can reach. Returns true if it has the options of `old`.
///
/// A feed never gains a database, because its creator may still read it. An equal CREATE takes none from the other
/// readers, unless the feed's creator is unknown.
fn limit_databases(state: &State, old: Option<&FeedDefinition>, new: &mut FeedDefinition) -> bool {
    new.databases = old.and_then(|it| it.databases);
    let is_repeated = old == Some(&*new);
    if state.feature_level() >= levels::FEED_CREATORS {
        // Every connection begins in database 0, and this one is in the stream's.
        let reaches = |it: &u8| [0, new.database].contains(it) || state.allows_select(*it);
        let shown = (0..DATABASE_COUNT)
            .filter(|it| new.shows(*it) && state.allows_feed_of(*it, new))
            .filter(reaches);
        let shown = shown.fold(0, |bits: u16, number| bits | (1 << number));
        if !is_repeated || (new.databases.is_none() && shown != u16::MAX) {
            new.databases = Some(shown);
        }
    }
    is_repeated
}

fn check_replacement(
    old: &FeedDefinition,
    new: &FeedDefinition,
    replaces: bool,
) -> Result<(), String> {
    if old.database != new.database {
        Err(format!(
            "ERR a feed of this name exists in database {}, and was not changed; \
             select that database, or choose another name",
            old.database
        ))
    } else if !replaces {
        Err("ERR this feed exists with other options, and was not changed; add REPLACE to change them".into())
    } else {
        Ok(())
    }
}

/// Creates the feeds that a range's source has and this shard lacks, so that they go on covering its keys.
pub(crate) fn adopt_feeds(context: &mut WriteContext<'_>, sources: &[SourceFeed]) {
    // A restored shard may remember feeds whose streams have left it.
    let (feeds, slots) = (&context.state().feeds, context.state().shards().slots());
    let streams = feeds.own().filter(|it| it.definition().database == 0);
    let gone = streams.filter(|it| !slots.contains(key_slot(it.name())));
    for stream in Vec::from_iter(gone.map(|it| it.name().to_vec())) {
        delete(context, &stream);
    }
    for source in sources {
        let (state, name) = (context.state(), source.name());
        let Some(home) = state
            .shards()
            .home()
            .filter(|_| state.feeds.find(name).is_none())
        else {
            continue;
        };
        // The stream of a removed shard may have come with the home slot. The feed then continues it.
        let stream = tagged_stream(name, home);
        let known = context.entry(&stream);
        let is_free = known.is_none_or(|it| it.value.is::<Stream>() && it.expire_at().is_none());
        if is_free && state.feeds.own().count() < FEEDS_MAX {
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
    feeds::reload(context.state_mut());
    if !context.exists(stream) {
        let (event, value) = (KeyEvent::Stream("feed-create"), Stream::default());
        context.set(event, stream, Value::from(value), Expiry::Clear);
    }
}

/// Checks a feed that would join `count` others of its kind.
fn check_new(state: &State, name: &[u8], stream: &[u8], count: usize) -> Result<(), String> {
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
    } else if count >= FEEDS_MAX {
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
    let Some(feed) = context.state().feeds.find(name) else {
        return false;
    };
    // The name is still reserved, so no other feed reports this removal.
    let (database, stream) = (feed.definition().database, feed.name().to_vec());
    context.in_database(database).remove(KeyEvent::DEL, &stream);
    context.delete(&tables::FEEDS, &stream[..]);
    feeds::reload(context.state_mut());
    true
}

fn describe(state: &State, feed: &Feed, out: &mut Encoder<'_>) {
    let (definition, empty) = (feed.definition(), Stream::default());
    let entry = state.database(definition.database).raw(feed.name());
    let stream = entry.and_then(|it| it.value.stream()).unwrap_or(&empty);
    let numbers = [
        ("maxlen", definition.length_max),
        ("maxage", definition.age_seconds_max),
        ("maxbytes", feeds::feed_bytes_max(state, definition)),
        ("values", definition.value_bytes_max),
        ("length", stream.len() as u64),
    ];
    let shown = Vec::from_iter((0..DATABASE_COUNT).filter(|it| definition.shows(*it)));
    let is_limited = shown.len() < usize::from(DATABASE_COUNT);
    out.map(5 + numbers.len() + usize::from(is_limited));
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
    if is_limited {
        out.bulk(b"only-dbs");
        out.array(shown.len());
        shown.iter().for_each(|it| out.integer((*it).into()));
    }
}
