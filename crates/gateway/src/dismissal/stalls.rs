//! Sends clients away from a node that stays without progress.
//!
//! A request fails by its deadline. But a subscriber or a blocked client cannot tell such a node from a quiet cluster.

use group::Group;

use crate::blocked::BlockedClients;
use crate::connection::blocked::Blocked;
use crate::connection::{Connection, Connections};

/// The node has then been unready for as long again, so that a load balancer sends these clients elsewhere.
const PATIENCES: u64 = 2;

/// Closes the connections that wait for news from the log. Libraries answer that by connecting again.
pub(crate) fn dismiss_listeners(
    group: &Group,
    connections: &mut Connections,
    blocked: &BlockedClients,
) {
    let stall_us = group.stall_us();
    if stall_us < PATIENCES * group.patience_us() {
        return;
    }
    // A frozen file system holds these replies back. Their elements return to their keys.
    for client in connections.select(|it| !it.output.is_empty()) {
        if blocked.has_unsent_pops(client) {
            connections.abort(client);
        }
    }
    let clients = connections.select(listens_to_log);
    if !clients.is_empty() {
        tracing::warn!(
            clients = clients.len(),
            seconds = stall_us / 1_000_000,
            "this node makes no progress, and disconnects its subscribers and blocked clients"
        );
    }
    for client in clients {
        connections.close(client);
    }
}

/// A wait in another shard does not depend on this log. The relay ends it if that shard fails.
pub(super) fn listens_to_log(connection: &Connection) -> bool {
    let waits =
        connection.waits_for_data() || matches!(connection.wait.blocked, Some(Blocked::Copies(_)));
    !connection.is_closing()
        && (waits || (connection.is_subscribed() && !connection.is_sentinel_client()))
}
