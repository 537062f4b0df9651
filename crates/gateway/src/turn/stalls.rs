//! Sends clients away from a node that stays without progress.
//!
//! A subscriber or a blocked client cannot tell such a node from a quiet cluster. Other clients get errors, but their
//! libraries look for another node only when a connection breaks.

use crate::client::{ClientId, ClientPort};
use crate::errors::Failure;
use crate::node::Node;
use crate::outbox::plan::{Plan, Step};
use crate::session::Session;
use crate::session::blocked::Blocked;

/// The node has then been unready for as long again, so that a load balancer sends these clients elsewhere.
const PATIENCES: u64 = 2;

/// A node that knows no better member keeps its other clients longer, because the whole cluster may be down.
const PATIENCES_ALONE: u64 = 3;

impl Node<'_> {
    /// Marks the clients of a plan that has run into its timeout.
    pub(crate) fn note_timeout(&mut self, plan: &Plan, failure: Failure) {
        if !matches!(
            failure,
            Failure::NeverHanded { .. } | Failure::Uncertain { .. }
        ) {
            return;
        }
        for step in &plan.steps {
            if let Step::Client(client) = step
                && let Some(session) = self.gateway.sessions.find_mut(*client)
                && session.info.port != ClientPort::Relayed
            {
                session.timed_out_us = Some(self.gateway.now.mono_us);
            }
        }
    }

    /// Closes a connection instead of taking its next request, if this stall has already failed one. So each
    /// client learns the reason first, and a library may safely repeat that request. Returns true if it has closed.
    #[inline]
    pub(crate) fn dismiss_after_timeout(&mut self, client: ClientId) -> bool {
        let session = self.gateway.sessions.find_mut(client);
        let Some(timed_out_us) = session.and_then(|it| it.timed_out_us.take()) else {
            return false;
        };
        let group = self.group;
        let has_better =
            (group.raft().leader()).is_some_and(|it| it != group.config().node && group.serves(it));
        let patiences = if has_better { 1 } else { PATIENCES_ALONE };
        let is_due = group.stall_us()
            >= patiences * group.patience_us() + self.gateway.now.since_us(timed_out_us);
        if is_due {
            self.gateway.sessions.close(client);
        }
        is_due
    }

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
fn listens_to_log(session: &Session) -> bool {
    let waits = session.waits_for_data() || matches!(session.blocked, Some(Blocked::Copies(_)));
    !session.is_closing() && (waits || (session.is_subscribed() && !session.is_sentinel_client()))
}

/// Returns true if a relayed reply says that no shard has answered in time.
#[inline]
pub(super) fn is_timeout(reply: &[u8]) -> bool {
    let codes = ["-NOQUORUM ", "-UNCERTAIN ", "-CLUSTERDOWN "];
    reply.starts_with(b"-") && codes.iter().any(|it| reply.starts_with(it.as_bytes()))
}
