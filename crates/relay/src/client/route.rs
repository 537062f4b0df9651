//! Decides for each part between the lane of its shard and an inner connection.
//!
//! Writes take the lane. Reads take a connection, unless they follow parts in a lane: only the log keeps them in
//! that order. For the same reason, a write waits for the reads before it.

use resp::Encoder;
use shards::{ShardId, Status};

use crate::channel::Place;
use crate::job::{Kind, Target, rewrite};
use crate::lanes::Way;
use crate::routes::Routes;

use super::{Client, Shared};

/// The next step with a part.
enum Choice {
    Lane(ShardId),
    /// The client's connection with this index. With true, the session hands the versions of its watches over.
    Connection(usize, bool),
    /// The way to its shard is not known yet.
    Bounce,
    Reply(Vec<u8>),
}

impl<K: Copy + Ord> Client<K> {
    pub(super) fn shard_of(&self, routes: &Routes, (job, part): (usize, usize)) -> ShardId {
        match self.jobs[job].parts[part].target {
            Target::Slot(slot) => routes.owner(slot),
            Target::Shard(shard) => shard,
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
        let choice = self.choose(shared, place, at, joins_writes);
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
            return self.choose_for_watches(shared, place);
        }
        let is_for_shard = matches!(job.parts[at.1].target, Target::Shard(_));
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
        let wants_lane = job.is_data && (job.is_write || joins_writes || self.logged_count > 0);
        let way = match (wants_lane || job.kind == Kind::Watch) && !is_bound {
            true => shared.lanes.way(place, &mut shared.gateways, shard),
            false => Way::Sessions,
        };
        let is_watch = job.kind == Kind::Watch;
        match way {
            Way::Lane if !is_watch => Choice::Lane(shard),
            _ if job.kind == Kind::Unblock => Choice::Reply(b":0\r\n".to_vec()),
            Way::Unknown => Choice::Bounce,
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

    /// A transaction runs where its watches are. It fails if they are lost, or in several places.
    fn choose_for_watches(&self, shared: &Shared<K>, place: &Place<'_>) -> Choice {
        let mut watching =
            (0..self.connections.len()).filter(|at| self.connections[*at].is_watching);
        match (&self.watched, watching.next(), watching.next()) {
            _ if self.has_lost_watch => {}
            (None, Some(index), None) => return Choice::Connection(index, false),
            (Some(watched), None, _) => {
                let lane = shared.lanes.open.get(&watched.shard);
                if lane.is_some_and(|it| it.identity() == watched.identity)
                    && place.state.roster().status(watched.shard) != Some(Status::Removed)
                {
                    return Choice::Lane(watched.shard);
                }
            }
            _ => {}
        }
        let mut null = Vec::new();
        Encoder::new(&mut null, self.protocol()).null_array();
        Choice::Reply(null)
    }
}
