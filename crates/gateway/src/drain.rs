//! Sends the clients of a node that stops or is being removed to other nodes.
//!
//! First the node gives *notice*. It is unready, Sentinels name another master, and it tells the clients that can be
//! told. It still serves all others. Then it closes the remaining connections, by one rule:
//!
//! **A connection closes when its client has all its replies, and is not within a pipeline.**
//!
//! A pipeline may arrive in pieces, so it has ended only when its client has sent nothing for [`QUIET_US`]. A busy
//! client is never that quiet, so the node holds its requests back. The client sends the rest of
//! its pipeline, and waits. Then the node runs the whole pipeline, answers it, and closes. A client
//! that repeats a failed pipeline would otherwise double the writes at its start. [`Held`] says
//! which requests count as a pipeline. An open transaction is neither held back nor closed.
//!
//! A request that arrives after that point does not run, and a client that repeats nothing gets an error. A pool that
//! checks its connections with PING avoids that error, because the node closes instead of answering the check.
//!
//! Redisson is the one exception: a client that asks for it by its name is sent on with an error.
//!
//! The shell keeps closed sockets until busy clients have closed their side, because a reset would destroy replies
//! that are still on their way.
//!
//! The [later phases](Phase) close the connections of clients that never pause, or that wait for a key.

use group::{DrainTimes, Group, Held, Now};
use kv::{CommandFlags, CommandSpec, Handler};
use resp::{Encoder, Protocol};
use shards::Standing;

use crate::connection::{Connection, Connections};

/// A client is quiet after this time without a request. The drain also outlasts its last client by this time.
const QUIET_US: u64 = 250_000;

/// The time for the last replies, after the closing time.
const LAST_REPLIES_US: u64 = 1_000_000;

/// The way of this node out of service. A process drains at most once.
#[derive(Debug, Default)]
pub struct Drain {
    pub times: DrainTimes,
    progress: Progress,
    /// True once the node takes no more input from clients.
    is_stopping: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Progress {
    #[default]
    Unbegun,
    Running {
        began_us: u64,
        /// The last tick at which an application was connected.
        used_us: u64,
    },
    Ended,
}

/// The phases of a running drain, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Notice,
    /// The second half of the notice, in which balancers know of it.
    LateNotice,
    /// The first half of the closing time. [`Held`] requests wait until their client is quiet.
    ClosingQuiet,
    /// The second half. Requests run at once, and a connection closes when it has all its replies.
    ClosingAnswered,
    /// No request starts any more. A wait for a key and an open transaction lose their connection.
    ClosingAll,
}

impl Drain {
    pub(crate) fn new(times: DrainTimes) -> Self {
        Drain {
            times,
            ..Drain::default()
        }
    }

    /// Returns the longest time that a drain takes.
    pub(crate) fn total_us(&self) -> u64 {
        self.times.notice_us + self.times.closing_us + LAST_REPLIES_US
    }

    /// Begins the drain, unless it has begun. It ends at once if it would help no client.
    pub(crate) fn begin(&mut self, group: &Group, connections: &Connections, now: Now) {
        if !matches!(self.progress, Progress::Unbegun) {
            return;
        }
        self.progress = Progress::Ended;
        if self.times.notice_us > 0 && has_applications(connections) && can_send_clients_on(group) {
            tracing::info!(
                clients = connections.count(),
                "draining: clients have {} ms to move to other nodes",
                self.times.notice_us / 1_000
            );
            let (began_us, used_us) = (now.mono_us, now.mono_us);
            self.progress = Progress::Running { began_us, used_us };
        }
    }

    /// Continues the drain. `is_busy` is true while a command is paused, and a reply may be half written.
    pub(crate) fn tick(
        &mut self,
        group: &Group,
        connections: &mut Connections,
        (started, now): (Now, Now),
        is_busy: bool,
    ) {
        let total_us = self.total_us();
        let (Some(phase), Progress::Running { began_us, used_us }) =
            (self.phase(now), &mut self.progress)
        else {
            return;
        };
        if has_applications(connections) {
            *used_us = now.mono_us;
        }
        let end_us = (*used_us + QUIET_US).min(*began_us + total_us);
        match phase {
            _ if !can_send_clients_on(group) || now.mono_us >= end_us => {
                self.progress = Progress::Ended
            }
            _ if is_busy => {}
            Phase::Notice | Phase::LateNotice => {
                let left_us = *began_us + self.times.notice_us - now.mono_us;
                push_moving(connections, started, left_us);
            }
            _ => close_quiet(connections, phase, now),
        }
    }

