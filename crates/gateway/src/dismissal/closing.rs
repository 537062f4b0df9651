//! Closes the connections of applications during a [dismissal](crate::dismissal).
//!
//! A dismissed connection starts no further request. As in a drain, it closes when the requests in
//! flight have their replies, so its client learns which writes may have taken effect.

use group::{Group, Now};

use super::stalls::listens_to_log;
use super::{Dismissal, Doubt};
use crate::client::{ClientId, ClientPort};
use crate::connection::blocked::Blocked;
use crate::connection::{Connection, Connections};
use crate::drain::{is_application, is_between_requests};

/// The time between two searches of all connections.
const SEARCH_INTERVAL_US: u64 = 100_000;

/// Requests have no deadline while a command is paused. So a dismissed connection outlasts
/// `request-timeout` only by this time.
const LAST_REPLIES_US: u64 = 500_000;

impl Dismissal {
    /// Returns true if the process has stood still since the last tick. Call it before [`Dismissal::tick_clients`].
    pub(crate) fn notice_freeze(&mut self, group: &Group, now: Now) -> bool {
        let doubt = match is_only_node(group) {
            true => Doubt::Hold,
            false => Doubt::Dismiss,
        };
        // An operator who expects long turns raises the election timeout, which spans several ticks.
        let usual_us = 2 * group.config().election_timeout_ms * 1_000;
        let Some(frozen_us) = self.watch_clock(now.mono_us, usual_us, doubt) else {
            return false;
        };
        tracing::warn!(
            ms = frozen_us / 1_000,
            "this process has stood still, and drops the writes that their clients may have \
             given up meanwhile"
        );
        true
    }

    /// Dismisses the applications if this node cannot serve them.
    pub(crate) fn tick_clients(&mut self, group: &Group, connections: &mut Connections, now: Now) {
        if is_only_node(group) {
            self.forget();
        }
        if let Some(cause) = self.tick(now.mono_us, outage_cause(group)) {
            tracing::warn!(
                cause,
                "this node could not serve, and closes its clients so that they move to another \
                 node (unready-client-timeout)"
            );
        }
        let is_due = now.mono_us >= self.searched_us + SEARCH_INTERVAL_US;
        let (Some(cutoff_us), true) = (self.cutoff_us(), is_due) else {
            return;
        };
        self.searched_us = now.mono_us;
        let must_go = |it: &Connection| {
            it.dismissed_us.is_some()
                || (it.connected_us <= cutoff_us && self.is_dismissible(it, now))
        };
        let clients = connections.clients();
        let clients = clients.filter(|(_, it)| !it.is_closing() && must_go(it));
        for client in Vec::from_iter(clients.map(|(client, _)| client)) {
            connections
                .connected(client)
                .dismissed_us
                .get_or_insert(now.mono_us);
            self.prolong(now.mono_us);
            close_if_done(group, connections, client, now);
        }
    }

    /// Returns true if a request that changes something must not start, because it may have waited through a freeze.
    #[cold]
    pub(crate) fn stops_change(&mut self, connection: &mut Connection, now_us: u64) -> bool {
        if connection.info.port == ClientPort::Relayed || connection.is_attached {
            return false;
        }
        match self.doubt(connection.connected_us) {
            None => return false,
            // The shell ends a paused connection when its client closes it.
            Some(Doubt::Hold) => connection.wait.is_paused = true,
            Some(Doubt::Dismiss) => {
                connection.dismissed_us = Some(now_us);
                self.prolong(now_us);
            }
        }
        true
    }

    /// Closes the dismissed connections whose last reply leaves in this turn.
    #[inline]
    pub(crate) fn close_answered(&self, group: &Group, connections: &mut Connections, now: Now) {
        if self.closing.is_some() {
            for client in connections.flushing().to_vec() {
                close_if_done(group, connections, client, now);
            }
        }
    }

    /// Returns true for a connection that has used data, and for an idle one, as in a pool. Tools
    /// that look at the node or repair it are neither.
    fn is_dismissible(&self, it: &Connection, now: Now) -> bool {
        let is_idle = is_between_requests(it)
            && now.since_us(it.heard_us.max(it.active_us)) >= self.timeout_us;
        let is_in_use = it.uses_data || it.is_in_transaction() || waits_for_news(it);
        (is_in_use && !it.is_sentinel_client() && !it.is_attached)
            || (is_idle && is_application(it))
    }
}

fn is_only_node(group: &Group) -> bool {
    group.members().len() == 1 && !group.store().shards().is_sharded()
}

fn outage_cause(group: &Group) -> Option<&'static str> {
    if group.is_available() || group.is_starting() {
        return None;
    }
    Some(group.cause().unwrap_or(match group.raft().leader() {
        None => "it knows no leader",
        Some(_) => "it does not get or apply the cluster's writes in time",
    }))
}

#[cold]
fn close_if_done(group: &Group, connections: &mut Connections, client: ClientId, now: Now) {
    let connection = connections.find(client).filter(|it| !it.is_closing());
    let Some((it, since_us)) = connection.and_then(|it| Some((it, it.dismissed_us?))) else {
        return;
    };
    let timeout_us = group.config().request_timeout_ms * 1_000;
    let is_overdue = now.since_us(since_us) >= timeout_us + LAST_REPLIES_US;
    let is_answered = !it.has_run_in_flight();
    if is_answered && !it.is_listener() {
        connections.quit(client);
    } else if is_answered || is_overdue || it.waits_anywhere() || waits_for_copies(it) {
        connections.close(client);
    }
}

fn waits_for_news(connection: &Connection) -> bool {
    listens_to_log(connection) || connection.is_monitor
}

fn waits_for_copies(connection: &Connection) -> bool {
    matches!(connection.wait.blocked, Some(Blocked::Copies(_)))
}
