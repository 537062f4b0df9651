//! SLOWLOG, and Valkey's COMMANDLOG, whose type `slow` is the same log.

use crate::commands::prelude::*;
use crate::stats::slowlog::LogKind;

pub(crate) static ROWS: &[CommandSpec] = &[
    command(428, "slowlog", -2)
        .in_group(Group::Server, "2.2.12")
        .docs(
            "Inspects the log of slow commands.",
            "Depends on the subcommand",
            "",
        )
        .subcommands(&[
            subcommand(429, "slowlog", "get", -2)
                .in_group(Group::Server, "2.2.12")
                .flags(&[ADMIN, LOADING, STALE])
                .tips(&["request_policy:all_nodes", "nondeterministic_output"])
                .docs(
                    "Returns the latest entries of the slow log.",
                    "O(N), N being the number of entries replied",
                    "[count]",
                )
                .facts(&UNAUDITED)
                .session(&reporting(get)),
            help_row(430, "slowlog", Group::Server, "6.2.0"),
            subcommand(431, "slowlog", "len", 2)
                .in_group(Group::Server, "2.2.12")
                .flags(&[ADMIN, LOADING, STALE])
                .tips(&[
                    "request_policy:all_nodes",
                    "response_policy:agg_sum",
                    "nondeterministic_output",
                ])
                .docs("Counts the entries of the slow log.", "O(1)", "")
                .facts(&UNAUDITED)
                .session(&reporting(len)),
            subcommand(432, "slowlog", "reset", 2)
                .in_group(Group::Server, "2.2.12")
                .flags(&[ADMIN, LOADING, STALE])
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs(
                    "Empties the slow log.",
                    "O(N), N being the number of entries",
                    "",
                )
                .facts(&audited(AuditKind::Settings))
                .session(&in_place(reset)),
        ]),
    command(1872, "commandlog", -2)
        .in_group(Group::Server, "8.1.0")
        .level(5)
        .docs(
            "Inspects the logs of slow commands, large requests and large replies.",
            "Depends on the subcommand",
            "",
        )
        .subcommands(&[
            commandlog_row(1873, "get", 4)
                .like(Equivalent::SlowlogGet)
                .tips(&["request_policy:all_nodes", "nondeterministic_output"])
                .docs(
                    "Returns the latest entries of a log.",
                    "O(N), N being the number of entries replied",
                    "count <SLOW | LARGE-REQUEST | LARGE-REPLY>",
                )
                .facts(&UNAUDITED)
                .session(&reporting(get)),
            help_row(1874, "commandlog", Group::Server, "8.1.0").level(5),
            commandlog_row(1875, "len", 3)
                .like(Equivalent::SlowlogLen)
                .tips(&[
                    "request_policy:all_nodes",
                    "response_policy:agg_sum",
                    "nondeterministic_output",
                ])
                .docs(
                    "Counts the entries of a log.",
                    "O(1)",
                    "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
                )
                .facts(&UNAUDITED)
                .session(&reporting(len)),
            commandlog_row(1876, "reset", 3)
                .like(Equivalent::SlowlogReset)
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs(
                    "Empties a log.",
                    "O(N), N being the number of entries",
                    "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
                )
                .facts(&audited(AuditKind::Settings))
                .session(&in_place(reset)),
        ]),
];

/// Begins the row of a subcommand of COMMANDLOG.
const fn commandlog_row(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    subcommand(id, "commandlog", name, arity)
        .in_group(Group::Server, "8.1.0")
        .level(5)
        .flags(&[ADMIN, LOADING, STALE])
}

/// The default count of SLOWLOG GET.
const SHOWN_BY_DEFAULT: usize = 10;

/// `SLOWLOG GET [count]` and `COMMANDLOG GET count type`; -1 shows all.
fn get(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if is(args[0], "slowlog") && args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let count = match args.get(2).map(|count| integer(count)) {
        None => SHOWN_BY_DEFAULT,
        Some(Some(-1)) => usize::MAX,
        Some(Some(count)) if count >= 0 => usize::try_from(count).unwrap_or(usize::MAX),
        Some(_) => return out.error("ERR count should be greater than or equal to -1"),
    };
    let Some(kind) = log_kind(args, out) else {
        return;
    };
    let entries = node.gateway.command_logs.entries(kind).take(count);
    out.array(entries.len());
    for entry in entries {
        out.array(6);
        out.integer(entry.id);
        out.integer((entry.wall_ms / 1_000) as i64);
        out.integer(entry.amount as i64);
        bulks(out, &entry.args);
        out.bulk(entry.client_addr.as_bytes());
        out.bulk(&entry.client_name);
    }
}

/// `SLOWLOG LEN` and `COMMANDLOG LEN type`
fn len(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Some(kind) = log_kind(args, out) {
        out.integer(node.gateway.command_logs.entries(kind).len() as i64);
    }
}

/// `SLOWLOG RESET` and `COMMANDLOG RESET type`
fn reset(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Some(kind) = log_kind(args, out) {
        node.gateway.command_logs.clear(kind);
        out.ok();
    }
}

/// Returns the log that a request means, or replies with an error.
fn log_kind(args: &[&[u8]], out: &mut Encoder<'_>) -> Option<LogKind> {
    match args[args.len() - 1] {
        name if is(args[0], "slowlog") || is(name, "slow") => Some(LogKind::Slow),
        name if is(name, "large-request") => Some(LogKind::LargeRequest),
        name if is(name, "large-reply") => Some(LogKind::LargeReply),
        _ => {
            out.error("ERR type should be one of the following: slow, large-request, large-reply");
            None
        }
    }
}
