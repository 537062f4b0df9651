//! Decides for each part between the lane of its shard and an inner connection.
//!
//! Writes take the lane. Reads take a connection, unless they follow parts in a lane: only the log keeps them in
//! that order. For the same reason, a write waits for the reads before it.

use kv::routing::Refusal;
use resp::Encoder;
use shards::{ShardId, Status};

use crate::channel::Place;
use crate::job::{Kind, Target, rewrite};
use crate::lanes::Way;
use crate::replies;
use crate::routes::Routes;

use super::{Client, Shared};

/// The next step with a part.
enum Choice {
    Lane(ShardId),
    /// The client's connection with this index. With true, the session hands the versions of its watches over.
    Connection(usize, bool),
    /// The way to its shard is not known yet, or its keys are on their way.
    Bounce,
    Reply(Vec<u8>),
}

/// The shard that a part turns to.
#[derive(Clone, Copy)]
struct Aim {
    shard: ShardId,
    has_span: bool,
    /// True if even a read must take the lane.
    needs_log: bool,
}

impl Aim {
    fn at(shard: ShardId) -> Aim {
        Aim {
            shard,
            has_span: false,
            needs_log: false,
        }
    }
}

impl<K: Copy + Ord> Client<K> {
    pub(super) fn shard_of(&self, routes: &Routes, (job, part): (usize, usize)) -> ShardId {
        let part = &self.jobs[job].parts[part];
        match (&part.span, part.target) {
            (Some(span), _) => span.shard,
            (None, Target::Slot(slot)) => routes.owner(slot),
            (None, Target::Shard(shard)) => shard,
        }
    }

    /// Returns true if a request can keep its place behind those in flight.
    #[inline]
    pub(super) fn may_follow(
        &self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        is_write: bool,
    ) -> bool {
        if !is_write {
            return self.logged_count == 0 || self.tracking.is_none();
        }
        let (lanes, far) = (&mut shared.lanes, &mut shared.gateways);
        let mut busy = self.connections.iter().filter(|it| !it.sent.is_empty());
        self.sent_count == self.logged_count
            || busy.all(|it| lanes.way(place, far, it.shard) == Way::Sessions)
    }

    /// Sends a part. With `joins_writes`, a read takes the lane although no part is in one.
    pub(super) fn send(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: (usize, usize),
        is_repeated: bool,
        joins_writes: bool,
    ) {
        let job = &self.jobs[at.0];
        let (part, is_plain) = (&job.parts[at.1], matches!(job.kind, Kind::Plain));
        let aim = match (part.target, &part.span) {
            (Target::Slot(slot), None) if !shared.lent.may_have_slot(slot, place.now_us) => {
                Ok(Aim::at(shared.routes.owner(slot)))
            }
            _ => self.aim((shared, place), at, is_repeated),
        };
        let choice = match aim {
            Ok(aim) => {
                let choice = self.choose((shared, place), at.0, aim, joins_writes);
                self.keep_order(at.0, aim.has_span, choice)
            }
            Err(choice) => choice,
        };
        let adapt = |client: &Self, shared: &Shared<K>, shard| match is_plain {
            true => None,
            false => client.adapt((shared, place), at, shard, is_repeated),
        };
        match choice {
            Choice::Lane(shard) => {
                let adapted = adapt(self, shared, shard);
                self.log((shared, place), shard, at, adapted);
            }
            Choice::Connection(index, takes_watches) => {
                let adapted = adapt(self, shared, self.connections[index].shard);
                self.transmit((shared, place), (index, takes_watches), at, adapted);
            }
            Choice::Bounce => self.bounced_count += 1,
            Choice::Reply(reply) => self.finish(at, reply),
        }
    }

