//! Sends search indexes and their aliases, and reads a definition from the reply of FT.INFO.

use kv::following::check_definition;
use rdb::SearchIndex;
use resp::Value;

use super::definitions::TAKEN;
use super::target::{Answer, Existing, Target};
use crate::failure::Failure;

/// The keys of `index_definition`, and their options in FT.CREATE.
const RULE: [(&str, &str); 7] = [
    ("key_type", "ON"),
    ("filter", "FILTER"),
    ("default_language", "LANGUAGE"),
    ("language_field", "LANGUAGE_FIELD"),
    ("default_score", "SCORE"),
    ("score_field", "SCORE_FIELD"),
    ("payload_field", "PAYLOAD_FIELD"),
];

/// The same for a field of vectors.
const VECTOR: [(&str, &str); 7] = [
    ("data_type", "TYPE"),
    ("dim", "DIM"),
    ("distance_metric", "DISTANCE_METRIC"),
    ("M", "M"),
    ("ef_construction", "EF_CONSTRUCTION"),
    ("ef_runtime", "EF_RUNTIME"),
    ("epsilon", "EPSILON"),
];

/// A field's options without a value, in the order in which FT.CREATE takes them.
const FLAGS: &str =
    "CASESENSITIVE NOSTEM WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF NOINDEX";

/// Creates indexes. Call it after the keys, so that each node builds an index once.
pub(super) fn send(target: &mut Target, indexes: &[SearchIndex]) -> Result<(), Failure> {
    for index in indexes {
        let what = SearchIndex::title(&index.name);
        target.select(index.database.into())?;
        match create(target, index)? {
            Ok(true) => target.tally.indexes += 1,
            Ok(false) => target.tally.keep(what.clone()),
            Err(reason) => {
                target.tally.omit(format!("{what}: {reason}"));
                continue;
            }
        }
        if index.has_synonyms {
            target.tally.omit(lost_synonyms(&what));
        }
        for alias in &index.aliases {
            let what = format!("the alias \"{}\"", alias.escape_ascii());
            match add_alias(target, alias, &index.name)? {
                Ok(true) => {}
                Ok(false) => target.tally.keep(what),
                Err(reason) => target.tally.omit(format!("{what}: {reason}")),
            }
        }
    }
    Ok(())
}

pub(super) fn lost_synonyms(title: &str) -> String {
    format!("the synonyms of {title}: the cluster has none")
}

/// True if the cluster has the source's item, false if it keeps its own, or the reason for a refusal.
type Outcome = Result<bool, String>;

fn create(target: &mut Target, index: &SearchIndex) -> Result<Outcome, Failure> {
    let request = index.request();
    let wanted = match check_definition(&request) {
        Ok(wanted) => wanted,
        Err(reason) => return Ok(Err(reason)),
    };
    if let Some(own) = look_up(target, &index.name)? {
        match target.existing() {
            _ if check_definition(&own.request()) == Ok(wanted) => return Ok(Ok(true)),
            // The name may be an alias, whose index must stay.
            Existing::Replace if own.name != index.name => {
                _ = target.insist(&[b"FT.ALIASDEL", &index.name])?
            }
            Existing::Replace => _ = target.insist(&[b"FT.DROPINDEX", &index.name])?,
            existing => return Ok(keep_or_refuse(existing)),
        }
    }
    Ok(match target.insist(&request)? {
        Answer::Refused(reason) if !(target.has_repeated() && reason == "Index already exists") => {
            Err(reason)
        }
        _ => Ok(true),
    })
}

fn add_alias(target: &mut Target, alias: &[u8], index: &[u8]) -> Result<Outcome, Failure> {
    let is_taken = look_up(target, alias)?.is_some_and(|own| own.name != index);
    if is_taken && target.existing() != Existing::Replace {
        return Ok(keep_or_refuse(target.existing()));
    }
    Ok(match target.insist(&[b"FT.ALIASUPDATE", alias, index])? {
        Answer::Reply(_) => Ok(true),
        Answer::Refused(reason) => Err(reason),
    })
}

