//! Holds replies back until the keys that a pipeline has borrowed are at home again.
//!
//! So an acknowledged write to one key depends on that key's shard alone. A job on one slot *owes* the return if it has
//! asked for such a loan, or has written to the key of one. Its reply, and all later ones, wait. A job that combines
//! slots would borrow anyway, so it owes nothing.
//!
//! A return has two steps. The borrower [releases](Directive::Release) the keys, and names the last piece that it has
//! made for their home. The home is then [asked](Directive::Reach) until it has taken that piece. Both may be repeated.
//! It does not matter if another client has released a key first, or borrows it again.

use std::collections::{BTreeMap, VecDeque};

use kv::key_slot;
use resp::Value;
use shards::loans::Directive;
use shards::{ShardId, Status};
use smallvec::SmallVec;

use crate::channel::Place;
use crate::job::{Job, Kind, Stage};
use crate::lane::{Answer, Ticket};
use crate::replies;

use super::loans::in_requests;
use super::rounds::RETRY_US;
use super::{Client, Shared};

/// Keys return once their stretch has ended, because its later jobs may use them too. Their replies wait for this
/// share of the timeout at most.
const PATIENCE_PERCENT: u64 = 20;

/// A step is repeated at once this many times. Each later pause is a quarter of the wait so far.
const HURRIED_ATTEMPTS_MAX: u32 = 4;

/// A borrower and a home.
type Pair = (ShardId, ShardId);

/// It exists only while a reply is held.
#[derive(Debug, Default)]
pub(super) struct Returns {
    held: VecDeque<Held>,
    held_bytes: usize,
    /// The keys whose return has not begun, and the time at which the first of them was owed.
    owed: BTreeMap<Pair, Vec<Vec<u8>>>,
    owed_us: u64,
    running: BTreeMap<Pair, Return>,
    /// The number of held replies that wait only for the running returns.
    covered_count: usize,
}

#[derive(Debug)]
struct Held {
    reply: Vec<u8>,
    later_replies: Vec<u8>,
    owes: bool,
    /// The returns without which the job's write is uncertain.
    pairs: SmallVec<Pair, 1>,
}

#[derive(Debug, Default)]
struct Return {
    keys: Vec<Vec<u8>>,
    /// The piece that the home must take. `None` until the borrower has released the keys.
    awaited: Option<u64>,
    /// The records of the current attempt that have no answer, and true if one has failed.
    open_count: usize,
    has_failed: bool,
    attempt_count: u32,
    began_us: u64,
    next_us: u64,
}

impl Returns {
    pub(super) fn held_count(&self) -> usize {
        self.held.len()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Makes the writes uncertain that depend on a return which has not ended in time.
    fn fail(&mut self, pair: Pair, shard: ShardId, waited_ms: u64) {
        let error = replies::error(format_args!(
            "UNCERTAIN shard {shard} did not confirm the request within {waited_ms} ms, the command may or may not \
             take effect; see \"quorate status\""
        ));
        let covered = self.held.range_mut(..self.covered_count);
        for held in covered.filter(|it| it.pairs.contains(&pair)) {
            self.held_bytes = self.held_bytes + error.len() - held.reply.len();
            held.reply.clone_from(&error);
        }
    }
}

impl<K: Copy + Ord> Client<K> {
    /// Holds the reply to a finished job if that, or an earlier one, owes a return. Returns false if it may leave.
    #[inline(never)]
    pub(super) fn hold_reply(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        job: &mut Job,
        reply: &[u8],
    ) -> bool {
        let mut pairs = SmallVec::<Pair, 1>::new();
        let spans = job.parts.iter_mut().filter_map(|it| it.span.as_deref_mut());
        let is_write = job.is_write;
        for span in
            spans.filter(|it| it.has_run && !it.crosses && (is_write || it.stretch_count > 0))
        {
            for (key, borrower) in span.take_pipeline_loans(&mut shared.lent) {
                let pair = (borrower, shared.routes.owner(key_slot(&key)));
                let returns = self.returns.get_or_insert_default();
                if returns.owed.is_empty() {
                    returns.owed_us = place.now_us;
                }
                returns.owed.entry(pair).or_default().push(key);
                if !pairs.contains(&pair) {
                    pairs.push(pair);
                }
            }
        }
        let Some(returns) = &mut self.returns else {
            return false;
        };
        let owes = !pairs.is_empty();
        // An error in place of popped elements would lose them.
        if !is_write || matches!(job.kind, Kind::Blocking(..)) {
            pairs.clear();
        }
        returns.held_bytes += reply.len() + job.later_replies.len();
        returns.held.push_back(Held {
            reply: reply.to_vec(),
            later_replies: std::mem::take(&mut job.later_replies),
            owes,
            pairs,
        });
        true
    }

    /// Takes the next steps of the returns, and passes the replies that are free to `deliver`.
    #[inline(never)]
    pub(super) fn run_returns(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        deliver: &mut impl FnMut(&[u8]),
    ) {
        let Some(mut returns) = self.returns.take() else {
            return;
        };
        self.step_returns((shared, place), &mut returns);
        if returns.running.is_empty() {
            let covered_count = std::mem::take(&mut returns.covered_count);
            let later = returns.held.range(covered_count..);
            let count = covered_count + later.take_while(|it| !it.owes).count();
            for mut held in returns.held.drain(..count) {
                held.reply.append(&mut held.later_replies);
                returns.held_bytes -= held.reply.len();
                deliver(&held.reply);
            }
            if returns.held.is_empty() {
                return;
            }
            let patience_us = place.timeout_us / 100 * PATIENCE_PERCENT;
            if !self.has_stretch() || place.now_us >= returns.owed_us + patience_us {
                returns.covered_count = returns.held.len();
                for (pair, keys) in std::mem::take(&mut returns.owed) {
                    let began_us = place.now_us;
                    let step = Return {
                        keys,
                        began_us,
                        ..Return::default()
                    };
                    returns.running.insert(pair, step);
                }
                self.step_returns((shared, place), &mut returns);
            }
        }
        self.returns = Some(returns);
    }

