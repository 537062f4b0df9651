//! The COMMAND command, which describes the command table.
//!
//! Cluster clients, prompts and proxies use it for routing, hints and finding keys. Replies have
//! the structure of Redis, with our own descriptions.

mod docs;
mod help;
mod info;
mod syntax;
#[cfg(test)]
mod tests;

use kv::{AclCategories, command_keys_and_flags, error_text, glob};

use crate::commands::facts::command_names;
use crate::commands::prelude::*;

use self::help::help_reply;
use self::info::reply_names;

/// Begins the row of a subcommand of COMMAND.
const fn command_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "command", name, arity)
        .in_group(Group::Server, since)
        .flags(&[LOADING, STALE])
        .categories(&[category::CONNECTION])
}

pub(crate) static ROWS: &[CommandSpec] = &[command(400, "command", -1)
    .in_group(Group::Server, "2.8.13")
    .flags(&[LOADING, STALE])
    .categories(&[category::CONNECTION])
    .tips(&["nondeterministic_output_order"])
    .docs(
        "Describes the commands.",
        "O(N), N being the number of commands",
        "",
    )
    .session(&reporting(describe))
    .subcommands(&[
        command_row(401, "count", 2, "2.8.13")
            .docs("Counts the commands.", "O(1)", "")
            .session(&reporting(describe)),
        command_row(402, "docs", -2, "7.0.0")
            .tips(&["nondeterministic_output_order"])
            .docs(
                "Documents commands.",
                "O(N), N being the number of commands asked for",
                "[command-name [command-name ...]]",
            )
            .session(&reporting(describe)),
        command_row(403, "getkeys", -3, "2.8.13")
            .docs(
                "Lists the keys in a command line.",
                "O(N), N being the number of arguments",
                "command [arg ...]",
            )
            .session(&reporting(describe)),
        command_row(404, "getkeysandflags", -3, "7.0.0")
            .docs(
                "Lists the keys in a command line and how each is used.",
                "O(N), N being the number of arguments",
                "command [arg ...]",
            )
            .session(&reporting(describe)),
        help_row(405, "command", Group::Server, "5.0.0").categories(&[category::CONNECTION]),
        command_row(406, "info", -2, "2.8.13")
            .tips(&["nondeterministic_output_order"])
            .docs(
                "Describes commands to clients.",
                "O(N), N being the number of commands asked for",
                "[command-name [command-name ...]]",
            )
            .session(&reporting(describe)),
        command_row(407, "list", -2, "7.0.0")
            .tips(&["nondeterministic_output_order"])
            .docs(
                "Lists the names of the commands.",
                "O(N), N being the number of commands",
                "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
            )
            .session(&reporting(describe)),
    ])];

/// `COMMAND [COUNT | DOCS | GETKEYS | GETKEYSANDFLAGS | HELP | INFO | LIST] …`
fn describe(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    command_reply(args, out);
}

/// `<container> HELP`
pub(crate) fn help(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match COMMANDS.lookup(args[0]) {
        Some(container) => help_reply(container.name, out),
        None => out.array(0),
    }
}

/// Replies to `COMMAND` and all its subcommands. `args` begin with `COMMAND`; a wrong subcommand or
/// a wrong number of arguments is answered as Redis does.
fn command_reply(args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(spec) = COMMANDS.lookup_request(args) else {
        return out.error(error_text::unknown_subcommand(args));
    };
    if !spec.accepts_argument_count(args.len()) {
        return out.error(error_text::wrong_number_of_arguments(spec));
    }
    let rest = args.get(2..).unwrap_or_default();
    match (spec.container, spec.name) {
        ("", _) => info::reply_all(out),
        (_, "count") => out.integer(COMMANDS.all().len() as i64),
        (_, "info") => info::reply(rest, out),
        (_, "docs") => docs::reply(rest, out),
        (_, "list") => reply_list(rest, out),
        (_, "getkeys") => reply_keys(rest, false, out),
        (_, "getkeysandflags") => reply_keys(rest, true, out),
        _ => help_reply("command", out),
    }
}

/// `COMMAND LIST [FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]`
fn reply_list(args: &[&[u8]], out: &mut Encoder<'_>) {
    let names = match *args {
        [] => command_names(&|_| true),
        [filter_by, kind, argument] if is(filter_by, "filterby") => match kind {
            _ if is(kind, "module") => Vec::new(),
            _ if is(kind, "aclcat") => {
                let category = AclCategories::by_redis_name(argument);
                command_names(&|spec| category.is_some_and(|it| spec.acl.contains(it)))
            }
            _ if is(kind, "pattern") => command_names(&|spec| {
                glob::matches_ignoring_case(argument, spec.full_name().as_bytes())
            }),
            _ => return out.error(SYNTAX),
        },
        _ => return out.error(SYNTAX),
    };
    bulks(out, names);
}

/// `COMMAND GETKEYS` and `COMMAND GETKEYSANDFLAGS`: the keys of the command line that follows.
fn reply_keys(args: &[&[u8]], with_flags: bool, out: &mut Encoder<'_>) {
    let Some(spec) = COMMANDS.lookup_request(args) else {
        return out.error("ERR Invalid command specified");
    };
    match command_keys_and_flags(spec, args) {
        Ok(keys) => {
            out.array(keys.len());
            for (place, flags) in keys {
                if with_flags {
                    out.array(2);
                    out.bulk(args[place]);
                    reply_names(flags.redis_names(), out);
                } else {
                    out.bulk(args[place]);
                }
            }
        }
        Err(error) => {
            out.error(format!("ERR {error}"));
        }
    }
}
