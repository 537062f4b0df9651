//! Session commands: those that concern the connection, the node or the cluster, not the keyspace.
//! Each runs on the gateway alone, in its place among the connection's other commands.
//!
//! Each file declares its commands in `ROWS`. A row holds the description, schedule and handler.
//! [`COMMANDS`] joins them with the data commands at compile time.
//!
//! Replies and error texts match Redis 8.8 wherever they have the same meaning. INFO omits fields
//! that have no true value here, and CONFIG SET reports parameters that have no effect.

mod acl;
mod admission;
mod answers;
mod backup;
mod client;
mod client_filter;
mod client_kill;
mod client_list;
mod cluster;
mod command;
mod config;
mod connection;
mod debug;
mod deferred;
mod facts;
mod info;
pub(crate) mod kinds;
mod latency;
mod member_changes;
mod memory;
mod migrate;
mod modules;
mod other_nodes;
mod parameters;
mod password;
mod persistence;
mod prelude;
mod pubsub;
mod quorate;
mod replication;
mod reply;
mod role;
mod scripting;
mod sentinel;
mod server;
mod shard;
mod slowlog;
mod status;
mod subscriber_counts;
mod tracking;
pub(crate) mod transaction;
mod wait;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use admission::{
    NOAUTH, allowed_in_subscriber_mode, allowed_while_busy, allowed_without_authentication,
    subscriber_mode_error,
};
pub(crate) use client::{close_idle, unblocked_wait};

pub(crate) use cluster::unsharded_error;

pub use config::NodeParameter;
pub(crate) use config::{apply_local_config, check_config};

pub(crate) use password::{is_wrong_login, log_denial};

pub(crate) use sentinel::access::{excludes_users, refusal as sentinel_refusal};
pub(crate) use sentinel::events::{announce_switch, note_master};
pub(crate) use sentinel::view::awaits_master;

pub use status::{MemberReport, RaftReport, ScriptReport, ServerReport, StatusReport};

pub(crate) use wait::waits_for_copies;

use group::entry::command::Command;
use kv::CommandTable;
use resp::Encoder;

use crate::client::ClientId;
use crate::node::Node;
use crate::session::blocked::Deferred;

use self::kinds::{Kind, kind};

/// All commands of the server: the data commands of [`kv`], and the session commands.
pub static COMMANDS: CommandTable = kv::DATA_COMMANDS.extended(&[
    acl::ROWS,
    client::ROWS,
    cluster::ROWS,
    command::ROWS,
    config::ROWS,
    connection::ROWS,
    debug::ROWS,
    info::ROWS,
    latency::ROWS,
    memory::ROWS,
    migrate::ROWS,
    persistence::ROWS,
    pubsub::ROWS,
    quorate::ROWS,
    replication::ROWS,
    scripting::ROWS,
    sentinel::ROWS,
    server::ROWS,
    slowlog::ROWS,
    transaction::ROWS,
    wait::ROWS,
]);

/// Runs a session command for a connected client. The arguments begin with the command and
/// subcommand names, and their arity has been checked.
pub(crate) type Handler = fn(&mut Node, ClientId, &[&[u8]], &mut Encoder<'_>);

/// Begins a command that is answered later, by `Gateway::answer`.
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
    /// As [`Schedule::Alone`], but waits briefly for a leader: SENTINEL MASTERS.
    AfterElection,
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

impl SessionCommand {
    const fn new(schedule: Schedule, handler: Handler) -> Self {
        SessionCommand {
            schedule,
            handler,
            begin: None,
            is_push: false,
        }
    }

    /// Answers later through `begin`. The handler then runs only in a transaction.
    const fn deferring(mut self, begin: Begin) -> Self {
        self.begin = Some(begin);
        self
    }
}

/// The HELP subcommand of any container.
pub(crate) const HELP: SessionCommand = in_place(command::help);

/// A command that replies OK, because it asks for something that always holds here.
const NO_EFFECT: SessionCommand = in_place(|_, _, _, out| out.ok());

/// Tips for a report that differs between nodes, or between shards.
const EACH_NODE_TIPS: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_nodes",
    "response_policy:special",
];
const EACH_SHARD_TIPS: &[&str] = &[
    "nondeterministic_output",
    "request_policy:all_shards",
    "response_policy:special",
];

const fn in_place(handler: Handler) -> SessionCommand {
    SessionCommand::new(Schedule::InPlace, handler)
}

const fn alone(handler: Handler) -> SessionCommand {
    SessionCommand::new(Schedule::Alone, handler)
}

const fn read_alone(handler: Handler) -> SessionCommand {
    SessionCommand::new(Schedule::ReadAlone, handler)
}

const fn after_copies(handler: Handler) -> SessionCommand {
    SessionCommand::new(Schedule::AfterCopies, handler)
}

const fn after_election(handler: Handler) -> SessionCommand {
    SessionCommand::new(Schedule::AfterElection, handler)
}

/// A command that runs alone and is answered later. A transaction cannot wait for it.
const fn deferred(begin: Begin) -> SessionCommand {
    alone(|_, _, _, out| out.error("ERR Command not allowed inside a transaction")).deferring(begin)
}

/// A command whose replies are pushes.
const fn push(mut command: SessionCommand) -> SessionCommand {
    command.is_push = true;
    command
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
        Kind::Watch => transaction::watch(node, client, command, out),
        Kind::Unwatch => {
            node.session(client).unwatch();
            out.ok();
        }
        _ => out.error("ERR this command is not supported here"),
    }
}
