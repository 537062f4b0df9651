//! One index at one node, with the queue of its changes and queries.

use std::collections::VecDeque;
use std::sync::Arc;

use search::{Budget, Definition, Figures, Index};

use super::answer::{Answering, BROKEN};
use super::catalogue::IndexName;
use super::changes::Changes;
use super::job::QueryTicket;
use super::tally::Tally;
use super::upkeep::{Build, Moment, Task, Upkeep, ViewCount};
use super::workers::INDEX_BACKLOG_BYTES;
use crate::data::{Entry, Key};
use crate::runtime::State;

/// The most tasks in one job.
const JOB_TASKS_MAX: usize = 64;

/// The state of one index at this node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IndexStatus {
    pub figures: Figures,
    /// The share of the keys that its build has passed, until that ends.
    pub built: Option<f64>,
}

/// A worker never changes its definition, and never starts again. A new one replaces it, and it *retires*: it answers
/// the queries that it has, and is then freed.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) name: IndexName,
    pub(super) definition: Arc<Definition>,
    place: Place,
    /// A view for the queries at the front of the queue, unless the index has changed since the last one.
    moment: Option<Arc<Moment>>,
    views: ViewCount,
    /// Each task with the log's time at its place.
    pub(super) queue: VecDeque<(u64, Task)>,
    /// The changes in the queue.
    pub(super) backlog: Tally,
    /// The jobs since the queue was last tidied.
    untidy_count: usize,
    /// The size of the recent documents.
    usual_bytes: u64,
    /// The worker from before an FT.ALTER. It still gets all changes, and answers on its fields during this one's build.
    pub(super) predecessor: Option<u64>,
    pub(super) is_retired: bool,
    /// The error that all its queries get.
    pub(super) refusal: Option<&'static str>,
    needs_tending: bool,
    lacks_partitions: bool,
    /// The figures and the progress of the build, as of the last job.
    pub(super) figures: Figures,
    pub(super) built: Option<f64>,
}

/// The place of a worker's index.
#[derive(Debug)]
enum Place {
    Here(Box<Index>),
    InJob,
    /// A panic has destroyed it. It stays so until its worker retires.
    Lost,
}

impl Worker {
    /// Begins the build. `all_changes` counts the changes in all queues.
    pub(super) fn new(
        state: &State,
        (name, definition): (&IndexName, &Arc<Definition>),
        all_changes: &Tally,
    ) -> Worker {
        let build = Task::Build(Build::new(state, name.database()));
        // No write has this version, so no client sees a number that is drawn from this seed.
        let index = Index::with_secret(Arc::clone(definition), state.seed(u64::MAX, 0));
        Worker {
            name: name.clone(),
            definition: Arc::clone(definition),
            place: Place::Here(Box::new(index)),
            moment: None,
            views: ViewCount::default(),
            queue: VecDeque::from([(state.time_ms(), build)]),
            backlog: all_changes.part(),
            untidy_count: 0,
            usual_bytes: 0,
            predecessor: None,
            is_retired: false,
            refusal: None,
            needs_tending: false,
            lacks_partitions: false,
            figures: Figures::default(),
            built: Some(0.0),
        }
    }

    /// Queues the latest entry of a key. It replaces an earlier one that no query needs.
    pub(super) fn change(&mut self, key: Key, entry: Option<Entry>, time_ms: u64) {
        if !matches!(self.queue.back(), Some((_, Task::Changes(_)))) {
            (self.queue).push_back((time_ms, Task::Changes(Changes::default())));
        }
        if let Some((time, Task::Changes(changes))) = self.queue.back_mut() {
            *time = time_ms;
            changes.insert(key, entry, &mut self.usual_bytes, &self.backlog);
        }
    }

    /// Drops the queries that nobody waits for, and the entries that only they needed. A long queue is tidied rarely.
    pub(super) fn tidy(&mut self, is_wanted: &dyn Fn(QueryTicket) -> bool) {
        let Place::Here(_) = self.place else { return };
        self.untidy_count += 1;
        if self.untidy_count < self.queue.len() / JOB_TASKS_MAX {
            return;
        }
        self.untidy_count = 0;
        for (time_ms, mut task) in std::mem::take(&mut self.queue) {
            if let (Some((time, Task::Changes(earlier))), Task::Changes(later)) =
                (self.queue.back_mut(), &mut task)
                && earlier.merge(later, &self.backlog)
            {
                *time = time_ms;
            } else if task.ticket().is_none_or(is_wanted) {
                self.queue.push_back((time_ms, task));
            }
        }
    }

