//! The commands that choose the cluster's sources, and the commands of their links.

use resp::Encoder;
use shards::{SlotRange, SlotSet};

use super::{dump, functions};
use crate::data::{Key, KeyEvent, Position};
use crate::runtime::{DatabaseChange, ReadContext, State, WriteContext};
use crate::syntax::{errors, or_reply, parse_integer};
use crate::system::{DATABASE_COUNT, Link, Phase, Progress, Slots, Source, tables};
use crate::work::meter;

/// The settings with which links connect. CONFIG SET writes them into the log.
pub const LOGIN_SETTINGS: [&str; 3] = ["masterauth", "masteruser", "tls-replication"];

/// The most sources. Redis advises against clusters of more nodes.
const SOURCES_MAX: usize = 1_000;

/// The longest host name, user name or password.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// The most keys that one step deletes from the slots of a source.
const CLEARED_KEYS_MAX: usize = 2_000;

const INCOMPLETE: &str = "ERR the full copy is incomplete, so the cluster still follows; wait for it, \
    or keep the partial data with QUORATE FOLLOW ABORT";

/// A source as a client names it: its host, port and slots.
type Named = (String, u16, Slots);

/// `REPLICAOF <host port | NO ONE>`
pub(crate) fn replicaof(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let named = or_reply!(out, parse_replicaof(args));
    if named.is_empty() && context.state().is_loading() {
        return out.error(INCOMPLETE);
    }
    replace_sources(context, named);
    out.ok();
}

pub(super) fn parse_replicaof(args: &[&[u8]]) -> Result<Vec<Named>, &'static str> {
    match args[1].eq_ignore_ascii_case(b"no") && args[2].eq_ignore_ascii_case(b"one") {
        true => Ok(Vec::new()),
        false => Ok(vec![parse(args[1], args[2], Slots(SlotRange::ALL.into()))?]),
    }
}

/// `QUORATE FOLLOW <ABORT | host port slots [host port slots ...]>`
pub(crate) fn follow(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let named = or_reply!(out, parse_follow(args));
    replace_sources(context, named);
    out.ok();
}

pub(super) fn parse_follow(args: &[&[u8]]) -> Result<Vec<Named>, &'static str> {
    match &args[2..] {
        [word] if word.eq_ignore_ascii_case(b"abort") => Ok(Vec::new()),
        words => parse_masters(words),
    }
}

fn parse_masters(words: &[&[u8]]) -> Result<Vec<Named>, &'static str> {
    const SLOTS: &str =
        "ERR the sources must serve each slot from 0 to 16383 once; write slots as 0-99,200";
    let (triples, []) = words.as_chunks::<3>() else {
        return Err(errors::SYNTAX);
    };
    if triples.len() > SOURCES_MAX {
        return Err("ERR a cluster follows at most 1000 sources");
    }
    let (mut named, mut served) = (Vec::new(), Slots(SlotSet::default()));
    for [host, port, slots] in triples {
        let slots = Slots::parse(slots).ok_or(SLOTS)?;
        for range in slots.0.ranges() {
            served.add(*range).ok_or(SLOTS)?;
        }
        named.push(parse(host, port, slots)?);
    }
    served.is_all().then_some(named).ok_or(SLOTS)
}

fn parse(host: &[u8], port: &[u8], slots: Slots) -> Result<Named, &'static str> {
    let port = parse_integer(port).and_then(|port| u16::try_from(port).ok());
    let port = port
        .filter(|port| *port > 0)
        .ok_or("ERR Invalid master port")?;
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(byte);
    if !(1..=TEXT_BYTES_MAX).contains(&host.len()) || !host.iter().all(is_allowed) {
        return Err("ERR Invalid master host: give a host name or an IP address");
    }
    Ok((String::from_utf8_lossy(host).into_owned(), port, slots))
}

/// A new source inherits the position of the old one with the same slots. So a replica that has
/// replaced its master continues without a full copy. A working link is left alone.
fn replace_sources(context: &mut WriteContext<'_>, named: Vec<Named>) {
    let old = context.state().following.sources().to_vec();
    let first_phase = match context.state().following.has_copied() {
        true => Phase::Clearing,
        false => Phase::Waiting,
    };
    for index in named.len()..old.len() {
        context.delete(&tables::SOURCES, &(index as u64));
    }
    for (index, (host, port, slots)) in named.into_iter().enumerate() {
        let is_running = |it: &Source| {
            (&it.host, it.port, &it.slots) == (&host, port, &slots) && it.progress.link == Link::Up
        };
        if old.get(index).is_some_and(is_running) {
            continue;
        }
        let before = old.iter().find(|source| source.slots == slots);
        let progress = Progress {
            token: context.seed(index as u64),
            cluster: 0,
            phase: before.map_or(first_phase, |source| source.progress.phase),
            link: Link::Connecting,
        };
        let source = Source {
            host,
            port,
            slots,
            progress,
            changed_ms: context.now_ms(),
        };
        context.put(&tables::SOURCES, &(index as u64), &source);
    }
    context.state_mut().reload_sources();
}

