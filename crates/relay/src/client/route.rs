//! Decides for each part between the lane of its shard and an inner connection.
//!
//! Writes take the lane. Reads take a connection, unless the client has an unanswered write: only the log keeps them
//! in order with that. For the same reason, a write waits for the reads before it.

use kv::routing::Refusal;
use resp::Encoder;
use shards::{ShardId, Status};

use crate::channel::Place;
use crate::job::{Join, Kind, Path, Target, rewrite};
use crate::replies;
use crate::routes::Routes;

use super::order::Paths;
use super::pipeline::At;
use super::{Client, Shared};

/// The reply to a PUBLISH. No other single command goes to a shard that can leave.
const SHARD_HAS_LEFT: &str = "CLUSTERDOWN this shard has left the cluster, so nothing was published; connect to another shard";

/// The next step with a part.
enum Choice {
    Lane(ShardId),
    /// The client's connection with this index. With true, the session hands the versions of its watches over.
    Connection(usize, bool),
    /// It needs a further round: for the way to its shard, for its keys, or for earlier parts.
    Wait,
    Reply(Vec<u8>),
}

/// The shard that a part turns to.
#[derive(Clone, Copy)]
struct Aim {
    shard: ShardId,
    /// True if even a read must take the lane.
    needs_log: bool,
}

impl Aim {
    fn at(shard: ShardId) -> Aim {
        Aim {
            shard,
            needs_log: false,
        }
    }
}

impl<K: Copy + Ord> Client<K> {
    pub(super) fn shard_of(&self, routes: &Routes, (job, part): At) -> ShardId {
        let part = &self.jobs[job].parts[part];
        match (&part.span, part.target) {
            (Some(span), _) => span.shard,
            (None, Target::Slot(slot)) => routes.owner(slot),
            (None, Target::Shard(shard)) => shard,
        }
    }

    /// Returns true if a request can keep its place behind those in flight.
    #[inline]
    pub(super) fn may_follow(&self, is_write: bool) -> bool {
        if !is_write {
            // No session tracks the keys of a read in the log.
            let has_logged = || self.jobs.has_sent(|path| matches!(path, Path::Lane(_)));
            return self.tracking.is_none() || !(self.jobs.has_unsent() || has_logged());
        }
        if self.sweeps.is_collecting || (self.tracking.is_some() && self.jobs.has_unsent()) {
            return false;
        }
        self.connections.iter().all(|it| it.sent.is_empty())
    }

    /// Sends a waiting part if the order allows it, and its shard is not `busy` with an earlier round.
    pub(super) fn send(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
        busy: &[ShardId],
        is_repeated: bool,
    ) {
        let job = &self.jobs[at.0];
        let (part, is_plain) = (&job.parts[at.1], matches!(job.kind, Kind::Plain));
        let aim = match (part.target, &part.span) {
            (Target::Slot(slot), None) if !shared.lent.may_have_slot(slot, place.now_us) => {
                Ok(Aim::at(shared.routes.owner(slot)))
            }
            _ => self.aim((shared, place), at),
        };
        let paths = self.order.paths(&self.jobs[at.0], self.jobs.part(at));
        let choice = match aim {
            Ok(aim) if paths == Paths::None || busy.contains(&aim.shard) => Choice::Wait,
            Ok(aim) => self.choose((shared, place), at.0, aim),
            Err(choice) => choice,
        };
        let (path, connection) = match choice {
            Choice::Lane(shard) => (Path::Lane(shard), None),
            Choice::Connection(index, takes_watches) => (
                Path::Session(self.connections[index].shard),
                Some((index, takes_watches)),
            ),
            Choice::Wait => return,
            Choice::Reply(reply) => return self.jobs.finish(at, reply),
        };
        if !paths.contains(path) {
            return;
        }
        if let Some(span) = &self.jobs.part(at).span {
            span.remember(&mut shared.lent, place.now_us);
        }
        let adapted = match is_plain {
            true => None,
            false => self.adapt((shared, place), at, path.shard(), is_repeated),
        };
        match connection {
            None => self.log((shared, place), path.shard(), at, adapted),
            Some(connection) => self.transmit((shared, place), connection, at, adapted),
        }
    }

