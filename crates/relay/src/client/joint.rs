//! Takes a [joint read](crate::job::JointRead) from one round to the next.
//!
//! It is the client's only job while it has parts. Its parts take every reply as it is, also a miss.

use std::collections::BTreeSet;

use kv::routing::Misses;
use shards::ShardId;

use crate::channel::Place;
use crate::job::{Job, Join, JointRead, Next, Part, Stage, Target};
use crate::replies;

use super::detour::Detour;
use super::loans::{HURRIED_MISSES_MAX, follow_owners};
use super::{Client, PARTS_MAX, REQUEST_BYTES_MAX, Shared};

/// The size at which the replies to several reads are dropped, because none can be delivered before all have come.
pub(super) const SHARED_REPLY_BYTES_MAX: usize = 2 << 20;

impl<K: Copy + Ord> Client<K> {
    /// Takes a joint read whose parts are done. Keeps the job until it has delivered all its replies.
    #[inline(never)]
    pub(super) fn end_joint_round(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        mut job: Job,
        deliver: &mut impl FnMut(&[u8]),
    ) {
        let Join::Joint(read) = &mut job.join else {
            unreachable!("{:?} is no joint read", job.join);
        };
        let mut has_missed = false;
        for part in &job.parts {
            has_missed |= take_misses((shared, place), read, part);
        }
        let places = (&shared.routes, &mut shared.lent);
        let next = read.end_round(
            (&job.parts, has_missed),
            places,
            (self.protocol(), place.now_us),
        );
        if !has_missed || read.miss_count <= HURRIED_MISSES_MAX {
            self.hurry();
        }
        match next {
            Next::Replies(replies) => {
                replies.iter().for_each(|it| deliver(it));
                self.is_listening = true;
                self.pace.note_progress();
            }
            Next::Round(parts) => return self.jobs.put_back(Job { parts, ..job }),
            Next::Fewer => self.pace.note_progress(),
            Next::Borrow(mut whole) => {
                whole.is_reversed = job.is_reversed;
                self.jobs.put_back(*whole);
                self.span_of(ShardId::FIRST, (0, 0)).crosses = true;
            }
        }
        if read.count() > 0 {
            // A job without parts ends its round as soon as it is the oldest.
            job.parts.clear();
            self.jobs.push(job);
        }
    }

    /// Returns true if another read may join. [`Client::limit_joint_read`] must be free to close the connections.
    pub(super) fn may_join_read(&self, read: &JointRead) -> bool {
        read.count() < PARTS_MAX
            && read.request_bytes() < REQUEST_BYTES_MAX
            && !self
                .connections
                .iter()
                .any(|it| it.is_watching || it.is_pinned)
    }

    /// Ends a round of several reads whose replies turn out large. They then run one by one.
    #[inline]
    pub(super) fn limit_joint_read(&mut self, shared: &mut Shared<K>) {
        if self
            .jobs
            .joint_read()
            .is_some_and(|it| it.running_count() > 1)
            && self.undelivered_bytes() > SHARED_REPLY_BYTES_MAX
        {
            self.close_where(shared, |it| !it.sent.is_empty());
            for at in self.jobs.parts_of(0) {
                if !matches!(self.jobs.part(at).stage, Stage::Done(_)) {
                    self.jobs
                        .finish(at, replies::error("ERR the replies are too large"));
                }
            }
        }
    }
}

/// Learns where the keys are that the shard of a part lacks. Returns false if it has them all.
fn take_misses<K>(
    (shared, place): (&mut Shared<K>, &Place<'_>),
    read: &mut JointRead,
    part: &Part,
) -> bool {
    let Target::Shard(shard) = part.target else {
        return false;
    };
    if matches!(&part.stage, Stage::Done(reply) if reply.is_empty()) {
        read.given_up.push(shard);
        read.forget(shard, |_| true, &mut shared.lent);
    }
    // Each command of a transaction has its own miss.
    let (mut all, mut has_missed) = (Misses::default(), false);
    let mut moved = BTreeSet::new();
    for detour in read.errors(part).filter_map(Detour::decode) {
        has_missed = true;
        match detour {
            Detour::Missing(misses) => all.append(misses),
            Detour::Moved { slot, address } => {
                if shared.routes.owner(slot) == shard {
                    shared.routes.redirect(place.state, slot, address);
                }
                moved.insert(slot);
            }
        }
    }
    if has_missed {
        read.forget(shard, |it| moved.contains(&it), &mut shared.lent);
        follow_owners(shared, shard, &all);
        read.learn(&all, &mut shared.lent);
        for (key, _) in all.keys.iter().filter(|(_, owner)| owner.is_none()) {
            let loan = (all.loan(key).0, all.is_of_pipeline(key));
            shared.lent.insert(key, loan, place.now_us);
        }
        shared.miss_count += 1;
    }
    has_missed
}
