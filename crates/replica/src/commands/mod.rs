//! Session commands: those that concern the connection, the node or the cluster, not the keyspace.
//! Each runs on the gateway alone, in its place among the connection's other commands.
//!
//! Replies and error texts are those of Redis 7.0, byte for byte, wherever they mean the same here.
//! Where they cannot, the reply says what is so here: INFO has no field without a true value,
//! CONFIG SET reports the parameters that have no effect.

mod acl;
mod admission;
mod client;
mod client_kill;
mod client_list;
mod cluster;
mod command;
mod config;
mod connection;
mod debug;
mod info;
mod latency;
mod memory;
mod parameters;
mod password;
mod persistence;
mod pubsub;
pub(crate) mod quorate;
mod reply;
mod scripting;
mod server;
mod slowlog;
mod status;
mod tracking;
mod wait;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use admission::{
    NOAUTH, allowed_in_subscriber_mode, allowed_without_authentication, subscriber_mode_error,
};
pub(crate) use client::{close_idle, resume_paused, unblocked_wait};
pub(crate) use cluster::Link;
pub(crate) use config::{apply_local_config, check_config};
pub(crate) use debug::wake_sleepers;
pub(crate) use password::{is_wrong_login, log_denial};
pub(crate) use persistence::SAVE_IN_PROGRESS;
pub(crate) use scripting::reply_kill;
pub(crate) use wait::waits_for_copies;

use kv::CommandSpec;
use resp::Encoder;

use crate::config::ClientId;
use crate::deferred::Deferred;
use crate::encoding::Command;
use crate::kinds::{Kind, kind};
use crate::node::Node;

/// Runs a session command for a connected client. The arguments begin with the command and
/// subcommand names, and their arity has been checked.
pub(crate) type Handler = fn(&mut Node, ClientId, &[&[u8]], &mut Encoder<'_>);

/// Begins a command that is answered later, by [`Gateway::answer`](crate::gateway::Gateway::answer).
pub(crate) type Begin = fn(&mut Node, Deferred);

/// The order of a session command among the other requests of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// Runs in order, at any log position. The command neither reads keys nor affects later
    /// commands (PING, INFO, CONFIG GET).
    InPlace,
    /// Runs alone on its connection, because it changes the session (HELLO, SELECT).
    Alone,
    /// Runs at a confirmed read index, and holds back later commands. A subscription on a lagging
    /// node thus receives no old messages.
    ReadAlone,
    /// As [`Schedule::Alone`], once enough disks have the client's writes: WAIT.
    AfterCopies,
}

/// A session command.
#[derive(Clone, Copy)]
pub(crate) struct SessionCommand {
    pub(crate) schedule: Schedule,
    pub(crate) handler: Handler,
    /// Runs instead of the handler, except in a transaction.
    pub(crate) begin: Option<Begin>,
    /// Its replies are pushes: CLIENT REPLY does not silence them.
    pub(crate) is_push: bool,
}

/// Returns the implementation of a session command, or `None` for other commands. It is called once
/// per command at startup.
pub(crate) fn find(spec: &CommandSpec) -> Option<SessionCommand> {
    match spec.container {
        "" => top_level(spec.name),
        "acl" => acl::find(spec.name),
        "client" => client::find(spec.name),
        "cluster" => cluster::find(spec.name),
        "command" => command::find(spec.name),
        "config" => config::find(spec.name),
        "debug" => debug::find(spec.name),
        "function" => scripting::find_function(spec.name),
        "latency" => latency::find(spec.name),
        "memory" => memory::find(spec.name),
        "module" => server::find_module(spec.name),
        "object" | "xgroup" | "xinfo" => (spec.name == "help").then(|| in_place(command::help)),
        "pubsub" => pubsub::find(spec.name),
        "quorate" => quorate::find(spec.name),
        "script" => scripting::find_script(spec.name),
        "slowlog" => slowlog::find(spec.name),
        _ => None,
    }
}

fn top_level(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "ping" => in_place(connection::ping),
        "echo" => in_place(connection::echo),
        "quit" => alone(connection::quit),
        "reset" => alone(connection::reset),
        "hello" => alone(connection::hello),
        "auth" => alone(connection::auth),
        "select" => alone(connection::select),
        "subscribe" => push(read_alone(pubsub::subscribe)),
        "unsubscribe" => push(alone(pubsub::unsubscribe)),
        "psubscribe" => push(read_alone(pubsub::psubscribe)),
        "punsubscribe" => push(alone(pubsub::punsubscribe)),
        "ssubscribe" => push(read_alone(pubsub::ssubscribe)),
        "sunsubscribe" => push(alone(pubsub::sunsubscribe)),
        "command" => in_place(command::command),
        "info" => in_place(info::info),
        "time" => in_place(server::time),
        "role" => in_place(server::role),
        "lastsave" => in_place(persistence::lastsave),
        "bgsave" => in_place(persistence::bgsave),
        "save" => deferred(persistence::save),
        "lolwut" => in_place(server::lolwut),
        "shutdown" => alone(server::shutdown),
        "wait" => after_copies(wait::wait),
        "waitaof" => after_copies(wait::waitaof),
        "monitor" => alone(crate::monitor::monitor),
        "readonly" => in_place(cluster::readonly),
        "readwrite" => in_place(cluster::readwrite),
        "asking" => in_place(cluster::acknowledge),
        _ => return None,
    })
}

/// A command that runs in its place.
fn in_place(handler: Handler) -> SessionCommand {
    SessionCommand {
        schedule: Schedule::InPlace,
        handler,
        begin: None,
        is_push: false,
    }
}

/// A command that runs at a confirmed point of the log, and holds back what follows it.
fn read_alone(handler: Handler) -> SessionCommand {
    SessionCommand {
        schedule: Schedule::ReadAlone,
        handler,
        begin: None,
        is_push: false,
    }
}

/// A command that runs alone and is answered later. A transaction cannot wait for it.
fn deferred(begin: Begin) -> SessionCommand {
    SessionCommand {
        begin: Some(begin),
        ..alone(|_, _, _, out| out.error("ERR Command not allowed inside a transaction"))
    }
}

/// A command that runs alone, after its copies were made.
fn after_copies(handler: Handler) -> SessionCommand {
    SessionCommand {
        schedule: Schedule::AfterCopies,
        handler,
        begin: None,
        is_push: false,
    }
}

/// A command that runs while nothing else of its connection is in flight.
fn alone(handler: Handler) -> SessionCommand {
    SessionCommand {
        schedule: Schedule::Alone,
        handler,
        begin: None,
        is_push: false,
    }
}

/// A command whose replies are pushes.
fn push(command: SessionCommand) -> SessionCommand {
    SessionCommand {
        is_push: true,
        ..command
    }
}

/// Runs a session command in its place.
pub(crate) fn run_session_command(
    node: &mut Node,
    client: ClientId,
    command: &Command<'_>,
    out: &mut Encoder<'_>,
) {
    match kind(command.id) {
        Kind::Session(session_command) => {
            (session_command.handler)(node, client, &command.args, out);
        }
        Kind::Watch => crate::transaction::watch(node, client, command, out),
        Kind::Unwatch => {
            node.session(client).watches.clear();
            out.ok();
        }
        _ => out.error("ERR this command is not supported here"),
    }
}
