//! Keeps one [`Worker`] for each definition, and turns their queues into jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use resp::Encoder;
use search::{Budget, Cursors, Definition, Request};

use super::answer::{Answer, Answering, Input, Query, error_reply};
use super::catalogue::IndexName;
use super::document::covers;
use super::grants::Grants;
use super::job::{QueryTicket, SearchJob, Work};
use super::join::Join;
use super::room::{Room, UNLOADED};
use super::routes::Routes;
use super::tally::{Charge, Tally};
use super::upkeep::{Task, Upkeep};
use super::worker::{IndexStatus, Worker};
use crate::runtime::State;
use crate::system::DATABASE_COUNT;

/// An index works off this backlog in about half a second. Beyond it, the node slows the clients that load the index.
pub const INDEX_BACKLOG_BYTES: u64 = 4 << 20;

/// The reactor parses a query within these steps and bytes, to learn if the index from before FT.ALTER can answer it.
const ROUTING_BUDGET: Budget = Budget::new(100_000, 16 << 20);

/// The noted keys that one turn moves into the queues, unless a query needs them.
const TURN_KEYS_MAX: usize = 4_096;

/// The worker of a [`Join`]. The real ones count from 1.
const NO_WORKER: u64 = 0;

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

/// A query with its shares, or its refusal.
type Gathered = Result<(Query, Join), &'static str>;

