//! The option CLAIM of XREADGROUP: a consumer takes over idle entries before it reads new ones.
//!
//! Pending entries have no index by time, which every group would pay for. So each request visits
//! all pending entries of its group.

use std::collections::BinaryHeap;

use resp::Encoder;

use super::changes;
use super::claims::{next_count, touch_consumer};
use crate::data::values::stream::{Delivery, StreamId, reply_entry_with};
use crate::data::{KeyEvent, Stream, Variant as _};
use crate::runtime::WriteContext;
use crate::syntax::Member;
use crate::work::{Task, meter, steps};

/// The least time after which a waiting consumer looks for idle entries again, unless it knows of one.
const RETRY_MS_MIN: u64 = 100;

/// The idle entries that a consumer takes from one stream.
#[derive(Default)]
pub(super) struct Idle {
    /// The best entries of a scan that is under way.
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
        let places = groups.pending_places(group, StreamId::MIN, StreamId::MAX);
        task.each(
            places,
            steps::VISIT,
            |part| groups.pending(part),
            |(_, id, delivery)| {
                if now_ms.saturating_sub(delivery.delivered_ms()) >= idle_ms_min {
                    self.offer(stream, id, delivery, count);
                } else {
                    let time_ms = delivery.delivered_ms();
                    self.next_ms = Some(self.next_ms.unwrap_or(time_ms).min(time_ms));
                }
            },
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
        task.repeat(0..self.claimed.len(), steps::LOOKUP, |part| {
            for it in &self.claimed[part] {
                let idle_ms = now_ms.saturating_sub(if it.is_owned { it.time_ms } else { 0 });
                if let Some(fields) = stream.get(it.id) {
                    reply_entry_with(it.id, fields, &[idle_ms, it.count], out);
                }
            }
        });
    }

    /// Keeps an idle entry if it is among the `count` best. A deleted entry stays with its consumer.
    fn offer(&mut self, stream: &Stream, id: StreamId, delivery: Delivery, count: usize) {
        let candidate = Candidate {
            is_owned: !delivery.is_released(),
            time_ms: delivery.time_ms,
            id,
            count: delivery.count,
        };
        let is_full = self.best.len() >= count;
        if is_full && self.best.peek().is_some_and(|worst| *worst < candidate)
            || stream.get(id).is_none()
        {
            return;
        }
        match is_full {
            true => drop(self.best.pop()),
            false => meter::charge_bytes(size_of::<Candidate>()),
        }
        self.best.push(candidate);
    }
}
