//! Takes a [joint read](crate::job::JointRead) from one round to the next.
//!
//! It runs alone, so it is the client's only job. Its parts take every reply as it is, also a miss.

use kv::routing::Misses;
use shards::ShardId;

use crate::channel::Place;
use crate::job::{Job, Join, JointRead, Next, Part, Stage, Target};

use super::detour::Detour;
use super::loans::{HURRIED_MISSES_MAX, follow_owners};
use super::{Client, Shared};

impl<K: Copy + Ord> Client<K> {
    /// Returns the reply to a joint read whose parts are done. Otherwise keeps the job, with unsent parts.
    #[inline(never)]
    pub(super) fn end_joint_round(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        mut job: Job,
    ) -> Option<Vec<u8>> {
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
            Next::Reply(reply) => return Some(reply),
            Next::Round(parts) => self.jobs.put_back(Job { parts, ..job }),
            Next::Borrow(mut whole) => {
                whole.is_reversed = job.is_reversed;
                self.jobs.put_back(whole);
                self.span_of(ShardId::FIRST, (0, 0)).crosses = true;
            }
        }
        None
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
        // The shard has left.
        read.forget(shard, |_| true, &mut shared.lent);
    }
    // Each command of a transaction has its own miss.
    let (mut all, mut has_missed) = (Misses::default(), false);
    for detour in read.errors(part).filter_map(Detour::decode) {
        has_missed = true;
        match detour {
            Detour::Missing(misses) => all.append(misses),
            Detour::Moved { slot, address } => {
                if shared.routes.owner(slot) == shard {
                    shared.routes.redirect(place.state, slot, address);
                }
                read.forget(shard, |it| it == slot, &mut shared.lent);
            }
        }
    }
    if has_missed {
        follow_owners(shared, shard, &all);
        read.learn(&all, &mut shared.lent);
        shared.miss_count += 1;
    }
    has_missed
}
