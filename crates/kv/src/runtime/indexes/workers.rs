//! Keeps one *worker* for each definition: its index, and the queue of its changes and queries.
//!
//! A worker never changes its definition, and never starts again. A new one replaces it, and it *retires*: it answers
//! the queries that it has, and is then freed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use resp::Encoder;
use search::{Budget, Cursors, Definition, Figures, Index};

use super::catalogue::IndexName;
use super::changes::Changes;
use super::document::covers;
use super::grants::Grants;
use super::job::{Answer, BROKEN, Build, Query, QueryTicket, SearchJob, Task, error_reply};
use super::join::Join;
use super::room::{Room, UNLOADED};
use super::share::Extent;
use super::tally::{Charge, Tally};
use crate::data::Key;
use crate::runtime::State;
use crate::system::DATABASE_COUNT;

/// The noted keys that one turn moves into the queues, unless a query needs them.
const TURN_KEYS_MAX: usize = 4_096;

/// The most tasks in one job.
const JOB_TASKS_MAX: usize = 64;

/// The worker of a [`Join`]. The real ones count from 1.
const NO_WORKER: u64 = 0;

/// The state of one index at this node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IndexStatus {
    pub figures: Figures,
    /// The share of the keys that its build has passed, until that ends.
    pub built: Option<f64>,
}

/// The sums over this node's indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexTotals {
    pub count: u64,
    /// Their memory, with an estimate for the changes in their queues.
    pub bytes: u64,
    /// The estimate for the queued changes alone. It is too high for new documents.
    pub queued_bytes: u64,
    pub building_count: u64,
    /// The mean progress of those builds.
    pub built_percent: u64,
    /// The indexes for which the node lacks memory.
    pub unloaded_count: u64,
    /// The free memory at which those are built again.
    pub wanted_bytes: u64,
}

/// A query that a handler has accepted, and its index.
pub(crate) type Asked = (IndexName, Query);

#[derive(Debug, Default)]
pub(crate) struct Workers {
    all: BTreeMap<u64, Worker>,
    /// The workers that have not retired.
    current: BTreeMap<IndexName, u64>,
    /// The databases that have definitions. Each turn checks these only.
    databases: Vec<u8>,
    /// The workers that may need a job.
    woken: BTreeSet<u64>,
    /// The last number of a worker or a query.
    count: u64,
    /// The query of the last read, until the gateway takes it.
    pub(crate) asked: Option<Asked>,
    /// The keys that a relay wants of the next read.
    pub(crate) wanted: Option<Arc<Extent>>,
    /// The queries of this node's clients for which all shards have answered.
    joins: Vec<Result<Join, (QueryTicket, &'static str)>>,
    grants: Grants,
    /// The changes in all queues.
    changed: Tally,
    pub(crate) cursors: Cursors,
    room: Room,
    /// True if a job has ended since the last sample of the memory.
    has_worked: bool,
}

#[derive(Debug)]
struct Worker {
    name: IndexName,
    definition: Arc<Definition>,
    place: Place,
    /// Each task with the log's time at its place.
    queue: VecDeque<(u64, Task)>,
    /// The jobs since the queue was last tidied.
    untidy_count: usize,
    /// The size of the recent documents.
    usual_bytes: u64,
    is_retired: bool,
    /// The error that all its queries get.
    refusal: Option<&'static str>,
    needs_tending: bool,
    /// The figures and the progress of the build, as of the last job.
    figures: Figures,
    built: Option<f64>,
}

/// The place of a worker's index.
#[derive(Debug)]
enum Place {
    Here(Box<Index>),
    InJob,
    /// A panic has destroyed it. It stays so until its worker retires.
    Lost,
}

impl Workers {
    /// Returns false if no call has anything to do.
    #[inline]
    pub(crate) fn are_needed(&self, state: &State) -> bool {
        !self.all.is_empty()
            || !self.databases.is_empty()
            || state.indexes.catalogue.is_changed.get()
            || !self.cursors.is_empty()
            || !self.joins.is_empty()
            || self.grants.has_work()
    }

