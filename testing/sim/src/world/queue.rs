//! The heap of scheduled events.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use gateway::Witness;
use group::Disconnect;
use kv::SearchJob;
use raft::SendSnapshot;

/// A scheduled event. Nodes and clients are indices from 0.
///
/// A `life` numbers the runs of a node's process, an `epoch` those of a connection. An event with
/// an outdated number is ignored.
#[derive(Debug)]
pub(super) enum Event {
    /// A node's timer.
    Tick { node: usize, life: u32 },
    /// A node's reactor ends a turn.
    Turn { node: usize, life: u32 },
    /// A replica's deadline passes, so its reactor makes a turn without input.
    Deadline { node: usize, life: u32 },
    /// A packet arrives. The number finds it in the network.
    Arrive { packet: u32 },
    /// Bytes of an unfinished frame arrive.
    Bytes {
        from: usize,
        to: usize,
        epoch: u32,
        size: usize,
    },
    /// A node's disk starts its pending writes.
    DiskStart { node: usize, life: u32 },
    /// A node's disk completes its current work.
    DiskEnd { node: usize, life: u32 },
    /// A node's snapshot thread does the next step.
    Snapshot { node: usize, life: u32 },
    /// A thread of a node runs a job on a search index.
    Search {
        node: usize,
        life: u32,
        job: Box<SearchJob>,
    },
    /// A read or a write of a spill disk is due to end.
    Spill {
        node: usize,
        life: u32,
        is_write: bool,
    },
    /// A leader wants a follower to have a snapshot.
    SendSnapshot {
        node: usize,
        life: u32,
        request: SendSnapshot,
    },
    /// A transfer of a snapshot takes its next step.
    Transfer { transfer: u32 },
    /// A request to the archive's store takes its next step.
    Store { request: u32 },
    /// The archive is audited.
    Audit,
    /// A node without data polls for its next action.
    Ask { node: usize, life: u32 },
    /// A question of a node without data arrives at a peer address.
    Question {
        node: usize,
        life: u32,
        address: Box<str>,
    },
    /// A process starts.
    Start { node: usize, life: u32 },
    /// Two nodes try to connect.
    Connect { pair: usize },
    /// A node learns that a connection ended.
    Disconnected {
        node: usize,
        life: u32,
        peer: raft::NodeId,
        reason: Disconnect,
    },
    /// The nemesis looks for something to break.
    Nemesis,
    /// A fault ends.
    Undo { fault: u32 },
    /// A client's connection request arrives at its gateway.
    ClientConnect { client: usize, epoch: u32 },
    /// A client learns that its connection is established.
    ClientUp { client: usize, epoch: u32 },
    /// Bytes of a client arrive at its gateway.
    ClientBytes {
        client: usize,
        epoch: u32,
        bytes: Box<[u8]>,
    },
    /// A gateway reads the end of a client's bytes.
    ClientFinished { client: usize, epoch: u32 },
    /// Replies arrive at a client.
    ClientReply {
        client: usize,
        epoch: u32,
        reply: Box<Replies>,
    },
    /// A client that reads slowly reads again.
    ClientReads { client: usize, epoch: u32 },
    /// A client learns that its connection is gone.
    ClientGone { client: usize, epoch: u32 },
    /// A gateway learns that a client is gone.
    ClientLeft {
        node: usize,
        life: u32,
        session: gateway::ClientId,
    },
    /// A client's timer.
    ClientWake { client: usize },
}

/// Reply bytes on their way to a client.
#[derive(Debug)]
pub(super) struct Replies {
    pub(super) bytes: Vec<u8>,
    pub(super) witnesses: Vec<Witness>,
}

#[derive(Debug)]
struct Scheduled<E> {
    at_us: u64,
    /// Events at the same time happen in the order in which they were scheduled.
    order: u64,
    event: E,
}

impl<E> Ord for Scheduled<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at_us, self.order).cmp(&(other.at_us, other.order))
    }
}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Scheduled<E> {}

/// Scheduled events, ordered by time.
#[derive(Debug)]
pub(super) struct Queue<E = Event> {
    heap: BinaryHeap<Reverse<Scheduled<E>>>,
    scheduled: u64,
}

impl<E> Queue<E> {
    pub(super) fn new() -> Self {
        Queue {
            heap: BinaryHeap::new(),
            scheduled: 0,
        }
    }

    /// Schedules an event.
    pub(super) fn push(&mut self, at_us: u64, event: E) {
        self.scheduled += 1;
        self.heap.push(Reverse(Scheduled {
            at_us,
            order: self.scheduled,
            event,
        }));
    }

    /// Takes the next event, if it is due by `until_us`.
    pub(super) fn pop(&mut self, until_us: u64) -> Option<(u64, E)> {
        if self.heap.peek()?.0.at_us > until_us {
            return None;
        }
        let Reverse(next) = self.heap.pop()?;
        Some((next.at_us, next.event))
    }

    /// Returns the time of the next event.
    pub(super) fn next_us(&self) -> Option<u64> {
        Some(self.heap.peek()?.0.at_us)
    }
}
