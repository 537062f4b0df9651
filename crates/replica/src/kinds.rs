//! Classifies commands for dispatch, by their numbers.

use std::sync::LazyLock;

use kv::{CommandId, CommandSpec, Handler};

use crate::commands::{self, SessionCommand};

/// The path that a command takes.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// Reads the keyspace at a confirmed point of the log.
    Read,
    /// Goes through the log.
    Write,
    /// Concerns the connection, the node or the cluster.
    Session(SessionCommand),
    /// Opens a transaction.
    Multi,
    /// Executes the transaction.
    Exec,
    /// Discards the transaction.
    Discard,
    /// Remembers versions of keys.
    Watch,
    /// Forgets the watched keys.
    Unwatch,
    /// The command is in the table but has no implementation.
    Unsupported,
}

static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let mut kinds = Vec::new();
    set(&mut kinds, &kv::users::CHANGE, None);
    for spec in kv::all() {
        set(&mut kinds, spec, None);
        for subcommand in spec.subcommands {
            set(&mut kinds, subcommand, Some(spec));
        }
    }
    kinds
});

fn set(kinds: &mut Vec<Kind>, spec: &CommandSpec, container: Option<&CommandSpec>) {
    let index = usize::from(spec.id.0);
    if index >= kinds.len() {
        kinds.resize(index + 1, Kind::Unsupported);
    }
    kinds[index] = match spec.handler {
        Handler::Read(_) => Kind::Read,
        Handler::Write(_) => Kind::Write,
        Handler::Session if container.is_none() => match spec.name {
            "multi" => Kind::Multi,
            "exec" => Kind::Exec,
            "discard" => Kind::Discard,
            "watch" => Kind::Watch,
            "unwatch" => Kind::Unwatch,
            _ => commands::find(spec).map_or(Kind::Unsupported, Kind::Session),
        },
        Handler::Session => commands::find(spec).map_or(Kind::Unsupported, Kind::Session),
    };
}

/// Returns the path of the command with this number.
pub(crate) fn kind(id: CommandId) -> Kind {
    KINDS
        .get(usize::from(id.0))
        .copied()
        .unwrap_or(Kind::Unsupported)
}

/// Returns true if the replies of a command are pushes, which CLIENT REPLY does not silence.
pub(crate) fn is_push(id: CommandId) -> bool {
    matches!(kind(id), Kind::Session(command) if command.is_push)
}
