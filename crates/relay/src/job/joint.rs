//! A *joint read* gets the keys of several shards at one moment, without loans.
//!
//! In the first round, each shard reads its keys, and its session stamps that state. The second round begins when all
//! have answered. Each session then applies a new read index, and confirms that none of its keys has changed or left
//! since the stamp. So all replies were true at the moment between the rounds. A single shard needs no second round.
//!
//! A miss or a failed confirmation begins the read again. A session that has replaced another has no stamp, and
//! confirms nothing. A read that fails too often borrows its keys.
//!
//! The reads of a pipeline wait in one job, and several share both rounds: the stamp of the first covers them all. If
//! that fails, fewer try again. So only a read that has run alone gets an error, or borrows.

use std::collections::VecDeque;

use bytes::Bytes;
use kv::key_hash;
use kv::routing::Misses;
use resp::Protocol;
use shards::ShardId;
use smallvec::SmallVec;

use crate::channel::Control;
use crate::lent::LentKeys;
use crate::replies;
use crate::routes::Routes;

use super::items::Items;
use super::{Job, Join, Operation, Part, Stage, Target, join};

/// The failed confirmations, and the rounds with misses, after which the keys are borrowed.
const FAILURES_MAX: u32 = 2;
const MISSES_MAX: u32 = 16;

/// The expected size of the replies that share their rounds.
const SHARED_BYTES: usize = 512 << 10;

#[derive(Debug)]
pub(crate) struct JointRead {
    /// The unanswered reads. A transaction is the only one.
    reads: VecDeque<Read>,
    request_bytes: usize,
    /// The number of reads in the current rounds, and the most in the next ones.
    running_count: usize,
    running_count_max: usize,
    /// In the second round, the replies of the first, and the hashes of each part's keys.
    unconfirmed: Option<(Replies, Vec<Vec<u32>>)>,
    failure_count: u32,
    /// The shards whose parts it has given up, because they have left or are silent.
    pub(crate) given_up: Vec<ShardId>,
    pub(crate) miss_count: u32,
}

type Replies = SmallVec<Vec<u8>, 1>;

#[derive(Debug)]
struct Read {
    items: Items,
    /// The probable borrower of each item, from its first round on.
    borrowers: Vec<Option<ShardId>>,
    /// The request of each item in the first round, and the job's part that has each of those requests.
    order: Vec<usize>,
    parts: SmallVec<usize, 8>,
}

/// The step that follows a round.
#[allow(clippy::large_enum_variant, reason = "it is taken apart at once")]
pub(crate) enum Next {
    /// The oldest reads are answered.
    Replies(Replies),
    Round(SmallVec<Part, 1>),
    /// Several reads have failed together, and fewer must begin again.
    Fewer,
    /// The oldest read becomes a job with a single part, which must get a span.
    Borrow(Box<Job>),
}

impl JointRead {
    /// Makes the job for an operation that is divisible, and only reads.
    pub(crate) fn job(
        operation: &Operation<'_>,
        places: (&Routes, &mut LentKeys),
        now_us: u64,
    ) -> Job {
        let mut read = Box::new(JointRead {
            reads: VecDeque::with_capacity(1),
            request_bytes: 0,
            running_count: 1,
            running_count_max: usize::MAX,
            unconfirmed: None,
            failure_count: 0,
            given_up: Vec::new(),
            miss_count: 0,
        });
        read.push(operation);
        let parts = read.first_round(places, now_us);
        Job::of_parts(Join::Joint(read), parts)
    }

    /// Adds a read for later rounds.
    pub(crate) fn push(&mut self, operation: &Operation<'_>) {
        let items = Items::new(operation);
        self.request_bytes += items.bytes();
        self.reads.push_back(Read {
            items,
            borrowers: Vec::new(),
            order: Vec::new(),
            parts: SmallVec::new(),
        });
    }

    pub(crate) fn count(&self) -> usize {
        self.reads.len()
    }

    pub(crate) fn running_count(&self) -> usize {
        self.running_count
    }

    pub(crate) fn request_bytes(&self) -> usize {
        self.request_bytes
    }

