//! Lets adjacent reads of one key each share two rounds, if their order would take a round at each change of shard.
//!
//! A *sweep* reads their keys at one moment, as a [joint read](crate::job::JointRead) does: each shard stamps its
//! state and answers, and then confirms that none of the keys has changed. Reads at one moment are in any order.
//!
//! The oldest job carries the parts of both rounds in place of its own, and the other jobs only wait. So a sweep may
//! answer any number of the first reads, or none. The others go on as if it had not been.

use bytes::Bytes;
use kv::{CommandSpec, key_hash};
use shards::ShardId;
use smallvec::SmallVec;

use crate::channel::{Control, Place};
use crate::job::{Part, Stage, Target};
use crate::replies;

use super::detour::Detour;
use super::joint::SHARED_REPLY_BYTES_MAX;
use super::{Client, PARTS_MAX, Shared};

/// A sweep takes two rounds, so its reads must change their shard this often.
const CHANGES_MIN: usize = 2;

/// The expected size of the replies to a sweep.
const REPLY_BYTES: usize = 512 << 10;

#[derive(Debug)]
pub(super) struct Sweeps {
    running: Option<Box<Sweep>>,
    /// The most reads in the next sweep. It shrinks with each failure.
    count_max: usize,
    /// The size of the client's last reply.
    pub(super) reply_bytes: usize,
    /// True while a read waits for the round at the end of the turn, because further requests follow it.
    pub(super) is_collecting: bool,
}

#[derive(Debug)]
struct Sweep {
    /// The part of the oldest job.
    own: Part,
    shards: SmallVec<ShardId, 4>,
    /// The index of each read's shard, and the hash of its key.
    reads: Vec<(usize, u32)>,
    /// The replies that wait for their confirmation. It is empty in the first round.
    replies: Vec<Bytes>,
    reply_bytes: usize,
}

impl Sweeps {
    pub(super) fn new() -> Sweeps {
        Sweeps {
            running: None,
            count_max: PARTS_MAX,
            reply_bytes: 0,
            is_collecting: false,
        }
    }

    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.running.as_ref().map_or(0, |it| it.reply_bytes)
    }
}

/// Returns the hash of a command's key, if it has exactly one.
#[inline]
pub(super) fn hash_of_only_key(spec: &CommandSpec, args: &[&[u8]]) -> Option<u32> {
    let has_one = spec.first_key == 1 && (spec.last_key == 1 || args.len() == 2);
    args.get(1).filter(|_| has_one).map(|key| key_hash(key))
}

impl<K: Copy + Ord> Client<K> {
    /// Sends the first round of a sweep. Returns false if the oldest jobs would gain nothing, or cannot have one.
    pub(super) fn begin_sweep(&mut self, shared: &mut Shared<K>, place: &Place<'_>) -> bool {
        // A sweep with large replies closes its connections.
        if self.jobs[0].read_hash.is_none()
            || !self.jobs.is_quiet()
            || self.connections.iter().any(|it| it.is_bound())
        {
            return false;
        }
        let (shards, reads) = self.plan_sweep(shared, place.now_us);
        if reads.windows(2).filter(|it| it[0].0 != it[1].0).count() < CHANGES_MIN {
            self.sweeps.count_max = PARTS_MAX.min(self.sweeps.count_max + 1);
            return false;
        }
        if !(shards.iter()).all(|it| self.connect(shared, place, *it).is_some()) {
            return false;
        }
        let mut parts = SmallVec::<Part, 1>::from_iter(shards.iter().map(|it| Part {
            reply_count: 0,
            ..Part::of_request(Target::Shard(*it), Vec::new())
        }));
        for (job, (index, _)) in reads.iter().enumerate() {
            let part = &mut parts[*index];
            (part.request).extend_from_slice(&self.jobs.part((job, 0)).request);
            part.reply_count += 1;
        }
        let own = self.jobs.replace_first_parts(parts).remove(0);
        for (index, shard) in shards.iter().enumerate() {
            self.send_with((shared, place), (index, *shard), &Control::Stamp);
        }
        self.sweeps.running = Some(Box::new(Sweep {
            own,
            shards,
            reads,
            replies: Vec::new(),
            reply_bytes: 0,
        }));
        true
    }

