//! One client's jobs, from their start to their replies.
//!
//! # Order within a slot
//!
//! All parts of a slot that are in flight use one lane or one inner connection, which keeps their order. A client
//! therefore starts nothing while the routes differ from those of its parts in flight.
//!
//! A part *bounces* if it is known not to have run. The client then starts nothing, waits until no part is in
//! flight, and sends the bounced ones again in order. A lane runs no later part meanwhile, because they share a
//! *chain*. A session may. A later read then bounces too, and after a later write the bounced part fails.
//!
//! A part with a [span](crate::job::Span) may go to another shard than the other parts of its slots. So it is in flight
//! only together with parts that take the same way. Otherwise it stays unsent, like a bounced one.
//!
//! `route` chooses the way of each part, and `logged` or `connections` sends it. `outcomes` takes the replies and
//! failures, and `caching` the invalidations. `loans` gathers the keys of a span, and `listing` finds those
//! that match a pattern. `joint` has the rounds of a joint read.

mod caching;
mod connections;
mod joint;
mod listing;
mod loans;
mod logged;
mod outcomes;
mod route;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use group::entry::batch::{Watch, push_caller};
use kv::users::Caller;
use resp::Protocol;
use shards::{ShardId, Standing};

use crate::channel::{Context, Place};
use crate::gateways::Gateways;
use crate::job::{Job, Join, JointRead, Setting, Stage};
use crate::lanes::Lanes;
use crate::lent::LentKeys;
use crate::replies;
use crate::request::Request;
use crate::routes::Routes;
use crate::scripts::Scripts;
use crate::successors::Successors;
use crate::tracking::{Changes, Tracking};

use self::connections::Connection;

/// A client starts nothing while it has this many parts, or bytes of requests, that are not answered.
const PARTS_MAX: usize = 1_024;
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The replies to [`PARTS_MAX`] reads may have this size before their client must read them. Smaller replies do
/// not wait, because many clients write a whole pipeline before they read.
const READ_BYTES_AT_ONCE: usize = 1 << 20;

/// The pause before each further attempt that follows one without progress.
const RETRY_US: u64 = 20_000;

/// The state that all clients of a relay share. `K` names a client.
#[derive(Debug)]
pub(crate) struct Shared<K> {
    pub(crate) gateways: Gateways,
    pub(crate) routes: Routes,
    pub(crate) lent: LentKeys,
    pub(crate) successors: Successors,
    /// The homes whose log's time is so far ahead that their lent keys would be down for long.
    pub(crate) early_homes: Vec<ShardId>,
    /// The number of clients that have got a chain.
    pub(crate) chain_count: u32,
    pub(crate) scripts: Scripts,
    /// The client and the channel of each inner connection.
    pub(crate) connections: BTreeMap<u64, (K, u64)>,
    pub(crate) lanes: Lanes<K>,
    pub(crate) redirect_count: u64,
    pub(crate) crossing_count: u64,
    pub(crate) miss_count: u64,
    pub(crate) loan_timeout_count: u64,
}

#[derive(Debug)]
pub(crate) struct Client<K> {
    key: K,
    context: Context,
    /// The bytes that name the client's user before each of its records.
    caller: Vec<u8>,
    jobs: VecDeque<Job>,
    /// The place of its last pipeline among those of all clients.
    pub(crate) turn: u64,
    /// The number of the first job. Connections name their parts by these numbers.
    first_job: u64,
    connections: Vec<Connection>,
    /// The parts of all jobs, those in flight, and those that have bounced.
    part_count: usize,
    sent_count: usize,
    bounced_count: usize,
    /// The parts in flight that are in lanes, and the time at which the last was added.
    logged_count: usize,
    logged_us: u64,
    /// The entry of the client's last write in each lane.
    written: Vec<(ShardId, u64)>,
    request_bytes: usize,
    /// The replies that wait for earlier ones.
    reply_bytes: usize,
    /// The sizes of the last [`PARTS_MAX`] replies, about: each reply fades by that fraction with every later one.
    recent_bytes: usize,
    /// The version of the routes by which the parts in flight were sent.
    routes_version: u64,
    /// The time of the first attempt since the last progress, and that of the next one.
    failing_since_us: Option<u64>,
    retry_us: u64,
    /// The shard of all parts in flight and true for its lane, if they share one way.
    only_way: Option<(ShardId, bool)>,
    /// True if one of those parts has a span.
    has_sent_span: bool,
    /// True if one of them is [unfenced](Job::is_unfenced).
    has_sent_unfenced: bool,
    /// The chain of its records in lanes, or 0 before the first.
    chain: u64,
    /// The keys that it watches in shards that have lanes. A version is valid in all shards.
    watches: Vec<Watch>,
    /// True if a watch of this client is not in force.
    has_lost_watch: bool,
    /// True if a write may still take effect, after any later one. The client is closed after its replies.
    is_doomed: bool,
    tracking: Option<Tracking>,
    /// True once the client may rely on invalidations by these options.
    pub(crate) is_listening: bool,
    /// The invalidations that the client's node has not been given.
    changes: Changes,
    /// True if CLIENT CACHING came before the next request.
    pub(crate) is_reversed: bool,
}

