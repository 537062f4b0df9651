//! The shell's calls about the archive. The group drives the uploader.

use archive::{Done, RequestId, Status};
use group::Now;

use super::Replica;

impl Replica {
    /// Answers a request of [`crate::Output::archive`]. An error is one line for the status.
    pub fn archive_done(&mut self, now: Now, id: RequestId, result: Result<Done, String>) {
        self.set_now(now);
        self.group.archive_done(id, result);
    }

    /// Returns `None` if this node has no archive.
    pub fn archive_status(&self) -> Option<Status> {
        self.group.archive_status()
    }
}