    /// Returns the request of a part in the form that a shard needs now, if that is another one.
    #[inline(never)]
    fn adapt(
        &self,
        (shared, place): (&Shared<K>, &Place<'_>),
        (job, part): At,
        shard: ShardId,
        is_repeated: bool,
    ) -> Option<Vec<u8>> {
        let (job, request) = (&self.jobs[job], &self.jobs[job].parts[part].request);
        match job.kind {
            Kind::Blocking(since_us, rule) if is_repeated => {
                rewrite::with_less_time(request, rule, (place.now_us - since_us) / 1_000)
            }
            Kind::Script {
                digest,
                has_source: false,
                was_known: true,
            } => (shared.scripts.source_for(&digest, shard))
                .map(|source| rewrite::with_source(request, source, job.is_write)),
            _ => None,
        }
    }

    /// Finds the shard of any part. Returns the next step instead if that is not to go there.
    #[inline(never)]
    fn aim(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
    ) -> Result<Aim, Choice> {
        self.guess_loans(shared, place.now_us, at);
        let shard = self.shard_of(&shared.routes, at);
        let (kind, target) = (self.jobs[at.0].kind, self.jobs.part(at).target);
        let prefers_borrower = self.prefers_borrower(at);
        let is_write = self.jobs[at.0].is_write;
        let Some(span) = self.jobs.span_mut(at) else {
            if let Join::Joint(read) = &self.jobs[at.0].join
                && shared.heard.is_silent(shard)
                && read.may_try_homes(shard)
            {
                return Err(Choice::Reply(Vec::new()));
            }
            let has_left = kind != Kind::Fence
                && matches!(target, Target::Shard(_))
                && place.state.roster().status(shard) == Some(Status::Removed);
            // A shard that has left since the job began adds nothing to the reply.
            return match kind {
                _ if !has_left => Ok(Aim::at(shard)),
                _ if matches!(self.jobs[at.0].join, Join::Only) && kind == Kind::Plain => {
                    Err(Choice::Reply(replies::error(SHARD_HAS_LEFT)))
                }
                Kind::Unblock => Err(Choice::Reply(b":0\r\n".to_vec())),
                _ => Err(Choice::Reply(Vec::new())),
            };
        };
        if let Some(error) = span.refusal.take() {
            return Err(Choice::Reply(error));
        }
        if place.now_us < span.paused_until_us {
            return Err(Choice::Wait);
        }
        if let Some(unlisted) = span.unlisted() {
            self.list((shared, place), at, unlisted);
            return Err(Choice::Wait);
        }
        span.forget_removed(&mut shared.lent, place.state);
        if !is_write {
            span.try_homes(&mut shared.lent, |it| shared.heard.is_silent(it));
        }
        let only = span.only_shard(&shared.routes);
        if only.is_none() || prefers_borrower {
            let (anchor, is_optional) = self.anchor_of((shared, place), at);
            let span = self.jobs.span_mut(at).expect("the part has a span");
            if only.is_none() {
                span.is_loan_optional = is_optional;
                span.pause_if_large(place.now_us);
                self.borrow((shared, place), at, anchor);
                return Err(Choice::Wait);
            }
            if only != Some(anchor.shard) && self.borrower == Some(anchor.shard) {
                span.is_loan_optional = true;
                // Without these loans, it runs where its keys are once it is the oldest job.
                self.borrow((shared, place), at, anchor);
                return Err(Choice::Wait);
            }
        }
        let span = self.jobs.span_mut(at).expect("the part has a span");
        span.turn_to(only.unwrap_or(span.shard));
        // Only the log tells the borrower's leader that its keys are in use.
        let renews = span.crosses
            && span.has_loans()
            && self.tracking.is_none()
            && !matches!(kind, Kind::Blocking(..));
        if span.crosses && (span.has_loans() || at.0 == 0) {
            self.borrower = Some(span.shard);
        }
        Ok(Aim {
            shard: span.shard,
            needs_log: renews || span.needs_log(),
        })
    }

    #[inline]
    fn choose(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        job_at: usize,
        aim: Aim,
    ) -> Choice {
        let choice = self.choose_path((shared, place), job_at, aim);
        let Choice::Lane(shard) = choice else {
            return choice;
        };
        match (self.jobs[job_at].number > 0).then(|| self.has_branch((shared, place), shard)) {
            Some(Ok(true)) if place.now_us >= self.jobs[job_at].limit_us => {
                self.miss_deadline(shared);
                Choice::Wait
            }
            None | Some(Ok(true)) => choice,
            Some(Ok(false)) => Choice::Wait,
            Some(Err(error)) => Choice::Reply(error),
        }
    }

    #[inline]
    fn choose_path(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        job_at: usize,
        Aim { shard, needs_log }: Aim,
    ) -> Choice {
        let job = &self.jobs[job_at];
        if job.kind == Kind::Fence {
            return match (shared.lanes).try_open_for_fence(place, &mut shared.gateways, shard) {
                true => Choice::Lane(shard),
                false => Choice::Wait,
            };
        }
        if matches!(job.kind, Kind::Transaction { has_watches: true }) {
            return self.choose_for_watches(shared, place, shard);
        }
        // A branch knows only of the writes that its lane brings.
        let is_bound = self.branches.is_none()
            && (self.connections.iter()).any(|it| it.shard == shard && it.is_bound());
        let is_watch = matches!(job.kind, Kind::Watch);
        let is_logging =
            self.jobs.counts().open_writes > 0 || self.jobs.has_sent(|it| it == Path::Lane(shard));
        let wants_lane = job.is_data && (is_logging || job.selects || needs_log || job.number > 0);
        let needs_lane = (wants_lane || is_watch) && !is_bound;
        let has_lane = needs_lane && shared.lanes.try_open(place, &mut shared.gateways, shard);
        match () {
            () if has_lane && !is_watch => Choice::Lane(shard),
            () if matches!(job.kind, Kind::Unblock) => Choice::Reply(b":0\r\n".to_vec()),
            () if needs_lane && !has_lane => Choice::Wait,
            () if job.selects => Choice::Reply(replies::error(Refusal::TwoDatabases)),
            () => match self.connect(shared, place, shard) {
                Some(index) if !self.awaits_node(shared, index, job_at) => {
                    Choice::Connection(index, has_lane)
                }
                _ => Choice::Wait,
            },
        }
    }

    /// A transaction takes its watches along, or runs in the session that has them. It fails if they are lost.
    fn choose_for_watches(
        &self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        shard: ShardId,
    ) -> Choice {
        let mut watching =
            (0..self.connections.len()).filter(|at| self.connections[*at].is_watching);
        match (self.watches.is_empty(), watching.next(), watching.next()) {
            _ if self.has_lost_watch => {}
            (true, Some(index), None) if self.branches.is_none() => {
                return Choice::Connection(index, false);
            }
            (false, None, _) => {
                return match shared.lanes.try_open(place, &mut shared.gateways, shard) {
                    true => Choice::Lane(shard),
                    false => Choice::Wait,
                };
            }
            _ => {}
        }
        let mut null = Vec::new();
        Encoder::new(&mut null, self.protocol()).null_array();
        Choice::Reply(null)
    }
}