    /// Lets the drain go on as if an application were still connected. Its limit stays.
    pub(crate) fn prolong(&mut self, now: Now) {
        if let Progress::Running { used_us, .. } = &mut self.progress {
            *used_us = now.mono_us;
        }
    }

    /// Takes no more input from clients, for good.
    pub(crate) fn stop_input(&mut self) {
        self.is_stopping = true;
    }

    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Returns true if the node stops or is being removed, so that no client should come to it.
    #[inline]
    pub fn is_leaving(&self) -> bool {
        !matches!(self.progress, Progress::Unbegun) || self.is_stopping
    }

    /// Returns true while the node sends its clients away.
    #[inline]
    pub fn is_running(&self) -> bool {
        matches!(self.progress, Progress::Running { .. })
    }

    #[inline]
    pub(crate) fn phase(&self, now: Now) -> Option<Phase> {
        let Progress::Running { began_us, .. } = self.progress else {
            return None;
        };
        let (times, drained_us) = (self.times, now.since_us(began_us));
        Some(match drained_us.checked_sub(times.notice_us) {
            None if drained_us < times.notice_us / 2 => Phase::Notice,
            None => Phase::LateNotice,
            Some(us) if us >= times.closing_us => Phase::ClosingAll,
            Some(us) if us >= times.closing_us / 2 => Phase::ClosingAnswered,
            Some(_) => Phase::ClosingQuiet,
        })
    }

    /// Returns true while the drain closes connections.
    #[inline]
    pub(crate) fn is_closing(&self, now: Now) -> bool {
        self.phase(now) >= Some(Phase::ClosingQuiet)
    }

    /// Closes the connections whose last reply leaves in this turn.
    #[inline]
    pub(crate) fn close_answered(&self, connections: &mut Connections, now: Now) {
        if !self.is_closing(now) {
            return;
        }
        let is_late = self.phase(now) >= Some(Phase::ClosingAnswered);
        // A request follows a handshake or a pool's check at once.
        let has_worked = |it: &Connection| !it.last_command.is_none_or(is_preamble);
        let is_done = |it: &Connection| {
            let needs_no_pause = is_late || !self.may_be_in_pipeline(it);
            is_between_requests(it) && (is_quiet(it, now) || (needs_no_pause && has_worked(it)))
        };
        for client in connections.flushing().to_vec() {
            if connections.find(client).is_some_and(is_done) {
                connections.quit(client);
            }
        }
    }

    /// Returns true if a request must wait until its client is quiet.
    pub(crate) fn awaits_quiet(&self, it: &Connection, spec: &CommandSpec, now: Now) -> bool {
        self.phase(now) == Some(Phase::ClosingQuiet)
            && !is_preamble(spec)
            && !spec.flags.contains(CommandFlags::ADMIN)
            && is_application(it)
            && !it.is_in_transaction()
            && self.may_be_in_pipeline(it)
            && !is_quiet(it, now)
    }

    /// Returns true if this request is a pool's check, which the drain fails by closing the connection.
    pub(crate) fn closes_at(&self, it: &Connection, spec: &CommandSpec, now: Now) -> bool {
        // A pool gives up if a new connection fails its check.
        let is_pooled = now.since_us(it.connected_us) >= QUIET_US && !it.is_in_transaction();
        spec.name == "ping" && self.is_closing(now) && is_pooled
    }

    /// Returns true if a lone request gets `WRONGPASS`, which makes Redisson connect again and repeat it.
    ///
    /// Redisson waits for its whole timeout if it sends a request just as the connection closes. Its users ask for this
    /// error by their client name. A batch would fail on it, so batches stay until their connection closes.
    pub(crate) fn asks_to_reconnect(&self, it: &Connection, spec: &CommandSpec, now: Now) -> bool {
        self.phase(now) >= Some(Phase::LateNotice)
            && !matches!(spec.handler, Handler::Session)
            && it.name.bytes().starts_with(b"redisson")
            && !it.is_in_transaction()
    }

