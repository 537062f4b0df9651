//! Measures how long writes wait until they are durable, which includes the syncs before theirs.
//!
//! The reactor cannot do that alone, because a leader does not wake up for its own writes.

use std::collections::VecDeque;
use std::time::Instant;

use group::Write;
use raft::WriteId;

#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The last write of each turn that has asked for a sync.
    submitted: VecDeque<(WriteId, Instant)>,
    pub(super) count: u64,
    pub(super) total_us: u64,
}

impl Waits {
    pub(super) fn begin(&mut self, writes: &[Write]) {
        let last = writes.iter().rfind(|write| write.sync);
        self.submitted
            .extend(last.map(|write| (write.id, Instant::now())));
    }

    pub(super) fn end(&mut self, durable: WriteId) {
        let (now, count) = (
            Instant::now(),
            self.submitted.partition_point(|(id, _)| *id <= durable),
        );
        for (_, since) in self.submitted.drain(..count) {
            self.count += 1;
            self.total_us += (now - since).as_micros() as u64;
        }
    }
}
