//! The parts of a connection that only shards need: one for a relay's client, and one for its inner session.

use std::sync::Arc;

use kv::users::Caller;
use resp::Protocol;

use super::blocked::Sequel;
use super::{Connection, Multi, ReplyEnd};

/// The state of a client that uses this node's relay.
#[derive(Debug, Default)]
pub(crate) struct Relayed {
    /// The number of timed requests at the relay, and the sum of their starts.
    pub(super) starts: (u64, u128),
    /// The transaction at the relay, if it has session commands.
    pub(crate) exec: Option<Box<Multi>>,
    /// True if the request at the relay was the only command of a transaction, so that its reply is an array.
    pub(crate) is_sole_command: bool,
    /// The sequel of the request at the relay, which runs alone.
    pub(crate) sequel: Option<Box<Sequel>>,
    /// True if the request at the relay is an `@attach` that fences branches.
    pub(crate) is_fencing: bool,
    /// True if the relay has options of this client's CLIENT TRACKING.
    pub(crate) is_tracked: bool,
    /// The facts of the context that the relay has, if they are known.
    pub(crate) context: Option<ContextFacts>,
    /// The room that the account keeps for the replies to the pops at the relay.
    pub(super) promised_bytes: usize,
    /// True from a pop until the relay has answered all requests.
    pub(crate) has_pops: bool,
    /// The last reply since then.
    pub(crate) last_reply: Option<ReplyEnd>,
}

/// The parts of a [`relay::Context`] that can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ContextFacts {
    pub(crate) caller: Caller,
    pub(crate) protocol: Protocol,
    pub(crate) database: u8,
    pub(crate) no_touch: bool,
}

impl Relayed {
    /// Notes the start of a request that does not wait by design.
    pub(crate) fn note_start(&mut self, now_us: u64) {
        let (count, sum_us) = self.starts;
        self.starts = (count + 1, sum_us + u128::from(now_us));
    }

    /// Takes a start for a reply. It is their mean, which keeps the sum of all times exact.
    pub(crate) fn take_start_us(&mut self) -> Option<u64> {
        let (count, sum_us) = self.starts;
        let start_us = sum_us.checked_div(count.into())?;
        self.starts = (count - 1, sum_us - start_us);
        Some(start_us as u64)
    }
}

/// The state of the session at the far end of a relay's inner connection.
#[derive(Debug, Default)]
pub(crate) struct Inner {
    /// True if the relay knows the marks of [`relay::Sessions::use_marks`].
    pub(crate) uses_marks: bool,
    /// The keys for which the relay wants a share of a query.
    pub(crate) wanted_share: Option<Arc<kv::Extent>>,
    /// The count or list of keys that the relay wants.
    pub(crate) cover: Option<Box<Cover>>,
    /// True if the relay wants to confirm the next read, and the stamp of the last such read.
    pub(crate) stamps_read: bool,
    pub(crate) read_stamp: Option<Box<kv::ReadStamp>>,
    /// The most bytes of replies to one batch for which the relay's node has memory.
    pub(crate) reply_bytes_max: Option<usize>,
}

/// The slots or keys that a relay wants of a read, and the note on the reply once that is made.
#[derive(Debug)]
pub(crate) struct Cover {
    pub(crate) wanted: Arc<kv::Extent>,
    pub(crate) note: Option<Result<kv::CoverNote, String>>,
}

impl Connection {
    /// Returns the part for the relay, which the first call creates.
    #[inline]
    pub(crate) fn relayed_mut(&mut self) -> &mut Relayed {
        self.relayed.get_or_insert_default()
    }

    /// Returns the part of an inner session, which the first call creates.
    pub(crate) fn inner_mut(&mut self) -> &mut Inner {
        self.inner.get_or_insert_default()
    }

    #[inline]
    pub(crate) fn inner(&self) -> Option<&Inner> {
        self.inner.as_deref()
    }

    #[inline]
    pub(crate) fn uses_marks(&self) -> bool {
        self.inner().is_some_and(|it| it.uses_marks)
    }

    #[inline]
    pub(crate) fn is_tracked_by_relay(&self) -> bool {
        self.relayed.as_ref().is_some_and(|it| it.is_tracked)
    }

    pub(super) fn promised_bytes(&self) -> usize {
        self.relayed.as_ref().map_or(0, |it| it.promised_bytes)
    }

    /// Returns the memory of both parts.
    pub(super) fn relay_bytes(&self) -> usize {
        let relayed_bytes = self.relayed.as_deref().map_or(0, |it| {
            size_of_val(it) + it.exec.as_ref().map_or(0, |multi| multi.commands.len())
        });
        relayed_bytes + self.inner().map_or(0, size_of_val)
    }
}