    /// Returns true if [`Workers::take_jobs`] should be called again at once.
    pub(crate) fn has_work(&self, state: &State) -> bool {
        let has_noted = |number: &u8| state.database(*number).noted().len() > 0;
        !self.woken.is_empty()
            || !self.joins.is_empty()
            || self.grants.has_work()
            || self.databases.iter().any(has_noted)
    }

    /// Starts and retires workers, so that they match the definitions and the databases.
    pub(crate) fn align(&mut self, state: &State) {
        let catalogue = &state.indexes.catalogue;
        let is_lost = |number| !state.database(number).noted().is_watching();
        if !catalogue.is_changed.take() && !self.databases.iter().any(|it| is_lost(*it)) {
            return;
        }
        for (name, id) in std::mem::take(&mut self.current) {
            let worker = self.all.get_mut(&id).expect("a current worker exists");
            let defined = catalogue.find(&name).map(|(_, it)| it);
            if is_lost(name.database())
                || !defined.is_some_and(|it| Arc::ptr_eq(it, &worker.definition))
            {
                worker.is_retired = true;
                self.woken.insert(id);
            } else {
                self.current.insert(name, id);
            }
        }
        let mut prefixes = vec![Vec::new(); DATABASE_COUNT.into()];
        for (name, definition) in catalogue.definitions() {
            prefixes[usize::from(name.database())].extend_from_slice(&definition.prefixes);
            if !self.current.contains_key(name) && !self.room.is_unloaded(name, definition) {
                self.start(state, name, definition);
            }
        }
        self.databases.clear();
        for (number, prefixes) in (0..).zip(prefixes) {
            if !prefixes.is_empty() {
                self.databases.push(number);
            }
            state.database(number).noted().watch(prefixes);
        }
    }

    fn start(&mut self, state: &State, name: &IndexName, definition: &Arc<Definition>) {
        let keys = state.database(name.database()).keys().freeze();
        let build = Task::Build(Build::new(keys, state.view_token()));
        let worker = Worker {
            name: name.clone(),
            definition: Arc::clone(definition),
            place: Place::Here(Box::new(Index::new(Arc::clone(definition)))),
            queue: VecDeque::from([(state.time_ms(), build)]),
            untidy_count: 0,
            usual_bytes: 0,
            is_retired: false,
            refusal: None,
            needs_tending: false,
            figures: Figures::default(),
            built: Some(0.0),
        };
        self.count += 1;
        self.all.insert(self.count, worker);
        self.current.insert(name.clone(), self.count);
        self.woken.insert(self.count);
    }

    /// Moves up to `count_max` noted keys of a database into the queues. Returns their number.
    pub(crate) fn take_noted(&mut self, state: &State, number: u8, count_max: usize) -> usize {
        let (database, mut count) = (state.database(number), 0);
        if database.noted().len() == 0 {
            return 0;
        }
        let ids = Vec::from_iter(self.of_database(number));
        while count < count_max
            && let Some(key) = database.noted().pop()
        {
            let entry = database.raw(&key);
            for id in &ids {
                let worker = self.all.get_mut(id).expect("a current worker exists");
                if worker.definition.covers(&key) {
                    let entry = entry.filter(|it| covers(&worker.definition, *it));
                    let entry = entry.map(|it| it.to_entry());
                    worker.change(key.clone(), entry, state.time_ms(), &self.changed);
                    self.woken.insert(*id);
                }
            }
            count += 1;
        }
        count
    }

    /// Takes the limit of the node's account, and the output of clients in it.
    pub(crate) fn set_account(&mut self, limit_bytes: u64, output_bytes: u64) {
        self.grants.set_account(limit_bytes, output_bytes);
        self.cursors.set_room(self.grants.cursor_bytes_max());
    }

