//! The rows of the command table for search.

use super::{define, query};
use crate::runtime::facts::{AuditKind, AuditedWords, audited, audited_by};
use crate::runtime::routing::parse_index_removal;
use crate::runtime::row::flag::{DENYOOM, NOSCRIPT, READONLY, WRITE};
use crate::runtime::row::{category, command};
use crate::runtime::{CommandSpec, Group, ShardRule};

/// No script may use these commands: every replica would have to wait for its index.
const fn row(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Search, "8.0.0")
        .categories(&[category::SEARCH])
        .flags(&[NOSCRIPT])
        .shards(ShardRule::IndexChange)
        .level(levels::SEARCH)
}

/// Returns the row of a command that is left out.
const fn refused(id: u16, name: &'static str, reason: &'static str) -> CommandSpec {
    let row = row(id, name, -1).shards(ShardRule::Local).refused(reason);
    row.docs(
        "Is a command of RediSearch that Quorate refuses.",
        "O(1)",
        "",
    )
}

/// The removal of an index is a flush if it also deletes the documents.
fn kind_of_removal(args: &[&[u8]]) -> Option<AuditKind> {
    Some(match parse_index_removal(args) {
        Some(true) => AuditKind::Flush,
        _ => AuditKind::Definitions,
    })
}

const SUGGESTIONS: &str =
    "there are no suggestions; search a TEXT field for a prefix, such as `hel*`";
const SPELLING: &str = "there is no spelling correction; search for a fuzzy word, such as `%helo%`";
const SYNONYMS: &str = "there are no synonyms; put the alternatives into the query";
const PLANS: &str = "a query has no plan to show; use FT.SEARCH or FT.AGGREGATE";
const DOCUMENTS: &str = "documents are ordinary keys; use the commands of hashes or JSON";

const QUERY: &str = "O(N), N being the number of documents that match a part of the query";

