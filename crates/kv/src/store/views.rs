//! Lets the node bound the memory that frozen views cost. No call here changes the state.
//!
//! A write copies what it shares with a view, a moving range or a search index. No charge may depend on that, so the
//! allocator counts those copies: after each sample of its memory, the node gives the writes an *allowance*. The write
//! that exceeds it is the last before the next sample, also within a transaction or a script.

use super::Store;
use crate::data::Allocator;
use crate::runtime::ViewLease;

impl Store {
    /// Lets the writes that share data take this many bytes more than this thread has now. Without an allocator, they
    /// have no limit.
    pub fn allow_copies(&mut self, allocator: Option<&'static dyn Allocator>, bytes: u64) {
        self.state.allowance.renew(allocator, bytes);
    }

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

    /// Begins to free the old values that the views have passed. That otherwise waits for the end of the last view.
    pub fn free_passed_values(&mut self) {
        self.state.hurry_settling();
    }

    /// Returns true if [`Store::tidy`] should have the next turn, because it frees memory that is short.
    #[inline]
    pub fn is_freeing_passed_values(&self) -> bool {
        self.state.is_settling_hurried()
    }

    /// Returns true while views keep old values alive, and until the last of those values is freed.
    pub fn keeps_old_values(&self) -> bool {
        self.state.keeps_old_values() || self.has_sent_values()
    }

    /// Returns the bytes that the present views have passed.
    pub fn passed_bytes(&self) -> u64 {
        self.state.views.passed_bytes()
    }

    /// Returns true if no write may begin or go on before the next [`Store::allow_copies`].
    #[inline]
    pub fn has_used_allowance(&self) -> bool {
        self.state.allowance.is_used()
    }

    /// Returns true if the next allowance is due, so that the writes need not wait for it.
    pub fn has_used_half_allowance(&self) -> bool {
        self.state.allowance.is_half_used()
    }

    /// Returns true if a write may have to copy what it changes.
    #[inline]
    pub(super) fn shares_data(&self) -> bool {
        self.state.has_views() || self.index_count() > 0 || self.has_sent_values()
    }
}