    /// Charges a new query that holds `extra_bytes` beside its request. The error is its reply.
    pub(crate) fn admit(
        &self,
        args: &[impl AsRef<[u8]>],
        extra_bytes: usize,
    ) -> Result<Charge, &'static str> {
        let args = args
            .iter()
            .map(|it| size_of::<Vec<u8>>() + it.as_ref().len());
        let bytes = 2 * size_of::<Task>() + args.sum::<usize>() + extra_bytes;
        self.grants.admit(bytes as u64)
    }

    /// Adds the query of the last read to its queue.
    pub(crate) fn queue_asked(&mut self, time_ms: u64) -> Option<QueryTicket> {
        let (name, query) = self.asked.take()?;
        let worker = *self.current.get(&name)?;
        self.count += 1;
        let number = self.count;
        let ticket = QueryTicket { worker, number };
        let queue = &mut self.all.get_mut(&worker)?.queue;
        queue.push_back((time_ms, Task::Query(ticket, query)));
        self.woken.insert(worker);
        Some(ticket)
    }

    /// Adds a query whose shares a relay has collected, or its refusal.
    pub(crate) fn queue_join(
        &mut self,
        query: Result<Query, &'static str>,
        shares: Vec<u8>,
    ) -> QueryTicket {
        self.count += 1;
        let (worker, number) = (NO_WORKER, self.count);
        let ticket = QueryTicket { worker, number };
        let join = query.map(|query| Join {
            ticket,
            query,
            shares,
        });
        self.joins.push(join.map_err(|error| (ticket, error)));
        ticket
    }

    /// Makes a job of each index that has work. It drops the queries that nobody waits for.
    pub(crate) fn take_jobs(
        &mut self,
        state: &State,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
        (jobs, answers): (&mut Vec<SearchJob>, &mut Vec<(QueryTicket, Vec<u8>)>),
    ) {
        for join in self.joins.drain(..) {
            match join.map(|it| (it.definition(state), it)) {
                Ok((_, join)) if !is_wanted(join.ticket) => {}
                Ok((Ok(definition), join)) => self.grants.push(join.into_job(definition)),
                Ok((Err(error), Join { ticket, .. })) | Err((ticket, error)) => {
                    answers.push((ticket, error_reply(error)))
                }
            }
        }
        // A paused write may have changed a key in part.
        if !state.is_paused() && !state.is_in_transaction() {
            self.align(state);
            let is_slow = buggify::point(buggify::Point::OneNotedKeyPerTurn);
            let mut left = if is_slow { 1 } else { TURN_KEYS_MAX };
            for at in 0..self.databases.len() {
                left -= self.take_noted(state, self.databases[at], left);
            }
        }
        if self.woken.is_empty() && !self.grants.has_work() {
            return;
        }
        let budget = self.room.budget(state);
        for id in std::mem::take(&mut self.woken) {
            let Some(worker) = self.all.get_mut(&id) else {
                continue;
            };
            if let Some(refusal) = worker.refusal {
                let tickets = worker.queue.drain(..).filter_map(|it| it.1.ticket());
                answers.extend(tickets.map(|it| (it, error_reply(refusal))));
            }
            worker.tidy(is_wanted, &self.changed);
            match worker.take_job(id, budget, is_wanted) {
                Some(job) if job.tasks.iter().any(|it| it.1.ticket().is_some()) => {
                    self.grants.push(job)
                }
                job => jobs.extend(job),
            }
            let has_ended = jobs.last().is_some_and(|it| it.worker == id && it.is_last);
            if has_ended || (worker.is_retired && matches!(worker.place, Place::Lost)) {
                self.all.remove(&id);
            }
        }
        let cursor_bytes = self.cursors.bytes() as u64;
        jobs.extend(std::iter::from_fn(|| self.grants.pop(cursor_bytes)));
    }