impl<K: Copy + Ord> Client<K> {
    pub(crate) fn new(key: K) -> Self {
        Client {
            key,
            context: Context::default(),
            jobs: VecDeque::new(),
            turn: 0,
            first_job: 0,
            connections: Vec::new(),
            part_count: 0,
            sent_count: 0,
            bounced_count: 0,
            request_bytes: 0,
            reply_bytes: 0,
            recent_bytes: 0,
            routes_version: 0,
            failing_since_us: None,
            retry_us: 0,
            has_lost_watch: false,
            is_doomed: false,
            caller: Vec::new(),
            logged_count: 0,
            logged_us: 0,
            written: Vec::new(),
            only_way: None,
            has_sent_span: false,
            has_sent_unfenced: false,
            chain: 0,
            watches: Vec::new(),
            tracking: None,
            is_listening: false,
            changes: Changes::default(),
            is_reversed: false,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(crate) fn is_doomed(&self) -> bool {
        self.is_doomed
    }

    /// Returns the bytes of replies that the client has not been given.
    pub(crate) fn undelivered_bytes(&self) -> usize {
        let partial = self.connections.iter().map(Connection::partial_bytes);
        let listed = match self.jobs.front().map(|job| &job.join) {
            Some(Join::Cover(cover)) => cover.held_bytes(),
            Some(Join::Gather(gather)) => gather.held_bytes(),
            Some(Join::Joint(read)) => read.held_bytes(),
            _ => 0,
        };
        self.reply_bytes + partial.sum::<usize>() + listed
    }

    /// Returns the bytes of those replies, and of the requests that may be sent again.
    pub(crate) fn held_bytes(&self) -> usize {
        self.undelivered_bytes() + self.request_bytes
    }

    /// Returns true if further replies must wait until the client has read some. As without shards, a pipeline
    /// with a write never waits.
    pub(crate) fn must_read(&self, unread_bytes: usize) -> bool {
        unread_bytes.min(self.recent_bytes) >= READ_BYTES_AT_ONCE
            && self.jobs.iter().all(|job| !job.is_write)
    }

    /// Returns true if the oldest job has all its replies, and needs another turn to join them.
    pub(crate) fn is_joining(&self) -> bool {
        self.jobs.front().is_some_and(|job| job.open_count == 0)
    }

    /// Returns true if time, or room in the client's output, lets it go on.
    pub(crate) fn needs_tick(&self) -> bool {
        self.bounced_count > 0 || self.connections.iter().any(Connection::needs_credit)
    }

    /// Returns the shards in which the client may have written.
    pub(crate) fn connected_shards(&self) -> Vec<ShardId> {
        let written = self.written.iter().map(|it| it.0);
        let shards = self.connections.iter().map(|it| it.shard).chain(written);
        BTreeSet::from_iter(shards).into_iter().collect()
    }

    pub(crate) fn may_start(
        &self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        runs_alone: bool,
        is_write: bool,
    ) -> bool {
        let has_room = self.part_count < PARTS_MAX && self.request_bytes < REQUEST_BYTES_MAX;
        let is_on_course =
            self.bounced_count == 0 && self.routes_version == shared.routes.version();
        let may_add = has_room && is_on_course && !runs_alone;
        !self.is_doomed && (self.is_idle() || (may_add && self.may_follow(shared, place, is_write)))
    }

    /// Lets the bounced parts go again at once.
    pub(crate) fn hurry(&mut self) {
        self.retry_us = 0;
    }

    /// Takes the state of the client's session. It changes only while the client is idle.
    pub(crate) fn follow_session(
        &mut self,
        shared: &mut Shared<K>,
        context: Context,
        has_watches: bool,
    ) {
        if context != self.context {
            self.caller.clear();
            if let Some(caller) = Caller::decode(&context.caller) {
                push_caller(&mut self.caller, &caller);
            }
            self.context = context;
            self.connections.iter_mut().for_each(Connection::outdate);
        }
        if !has_watches {
            self.close_where(shared, |it| it.is_watching);
            (self.watches, self.has_lost_watch) = (Vec::new(), false);
        } else if self.watches.is_empty() && !self.connections.iter().any(|it| it.is_watching) {
            self.has_lost_watch = true;
        }
    }

    pub(crate) fn start(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        request: &Request<'_>,
    ) {
        if request.is_joint_read {
            let places = (&shared.routes, &mut shared.lent);
            let job = JointRead::job(&request.operation, places, place.now_us);
            return self.add_job(shared, place, job);
        }
        if !request.own_watches.is_empty() {
            self.add_watches(request.own_watches.iter().cloned());
        }
        let setting = &mut Setting {
            routes: &shared.routes,
            scripts: &mut shared.scripts,
            source_of: request.source_of,
            state: place.state,
            connected: &|| self.connected_shards(),
            has_watches: request.has_watches || !request.own_watches.is_empty(),
            now_us: place.now_us,
        };
        let job = Job::new(&request.operation, request.need, setting);
        if !request.crosses {
            return self.add_job(shared, place, job);
        }
        let at = (self.keep_job(shared, job), 0);
        let own = place
            .state
            .number()
            .filter(|_| place.state.standing() == Standing::Open);
        self.span_of(own.unwrap_or(ShardId::FIRST), at).crosses = true;
        self.send((shared, place), at, false, false);
    }

    #[inline]
    pub(crate) fn add_job(&mut self, shared: &mut Shared<K>, place: &Place<'_>, job: Job) {
        let (part_count, job) = (job.parts.len(), self.keep_job(shared, job));
        for part in 0..part_count {
            self.send((shared, place), (job, part), false, false);
        }
    }

    /// Adds a job without sending it. Returns its index.
    #[inline]
    fn keep_job(&mut self, shared: &Shared<K>, mut job: Job) -> usize {
        job.is_reversed = std::mem::take(&mut self.is_reversed);
        self.count_parts(&job);
        self.jobs.push_back(job);
        self.routes_version = shared.routes.version();
        self.jobs.len() - 1
    }

    pub(crate) fn must_retry(&self, now_us: u64) -> bool {
        self.bounced_count > 0 && self.sent_count == 0 && now_us >= self.retry_us
    }

    /// Sends the bounced parts again, or gives them up.
    pub(crate) fn retry(&mut self, shared: &mut Shared<K>, place: &Place<'_>) {
        let waited_us = place.now_us - *self.failing_since_us.get_or_insert(place.now_us);
        let gives_up = self.is_doomed || waited_us >= place.timeout_us;
        (self.retry_us, self.routes_version) = (place.now_us + RETRY_US, shared.routes.version());
        let has_write = (self.jobs.iter()).any(|job| job.is_write && job.open_count > 0);
        self.restart_chain();
        self.has_sent_span = false;
        // A span passes no unsent part, and no part passes a span.
        let (mut has_gap, mut is_held) = (false, false);
        for job in 0..self.jobs.len() {
            for part in 0..self.jobs[job].parts.len() {
                if !matches!(self.jobs[job].parts[part].stage, Stage::Unsent(_)) {
                    continue;
                }
                if gives_up {
                    self.give_up(shared, (job, part), waited_us / 1_000);
                    continue;
                }
                self.guess_loans(shared, place.now_us, (job, part));
                let has_span = self.jobs[job].parts[part].span.is_some();
                is_held |= has_gap && (has_span || self.has_sent_span);
                if !is_held {
                    self.bounced_count -= 1;
                    self.send((shared, place), (job, part), true, has_write);
                    let is_unsent = matches!(self.jobs[job].parts[part].stage, Stage::Unsent(_));
                    (has_gap, is_held) = (has_gap || is_unsent, has_span && is_unsent);
                }
            }
        }
    }

    fn give_up(&mut self, shared: &mut Shared<K>, (job, part): (usize, usize), waited_ms: u64) {
        let error = match &self.jobs[job].parts[part].span {
            Some(span) if span.miss_count > 0 || (span.is_large() && span.has_loans()) => {
                shared.loan_timeout_count += 1;
                loans::scattered_error(waited_ms)
            }
            _ => unsent_error(self.shard_of(&shared.routes, (job, part)), waited_ms),
        };
        self.bounced_count -= 1;
        self.finish((job, part), error);
    }

    /// Passes the finished replies to `deliver`.
    pub(crate) fn deliver_finished(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        deliver: &mut impl FnMut(&[u8]),
    ) {
        let protocol = self.protocol();
        while self.is_joining()
            && let Some(mut job) = self.jobs.pop_front()
        {
            self.part_count -= job.parts.len();
            self.recent_bytes -= self.recent_bytes / PARTS_MAX;
            for part in &job.parts {
                self.request_bytes -= part.request.len();
                if let Stage::Done(reply) = &part.stage {
                    self.reply_bytes -= reply.len();
                    self.recent_bytes += reply.len();
                }
            }
            match (&mut job.join, job.parts.first().map(|part| &part.stage)) {
                (Join::Only, Some(Stage::Done(reply))) => deliver(reply),
                (Join::Cover(cover), _) => match cover.end_round(&job.parts, protocol) {
                    Some(reply) => deliver(&reply),
                    None => {
                        job.parts = cover.next_round(&shared.routes);
                        return self.begin_round(job);
                    }
                },
                (Join::Gather(gather), _) => match gather.end_round(&job.parts) {
                    Some(reply) => deliver(&reply),
                    None => {
                        job.parts = gather.next_round(&shared.routes);
                        if gather.asks_homes() {
                            self.hurry();
                        }
                        return self.begin_round(job);
                    }
                },
                (Join::Exists(exists), _) => {
                    match exists.end_round(&job.parts, &mut shared.scripts) {
                        Some(reply) => deliver(&reply),
                        None => {
                            job.parts = exists.next_round();
                            return self.begin_round(job);
                        }
                    }
                }
                (Join::Joint(_), _) => match self.end_joint_round((shared, place), job) {
                    Some(reply) => deliver(&reply),
                    None => return,
                },
                (join, _) => deliver(&join.reply(&job.parts, job.is_write, protocol)),
            }
            (self.first_job, self.is_listening) = (self.first_job + 1, true);
            (self.failing_since_us, self.retry_us) = (None, 0);
        }
    }

    /// Takes back a job that runs alone, and has new parts. They are sent like bounced ones.
    fn begin_round(&mut self, mut job: Job) {
        (job.open_count, self.bounced_count) = (job.parts.len(), job.parts.len());
        self.count_parts(&job);
        self.jobs.push_front(job);
    }

    fn count_parts(&mut self, job: &Job) {
        self.part_count += job.parts.len();
        self.request_bytes += job.parts.iter().map(|it| it.request.len()).sum::<usize>();
    }

    /// Gives a part its reply.
    fn finish(&mut self, (job, part): (usize, usize), reply: impl Into<Bytes>) {
        let reply = reply.into();
        self.reply_bytes += reply.len();
        let job = &mut self.jobs[job];
        job.open_count -= 1;
        job.parts[part].stage = Stage::Done(reply);
    }

    fn protocol(&self) -> Protocol {
        match self.context.is_resp3 {
            true => Protocol::Resp3,
            false => Protocol::Resp2,
        }
    }
}

fn unsent_error(shard: ShardId, waited_ms: u64) -> Vec<u8> {
    replies::error(format_args!(
        "CLUSTERDOWN shard {shard} did not take the request within {waited_ms} ms, nothing was read or \
         written; try again, or see \"quorate status\""
    ))
}
