//! Takes the messages of a lane's intake: reports, gaps and refusals.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use group::entry::batch::BatchHeader;
use kv::{PopId, WaitNote};
use raft::NodeId;

use crate::channel::Place;
use crate::gateways::Gateways;

use super::batch::Batch;
use super::{Answer, Failure, Lane, Outcomes, PopEvent, Ticket};
use crate::wire::{Event, Gap, Report, ToLane};

impl<K: Copy + Ord> Lane<K> {
    /// Takes a message. `has_client` tells whether a client is still connected.
    pub(crate) fn receive(
        &mut self,
        (place, far): (&Place<'_>, &mut Gateways),
        message: ToLane,
        has_client: &dyn Fn(K) -> bool,
        out: &mut Outcomes<K>,
    ) {
        match message {
            ToLane::Report(report) => {
                self.take_report(Arc::unwrap_or_clone(report.0), place, has_client, out);
            }
            ToLane::Through(index) => self.received = Some(index),
            ToLane::Gap(gap) => {
                if !self.is_harmless(&gap) && self.look_elsewhere(place, far) {
                    return;
                }
                self.take_gap(gap, place, has_client, out);
            }
            ToLane::Refused { sequence, error } => self.take_refusal(sequence, error, out),
            ToLane::Working => return self.working_us = place.now_us,
            ToLane::Again => return self.link.start_again(far, place.now_us),
        }
        (self.progress_us, self.link.stuck_count) = (place.now_us, 0);
        self.link.lacking.clear();
    }

    fn take_report(
        &mut self,
        report: Report,
        place: &Place<'_>,
        has_client: &dyn Fn(K) -> bool,
        out: &mut Outcomes<K>,
    ) {
        self.received = Some(report.index);
        self.unconfirmed_bytes += report.memory();
        let mut tickets = Vec::new();
        for event in report.events {
            match event {
                Event::Batch {
                    incarnation,
                    sequence,
                    epoch,
                    settled,
                } => {
                    if incarnation != self.incarnation {
                        self.note_pop(PopEvent::Settled(PopId(settled)), out);
                    }
                    tickets = self.take_batch((incarnation, sequence), epoch, out);
                }
                Event::Returned { pop } => self.note_pop(PopEvent::Returned(PopId(pop)), out),
                Event::Popped { pop, elements, .. } if !self.is_current => {
                    self.note_pop(PopEvent::Inherited(PopId(pop), elements), out);
                }
                _ if !self.is_current => {}
                event => {
                    let times = (report.index, report.time_ms, place.now_us);
                    self.take_event(event, &mut tickets, times, has_client, out);
                }
            }
        }
        let (replies, mut start) = (Bytes::from(report.replies), 0);
        let mut ends = report.ends.into_iter().map(|end| end as usize);
        for ticket in tickets {
            let end = ends
                .next()
                .filter(|end| (start..=replies.len()).contains(end));
            let reply = end.map(|end| replies.slice(std::mem::replace(&mut start, end)..end));
            let answer = match reply.filter(|it| !it.is_empty()) {
                Some(reply) => Answer::Reply(reply, report.index),
                None => Answer::Failed(Failure::Lost),
            };
            (out.answers).extend(ticket.map(|ticket| (self.shard, ticket, answer)));
        }
    }

    /// Removes a batch that the log has admitted. Returns the parts that get replies.
    fn take_batch(
        &mut self,
        (incarnation, sequence): (u64, u64),
        epoch: u64,
        out: &mut Outcomes<K>,
    ) -> Vec<Option<Ticket<K>>> {
        self.is_current = incarnation == self.incarnation;
        if !self.is_current || sequence == 1 {
            let header = BatchHeader {
                gateway: NodeId(self.gateway),
                incarnation,
                sequence,
            };
            self.note_pop(PopEvent::Batch(header), out);
        }
        if !self.is_current {
            return Vec::new();
        }
        self.lose_batches(sequence.saturating_sub(1), out);
        if epoch > self.terms.epoch {
            self.change_epoch(epoch, out);
        }
        let batch = self.pop_batch(sequence);
        batch.map(|it| it.tickets).unwrap_or_default()
    }

    /// Bounces all parts. The log skips those that are sent, and no later one may overtake them.
    fn change_epoch(&mut self, epoch: u64, out: &mut Outcomes<K>) {
        self.terms.epoch = epoch;
        for batch in self.batches.iter_mut().chain(&mut self.gathering) {
            batch.answer_all(self.shard, &Answer::Bounced, out);
        }
        self.gathering.clear();
        self.batches.retain(Batch::is_needed);
    }

    /// Removes the batches up to `sequence`, whose reports no node has.
    fn lose_batches(&mut self, sequence: u64, out: &mut Outcomes<K>) {
        while let Some(mut batch) = self.pop_batch(sequence) {
            batch.answer_all(self.shard, &Answer::Failed(Failure::Lost), out);
        }
    }

    /// Removes the oldest batch if it has a number up to `sequence`.
    fn pop_batch(&mut self, sequence: u64) -> Option<Batch<K>> {
        (self.batches.front()).filter(|it| (1..=sequence).contains(&it.sequence))?;
        if let Some(intake) = &mut self.link.intake {
            intake.sent_count = intake.sent_count.saturating_sub(1);
        }
        self.batches.pop_front()
    }

    fn take_refusal(&mut self, sequence: u64, error: String, out: &mut Outcomes<K>) {
        let at = self.batches.iter().position(|it| it.sequence == sequence);
        let (Some(at), Some(intake)) = (at, &mut self.link.intake) else {
            return;
        };
        // The node drops these copies.
        for batch in self.batches.range_mut(at..intake.sent_count.max(at)) {
            batch.sent_count -= 1;
        }
        intake.sent_count = intake.sent_count.min(at);
        if self.batches[at].sent_count == 0 {
            let answer = Answer::Failed(Failure::Refused(error));
            self.batches[at].answer_all(self.shard, &answer, out);
        }
    }

    /// Returns true if the missing reports hold no reply and no popped element.
    fn is_harmless(&self, gap: &Gap) -> bool {
        let events = || gap.reports.iter().flat_map(|report| &report.events);
        let first_reported = events().find_map(|event| match event {
            Event::Batch {
                incarnation,
                sequence,
                ..
            } if *incarnation == self.incarnation => Some(*sequence),
            _ => None,
        });
        let lost = 1..first_reported.unwrap_or(gap.sequence + 1);
        let mut lost = self.batches.iter().filter(|it| lost.contains(&it.sequence));
        let answered = events().filter_map(|event| match event {
            Event::Answered { wait, .. } => Some(*wait),
            _ => None,
        });
        let open = gap.waits.iter().map(|it| it.0);
        let known = open.chain(gap.dropped.iter().map(|it| it.0));
        let known = BTreeSet::from_iter(known.chain(answered));
        !lost.any(|it| it.has_parts() || it.may_pop)
            && self.waits.keys().all(|wait| known.contains(&wait.0))
    }

    fn take_gap(
        &mut self,
        mut gap: Gap,
        place: &Place<'_>,
        has_client: &dyn Fn(K) -> bool,
        out: &mut Outcomes<K>,
    ) {
        // The lost reports may have returned inherited pops.
        self.note_skipped(gap.index, out);
        for report in std::mem::take(&mut gap.reports) {
            self.take_report(report, place, has_client, out);
        }
        self.lose_batches(gap.sequence, out);
        (self.received, self.is_current) = (Some(gap.index), gap.sequence > 0);
        if self.is_current {
            self.recover_waits(gap, out);
        }
        self.note_skipped(self.received.unwrap_or(0), out);
    }

    fn note_skipped(&self, index: u64, out: &mut Outcomes<K>) {
        let returning = self.pending_notes().filter_map(|note| match note {
            WaitNote::Return(pop, _) => *pop,
            _ => None,
        });
        let returning = returning.collect();
        self.note_pop(PopEvent::Skipped { index, returning }, out);
    }

    pub(super) fn note_pop(&self, event: PopEvent<K>, out: &mut Outcomes<K>) {
        out.pops.push((self.terms.identity, event));
    }
}
