//! Keeps later writes behind a subscription that waits for its link or its session.
//!
//! Many libraries subscribe without awaiting the confirmation, and then publish on another connection. One Redis
//! runs those requests in their order of arrival, so the message must not overtake the subscription here either.

use std::collections::BTreeSet;

use super::Connection;
use crate::context::Context;
use crate::request::Effect;

/// The time for which a subscription holds writes up. One that a node refuses must not stop the other clients.
const HOLD_US_MAX: u64 = 250_000;

#[derive(Debug, Default)]
pub(crate) struct Order {
    /// The times of arrival and the slots of the subscriptions that are not sent yet.
    subscriptions: BTreeSet<(u64, usize)>,
    /// The slots of the connections whose writes wait for them.
    followers: BTreeSet<usize>,
    /// The followers that may go on.
    pub(crate) released: BTreeSet<usize>,
}

impl Connection {
    /// Notes whether its next unsent request is a subscription.
    #[inline]
    pub(super) fn note_subscription(&mut self, context: &mut Context) {
        let next = (self.requests).get(self.link.as_ref().map_or(0, |it| it.sent.count));
        let arrived_us = next
            .filter(|it| matches!(it.effect, Effect::Subscribe(_)))
            .filter(|_| self.blocked_request().is_none())
            .map(|it| it.arrived_us);
        if arrived_us == self.subscribed_us {
            return;
        }
        let order = &mut context.order;
        if let Some(old_us) = std::mem::replace(&mut self.subscribed_us, arrived_us) {
            order.subscriptions.remove(&(old_us, self.slot));
            order.released.append(&mut order.followers);
        }
        (order.subscriptions).extend(arrived_us.map(|it| (it, self.slot)));
    }

    /// Returns true if a write must wait for another client's earlier subscription.
    #[inline]
    pub(super) fn follows_subscription(&self, arrived_us: u64, context: &mut Context) -> bool {
        let order = &mut context.order;
        if order.subscriptions.is_empty() {
            return false;
        }
        let oldest = (context.now_us.saturating_sub(HOLD_US_MAX), 0);
        let mut earlier = (order.subscriptions.range(oldest..)).take_while(|it| it.0 <= arrived_us);
        let follows = earlier.any(|it| it.1 != self.slot);
        order.followers.extend(follows.then_some(self.slot));
        follows
    }
}
