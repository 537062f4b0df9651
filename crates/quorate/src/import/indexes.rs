//! Sends search indexes and their aliases.

mod info;

use kv::following::check_definition;
use rdb::SearchIndex;
use resp::Value;

pub(super) use self::info::{described_by, is_of_valkey};
use super::definitions::TAKEN;
use super::target::{Answer, Existing, Target};
use crate::failure::Failure;

/// Creates the indexes of the selected databases. Call it after the keys, so that each node builds an index once.
pub(super) fn send(target: &mut Target, indexes: &[SearchIndex]) -> Result<(), Failure> {
    for index in indexes {
        if !target.selection.has_database(index.database.into()) {
            continue;
        }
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
                _ = target.define(&[b"FT.ALIASDEL", &index.name])?
            }
            Existing::Replace => _ = target.define(&[b"FT.DROPINDEX", &index.name])?,
            existing => return Ok(keep_or_refuse(existing)),
        }
    }
    Ok(match target.define(&request)? {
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
    Ok(match target.define(&[b"FT.ALIASUPDATE", alias, index])? {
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
pub(super) fn look_up(target: &mut Target, name: &[u8]) -> Result<Option<SearchIndex>, Failure> {
    Ok(match target.insist(&[b"FT.INFO", name])? {
        Answer::Reply(info) => described_by(&info).map(|(index, _)| index),
        Answer::Refused(_) => None,
    })
}

/// Returns the names in a reply of FT._LIST or FT.ALIASLIST.
pub(super) fn names_in(list: &Value) -> Option<Vec<Vec<u8>>> {
    let names = list.as_slice()?.iter().filter_map(Value::as_bytes);
    Some(names.map(Vec::from).collect())
}
