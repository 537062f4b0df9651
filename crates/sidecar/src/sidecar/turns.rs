//! Passes the [budget's](crate::budget) turns on, and disconnects the clients that keep it used up.

use super::Sidecar;
use crate::budget::{FLOWS, Fit, Flow, Turn};
use crate::connection::Connection;

/// The time after which a holder that reads nothing loses its turn.
const IDLE_US: u64 = 200_000;

/// That time for a holder that waits for its node, and the time for which a frame waits while nobody frees memory.
/// It exceeds the wait for a node that serves.
const STUCK_US: u64 = 5_000_000;

impl Sidecar {
    /// Gives the turn to the next connection, if its holder has done enough.
    pub(super) fn pass_turn(&mut self, flow: Flow) {
        let context = &mut self.context;
        if let Some(turn) = context.budget.lane(flow).turn
            && let Some(holder) = &self.connections[turn.slot]
        {
            let has_frame = holder.fit(flow, context).is_none();
            if !turn.has_read || !(context.budget).is_turn_over(flow, &holder.charge, has_frame) {
                return;
            }
        }
        context.budget.lane_mut(flow).turn = None;
        while let Some(slot) = context.budget.lane_mut(flow).queue.pop_front() {
            if let Some(next) = &mut self.connections[slot]
                && next.leave_queue(flow, context)
            {
                context.budget.lane_mut(flow).turn = Some(Turn {
                    slot,
                    has_read: false,
                    active_us: context.now_us,
                });
                return next.resume(flow, context);
            }
        }
    }

    /// Ends a turn whose holder reads nothing while others wait.
    pub(super) fn check_turn(&mut self, flow: Flow) {
        let (context, lane) = (&self.context, self.context.budget.lane(flow));
        let Some(turn) = lane.turn.filter(|_| !lane.queue.is_empty()) else {
            return;
        };
        let patience_us = match &self.connections[turn.slot] {
            // Another frame would take the memory for which this one waits.
            Some(it)
                if it.fit(flow, context) == Some(Fit::Later)
                    && it.charge.excess_bytes(flow) > 0 =>
            {
                return;
            }
            Some(it) if flow == Flow::Requests && it.awaits_node(&context.sockets) => STUCK_US,
            _ => IDLE_US,
        };
        if context.now_us >= turn.active_us + patience_us {
            self.context.budget.lane_mut(flow).turn = None;
        }
    }

    /// Disconnects the clients whose frames can never fit, and those that make others wait without reading.
    pub(super) fn relieve(&mut self) {
        for (slot, _) in Vec::from_iter(self.waiting_to_fit(Fit::Never)) {
            self.handle(slot, Connection::evict);
        }
        let is_needed = |it: &Sidecar| {
            let budget = &it.context.budget;
            let has_queue = FLOWS.iter().any(|it| !budget.lane(*it).queue.is_empty());
            (has_queue && budget.is_used_up()) || it.waiting_to_fit(Fit::Later).next().is_some()
        };
        if !is_needed(self) {
            return self.stuck_us = None;
        }
        let (mut deaf, mut has_reader, mut has_writer) = (Vec::new(), false, false);
        for (slot, it) in self.connections.iter_mut().enumerate() {
            let Some(it) = it else { continue };
            match it.is_deaf(&mut self.context) {
                Some(true) => deaf.push((it.charge.bytes(), slot)),
                is_deaf => has_reader |= is_deaf.is_some(),
            }
            has_writer |=
                it.charge.excess_bytes(Flow::Requests) > 0 && it.awaits_node(&self.context.sockets);
        }
        deaf.sort_unstable();
        while let Some((_, slot)) = deaf.pop().filter(|_| is_needed(self)) {
            self.handle(slot, Connection::evict);
        }
        // A request that awaits its node may itself wait for the memory of its reply.
        let is_stuck = (self.waiting_to_fit(Fit::Later))
            .any(|(_, flow)| !has_reader && (flow == Flow::Replies || !has_writer));
        let now_us = self.context.now_us;
        if !is_stuck {
            self.stuck_us = None;
        } else if now_us >= *self.stuck_us.get_or_insert(now_us) + STUCK_US {
            self.evict_largest();
        }
    }

    pub(super) fn evict_largest(&mut self) {
        let bytes_of = |slot: &usize| self.connections[*slot].as_ref().map(|it| it.charge.bytes());
        let largest = (0..self.connections.len()).max_by_key(bytes_of);
        self.handle(largest.unwrap_or(0), Connection::evict);
    }

    /// Returns the slots and the flows of the queued connections whose frames fit like this.
    fn waiting_to_fit(&self, fit: Fit) -> impl Iterator<Item = (usize, Flow)> {
        let queue = |flow| (self.context.budget.lane(flow).queue.iter()).map(move |it| (*it, flow));
        FLOWS
            .into_iter()
            .flat_map(queue)
            .filter(move |(slot, flow)| {
                (self.connections[*slot].as_ref())
                    .is_some_and(|it| it.fit(*flow, &self.context) == Some(fit))
            })
    }
}
