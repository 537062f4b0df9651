//! *Uploads*: the large requests and transactions that are still arriving.
//!
//! An upload frees its memory only when it is whole. So while uploads take much of the room for
//! [holdings](super::holdings), the node reads one at a time, and the others wait in their sockets.

use crate::client::ClientId;

use super::table::Connections;

/// The longest turn of a client that sends slowly, or has stopped.
const TURN_US: u64 = 250_000;

impl Connections {
    /// Returns false if a client whose memory was just recounted must wait for its turn, which resumes it.
    pub(crate) fn may_upload(&mut self, client: ClientId) -> bool {
        let Some((connection, account)) = self.find_with_account(client) else {
            return false;
        };
        if !connection.holdings.is_queued {
            let uploads = connection.upload_bytes() > 0 && !connection.input.has_stalled_request();
            if !uploads || !account.has_many_uploads() {
                return true;
            }
            connection.holdings.is_queued = true;
            self.uploaders.push_back(client);
        }
        self.uploaders.front() == Some(&client)
    }

    /// Notes that a client's upload has started to run.
    #[cold]
    pub(crate) fn end_upload(&mut self, client: ClientId) {
        if let Some((connection, account)) = self.find_with_account(client) {
            connection.audit(account);
        }
        if self.uploaders.front() == Some(&client) {
            self.pass_turn();
        }
    }

    /// Ends a turn that has lasted too long, or all waiting if there is room. A whole write keeps its turn
    /// while the node holds it back, which takes up to `timeout_us`.
    pub(crate) fn tick_uploads(&mut self, now_us: u64, timeout_us: u64) {
        while let Some(&client) = self.uploaders.front() {
            let began_us = *self.upload_turn_us.get_or_insert(now_us);
            let goes_on = self.find(client).is_some_and(|it| {
                let held_until_us = it.input.waiting_since_us.map_or(0, |us| us + timeout_us);
                now_us < held_until_us.max(began_us + TURN_US)
            });
            if goes_on && self.account.has_many_uploads() {
                return;
            }
            self.pass_turn();
        }
    }

    fn pass_turn(&mut self) {
        if let Some(connection) = self.uploaders.pop_front().and_then(|it| self.find_mut(it)) {
            connection.holdings.is_queued = false;
        }
        self.upload_turn_us = None;
        if let Some(&next) = self.uploaders.front() {
            self.resume(next);
        }
    }
}
