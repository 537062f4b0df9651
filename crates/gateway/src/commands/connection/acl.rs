//! The subcommands of ACL that a gateway answers itself. Dispatch turns those that change users into writes.

use std::sync::Arc;

use kv::AclCategories;
use kv::users::{DEFAULT_NAME, User};

use crate::commands::facts::{command_names, hex_digest};
use crate::commands::prelude::*;

/// Begins the row of a subcommand of ACL that only administrators use.
const fn admin_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "acl", name, arity)
        .in_group(Group::Server, since)
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
}

pub(crate) static ROWS: &[CommandSpec] = &[command(454, "acl", -2)
    .in_group(Group::Server, "6.0.0")
    .docs(
        "Manages users and their permissions.",
        "Depends on the subcommand",
        "",
    )
    .subcommands(&[
        subcommand(455, "acl", "cat", -2)
            .in_group(Group::Server, "6.0.0")
            .flags(&[NOSCRIPT, LOADING, STALE])
            .docs(
                "Lists the categories of commands, or the commands of one.",
                "O(N), N being the number of commands",
                "[categoryname]",
            )
            .session(&reporting(cat)),
        admin_row(472, "deluser", -3, "6.0.0")
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs("Deletes users.", "O(1)", "username [username ...]")
            .facts(&audited(AuditKind::Users).showing(AuditedWords::Users))
            .session(&in_place(deluser)),
        admin_row(473, "dryrun", -4, "7.0.0")
            .docs(
                "Checks whether a user may run a command, without running it.",
                "O(1)",
                "username command [arg [arg ...]]",
            )
            .facts(&UNAUDITED)
            .session(&reporting(dryrun)),
        subcommand(474, "acl", "genpass", -2)
            .in_group(Group::Server, "6.0.0")
            .flags(&[NOSCRIPT, LOADING, STALE])
            .docs(
                "Makes up a password that nobody can guess.",
                "O(1)",
                "[bits]",
            )
            .session(&reporting(genpass)),
        admin_row(456, "getuser", 3, "6.0.0")
            .docs(
                "Describes a user.",
                "O(N), N being the number of the user's rules",
                "username",
            )
            .facts(&UNAUDITED)
            .session(&reporting(getuser)),
        help_row(457, "acl", Group::Server, "6.0.0"),
        admin_row(458, "list", 2, "6.0.0")
            .docs(
                "Lists the users as rules.",
                "O(N), N being the number of users",
                "",
            )
            .facts(&UNAUDITED)
            .session(&reporting(list)),
        admin_row(475, "load", -2, "6.0.0")
            .docs(
                "Applies the edits of the file of users, or all of it.",
                "O(N), N being the number of users",
                "[FORCE]",
            )
            .facts(&audited(AuditKind::Users))
            .session(&in_place(load)),
        admin_row(476, "log", -2, "6.0.0")
            .docs(
                "Lists the requests that were denied.",
                "O(N), N being the number of entries shown",
                "[count | RESET]",
            )
            .facts(&audited_by(kind_of_log))
            .session(&in_place(log)),
        admin_row(477, "save", 2, "6.0.0")
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs(
                "Writes the users into a file.",
                "O(N), N being the number of users",
                "",
            )
            .facts(&UNAUDITED)
            .session(&NO_EFFECT),
        // Dispatch turns this command into a write: see `kv::users::CHANGE`.
        admin_row(459, "setuser", -3, "6.0.0")
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .facts(&audited(AuditKind::Users).showing(AuditedWords::Rules))
            .docs(
                "Creates or changes a user.",
                "O(N), N being the number of rules given",
                "username [rule [rule ...]]",
            ),
        admin_row(460, "users", 2, "6.0.0")
            .docs(
                "Lists the names of the users.",
                "O(N), N being the number of users",
                "",
            )
            .facts(&UNAUDITED)
            .session(&reporting(users)),
        subcommand(461, "acl", "whoami", 2)
            .in_group(Group::Server, "6.0.0")
            .flags(&[NOSCRIPT, LOADING, STALE])
            .docs("Returns the user of this connection.", "O(1)", "")
            .session(&reporting(whoami)),
    ])];

/// The most bits of ACL GENPASS, as in Redis.
const PASSWORD_BITS_MAX: i64 = 4_096;

/// The entries that ACL LOG shows without a count, as in Redis.
const LOG_ENTRIES_SHOWN: usize = 10;

/// `ACL WHOAMI`
fn whoami(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.bulk(node.connection(client).login.name());
}

/// `ACL USERS`
fn users(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    each_user(node, out, |user| user.name().into());
}

/// `ACL LIST`
fn list(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    each_user(node, out, User::describe);
}

