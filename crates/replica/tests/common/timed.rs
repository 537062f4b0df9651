//! Runs a world from event to event, for tests that measure delays shorter than a tick.

use std::collections::VecDeque;

use group::{Config, PeerMessage, Write};
use raft::Message;

use super::{TICK_MS, World};

const TICK_US: u64 = TICK_MS * 1_000;
/// The time between the turns of a replica that has more work.
const TURN_US: u64 = 20;

/// The syncs of a node's disk. One runs at a time, and covers the writes that were pending at its
/// start.
#[derive(Default)]
pub struct Syncs {
    pub duration_us: u64,
    /// The end of the running sync, and the number of its writes.
    running: Option<(u64, usize)>,
}

impl Syncs {
    pub(super) fn abort(&mut self) {
        self.running = None;
    }

    /// Returns the number of pending writes that are done. Starts a sync if they need one.
    pub(super) fn finished_count(&mut self, now_us: u64, pending: &VecDeque<Write>) -> usize {
        if self.running.is_none() {
            if !pending.iter().any(|write| write.sync) {
                return pending.len();
            }
            self.running = Some((now_us + self.duration_us, pending.len()));
        }
        let ended = self.running.take_if(|(end_us, _)| *end_us <= now_us);
        ended.map_or(0, |(_, count)| count)
    }
}

impl World {
    /// Returns a second cluster that has just started from copies of this one's disks.
    pub fn restarted_copy(&self, config: fn(&mut Config)) -> World {
        let mut world = World::stopped(self.host, self.levels, self.first, config);
        world.now = self.now;
        for node in &self.nodes {
            world.node(node.id).vfs = node.vfs.copy();
            world.node(node.id).stored = node.stored.clone();
            world.start(node.id);
            world.woken.insert(node.id);
        }
        world
    }

    /// Moves the clock, at most to [`World::next_event_us`], and wakes the nodes that have input.
    pub fn advance_to(&mut self, mono_us: u64) {
        let is_tick = mono_us / TICK_US > self.now.mono_us / TICK_US;
        self.now.wall_ms += mono_us / 1_000 - self.now.mono_us / 1_000;
        self.now.mono_us = mono_us;
        for id in 1..=self.nodes.len() as u64 {
            let now = self.local_now(id);
            let node = self.node(id);
            let Some(replica) = &mut node.replica else {
                continue;
            };
            if is_tick {
                replica.tick(now);
            }
            let sync_end_us = node.syncs.running.map(|(end_us, _)| end_us);
            let mut deadlines = sync_end_us
                .into_iter()
                .chain(replica.group().next_message_us());
            if is_tick || replica.has_work() || deadlines.any(|it| it <= mono_us) {
                self.woken.insert(id);
            }
        }
        let due = self.network.iter().filter(|it| it.due_us <= mono_us);
        self.woken.extend(due.map(|packet| packet.to));
        self.deliver();
    }

    /// Gives turns to each woken node until it is idle.
    pub fn run_woken(&mut self) {
        while let Some(id) = self.woken.pop_first() {
            while self.turn(id as usize - 1) {}
        }
    }

    /// Returns the time of the next tick, message, finished sync or turn.
    pub fn next_event_us(&self) -> u64 {
        let now_us = self.now.mono_us;
        let of_nodes = self.nodes.iter().flat_map(|node| {
            let replica = node.replica.as_ref();
            [
                node.syncs.running.map(|(end_us, _)| end_us),
                replica.and_then(|it| it.group().next_message_us()),
                replica.and_then(|it| it.has_work().then_some(now_us + TURN_US)),
            ]
        });
        let arrivals = self.network.iter().map(|packet| packet.due_us);
        let tick_us = (now_us + 1).next_multiple_of(TICK_US);
        let first_us = of_nodes.flatten().chain(arrivals).fold(tick_us, u64::min);
        first_us.max(now_us + 1)
    }
}

/// Returns a message's payload plus a fixed size for its other fields, because only the shell knows
/// the encoding.
pub(super) fn estimated_bytes(message: &PeerMessage) -> u64 {
    const MESSAGE_BYTES: usize = 32;
    const ENTRY_BYTES: usize = 16;
    let payload_bytes = match message {
        PeerMessage::Raft(Message::AppendEntries(append)) => {
            let entries = append.entries.iter();
            entries.map(|it| ENTRY_BYTES + it.payload.len()).sum()
        }
        PeerMessage::Forward(forward) => forward.batch.len(),
        PeerMessage::ReadReport(bytes) | PeerMessage::ArchiveReport(bytes) => bytes.len(),
        PeerMessage::AskSubscribers(ask) => ask.command.len(),
        PeerMessage::Subscribers(answer) => answer.counts.as_ref().map_or(0, |it| it.len()),
        _ => 0,
    };
    (MESSAGE_BYTES + payload_bytes) as u64
}
