//! A *joint read* gets the keys of several shards at one moment, without loans.
//!
//! In the first round, each shard reads its keys, and its session stamps that state. The second round begins when all
//! have answered. Each session then applies a new read index, and confirms that none of its keys has changed or left
//! since the stamp. So all replies were true at the moment between the rounds. A single shard needs no second round.
//!
//! A miss or a failed confirmation begins the read again. A session that has replaced another has no stamp, and
//! confirms nothing. A read that fails too often borrows its keys.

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
use super::{Job, Join, Operation, Part, Target, join};

/// The failed confirmations, and the rounds with misses, after which the keys are borrowed.
const FAILURES_MAX: u32 = 2;
const MISSES_MAX: u32 = 16;

#[derive(Debug)]
pub(crate) struct JointRead {
    items: Items,
    /// The probable borrower of each item.
    borrowers: Vec<Option<ShardId>>,
    /// The part of each item in the first round.
    order: Vec<usize>,
    /// In the second round, the reply of the first, and the hashes of each part's keys.
    unconfirmed: Option<(Vec<u8>, Vec<Vec<u32>>)>,
    failure_count: u32,
    pub(crate) miss_count: u32,
}

/// The step that follows a round.
pub(crate) enum Next {
    Reply(Vec<u8>),
    Round(SmallVec<[Part; 1]>),
    /// The job gives way to one with a single part, which must get a span.
    Borrow(Job),
}

impl JointRead {
    /// Makes the job for an operation that is divisible, and only reads.
    pub(crate) fn job(
        operation: &Operation<'_>,
        (routes, lent): (&Routes, &mut LentKeys),
        now_us: u64,
    ) -> Job {
        let items = Items::new(operation);
        let guess = |(key, slot)| {
            lent.may_have_slot(slot, now_us)
                .then(|| lent.borrower(key, now_us))?
        };
        let borrowers = items.keys().map(guess).collect();
        let mut read = Box::new(JointRead {
            items,
            borrowers,
            order: Vec::new(),
            unconfirmed: None,
            failure_count: 0,
            miss_count: 0,
        });
        let parts = read.first_round((routes, lent), now_us);
        Job::of_parts(Join::Joint(read), parts)
    }

    /// Returns the frame that goes before the request of a part. In the second round, it stands for the request.
    pub(crate) fn control(&self, part: usize, part_count: usize) -> Option<Control> {
        match &self.unconfirmed {
            Some((_, hashes)) => Some(Control::Confirm(hashes[part].clone())),
            None => (part_count > 1).then_some(Control::Stamp),
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.unconfirmed
            .as_ref()
            .map_or(0, |(reply, _)| reply.len())
    }

    /// Returns the errors in the reply to a part, except those of single commands of a transaction.
    pub(crate) fn errors<'a>(&self, part: &'a Part) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let may_have_any = self.items.is_transaction() || replies::is_error(part.reply());
        let all = replies::split(if may_have_any { part.reply() } else { &[] });
        all.filter(|reply| replies::is_error(reply))
    }

    /// Takes the miss of a shard. It names an owner for each key that it has neither lent nor borrowed.
    pub(crate) fn learn(&mut self, misses: &Misses, lent: &mut LentKeys) {
        for ((key, _), borrower) in self.items.keys().zip(&mut self.borrowers) {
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
        for ((key, slot), borrower) in self.items.keys().zip(&mut self.borrowers) {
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
        match self.unconfirmed.take() {
            // A shard that has left gives no reply.
            _ if has_missed || all().any(<[u8]>::is_empty) => self.miss_count += 1,
            None => return self.second_round(parts, protocol),
            Some((reply, _)) if all().all(|it| it == replies::CONFIRMED) => {
                return Next::Reply(reply);
            }
            Some(_) => match join::failure(parts, false, false) {
                Some(error) => return Next::Reply(error),
                None => self.failure_count += 1,
            },
        }
        match self.failure_count < FAILURES_MAX && self.miss_count < MISSES_MAX {
            true => Next::Round(self.first_round(places, now_us)),
            false => Next::Borrow(
                self.items
                    .job(std::iter::repeat(Target::Shard(ShardId::FIRST))),
            ),
        }
    }

    fn first_round(
        &mut self,
        (routes, lent): (&Routes, &mut LentKeys),
        now_us: u64,
    ) -> SmallVec<[Part; 1]> {
        let keys = self.items.keys().zip(&self.borrowers);
        let shards = keys.map(|((key, slot), borrower)| {
            let borrower = borrower.inspect(|it| lent.insert(key, *it, now_us));
            borrower.unwrap_or_else(|| routes.owner(slot))
        });
        let parts;
        (self.order, parts) = self.items.divide(shards.map(Target::Shard));
        parts
    }

    /// Joins the replies of the first round, and asks for their confirmation if they need it.
    fn second_round(&mut self, parts: &[Part], protocol: Protocol) -> Next {
        let share = 2 * self.order.len() / parts.len();
        let mut hashes = Vec::from_iter(parts.iter().map(|_| Vec::with_capacity(share)));
        for ((key, _), part) in self.items.keys().zip(&self.order) {
            hashes[*part].push(key_hash(key));
        }
        let join = self.items.join(std::mem::take(&mut self.order));
        let reply = join.reply(parts, false, protocol);
        if parts.len() == 1 || replies::is_error(&reply) {
            return Next::Reply(reply);
        }
        self.unconfirmed = Some((reply, hashes));
        Next::Round(
            parts
                .iter()
                .map(|it| Part::of_request(it.target, Vec::new()))
                .collect(),
        )
    }
}
