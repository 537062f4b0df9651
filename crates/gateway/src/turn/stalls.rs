//! Sends clients away from a node that stays without progress.
//!
//! A request fails by its deadline. But a subscriber or a blocked client cannot tell such a node from a quiet cluster.

use crate::node::Node;
use crate::session::Session;
use crate::session::blocked::Blocked;

/// The node has then been unready for as long again, so that a load balancer sends these clients elsewhere.
const PATIENCES: u64 = 2;

impl Node<'_> {
    /// Closes the connections that wait for news from the log. Libraries answer that by connecting again.
    pub(super) fn dismiss_listeners(&mut self) {
        let stall_us = self.group.stall_us();
        if stall_us < PATIENCES * self.group.patience_us() {
            return;
        }
        // A frozen file system holds these replies back. Their elements return to their keys.
        for client in self.gateway.sessions.select(|it| !it.output.is_empty()) {
            if self.gateway.blocked.has_unsent_pops(client) {
                self.gateway.sessions.abort(client);
            }
        }
        let clients = self.gateway.sessions.select(listens_to_log);
        if !clients.is_empty() {
            tracing::warn!(
                clients = clients.len(),
                seconds = stall_us / 1_000_000,
                "this node makes no progress, and disconnects its subscribers and blocked clients"
            );
        }
        for client in clients {
            self.gateway.sessions.close(client);
        }
    }
}

/// A wait in another shard does not depend on this log. The relay ends it if that shard fails.
pub(super) fn listens_to_log(session: &Session) -> bool {
    let waits =
        session.waits_for_data() || matches!(session.wait.blocked, Some(Blocked::Copies(_)));
    !session.is_closing() && (waits || (session.is_subscribed() && !session.is_sentinel_client()))
}