/// Returns true if these names and values of a CONFIG SET are all [`LOGIN_SETTINGS`].
pub fn is_login(pairs: &[&[u8]]) -> bool {
    let is_known = |name: &[u8]| {
        let mut known = LOGIN_SETTINGS.iter();
        known.any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
    };
    matches!(pairs.as_chunks::<2>(), (pairs, []) if pairs.iter().all(|[name, _]| is_known(name)))
}

/// Executes a `QUORATE SET` of [`LOGIN_SETTINGS`]. Returns false for any other.
pub(super) fn set_login(
    context: &mut WriteContext<'_>,
    pairs: &[&[u8]],
    out: &mut Encoder<'_>,
) -> bool {
    if context.feature_level() < levels::FOLLOWING || !is_login(pairs) {
        return false;
    }
    let changes = match parse_login(pairs) {
        Ok(changes) => changes,
        Err(error) => {
            out.error(error);
            return true;
        }
    };
    for (name, value) in changes {
        match value {
            [] => _ = context.delete(&tables::SOURCE_LOGIN, name.as_bytes()),
            value => context.put(&tables::SOURCE_LOGIN, name.as_bytes(), value),
        }
    }
    out.ok();
    true
}

/// Returns the names and the stored values of [`LOGIN_SETTINGS`]. The error is the reply.
pub(super) fn parse_login<'a>(pairs: &[&'a [u8]]) -> Result<Vec<(String, &'a [u8])>, Vec<u8>> {
    let mut changes = Vec::new();
    for pair in pairs.as_chunks::<2>().0 {
        let name = String::from_utf8_lossy(pair[0]).to_ascii_lowercase();
        let value = match (name.as_str(), pair[1]) {
            ("tls-replication", word) if word.eq_ignore_ascii_case(b"yes") => Ok(&b"yes"[..]),
            ("tls-replication", word) if word.eq_ignore_ascii_case(b"no") => Ok(&b""[..]),
            ("tls-replication", _) => Err("argument must be 'yes' or 'no'"),
            (_, text) if text.len() > TEXT_BYTES_MAX => Err("argument has more than 1024 bytes"),
            (_, text) => Ok(text),
        };
        let value = value.map_err(|reason| super::settings::refusal(&name, reason))?;
        changes.push((name, value));
    }
    Ok(changes)
}

/// `QUORATE SOURCES`
pub(crate) fn list(context: &ReadContext<'_>, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let sources = context.state().following.sources();
    out.array(sources.len());
    for source in sources {
        let Progress { phase, link, .. } = &source.progress;
        let id = phase.position().map(|position| position.replication_id);
        let (keys, bytes) = match *phase {
            Phase::Copying { keys, bytes } => (keys, bytes),
            _ => (0, 0),
        };
        let (address, slots) = (source.address(), source.slots.text());
        let texts = [
            ("address", address.as_bytes()),
            ("slots", slots.as_bytes()),
            ("phase", phase.name().as_bytes()),
            ("link", link.name().as_bytes()),
            ("error", link.reason().as_bytes()),
            ("replication-id", id.as_ref().map_or(&[], |id| &id[..])),
        ];
        let numbers = [
            ("offset", phase.offset()),
            ("copied-keys", keys.cast_signed()),
            ("copied-bytes", bytes.cast_signed()),
        ];
        out.map(texts.len() + numbers.len());
        for (name, text) in texts {
            out.bulk(name.as_bytes());
            out.bulk(text);
        }
        for (name, number) in numbers {
            out.bulk(name.as_bytes());
            out.integer(number);
        }
    }
}

/// Returns the arguments of a [`STEP`](crate::following::STEP) that begins a transaction, or of a
/// [`REPORT`](crate::following::REPORT). Both replace the progress of the source at `index`, if its token is `expected`.
pub fn advance_args(index: usize, expected: u64, next: &Progress) -> [Vec<u8>; 5] {
    let [index, expected] = [index as u64, expected].map(|number| number.to_string().into());
    [vec![], b"ADVANCE".into(), index, expected, next.encode()]
}

