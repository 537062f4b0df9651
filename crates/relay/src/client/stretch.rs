//! Brings the keys of a long pipeline to one shard, if its order would otherwise take many rounds.
//!
//! A *stretch* is the first unanswered jobs of a client. Its held jobs ask for optional loans to one borrower, and then
//! share its lane. Each stays a record of its own, and the [order](super::order) alone decides when it leaves. So a
//! job whose loan is refused runs where its keys are, and only costs further rounds. The oldest job asks for nothing,
//! so the pipeline advances meanwhile. The loans [end](super::returns) before the replies leave.

use std::collections::BTreeMap;

use kv::routing::Misses;
use shards::loans::{Anchor, LARGE_KEY_COUNT};
use shards::{ShardId, Status};
use smallvec::SmallVec;

use crate::channel::Place;
use crate::job::{Kind, Path, Rank, Stage};

use super::order::Paths;
use super::{Client, Shared};

/// The loans of a stretch must save this many rounds, and one round for each so many jobs that ask.
const SAVED_ROUNDS_MIN: usize = 16;
const LOANS_PER_ROUND_MAX: usize = 8;

/// The most requests of one job. A key at another borrower takes several, and so does one that arrives late.
const ASKS_MAX: u8 = 6;

/// A plan reads all jobs, so it waits for one change in each so many of them.
const JOBS_PER_CHANGE: usize = 8;

/// The votes for a shard by a job that should stay there. Any other job has one.
const STAYING_VOTES: usize = 4;

/// The time for which a relay follows the borrower of another node's stretches.
const FAVOUR_US: u64 = 60_000_000;

/// The time without stretches for a client whose loans have done harm.
const REST_US: u64 = 10_000_000;

#[derive(Debug, Default)]
pub(super) struct Stretch {
    /// The new jobs, rounds, bounces and refusals since the last plan.
    change_count: usize,
    /// True if a new job or a round may have left jobs waiting.
    is_due: bool,
    rests_until_us: u64,
    /// The shards whose lanes have answered this pipeline.
    answered: SmallVec<ShardId, 4>,
    /// The requests of this pipeline that have found their keys at a lower borrower.
    contested_count: usize,
    /// True if this pipeline has brought a PUBLISH to the relay.
    pub(super) has_message: bool,
    /// True if a borrower has refused a write for its growth, so that the next round must send all keys home.
    pub(super) must_end: bool,
}

impl Stretch {
    #[inline]
    pub(super) fn begin_pipeline(&mut self) {
        self.answered.clear();
        (self.contested_count, self.has_message) = (0, false);
    }

    #[inline]
    pub(super) fn note_answer(&mut self, shard: ShardId) {
        if !self.answered.contains(&shard) {
            self.answered.push(shard);
        }
    }

    /// Takes the refusal of a loan to `asked`. If other nodes borrow the same keys, all give way to the lowest shard.
    pub(super) fn note_refusal<K>(
        &mut self,
        shared: &mut Shared<K>,
        (asked, misses): (ShardId, &Misses),
        now_us: u64,
    ) {
        let lent = misses.keys.iter().filter(|(_, owner)| owner.is_none());
        let lowest = lent.map(|(key, _)| misses.loan(key).0).min();
        if let Some(shard) = lowest.filter(|it| *it < asked) {
            self.contested_count += 1;
            let is_lowest = shared
                .favoured
                .is_none_or(|(it, until_us)| shard <= it || now_us >= until_us);
            if self.contested_count >= SAVED_ROUNDS_MIN && is_lowest {
                shared.favoured = Some((shard, now_us + FAVOUR_US));
            }
        }
    }

    #[inline]
    pub(super) fn note_change(&mut self) {
        self.change_count += 1;
    }

    #[inline]
    pub(super) fn note_held_jobs(&mut self) {
        self.note_change();
        self.is_due = true;
    }

    pub(super) fn rest(&mut self, now_us: u64) {
        self.rests_until_us = now_us + REST_US;
    }
}

/// One job of a stretch.
#[derive(Clone, Copy, Debug)]
struct Member {
    job: usize,
    rank: Rank,
    is_write: bool,
    /// The shard in which it would run without a stretch.
    shard: ShardId,
    /// True if it needs loans to run there.
    lacks_keys: bool,
    may_move: bool,
    votes: usize,
}

impl<K: Copy + Ord> Client<K> {
    /// Asks for the loans of a stretch, if they are worth it.
    #[inline]
    pub(crate) fn gather_stretch(&mut self, shared: &mut Shared<K>, place: &Place<'_>) {
        if std::mem::take(&mut self.stretch.is_due)
            && self.jobs.len() > SAVED_ROUNDS_MIN
            && self.stretch.change_count * JOBS_PER_CHANGE >= self.jobs.len()
            && self.jobs.has_unsent()
            && self.jobs.counts().open_writes > 0
            && !self.pace.is_struggling()
            && !self.sweeps.is_running()
            && self.may_stretch(shared, place.now_us)
            && self.plan_stretch(shared, place)
        {
            self.stretch.change_count = 0;
        }
    }

    /// Returns true if a PUBLISH should join the jobs, instead of waiting for their replies.
    pub(crate) fn wants_message(&self, shared: &Shared<K>, is_long: bool, now_us: u64) -> bool {
        (is_long || self.stretch.has_message) && self.may_stretch(shared, now_us)
    }

    fn may_stretch(&self, shared: &Shared<K>, now_us: u64) -> bool {
        shared.may_stretch && shared.may_borrow && now_us >= self.stretch.rests_until_us
    }