    /// Takes the query at the front of the queue, if the last view serves it. It then needs no job of the index.
    pub(super) fn take_ready(&mut self) -> Option<Box<Answering>> {
        let moment = self.moment.as_ref()?;
        let is_ready = |it: &mut (u64, Task)| it.1.ticket().is_some() && moment.holds_at(it.0);
        self.queue.front_mut().is_some_and(is_ready).then_some(())?;
        let (time_ms, task) = self.queue.pop_front()?;
        task.into_answering(moment, time_ms)
    }

    pub(super) fn take_job(
        &mut self,
        id: u64,
        (budget, is_short_of_memory): (Budget, bool),
        is_wanted: &dyn Fn(QueryTicket) -> bool,
    ) -> Option<Box<Upkeep>> {
        let Place::Here(_) = self.place else {
            return None;
        };
        let mut tickets = self.queue.iter().filter_map(|(_, task)| task.ticket());
        let is_last = self.is_retired && !tickets.any(is_wanted);
        let count = match self.queue.front() {
            _ if is_last => self.queue.len(),
            Some((_, Task::Query(..))) if self.views.is_full_with_job() => 0,
            _ => self.queue.len().min(JOB_TASKS_MAX),
        };
        if count == 0 && !self.needs_tending && !is_last {
            return None;
        }
        Some(self.job_of(
            id,
            (count, is_last),
            (budget, is_short_of_memory),
            is_wanted,
        ))
    }

    /// Returns the job that frees an unloaded index. The queue stays, so that its queries get their refusal.
    pub(super) fn take_last_job(&mut self, id: u64) -> Option<Box<Upkeep>> {
        let is_due = self.refusal.is_some() && matches!(self.place, Place::Here(_));
        is_due.then(|| self.job_of(id, (0, true), (Budget::UNLIMITED, false), &|_| false))
    }

    /// Moves the index, which must be here, and the first `count` tasks into a job.
    fn job_of(
        &mut self,
        id: u64,
        (count, is_last): (usize, bool),
        (budget, is_short_of_memory): (Budget, bool),
        is_wanted: &dyn Fn(QueryTicket) -> bool,
    ) -> Box<Upkeep> {
        let Place::Here(index) = std::mem::replace(&mut self.place, Place::InJob) else {
            unreachable!("the index was here");
        };
        let is_loading = count > 0 && self.is_loading();
        let tasks = self.queue.drain(..count);
        Box::new(Upkeep {
            worker: id,
            definition: Arc::clone(&self.definition),
            index: Some(index),
            // Tending changes no answer, so queries go on meanwhile.
            moment: if count == 0 && !is_last {
                self.moment.clone()
            } else {
                self.moment.take()
            },
            views: self.views.clone(),
            tasks: (tasks.filter(|(_, task)| task.ticket().is_none_or(is_wanted))).collect(),
            is_loading,
            budget,
            is_short_of_memory,
            exceeded_bytes: None,
            usual_bytes: self.usual_bytes,
            is_last,
            ready: VecDeque::new(),
            figures: Figures::default(),
            needs_tending: self.needs_tending,
            lacks_partitions: false,
        })
    }

    /// Takes the index back, with the tasks that the job has left.
    pub(super) fn end_job(&mut self, job: Upkeep) {
        self.built = match job.tasks.front() {
            Some((_, Task::Build(build))) if job.index.is_some() => Some(build.progress()),
            _ => None,
        };
        (job.tasks.into_iter().rev()).for_each(|task| self.queue.push_front(task));
        self.refusal = self.refusal.or(job.index.is_none().then_some(BROKEN));
        self.place = job.index.map_or(Place::Lost, Place::Here);
        (self.moment, self.usual_bytes) = (job.moment, job.usual_bytes);
        (self.figures, self.needs_tending) = (job.figures, job.needs_tending);
        self.lacks_partitions = job.lacks_partitions;
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self.place, Place::Lost)
    }

    /// Returns true if a query waits only for the changes before it.
    pub(super) fn is_serving(&self) -> bool {
        self.built.is_none() && self.refusal.is_none()
    }

    /// Returns true if a query would wait long, or compare all vectors of a large `HNSW` field.
    pub(super) fn is_behind(&self) -> bool {
        self.refusal.is_none() && (self.is_loading() || self.lacks_partitions)
    }

    /// Returns true during the build, and with a long backlog, such as that of a replayed log.
    fn is_loading(&self) -> bool {
        self.built.is_some() || self.backlog.bytes() > INDEX_BACKLOG_BYTES
    }

    pub(super) fn status(&self) -> IndexStatus {
        IndexStatus {
            figures: self.figures.clone(),
            built: self.built,
        }
    }
}