/// Returns the arguments of a [`STEP`](crate::following::STEP) that names the version of the
/// source's JSON module. Returns `None` if a cluster of this feature level cannot use it.
pub fn json_version_args(version: u32, level: u32) -> Option<[Vec<u8>; 3]> {
    (level >= levels::JSON_PATH_RULES).then(|| [vec![], b"JSON".into(), version.to_string().into()])
}

/// Executes a [`REPORT`](crate::following::REPORT).
pub(crate) fn report(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_advanced = advance(context, args).is_some();
    context.state_mut().reload_sources();
    out.integer(is_advanced.into());
}

/// Executes a [`STEP`](crate::following::STEP).
pub(crate) fn step(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let open = context
        .state()
        .following
        .open_step()
        .map(|step| step.source);
    match (open, args) {
        (Some(index), [_, b"CLEAR", _]) => clear(context, index),
        (Some(_), [_, b"EXTEND", key, payload]) => return dump::extend(context, key, payload, out),
        (Some(_), [_, b"JSON", digits]) if context.feature_level() >= levels::JSON_PATH_RULES => {
            let version = parse_integer(digits).and_then(|it| it.try_into().ok());
            context
                .state_mut()
                .following
                .set_source_json_version(version);
        }
        (Some(_), _) => return out.error(errors::SYNTAX),
        (None, _) if !context.state().is_in_transaction() => return out.error(errors::SYNTAX),
        (None, _) => match advance(context, args) {
            Some((index, token)) => context.state_mut().begin_step(index, token),
            None => context.state().fail("ERR the step is outdated".to_owned()),
        },
    }
    out.ok();
}

/// Executes [`advance_args`]. Returns the index and the new token, or `None` if the token has changed.
fn advance(context: &mut WriteContext<'_>, args: &[&[u8]]) -> Option<(usize, u64)> {
    let [_, b"ADVANCE", index, expected, progress] = args else {
        return None;
    };
    let number = |digits| std::str::from_utf8(digits).ok()?.parse::<u64>().ok();
    let index = number(index)?;
    let mut source = tables::SOURCES.get(context.state().system(), &index)?;
    if source.progress.token != number(expected)? {
        return None;
    }
    source.progress = Progress::decode(progress)?;
    source.changed_ms = context.now_ms();
    context.put(&tables::SOURCES, &index, &source);
    Some((index as usize, source.progress.token))
}

/// Deletes old keys of a source. Once none is left, the source is ready for its copy.
fn clear(context: &mut WriteContext<'_>, index: usize) {
    let stored = tables::SOURCES.get(context.state().system(), &(index as u64));
    let Some(mut source) = stored else { return };
    let mut others = context.state().following.sources().iter().enumerate();
    let is_first = others.all(|(other, it)| {
        other == index || matches!(it.progress.phase, Phase::Waiting | Phase::Clearing)
    });
    if is_first {
        context.state_mut().flush(0..DATABASE_COUNT);
        context.notify_databases(DatabaseChange::FlushedAll);
        functions::forget_all(context);
        context.drop_indexes(|_| true);
    } else {
        // The layout of the keyspace differs between replicas, so the search is not charged.
        let keys = meter::free(|| first_keys(context.state(), &source.slots));
        for (database, key) in &keys {
            context.in_database(*database).remove(KeyEvent::DEL, key);
        }
        if !keys.is_empty() {
            return;
        }
    }
    source.progress.phase = Phase::Copying { keys: 0, bytes: 0 };
    context.put(&tables::SOURCES, &(index as u64), &source);
}

/// Returns up to [`CLEARED_KEYS_MAX`] keys of these slots, with their databases.
fn first_keys(state: &State, slots: &Slots) -> Vec<(u8, Key)> {
    let mut found = Vec::new();
    for (number, database) in (0..).zip(state.numbered()) {
        let keys = database.keys();
        for range in slots.0.ranges().iter().filter(|_| keys.key_count() > 0) {
            let first = Position::of_slot(range.first()).expect("a slot of a source");
            let end = Position::of_slot(range.last() + 1);
            let entries = keys.entries_from(first);
            let entries = entries.take_while(|(position, _)| end.is_none_or(|end| *position < end));
            let entries = entries.filter(|(_, entry)| !state.feeds.is_stream(number, entry.key));
            let entries = entries.take(CLEARED_KEYS_MAX - found.len());
            found.extend(entries.map(|(_, entry)| (number, Key::new(entry.key))));
        }
    }
    found
}