    /// Returns the request of a part in the form that a shard needs now, if that is another one.
    #[inline(never)]
    fn adapt(
        &self,
        (shared, place): (&Shared<K>, &Place<'_>),
        (job, part): (usize, usize),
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
        at: (usize, usize),
        is_repeated: bool,
    ) -> Result<Aim, Choice> {
        if !is_repeated {
            self.guess_loans(shared, place.now_us, at);
        }
        let (shard, job) = (self.shard_of(&shared.routes, at), &mut self.jobs[at.0]);
        let (kind, part) = (job.kind, &mut job.parts[at.1]);
        let Some(span) = &mut part.span else {
            let has_left = matches!(part.target, Target::Shard(_))
                && place.state.roster().status(shard) == Some(Status::Removed);
            // A shard that has left since the job began adds nothing to the reply.
            return match kind {
                _ if !has_left => Ok(Aim::at(shard)),
                Kind::Unblock => Err(Choice::Reply(b":0\r\n".to_vec())),
                _ => Err(Choice::Reply(Vec::new())),
            };
        };
        if let Some(error) = span.refusal.take() {
            return Err(Choice::Reply(error));
        }
        if place.now_us < span.paused_until_us {
            return Err(Choice::Bounce);
        }
        if let Some(unlisted) = span.unlisted() {
            self.list((shared, place), at, unlisted);
            return Err(Choice::Bounce);
        }
        match span.place(&shared.routes) {
            Ok(shard) => {
                span.shard = shard;
                span.remember(&mut shared.lent, place.now_us);
                // Only the log tells the first shard's leader that its borrowed keys are in use.
                let renews = span.crosses
                    && span.has_loans()
                    && self.tracking.is_none()
                    && !matches!(kind, Kind::Blocking(..));
                Ok(Aim {
                    shard,
                    has_span: true,
                    needs_log: renews || span.needs_log(),
                })
            }
            Err(homes) => {
                span.pause_if_large(place.now_us);
                let error = self.borrow((shared, place), at, homes);
                Err(error.map_or(Choice::Bounce, Choice::Reply))
            }
        }
    }

    /// Holds a part back if it or one in flight has a span, and they take different ways. Also holds a write
    /// behind an unfenced script.
    #[inline]
    fn keep_order(&mut self, job: usize, has_span: bool, choice: Choice) -> Choice {
        let way = match choice {
            Choice::Lane(shard) => Some((shard, true)),
            Choice::Connection(index, _) => Some((self.connections[index].shard, false)),
            Choice::Bounce | Choice::Reply(_) => return choice,
        };
        if self.sent_count == 0 {
            (self.only_way, self.has_sent_span, self.has_sent_unfenced) = (way, false, false);
        }
        let job = &self.jobs[job];
        if self.has_sent_unfenced && job.is_write {
            // No later part may pass it either.
            (self.only_way, self.has_sent_span) = (None, true);
        }
        self.has_sent_unfenced |= job.is_unfenced;
        let has_span = self.has_sent_span || has_span;
        if has_span && self.only_way != way {
            return Choice::Bounce;
        }
        (self.only_way, self.has_sent_span) = (way.filter(|_| self.only_way == way), has_span);
        choice
    }

    #[inline]
    fn choose(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        job_at: usize,
        Aim {
            shard, needs_log, ..
        }: Aim,
        joins_writes: bool,
    ) -> Choice {
        let job = &self.jobs[job_at];
        if matches!(job.kind, Kind::Transaction { has_watches: true }) {
            return self.choose_for_watches(shared, place, shard);
        }
        let is_bound = (self.connections.iter()).any(|it| it.shard == shard && it.is_bound());
        let is_watch = matches!(job.kind, Kind::Watch);
        let wants_lane = job.is_data
            && (job.is_write || job.selects || needs_log || joins_writes || self.logged_count > 0);
        let way = match (wants_lane || is_watch) && !is_bound {
            true => shared.lanes.way(place, &mut shared.gateways, shard),
            false => Way::Sessions,
        };
        match way {
            Way::Lane if !is_watch => Choice::Lane(shard),
            _ if matches!(job.kind, Kind::Unblock) => Choice::Reply(b":0\r\n".to_vec()),
            Way::Unknown => Choice::Bounce,
            _ if job.selects => Choice::Reply(replies::error(Refusal::TwoDatabases)),
            _ => match self.connect(shared, place, shard) {
                None => Choice::Bounce,
                Some(index) => match self.tracking_refusal(shared, index, job_at) {
                    Some(None) => Choice::Connection(index, way == Way::Lane),
                    Some(Some(error)) => Choice::Reply(error),
                    None => Choice::Bounce,
                },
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
            (true, Some(index), None) => return Choice::Connection(index, false),
            (false, None, _) => match shared.lanes.way(place, &mut shared.gateways, shard) {
                Way::Lane => return Choice::Lane(shard),
                Way::Unknown => return Choice::Bounce,
                Way::Sessions => {}
            },
            _ => {}
        }
        let mut null = Vec::new();
        Encoder::new(&mut null, self.protocol()).null_array();
        Choice::Reply(null)
    }
}