    /// Takes a job back, and adds the replies that it has made.
    pub(crate) fn end_job(
        &mut self,
        state: &State,
        (mut job, now_ms): (SearchJob, u64),
        answers: &mut Vec<(QueryTicket, Vec<u8>)>,
    ) {
        for (ticket, answer) in job.answers.drain(..) {
            let reply = match answer {
                Answer::Reply(reply) => reply,
                Answer::Cursor(cursor, query) => {
                    let index = IndexName::new(query.database, &job.definition.name);
                    let mut reply = Vec::new();
                    let out = &mut Encoder::new(&mut reply, query.protocol);
                    (self.cursors).open(cursor, index.as_bytes(), (now_ms, query.seed), out);
                    reply
                }
            };
            answers.push((ticket, reply));
        }
        self.grants.give_back(&mut job);
        if job.has_outgrown && (job.index.is_some() || job.join.is_some()) {
            return self.grants.push(job);
        }
        let Some(worker) = self.all.get_mut(&job.worker) else {
            return;
        };
        worker.built = match job.tasks.front() {
            Some((_, Task::Build(build))) if job.index.is_some() => Some(build.progress()),
            _ => None,
        };
        (job.tasks.into_iter().rev()).for_each(|task| worker.queue.push_front(task));
        self.has_worked = true;
        worker.refusal = worker.refusal.or(job.index.is_none().then_some(BROKEN));
        worker.place = job.index.map_or(Place::Lost, Place::Here);
        (worker.figures, worker.needs_tending) = (job.figures, job.needs_tending);
        worker.usual_bytes = job.usual_bytes;
        self.woken.insert(job.worker);
        if let Some(bytes) = job.exceeded_bytes {
            self.unload(state, job.worker, bytes.saturating_mul(2));
        }
    }

    /// Takes the bytes by which this node's memory may grow, and unloads or reloads indexes.
    pub(crate) fn fit(&mut self, state: &State, room_bytes: u64) {
        self.has_worked = false;
        if self.room.measure(state, room_bytes) {
            state.indexes.catalogue.is_changed.set(true);
        }
        let exceeding = self.all.iter().filter(|(id, it)| {
            it.refusal.is_none()
                && self
                    .room
                    .is_exceeded(**id, it.figures.bytes, it.built.is_some())
        });
        for id in Vec::from_iter(exceeding.map(|(id, _)| *id)) {
            self.unload(state, id, 0);
        }
    }

    /// Retires a worker at once. Its index needs `extra_bytes` beyond its own size.
    #[expect(clippy::disallowed_methods, reason = "one number is not zero")]
    fn unload(&mut self, state: &State, id: u64, extra_bytes: u64) {
        let Some(worker) = self.all.get_mut(&id) else {
            return;
        };
        worker.refusal = Some(UNLOADED);
        self.woken.insert(id);
        if !std::mem::replace(&mut worker.is_retired, true) {
            let bytes = worker.figures.bytes as f64 / worker.built.unwrap_or(1.0).max(0.001);
            let (name, definition) = (worker.name.clone(), Arc::clone(&worker.definition));
            self.current.remove(&name);
            let size = (
                extra_bytes.saturating_add(bytes as u64),
                worker.built.is_some(),
            );
            self.room.unload(state, name, definition, size);
        }
    }

    pub(crate) fn has_worked(&self) -> bool {
        self.has_worked
    }

    pub(crate) fn query_bytes(&self) -> u64 {
        self.cursors.bytes() as u64 + self.grants.queued_bytes()
    }

    /// Returns the limits of a query.
    pub(crate) fn budget(&self, state: &State) -> Budget {
        self.room.budget(state).0
    }

    /// Returns the state of a current index.
    pub(crate) fn status(&self, name: &IndexName) -> Option<IndexStatus> {
        Some(self.all.get(self.current.get(name)?)?.status())
    }

    pub(crate) fn totals(&self, state: &State) -> IndexTotals {
        let builds = || {
            self.current
                .values()
                .filter_map(|id| self.all.get(id)?.built)
        };
        let building_count = builds().count() as u64;
        IndexTotals {
            count: state.indexes.catalogue.definitions().len() as u64,
            bytes: self.changed.bytes() + self.all.values().map(|it| it.figures.bytes).sum::<u64>(),
            queued_bytes: self.changed.bytes(),
            building_count,
            built_percent: (100.0 * builds().sum::<f64>()) as u64 / building_count.max(1),
            unloaded_count: self.room.unloaded_count() as u64,
            wanted_bytes: self.room.wanted_bytes(state),
        }
    }

