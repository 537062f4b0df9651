//! The commands that change definitions and aliases.

use resp::Encoder;
use search::Definition;
use search::arguments::Arguments;

use super::{check_rights, find};
use crate::data::{KeyEvent, Position};
use crate::runtime::WriteContext;
use crate::runtime::indexes::{IndexName, covers, encode_definition, is_path};
use crate::runtime::routing::parse_index_removal;
use crate::syntax::or_reply;
use crate::work::{Rows, meter, steps};

/// The most indexes, and the most aliases, in all databases.
const NAMES_MAX: usize = 4_096;

/// The largest stored definition, and the longest alias.
const DEFINITION_BYTES_MAX: usize = 256 << 10;
const ALIAS_BYTES_MAX: usize = 1 << 10;

/// The most bytes of all stored definitions. One entry reads them all: an undo, or a shard's copy.
const TOTAL_BYTES_MAX: usize = 16 << 20;

/// Clients compare this text.
const UNKNOWN: &str = "Unknown index name";

/// Returns the feature level that the options of an FT.CREATE need.
pub(super) fn create_level(args: &[&[u8]]) -> u32 {
    let mut args = Arguments::new(args.get(2..).unwrap_or_default());
    while args.peek().is_some() && !args.accept("SCHEMA") {
        if args.accept("PREFIX") || args.accept("STOPWORDS") {
            // The command fails at every level if the list is malformed.
            _ = args.list("");
        } else if args.accept("LANGUAGE") {
            if args.accept("greek") {
                return levels::LANGUAGES;
            }
        } else {
            // The name of a field may look like an option.
            _ = args.accept("LANGUAGE_FIELD") || args.accept("SCORE_FIELD");
            args.take();
        }
    }
    1
}

/// `FT.CREATE index [options] SCHEMA field type [options] ...`
pub(super) fn create(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (name, state) = (
        IndexName::new(context.database_number(), args[1]),
        context.state(),
    );
    let catalogue = &state.indexes.catalogue;
    let exists = catalogue.find(&name).is_some();
    // Each master of a followed cluster sends the definition, and the latest one counts.
    if exists && (catalogue.is_alias(&name) || !state.following.repeats_redis()) {
        return out.error("Index already exists");
    } else if !exists && catalogue.definitions().len() >= NAMES_MAX {
        return out.error(too_many(&format!("{NAMES_MAX} indexes")));
    }
    charge_parsing(or_reply!(out, check_size(args)));
    let mut parsed = Definition::parse(&args[1..], is_path);
    if state.feature_level() >= levels::LANGUAGES {
        parsed.iter_mut().for_each(Definition::lower_stop_words);
    }
    store(context, name, args, parsed, out);
}

/// `FT.ALTER index SCHEMA ADD field type [options] ...`
pub(super) fn alter(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let found = find(context.state(), context.database_number(), args[1]);
    let Some((name, definition)) = found else {
        return lack(context, UNKNOWN, out);
    };
    let old_bytes = context.state().indexes.catalogue.record_bytes(&name);
    charge_parsing(old_bytes + or_reply!(out, check_size(args)));
    let first_name = match args[4..] {
        [_, word, name, ..] if word.eq_ignore_ascii_case(b"as") => name,
        _ => args[4],
    };
    if context.state().following.repeats_redis() && definition.position(first_name).is_some() {
        return out.ok();
    }
    store(
        context,
        name,
        args,
        definition.alter(&args[2..], is_path),
        out,
    );
}

/// Refuses a command whose index or alias does not exist. One that repeats a Redis succeeds: another master has
/// removed the name, or the index was skipped.
fn lack(context: &WriteContext<'_>, error: &str, out: &mut Encoder<'_>) {
    match context.state().following.repeats_redis() {
        true => out.ok(),
        false => out.error(error),
    }
}

fn store(
    context: &mut WriteContext<'_>,
    name: IndexName,
    args: &[&[u8]],
    parsed: Result<Definition, search::Error>,
    out: &mut Encoder<'_>,
) {
    let definition = or_reply!(out, parsed.map_err(|error| error.to_string()));
    or_reply!(out, check_rights(context.state(), args, &definition, false));
    let record = encode_definition(&definition);
    or_reply!(out, check_size(&[&record]));
    let catalogue = &context.state().indexes.catalogue;
    if catalogue.total_bytes() - catalogue.record_bytes(&name) + record.len() > TOTAL_BYTES_MAX {
        return out.error(too_many("16 MiB of index definitions"));
    }
    context.put_index(name, definition, record);
    out.ok();
}

/// Charges for a definition of this size. A short word becomes a whole field, which is copied for a check.
fn charge_parsing(bytes: usize) {
    meter::charge(bytes);
    meter::charge_bytes(32 * bytes);
}

