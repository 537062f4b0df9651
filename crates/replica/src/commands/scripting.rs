//! The parts of SCRIPT and FUNCTION that concern the running script.

use kv::Kill;
use resp::Encoder;

use crate::config::ClientId;
use crate::deferred::Deferred;
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};
use crate::gateway::GroupRequest;
use crate::node::Node;

use super::reply::key;
use super::{SessionCommand, command, in_place};

pub(super) fn find_function(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "stats" => in_place(function_stats),
        "kill" => SessionCommand {
            begin: Some(begin_kill),
            ..in_place(kill)
        },
        "help" => in_place(command::help),
        _ => return None,
    })
}

pub(super) fn find_script(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "kill" => SessionCommand {
            begin: Some(begin_kill),
            ..in_place(kill)
        },
        "help" => in_place(command::help),
        _ => return None,
    })
}

/// `FUNCTION STATS`
fn function_stats(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let (libraries, functions) = node.group.machine.store.function_counts();
    let running = node.group.machine.store.running_function();
    if running.is_none() && node.gateway.busy.is_some() {
        return out.error(BUSY_SCRIPT);
    }
    out.map(2);
    key(out, "running_script");
    match running {
        None => out.null(),
        Some((name, request)) => {
            let since_us = node
                .gateway
                .busy
                .map_or(node.gateway.now.mono_us, |(_, since_us)| since_us);
            out.map(3);
            key(out, "name");
            out.bulk(&name);
            key(out, "command");
            out.array(request.len());
            for argument in &request {
                out.bulk(argument);
            }
            key(out, "duration_ms");
            out.integer((node.gateway.now.mono_us.saturating_sub(since_us) / 1_000) as i64);
        }
    }
    key(out, "engines");
    out.map(1);
    key(out, "LUA");
    out.map(2);
    key(out, "libraries_count");
    out.integer(libraries as i64);
    key(out, "functions_count");
    out.integer(functions as i64);
}

/// `SCRIPT KILL` and `FUNCTION KILL`
fn begin_kill(node: &mut Node, client: Deferred) {
    let is_function = client.args()[0].eq_ignore_ascii_case(b"function");
    let store = &node.group.machine.store;
    match (store.kill_script(is_function), store.paused_command()) {
        (Kill::Replicated, Some(script)) => node
            .gateway
            .requests
            .push(GroupRequest::KillScript(client, script)),
        (kill, _) => node
            .gateway
            .answer(client, |out| reply_kill(kill, is_function, out)),
    }
}

/// The same in a transaction, which cannot wait for the log.
fn kill(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_function = args[0].eq_ignore_ascii_case(b"function");
    reply_kill(
        node.group.machine.store.kill_script(is_function),
        is_function,
        out,
    );
}

pub(crate) fn reply_kill(kill: Kill, is_function: bool, out: &mut Encoder<'_>) {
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
