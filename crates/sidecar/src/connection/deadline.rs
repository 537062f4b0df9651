//! Gives writes a [deadline](group::PeerClock) at their node, so that none runs after the sidecar has answered it.

use std::ops::Range;

use gateway::resumption::{AGAIN, UNTIL};

use super::Connection;
use super::link::Phase;
use super::recover::REQUEST_US_MAX;
use crate::context::Context;
use crate::request::{Class, push_control};

/// The least time that a request has to start. Its `UNCERTAIN` waits that long after a node's death.
const START_US: u64 = 1_000_000;

/// The most time that a relayed write gets. It covers the gathering of a million keys.
const PATIENCE_US_MAX: u64 = 120_000_000;

/// The bytes in flight that add a microsecond to a deadline.
const BYTES_PER_US: u64 = 8;

/// With shards, each request in flight adds this time, because it may wait for an entry in another shard.
const ROUND_US: u64 = 2_000;

/// With shards, a repeated request gets this much more.
const RESUMED_US: u64 = 2_000_000;

/// A link keeps its deadline until it is this much too early, so a busy link sends few.
const RENEWAL_US: u64 = 100_000;

impl Connection {
    /// Tells the node the deadline of the requests that are sent next.
    #[inline]
    pub(super) fn send_deadline(&mut self, places: Range<usize>, context: &mut Context) {
        let Some(link) = self.link.as_mut().filter(|it| it.is_announced) else {
            return;
        };
        let requests = self.requests.range(places.clone());
        if link.deadline_us == 0 && requests.clone().all(|it| it.class < Class::Write) {
            return;
        }
        let bytes = link.sent.bytes + requests.map(|it| it.length).sum::<usize>();
        // With shards, a missed deadline costs a new link, which a crowd of resumed connections could not afford.
        let resumed_us = u64::from(self.requests[places.start].is_repeated) * RESUMED_US;
        let rounds_us =
            (context.nodes.shard_count).map_or(0, |_| resumed_us + places.end as u64 * ROUND_US);
        let start_us = context.now_us
            + START_US.max(self.patience_us)
            + bytes as u64 / BYTES_PER_US
            + rounds_us;
        // A numbered write must also enter the log, which can take an election.
        let deadline_us = match self.requests[places.start].number {
            0 => start_us,
            _ => start_us.max(self.requests[0].arrived_us + REQUEST_US_MAX),
        };
        if deadline_us >= link.deadline_us + RENEWAL_US
            && let Some(clock) = context.nodes.clock(link.run)
        {
            (link.deadline_us, self.valid_us) = (deadline_us, self.valid_us.max(deadline_us));
            let time = [clock.translate(deadline_us)];
            (context.sockets).write(link.socket, |out| push_control(out, UNTIL, &time));
        }
    }

    /// Follows the node's word that a relayed write is overdue. The requests go again on a new link, with more time.
    pub(super) fn resume_with_patience(&mut self, context: &mut Context) {
        let oldest = self.requests.iter().find(|it| !it.blocks);
        let waited_us = oldest.map_or(0, |it| context.now_us - it.arrived_us);
        // An error may have to wait for the deadline.
        self.patience_us = (2 * waited_us).min(PATIENCE_US_MAX);
        self.lose_link(context);
    }

    /// Follows the node's word that it drops all unanswered requests. They go again, with more time.
    pub(super) fn send_again(&mut self, context: &mut Context) {
        let Some(link) = &mut self.link else { return };
        let has_session = link.has_session();
        let dropped = self.requests.iter_mut().take(link.sent.count);
        // Their numbers stay, and must go on rising.
        dropped.for_each(|it| it.is_repeated |= has_session);
        (link.sent, link.deadline_us) = Default::default();
        if link.phase == Phase::Finished {
            self.lose_link(context);
            return;
        }
        let arrived_us = (self.requests.front()).map_or(context.now_us, |it| it.arrived_us);
        self.patience_us = 2 * (context.now_us - arrived_us);
        (context.sockets).write(link.socket, |out| push_control(out, AGAIN, &[]));
    }
}