    /// Returns false if the next round should plan again, because a shard has not answered yet.
    #[inline(never)]
    fn plan_stretch(&mut self, shared: &mut Shared<K>, place: &Place<'_>) -> bool {
        let own = place.state.number().unwrap_or(ShardId::FIRST);
        let members = self.members(shared, place.now_us);
        let plain_rounds = count_rounds(&members, |it| it.shard);
        if plain_rounds <= SAVED_ROUNDS_MIN {
            return true;
        }
        let mut votes = BTreeMap::<ShardId, usize>::new();
        for member in &members {
            *votes.entry(member.shard).or_default() += member.votes;
        }
        if let Some((shard, _)) = shared.favoured.filter(|it| place.now_us < it.1) {
            votes.entry(shard).and_modify(|it| *it += 2 * members.len());
        }
        // The keys of a borrower that is down would be down too. These shards are known to be up.
        let candidates = [own]
            .into_iter()
            .chain(self.stretch.answered.iter().copied());
        let mut candidates =
            candidates.filter(|it| place.state.roster().status(*it) == Some(Status::Active));
        let Some(shard) = candidates.find(|it| is_among_favourites(&votes, *it)) else {
            return false;
        };
        let rounds = count_rounds(&members, |it| if it.may_move { shard } else { it.shard });
        let moving = || {
            members
                .iter()
                .filter(|it| it.may_move && (it.shard != shard || it.lacks_keys))
        };
        if rounds + SAVED_ROUNDS_MIN.max(moving().count() / LOANS_PER_ROUND_MAX) > plain_rounds {
            return true;
        }
        let mut has_lanes = true;
        for shard in votes.keys() {
            has_lanes &= shared.lanes.try_open(place, &mut shared.gateways, *shard);
        }
        if !has_lanes {
            return false;
        }
        for member in moving() {
            shared.order_loan_count += u64::from(self.jobs[member.job].is_ranked_by_setting);
            let at = (member.job, 0);
            let span = self.span_of(member.shard, at);
            (span.is_loan_optional, span.stretch_count) = (true, span.stretch_count + 1);
            self.borrow((shared, place), at, Anchor { shard, weight: 0 });
        }
        true
    }

    /// Lists the stretch. It ends before a job that no path keeps in order with later ones.
    fn members(&mut self, shared: &Shared<K>, now_us: u64) -> Vec<Member> {
        let (mut members, mut key_count, mut has_crossed) = (Vec::new(), 0, false);
        for index in 0..self.jobs.len() {
            let (job, at) = (&self.jobs[index], (index, 0));
            if job.open_count == 0 {
                continue;
            }
            let span = job.parts[0].span.as_deref();
            key_count += span.map_or(1, |it| it.key_count() as u64);
            if job.parts.len() > 1 || job.is_unfenced || key_count > LARGE_KEY_COUNT {
                break;
            }
            let is_held = index > 0 && matches!(job.parts[0].stage, Stage::Waiting);
            if is_held {
                self.guess_loans(shared, now_us, at);
            }
            let (job, span) = (&self.jobs[index], self.jobs.part(at).span.as_deref());
            // A job follows the last borrower by itself if its keys are apart, or if it crosses like the one before.
            let crosses = span.is_some_and(|it| it.crosses && it.may_move());
            let is_in_series = std::mem::replace(&mut has_crossed, crosses) && crosses;
            let only = span.map(|it| it.only_shard(&shared.routes));
            let shard = only.and_then(|it| it.filter(|_| !is_in_series).or(self.borrower));
            let shard = shard.unwrap_or_else(|| self.shard_of(&shared.routes, at));
            // Only the script's own shard may have it.
            let lacks_source = matches!(job.kind, Kind::Script { digest, has_source: false, was_known }
                if !was_known || shared.scripts.source(&digest).is_none());
            let stays = !job.may_move || lacks_source || span.is_some_and(|it| !it.may_move());
            members.push(Member {
                job: index,
                rank: job.rank,
                is_write: job.is_write,
                shard,
                lacks_keys: only.is_some_and(|it| it != Some(shard)),
                may_move: is_held && !stays && span.is_none_or(|it| it.stretch_count < ASKS_MAX),
                votes: if stays { STAYING_VOTES } else { 1 },
            });
        }
        members
    }
}

/// Returns true if a shard has votes, and no other leads it by over a quarter of all.
fn is_among_favourites(votes: &BTreeMap<ShardId, usize>, shard: ShardId) -> bool {
    let slack = votes.values().sum::<usize>() / 4;
    let own = votes.get(&shard);
    own.is_some_and(|own| votes.values().all(|it| *it <= own + slack))
}

/// Estimates the rounds that the ranks of some jobs take.
fn count_rounds(members: &[Member], shard_of: impl Fn(&Member) -> ShardId) -> usize {
    let [mut all, mut writes, mut barriers] = [LastRound::default(); 3];
    for member in members {
        let path = Path::Lane(shard_of(member));
        let round = match member.rank {
            Rank::InSlots => barriers.next(path),
            Rank::AfterWrites => barriers.next(path).max(writes.next(path)),
            Rank::Barrier => all.next(path),
        };
        all.add(round, path);
        if member.is_write {
            writes.add(round, path);
        }
        if member.rank == Rank::Barrier {
            barriers.add(round, path);
        }
    }
    all.round + 1
}

/// The last round of some jobs, and the paths on which a later job can share it.
#[derive(Clone, Copy, Debug, Default)]
struct LastRound {
    round: usize,
    paths: Paths,
}

impl LastRound {
    fn add(&mut self, round: usize, path: Path) {
        if round > self.round {
            (self.round, self.paths) = (round, Paths::Any);
        }
        if round == self.round {
            self.paths.narrow(Paths::Only(path));
        }
    }

    /// Returns the first round for a job that follows them.
    fn next(self, path: Path) -> usize {
        self.round + usize::from(!self.paths.contains(path))
    }
}
