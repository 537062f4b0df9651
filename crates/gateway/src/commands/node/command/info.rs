//! COMMAND INFO: the data that clients need for routing.

use kv::{BeginSearch, CommandSpec, FindKeys, KeySpec};
use resp::Encoder;

use crate::commands::COMMANDS;
use crate::commands::reply::{integer_field, text_field};

/// `COMMAND` and `COMMAND INFO` without names.
pub(super) fn reply_all(out: &mut Encoder<'_>) {
    out.array(COMMANDS.all().len());
    for spec in COMMANDS.all() {
        reply_one(spec, out);
    }
}

/// `COMMAND INFO [command-name ...]`: null for a name that does not exist.
pub(super) fn reply(names: &[&[u8]], out: &mut Encoder<'_>) {
    if names.is_empty() {
        return reply_all(out);
    }
    out.array(names.len());
    for spec in find(names) {
        match spec {
            Some(spec) => reply_one(spec, out),
            None => out.null(),
        }
    }
}

/// Writes a command's ten fields. Clients older than Redis 7.0 read only the first six or seven.
fn reply_one(spec: &CommandSpec, out: &mut Encoder<'_>) {
    out.array(10);
    out.bulk(spec.full_name().as_bytes());
    out.integer(i64::from(spec.arity));
    reply_names(spec.flags.redis_names(), out);
    out.integer(i64::from(spec.first_key));
    out.integer(i64::from(spec.last_key));
    out.integer(i64::from(spec.key_step));
    reply_names(spec.acl.redis_names().map(|name| format!("@{name}")), out);
    out.set(spec.tips.len());
    for tip in spec.tips {
        out.bulk(tip.as_bytes());
    }
    out.set(spec.key_specs.len());
    for key_spec in spec.key_specs {
        reply_key_spec(key_spec, out);
    }
    // Redis replies an empty set, but subcommands as an array.
    if spec.subcommands.is_empty() {
        return out.set(0);
    }
    out.array(spec.subcommands.len());
    for subcommand in spec.subcommands {
        reply_one(subcommand, out);
    }
}

fn reply_key_spec(key_spec: &KeySpec, out: &mut Encoder<'_>) {
    out.map(3 + usize::from(key_spec.notes.is_some()));
    if let Some(notes) = key_spec.notes {
        text_field(out, "notes", notes);
    }
    out.bulk(b"flags");
    reply_names(key_spec.flags.redis_names(), out);
    out.bulk(b"begin_search");
    match key_spec.begin {
        BeginSearch::Index(index) => {
            reply_search("index", 1, out);
            integer_field(out, "index", index);
        }
        BeginSearch::Keyword {
            keyword,
            start_from,
        } => {
            reply_search("keyword", 2, out);
            text_field(out, "keyword", keyword);
            integer_field(out, "startfrom", start_from);
        }
        BeginSearch::Unknown => reply_search("unknown", 0, out),
    }
    out.bulk(b"find_keys");
    match key_spec.find {
        _ if key_spec.begin == BeginSearch::Unknown => reply_search("unknown", 0, out),
        FindKeys::Range { last_key, key_step } => {
            reply_search("range", 3, out);
            integer_field(out, "lastkey", last_key);
            integer_field(out, "keystep", key_step);
            integer_field(out, "limit", 0);
        }
        FindKeys::Half => {
            reply_search("range", 3, out);
            integer_field(out, "lastkey", -1);
            integer_field(out, "keystep", 1);
            integer_field(out, "limit", 2);
        }
        FindKeys::Count {
            count_at,
            first_key,
            key_step,
        } => {
            reply_search("keynum", 3, out);
            integer_field(out, "keynumidx", count_at);
            integer_field(out, "firstkey", first_key);
            integer_field(out, "keystep", key_step);
        }
    }
}

/// Begins the description of a search; `field_count` fields follow.
fn reply_search(kind: &str, field_count: usize, out: &mut Encoder<'_>) {
    out.map(2);
    text_field(out, "type", kind);
    out.bulk(b"spec");
    out.map(field_count);
}

/// Writes flag names as a set of simple strings.
pub(super) fn reply_names(names: impl Iterator<Item = impl AsRef<str>>, out: &mut Encoder<'_>) {
    let names: Vec<_> = names.collect();
    out.set(names.len());
    for name in &names {
        out.simple(name.as_ref());
    }
}

/// The commands and subcommands of these full names, `None` for those that do not exist.
pub(super) fn find<'a>(
    names: &'a [&'a [u8]],
) -> impl Iterator<Item = Option<&'static CommandSpec>> + 'a {
    names.iter().map(|name| COMMANDS.lookup_full_name(name))
}
