//! SLOWLOG.

use super::prelude::*;

pub(super) static ROWS: &[CommandSpec] = &[command(428, "slowlog", -2)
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
            .session(&in_place(get)),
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
            .session(&in_place(len)),
        subcommand(432, "slowlog", "reset", 2)
            .in_group(Group::Server, "2.2.12")
            .flags(&[ADMIN, LOADING, STALE])
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs(
                "Empties the slow log.",
                "O(N), N being the number of entries",
                "",
            )
            .session(&in_place(reset)),
    ])];

/// The default count of SLOWLOG GET.
const SHOWN_BY_DEFAULT: usize = 10;

/// `SLOWLOG GET [count]`; -1 shows all.
fn get(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let count = match args.get(2).map(|count| integer(count)) {
        None => SHOWN_BY_DEFAULT,
        Some(Some(-1)) => usize::MAX,
        Some(Some(count)) if count >= 0 => usize::try_from(count).unwrap_or(usize::MAX),
        Some(_) => return out.error("ERR count should be greater than or equal to -1"),
    };
    out.array(node.gateway.slowlog.len().min(count));
    for entry in node.gateway.slowlog.entries().take(count) {
        out.array(6);
        out.integer(entry.id);
        out.integer((entry.wall_ms / 1_000) as i64);
        out.integer(entry.duration_us as i64);
        out.array(entry.args.len());
        for arg in &entry.args {
            out.bulk(arg);
        }
        out.bulk(entry.client_addr.as_bytes());
        out.bulk(&entry.client_name);
    }
}

/// `SLOWLOG LEN`
fn len(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.integer(node.gateway.slowlog.len() as i64);
}

/// `SLOWLOG RESET`
fn reset(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.gateway.slowlog.clear();
    out.ok();
}
