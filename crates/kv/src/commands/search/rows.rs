//! The rows of the command table for search.

use super::{define, query};
use crate::runtime::indexes::LEVEL;
use crate::runtime::row::flag::{DENYOOM, NOSCRIPT, READONLY, WRITE};
use crate::runtime::row::{category, command};
use crate::runtime::{CommandSpec, Group, ShardRule};

/// No script may use these commands: every replica would have to wait for its index.
const fn row(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Search, "8.0.0")
        .categories(&[category::SEARCH])
        .flags(&[NOSCRIPT])
        .shards(ShardRule::Local)
        .level(LEVEL)
}

const QUERY: &str = "O(N), N being the number of documents that match a part of the query";

pub(crate) static ROWS: &[CommandSpec] = &[
    row(1900, "ft.create", -2)
        .flags(&[WRITE, DENYOOM])
        .docs(
            "Creates a search index over hashes or JSON documents.",
            "O(F), F being the number of fields; each node then builds the index",
            "index [ON <HASH | JSON>] [PREFIX count prefix [prefix ...]] SCHEMA field [field ...]",
        )
        .writes(define::create),
    row(1901, "ft.alter", -5)
        .flags(&[WRITE, DENYOOM])
        .docs(
            "Adds fields to a search index.",
            "O(F), F being the number of fields; each node then builds the index",
            "index SCHEMA ADD field [field ...]",
        )
        .writes(define::alter),
    row(1902, "ft.dropindex", -2)
        .flags(&[WRITE])
        .docs(
            "Deletes a search index, and with DD its documents.",
            "O(1), or with DD O(N), N being the number of keys in the database",
            "index [DD]",
        )
        .writes(define::drop_index),
    row(1903, "ft._list", 1)
        .flags(&[READONLY])
        .docs(
            "Lists the search indexes.",
            "O(N), N being their number",
            "",
        )
        .reads(query::list),
    row(1904, "ft.info", 2)
        .flags(&[READONLY])
        .docs(
            "Returns the definition and the size of a search index.",
            "O(F), F being the number of fields",
            "index",
        )
        .reads(query::info),
    row(1905, "ft.search", -3)
        .flags(&[READONLY])
        .docs(
            "Returns the documents that match a query.",
            QUERY,
            "index query [option [option ...]]",
        )
        .reads(query::search),
    row(1906, "ft.aggregate", -3)
        .flags(&[READONLY])
        .docs(
            "Groups, sorts and transforms the documents that match a query.",
            QUERY,
            "index query [step [step ...]]",
        )
        .reads(query::search),
    row(1907, "ft.cursor", -4)
        .flags(&[READONLY])
        .docs(
            "Reads or deletes a cursor of FT.AGGREGATE.",
            "O(N), N being the number of rows",
            "<READ | DEL> index cursor [COUNT count]",
        )
        .reads(query::cursor),
    row(1908, "ft.aliasadd", 3)
        .flags(&[WRITE, DENYOOM])
        .docs("Gives a search index another name.", "O(1)", "alias index")
        .writes(define::add_alias),
    row(1909, "ft.aliasupdate", 3)
        .flags(&[WRITE, DENYOOM])
        .docs("Points an alias at a search index.", "O(1)", "alias index")
        .writes(define::update_alias),
    row(1910, "ft.aliasdel", 2)
        .flags(&[WRITE])
        .docs("Deletes an alias of a search index.", "O(1)", "alias")
        .writes(define::delete_alias),
];
