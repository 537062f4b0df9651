//! A user gets nothing that its rules refuse, by any way, and its secrets stay out of every log.

mod audit;
mod commands;
mod data;
mod databases;
mod feeds;
mod indexes;
mod requests;
mod secrets;
mod subjects;

use kv::CommandSpec;

/// A request's words.
type Words = Vec<Vec<u8>>;

/// Returns the requests of a text, which has semicolons between them.
fn parse(text: &str) -> Vec<Words> {
    let words = |line: &str| line.split(' ').map(Vec::from).collect();
    text.split(';').map(words).collect()
}

/// Returns the commands and subcommands of a table, without the containers.
fn rows_of(table: &kv::CommandTable) -> impl Iterator<Item = &'static CommandSpec> + use<> {
    let rows = table.all().flat_map(|it| it.subcommands.iter().chain([it]));
    rows.filter(|it| it.subcommands.is_empty())
}
