//! The parts of SCRIPT and FUNCTION that concern this node alone.

use kv::Kill;
use resp::Encoder;

use crate::config::ClientId;
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};
use crate::node::Node;

use super::reply::key;
use super::{SessionCommand, command, in_place};

pub(super) fn find_function(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "stats" => in_place(function_stats),
        "kill" => in_place(function_kill),
        "help" => in_place(command::help),
        _ => return None,
    })
}

pub(super) fn find_script(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "kill" => in_place(script_kill),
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

/// `SCRIPT KILL`
fn script_kill(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    match node.group.machine.store.kill_script(false) {
        Kill::OtherKind => out.error(BUSY_FUNCTION),
        other => reply_kill(other, out),
    }
}

/// `FUNCTION KILL`
fn function_kill(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    match node.group.machine.store.kill_script(true) {
        Kill::OtherKind => out.error(BUSY_SCRIPT),
        other => reply_kill(other, out),
    }
}

fn reply_kill(kill: Kill, out: &mut Encoder<'_>) {
    match kill {
        Kill::Killed => out.ok(),
        Kill::HasWritten => out.error(
            "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait \
             the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
        ),
        Kill::Replicated { steps_left } => out.error(format!(
            "UNKILLABLE Every node runs this script, so that none may stop it alone. It is stopped after {steps_left} \
             more steps at the latest (script-steps-max). A script called by EVAL_RO can be killed."
        )),
        Kill::NotBusy | Kill::OtherKind => out.error("NOTBUSY No scripts in execution right now."),
    }
}