fn each_user(node: &Node, out: &mut Encoder<'_>, text: fn(&User) -> Vec<u8>) {
    let mut users: Vec<Arc<User>> = node.group.store().users().iter().cloned().collect();
    if let Err(place) = users.binary_search_by(|user| user.name().cmp(DEFAULT_NAME)) {
        users.insert(place, node.default_user());
    }
    bulks(out, users.iter().map(|user| text(user)));
}

/// `ACL GETUSER username`
fn getuser(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match node.user(args[2]) {
        Some(user) => user.reply(out),
        None => out.null(),
    }
}

/// `ACL DELUSER username [username ...]` at feature level 1, where there is only the default user.
fn deluser(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match args[2..].contains(&DEFAULT_NAME) {
        true => out.error("ERR The 'default' user cannot be removed"),
        false => out.integer(0),
    }
}

/// `ACL LOAD` if it needs no entry in the log. Dispatch has waited for the edits of the file.
fn load(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    if node.gateway.access.sources.has_file() {
        return out.ok();
    }
    out.error("ERR This Redis instance is not configured to use an ACL file. Set acl-file, or use ACL SETUSER.");
}

/// `ACL CAT [category]`
fn cat(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let Some(name) = args.get(2) else {
        return bulks(out, AclCategories::all().redis_names());
    };
    let Some(category) = AclCategories::by_redis_name(name) else {
        return error_about(out, "ERR Unknown category '", name, "'");
    };
    let names = command_names(&|it| it.subcommands.is_empty() && it.acl.contains(category));
    bulks(out, names);
}

/// `ACL GENPASS [bits]`: digits nobody can guess. They are digests of the random secret that the
/// shell drew for this process, which no client is ever shown, and of a counter.
fn genpass(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let bits = match args.get(2).map(|bits| integer(bits)) {
        None => 256,
        Some(None) => return out.error(NOT_AN_INTEGER),
        Some(Some(bits)) => bits,
    };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return out.error(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to 4096",
        );
    }
    let digit_count = (bits as usize).div_ceil(4);
    let mut digits = String::with_capacity(digit_count + 64);
    while digits.len() < digit_count {
        let draw = node.gateway.random.next_u64().to_le_bytes();
        let start = node.gateway.config.incarnation.to_le_bytes();
        digits.push_str(&hex_digest(&[
            &node.gateway.config.cluster_secret,
            b"genpass",
            &start,
            &draw,
        ]));
    }
    digits.truncate(digit_count);
    out.bulk(digits.as_bytes());
}

/// `ACL DRYRUN username command [arg ...]`
fn dryrun(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let database = node.connection(client).db();
    let Some(user) = node.user(args[2]) else {
        return error_about(out, "ERR User '", args[2], "' not found");
    };
    match COMMANDS.lookup_request(&args[3..]) {
        None => error_about(out, "ERR Command '", args[3], "' not found"),
        Some(spec) if !spec.accepts_argument_count(args.len() - 3) => {
            out.error(kv::error_text::wrong_number_of_arguments(spec));
        }
        Some(spec) => match node
            .group
            .store()
            .state()
            .check_user(&user, spec, database, &args[3..])
        {
            Ok(()) => out.ok(),
            Err(denial) => out.bulk(&denial.explanation()),
        },
    }
}

/// ACL LOG RESET erases the traces of refusals.
fn kind_of_log(args: &[&[u8]]) -> Option<AuditKind> {
    is(args.get(2)?, "reset").then_some(AuditKind::Settings)
}

/// `ACL LOG [count | RESET]`: the refusals of this node's clients.
fn log(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let count = match args.get(2) {
        None => LOG_ENTRIES_SHOWN,
        Some(reset) if is(reset, "reset") => {
            node.gateway.stats.acl_log.clear();
            return out.ok();
        }
        Some(count) => match integer(count) {
            Some(count) => usize::try_from(count).unwrap_or(0),
            None => return out.error(NOT_AN_INTEGER),
        },
    };
    let entries = node.gateway.stats.acl_log.entries();
    out.array(entries.len().min(count));
    for entry in entries.take(count) {
        out.map(10);
        integer_field(out, "count", entry.count as i64);
        text_field(out, "reason", entry.reason);
        text_field(out, "context", entry.context);
        text_field(out, "object", &entry.object);
        text_field(out, "username", &entry.username);
        key(out, "age-seconds");
        out.double(node.gateway.now.wall_ms.saturating_sub(entry.wall_ms) as f64 / 1_000.0);
        text_field(out, "client-info", &entry.client);
        integer_field(out, "entry-id", entry.id as i64);
        integer_field(out, "timestamp-created", entry.created_ms as i64);
        integer_field(out, "timestamp-last-updated", entry.wall_ms as i64);
    }
}
