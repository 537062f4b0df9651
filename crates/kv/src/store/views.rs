//! Lets the node bound the memory that frozen views cost. No call here changes the state.
//!
//! A write copies what it shares with a view, a moving range or a search index. No charge may depend on that, so the
//! allocator counts those copies: after each sample of its memory, the node gives the writes an *allowance*. The write
//! that exceeds it is the last before the next sample, also within a transaction or a script.

use super::Store;
use crate::runtime::ViewLease;

impl Store {
    /// Revokes the views that have not advanced since the last call. Returns true if there was one.
    ///
    /// A moving range loses the values that it has sent, because it keeps them only to send less later.
    pub fn revoke_stalled_views(&mut self) -> bool {
        self.drop_sent_values();
        self.state.views.revoke_stalled()
    }

    /// Revokes all views but `kept`. Returns true if there was any.
    pub fn revoke_views(&mut self, kept: Option<&ViewLease>) -> bool {
        self.drop_sent_values();
        self.state.views.revoke_all(kept)
    }

    /// Returns true while views keep old values alive, and until the last of those values is freed.
    pub fn keeps_old_values(&self) -> bool {
        self.state.keeps_old_values() || self.has_sent_values()
    }

    /// Returns true if a write may have to copy what it changes.
    #[inline]
    pub(super) fn shares_data(&self) -> bool {
        self.state.has_views() || self.index_count() > 0 || self.has_sent_values()
    }
}
