//! Closes the connections of applications during a [dismissal](crate::dismissal).
//!
//! A dismissed connection starts no further request. As in a drain, it closes when the requests in
//! flight have their replies, so its client learns which writes may have taken effect.

use kv::{CommandFlags, CommandSpec};

use crate::client::{ClientId, ClientPort};
use crate::commands::kinds::{Kind, kind};
use crate::dismissal::Doubt;
use crate::node::{Gateway, Node};
use crate::session::Session;
use crate::session::blocked::Blocked;
use crate::sharding::place;

use super::drain::{is_application, is_between_requests, is_preamble};
use super::stalls::listens_to_log;

/// The time between two searches of all sessions.
const SEARCH_INTERVAL_US: u64 = 100_000;

/// Requests have no deadline while a command is paused. So a dismissed connection outlasts
/// `request-timeout` only by this time.
const LAST_REPLIES_US: u64 = 500_000;

impl Node<'_> {
    /// Dismisses the applications if this node cannot serve them. Call it at each tick.
    pub(super) fn tick_dismissal(&mut self) {
        let (cause, now_us) = (self.outage_cause(), self.gateway.now.mono_us);
        let is_only_node =
            self.group.members().len() == 1 && !self.group.store().shards().is_sharded();
        let doubt = match is_only_node {
            true => Doubt::Hold,
            false => Doubt::Dismiss,
        };
        // An operator who expects long turns raises the election timeout, which spans several ticks.
        let usual_us = 2 * self.group.config().election_timeout_ms * 1_000;
        if let Some(frozen_us) = self.gateway.dismissal.watch_clock(now_us, usual_us, doubt) {
            tracing::warn!(
                ms = frozen_us / 1_000,
                "this process has stood still, and drops the writes that their clients may have \
                 given up meanwhile"
            );
            self.end_foreign_channels();
        }
        let gateway = &mut *self.gateway;
        if is_only_node {
            gateway.dismissal.forget();
        }
        if let Some(cause) = gateway.dismissal.tick(now_us, cause) {
            tracing::warn!(
                cause,
                "this node could not serve, and closes its clients so that they move to another \
                 node (unready-client-timeout)"
            );
        }
        if let Some(cutoff_us) = gateway.dismissal.cutoff_us()
            && now_us >= gateway.dismissal.searched_us + SEARCH_INTERVAL_US
        {
            gateway.dismissal.searched_us = now_us;
            gateway.dismiss_up_to(cutoff_us);
        }
    }

    /// Drops the packets that other nodes' relays have sent so far. A relay that still waits sends its requests again.
    fn end_foreign_channels(&mut self) {
        if let Some(mut relaying) = self.gateway.relaying.take() {
            let place = place(self.group, self.gateway.now);
            relaying.endpoint.end_foreign_channels(&place, self);
            self.gateway.relaying = Some(relaying);
        }
    }

    fn outage_cause(&self) -> Option<&'static str> {
        let group = self.group;
        if group.is_available() || group.is_starting() {
            return None;
        }
        Some(group.cause().unwrap_or(match group.raft().leader() {
            None => "it knows no leader",
            Some(_) => "it does not get or apply the cluster's writes in time",
        }))
    }
}

impl Gateway {
    /// Sets `unready-client-timeout`. With 0, the node keeps its clients during an outage.
    pub fn set_unready_client_timeout(&mut self, timeout_us: u64) {
        self.dismissal.timeout_us = timeout_us;
    }

    /// Returns true if a request must not start, because it changes something and may have waited through a freeze.
    #[cold]
    pub(crate) fn stops_stale_write(&mut self, client: ClientId, spec: &CommandSpec) -> bool {
        let is_change = matches!(kind(spec.id), Kind::Write | Kind::Exec)
            || (spec.flags.contains(CommandFlags::ADMIN) && !is_preamble(spec));
        let (now_us, session) = (self.now.mono_us, self.session(client));
        let connected_us = session.connected_us;
        if !is_change || session.info.port == ClientPort::Relayed || session.is_attached {
            return false;
        }
        match self.dismissal.doubt(connected_us) {
            None => return false,
            // The shell ends a paused connection when its client closes it.
            Some(Doubt::Hold) => self.session(client).wait.is_paused = true,
            Some(Doubt::Dismiss) => {
                self.session(client).dismissed_us = Some(now_us);
                self.dismissal.prolong(now_us);
            }
        }
        self.sessions.stall(client);
        true
    }

    /// Closes the dismissed connections whose last reply leaves in this turn.
    #[cold]
    pub(super) fn close_answered_dismissed(&mut self) {
        for client in self.sessions.flushing().to_vec() {
            self.close_if_done(client);
        }
    }

    fn dismiss_up_to(&mut self, cutoff_us: u64) {
        let now_us = self.now.mono_us;
        let must_go = |it: &Session| {
            it.dismissed_us.is_some() || (it.connected_us <= cutoff_us && self.is_dismissible(it))
        };
        let clients = self.sessions.clients();
        let clients = clients.filter(|(_, it)| !it.is_closing() && must_go(it));
        for client in Vec::from_iter(clients.map(|(client, _)| client)) {
            self.session(client).dismissed_us.get_or_insert(now_us);
            self.dismissal.prolong(now_us);
            self.close_if_done(client);
        }
    }

    /// Returns true for a connection that has used data, and for an idle one, as in a pool. Tools
    /// that look at the node or repair it are neither.
    fn is_dismissible(&self, session: &Session) -> bool {
        let is_idle = is_between_requests(session)
            && self.now.since_us(session.heard_us.max(session.active_us))
                >= self.dismissal.timeout_us;
        let is_in_use = session.uses_data || session.is_in_transaction() || waits_for_news(session);
        (is_in_use && !session.is_sentinel_client() && !session.is_attached)
            || (is_idle && is_application(session))
    }

    fn close_if_done(&mut self, client: ClientId) {
        let session = self.sessions.find(client).filter(|it| !it.is_closing());
        let Some((session, since_us)) = session.and_then(|it| Some((it, it.dismissed_us?))) else {
            return;
        };
        let is_overdue = self.now.since_us(since_us) >= self.timeout_us() + LAST_REPLIES_US;
        let is_answered = !session.has_run_in_flight();
        if is_answered && !session.is_listener() {
            self.sessions.quit(client);
        } else if is_answered || is_overdue || session.waits_anywhere() || waits_for_copies(session)
        {
            self.sessions.close(client);
        }
    }
}

fn waits_for_news(session: &Session) -> bool {
    listens_to_log(session) || session.is_monitor
}

fn waits_for_copies(session: &Session) -> bool {
    matches!(session.wait.blocked, Some(Blocked::Copies(_)))
}