/// The contents of this node's indexes, with their queues and queries.
#[derive(Debug, Default)]
pub struct Workers {
    all: BTreeMap<u64, Worker>,
    /// The worker of each definition, unless it is unloaded.
    current: BTreeMap<IndexName, u64>,
    /// The databases that have definitions, each with the workers that get its changes. Each turn checks these only.
    databases: BTreeMap<u8, Routes>,
    /// The workers that may need a job.
    woken: BTreeSet<u64>,
    /// The last number of a worker or a query.
    count: u64,
    /// The queries of this node's clients for which all shards have answered.
    joins: Vec<(QueryTicket, Gathered)>,
    grants: Grants,
    /// The changes in all queues.
    changed: Tally,
    pub(crate) cursors: Cursors,
    room: Room,
    /// True if a job has ended since the last sample of the memory.
    has_worked: bool,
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
            || !self.grants.is_idle()
    }

    /// Returns true if [`Workers::take_jobs`] should be called again at once.
    pub(crate) fn has_work(&self, state: &State) -> bool {
        !self.woken.is_empty()
            || !self.joins.is_empty()
            || self.grants.has_work()
            || self.noted_count(state) > 0
    }

    /// Starts and retires workers, so that they match the definitions and the databases.
    pub(crate) fn align(&mut self, state: &State) {
        let catalogue = &state.indexes.catalogue;
        let is_lost = |number| !state.database(number).noted().is_watching();
        let mut databases = self.databases.iter();
        if !catalogue.is_changed.take()
            && !databases.any(|(number, it)| is_lost(*number) && it.all().next().is_some())
        {
            return;
        }
        let mut old = std::mem::take(&mut self.current);
        let mut prefixes = vec![Vec::new(); DATABASE_COUNT.into()];
        self.databases.clear();
        for (name, definition) in catalogue.definitions() {
            self.databases.entry(name.database()).or_default();
            let kept = (!is_lost(name.database()))
                .then(|| old.remove(name))
                .flatten();
            let id = match kept {
                Some(id) if Arc::ptr_eq(&self.all[&id].definition, definition) => id,
                None if self.room.is_unloaded(name, definition) => continue,
                replaced => self.start(state, (name, definition), replaced),
            };
            // Watched documents stay in memory, so those of an unloaded index are not watched.
            prefixes[usize::from(name.database())].extend_from_slice(&definition.prefixes);
            self.current.insert(name.clone(), id);
            for id in [id].into_iter().chain(self.all[&id].predecessor) {
                (self.databases.entry(name.database()).or_default()).add(&definition.prefixes, id);
            }
        }
        old.into_values().for_each(|id| self.retire(id));
        for (number, prefixes) in (0..).zip(prefixes) {
            state.database(number).noted().watch(prefixes);
        }
    }

    /// Starts a worker. If its definition only adds fields, the one that it replaces serves on as its predecessor.
    fn start(
        &mut self,
        state: &State,
        (name, definition): (&IndexName, &Arc<Definition>),
        replaced: Option<u64>,
    ) -> u64 {
        let mut worker = Worker::new(state, (name, definition), &self.changed);
        if let Some(id) = replaced {
            let earlier = self.worker(id).predecessor.take();
            for id in earlier.into_iter().chain([id]) {
                let old = &self.all[&id];
                match worker.predecessor.is_none()
                    && old.is_serving()
                    && definition.extends(&old.definition)
                {
                    true => worker.predecessor = Some(id),
                    false => self.retire(id),
                }
            }
        }
        self.count += 1;
        self.all.insert(self.count, worker);
        self.woken.insert(self.count);
        self.count
    }

    /// Retires a worker with its predecessor.
    fn retire(&mut self, id: u64) {
        self.worker(id).is_retired = true;
        self.woken.insert(id);
        self.retire_predecessor(id);
    }

    /// Returns true if the worker had one.
    fn retire_predecessor(&mut self, id: u64) -> bool {
        let predecessor = self.worker(id).predecessor.take();
        predecessor.inspect(|it| self.retire(*it)).is_some()
    }

    fn worker(&mut self, id: u64) -> &mut Worker {
        self.all
            .get_mut(&id)
            .expect("a worker exists until it has retired")
    }

    /// Moves up to `count_max` noted keys of a database into the queues. Returns their number.
    pub(crate) fn take_noted(&mut self, state: &State, number: u8, count_max: usize) -> usize {
        let (database, mut count) = (state.database(number), 0);
        while count < count_max
            && let Some(key) = database.noted().pop()
        {
            let entry = database.raw(&key);
            for id in self
                .databases
                .get(&number)
                .into_iter()
                .flat_map(|it| it.of(&key))
            {
                if let Some(worker) = self.all.get_mut(&id).filter(|it| !it.is_retired) {
                    let entry = entry.filter(|it| covers(&worker.definition, *it));
                    worker.change(key.clone(), entry.map(|it| it.to_stored()), state.time_ms());
                    self.woken.insert(id);
                }
            }
            count += 1;
        }
        count
    }

    /// Returns the bytes of the changes in all queues.
    #[inline]
    pub fn backlog_bytes(&self) -> u64 {
        self.changed.bytes()
    }

    /// Returns the longest backlog of the indexes that answer queries: of those that cover a key, or of all.
    pub fn backlog_bytes_of(&self, database: u8, key: Option<&[u8]>) -> Option<u64> {
        let backlog = |id| {
            let worker: &Worker = self.all.get(&id)?;
            (worker.is_serving() && !worker.is_retired).then(|| worker.backlog.bytes())
        };
        let routes = self.databases.get(&database)?;
        match key {
            Some(key) => routes.of(key).filter_map(backlog).max(),
            None => routes.all().filter_map(backlog).max(),
        }
    }

    /// Returns true if an index is behind, or has changes that its worker has not got yet.
    pub(crate) fn are_behind(&self, state: &State) -> bool {
        let mut workers = self.current.values().filter_map(|it| self.all.get(it));
        let catalogue = &state.indexes.catalogue;
        (catalogue.is_changed.get() && catalogue.definitions().len() > 0)
            || self.noted_count(state) > 0
            || workers.any(Worker::is_behind)
    }

    pub(crate) fn noted_count(&self, state: &State) -> usize {
        (self
            .databases
            .keys()
            .map(|it| state.database(*it).noted().len()))
        .sum()
    }

    /// Takes the limit of the node's account, and the output of clients in it.
    pub fn set_account(&mut self, limit_bytes: u64, output_bytes: u64) {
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

    /// Adds a query to its queue.
    pub(crate) fn queue_asked(
        &mut self,
        (name, query): Asked,
        time_ms: u64,
    ) -> Option<QueryTicket> {
        let current = *self.current.get(&name)?;
        let definition = Arc::clone(&self.all[&current].definition);
        let can_answer = |id: &u64| {
            let (old, args) = (
                &self.all[id],
                Vec::from_iter(query.args.iter().map(Vec::as_slice)),
            );
            let request = Request::parse(&definition, &args, &mut { ROUTING_BUDGET });
            old.is_serving() && request.is_ok_and(|it| it.needs_only(&old.definition, &definition))
        };
        let worker = self.all[&current]
            .predecessor
            .filter(can_answer)
            .unwrap_or(current);
        self.count += 1;
        let number = self.count;
        let ticket = QueryTicket { worker, number };
        (self.worker(worker).queue).push_back((time_ms, Task::Query(ticket, query, definition)));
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
        self.joins
            .push((ticket, query.map(|it| (it, Join(shares)))));
        ticket
    }

    /// Makes a job of each index that has work, and of each query that can run. It ends the queries that nobody waits for.
    pub(crate) fn take_jobs(
        &mut self,
        state: &State,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
        (jobs, answers): (&mut Vec<SearchJob>, &mut Vec<(QueryTicket, Vec<u8>)>),
    ) {
        for (ticket, join) in self.joins.drain(..).filter(|it| is_wanted(it.0)) {
            match join.and_then(|(query, join)| Ok((join.definition(state, &query)?, query, join)))
            {
                Ok((definition, query, join)) => {
                    (self.grants).push(Answering::new(
                        (ticket, query),
                        definition,
                        Input::Shares(join),
                    ));
                }
                Err(error) => answers.push((ticket, error_reply(error))),
            }
        }
        // A paused write may have changed a key in part.
        if !state.is_paused() && !state.is_in_transaction() {
            self.align(state);
            let is_slow = buggify::point(buggify::Point::OneNotedKeyPerTurn);
            let mut left = if is_slow { 1 } else { TURN_KEYS_MAX };
            let mut next = 0;
            while let Some((&number, _)) = self.databases.range(next..).next() {
                left -= self.take_noted(state, number, left);
                next = number + 1;
            }
        }
        while let Some(id) = self.woken.pop_first() {
            let upkeep = self.advance(state, id, is_wanted, answers);
            jobs.extend(upkeep.map(|it| SearchJob(Work::Upkeep(it))));
        }
        self.grants.abandon(is_wanted);
        while self.grants.has_work()
            && let Some(query) = self.grants.pop(self.cursors.bytes() as u64, is_wanted)
        {
            jobs.push(SearchJob(Work::Query(query)));
        }
    }

    /// Passes on the queries of one worker that can run, and returns its next job.
    fn advance(
        &mut self,
        state: &State,
        id: u64,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
        answers: &mut Vec<(QueryTicket, Vec<u8>)>,
    ) -> Option<Box<Upkeep>> {
        let worker = self.all.get_mut(&id)?;
        if let Some(refusal) = worker.refusal {
            let tickets = worker.queue.drain(..).filter_map(|it| it.1.ticket());
            answers.extend(tickets.map(|it| (it, error_reply(refusal))));
        }
        worker.tidy(is_wanted);
        while let Some(query) = worker.take_ready() {
            self.grants.push(query);
        }
        let job = worker.take_job(id, self.room.budget(state), is_wanted);
        if job.as_ref().is_some_and(|it| it.is_last) || (worker.is_retired && worker.is_lost()) {
            self.all.remove(&id);
        }
        job
    }

    /// Takes a job back, and adds the reply that it has made.
    pub(crate) fn end_job(
        &mut self,
        state: &State,
        (job, now_ms): (SearchJob, u64),
        answers: &mut Vec<(QueryTicket, Vec<u8>)>,
    ) {
        match job.0 {
            Work::Upkeep(upkeep) => self.end_upkeep(state, *upkeep),
            Work::Query(query) => {
                // Its view is free now, and later queries may wait for that.
                let waits = |it: &Worker| !it.queue.is_empty();
                if self.all.get(&query.ticket.worker).is_some_and(waits) {
                    self.woken.insert(query.ticket.worker);
                }
                let ended = self.grants.give_back(query);
                answers.extend(ended.and_then(|it| self.reply(*it, now_ms)));
            }
        }
    }

    fn reply(&mut self, ended: Answering, now_ms: u64) -> Option<(QueryTicket, Vec<u8>)> {
        let reply = match ended.answer? {
            Answer::Reply(reply) => reply,
            Answer::Cursor(cursor) => {
                let (query, mut reply) = (&ended.query, Vec::new());
                let index = IndexName::new(query.database, &ended.definition.name);
                let out = &mut Encoder::new(&mut reply, query.protocol);
                (self.cursors).open(cursor, index.as_bytes(), (now_ms, query.seed), out);
                reply
            }
        };
        Some((ended.ticket, reply))
    }

    fn end_upkeep(&mut self, state: &State, mut job: Upkeep) {
        let (id, exceeded_bytes) = (job.worker, job.exceeded_bytes);
        job.ready.drain(..).for_each(|it| self.grants.push(it));
        let Some(worker) = self.all.get_mut(&id) else {
            return;
        };
        worker.end_job(job);
        self.has_worked = true;
        self.woken.insert(id);
        if worker.built.is_none() && worker.backlog.bytes() < INDEX_BACKLOG_BYTES {
            self.retire_predecessor(id);
        }
        if let Some(bytes) = exceeded_bytes {
            self.unload(state, id, bytes.saturating_mul(2));
        }
    }

    /// Takes the bytes by which this node's memory may grow, and unloads or reloads indexes.
    /// `loose_bytes` is the size of the values in memory that could spill.
    pub(crate) fn fit(&mut self, state: &State, room_bytes: u64, loose_bytes: u64) {
        self.has_worked = false;
        if self.room.measure(state, room_bytes) {
            state.indexes.catalogue.is_changed.set(true);
        }
        // A full node first frees the indexes from before FT.ALTER.
        let mut has_freed = false;
        for id in Vec::from_iter(
            self.current
                .values()
                .copied()
                .take_while(|_| room_bytes == 0),
        ) {
            has_freed |= self.retire_predecessor(id);
        }
        let exceeding = self.all.iter().filter(|(id, it)| {
            let is_building = it.built.is_some();
            !has_freed
                && it.refusal.is_none()
                && self.room.is_exceeded(**id, it.figures.bytes, is_building)
        });
        for id in Vec::from_iter(exceeding.map(|(id, _)| *id)) {
            self.unload(state, id, 0);
        }
        if self.room.is_exceeded_by_loose(loose_bytes) {
            for id in Vec::from_iter(self.current.values().copied()) {
                self.unload(state, id, loose_bytes);
            }
            // The documents may spill at once, also while a script keeps the workers from being aligned.
            (self.databases.keys()).for_each(|it| state.database(*it).noted().note_all());
        }
    }

    /// Unloads the indexes that keep the old documents of a paused write. They cannot take its changes before it ends.
    pub(crate) fn unload_changed(&mut self, state: &State) {
        let is_changed = |name: &IndexName| state.database(name.database()).noted().len() > 0;
        let changed = self.current.iter().filter(|(name, _)| is_changed(name));
        for id in Vec::from_iter(changed.map(|(_, id)| *id)) {
            let predecessor = self.all[&id].predecessor;
            (predecessor.into_iter().chain([id])).for_each(|it| self.unload(state, it, 0));
        }
    }

    /// Like [`Store::take_search_jobs`](crate::Store::take_search_jobs), while a command is paused.
    /// It only frees the unloaded indexes.
    pub fn take_last_jobs(&mut self, jobs: &mut Vec<SearchJob>) {
        for id in &self.woken {
            let job = self.all.get_mut(id).and_then(|it| it.take_last_job(*id));
            jobs.extend(job.map(|it| SearchJob(Work::Upkeep(it))));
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
        // A predecessor ends with its successor's build.
        if self.current.get(&worker.name) == Some(&id) {
            let bytes = worker.figures.bytes as f64 / worker.built.unwrap_or(1.0).max(0.001);
            let (name, definition) = (worker.name.clone(), Arc::clone(&worker.definition));
            self.current.remove(&name);
            let size = (
                extra_bytes.saturating_add(bytes as u64),
                worker.built.is_some(),
            );
            self.room.unload(state, name, definition, size);
            state.indexes.catalogue.is_changed.set(true);
            self.retire(id);
        }
    }

    /// Returns true if an index may have grown since [`Store::fit_indexes`](crate::Store::fit_indexes).
    pub fn has_worked(&self) -> bool {
        self.has_worked
    }

    /// Returns the memory of cursors, and of the requests and shares of unanswered queries.
    pub fn query_bytes(&self) -> u64 {
        self.cursors.bytes() as u64 + self.grants.queued_bytes()
    }

    /// Drops idle cursors, for a node that is short of memory. `now_ms` is the time of the last jobs.
    pub fn drop_idle_cursors(&mut self, now_ms: u64) {
        self.cursors.drop_idle(now_ms);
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
    pub fn status_of(&self, ticket: QueryTicket) -> Option<IndexStatus> {
        self.all.get(&ticket.worker).map(Worker::status)
    }
}