    /// Takes the next step of a running sweep. It may finish the oldest jobs.
    #[inline(never)]
    pub(super) fn continue_sweep(&mut self, (shared, place): (&mut Shared<K>, &Place<'_>)) {
        let is_large = self.undelivered_bytes() > SHARED_REPLY_BYTES_MAX;
        let job = &self.jobs[0];
        let has_bounced = (job.parts.iter()).any(|it| matches!(it.stage, Stage::Bounced(..)));
        let is_done = job.open_count == 0;
        let Some(mut sweep) = (self.sweeps.running).take_if(|_| is_done || has_bounced || is_large)
        else {
            return;
        };
        if !is_done {
            self.close_where(shared, |it| !it.sent.is_empty());
            sweep.replies.clear();
            return self.end_sweep(*sweep, 0);
        }
        if !sweep.replies.is_empty() {
            let is_confirmed = job.parts.iter().all(|it| it.reply() == replies::CONFIRMED);
            if is_confirmed {
                let count_max = match sweep.replies.len() == sweep.reads.len() {
                    true => PARTS_MAX.min(2 * self.sweeps.count_max),
                    false => sweep.replies.len(),
                };
                return self.end_sweep(*sweep, count_max);
            }
            // The reads before the first change of shard need no confirmation.
            let count_max = sweep.replies.len() / 4;
            (sweep.replies).truncate(sweep.reads.iter().take_while(|it| it.0 == 0).count());
            return self.end_sweep(*sweep, count_max);
        }
        let hashes = sweep.take_replies(&job.parts);
        if hashes.len() < 2 || is_large {
            // One shard has answered in order.
            let kept_count = sweep.reads.iter().take_while(|it| it.0 == 0).count();
            (sweep.replies).truncate(if hashes.len() < 2 {
                usize::MAX
            } else {
                kept_count
            });
            let count_max = sweep.replies.len();
            return self.end_sweep(*sweep, count_max);
        }
        let parts = (hashes.iter()).map(|it| Part::of_request(Target::Shard(it.0), Vec::new()));
        self.jobs.replace_first_parts(parts.collect());
        for (index, (shard, hashes)) in hashes.into_iter().enumerate() {
            self.send_with((shared, place), (index, shard), &Control::Confirm(hashes));
        }
        self.sweeps.running = Some(sweep);
    }

    /// Lists the shards and the reads of a sweep. It ends before a key that is probably lent.
    fn plan_sweep(
        &mut self,
        shared: &Shared<K>,
        now_us: u64,
    ) -> (SmallVec<ShardId, 4>, Vec<(usize, u32)>) {
        let count_max = (self.sweeps.count_max).min(REPLY_BYTES / self.sweeps.reply_bytes.max(1));
        let (mut shards, mut reads) = (SmallVec::<ShardId, 4>::new(), Vec::new());
        for job in 0..count_max.min(self.jobs.len()) {
            let (Some(hash), at) = (self.jobs[job].read_hash, (job, 0)) else {
                break;
            };
            if !matches!(self.jobs.part(at).stage, Stage::Waiting) {
                break;
            }
            self.guess_loans(shared, now_us, at);
            let shard = self.shard_of(&shared.routes, at);
            if self.jobs.part(at).span.is_some() || shared.heard.is_silent(shard) {
                break;
            }
            let index = shards.iter().position(|it| *it == shard);
            reads.push((index.unwrap_or(shards.len()), hash));
            shards.extend(index.is_none().then_some(shard));
        }
        (shards, reads)
    }

    /// Sends a part of the oldest job behind a control. Without a connection, the part gets an empty reply.
    fn send_with(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        (part, shard): (usize, ShardId),
        control: &Control,
    ) {
        if let Some(index) = self.connections.iter().position(|it| it.shard == shard) {
            self.open(shared, place, index);
            let connection = &self.connections[index];
            if let Some(outbound) = shared.gateways.get(connection.channel) {
                outbound.channel.push(connection.id, control);
                return self.transmit((shared, place), (index, false), (0, part), None);
            }
        }
        self.jobs.finish((0, part), Vec::new());
    }

    /// Gives the first jobs the replies of a sweep, and lets the others go on.
    fn end_sweep(&mut self, sweep: Sweep, count_max: usize) {
        self.jobs.replace_first_parts(SmallVec::from([sweep.own]));
        for (job, reply) in sweep.replies.into_iter().enumerate() {
            self.jobs.finish((job, 0), reply);
        }
        self.sweeps.count_max = count_max;
        self.hurry();
    }
}

impl Sweep {
    /// Takes the replies of the first round, up to the first read that must go elsewhere. Returns the hashes that each
    /// shard must confirm.
    fn take_replies(&mut self, parts: &[Part]) -> Vec<(ShardId, Vec<u32>)> {
        let mut hashes = Vec::from_iter(self.shards.iter().map(|it| (*it, Vec::new())));
        let mut unread = Vec::from_iter(parts.iter().map(|it| replies::split(it.reply())));
        for &(index, hash) in &self.reads {
            let reply = unread[index].next();
            let reply = reply.filter(|it| Detour::decode(it).is_none());
            let (Some(reply), Stage::Done(all)) = (reply, &parts[index].stage) else {
                break;
            };
            // Such a read has seen no state, and its shard would fail the confirmation as slowly.
            if !reply.starts_with(b"-CLUSTERDOWN") {
                hashes[index].1.push(hash);
            }
            self.reply_bytes += reply.len();
            self.replies.push(all.slice_ref(reply));
        }
        hashes.retain(|it| !it.1.is_empty());
        hashes
    }
}
