//! Runs the phases of a [drain](crate::drain), and chooses the connections to close.

use kv::{CommandFlags, CommandSpec, Handler};
use resp::{Encoder, Protocol};
use shards::Standing;

use crate::client::ClientId;
use crate::drain::{Drain, DrainTimes, Held, Phase, QUIET_US};
use crate::node::{Gateway, Node};
use crate::session::Session;

impl Gateway {
    /// Sets the times of a later drain.
    pub fn set_drain_times(&mut self, times: DrainTimes) {
        self.drain_times = times;
    }

    /// Returns true if the node stops or is being removed, so that no client should come to it.
    #[inline]
    pub fn is_leaving(&self) -> bool {
        !matches!(self.drain, Drain::Unbegun) || self.is_stopping()
    }

    /// Returns true while the node sends its clients away.
    #[inline]
    pub fn is_draining(&self) -> bool {
        matches!(self.drain, Drain::Running { .. })
    }

    /// Returns true while the drain closes connections.
    #[inline]
    pub fn is_closing_clients(&self) -> bool {
        self.drain_phase() >= Some(Phase::ClosingQuiet)
    }

    #[inline]
    pub(crate) fn drain_phase(&self) -> Option<Phase> {
        let Drain::Running { began_us, .. } = self.drain else {
            return None;
        };
        let times = self.drain_times;
        let drained_us = self.now.since_us(began_us);
        Some(match drained_us.checked_sub(times.notice_us) {
            None if drained_us < times.notice_us / 2 => Phase::Notice,
            None => Phase::LateNotice,
            Some(us) if us >= times.closing_us => Phase::ClosingAll,
            Some(us) if us >= times.closing_us / 2 => Phase::ClosingAnswered,
            Some(_) => Phase::ClosingQuiet,
        })
    }

    /// Closes the connections whose last reply leaves in this turn. No command may be paused.
    #[inline]
    pub fn close_answered(&mut self) {
        if self.dismissal.cutoff_us().is_some() {
            self.close_answered_dismissed();
        }
        if !self.is_closing_clients() {
            return;
        }
        let is_late = self.drain_phase() >= Some(Phase::ClosingAnswered);
        for client in self.sessions.flushing().to_vec() {
            // A request follows a handshake or a pool's check at once.
            let has_worked = |it: &Session| !it.last_command.is_none_or(is_preamble);
            let is_done = |it: &Session| {
                let needs_no_pause = is_late || !self.may_be_in_pipeline(it);
                is_between_requests(it) && (self.is_quiet(it) || (needs_no_pause && has_worked(it)))
            };
            if self.sessions.find(client).is_some_and(is_done) {
                self.sessions.quit(client);
            }
        }
    }

    /// Returns true if a client has just sent a request or got a reply.
    pub fn client_is_busy(&self, client: ClientId) -> bool {
        let is_busy = |it: &Session| self.now.since_us(it.heard_us.max(it.active_us)) < QUIET_US;
        self.sessions.find(client).is_some_and(is_busy)
    }

    /// Lets the drain go on as if an application were still connected.
    pub fn prolong_drain(&mut self) {
        if let Drain::Running { used_us, .. } = &mut self.drain {
            *used_us = self.now.mono_us;
        }
    }

    /// Notes a request that its client has sent together with another. A handshake does not count.
    pub(crate) fn note_pipeline(&mut self, client: ClientId, spec: &CommandSpec) {
        if !is_preamble(spec) {
            let session = self.session(client);
            session.pipelined_us = Some(session.heard_us);
        }
    }

    /// Returns true if the client's last request may be a piece of a pipeline.
    fn may_be_in_pipeline(&self, session: &Session) -> bool {
        match self.drain_times.held {
            Held::Nothing => false,
            Held::Pipelines => {
                (session.pipelined_us).is_some_and(|us| session.heard_us < us + QUIET_US)
            }
            Held::All => true,
        }
    }

    /// Returns true if a request must wait until its client is quiet.
    pub(crate) fn awaits_quiet(&self, client: ClientId, spec: &CommandSpec) -> bool {
        let may_send_more = |it: &Session| {
            is_application(it)
                && !it.is_in_transaction()
                && self.may_be_in_pipeline(it)
                && !self.is_quiet(it)
        };
        self.drain_phase() == Some(Phase::ClosingQuiet)
            && !is_preamble(spec)
            && !spec.flags.contains(CommandFlags::ADMIN)
            && self.sessions.find(client).is_some_and(may_send_more)
    }

    /// Returns true if this request is a pool's check, which the drain fails by closing the connection.
    pub(crate) fn closes_at(&self, client: ClientId, spec: &CommandSpec) -> bool {
        // A pool gives up if a new connection fails its check.
        let is_pooled = |it: &Session| {
            self.now.since_us(it.connected_us) >= QUIET_US && !it.is_in_transaction()
        };
        spec.name == "ping"
            && self.is_closing_clients()
            && self.sessions.find(client).is_some_and(is_pooled)
    }

