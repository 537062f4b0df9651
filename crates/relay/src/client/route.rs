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
        if !is_repeated {
            self.guess_loans(shared, place.now_us, at);
        }
        let choice = (self.gather((shared, place), at))
            .unwrap_or_else(|| self.choose(shared, place, at, joins_writes));
        let choice = self.keep_order(at, choice);
        let adapt = |client: &Self, shared: &Shared<K>, shard| {
            let (job, request) = (&client.jobs[at.0], &client.jobs[at.0].parts[at.1].request);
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
        };
        match choice {
            Choice::Lane(shard) => {
                let adapted = adapt(self, shared, shard);
                self.log((shared, place), shard, at, adapted);
            }
            Choice::Connection(index, takes_watches) => {
                let adapted = adapt(self, shared, self.connections[index].shard);
                self.jobs[at.0].parts[at.1].has_watches = takes_watches;
                self.transmit((shared, place), index, at, adapted);
            }
            Choice::Bounce => self.bounced_count += 1,
            Choice::Reply(reply) => self.finish(at, reply),
        }
    }

    /// Finds the shard of a part that has a span. Returns the next step if that is not to go there.
    #[inline]
    fn gather(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: (usize, usize),
    ) -> Option<Choice> {
        let span = self.jobs[at.0].parts[at.1].span.as_mut()?;
        if place.now_us < span.paused_until_us && span.refusal.is_none() {
            return Some(Choice::Bounce);
        }
        if let Some(unlisted) = span.unlisted().filter(|_| span.refusal.is_none()) {
            self.list((shared, place), at, unlisted);
            return Some(Choice::Bounce);
        }
        let error = match span.place(&shared.routes) {
            _ if span.refusal.is_some() => span.refusal.take(),
            Ok(shard) => {
                span.shard = shard;
                span.remember(&mut shared.lent, place.now_us);
                return None;
            }
            Err(homes) => {
                span.pause_if_large(place.now_us);
                self.borrow((shared, place), at, homes)
            }
        };
        Some(error.map_or(Choice::Bounce, Choice::Reply))
    }

    /// Holds a part back if it or one in flight has a span, and they take different ways. Also holds a write
    /// behind an unfenced script.
    #[inline]
    fn keep_order(&mut self, (job, part): (usize, usize), choice: Choice) -> Choice {
        let way = match choice {
            Choice::Lane(shard) => Some((shard, true)),
            Choice::Connection(index, _) => Some((self.connections[index].shard, false)),
            Choice::Bounce | Choice::Reply(_) => return choice,
        };
        if self.sent_count == 0 {
            (self.only_way, self.has_sent_span, self.has_sent_unfenced) = (way, false, false);
        }
        if self.has_sent_unfenced && self.jobs[job].is_write {
            // No later part may pass it either.
            (self.only_way, self.has_sent_span) = (None, true);
        }
        self.has_sent_unfenced |= self.jobs[job].is_unfenced;
        let has_span = self.has_sent_span || self.jobs[job].parts[part].span.is_some();
        if has_span && self.only_way != way {
            return Choice::Bounce;
        }
        (self.only_way, self.has_sent_span) = (way.filter(|_| self.only_way == way), has_span);
        choice
    }

    #[inline]
    fn choose(
        &mut self,
        shared: &mut Shared<K>,
        place: &Place<'_>,
        at: (usize, usize),
        joins_writes: bool,
    ) -> Choice {
        let (job, shard) = (&self.jobs[at.0], self.shard_of(&shared.routes, at));
        if job.kind == (Kind::Transaction { has_watches: true }) {
            return self.choose_for_watches(shared, place, shard);
        }
        let span = job.parts[at.1].span.as_ref();
        let is_for_shard = span.is_none() && matches!(job.parts[at.1].target, Target::Shard(_));
        if is_for_shard && place.state.roster().status(shard) == Some(Status::Removed) {
            // The shard has left since the job began, so it adds nothing to the reply.
            let reply: &[u8] = if job.kind == Kind::Unblock {
                b":0\r\n"
            } else {
                b""
            };
            return Choice::Reply(reply.to_vec());
        }
        let is_bound = (self.connections.iter()).any(|it| it.shard == shard && it.is_bound());
        // Only the log tells the first shard's leader that its borrowed keys are in use.
        let renews = span.is_some_and(|it| it.crosses && it.has_loans())
            && self.tracking.is_none()
            && !matches!(job.kind, Kind::Blocking(..));
        let needs_log = job.is_write || job.selects || span.is_some_and(|it| it.has_patterns());
        let wants_lane =
            job.is_data && (needs_log || renews || joins_writes || self.logged_count > 0);
        let way = match (wants_lane || job.kind == Kind::Watch) && !is_bound {
            true => shared.lanes.way(place, &mut shared.gateways, shard),
            false => Way::Sessions,
        };
        let is_watch = job.kind == Kind::Watch;
        match way {
            Way::Lane if !is_watch => Choice::Lane(shard),
            _ if job.kind == Kind::Unblock => Choice::Reply(b":0\r\n".to_vec()),
            Way::Unknown => Choice::Bounce,
            _ if job.selects => Choice::Reply(replies::error(Refusal::TwoDatabases)),
            _ => match self.connect(shared, place, shard) {
                None => Choice::Bounce,
                Some(index) => match self.tracking_refusal(shared, index, at.0) {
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
