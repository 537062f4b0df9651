//! The option CLAIM of XREADGROUP: a consumer takes over idle entries before it reads new ones.
//!
//! The tree of pending entries finds the longest idle one in any range of ids. A *search* takes that
//! entry, and goes on with the ranges before and after it. A *scan* visits all entries, at a far lower
//! price for each. It takes over if the search needs more than a small part of the group.

use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use resp::Encoder;

use super::changes;
use super::claims::{next_count, touch_consumer};
use crate::data::values::stream::{Delivery, StreamId, reply_entry_with};
use crate::data::{KeyEvent, Stream, Variant as _};
use crate::runtime::WriteContext;
use crate::syntax::Member;
use crate::work::{Task, fetch_each, meter, steps};

/// The most entries whose bales a search requests together, unless one part visits more.
const PREDICTED_MAX: usize = 256;

/// The least time after which a waiting consumer looks for idle entries again, unless it knows of one.
const RETRY_MS_MIN: u64 = 100;

/// The number of entries that a scan visits for the price of one entry of a search.
const SCANNED_PER_SEARCHED: usize = 64;

/// The bytes charged for a [`Candidate`], and for a range of a search.
const CANDIDATE_BYTES: usize = 48;

/// The idle entries that a consumer takes from one stream.
#[derive(Default)]
pub(super) struct Idle {
    /// The places that the search has not visited, by the order and place of their longest idle entry.
    ranges: BTreeMap<(u64, usize), Range<usize>>,
    /// True if the search has found all that the request needs.
    is_complete: bool,
    /// The best entries so far.
    best: BinaryHeap<Candidate>,
    /// The claimed entries, in the order of the reply.
    claimed: Vec<Candidate>,
    /// The earliest delivery of an entry that is not idle yet.
    next_ms: Option<u64>,
}

/// A pending entry. Released entries come first, then the longest idle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_owned: bool,
    time_ms: u64,
    id: StreamId,
    count: u64,
}

#[derive(Clone, Copy)]
struct Wanted {
    now_ms: u64,
    idle_ms_min: u64,
    count: usize,
}

