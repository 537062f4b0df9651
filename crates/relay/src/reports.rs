//! The *reports* that a replica keeps for relays: the replies to their batches, and the events of their waits.
//!
//! Every replica makes them, so a lane can go on at any node. They are no part of the state. A later batch of
//! the relay confirms them, and frees them on all replicas. Those about popped elements stay until the relay has
//! delivered or returned the elements, because its next incarnation needs them after a kill.

use std::collections::BTreeMap;
use std::sync::Arc;

use backlog::{Holding, Item, Owners, Queue};
use group::entry::relayed::{Head, Relayed, Style};
use kv::{Pop, PopId, WaitEvent, WaitId};

use crate::wire::{Event, Report};

/// The most bytes that a node keeps for all relays and sidecars together.
pub const KEPT_BYTES_MAX: usize = 64 << 20;

/// A lane confirms its reports by an empty batch once they have this size.
pub(crate) const UNCONFIRMED_BYTES_MAX: usize = 64 << 10;

/// The silence after which a relay counts as gone for good.
pub const FORGOTTEN_US: u64 = 15 * 60 * 1_000_000;

/// The reports of one replica.
#[derive(Debug, Default)]
pub struct Reports {
    relays: Owners<Kept>,
    /// The node has made the reports of all entries after this index.
    complete_after: u64,
    /// The reports of the entry that is being applied.
    open: BTreeMap<u64, Report>,
    /// The relay and the style of that entry's batch, if it is relayed.
    current: Option<(u64, Style)>,
    /// The records of that batch that have ended.
    record_count: u32,
}

/// The reports for one relay, the oldest first.
#[derive(Debug, Default)]
struct Kept {
    /// The received reports that concern pops, with only those events.
    pops: Queue<Arc<Report>>,
    unconfirmed: Queue<Arc<Report>>,
    /// The highest [`Head::settled`] of the relay's batches.
    settled: PopId,
    /// True if the lane reads at this node. Its reports then outlast the limit until they are sent.
    has_intake: bool,
    /// The time of its last sign of life.
    heard_us: Option<u64>,
}

impl Reports {
    /// Begins at a state that has applied this index.
    pub fn new(applied: u64) -> Reports {
        Reports {
            complete_after: applied,
            ..Reports::default()
        }
    }

    /// Begins a relayed batch that takes effect. `epoch` is the shard's.
    pub fn begin_batch(&mut self, relayed: &Relayed<'_>, epoch: u64, now_us: u64) {
        let Relayed { head, header, .. } = relayed;
        let gateway = header.gateway.0;
        let settled = self.relays.change(gateway, Kept::default, |kept| {
            kept.confirm(head);
            kept.heard_us = Some(now_us);
            kept.settled.0
        });
        (self.current, self.record_count) = (Some((gateway, head.style)), 0);
        let batch = Event::Batch {
            incarnation: header.incarnation,
            sequence: header.sequence,
            epoch,
            settled,
        };
        self.push(gateway, batch);
    }

    /// Returns the style of the relayed batch that is being applied.
    #[inline]
    pub fn current_style(&self) -> Option<Style> {
        self.current.map(|(_, style)| style)
    }

    pub fn end_record(&mut self) {
        self.record_count += 1;
    }

    /// Takes the replies to that batch's records, and the end of each.
    pub fn end_batch(&mut self, replies: Vec<u8>, ends: Vec<u64>) {
        if let Some(report) = self.current.and_then(|it| self.open.get_mut(&it.0)) {
            (report.replies, report.ends) = (replies, ends);
        }
    }

    pub fn wait_event(&mut self, gateway: u64, WaitId(wait): WaitId, event: WaitEvent) {
        let event = match event {
            WaitEvent::Began(until_ms) => Event::Began {
                record: self.record_count,
                wait,
                until_ms,
            },
            WaitEvent::SetAside => Event::SetAside { wait },
            WaitEvent::Answered(reply) => Event::Answered { wait, reply },
            WaitEvent::Rejected(rejection) => Event::Answered {
                wait,
                reply: rejection.reply(),
            },
            WaitEvent::Dropped(renewal) => Event::Dropped { wait, renewal },
            // Only the relay knows whether a client has left.
            WaitEvent::Unclaimed(..) => return,
        };
        self.push(gateway, event);
    }

    pub fn popped(&mut self, pop: &Pop<'_>) {
        let event = Event::Popped {
            record: self.record_count,
            wait: pop.wait.map(|wait| wait.0),
            pop: pop.id.0,
            elements: pop.record(),
        };
        self.push(pop.gateway, event);
    }

    /// Notes that the current batch returns a pop. Does nothing unless that batch is relayed.
    pub fn returned(&mut self, PopId(pop): PopId) {
        if let Some((gateway, _)) = self.current {
            self.push(gateway, Event::Returned { pop });
        }
    }

