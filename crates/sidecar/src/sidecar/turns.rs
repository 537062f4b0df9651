//! Passes the [budget's](crate::budget) turns on, and disconnects the clients that keep it used up.

use super::Sidecar;
use crate::budget::{Flow, Turn};
use crate::connection::Connection;

/// The time after which a holder that reads nothing loses its turn.
const IDLE_US: u64 = 200_000;

/// That time for a holder that waits for its node, or for memory. It exceeds the wait for a node that serves.
const STUCK_US: u64 = 5_000_000;

impl Sidecar {
    /// Gives the turn to the next connection, if its holder has done enough.
    pub(super) fn pass_turn(&mut self, flow: Flow) {
        let context = &mut self.context;
        if let Some(turn) = context.budget.lane(flow).turn
            && let Some(holder) = &self.connections[turn.slot]
        {
            let has_frame = holder.lacking_bytes(flow, &context.sockets).is_none();
            if !turn.has_read || !(context.budget).is_turn_over(flow, &holder.charge, has_frame) {
                return;
            }
        }
        context.budget.lane_mut(flow).turn = None;
        while let Some(slot) = context.budget.lane_mut(flow).queue.pop_front() {
            if let Some(next) = &mut self.connections[slot]
                && next.leave_queue(flow, &context.sockets)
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
        let (now_us, lane) = (self.context.now_us, self.context.budget.lane(flow));
        let turn = lane.turn.filter(|_| !lane.queue.is_empty());
        let Some(turn) = turn.filter(|it| now_us >= it.active_us + IDLE_US) else {
            return;
        };
        let has_room = |it: &Sidecar| {
            let (budget, holder) = (&it.context.budget, &it.connections[turn.slot]);
            holder.as_ref().is_none_or(|it| budget.can_grow(&it.charge))
        };
        let is_full = |it: &Sidecar| it.context.budget.is_used_up() || !has_room(it);
        for slot in self.deaf_clients() {
            if is_full(self) {
                self.handle(slot, Connection::evict);
            }
        }
        let holder = self.connections[turn.slot].as_ref();
        let awaits_node = flow == Flow::Requests
            && holder.is_some_and(|it| it.awaits_node(&self.context.sockets));
        if now_us < turn.active_us + STUCK_US && (awaits_node || !has_room(self)) {
            return;
        }
        if !has_room(self) {
            self.evict_largest();
        }
        self.context.budget.lane_mut(flow).turn = None;
    }

    pub(super) fn evict_largest(&mut self) {
        let bytes_of = |slot: &usize| self.connections[*slot].as_ref().map(|it| it.charge.bytes());
        let largest = (0..self.connections.len()).max_by_key(bytes_of);
        self.handle(largest.unwrap_or(0), Connection::evict);
    }

    /// Returns the slots of the clients that do not read, with the largest first.
    fn deaf_clients(&mut self) -> Vec<usize> {
        let deaf = self
            .connections
            .iter_mut()
            .enumerate()
            .filter_map(|(slot, it)| {
                let it = it.as_mut()?;
                it.is_deaf(&self.context)
                    .then_some((it.charge.bytes(), slot))
            });
        let mut deaf = Vec::from_iter(deaf);
        deaf.sort_unstable();
        deaf.into_iter().rev().map(|it| it.1).collect()
    }
}