impl Idle {
    /// Gives up to `count` idle entries to the consumer, as loops of a task.
    pub(super) fn claim(
        &mut self,
        context: &mut WriteContext<'_>,
        task: &mut Task,
        (key, member): (&[u8], &Member<'_>),
        (idle_ms_min, count): (u64, usize),
    ) {
        let now_ms = context.now_ms();
        let Some(stream) = context.get(key).and_then(Stream::of) else {
            return;
        };
        let groups = stream.groups();
        let Some(group) = groups.get(member.group).map(|group| group.number) else {
            return;
        };
        let wanted = Wanted {
            now_ms,
            idle_ms_min,
            count,
        };
        let places = match context.feature_level() >= levels::IDLE_SEARCH {
            true => self.search(task, stream, group, wanted),
            false => groups.pending_places(group, StreamId::MIN, StreamId::MAX),
        };
        if stream.backlog().is_some() {
            task.read_each_ahead(places.len(), |at| {
                let place = places.start + at;
                let (_, id, delivery) = groups.pending(place..place + 1).next()?;
                let is_offered = wanted.is_idle(delivery)
                    && self.has_room_for(Candidate::of(id, delivery), count);
                stream.bale_of(id).filter(|_| is_offered).cloned()
            });
        }
        task.each(
            places,
            steps::VISIT,
            |part| groups.pending(part),
            |(_, id, delivery)| self.visit(stream, id, delivery, wanted),
        );
        let found_count = self.best.len() + self.claimed.len();
        task.repeat(0..found_count, steps::LOOKUP, |part| {
            self.claimed.extend(part.map_while(|_| self.best.pop()));
        });
        task.once(|| self.claimed.reverse());
        task.repeat(0..self.claimed.len(), 3 * steps::CHANGE, |part| {
            let (claimed, level) = (&self.claimed[part], context.feature_level());
            let consumer = touch_consumer(context, key, (member.group, group), member.consumer);
            context.try_update(key, |stream: &mut Stream| {
                let groups = stream.groups_mut();
                for it in claimed {
                    let count = next_count(it.count, level);
                    groups.set_delivery(
                        group,
                        it.id,
                        Delivery {
                            consumer,
                            time_ms: now_ms,
                            count,
                        },
                    );
                }
                groups.set_active(group, member.consumer, now_ms);
                ((), Some(KeyEvent::Hidden))
            });
            let ids = claimed.iter().map(|it| it.id);
            context.propagate(|it| changes::deliveries(it, key, member.group, ids));
        });
    }

    pub(super) fn len(&self) -> usize {
        self.claimed.len()
    }

    /// Returns the time at which a consumer that has found nothing must look again. An entry that
    /// is delivered later cannot be idle before that.
    pub(super) fn retry_ms(&self, idle_ms_min: u64, now_ms: u64) -> u64 {
        match self.next_ms {
            Some(time_ms) => time_ms
                .min(now_ms)
                .saturating_add(idle_ms_min)
                .max(now_ms + 1),
            None => now_ms.saturating_add(idle_ms_min.max(RETRY_MS_MIN)),
        }
    }

    /// Replies the entries, each with its idle time and its deliveries before this one.
    pub(super) fn reply(
        &self,
        task: &mut Task,
        stream: &Stream,
        now_ms: u64,
        out: &mut Encoder<'_>,
    ) {
        if stream.backlog().is_some() {
            task.read_each_ahead(self.claimed.len(), |at| {
                stream.bale_of(self.claimed[at].id).cloned()
            });
        }
        task.repeat(0..self.claimed.len(), steps::LOOKUP, |part| {
            for it in &self.claimed[part] {
                let idle_ms = now_ms.saturating_sub(if it.is_owned { it.time_ms } else { 0 });
                if let Some(fields) = stream.get(it.id) {
                    reply_entry_with(it.id, fields, &[idle_ms, it.count], out);
                }
            }
        });
    }

    /// Visits entries from the longest idle on. Returns the places to scan if it gives up.
    fn search(
        &mut self,
        task: &mut Task,
        stream: &Stream,
        group: u64,
        wanted: Wanted,
    ) -> Range<usize> {
        let groups = stream.groups();
        // Trimmed entries stay pending, but nobody can claim them.
        let first = stream.first_id().unwrap_or(StreamId::MAX);
        let places = groups.pending_places(group, first, StreamId::MAX);
        let visits_max = places.len() / SCANNED_PER_SEARCHED;
        if stream.backlog().is_some() {
            task.read_ahead(visits_max, |part, fetch| {
                let count = part.len().max(wanted.count.min(PREDICTED_MAX));
                let first_range = (part.start == 0).then(|| places.clone());
                let ids = self.predict(stream, first_range, Wanted { count, ..wanted });
                let bale_of = |at: usize| stream.bale_of(*ids.get(at - part.start)?).cloned();
                fetch_each(part.clone(), part.start + count, fetch, bale_of)
            });
        }
        task.repeat_until(0..visits_max, steps::LOOKUP, |mut part| {
            if part.start == 0 {
                self.add_range(stream, places.clone());
            }
            self.is_complete = part.any(|_| self.visit_longest_idle(stream, wanted));
            self.is_complete
        });
        task.once(|| {
            if !self.is_complete {
                *self = Idle::default();
            }
        });
        if self.is_complete { 0..0 } else { places }
    }

    /// Returns the next idle entries that the search will visit. A search that has not begun needs its first range.
    fn predict(
        &self,
        stream: &Stream,
        first_range: Option<Range<usize>>,
        wanted: Wanted,
    ) -> Vec<StreamId> {
        let mut ahead = Idle {
            ranges: self.ranges.clone(),
            ..Idle::default()
        };
        ahead.add_range(stream, first_range.unwrap_or_default());
        let visits = std::iter::from_fn(|| {
            let ((_, place), range) = ahead.ranges.pop_first()?;
            ahead.add_range(stream, range.start..place);
            ahead.add_range(stream, place + 1..range.end);
            let (_, id, delivery) = stream.groups().pending(place..place + 1).next()?;
            wanted.is_idle(delivery).then_some(id)
        });
        visits.take(wanted.count).collect()
    }

    /// Returns true if the search is complete.
    fn visit_longest_idle(&mut self, stream: &Stream, wanted: Wanted) -> bool {
        let Some(((_, place), range)) = self.ranges.pop_first() else {
            return true;
        };
        if let Some((_, id, delivery)) = stream.groups().pending(place..place + 1).next() {
            self.visit(stream, id, delivery, wanted);
        }
        if self.next_ms.is_some() || self.best.len() >= wanted.count {
            return true;
        }
        self.add_range(stream, range.start..place);
        self.add_range(stream, place + 1..range.end);
        false
    }

    fn add_range(&mut self, stream: &Stream, places: Range<usize>) {
        if let Some(longest) = stream.groups().longest_idle(places.clone()) {
            meter::charge_bytes(CANDIDATE_BYTES);
            self.ranges.insert(longest, places);
        }
    }

    fn visit(&mut self, stream: &Stream, id: StreamId, delivery: Delivery, wanted: Wanted) {
        let time_ms = delivery.delivered_ms();
        if wanted.is_idle(delivery) {
            self.offer(stream, id, delivery, wanted.count);
        } else {
            self.next_ms = Some(self.next_ms.unwrap_or(time_ms).min(time_ms));
        }
    }

    /// Keeps an idle entry if it is among the `count` best. A deleted entry stays with its consumer.
    fn offer(&mut self, stream: &Stream, id: StreamId, delivery: Delivery, count: usize) {
        let candidate = Candidate::of(id, delivery);
        if !self.has_room_for(candidate, count) || !stream.contains(id) {
            return;
        }
        match self.best.len() >= count {
            true => drop(self.best.pop()),
            false => meter::charge_bytes(CANDIDATE_BYTES),
        }
        self.best.push(candidate);
    }

    fn has_room_for(&self, candidate: Candidate, count: usize) -> bool {
        self.best.len() < count || self.best.peek().is_none_or(|worst| *worst >= candidate)
    }
}

impl Candidate {
    fn of(id: StreamId, delivery: Delivery) -> Candidate {
        Candidate {
            is_owned: !delivery.is_released(),
            time_ms: delivery.time_ms,
            id,
            count: delivery.count,
        }
    }
}

impl Wanted {
    fn is_idle(self, delivery: Delivery) -> bool {
        self.now_ms.saturating_sub(delivery.delivered_ms()) >= self.idle_ms_min
    }
}
