//! The bulk writes of this node's clients, until their last parts are in the outbox.

use std::collections::VecDeque;

use buggify::Point;

use super::Part;
use crate::config::{ClientId, Config};
use crate::errors::Failure;
use crate::outbox::Outbox;
use crate::plan::Plan;
use crate::session::Sessions;
use crate::spool::Spool;

/// The usual size of a part. Storing and indexing it takes a fraction of a millisecond.
const PART_BYTES: usize = 64 << 10;

/// A larger write has larger parts, because each costs a log round.
const PARTS_MAX: usize = 64;

/// A queue of bulk writes. One part of the first is in the outbox at a time.
#[derive(Debug, Default)]
pub(crate) struct Uploads {
    queue: VecDeque<Upload>,
    /// The size of the queued writes.
    bytes: usize,
    is_part_in_flight: bool,
}

#[derive(Debug)]
struct Upload {
    client: ClientId,
    /// The bytes of the record that are not sent.
    rest: Spool,
    /// The number of bytes given to the outbox.
    sent: usize,
    /// The steps that answer the client. They go with the last part.
    plan: Plan,
}

impl Uploads {
    pub(crate) fn push(&mut self, client: ClientId, record: Spool, plan: Plan) {
        self.bytes += record.len();
        self.queue.push_back(Upload {
            client,
            rest: record,
            sent: 0,
            plan,
        });
    }

    /// Closes a batch with the next part. [`Uploads::can_send`] must be true.
    pub(crate) fn send(&mut self, outbox: &mut Outbox, config: &Config, now_us: u64) {
        let Some(upload) = self.queue.front_mut() else {
            return;
        };
        let timeout_us = config.request_timeout_ms * 1000;
        outbox.close_batch(now_us, timeout_us);
        let (batch, total) = (outbox.gathering(), upload.total());
        let part = Part {
            offset: upload.sent,
            total,
            bytes: &upload.rest.take(upload.part_bytes()),
        };
        part.push(batch.records());
        if part.is_last() {
            self.bytes -= part.total;
            batch.plan = std::mem::take(&mut upload.plan);
            self.queue.pop_front();
        } else {
            upload.sent += part.bytes.len();
        }
        batch.plan.is_of_part = true;
        outbox.close_batch(now_us, timeout_us);
        self.is_part_in_flight = true;
    }

    pub(crate) fn part_applied(&mut self) {
        self.is_part_in_flight = false;
    }

    /// Handles the failure of the part in flight. Returns the plans that fail with it.
    pub(crate) fn part_failed(
        &mut self,
        failure: Failure,
        sessions: &Sessions,
    ) -> Vec<(Plan, Failure)> {
        self.is_part_in_flight = false;
        let failure = match failure {
            Failure::ContainedInSnapshot => return Vec::new(),
            // A write has no effect without its last part.
            Failure::Uncertain { waited_ms } => Failure::NeverHanded { waited_ms },
            other => other,
        };
        let mut failed = Vec::new();
        self.queue.retain_mut(|upload| {
            // The others would fail one timeout after another. But their clients' earlier replies come first.
            let session = sessions.find(upload.client);
            let fails = upload.sent > 0 || session.is_none_or(|it| it.runs_in_flight == 1);
            if fails {
                self.bytes -= upload.total();
                failed.push((std::mem::take(&mut upload.plan), failure));
            }
            !fails
        });
        failed
    }

    /// Returns true if the next part may go. A last part waits while the store runs another bulk
    /// write, because it would hold up the log until that one ends.
    #[inline]
    pub(crate) fn can_send(&self, store: &kv::Store) -> bool {
        let is_ready = |upload: &Upload| !(store.has_bulk() && upload.is_at_last_part());
        !self.is_part_in_flight && self.queue.front().is_some_and(is_ready)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Upload {
    fn total(&self) -> usize {
        self.sent + self.rest.len()
    }

    fn part_bytes(&self) -> usize {
        match buggify::is_active(Point::WriteInParts) {
            true => self.total() / 3 + 1,
            false => self.total().div_ceil(PARTS_MAX).max(PART_BYTES),
        }
    }

    fn is_at_last_part(&self) -> bool {
        self.rest.len() <= self.part_bytes()
    }
}
