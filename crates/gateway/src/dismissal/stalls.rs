//! Sends clients away from a node that stays without progress.
//!
//! A request fails by its deadline. But a subscriber or a blocked client cannot tell such a node from a quiet cluster.

use group::Group;

use crate::blocked::BlockedClients;
use crate::session::blocked::Blocked;
use crate::session::{Session, Sessions};

/// The node has then been unready for as long again, so that a load balancer sends these clients elsewhere.
const PATIENCES: u64 = 2;

/// Closes the connections that wait for news from the log. Libraries answer that by connecting again.
pub(crate) fn dismiss_listeners(group: &Group, sessions: &mut Sessions, blocked: &BlockedClients) {
    let stall_us = group.stall_us();
    if stall_us < PATIENCES * group.patience_us() {
        return;
    }
    // A frozen file system holds these replies back. Their elements return to their keys.
    for client in sessions.select(|it| !it.output.is_empty()) {
        if blocked.has_unsent_pops(client) {
            sessions.abort(client);
        }
    }
    let clients = sessions.select(listens_to_log);
    if !clients.is_empty() {
        tracing::warn!(
            clients = clients.len(),
            seconds = stall_us / 1_000_000,
            "this node makes no progress, and disconnects its subscribers and blocked clients"
        );
    }
    for client in clients {
        sessions.close(client);
    }
}

/// A wait in another shard does not depend on this log. The relay ends it if that shard fails.
pub(super) fn listens_to_log(session: &Session) -> bool {
    let waits =
        session.waits_for_data() || matches!(session.wait.blocked, Some(Blocked::Copies(_)));
    !session.is_closing() && (waits || (session.is_subscribed() && !session.is_sentinel_client()))
}
