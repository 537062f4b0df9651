//! Classifies commands for dispatch, by their numbers.

use std::sync::LazyLock;

use kv::row::GeneratedHelp;
use kv::{CommandId, CommandSpec, Handler};

use crate::commands::{self, COMMANDS, SessionCommand};

/// The path that a command takes.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// Reads the keyspace at a confirmed point of the log.
    Read,
    /// Goes through the log.
    Write,
    /// Concerns the connection, the node or the cluster.
    Session(SessionCommand),
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    /// The command is in the table but has no implementation.
    Unsupported,
}

impl Kind {
    /// Reads the path from a command's row.
    fn of(spec: &CommandSpec) -> Kind {
        match (spec.handler, spec.session) {
            (Handler::Read(_), _) => Kind::Read,
            (Handler::Write(_), _) => Kind::Write,
            (Handler::Session, None) => Kind::Unsupported,
            (Handler::Session, Some(code)) if code.is::<GeneratedHelp>() => {
                Kind::Session(commands::HELP)
            }
            (Handler::Session, Some(code)) => match code.downcast_ref::<SessionCommand>() {
                Some(command) => Kind::Session(*command),
                None => *code
                    .downcast_ref::<Kind>()
                    .expect("a row holds a SessionCommand or a Kind"),
            },
        }
    }
}

/// [`Kind::of`] for each command number.
static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let specs = (0..CommandId::LIMIT).map(|id| COMMANDS.by_id(CommandId(id)));
    specs
        .map(|spec| spec.map_or(Kind::Unsupported, Kind::of))
        .collect()
});

/// Returns the path of the command with this number.
#[inline]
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

/// Returns true for a session command that changes nothing.
pub fn only_reports(id: CommandId) -> bool {
    matches!(kind(id), Kind::Session(command) if command.is_repeatable)
}
