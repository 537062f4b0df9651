//! The options of CLIENT TRACKING.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::client::ClientId;

/// The options of one connection's CLIENT TRACKING.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    pub(crate) mode: Mode,
    /// NOLOOP: the client's own writes cause no invalidation.
    pub(crate) no_loop: bool,
    /// The connection that receives the invalidations, with its CLIENT ID.
    pub(crate) redirect: Option<(ClientId, u64)>,
    /// An invalidation was lost because that connection is gone.
    pub(crate) is_redirect_broken: bool,
    /// The prefixes of [`Mode::Broadcast`]. Only the empty one may overlap others.
    pub(crate) prefixes: BTreeSet<Bytes>,
    /// CLIENT CACHING has reversed the mode's default for the next command or transaction.
    pub(crate) is_reversed: bool,
    /// The invalidations of a relay's connection, until the endpoint takes them.
    pub(crate) relayed: relay::Changes,
}

/// The keys for which a client receives invalidations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// All keys that it reads.
    #[default]
    Reads,
    /// The keys that it reads after CLIENT CACHING YES.
    OptIn,
    /// The keys that it reads, except after CLIENT CACHING NO.
    OptOut,
    /// All keys with one of its prefixes.
    Broadcast,
}

impl Tracker {
    /// Returns true if the keys of the current read must be remembered.
    pub(crate) fn remembers(&self) -> bool {
        match self.mode {
            Mode::Reads => true,
            Mode::OptIn => self.is_reversed,
            Mode::OptOut => !self.is_reversed,
            Mode::Broadcast => false,
        }
    }

    /// Returns the reply of CLIENT GETREDIR: -1 without tracking, 0 without redirection.
    pub(crate) fn redirect_id(tracker: Option<&Tracker>) -> i64 {
        tracker.map_or(-1, |it| it.redirect.map_or(0, |(_, id)| id as i64))
    }
}
