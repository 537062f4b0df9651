//! Three controls around a model of the log, the store, the memory and the writers.

use std::collections::VecDeque;

use kv::SpillState;

use crate::group::memory::control::*;
use crate::group::memory::inputs::{Role, SpillDisk};
use crate::group::memory::views::{Purpose, Revocation};

pub(super) const TICK_US: u64 = 10_000;

/// The time from a proposal to its commit, and that of an election.
const COMMIT_US: u64 = 3 * TICK_US;
const ELECTION_US: u64 = 30 * TICK_US;

/// A gateway admits a write that has waited for half of `request-timeout`.
const TIMEOUT_MS: u64 = 5_000;

/// A write's bytes in the log, and those that it adds to the data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) logged_bytes: u64,
    pub(super) added_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
enum Entry {
    /// A write, and the node whose gateway has sent it.
    Write(Write, usize),
    Limits(Limits),
}

/// The replicated state of a cache.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct State {
    applied: usize,
    log_bytes: u64,
    pub(super) data_bytes: u64,
    room: Option<MemoryRoom>,
    pub(super) relief: Relief,
    pub(super) evicted_bytes: u64,
    pub(super) written_count: u64,
    pub(super) refused_count: u64,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    control: Control,
    pub(super) conduct: Conduct,
    pub(super) state: State,
    pub(super) total_bytes: u64,
    /// The memory that other processes take.
    pub(super) foreign_bytes: u64,
    /// The old values that a running snapshot keeps alive. They take at most a reserve.
    pub(super) copied_bytes: Option<u64>,
    pub(super) spill_state: SpillState,
    spilled_bytes: u64,
    pub(super) is_down: bool,
    /// True if the node stores entries, but applies none.
    pub(super) lags: bool,
    /// The clients' writes that wait, and the time since which the first one does.
    pub(super) waiting: VecDeque<Write>,
    waiting_since_us: u64,
}

#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) nodes: [Node; 3],
    pub(super) reserve_bytes: u64,
    /// The memory that a hundred counted bytes take.
    pub(super) cost_percent: u64,
    pub(super) maxmemory: u64,
    pub(super) spills: bool,
    pub(super) now_us: u64,
    pub(super) leader: Option<usize>,
    term: u64,
    election_us: u64,
    /// Each entry has the time of its commit.
    log: Vec<(u64, Entry)>,
    /// The length of the log at the leader's election, and after its last limits.
    term_start: usize,
    limits_end: usize,
    messages: Vec<(usize, NodeId, PeerMessage)>,
    /// The longest time for which a gateway has admitted none of its waiting writes.
    pub(super) stall_us_max: u64,
}

impl Cluster {
    pub(super) fn new(total_bytes: u64, reserve_bytes: u64) -> Cluster {
        let mut cluster = Cluster {
            reserve_bytes,
            cost_percent: 100,
            ..Cluster::default()
        };
        (cluster.nodes.iter_mut()).for_each(|it| it.total_bytes = total_bytes);
        cluster.run_ms(200);
        cluster
    }

    pub(super) fn run_ms(&mut self, ms: u64) {
        (0..ms * 1_000 / TICK_US).for_each(|_| self.tick());
    }

    pub(super) fn tick(&mut self) {
        self.now_us += TICK_US;
        self.elect();
        for (from, to, message) in std::mem::take(&mut self.messages) {
            let input = match message {
                PeerMessage::Notice(notice) => Input::Notice(id(from), notice),
                PeerMessage::MemoryRoom(bytes) => Input::Room(id(from), bytes),
                other => panic!("the control has sent {other:?}"),
            };
            self.step(to.0 as usize - 1, input);
        }
        for node in 0..3 {
            if self.nodes[node].is_down {
                continue;
            }
            self.apply(node);
            if (self.nodes[node].control).wants_sample(&self.situation(node), false) {
                self.sample(node);
            }
            self.step(node, Input::Tick);
            self.review(node);
            self.admit(node);
        }
    }