    /// Returns true if the entry that is being applied concerns a relay.
    #[inline]
    pub fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Keeps the reports of an entry that is fully applied, within `bytes_max`.
    pub fn end_entry(&mut self, index: u64, time_ms: u64, bytes_max: usize) {
        self.current = None;
        while let Some((gateway, mut report)) = self.open.pop_first() {
            (report.index, report.time_ms) = (index, time_ms);
            (self.relays).change(gateway, Kept::default, |it| {
                it.unconfirmed.push(report.into())
            });
        }
        self.trim(bytes_max, |kept| !kept.has_intake);
    }

    /// Returns the bytes beyond those that idle relays leave behind.
    pub fn counted_bytes(&self) -> usize {
        let idle_bytes = UNCONFIRMED_BYTES_MAX * self.relays.holdings().len();
        self.relays.bytes().saturating_sub(idle_bytes)
    }

    /// Returns the time since a relay's last sign of life, or since the first such question.
    pub fn silent_us(&mut self, gateway: u64, now_us: u64) -> u64 {
        (self.relays).change(gateway, Kept::default, |it| it.silent_us(now_us))
    }

    /// Gives all relays time to find a new leader.
    pub fn restart_silences(&mut self) {
        self.relays.change_all(|it| it.heard_us = None);
    }

    /// Frees the reports of the relays that are gone for good.
    pub fn forget_silent(&mut self, now_us: u64) {
        self.relays.change_all(|kept| {
            if kept.silent_us(now_us) >= FORGOTTEN_US {
                kept.pops.lose_all();
                kept.unconfirmed.lose_all();
            }
        });
    }

    /// Notes the relays that read at this node, each with its last sign of life. They have all their reports.
    pub(crate) fn set_intakes(
        &mut self,
        intakes: impl Iterator<Item = (u64, u64)>,
        bytes_max: usize,
    ) {
        self.relays.change_all(|it| it.has_intake = false);
        for (gateway, heard_us) in intakes {
            self.relays.change(gateway, Kept::default, |kept| {
                (kept.has_intake, kept.heard_us) = (true, kept.heard_us.max(Some(heard_us)));
            });
        }
        self.trim(bytes_max, |_| true);
    }

    /// Returns true if this node has all of a relay's reports after an index.
    pub(crate) fn is_complete(&self, gateway: u64, after: u64) -> bool {
        let kept = self.relays.holdings().get(&gateway);
        let lost_index = kept.map_or(0, |it| it.unconfirmed.lost());
        after >= self.complete_after.max(lost_index)
    }

    /// Returns a relay's reports after an index.
    pub(crate) fn after(&self, gateway: u64, index: u64) -> impl Iterator<Item = &Arc<Report>> {
        let kept = self.relays.holdings().get(&gateway).into_iter();
        let lists = kept.flat_map(|it| [it.pops.items(), it.unconfirmed.items()]);
        lists.flat_map(move |list| list.range(list.partition_point(|it| it.index <= index)..))
    }

    fn push(&mut self, gateway: u64, event: Event) {
        self.open.entry(gateway).or_default().events.push(event);
    }

    /// Drops the oldest reports of the relay that has the most.
    fn trim(&mut self, bytes_max: usize, selects: impl Fn(&Kept) -> bool) {
        while self.relays.bytes() > bytes_max {
            let relays = self.relays.holdings().iter().filter(|it| selects(it.1));
            let Some((1.., &gateway)) = relays.map(|it| (it.1.bytes(), it.0)).max() else {
                return;
            };
            self.relays.change(gateway, Kept::default, |kept| {
                (kept.pops.lose_oldest()).or_else(|| kept.unconfirmed.lose_oldest())
            });
        }
    }
}

impl Kept {
    fn confirm(&mut self, head: &Head) {
        self.settled = self.settled.max(head.settled);
        let is_received = |it: &Arc<Report>| it.index <= head.received;
        while let Some(report) = self.unconfirmed.pop_front_if(is_received) {
            let is_pop = |it: &Event| matches!(it, Event::Popped { .. } | Event::Returned { .. });
            if report.events.iter().any(is_pop) {
                let mut report = Arc::unwrap_or_clone(report);
                (report.events).retain(|it| is_pop(it) || matches!(it, Event::Batch { .. }));
                (report.replies, report.ends) = (Vec::new(), Vec::new());
                self.pops.push(report.into());
            }
        }
        let is_settled = |it: &Arc<Report>| PopId::end_of_entry(it.index) <= head.settled;
        while self.pops.pop_front_if(is_settled).is_some() {}
    }

    fn silent_us(&mut self, now_us: u64) -> u64 {
        now_us.saturating_sub(*self.heard_us.get_or_insert(now_us))
    }
}

impl Holding for Kept {
    fn bytes(&self) -> usize {
        self.pops.bytes() + self.unconfirmed.bytes()
    }
}

impl Item for Report {
    type Position = u64;

    fn position(&self) -> u64 {
        self.index
    }

    fn bytes(&self) -> usize {
        self.memory()
    }
}
