//! TIME, SHUTDOWN, LOLWUT and MONITOR, and the rows of ROLE and MODULE.

use std::fmt::Write as _;

use crate::client::Shutdown;
use crate::commands::modules;
use crate::commands::prelude::*;
use crate::commands::replication::role;

/// Begins the row of a command of this file.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity).in_group(Group::Server, since)
}

pub(crate) static ROWS: &[CommandSpec] = &[
    row(418, "time", 1, "2.6.0")
        .flags(&[LOADING, STALE, FAST])
        .tips(&["nondeterministic_output"])
        .docs("Returns the time of the node's clock.", "O(1)", "")
        .session(&reporting(time)),
    row(419, "role", 1, "2.8.12")
        .flags(&[NOSCRIPT, LOADING, STALE, FAST])
        .categories(&[category::ADMIN, category::DANGEROUS])
        .docs("Returns the role of the node in its cluster.", "O(1)", "")
        .facts(&UNAUDITED)
        .session(&reporting(role::role)),
    command(441, "module", -2)
        .in_group(Group::Server, "4.0.0")
        .docs(
            "Inspects the built-in modules.",
            "Depends on the subcommand",
            "",
        )
        .subcommands(&[
            help_row(442, "module", Group::Server, "5.0.0"),
            subcommand(443, "module", "list", 2)
                .in_group(Group::Server, "4.0.0")
                .flags(&[ADMIN, NOSCRIPT])
                .tips(&["nondeterministic_output_order"])
                .docs("Lists the loaded modules.", "O(1)", "")
                .facts(&UNAUDITED)
                .session(&reporting(|_, _, _, out| modules::list(out))),
            subcommand(444, "module", "load", -3)
                .in_group(Group::Server, "4.0.0")
                .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING])
                .docs("Loads a module.", "O(1)", "path [arg [arg ...]]")
                .refused("modules are not supported"),
            subcommand(445, "module", "loadex", -3)
                .in_group(Group::Server, "7.0.0")
                .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING])
                .docs(
                    "Loads a module with settings.",
                    "O(1)",
                    "path [CONFIG name value [CONFIG name value ...]] [ARGS arg [args ...]]",
                )
                .refused("modules are not supported"),
            subcommand(446, "module", "unload", 3)
                .in_group(Group::Server, "4.0.0")
                .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING])
                .docs("Unloads a module.", "O(1)", "name")
                .refused("modules are not supported; JSON, search and Bloom filters are built in"),
        ]),
    row(462, "shutdown", -1, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE, NO_MULTI, ALLOW_BUSY])
        .docs(
            "Stops the node, after handing over leadership and finishing what is in \
             flight.",
            "O(1)",
            "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
        )
        .facts(&audited(AuditKind::Members))
        .session(&alone(shutdown)),
    row(470, "failover", -1, "6.2.0")
        .flags(&[ADMIN, NOSCRIPT, STALE])
        .docs(
            "Promotes a replica to primary.",
            "O(1)",
            "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]",
        )
        .facts(&audited(AuditKind::Members))
        .refused(
            "leadership moves by itself when the leader stops, which hands over first if \
             told to stop by SIGTERM",
        ),
    row(499, "monitor", 1, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
        .docs("Streams the commands of this node's clients.", "O(1)", "")
        .facts(&audited(AuditKind::Copy))
        .session(&alone(monitor)),
    row(478, "lolwut", -1, "5.0.0")
        .flags(&[READONLY, FAST])
        .docs(
            "Draws the cluster.",
            "O(N), N being the number of nodes",
            "[VERSION version]",
        )
        .session(&reporting(lolwut)),
];

/// `TIME`: seconds and microseconds of the clock that absolute expiries go by. It is read in milliseconds.
fn time(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let wall_ms = node.group.wall_ms();
    out.array(2);
    out.bulk_i64((wall_ms / 1_000) as i64);
    out.bulk_i64((wall_ms % 1_000 * 1_000) as i64);
}

/// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]`. There is nothing to save, so NOSAVE, NOW and
/// FORCE all mean: without handing leadership over first. No reply: the connection ends.
fn shutdown(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (mut save, mut nosave, mut at_once, mut abort) = (false, false, false, false);
    for option in &args[1..] {
        match option {
            option if is(option, "save") => save = true,
            option if is(option, "nosave") => nosave = true,
            option if is(option, "now") || is(option, "force") => at_once = true,
            option if is(option, "abort") => abort = true,
            _ => return out.error(SYNTAX),
        }
    }
    if (save && nosave) || (abort && args.len() > 2) {
        return out.error(SYNTAX);
    }
    if abort {
        return out.error("ERR No shutdown in progress.");
    }
    node.gateway.errands.shutdown = Some(Shutdown {
        now: nosave || at_once,
    });
}

/// `LOLWUT [VERSION version]`: the cluster as it is, drawn.
fn lolwut(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let [_, version, number, ..] = *args
        && is(version, "version")
        && integer(number).is_none()
    {
        return out.error(NOT_AN_INTEGER);
    }
    text(out, drawing(node).as_bytes());
}

/// A box per member, the leader's crowned; the lost ones are faint.
fn drawing(node: &Node) -> String {
    let mut lines = [const { String::new() }; 4];
    for (place, (id, member)) in node.group.members().iter().enumerate() {
        let joint = if place == 0 { " " } else { "-" };
        let is_there = member.connected || *id == node.gateway.config.node;
        let side = if is_there { '|' } else { ':' };
        let crown = if node.group.consensus().leader == Some(*id) {
            "\\|/"
        } else {
            "   "
        };
        let _ = write!(lines[0], "   {crown}  ");
        let _ = write!(lines[1], "  .---. ");
        let _ = write!(lines[2], "{joint}{joint}{side}{:^3}{side}-", id.0);
        let _ = write!(lines[3], "  '---' ");
    }
    let middle = lines[2].trim_end_matches('-').to_owned();
    let all = node.group.ids(true).count();
    format!(
        "{}\n{}\n{middle}\n{}\n\n{} of {all} agree, and what is said stays said.\n\nQuorate ver. {}\n",
        lines[0].trim_end(),
        lines[1].trim_end(),
        lines[3].trim_end(),
        all / 2 + 1,
        node.gateway.config.info.version,
    )
}

/// `MONITOR`
fn monitor(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.gateway.watchers.monitors.insert(client);
    node.connection(client).is_monitor = true;
    out.ok();
}