/// Returns the size of these words in a record.
fn check_size(parts: &[&[u8]]) -> Result<usize, &'static str> {
    let bytes = parts.iter().map(|it| it.len() + 4).sum();
    match bytes <= DEFINITION_BYTES_MAX {
        true => Ok(bytes),
        false => Err(
            "ERR the definition of an index may have 256 KiB, nothing was changed; use fewer fields or prefixes",
        ),
    }
}

fn too_many(things: &str) -> String {
    format!("ERR a cluster may have {things}, nothing was changed; drop some first")
}

/// The progress of `FT.DROPINDEX DD`.
#[derive(Default)]
struct Deletion {
    /// The position of the last key that was examined, and the number of examined keys there.
    last: Option<(Position, usize)>,
    keys: Rows,
}

/// `FT.DROPINDEX index [DD]` and `FT.DROP index [KEEPDOCS]`
///
/// It is a write, so it cannot use the index. It deletes all keys of that type and prefix, also one that is not indexed.
pub(super) fn drop_index(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let deletes = or_reply!(out, parse_index_removal(args).ok_or("Unknown argument"));
    let number = context.database_number();
    let Some((name, definition)) = find(context.state(), number, args[1]) else {
        return lack(context, UNKNOWN, out);
    };
    if !context.work().has_task() {
        or_reply!(
            out,
            check_rights(context.state(), args, &definition, deletes)
        );
        if context.feature_level() >= levels::MORE_CHARGES {
            meter::charge(definition.fields.len() + definition.prefixes.len());
        }
    }
    let (mut task, mut deletion) = context.task::<Deletion>();
    let keys = context.state().database(number).keys();
    let key_count = if deletes { keys.key_count() } else { 0 };
    task.repeat(0..key_count, steps::LOOKUP, |part| {
        let (from, skipped) = deletion.last.unwrap_or((Position::FIRST, 0));
        // The charge must not depend on the parts.
        let entries =
            meter::free(|| Vec::from_iter(keys.entries_from(from).skip(skipped).take(part.len())));
        for (position, entry) in entries {
            let earlier = deletion.last.filter(|it| it.0 == position);
            deletion.last = Some((position, earlier.map_or(0, |it| it.1) + 1));
            meter::charge_read(entry.key.len() * definition.prefixes.len());
            if covers(&definition, entry) {
                deletion.keys.push(&[entry.key], 0.0, 0);
            }
        }
    });
    task.repeat(0..deletion.keys.len(), steps::CHANGE, |part| {
        for key in deletion.keys.range(part) {
            context.remove(KeyEvent::DEL, key.bytes);
        }
    });
    if task.finish(context.work(), deletion).is_some() {
        // Among shards, a change of the common state drops the index once all have deleted their documents.
        if !(deletes && number == 0 && context.state().shards().is_sharded()) {
            context.drop_indexes(|it| *it == name);
        }
        out.ok();
    }
}

/// `FT.ALIASADD alias index`
pub(super) fn add_alias(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let alias = IndexName::new(context.database_number(), args[1]);
    let state = context.state();
    match state.indexes.catalogue.is_alias(&alias) && !state.following.repeats_redis() {
        true => out.error("Alias already exists"),
        false => update_alias(context, args, out),
    }
}

/// `FT.ALIASUPDATE alias index`
pub(super) fn update_alias(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (state, number) = (context.state(), context.database_number());
    let (alias, catalogue) = (IndexName::new(number, args[1]), &state.indexes.catalogue);
    let target = find(state, number, args[2]).filter(|(name, _)| name.name() == args[2]);
    let Some((name, definition)) = target else {
        if state.following.repeats_redis() {
            // The alias now names a skipped index, so it must not keep its old one.
            context.set_alias(alias, None);
        }
        return lack(
            context,
            "Unknown index name (or name is an alias itself)",
            out,
        );
    };
    or_reply!(out, check_rights(state, args, &definition, false));
    match catalogue.find(&alias) {
        Some((_, old)) if catalogue.is_alias(&alias) => {
            or_reply!(out, check_rights(state, args, old, false))
        }
        Some(_) => return out.error("Alias conflicts with an existing index name"),
        None if catalogue.aliases().len() >= NAMES_MAX => {
            return out.error(too_many(&format!("{NAMES_MAX} aliases")));
        }
        None if args[1].len() > ALIAS_BYTES_MAX => {
            return out.error("ERR an alias may have 1024 bytes, nothing was changed; shorten it");
        }
        None => {}
    }
    context.set_alias(alias, Some(name));
    out.ok();
}

/// `FT.ALIASDEL alias`
pub(super) fn delete_alias(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (alias, state) = (
        IndexName::new(context.database_number(), args[1]),
        context.state(),
    );
    let catalogue = &state.indexes.catalogue;
    let found = catalogue
        .find(&alias)
        .filter(|_| catalogue.is_alias(&alias));
    let Some((_, definition)) = found else {
        return lack(context, "Alias does not exist", out);
    };
    or_reply!(out, check_rights(state, args, definition, false));
    context.set_alias(alias, None);
    out.ok();
}