    /// Takes the answer to a record of a return.
    pub(super) fn take_return_answer(
        &mut self,
        (shared, place): (&Shared<K>, &Place<'_>),
        pair: Pair,
        answer: Answer,
    ) {
        let returns = self.returns.as_mut().expect("a reply waits for the answer");
        let step = returns.running.get_mut(&pair).expect("it has open records");
        step.open_count -= 1;
        let (reply, index) = match answer {
            Answer::Reply(reply, index) => (reply, index),
            _ => Default::default(),
        };
        step.has_failed |= reply.is_empty() || replies::is_error(&reply);
        if step.open_count > 0 {
            return;
        }
        let numbers = piece_numbers(&reply).filter(|_| !step.has_failed);
        match (step.awaited, numbers) {
            (None, Some((made, _))) => (step.awaited, step.attempt_count) = (Some(made), 0),
            (Some(awaited), Some((_, taken))) if taken >= awaited => {
                returns.running.remove(&pair);
                // WAIT must count the copies of the entry that has brought the write home.
                self.note_written(shared, pair.1, index);
            }
            _ if step.attempt_count > HURRIED_ATTEMPTS_MAX => {
                step.next_us = place.now_us + RETRY_US.min((place.now_us - step.began_us) / 4);
            }
            _ => {}
        }
    }

    /// Sends the keys of all unsent parts home, and lets those parts run there. Their borrower has no room for them.
    #[cold]
    pub(super) fn end_stretch(&mut self, (shared, place): (&mut Shared<K>, &Place<'_>)) {
        let mut loans = BTreeMap::<ShardId, Vec<Vec<u8>>>::new();
        for job in 0..self.jobs.len() {
            for at in self.jobs.parts_of(job) {
                if !matches!(self.jobs.part(at).stage, Stage::Sent(_) | Stage::Done(_))
                    && let Some(span) = self.jobs.span_mut(at)
                {
                    span.stays_home = true;
                    for (key, borrower) in span.take_pipeline_loans(&mut shared.lent) {
                        loans.entry(borrower).or_default().push(key);
                    }
                }
            }
        }
        for (borrower, keys) in loans {
            if shared.lanes.try_open(place, &mut shared.gateways, borrower) {
                release((shared, place), borrower, Ticket::Note(self.key), keys);
            }
        }
    }

    /// Returns true if a job that is not done has asked for the loans of a stretch.
    fn has_stretch(&self) -> bool {
        let spans = self
            .jobs
            .iter()
            .flat_map(|job| &job.parts)
            .flat_map(|it| &it.span);
        { spans }.any(|it| it.stretch_count > 0 && it.has_loans())
    }

    /// Sends the next attempt of each return that is due, and ends those that cannot go on.
    fn step_returns(&self, (shared, place): (&mut Shared<K>, &Place<'_>), returns: &mut Returns) {
        let mut late = Vec::new();
        returns.running.retain(|&pair, step| {
            let (borrower, home) = pair;
            let (shard, peer) = step.awaited.map_or(pair, |_| (home, borrower));
            if step.open_count > 0 || place.now_us < step.next_us {
                return true;
            }
            // A shard leaves only after all its loans have ended.
            if borrower == home || place.state.roster().status(shard) == Some(Status::Removed) {
                return false;
            }
            if place.now_us >= step.began_us + place.timeout_us {
                late.push((pair, shard, (place.now_us - step.began_us) / 1_000));
                return false;
            }
            if !shared.lanes.try_open(place, &mut shared.gateways, shard) {
                return true;
            }
            let ticket = Ticket::Return(self.key, pair);
            if step.awaited.is_none() {
                step.open_count = release((shared, place), borrower, ticket, step.keys.clone());
            }
            let entry = Directive::Reach(peer).encode();
            shared
                .lanes
                .push_loan_entry(shard, ticket, &entry, place.now_us);
            step.open_count += 1;
            (step.attempt_count, step.has_failed) = (step.attempt_count + 1, false);
            true
        });
        for (pair, shard, waited_ms) in late {
            returns.fail(pair, shard, waited_ms);
        }
    }
}

/// Adds the release of some keys to the open lane of their borrower. Returns the number of its records.
fn release<K: Copy + Ord>(
    (shared, place): (&mut Shared<K>, &Place<'_>),
    borrower: ShardId,
    ticket: Ticket<K>,
    keys: Vec<Vec<u8>>,
) -> usize {
    let requests = in_requests(keys, Vec::len);
    let count = requests.len();
    for keys in requests {
        let entry = Directive::Release(keys).encode();
        (shared.lanes).push_loan_entry(borrower, ticket, &entry, place.now_us);
    }
    count
}

/// Decodes the reply to [`Directive::Reach`].
fn piece_numbers(reply: &[u8]) -> Option<(u64, u64)> {
    match replies::decode(reply)? {
        Value::Array(numbers) => match numbers[..] {
            [Value::Integer(made), Value::Integer(taken)] => Some((made as u64, taken as u64)),
            _ => None,
        },
        _ => None,
    }
}
