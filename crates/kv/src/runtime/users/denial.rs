//! Refusals, and the words that Redis has for them.

use crate::runtime::CommandId;

/// A request that its user may not make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The kind of right that is missing.
    pub reason: Reason,
    /// The command, key, channel or option that was refused.
    pub object: Vec<u8>,
    /// The name of the user whose rules refused it. Empty if the login failed.
    user: Box<[u8]>,
    /// True if all keys of a database are refused. [`Reason`] cannot grow.
    is_of_database: bool,
    pub(super) command: Option<CommandId>,
}

/// The kinds of rights, in the order in which they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The password is wrong, or the user is off or gone.
    Login,
    /// The command is not allowed.
    Command,
    /// A key is not allowed.
    Key,
    /// A channel is not allowed.
    Channel,
    /// BY or GET of SORT, by a user who may not read all keys.
    SortOption,
}

/// The place where a command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// A client sent it.
    Request,
    /// EXEC ran it.
    Transaction,
    /// A script or function called it.
    Script,
}

impl Denial {
    /// A refusal of `object`.
    pub fn new(reason: Reason, object: &[u8]) -> Denial {
        Denial {
            reason,
            object: object.into(),
            user: Box::default(),
            is_of_database: false,
            command: None,
        }
    }

    /// Returns the name of the user whose rules have refused the command, unless the login has failed.
    pub fn user(&self) -> Option<&[u8]> {
        Some(&*self.user).filter(|name| !name.is_empty())
    }

    pub(super) fn of_user(self, name: &[u8]) -> Denial {
        let user = name.into();
        Denial { user, ..self }
    }

    pub(super) fn of_database(self) -> Denial {
        Denial {
            is_of_database: true,
            ..self
        }
    }

    /// Returns the refused command, if its own rules have refused it.
    pub fn command(&self) -> Option<CommandId> {
        self.command
    }

    /// Returns the reason's name in ACL LOG.
    pub fn reason_name(&self) -> &'static str {
        if self.is_of_database {
            "database"
        } else {
            self.reason.name()
        }
    }

    /// The text of the error reply.
    pub fn error(&self, context: Context) -> String {
        let (request, transaction) = match self.reason {
            Reason::Login => return "NOAUTH Authentication required.".into(),
            Reason::SortOption => {
                let option = String::from_utf8_lossy(&self.object);
                return format!(
                    "ERR {option} option of SORT denied due to insufficient ACL permissions."
                );
            }
            Reason::Command => (
                String::from_utf8_lossy(&self.explanation()).into_owned(),
                "execute the command or subcommand",
            ),
            Reason::Key if self.is_of_database => (
                "No permissions to access database".into(),
                "access the database",
            ),
            Reason::Key => (
                "No permissions to access a key".into(),
                "touch the specified keys",
            ),
            Reason::Channel => (
                "No permissions to access a channel".into(),
                "access one of the channels used as arguments",
            ),
        };
        match context {
            Context::Request => format!("NOPERM {request}"),
            Context::Transaction => format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC \
                 call. This command is no longer allowed for the following reason: no permission to {transaction}"
            ),
            Context::Script => format!("ERR ACL failure in script: {request}"),
        }
    }

    /// The error that a script gets from Redis 7.0, and in an old log entry.
    pub(super) fn old_script_error(&self) -> String {
        let action = match self.reason {
            Reason::Login | Reason::SortOption => return self.error(Context::Script),
            Reason::Command => "run this command or subcommand",
            Reason::Key => "access at least one of the keys mentioned in the command arguments",
            Reason::Channel => "publish to the channel mentioned in the command",
        };
        format!("ERR The user executing the script can't {action}")
    }

    /// The reply to ACL DRYRUN.
    pub fn explanation(&self) -> Vec<u8> {
        if self.is_of_database {
            return [
                b"User ",
                &*self.user,
                b" has no permissions to access database ",
                &self.object,
            ]
            .concat();
        }
        let verb = match self.reason {
            Reason::Command => "run",
            _ => "access",
        };
        let lack = format!(" has no permissions to {verb} the '");
        let kind = self.reason.name().as_bytes();
        [
            b"User ",
            &*self.user,
            lack.as_bytes(),
            &self.object,
            b"' ",
            kind,
        ]
        .concat()
    }
}

impl Reason {
    /// The name in ACL LOG and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Login => "auth",
            Reason::Command => "command",
            Reason::Key | Reason::SortOption => "key",
            Reason::Channel => "channel",
        }
    }
}

impl Context {
    /// The name in ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Context::Request => "toplevel",
            Context::Transaction => "multi",
            Context::Script => "lua",
        }
    }
}
