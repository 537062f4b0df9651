//! A query over several shards is not one moment, but it misses and doubles no document.
//!
//! A document that matches and does not change during the query appears. No document appears twice, or with a
//! value that it did not have while the query ran. Each value is written once, so a row names its write.

use std::collections::{BTreeMap, BTreeSet};

use crate::clients::searches::is_of_engine;
use crate::history::{History, Operation, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::shards::{broken, named, success};
use crate::report::SearchCounts;

/// The index covers all hashes, but only documents have the field `c`.
pub const CREATE: &str = "FT.CREATE docs ON HASH SCHEMA c TEXT";

/// The only query. It finds the documents whose `c` is among `MATCHING`.
pub const QUERY: &str = "FT.SEARCH docs k0|k1|k2|k3 RETURN 1 v LIMIT 0 1000";

const MATCHING: [&[u8]; 4] = [b"k0", b"k1", b"k2", b"k3"];

/// A write of a document that may have taken effect.
struct Write<'a> {
    /// The field `v`, if the document then matches.
    value: Option<&'a [u8]>,
    invoked_us: u64,
    /// `u64::MAX` if the outcome is unknown.
    completed_us: u64,
}

/// Checks all queries. A lost shard takes writes along, and a restored one brings old values back.
///
/// # Errors
/// If a query misses, repeats or invents a document, or gets an error that is no refusal.
pub fn check(history: &History, has_lost_shard: bool) -> Result<SearchCounts, Violation> {
    let (writes, mut counts) = (writes(history), SearchCounts::default());
    let created_us = named(history, "FT.CREATE").find_map(|(_, it)| Some(success(it)?.1));
    for (op, query) in named(history, "FT.SEARCH") {
        let fail = |what: &str| broken("search", what, history, op);
        let may_lack = has_lost_shard || created_us.is_none_or(|it| it >= query.invoked_us);
        let reply = match &query.outcome {
            Outcome::Done(replies) => &replies[0],
            Outcome::Failed(text) if is_of_engine(text) => {
                return Err(fail("the search engine has failed"));
            }
            _ => continue,
        };
        if may_lack && matches!(reply, Reply::Error(text) if text.contains("no such index")) {
            continue;
        }
        let rows = rows(reply).ok_or_else(|| fail("it needs one row for each document"))?;
        let keys = BTreeSet::from_iter(rows.keys().chain(writes.keys()));
        for key in keys {
            let writes = writes.get(key).map_or(&[][..], Vec::as_slice);
            if let Some(what) = objection(query, rows.get(key).copied(), writes, has_lost_shard) {
                return Err(fail(&format!("{} {what}", key.escape_ascii())));
            }
        }
        counts.queries += 1;
        counts.rows += rows.len() as u64;
    }
    Ok(counts)
}

/// Describes what is wrong with the value that a query shows for a document, or with its absence.
fn objection(
    query: &Operation,
    shown: Option<&[u8]>,
    writes: &[Write<'_>],
    has_lost_shard: bool,
) -> Option<&'static str> {
    let begun = || (writes.iter()).filter(|it| Some(it.invoked_us) <= query.completed_us);
    let is_over = |write: &Write<'_>| write.completed_us < query.invoked_us;
    // A write that ended before this time was overwritten before the query.
    let floor_us = begun().filter(|it| is_over(it)).map(|it| it.invoked_us);
    let floor_us = floor_us.max().filter(|_| !has_lost_shard);
    let mut possible = begun().filter(|it| Some(it.completed_us) >= floor_us);
    match shown {
        Some(_) => {
            (!possible.any(|it| it.value == shown)).then_some("did not match with that value")
        }
        None => (floor_us.is_some() && possible.all(|it| it.value.is_some() && is_over(it)))
            .then_some("matched all the time, and is missing"),
    }
}

fn writes(history: &History) -> BTreeMap<&[u8], Vec<Write<'_>>> {
    let mut writes: BTreeMap<&[u8], Vec<Write<'_>>> = BTreeMap::new();
    let operations = history.operations.iter();
    for operation in operations.filter(|it| !matches!(it.outcome, Outcome::Failed(_))) {
        for command in &operation.commands {
            let (key, value) = match Vec::from_iter(command.iter().map(Vec::as_slice))[..] {
                [b"HSET", key, b"c", word, b"v", it] => {
                    (key, MATCHING.contains(&word).then_some(it))
                }
                [b"DEL", key] => (key, None),
                _ => continue,
            };
            writes.entry(key).or_default().push(Write {
                value,
                invoked_us: operation.invoked_us,
                completed_us: success(operation).map_or(u64::MAX, |it| it.1),
            });
        }
    }
    writes
}

/// Returns the value of each key, unless a key repeats or the total differs.
fn rows(reply: &Reply) -> Option<BTreeMap<&[u8], &[u8]>> {
    let Reply::List(items) = reply else {
        return None;
    };
    let (total, rest) = items.split_first()?;
    let pairs = rest.as_chunks().0.iter();
    let pairs = pairs.map(|[key, fields]| key.text().zip(fields.texts().nth(1)));
    let rows: BTreeMap<_, _> = pairs.collect::<Option<_>>()?;
    (*total == Reply::Integer(rows.len() as i64) && rest.len() == 2 * rows.len()).then_some(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a query from 100 to 200 with these rows, after and beside these writes of `d`.
    fn passes(writes: &[(u64, u64, &str)], values: &[&str]) -> bool {
        let mut history = History::default();
        let mut add = |from, to, line: &str, reply| {
            let op = history.invoke(from, 0, 1, vec![line.split(' ').map(Vec::from).collect()]);
            history.complete(to, op, Outcome::Done(vec![reply]), None);
        };
        for (from, to, line) in writes {
            add(*from, *to, line, Reply::Integer(1));
        }
        let text = |it: &str| Reply::Text(it.into());
        let rows = values.iter();
        let rows = rows.flat_map(|it| [text("d"), Reply::List(vec![text("v"), text(it)])]);
        let total = [Reply::Integer(values.len() as i64)].into_iter();
        add(100, 200, QUERY, Reply::List(total.chain(rows).collect()));
        check(&history, false).is_ok()
    }

    #[test]
    fn only_a_document_that_changes_may_be_missing_and_none_may_be_stale_or_doubled() {
        let (old, new) = ((1, 2, "HSET d c k0 v old"), (3, 4, "HSET d c k1 v new"));
        assert!(passes(&[old, new], &["new"]));
        for wrong in [&[][..], &["old"], &["new", "new"], &["other"]] {
            assert!(!passes(&[old, new], wrong), "{wrong:?}");
        }
        let during = (90, 150, new.2);
        for right in [&[][..], &["old"], &["new"]] {
            assert!(passes(&[old, during], right), "{right:?}");
        }
        assert!(!passes(&[old, during], &["old", "new"]));
        assert!(!passes(&[old, (201, 202, new.2)], &["new"]));
        assert!(!passes(&[(1, 2, "HSET d c k5 v old")], &["old"]));
        assert!(!passes(&[old, (3, 4, "DEL d")], &["old"]));
    }
}