    /// Returns the frame that goes before the request of a part. In the second round, it stands for the request.
    pub(crate) fn control(&self, part: usize, part_count: usize) -> Option<Control> {
        match &self.unconfirmed {
            Some((_, hashes)) => Some(Control::Confirm(hashes[part].clone())),
            None => (part_count > 1).then_some(Control::Stamp),
        }
    }

    /// Returns true if the homes of the keys that a silent shard has borrowed may answer from their copies.
    pub(crate) fn may_try_homes(&self, shard: ShardId) -> bool {
        let mut running = self.reads.range(..self.running_count);
        !self.given_up.contains(&shard) && running.any(|it| it.borrowers.contains(&Some(shard)))
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.unconfirmed
            .as_ref()
            .map_or(0, |(replies, _)| replies.iter().map(Vec::len).sum())
    }

    /// Returns the errors in the reply to a part, except those of single commands of a transaction.
    pub(crate) fn errors<'a>(&self, part: &'a Part) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let may_have_any = part.reply_count > 1 || replies::is_error(part.reply());
        let all = replies::split(if may_have_any { part.reply() } else { &[] });
        all.filter(|reply| replies::is_error(reply))
    }

    /// Takes the miss of a shard. It names an owner for each key that it has neither lent nor borrowed.
    pub(crate) fn learn(&mut self, misses: &Misses, lent: &mut LentKeys) {
        for ((key, _), borrower) in self.running_keys() {
            match misses.keys.get(key) {
                Some(None) => *borrower = Some(misses.loan(key).0),
                Some(Some(_)) => {
                    *borrower = None;
                    lent.remove(key);
                }
                None => {}
            }
        }
    }

    /// Counts the keys of some slots as not lent to a shard.
    pub(crate) fn forget(
        &mut self,
        shard: ShardId,
        selects: impl Fn(u16) -> bool,
        lent: &mut LentKeys,
    ) {
        for ((key, slot), borrower) in self.running_keys() {
            if borrower
                .take_if(|it| *it == shard && selects(slot))
                .is_some()
            {
                lent.remove(key);
            }
        }
    }

    /// Takes the parts of a round, which are done. `has_missed` is true if a shard has lacked a key.
    pub(crate) fn end_round(
        &mut self,
        (parts, has_missed): (&[Part], bool),
        places: (&Routes, &mut LentKeys),
        (protocol, now_us): (Protocol, u64),
    ) -> Next {
        let all = || parts.iter().map(Part::reply);
        let is_shared = self.running_count > 1;
        match self.unconfirmed.take() {
            _ if self.running_count == 0 => {
                self.running_count = self.running_count_max.min(self.reads.len())
            }
            // A shard that has left gives no reply.
            _ if has_missed || all().any(<[u8]>::is_empty) => self.miss_count += 1,
            _ if is_shared && parts.iter().any(|it| self.errors(it).next().is_some()) => {
                self.end_reads(0, 1);
                return Next::Fewer;
            }
            None => return self.second_round(parts, protocol),
            Some((replies, _)) if all().all(|it| it == replies::CONFIRMED) => {
                return self.answer(replies);
            }
            Some(_) => match join::failure(parts, false, false) {
                Some(error) => return self.answer(SmallVec::from([error])),
                None => self.failure_count += 1,
            },
        }
        if is_shared && (self.failure_count > 0 || self.miss_count > FAILURES_MAX) {
            self.end_reads(0, self.running_count / 4);
            return Next::Fewer;
        }
        if self.failure_count < FAILURES_MAX && self.miss_count < MISSES_MAX {
            return Next::Round(self.first_round(places, now_us));
        }
        let whole = self.reads[0]
            .items
            .job(std::iter::repeat(Target::Shard(ShardId::FIRST)));
        self.end_reads(1, 1);
        Next::Borrow(Box::new(whole))
    }

    /// Returns the key and the slot of each item in the current rounds, with its probable borrower.
    fn running_keys(&mut self) -> impl Iterator<Item = ((&[u8], u16), &mut Option<ShardId>)> {
        let running = self.reads.range_mut(..self.running_count);
        running.flat_map(|it| it.items.keys().zip(&mut it.borrowers))
    }

    fn first_round(
        &mut self,
        (routes, lent): (&Routes, &mut LentKeys),
        now_us: u64,
    ) -> SmallVec<Part, 1> {
        let mut parts = SmallVec::<Part, 1>::new();
        for read in self.reads.range_mut(..self.running_count) {
            read.parts.clear();
            for request in read.divide((routes, lent), now_us) {
                let index = parts.iter().position(|it| it.target == request.target);
                read.parts.push(index.unwrap_or(parts.len()));
                match index {
                    Some(index) => {
                        parts[index].request.extend(request.request);
                        parts[index].reply_count += request.reply_count;
                    }
                    None => parts.push(request),
                }
            }
        }
        parts
    }

    /// Joins the replies of the first round, and asks for their confirmation if they need it.
    fn second_round(&mut self, parts: &[Part], protocol: Protocol) -> Next {
        let share = 2 * self.running_count * self.reads[0].order.len() / parts.len();
        let mut hashes = Vec::from_iter(
            parts
                .iter()
                .map(|_| Vec::with_capacity(share.min(self.request_bytes))),
        );
        let mut unread: SmallVec<_, 8> =
            parts.iter().map(|it| replies::split(it.reply())).collect();
        let mut joined = Replies::new();
        for read in self.reads.range_mut(..self.running_count) {
            for ((key, _), request) in read.items.keys().zip(&read.order) {
                hashes[read.parts[*request]].push(key_hash(key));
            }
            let join = read.items.join(std::mem::take(&mut read.order));
            let own = read.parts.iter().map(|index| Part {
                stage: Stage::Done(Bytes::copy_from_slice(
                    unread[*index].next().unwrap_or_default(),
                )),
                ..Part::of_request(parts[*index].target, Vec::new())
            });
            joined.push(match self.running_count {
                1 => join.reply(parts, false, protocol),
                _ => join.reply(&Vec::from_iter(own), false, protocol),
            });
        }
        if parts.len() == 1 || joined.iter().all(|it| replies::is_error(it)) {
            return self.answer(joined);
        }
        self.unconfirmed = Some((joined, hashes));
        Next::Round(
            parts
                .iter()
                .map(|it| Part::of_request(it.target, Vec::new()))
                .collect(),
        )
    }

    fn answer(&mut self, replies: Replies) -> Next {
        let bytes: usize = replies.iter().map(Vec::len).sum();
        let fitting_count = SHARED_BYTES * replies.len() / bytes.max(1);
        let count_max = match replies::is_error(&replies[0]) {
            true => 1,
            false => fitting_count.min(self.running_count_max.saturating_mul(2)),
        };
        self.end_reads(replies.len(), count_max);
        Next::Replies(replies)
    }

    /// Ends the current rounds, and drops the oldest reads.
    fn end_reads(&mut self, dropped_count: usize, running_count_max: usize) {
        for read in self.reads.drain(..dropped_count) {
            self.request_bytes -= read.items.bytes();
        }
        (self.running_count, self.running_count_max) = (0, running_count_max.max(1));
        (self.failure_count, self.miss_count) = (0, 0);
        self.given_up.clear();
    }
}

impl Read {
    /// Returns one request for each shard that probably has some of the keys.
    fn divide(
        &mut self,
        (routes, lent): (&Routes, &mut LentKeys),
        now_us: u64,
    ) -> SmallVec<Part, 1> {
        if self.borrowers.is_empty() {
            let guess = |(key, slot)| {
                lent.may_have_slot(slot, now_us)
                    .then(|| lent.borrower(key, now_us))?
            };
            self.borrowers = self.items.keys().map(guess).collect();
        }
        let keys = self.items.keys().zip(&self.borrowers);
        let shards = keys.map(|((key, slot), borrower)| {
            let borrower =
                borrower.inspect(|it| lent.insert(key, (*it, lent.is_of_pipeline(key)), now_us));
            borrower.unwrap_or_else(|| routes.owner(slot))
        });
        let requests;
        (self.order, requests) = self.items.divide(shards.map(Target::Shard));
        requests
    }
}