pub(crate) static ROWS: &[CommandSpec] = &[
    row(1900, "ft.create", -2)
        .flags(&[WRITE, DENYOOM])
        .docs(
            "Creates a search index over hashes or JSON documents.",
            "O(F), F being the number of fields; each node then builds the index",
            "index [ON <HASH | JSON>] [PREFIX numprefixes prefix [prefix ...]] [LANGUAGE language] \
             [STOPWORDS numwords word [word ...]] SCHEMA field [AS attribute] field-type [field field-type ...]",
        )
        .newer_arguments(define::create_level)
        .facts(&audited(AuditKind::Definitions).showing(AuditedWords::First(1)))
        .writes(define::create),
    row(1901, "ft.alter", -5)
        .flags(&[WRITE, DENYOOM])
        .docs(
            "Adds fields to a search index.",
            "O(F), F being the number of fields; each node then builds the index",
            "index SCHEMA ADD field [AS attribute] field-type [field field-type ...]",
        )
        .facts(&audited(AuditKind::Definitions).showing(AuditedWords::First(1)))
        .writes(define::alter),
    row(1902, "ft.dropindex", -2)
        .flags(&[WRITE])
        .shards(ShardRule::IndexRemoval)
        .docs(
            "Deletes a search index, and with DD its documents.",
            "O(1), or with DD O(N), N being the number of keys in the database",
            "index [DD]",
        )
        .facts(&audited_by(kind_of_removal))
        .writes(define::drop_index),
    row(1903, "ft._list", 1)
        .flags(&[READONLY])
        .shards(ShardRule::IndexList)
        .docs(
            "Lists the search indexes.",
            "O(N), N being their number",
            "",
        )
        .reads(query::list),
    row(1904, "ft.info", 2)
        .flags(&[READONLY])
        .shards(ShardRule::Query)
        .docs(
            "Returns the definition and the size of a search index.",
            "O(F), F being the number of fields",
            "index",
        )
        .reads(query::info),
    row(1905, "ft.search", -3)
        .flags(&[READONLY])
        .shards(ShardRule::Query)
        .docs(
            "Returns the documents that match a query.",
            QUERY,
            "index query [NOCONTENT] [VERBATIM] [WITHSCORES] [RETURN numfields field [field ...]] \
             [SORTBY attribute [ASC | DESC]] [LIMIT offset count] [PARAMS numargs name value [name value ...]] \
             [DIALECT dialect]",
        )
        .reads(query::search),
    row(1906, "ft.aggregate", -3)
        .flags(&[READONLY])
        .shards(ShardRule::Query)
        .docs(
            "Groups, sorts and transforms the documents that match a query.",
            QUERY,
            "index query [LOAD numfields field [field ...]] [GROUPBY numfields property [property ...]] \
             [APPLY expression AS name] [FILTER expression] [SORTBY numargs property [property ...]] \
             [LIMIT offset count] [WITHCURSOR [COUNT count]] [DIALECT dialect]",
        )
        .reads(query::search),
    row(1907, "ft.cursor", -4)
        .flags(&[READONLY])
        .shards(ShardRule::Cursor)
        .docs(
            "Reads or deletes a cursor of FT.AGGREGATE.",
            "O(N), N being the number of rows",
            "<READ | DEL> index cursor [COUNT count]",
        )
        .reads(query::cursor),
    row(1908, "ft.aliasadd", 3)
        .flags(&[WRITE, DENYOOM])
        .docs("Gives a search index another name.", "O(1)", "alias index")
        .facts(&audited(AuditKind::Definitions))
        .writes(define::add_alias),
    row(1909, "ft.aliasupdate", 3)
        .flags(&[WRITE, DENYOOM])
        .docs("Points an alias at a search index.", "O(1)", "alias index")
        .facts(&audited(AuditKind::Definitions))
        .writes(define::update_alias),
    row(1910, "ft.aliasdel", 2)
        .flags(&[WRITE])
        .docs("Deletes an alias of a search index.", "O(1)", "alias")
        .facts(&audited(AuditKind::Definitions))
        .writes(define::delete_alias),
    row(1911, "ft.drop", -2)
        .flags(&[WRITE])
        .shards(ShardRule::IndexRemoval)
        .deprecated("8.0.0", "FT.DROPINDEX")
        .docs(
            "Deletes a search index, and without KEEPDOCS its documents.",
            "O(N), N being the number of keys in the database, or with KEEPDOCS O(1)",
            "index [KEEPDOCS]",
        )
        .facts(&audited_by(kind_of_removal))
        .writes(define::drop_index),
    row(1942, "ft.hybrid", -7)
        .flags(&[READONLY])
        .shards(ShardRule::Query)
        .level(7)
        .docs(
            "Fuses the rankings of a text query and of a vector query.",
            QUERY,
            "index SEARCH query [SCORER scorer] VSIM field vector [KNN numargs K count] [FILTER query] \
             [COMBINE RRF numargs WINDOW count] [LOAD numfields field [field ...]] [LIMIT offset count] \
             PARAMS numargs name value [name value ...]",
        )
        .reads(query::search),
    refused(1930, "ft.add", DOCUMENTS),
    refused(1931, "ft.del", DOCUMENTS),
    refused(1932, "ft.get", DOCUMENTS),
    refused(1933, "ft.mget", DOCUMENTS),
    refused(1934, "ft.config", "search has no settings of its own; give options such as DIALECT with each query"),
    refused(1935, "ft.dictadd", SPELLING),
    refused(1936, "ft.dictdel", SPELLING),
    refused(1937, "ft.dictdump", SPELLING),
    refused(1938, "ft.spellcheck", SPELLING),
    refused(1939, "ft.explain", PLANS),
    refused(1940, "ft.explaincli", PLANS),
    refused(1941, "ft.profile", PLANS),
    refused(1943, "ft.sugadd", SUGGESTIONS),
    refused(1944, "ft.sugdel", SUGGESTIONS),
    refused(1945, "ft.sugget", SUGGESTIONS),
    refused(1946, "ft.suglen", SUGGESTIONS),
    refused(1947, "ft.synadd", SYNONYMS),
    refused(1948, "ft.syndump", SYNONYMS),
    refused(1949, "ft.synupdate", SYNONYMS),
    refused(1950, "ft.tagvals", "it is deprecated; use FT.AGGREGATE with GROUPBY"),
];
