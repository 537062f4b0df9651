//! Refusals, and the words that Redis has for them.

/// A request that its user may not make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The kind of right that is missing.
    pub reason: Reason,
    /// The command, key, channel or option that was refused.
    pub object: Vec<u8>,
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
        }
    }

    /// The text of the error reply.
    pub fn error(&self, context: Context) -> String {
        let object = String::from_utf8_lossy(&self.object);
        let command = format!("run the '{object}' command");
        let channels = "access one of the channels used as arguments";
        let [request, transaction, script] = match self.reason {
            Reason::Login => return "NOAUTH Authentication required.".into(),
            Reason::SortOption => {
                return format!(
                    "ERR {object} option of SORT denied due to insufficient ACL permissions."
                );
            }
            Reason::Command => [
                command.as_str(),
                "execute the command or subcommand",
                "run this command or subcommand",
            ],
            Reason::Key => [
                "access one of the keys used as arguments",
                "touch the specified keys",
                "access at least one of the keys mentioned in the command arguments",
            ],
            Reason::Channel => [
                channels,
                channels,
                "publish to the channel mentioned in the command",
            ],
        };
        match context {
            Context::Request => format!("NOPERM this user has no permissions to {request}"),
            Context::Transaction => format!(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC \
                 call. This command is no longer allowed for the following reason: no permission to {transaction}"
            ),
            Context::Script => format!("ERR The user executing the script can't {script}"),
        }
    }

    /// The reply to ACL DRYRUN.
    pub fn explanation(&self) -> Vec<u8> {
        let verb = match self.reason {
            Reason::Command => "run",
            _ => "access",
        };
        let before = format!("This user has no permissions to {verb} the '");
        [
            before.as_bytes(),
            &self.object,
            b"' ",
            self.reason.name().as_bytes(),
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