    /// Returns true if the client's last request may be a piece of a pipeline.
    fn may_be_in_pipeline(&self, it: &Connection) -> bool {
        match self.times.held {
            Held::Nothing => false,
            Held::Pipelines => (it.pipelined_us).is_some_and(|us| it.heard_us < us + QUIET_US),
            Held::All => true,
        }
    }
}

/// Notes a request that its client has sent together with another. A handshake does not count.
pub(crate) fn note_pipeline(connection: &mut Connection, spec: &CommandSpec) {
    if !is_preamble(spec) {
        connection.pipelined_us = Some(connection.heard_us);
    }
}

/// Returns true if a client has just sent a request or got a reply.
pub(crate) fn is_busy(connection: &Connection, now: Now) -> bool {
    now.since_us(connection.heard_us.max(connection.active_us)) < QUIET_US
}

/// Pushes `MOVING` to the clients that have asked for it. They connect again after half of the time that it names.
fn push_moving(connections: &mut Connections, started: Now, left_us: u64) {
    let awaits = |it: &Connection| it.awaits_moving && it.protocol == Protocol::Resp3;
    let may_move = |it: &Connection| awaits(it) && !it.is_closing() && !has_state(it);
    for client in connections.select(may_move) {
        let mut message = Vec::new();
        let mut out = Encoder::new(&mut message, Protocol::Resp3);
        out.push(4);
        out.bulk(b"MOVING");
        // Clients take equal numbers for the same event.
        out.integer(started.wall_ms.cast_signed());
        out.integer(left_us.div_ceil(1_000_000).cast_signed());
        out.null();
        let connection = connections.connected(client);
        connection.awaits_moving = false;
        connection.output.push(&message);
        connections.flush(client);
    }
}

fn close_quiet(connections: &mut Connections, phase: Phase, now: Now) {
    let is_done = |it: &Connection| is_between_requests(it) && is_quiet(it, now);
    let is_answered = |it: &Connection| !it.has_run_in_flight() || it.waits_anywhere();
    let closes = |it: &Connection| is_done(it) || (phase == Phase::ClosingAll && is_answered(it));
    let clients = connections.clients();
    let clients = clients.filter(|(_, it)| is_application(it) && closes(it));
    for client in Vec::from_iter(clients.map(|(client, _)| client)) {
        connections.close(client);
    }
}

/// Returns true if this node can serve its clients while they move, and another will serve them afterwards.
fn can_send_clients_on(group: &Group) -> bool {
    // All nodes of a removed shard stop, and their clients go to other shards.
    let is_retired = group.store().shards().standing() == Standing::Retired;
    group.is_ready() && (is_retired || group.can_spare_this_node())
}

fn is_quiet(connection: &Connection, now: Now) -> bool {
    now.since_us(connection.heard_us) >= QUIET_US
}

fn has_applications(connections: &Connections) -> bool {
    connections.clients().any(|(_, it)| is_application(it))
}

/// Returns false for Sentinel clients, Redis replicas, probes and operators, such as the one who has sent SHUTDOWN.
pub(crate) fn is_application(connection: &Connection) -> bool {
    let is_of_operator =
        |spec: &CommandSpec| spec.flags.contains(CommandFlags::ADMIN) && !is_preamble(spec);
    !connection.is_sentinel_client()
        && !connection.is_attached
        && !connection.is_probe
        && !connection.last_command.is_some_and(is_of_operator)
}

/// Returns true for the commands that set up or check a connection.
pub(crate) fn is_preamble(spec: &CommandSpec) -> bool {
    spec.group == kv::Group::Connection
}

/// Returns true if a move would lose something. A client notices a closed connection, but node-redis hides a move.
fn has_state(connection: &Connection) -> bool {
    connection.is_listener() || connection.tracker.is_some() || connection.is_in_transaction()
}

pub(crate) fn is_between_requests(connection: &Connection) -> bool {
    !connection.has_run_in_flight()
        && connection.input.pending().is_empty()
        && !connection.is_in_transaction()
}