    /// Ends a node's process. Its successor knows nothing, and begins with the same data.
    pub(super) fn kill(&mut self, node: usize) {
        let place = &mut self.nodes[node];
        (place.control, place.conduct) = Default::default();
        (place.is_down, place.copied_bytes) = (true, None);
        place.waiting.clear();
        if self.leader == Some(node) {
            (self.leader, self.election_us) = (None, self.now_us + ELECTION_US);
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.nodes[node].is_down = false;
        (0..3).for_each(|it| _ = self.step(it, Input::Connection));
    }

    /// Appends a write that no gateway holds back, such as a piece of a slot that moves.
    pub(super) fn propose(&mut self, write: Write) {
        self.append(Entry::Write(write, usize::MAX));
    }

    /// Returns the newest state.
    pub(super) fn state(&self) -> State {
        let states = self.nodes.iter().map(|it| it.state);
        states.max_by_key(|it| it.applied).expect("three nodes")
    }

    pub(super) fn resident_bytes(&self, node: usize) -> u64 {
        let node = &self.nodes[node];
        let program_bytes = self.reserve_bytes / 8;
        program_bytes
            + (node.state.data_bytes - node.spilled_bytes) * self.cost_percent / 100
            + node.copied_bytes.unwrap_or(0)
    }

    fn elect(&mut self) {
        if self.leader.is_some() || self.now_us < self.election_us {
            return;
        }
        let is_fit = |it: &Node| !it.is_down && !it.lags && !it.conduct.is_aside;
        self.leader = self.nodes.iter().position(is_fit);
        self.term += 1;
        self.append(Entry::Limits(Limits::default()));
        self.term_start = self.log.len();
    }

    fn append(&mut self, entry: Entry) {
        self.log.push((self.now_us + COMMIT_US, entry));
    }

    fn commit(&self) -> usize {
        self.log.partition_point(|it| it.0 <= self.now_us)
    }

    fn apply(&mut self, node: usize) {
        let commit = self.commit();
        let place = &mut self.nodes[node];
        let is_paused = place.conduct.pauses_apply || place.conduct.view_wait.is_some();
        if place.lags || is_paused || place.conduct.is_aside {
            return;
        }
        for (_, entry) in &self.log[place.state.applied..commit] {
            let evicted_bytes = place.state.evicted_bytes;
            place.state.apply(*entry, self.maxmemory);
            if let Some(bytes) = &mut place.copied_bytes {
                let kept_bytes = place.state.evicted_bytes - evicted_bytes;
                *bytes = (*bytes + kept_bytes).min(self.reserve_bytes);
            }
        }
        place.spilled_bytes = place.spilled_bytes.min(place.state.data_bytes);
        let used_bytes = self.resident_bytes(node) + self.nodes[node].foreign_bytes;
        assert!(
            used_bytes <= self.nodes[node].total_bytes,
            "the kernel ends node {node} at {} us: {:?}",
            self.now_us,
            self.nodes[node].state
        );
    }

    fn sample(&mut self, node: usize) {
        let (place, resident_bytes) = (&self.nodes[node], self.resident_bytes(node));
        let sample = MemorySample {
            total_bytes: place.total_bytes,
            free_bytes: (place.total_bytes).saturating_sub(resident_bytes + place.foreign_bytes),
            resident_bytes,
            reserve_bytes: Some(self.reserve_bytes),
        };
        // The keys stay in memory.
        let loose_bytes = (place.state.data_bytes / 16 * 15).saturating_sub(place.spilled_bytes);
        let mut readings = Readings {
            sample,
            loose_bytes: loose_bytes * u64::from(self.spills),
            baled_bytes: place.spilled_bytes,
            spilled_bytes: place.spilled_bytes,
            can_spill_more: self.spills && loose_bytes > 0 && sample.calls_for_spilling(),
            spill_disk: self.spills.then_some(SpillDisk {
                state: place.spill_state,
                free_bytes: 1 << 40,
            }),
            ..Readings::default()
        };
        readings.views.exist = place.copied_bytes.is_some();
        readings.views.purpose = Purpose::Snapshot;
        readings.contents.new_log_bytes = place.state.log_bytes;
        let chores = self.step(node, Input::Sample(&readings)).chores;
        let excess_bytes = chores.map_or(0, |it| it.spare_bytes.min(0).unsigned_abs());
        let place = &mut self.nodes[node];
        if chores.is_some_and(|it| it.revocation == Some(Revocation::All)) {
            place.copied_bytes = None;
        }
        if self.spills && place.spill_state.takes_writes() {
            place.spilled_bytes += excess_bytes.min(loose_bytes);
        }
    }

    fn review(&mut self, node: usize) {
        let limits = self.step(node, Input::Review).limits.expect("a review");
        let is_pending = self.nodes[node].state.applied < self.limits_end;
        if !is_pending && (limits.room.is_some() || limits.relief.is_some()) {
            self.append(Entry::Limits(limits));
            self.limits_end = self.log.len();
        }
    }

    /// Proposes waiting writes as a gateway does.
    fn admit(&mut self, node: usize) {
        let (situation, place) = (self.situation(node), &self.nodes[node]);
        let is_serving = self.leader.is_some() && !place.lags && !place.conduct.is_aside;
        if place.waiting.is_empty() || !is_serving {
            self.nodes[node].waiting_since_us = self.now_us;
            return;
        }
        let waited_us = self.now_us - place.waiting_since_us;
        self.stall_us_max = self.stall_us_max.max(waited_us);
        let holds = place.conduct.holds_producers || situation.awaits_room();
        if holds && waited_us < TIMEOUT_MS * 500 {
            return;
        }
        let unapplied = self.log[place.state.applied..].iter().map(|it| match it.1 {
            Entry::Write(write, gateway) if gateway == node => write.logged_bytes,
            _ => 0,
        });
        let mut unapplied_bytes: u64 = unapplied.sum();
        let window_bytes = place.conduct.window_bytes.map_or(u64::MAX, |it| it as u64);
        while unapplied_bytes <= window_bytes
            && let Some(write) = self.nodes[node].waiting.pop_front()
        {
            unapplied_bytes += write.logged_bytes;
            self.append(Entry::Write(write, node));
            self.nodes[node].waiting_since_us = self.now_us;
            if holds {
                break;
            }
        }
    }

    fn step(&mut self, node: usize, input: Input<'_>) -> Orders {
        if self.nodes[node].is_down {
            return Orders::default();
        }
        let (situation, place) = (self.situation(node), &mut self.nodes[node]);
        let mut orders = place.control.step(&situation, input);
        place.conduct = orders.conduct;
        let messages = orders.messages.drain(..);
        (self.messages).extend(messages.map(|(to, message)| (node, to, message)));
        orders
    }

    fn situation(&self, node: usize) -> Situation {
        let state = self.nodes[node].state;
        let role = |it: usize| Role {
            id: id(it),
            is_standby: false,
            is_listed: true,
            is_connected: !self.nodes[it].is_down,
            is_alive: true,
            matched: 0,
            copy_delay_us: 0,
        };
        Situation {
            now_us: self.now_us,
            request_timeout_ms: TIMEOUT_MS,
            node: id(node),
            members: (0..3).map(role).collect(),
            voters: (0..3).map(id).collect(),
            term: Term(self.term),
            leader: self.leader.map(id),
            led_term: (self.leader == Some(node)).then_some(Term(self.term)),
            has_applied_term: state.applied >= self.term_start,
            applied: LogIndex(state.applied as u64),
            commit: LogIndex(self.commit() as u64),
            snapshot_index: None,
            lags_on_full_disk: false,
            data_bytes: state.data_bytes,
            evictable_bytes: Some(state.data_bytes),
            maxmemory: self.maxmemory,
            spills: self.spills,
            room: state.room,
            relief: state.relief,
            spill_room: None,
        }
    }
}

impl State {
    fn apply(&mut self, entry: Entry, maxmemory: u64) {
        self.applied += 1;
        match entry {
            Entry::Limits(limits) => {
                let room = limits.room.or(self.room);
                self.room = room.filter(|it| it.bytes != MemoryRoom::UNLIMITED_BYTES);
                self.relief = limits.relief.unwrap_or(self.relief);
            }
            Entry::Write(..) if self.room.is_some_and(|it| it.left(self.data_bytes) == 0) => {
                self.refused_count += 1;
            }
            Entry::Write(write, _) => {
                self.log_bytes += write.logged_bytes;
                self.data_bytes += write.added_bytes;
                self.written_count += 1;
            }
        }
        let maxmemory = Some(maxmemory).filter(|it| *it > 0);
        let limit_bytes = maxmemory.into_iter().chain(self.relief.limit_bytes).min();
        let excess_bytes = (self.data_bytes).saturating_sub(limit_bytes.unwrap_or(u64::MAX));
        self.data_bytes -= excess_bytes;
        self.evicted_bytes += excess_bytes;
    }
}

fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
