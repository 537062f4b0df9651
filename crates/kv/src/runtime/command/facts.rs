//! The facts by which the guards treat a command.
//!
//! The audit log, the gate and the memory limit read a row's [`Facts`], and never a command's name.

use super::spec::{CommandSpec, Group};
use crate::runtime::gate::Prefetch;

/// The facts of one command. A row states them with [`CommandSpec::facts`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Facts {
    /// `None` if the row does not say. A test then refuses an administrative command, and a write without keys.
    pub audit: Option<Audit>,
    pub audited_words: AuditedWords,
    pub served_early: ServedEarly,
    pub(crate) opens: Opens,
    /// `None` for the usual reach of the command's family.
    reach: Option<Reach>,
    pub(crate) prefetch: Option<Prefetch>,
    pub(crate) growth: Growth,
}

/// The requests of a command that get a line in the audit log.
#[derive(Clone, Copy, Debug)]
pub enum Audit {
    Never,
    Always(AuditKind),
    /// The function decides. It gets the same arguments as a handler.
    ByArguments(fn(&[&[u8]]) -> Option<AuditKind>),
}

/// The field `event` of a line in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    Login,
    Refusal,
    Users,
    Settings,
    Members,
    Flush,
    Copy,
    /// A change of functions, stored scripts, search indexes or feeds.
    Definitions,
    /// A request that ends or holds the work of other clients.
    Clients,
}

/// The arguments that a line of the audit log shows. None may be a password or a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditedWords {
    /// This many of the first ones.
    First(usize),
    /// The selected database instead.
    Database,
    /// Names of users.
    Users,
    /// A user and its rules, if those are valid.
    Rules,
    /// The names in pairs of a parameter and a value.
    Parameters,
    /// A host and a port, unless a login has taken their place.
    Target,
    /// The first line of a library's code, which has its name.
    Library,
}

/// The unready nodes that serve a command, although they refuse other administrative ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedEarly {
    Never,
    /// A node of a shard that lacks the cluster's users.
    WithoutUsers,
    /// That node, and also one that a failover has left behind before it has applied a level or any user.
    AfterFailover,
}

/// The cases in which a command needs more of a value than its cold form has. Scripts pay by this fact, so it changes
/// only with a new feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Opens {
    /// Always, unless a command on strings or on any key only overwrites or removes the value.
    ByAccess,
    Never,
    Always,
}

/// The places of a long list or stream that a command can read. Scripts pay by this fact too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Nothing,
    /// The usual reach of a command on lists: it works from an end.
    Ends,
    /// The usual reach of a command on streams: its arguments can name any place.
    Anywhere,
}

/// The rule by which a full store treats a write. It is part of the log's meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Growth {
    /// The flag `denyoom` alone decides.
    ByFlag,

    // These have the flag, but a worker needs them for its job.
    /// Moves one element from its first list to its second.
    Move,
    /// Can renew a lock: it has a key, a value and options.
    Lock,

    // These enlarge a key without the flag.
    /// Adds a time to live, which is its second argument.
    Expiry,
    /// Adds a time to live by an option.
    ExpiryOption,
    /// Adds a time to live to fields, which is its second argument.
    FieldExpiry,
    /// Adds a time to live to fields by an option.
    FieldExpiryOption,
    /// Gives a key another name.
    Name,
    /// Creates its second key.
    Destination,

    // These enlarge a consumer group without the flag.
    /// Creates its consumer, and with FORCE also pending entries.
    Claim,
    /// Creates pending entries with FORCE.
    Release,
    /// Creates its consumer, and pending entries for the entries that it delivers.
    Delivery,
}

/// The facts of a row that states none. Each builder below changes one of them.
pub const USUAL: Facts = Facts {
    audit: None,
    audited_words: AuditedWords::First(2),
    served_early: ServedEarly::Never,
    opens: Opens::ByAccess,
    reach: None,
    prefetch: None,
    growth: Growth::ByFlag,
};

/// The facts of a command that needs no line in the audit log.
pub const UNAUDITED: Facts = Facts {
    audit: Some(Audit::Never),
    ..USUAL
};

/// Begins the facts of a command whose requests all get a line.
pub const fn audited(kind: AuditKind) -> Facts {
    Facts {
        audit: Some(Audit::Always(kind)),
        ..USUAL
    }
}

/// Begins the facts of a command whose arguments decide.
pub const fn audited_by(kind_of: fn(&[&[u8]]) -> Option<AuditKind>) -> Facts {
    Facts {
        audit: Some(Audit::ByArguments(kind_of)),
        ..USUAL
    }
}

impl Facts {
    pub const fn showing(mut self, words: AuditedWords) -> Self {
        self.audited_words = words;
        self
    }

    pub const fn served(mut self, nodes: ServedEarly) -> Self {
        self.served_early = nodes;
        self
    }

    pub(crate) const fn opens(mut self, opens: Opens) -> Self {
        self.opens = opens;
        self
    }

    pub(crate) const fn reaches(mut self, reach: Reach) -> Self {
        self.reach = Some(reach);
        self
    }

    pub(crate) const fn prefetches(mut self, prefetch: Prefetch) -> Self {
        self.prefetch = Some(prefetch);
        self
    }

    pub(crate) const fn grows(mut self, growth: Growth) -> Self {
        self.growth = growth;
        self
    }
}

impl AuditKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::Refusal => "refusal",
            Self::Users => "users",
            Self::Settings => "settings",
            Self::Members => "members",
            Self::Flush => "flush",
            Self::Copy => "copy",
            Self::Definitions => "definitions",
            Self::Clients => "clients",
        }
    }

    /// Returns true if the node's log has such events even without an audit log.
    pub fn is_always_logged(self) -> bool {
        matches!(self, Self::Flush | Self::Users)
    }
}

impl CommandSpec {
    /// Returns the kind of a request's line in the audit log, if it gets one. The arity must be right.
    pub fn audit_kind(&self, args: &[&[u8]]) -> Option<AuditKind> {
        match self.facts.audit? {
            Audit::Never => None,
            Audit::Always(kind) => Some(kind),
            Audit::ByArguments(kind_of) => kind_of(args),
        }
    }

    pub(crate) fn reach(&self) -> Reach {
        self.facts.reach.unwrap_or(match self.group {
            Group::List => Reach::Ends,
            Group::Stream => Reach::Anywhere,
            _ => Reach::Nothing,
        })
    }

    #[inline]
    pub(crate) fn growth(&self) -> Growth {
        self.facts.growth
    }
}
