//! Compares the replies of queries, in RESP2 and RESP3, with the documents that match.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::Reply;
use crate::model::integer;
use crate::model::search::query::Query;
use crate::model::search::{Document, Type, members};

/// The documents that match, by key.
pub(super) type Found<'a> = BTreeMap<&'a [u8], &'a Document>;

type Fields = BTreeMap<Vec<u8>, Vec<u8>>;

/// The key of a result, which is empty for a group, and its fields that are not null.
type Row<'a> = (&'a [u8], Fields);

/// Checks the total, the order and the fields of a page. Rows of equal rank may come in any order.
pub(super) fn check_search(
    query: &Query<'_>,
    found: &Found<'_>,
    reply: &Reply,
) -> Result<usize, String> {
    let mut ranks = Vec::from_iter(found.values().map(|it| query.rank(it)));
    ranks.sort_unstable();
    ranks.truncate(query.neighbours.as_ref().map_or(usize::MAX, |it| it.0));
    let page = ranks.iter().skip(query.page.0).take(query.page.1);
    let fits = rows(reply).filter(|(total, rows)| {
        let rank = |(key, fields): &Row<'_>| {
            let document = found.get(key)?;
            (shown(query, document, fields) == Some(content(query, document)))
                .then(|| query.rank(document))
        };
        *total == ranks.len() as i64
            && BTreeSet::from_iter(rows.iter().map(|it| it.0)).len() == rows.len()
            && rows.iter().map(rank).eq(page.map(|it| Some(*it)))
    });
    fits.map(|it| it.1.len()).ok_or_else(|| {
        let row = |(key, it): (&&[u8], &&Document)| {
            format!("{} {}", key.escape_ascii(), text(&content(query, it)))
        };
        let rows = Vec::from_iter(found.iter().map(row)).join(", ");
        format!("a page of {} among [{rows}]", ranks.len())
    })
}

/// Checks the count and the sum of `n` for each value of `t`.
pub(super) fn check_groups(found: &Found<'_>, reply: &Reply) -> Result<usize, String> {
    let mut groups: BTreeMap<Option<&[u8]>, (i64, Option<i64>)> = BTreeMap::new();
    for document in found.values() {
        let group = groups.entry(document.text(b"t")).or_default();
        let sum = document.number().map(|it| it + group.1.unwrap_or(0));
        *group = (group.0 + 1, sum.or(group.1));
    }
    let fields = |(tag, (count, sum)): (Option<&[u8]>, (i64, Option<i64>))| {
        // The sum of no values is no number, as in Redis 8.
        let sum = sum.map_or("nan".to_owned(), |it| it.to_string());
        let numbers = [("count", count.to_string()), ("sum", sum)];
        let numbers = numbers.map(|(name, it)| (name.into(), it.into()));
        let tag = tag.map(|it| (b"t".to_vec(), it.to_vec()));
        Fields::from_iter(numbers.into_iter().chain(tag))
    };
    let groups = BTreeSet::from_iter(groups.into_iter().map(fields));
    let fits = rows(reply).is_some_and(|(_, rows)| {
        rows.len() == groups.len() && groups == rows.into_iter().map(|it| it.1).collect()
    });
    (fits.then_some(groups.len()))
        .ok_or_else(|| format!("[{}]", Vec::from_iter(groups.iter().map(text)).join(", ")))
}

/// Checks the number of documents, unless the reply says that the index is being built.
pub(super) fn check_info(count: usize, reply: &Reply) -> Result<(), String> {
    let number = |name| match member(reply, name)? {
        Reply::Integer(number) => Some(*number),
        other => integer(other.text()?),
    };
    match number("indexing") == Some(1) || number("num_docs") == Some(count as i64) {
        true => Ok(()),
        false => Err(format!("num_docs {count}")),
    }
}

/// Returns the fields that a row must have.
fn content(query: &Query<'_>, document: &Document) -> Fields {
    let Some(names) = query.returned else {
        let fields = document.fields.iter();
        return (fields.map(|(name, it)| (name.clone(), it.0.clone()))).collect();
    };
    let value = |name: &[u8]| match name {
        b"d" => query.distance(document).map(|it| it.to_string().into()),
        _ => document.text(name).map(Vec::from),
    };
    (names
        .iter()
        .filter_map(|it| Some((it.to_vec(), value(it)?))))
    .collect()
}

/// Returns the fields of a row in the form of [`content`]. A whole JSON document is one text.
fn shown(query: &Query<'_>, document: &Document, fields: &Fields) -> Option<Fields> {
    match document.of == Type::Json && query.returned.is_none() {
        true => members(fields.get(&b"$"[..])?),
        false => Some(fields.clone()),
    }
}

/// Reads the total and the rows of FT.SEARCH or FT.AGGREGATE.
fn rows(reply: &Reply) -> Option<(i64, Vec<Row<'_>>)> {
    let mut rows: Vec<Row<'_>> = Vec::new();
    if let [Reply::Integer(total), parts @ ..] = items(reply) {
        for part in parts {
            match (part, rows.last_mut()) {
                (Reply::Text(key), _) => rows.push((key, Fields::new())),
                (Reply::List(_), Some(row)) if !row.0.is_empty() => row.1 = fields(part),
                (Reply::List(_), _) => rows.push((b"", fields(part))),
                _ => return None,
            }
        }
        return Some((*total, rows));
    }
    for result in items(member(reply, "results")?) {
        let key = member(result, "id").and_then(Reply::text);
        let fields = member(result, "extra_attributes").map(fields);
        rows.push((key.unwrap_or_default(), fields.unwrap_or_default()));
    }
    match member(reply, "total_results")? {
        Reply::Integer(total) => Some((*total, rows)),
        _ => None,
    }
}

fn fields(pairs: &Reply) -> Fields {
    let pair = |[name, value]: &[Reply; 2]| Some((name.text()?.to_vec(), value.text()?.to_vec()));
    items(pairs).as_chunks().0.iter().filter_map(pair).collect()
}

/// Looks a name up in a list of names and values.
fn member<'a>(pairs: &'a Reply, name: &str) -> Option<&'a Reply> {
    let mut pairs = items(pairs).as_chunks().0.iter();
    pairs.find_map(|[key, value]| (key.text() == Some(name.as_bytes())).then_some(value))
}

fn items(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::List(items) => items,
        _ => &[],
    }
}

fn text(fields: &Fields) -> String {
    let pairs = fields.iter();
    let pairs = pairs.map(|(name, it)| format!("{}={}", name.escape_ascii(), it.escape_ascii()));
    format!("({})", Vec::from_iter(pairs).join(" "))
}
