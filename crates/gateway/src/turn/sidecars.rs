//! Keeps the sessions of attached connections alive, and tells subscribers their position.

use kv::{SESSION_LIFE_MS, SessionNote, WAIT_NOTE};

use crate::client::ClientId;
use crate::node::Node;
use crate::resumption::Notice;
use crate::resumption::backlog::{BACKLOG_BYTES_MAX, Backlog};
use crate::resumption::kept::KeptReplies;

/// A session with a connection is renewed when half of its life is over. Those with a quarter over
/// share that entry, so that an idle cluster writes few.
const DUE_MS: u64 = SESSION_LIFE_MS / 2;
const EARLY_MS: u64 = SESSION_LIFE_MS * 3 / 4;

/// The time for which a renewal may be under way.
const RENEWAL_US: u64 = 10_000_000;

/// The most sessions in one note. Every leader accepts a batch of this size.
const RENEWED_PER_NOTE: usize = 1_024;

impl Node<'_> {
    /// Follows a complete entry, or the start from a snapshot.
    #[inline]
    pub fn keep_for_sessions(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        if store.session_count() == 0 {
            if gateway.watchers.pubsub.backlog.next().is_some() {
                self.forget_kept();
            }
            return;
        }
        let bytes_max = gateway.kept_bytes_max();
        gateway.kept.trim(bytes_max);
        gateway.sessions.account.kept_bytes = gateway.kept.bytes();
        let backlog = &mut gateway.watchers.pubsub.backlog;
        backlog.end_entry(store.applied(), bytes_max.min(BACKLOG_BYTES_MAX));
        if backlog.must_tell() {
            self.tell_positions();
        }
    }

    /// Frees all kept replies and messages, as when a snapshot has skipped some.
    pub(super) fn forget_kept(&mut self) {
        let gateway = &mut *self.gateway;
        (gateway.kept, gateway.draft) = (KeptReplies::default(), Default::default());
        gateway.sessions.account.kept_bytes = 0;
        gateway.watchers.pubsub.backlog = Backlog::default();
    }

    /// Does the work for sessions that may wait for a second.
    pub(super) fn check_sessions(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        if store.session_count() == 0 {
            return;
        }
        gateway.kept.retain(|id| store.session(id).is_some());
        gateway.sessions.account.kept_bytes = gateway.kept.bytes();
        self.tell_positions();
        if self.session_obstacle().is_none()
            && self.group.raft().leader().is_some()
            && !self.gateway.is_stopping()
        {
            self.renew_sessions();
        }
    }

    /// An idle subscriber gets no message, and so needs another way to keep up with the backlog.
    fn tell_positions(&mut self) {
        let gateway = &mut *self.gateway;
        let Some(position) = gateway.watchers.pubsub.backlog.tell() else {
            return;
        };
        let clients = gateway.sessions.select(|it| {
            let is_behind = it
                .attachment
                .as_ref()
                .is_some_and(|it| it.reached < position);
            is_behind && it.is_subscribed() && it.takes_messages()
        });
        let notice = Notice::Reached(position).to_bytes();
        for client in clients {
            let session = gateway.session(client);
            (session.attachment.iter_mut()).for_each(|it| it.reached = position);
            session.output.push(&notice);
            gateway.sessions.flush(client);
        }
    }

    fn renew_sessions(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let (now_us, log_ms) = (gateway.now.mono_us, self.group.due_ms());
        let left = gateway.sessions.iter().filter_map(|(client, session)| {
            let it = session.attachment.as_ref()?;
            let is_under_way = it.renewed_us > 0 && now_us < it.renewed_us + RENEWAL_US;
            let left_ms = store.session(it.session)?.until_ms.saturating_sub(log_ms);
            (left_ms < EARLY_MS && !is_under_way).then_some((client, it.session, left_ms))
        });
        let left = Vec::from_iter(left);
        if !left.iter().any(|it| it.2 < DUE_MS) {
            return;
        }
        for part in left.chunks(RENEWED_PER_NOTE) {
            self.renew(part.iter().map(|it| (it.0, it.1)));
        }
    }

    /// Renews the session that a client has just attached. Connections that last only for a moment
    /// escape the periodic check.
    pub(crate) fn renew_if_due(&mut self, client: ClientId, session: u64, until_ms: u64) {
        if until_ms < self.group.due_ms() + DUE_MS && self.session_obstacle().is_none() {
            self.renew([(client, session)].into_iter());
        }
    }

    fn renew(&mut self, sessions: impl Iterator<Item = (ClientId, u64)>) {
        let (now_us, gateway) = (self.gateway.now.mono_us, &mut *self.gateway);
        let ids = sessions.map(|(client, id)| {
            let attachment = gateway.session(client).attachment.iter_mut();
            attachment.for_each(|it| it.renewed_us = now_us);
            id
        });
        let args = SessionNote::Renew(ids.collect()).to_args();
        gateway.outbox.close_batch(now_us, gateway.timeout_us());
        (gateway.outbox).push_own(WAIT_NOTE, args.iter().map(Vec::as_slice));
    }
}