fn keep_or_refuse(existing: Existing) -> Outcome {
    match existing {
        Existing::Keep => Ok(false),
        _ => Err(format!("another one has its name, {TAKEN}")),
    }
}

/// Returns the cluster's index of this name or alias.
fn look_up(target: &mut Target, name: &[u8]) -> Result<Option<SearchIndex>, Failure> {
    Ok(match target.insist(&[b"FT.INFO", name])? {
        Answer::Reply(info) => described_by(&info),
        Answer::Refused(_) => None,
    })
}

/// Returns the names in a reply of FT._LIST or FT.ALIASLIST.
pub(super) fn names_in(list: &Value) -> Option<Vec<Vec<u8>>> {
    let names = list.as_slice()?.iter().filter_map(Value::as_bytes);
    Some(names.map(Vec::from).collect())
}

/// Returns the index that a reply of FT.INFO in RESP2 describes. That reply names no aliases.
pub(super) fn described_by(info: &Value) -> Option<SearchIndex> {
    let info = info.as_slice()?;
    let rule = value_of(info, "index_definition")?.as_slice()?;
    let mut args = options(rule, &RULE);
    for (option, list) in [
        ("PREFIX", value_of(rule, "prefixes")),
        ("STOPWORDS", value_of(info, "stopwords_list")),
    ] {
        if let Some(list) = list.and_then(Value::as_slice) {
            args.extend([option.into(), list.len().to_string().into()]);
            args.extend(list.iter().map(word));
        }
    }
    let flags = value_of(info, "index_options").and_then(Value::as_slice);
    args.extend(flags.unwrap_or_default().iter().map(word));
    args.push(b"SCHEMA".into());
    for field in value_of(info, "attributes")?.as_slice()? {
        add_field(field.as_slice()?, &mut args)?;
    }
    Some(SearchIndex {
        name: word(value_of(info, "index_name")?),
        args,
        ..SearchIndex::default()
    })
}

fn add_field(field: &[Value], args: &mut Vec<Vec<u8>>) -> Option<()> {
    // Pairs come first, and the options without a value last.
    let (head, rest) = field.split_at_checked(6)?;
    let [path, name, kind] =
        ["identifier", "attribute", "type"].map(|it| value_of(head, it).map(word));
    let (path, name, kind) = (path?, name?, kind?);
    if path != name {
        args.extend([path, b"AS".into()]);
    }
    args.extend([name, kind.clone()]);
    if kind == b"VECTOR" {
        let options = options(rest, &VECTOR);
        args.extend([
            word(value_of(rest, "algorithm")?),
            options.len().to_string().into(),
        ]);
        args.extend(options);
    }
    args.extend(options(
        rest,
        &[("WEIGHT", "WEIGHT"), ("SEPARATOR", "SEPARATOR")],
    ));
    let has = |flag: &&str| rest.iter().any(|it| it.as_bytes() == Some(flag.as_bytes()));
    args.extend(FLAGS.split(' ').filter(has).map(Vec::from));
    Some(())
}

/// Returns the options for the keys that have a value.
fn options(pairs: &[Value], names: &[(&str, &str)]) -> Vec<Vec<u8>> {
    let option = |(key, option): &(&str, &str)| {
        // Release 2.2 names this payload field in every index.
        let value = value_of(pairs, key).map(word);
        let value = value.filter(|it| !it.is_empty() && it != b"__payload")?;
        Some([option.as_bytes().to_vec(), value])
    };
    names.iter().filter_map(option).flatten().collect()
}

fn value_of<'a>(pairs: &'a [Value], key: &str) -> Option<&'a Value> {
    let mut pairs = pairs.as_chunks::<2>().0.iter();
    let [_, value] = pairs.find(|[name, _]| name.as_bytes() == Some(key.as_bytes()))?;
    Some(value)
}

fn word(value: &Value) -> Vec<u8> {
    match value {
        Value::Integer(number) => number.to_string().into(),
        _ => value.as_bytes().unwrap_or_default().to_vec(),
    }
}
