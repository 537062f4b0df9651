//! The parts of SCRIPT and FUNCTION that concern the running script.

use kv::Kill;

use crate::commands::prelude::*;
use crate::connection::blocked::Awaited;
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};

pub(crate) static ROWS: &[CommandSpec] = &[
    data_row("", "function").subcommands(&[
        data_row("function", "flush"),
        help_row(802, "function", Group::Scripting, "7.0.0").categories(&[category::SCRIPTING]),
        data_row("function", "list"),
        subcommand(804, "function", "stats", 2)
            .in_group(Group::Scripting, "7.0.0")
            .flags(&[NOSCRIPT, ALLOW_BUSY])
            .categories(&[category::SCRIPTING])
            .tips(EACH_SHARD_TIPS)
            .docs(
                "Describes the function that runs, and the engines.",
                "O(1)",
                "",
            )
            .shards(kv::ShardRule::EachAny)
            .session(&in_place(function_stats)),
        data_row("function", "load"),
        data_row("function", "delete"),
        data_row("function", "dump"),
        data_row("function", "restore"),
        subcommand(819, "function", "kill", 2)
            .in_group(Group::Scripting, "7.0.0")
            .flags(&[NOSCRIPT, ALLOW_BUSY])
            .categories(&[category::SCRIPTING])
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
            .docs("Stops the function that runs.", "O(1)", "")
            .shards(kv::ShardRule::EachAny)
            .facts(&audited(AuditKind::Clients))
            .session(&in_place(kill).deferring(begin_kill)),
    ]),
    data_row("", "script").subcommands(&[
        data_row("script", "exists"),
        data_row("script", "flush"),
        help_row(808, "script", Group::Scripting, "5.0.0").categories(&[category::SCRIPTING]),
        data_row("script", "load"),
        data_row("script", "show"),
        subcommand(814, "script", "kill", 2)
            .in_group(Group::Scripting, "2.6.0")
            .flags(&[NOSCRIPT, ALLOW_BUSY])
            .categories(&[category::SCRIPTING])
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
            .docs("Stops the script that runs.", "O(1)", "")
            .shards(kv::ShardRule::EachAny)
            .facts(&audited(AuditKind::Clients))
            .session(&in_place(kill).deferring(begin_kill)),
    ]),
];

/// `FUNCTION STATS`
fn function_stats(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let (libraries, functions) = node.group.store().function_counts();
    let running = node.group.store().running_function();
    if running.is_none() && node.gateway.busy_script().is_some() {
        return out.error(BUSY_SCRIPT);
    }
    out.map(2);
    key(out, "running_script");
    match running {
        None => out.null(),
        Some((name, request)) => {
            let duration_ms = node.gateway.busy_script().map_or(0, |(_, ms)| ms);
            out.map(3);
            text_field(out, "name", &name);
            key(out, "command");
            bulks(out, &request);
            integer_field(out, "duration_ms", duration_ms as i64);
        }
    }
    key(out, "engines");
    out.map(1);
    key(out, "LUA");
    out.map(2);
    integer_field(out, "libraries_count", libraries as i64);
    integer_field(out, "functions_count", functions as i64);
}

/// `SCRIPT KILL` and `FUNCTION KILL`
fn begin_kill(node: &mut Node, client: Deferred) {
    let is_function = client.args()[0].eq_ignore_ascii_case(b"function");
    let store = node.group.store();
    match (
        store.state().paused_script.kill(is_function),
        store.paused_command(),
    ) {
        (Kill::Replicated, Some(script)) => {
            let timeout_us = node.gateway.timeout_us();
            node.gateway
                .wait_for(client, Awaited::Kill(script), Some(timeout_us));
        }
        (kill, _) => node
            .gateway
            .answer(client, |out| reply_kill(kill, is_function, out)),
    }
}

/// Writes the reply to a kill if the log has decided it, or if it is overdue.
pub(crate) fn poll_kill(
    node: &Node,
    script: kv::PausedCommand,
    overdue_ms: Option<u64>,
    out: &mut Encoder<'_>,
) {
    let kill = match node.group.store().paused_command() == Some(script) {
        true => node
            .group
            .store()
            .state()
            .paused_script
            .kill(script.is_function),
        false => Kill::NotBusy,
    };
    if kill != Kill::Replicated {
        reply_kill(kill, script.is_function, out);
    } else if let Some(waited_ms) = overdue_ms {
        out.error(format!("UNCERTAIN no majority confirmed the kill within {waited_ms} ms, it may or may not take effect"));
    }
}

impl Node<'_> {
    /// Returns true if a client waits for the kill of the paused script.
    pub fn wants_kill(&self) -> bool {
        let paused = self.group.store().paused_command();
        self.gateway.awaits_any(
            |awaited| matches!(awaited, Awaited::Kill(script) if Some(*script) == paused),
        )
    }
}

/// The same commands in a transaction, which cannot wait for the log.
fn kill(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_function = args[0].eq_ignore_ascii_case(b"function");
    reply_kill(
        node.group.store().state().paused_script.kill(is_function),
        is_function,
        out,
    );
}

fn reply_kill(kill: Kill, is_function: bool, out: &mut Encoder<'_>) {
    match kill {
        Kill::Killed => out.ok(),
        Kill::HasWritten => out.error(
            "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait \
             the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
        ),
Kill::Replicated => out.error("UNKILLABLE The script was not killed: send the command outside of MULTI."),
Kill::OtherKind if is_function => out.error(BUSY_SCRIPT),
Kill::OtherKind => out.error(BUSY_FUNCTION),
Kill::NotBusy => out.error("NOTBUSY No scripts in execution right now."),
    }
}