    /// Returns the state of the index that has a query.
    pub(crate) fn status_of(&self, ticket: QueryTicket) -> Option<IndexStatus> {
        self.all.get(&ticket.worker).map(Worker::status)
    }

    fn of_database(&self, number: u8) -> impl Iterator<Item = u64> {
        let later = self.current.range(IndexName::new(number, b"")..);
        let own = later.take_while(move |(name, _)| name.database() == number);
        own.map(|(_, id)| *id)
    }
}

impl Worker {
    /// Queues the latest entry of a key. It replaces an earlier one that no query needs.
    fn change(&mut self, key: Key, entry: Option<crate::data::Entry>, time_ms: u64, tally: &Tally) {
        if !matches!(self.queue.back(), Some((_, Task::Changes(_)))) {
            (self.queue).push_back((time_ms, Task::Changes(Changes::default())));
        }
        if let Some((time, Task::Changes(changes))) = self.queue.back_mut() {
            *time = time_ms;
            changes.insert(key, entry, &mut self.usual_bytes, tally);
        }
    }

    /// Drops the queries that nobody waits for, and the entries that only they needed. A long queue is tidied rarely.
    fn tidy(&mut self, is_wanted: &dyn Fn(QueryTicket) -> bool, tally: &Tally) {
        let Place::Here(_) = self.place else { return };
        self.untidy_count += 1;
        if self.untidy_count < self.queue.len() / JOB_TASKS_MAX {
            return;
        }
        self.untidy_count = 0;
        for (time_ms, mut task) in std::mem::take(&mut self.queue) {
            if let (Some((time, Task::Changes(earlier))), Task::Changes(later)) =
                (self.queue.back_mut(), &mut task)
                && earlier.merge(later, tally)
            {
                *time = time_ms;
            } else if task.ticket().is_none_or(is_wanted) {
                self.queue.push_back((time_ms, task));
            }
        }
    }

    fn take_job(
        &mut self,
        id: u64,
        (budget, is_short_of_memory): (Budget, bool),
        is_wanted: &dyn Fn(QueryTicket) -> bool,
    ) -> Option<SearchJob> {
        let Place::Here(_) = self.place else {
            return None;
        };
        let mut tickets = self.queue.iter().filter_map(|(_, task)| task.ticket());
        let is_last = self.is_retired && !tickets.any(is_wanted);
        if self.queue.is_empty() && !self.needs_tending && !is_last {
            return None;
        }
        let count = match is_last {
            true => self.queue.len(),
            false => self.queue.len().min(JOB_TASKS_MAX),
        };
        let tasks = self.queue.drain(..count);
        let tasks = tasks.filter(|(_, task)| task.ticket().is_none_or(is_wanted));
        let Place::Here(index) = std::mem::replace(&mut self.place, Place::InJob) else {
            unreachable!("the index was here");
        };
        Some(SearchJob {
            worker: id,
            definition: Arc::clone(&self.definition),
            index: Some(index),
            tasks: tasks.collect(),
            budget,
            is_short_of_memory,
            exceeded_bytes: None,
            grant: None,
            has_outgrown: false,
            usual_bytes: self.usual_bytes,
            is_last,
            answers: Vec::new(),
            figures: Figures::default(),
            needs_tending: false,
            join: None,
        })
    }

    fn status(&self) -> IndexStatus {
        IndexStatus {
            figures: self.figures.clone(),
            built: self.built,
        }
    }
}

impl Task {
    fn ticket(&self) -> Option<QueryTicket> {
        match self {
            Task::Query(ticket, _) => Some(*ticket),
            Task::Build(_) | Task::Changes(_) => None,
        }
    }
}
