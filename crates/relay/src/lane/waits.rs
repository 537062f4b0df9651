//! The clients of a lane that wait for keys. Their waits are in the shard's state, under the lane's gateway id.
//!
//! The lane answers each event with a note, as a member does for its own clients: it claims the elements that are
//! set aside, gives up the wait of a client that has left, and renews a wait that was dropped.

use std::collections::BTreeSet;

use kv::{PopId, WaitId, WaitNote};

use crate::channel::Place;

use super::{Answer, Failure, Lane, Outcomes, PopEvent, Ticket};
use crate::wire::{Event, Gap};

#[derive(Debug)]
pub(super) struct Wait<K> {
    ticket: Ticket<K>,
    /// The time at which the log should end the wait, by this node's clock.
    until_us: Option<u64>,
}

impl<K: Copy + Ord> Lane<K> {
    pub(crate) fn wait_of(&self, client: K) -> Option<WaitId> {
        self.wait_of.get(&client).copied()
    }

    /// Cancels the wait or the blocking command of a client that has left.
    pub(crate) fn leave(&mut self, client: K) {
        if let Some(wait) = self.wait_of(client) {
            self.remove_wait(wait);
            self.notes.push(WaitNote::Forget(wait));
        } else if self
            .batches
            .iter()
            .chain(&self.gathering)
            .any(|it| it.may_pop)
        {
            self.leavers.insert(client);
        }
    }

    /// Takes an event of this incarnation. `tickets` has the parts of the entry's batch.
    pub(super) fn take_event(
        &mut self,
        event: Event,
        tickets: &mut [Option<Ticket<K>>],
        (index, time_ms, now_us): (u64, u64, u64),
        has_client: &dyn Fn(K) -> bool,
        out: &mut Outcomes<K>,
    ) {
        match event {
            Event::Began {
                record,
                wait,
                until_ms,
            } => {
                let ticket = tickets.get_mut(record as usize).and_then(Option::take);
                let Some(ticket) = ticket.filter(|it| has_client(it.client())) else {
                    return self.notes.push(WaitNote::Forget(WaitId(wait)));
                };
                let left_us = until_ms.saturating_sub(time_ms).saturating_mul(1_000);
                let until_us = (until_ms > 0).then(|| now_us.saturating_add(left_us));
                self.waits.insert(WaitId(wait), Wait { ticket, until_us });
                self.deadlines.extend(until_us.map(|it| (it, WaitId(wait))));
                self.wait_of.insert(ticket.client(), WaitId(wait));
                out.blocked.push(ticket.client());
            }
            Event::SetAside { wait } => self.claim(WaitId(wait)),
            Event::Dropped { wait, renewal } => self.renew(WaitId(wait), renewal),
            Event::Answered { wait, reply } => {
                let answer = match reply.is_empty() {
                    true => Answer::Failed(Failure::Lost),
                    false => Answer::Reply(reply.into(), index),
                };
                self.answer_wait(WaitId(wait), answer, out);
            }
            Event::Popped {
                record,
                wait,
                pop,
                elements,
            } => {
                let ticket = match wait {
                    Some(wait) => self.waits.get(&WaitId(wait)).map(|it| it.ticket),
                    None => tickets.get(record as usize).copied().flatten(),
                };
                let client = ticket.map(|it| it.client()).filter(|it| has_client(*it));
                self.note_pop(PopEvent::Popped(client, PopId(pop), elements), out);
            }
            Event::Batch { .. } | Event::Returned { .. } => {}
        }
    }

    /// Derives the events that a gap hides from the state after it.
    pub(super) fn recover_waits(&mut self, gap: Gap, out: &mut Outcomes<K>) {
        // A wait is renewed only once for each drop, or its command could take effect twice.
        let renewed = self.pending_notes().filter_map(|note| match note {
            WaitNote::Renew(wait, _) => Some(*wait),
            _ => None,
        });
        let mut open: BTreeSet<WaitId> = renewed.collect();
        for (wait, renewal) in gap.dropped {
            if open.insert(WaitId(wait)) {
                self.renew(WaitId(wait), renewal);
            }
        }
        for (wait, is_set_aside) in gap.waits {
            open.insert(WaitId(wait));
            if is_set_aside || !self.waits.contains_key(&WaitId(wait)) {
                self.claim(WaitId(wait));
            }
        }
        let ended = self.waits.keys().filter(|wait| !open.contains(wait));
        for wait in Vec::from_iter(ended.copied()) {
            self.answer_wait(wait, Answer::Failed(Failure::Lost), out);
        }
    }

    /// Fails the waits whose end no report has confirmed within the timeout of a request. Fails all of them if
    /// no fit node has answered for twice that time, because their clients may reach the shard through another relay.
    pub(super) fn expire_waits(&mut self, place: &Place<'_>, out: &mut Outcomes<K>) {
        // Only a lane without news can have such waits.
        let news_us = self.progress_us.max(self.working_us);
        if place.now_us < news_us + place.timeout_us {
            return;
        }
        let is_cut_off = place.now_us >= news_us.max(self.link.served_us) + 2 * place.timeout_us;
        let is_late = |until_us: u64| until_us.saturating_add(place.timeout_us) <= place.now_us;
        let late = self.deadlines.iter().take_while(|it| is_late(it.0));
        let failed = match is_cut_off {
            true => Vec::from_iter(self.waits.keys().copied()),
            false => Vec::from_iter(late.map(|it| it.1)),
        };
        for wait in failed {
            let waited_ms = place.timeout_us / 1_000;
            let answer = Answer::Failed(Failure::Unconfirmed { waited_ms });
            self.answer_wait(wait, answer, out);
            self.notes.push(WaitNote::Forget(wait));
        }
    }

    /// Ends all waits, because their shard is gone. Those without a claim have taken nothing.
    pub(super) fn end_waits(&mut self, out: &mut Outcomes<K>) {
        let sent = self.batches.iter().filter(|it| it.sent_count > 0);
        let claims = sent.flat_map(|it| &it.notes).filter_map(|note| match note {
            WaitNote::Take(wait) => Some(*wait),
            _ => None,
        });
        let claims: BTreeSet<WaitId> = claims.collect();
        for wait in Vec::from_iter(self.waits.keys().copied()) {
            let answer = match claims.contains(&wait) {
                true => Answer::Failed(Failure::Lost),
                false => Answer::Bounced,
            };
            self.answer_wait(wait, answer, out);
        }
    }

    fn claim(&mut self, wait: WaitId) {
        self.notes.push(match self.waits.contains_key(&wait) {
            true => WaitNote::Take(wait),
            false => WaitNote::Forget(wait),
        });
    }

    fn renew(&mut self, wait: WaitId, renewal: Vec<u8>) {
        self.notes.push(match self.waits.contains_key(&wait) {
            true => WaitNote::Renew(wait, renewal),
            false => WaitNote::Discard(wait),
        });
    }

    fn answer_wait(&mut self, wait: WaitId, answer: Answer, out: &mut Outcomes<K>) {
        let ticket = self.remove_wait(wait);
        (out.answers).extend(ticket.map(|ticket| (self.shard, ticket, answer)));
    }

    fn remove_wait(&mut self, wait: WaitId) -> Option<Ticket<K>> {
        let Wait { ticket, until_us } = self.waits.remove(&wait)?;
        if let Some(until_us) = until_us {
            self.deadlines.remove(&(until_us, wait));
        }
        self.wait_of.remove(&ticket.client());
        Some(ticket)
    }
}