    /// Returns true if a lone request gets `WRONGPASS`, which makes Redisson connect again and repeat it.
    ///
    /// Redisson waits for its whole timeout if it sends a request just as the connection closes. Its users ask for this
    /// error by their client name. A batch would fail on it, so batches stay until their connection closes.
    pub(crate) fn asks_to_reconnect(&self, client: ClientId, spec: &CommandSpec) -> bool {
        let is_redisson =
            |it: &Session| it.name.bytes().starts_with(b"redisson") && !it.is_in_transaction();
        self.drain_phase() >= Some(Phase::LateNotice)
            && !matches!(spec.handler, Handler::Session)
            && self.sessions.find(client).is_some_and(is_redisson)
    }

    fn is_quiet(&self, session: &Session) -> bool {
        self.now.since_us(session.heard_us) >= QUIET_US
    }

    fn has_applications(&self) -> bool {
        self.sessions.clients().any(|(_, it)| is_application(it))
    }

    /// Pushes `MOVING` to the clients that have asked for it. They connect again after half of the time that it names.
    fn push_moving(&mut self, left_us: u64) {
        let awaits = |it: &Session| it.awaits_moving && it.protocol == Protocol::Resp3;
        let may_move = |it: &Session| awaits(it) && !it.is_closing() && !has_state(it);
        for client in self.sessions.select(may_move) {
            let mut message = Vec::new();
            let mut out = Encoder::new(&mut message, Protocol::Resp3);
            out.push(4);
            out.bulk(b"MOVING");
            // Clients take equal numbers for the same event.
            out.integer(self.started.wall_ms.cast_signed());
            out.integer(left_us.div_ceil(1_000_000).cast_signed());
            out.null();
            let session = self.session(client);
            session.awaits_moving = false;
            session.output.push(&message);
            self.sessions.flush(client);
        }
    }

    fn close_quiet(&mut self, phase: Phase) {
        let is_quiet = |it: &Session| is_between_requests(it) && self.is_quiet(it);
        let is_answered = |it: &Session| !it.has_run_in_flight() || it.waits_anywhere();
        let closes = |it: &Session| is_quiet(it) || (phase == Phase::ClosingAll && is_answered(it));
        let clients = self.sessions.clients();
        let clients = clients.filter(|(_, it)| is_application(it) && closes(it));
        for client in Vec::from_iter(clients.map(|(client, _)| client)) {
            self.sessions.close(client);
        }
    }
}

impl Node<'_> {
    /// Begins the drain, unless it has begun. It ends at once if it would help no client.
    pub fn begin_drain(&mut self) {
        if !matches!(self.gateway.drain, Drain::Unbegun) {
            return;
        }
        let (now_us, notice_us) = (self.gateway.now.mono_us, self.gateway.drain_times.notice_us);
        self.gateway.drain = Drain::Ended;
        if notice_us > 0 && self.gateway.has_applications() && self.can_send_clients_on() {
            tracing::info!(
                clients = self.gateway.sessions.count(),
                "draining: clients have {} ms to move to other nodes",
                notice_us / 1_000
            );
            self.gateway.drain = Drain::Running {
                began_us: now_us,
                used_us: now_us,
            };
        }
    }

    /// Continues the drain. `is_busy` is true while a command is paused, and a reply may be half written.
    pub fn tick_drain(&mut self, is_busy: bool) {
        let can_go_on = self.can_send_clients_on();
        let gateway = &mut *self.gateway;
        let (Drain::Running { began_us, used_us }, Some(phase)) =
            (gateway.drain, gateway.drain_phase())
        else {
            return;
        };
        let (now_us, times) = (gateway.now.mono_us, gateway.drain_times);
        let used_us = if gateway.has_applications() {
            now_us
        } else {
            used_us
        };
        if !can_go_on || now_us >= (used_us + QUIET_US).min(began_us + times.total_us()) {
            gateway.drain = Drain::Ended;
            return;
        }
        gateway.drain = Drain::Running { began_us, used_us };
        match phase {
            _ if is_busy => {}
            Phase::Notice | Phase::LateNotice => {
                gateway.push_moving(began_us + times.notice_us - now_us)
            }
            _ => gateway.close_quiet(phase),
        }
    }

    /// Returns true if this node can serve its clients while they move, and another will serve them afterwards.
    fn can_send_clients_on(&self) -> bool {
        // All nodes of a removed shard stop, and their clients go to other shards.
        let is_retired = self.group.store().shards().standing() == Standing::Retired;
        self.group.is_ready() && (is_retired || self.group.can_spare_this_node())
    }
}

/// Returns false for Sentinel clients, Redis replicas, probes and operators, such as the one who has sent SHUTDOWN.
pub(super) fn is_application(session: &Session) -> bool {
    let is_of_operator =
        |spec: &CommandSpec| spec.flags.contains(CommandFlags::ADMIN) && !is_preamble(spec);
    !session.is_sentinel_client()
        && !session.is_attached
        && !session.is_probe
        && !session.last_command.is_some_and(is_of_operator)
}

/// Returns true for the commands that set up or check a connection.
pub(super) fn is_preamble(spec: &CommandSpec) -> bool {
    spec.group == kv::Group::Connection
}

/// Returns true if a move would lose something. A client notices a closed connection, but node-redis hides a move.
fn has_state(session: &Session) -> bool {
    session.is_listener() || session.tracker.is_some() || session.is_in_transaction()
}

pub(super) fn is_between_requests(session: &Session) -> bool {
    !session.has_run_in_flight()
        && session.input.pending().is_empty()
        && !session.is_in_transaction()
}
