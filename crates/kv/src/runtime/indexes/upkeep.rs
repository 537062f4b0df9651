//! Takes one index through the front of its queue, on a thread. Each query there gets a view of the index at its place.

use std::collections::VecDeque;
use std::sync::Arc;

use search::{Budget, Definition, Figures, Index, View};

use super::answer::{Answering, Input, Query};
use super::changes::{Changes, note_size};
use super::document::{covers, to_document};
use super::job::QueryTicket;
use crate::data::{Entry, Key};
use crate::runtime::{State, View as KeysView};
use crate::system::scripts::guard;

/// A job begins no further change after this many steps, about 2 ms. So queries and progress do not wait long.
const JOB_STEPS: u64 = 64_000;

/// A job thus copies about 1 MiB of cold documents. The node checks its memory only between two jobs.
const OPENED_BYTES_PER_STEP: u64 = 16;

/// The least that one view counts towards a job's steps.
const VIEW_STEPS: u64 = 1_000;

/// The most views of one index. Each keeps the parts that have changed since.
const VIEW_COUNT_MAX: usize = 64;

/// An index with the front of its queue.
#[derive(Debug)]
pub(super) struct Upkeep {
    pub(super) worker: u64,
    pub(super) definition: Arc<Definition>,
    /// `None` after a panic, and at the end of the last job.
    pub(super) index: Option<Box<Index>>,
    /// A view of the index as it is, if a query has needed one.
    pub(super) moment: Option<Arc<Moment>>,
    pub(super) views: ViewCount,
    /// Each task with the log's time at its place in the queue. A run leaves the unfinished ones.
    pub(super) tasks: VecDeque<(u64, Task)>,
    /// True if many documents wait for the index. It then builds no partitions, which they would soon make stale.
    pub(super) is_loading: bool,
    /// The limits for each document.
    pub(super) budget: Budget,
    /// True if the free memory has lowered them. A document that exceeds them then ends the job.
    pub(super) is_short_of_memory: bool,
    /// The bytes that such a document was allowed, or 0 if the build has lost its keys. The index is then unloaded.
    pub(super) exceeded_bytes: Option<u64>,
    /// The size of the recent documents.
    pub(super) usual_bytes: u64,
    /// True if the job only frees the index.
    pub(super) is_last: bool,
    /// The queries that have got their views.
    pub(super) ready: VecDeque<Box<Answering>>,
    pub(super) figures: Figures,
    /// True if the index has work that only makes queries faster.
    pub(super) needs_tending: bool,
    /// As [`Index::lacks_partitions`].
    pub(super) lacks_partitions: bool,
}

/// An element of an index's queue.
#[derive(Debug)]
pub(super) enum Task {
    Build(Build),
    Changes(Changes),
    /// It has the definition at its place in the log.
    Query(QueryTicket, Query, Arc<Definition>),
}

/// An index at one place of its queue.
#[derive(Debug)]
pub(super) struct Moment {
    pub(super) view: View,
    pub(super) figures: Figures,
    /// The first time at which a document or a field of the view has expired.
    next_expiry_ms: Option<u64>,
    _counted: Arc<()>,
}

/// Counts the moments of one index.
#[derive(Clone, Debug, Default)]
pub(super) struct ViewCount(Arc<()>);

/// The keys that a new index has not seen yet.
#[derive(Debug)]
pub(super) struct Build {
    view: KeysView,
    key_count: usize,
    passed_count: usize,
}

/// One step of a build.
enum Built {
    /// The index covers this key.
    Document(Entry),
    Skipped,
    Done,
    /// The node has taken the keys back for lack of memory.
    Revoked,
}

impl Build {
    pub(super) fn new(state: &State, database: u8) -> Build {
        let keys = state.database(database).keys().freeze();
        Build {
            key_count: keys.key_count(),
            view: state.views.open([keys].into()),
            passed_count: 0,
        }
    }

    /// Returns the share of the keys that are done.
    pub(super) fn progress(&self) -> f64 {
        self.passed_count as f64 / self.key_count.max(1) as f64
    }

    /// Passes one key.
    fn next(&mut self, definition: &Definition) -> Built {
        let next = self.view.with(|rest| {
            let Some(entry) = rest.peek() else {
                return Built::Done;
            };
            self.view
                .lease()
                .note_passed(entry.key.len() + entry.value.data_bytes() + 1);
            let document = covers(definition, entry).then(|| entry.to_stored());
            (rest.rank, self.passed_count) = (rest.rank + 1, self.passed_count + 1);
            document.map_or(Built::Skipped, Built::Document)
        });
        next.unwrap_or(Built::Revoked)
    }
}

impl Upkeep {
    pub(super) fn run(&mut self) {
        let index = self.index.take().filter(|_| !self.is_last);
        let Some(mut index) = index else {
            self.moment = None;
            return self.tasks.clear();
        };
        let worked = guard::catch(|| {
            let steps = self.work(&mut index);
            // A busy index is tended too, or its segments would pile up. Ready queries wait for that.
            let tending_steps = match self.ready.is_empty() {
                true => JOB_STEPS.max(steps),
                false => steps / 2,
            };
            let has_more = index.tend_while(tending_steps, self.is_loading);
            self.lacks_partitions = index.lacks_partitions();
            // Tending ends with a job that replaces the view.
            self.needs_tending = has_more || (self.needs_tending && !self.ready.is_empty());
            self.figures = index.figures();
            if self.moment.is_some() && self.ready.is_empty() {
                // The old view has the segments from before the merges.
                self.moment = Some(self.look_at(&mut index, &mut 0));
            }
        });
        self.index = worked.is_ok().then_some(index);
    }

    pub(super) fn is_building(&self) -> bool {
        matches!(self.tasks.front(), Some((_, Task::Build(_))))
    }

    /// Returns the steps that it has taken.
    fn work(&mut self, index: &mut Index) -> u64 {
        let mut steps = 0;
        while steps < JOB_STEPS
            && (steps == 0 || !buggify::point(buggify::Point::SearchJobEndsEarly))
            && let Some((time_ms, task)) = self.tasks.front_mut()
        {
            let (time_ms, is_query) = (*time_ms, task.ticket().is_some());
            let change = match task {
                Task::Build(build) => match build.next(&self.definition) {
                    Built::Document(it) => Some((it.key.clone(), Some(it))),
                    Built::Skipped => {
                        steps += 1;
                        continue;
                    }
                    Built::Done => None,
                    Built::Revoked => {
                        self.exceeded_bytes = Some(0);
                        break;
                    }
                },
                Task::Changes(changes) => changes.pop(),
                Task::Query(..) => None,
            };
            let is_done = change.is_none();
            if let Some(change) = change {
                steps = steps.saturating_add(self.apply(index, change, time_ms));
            } else if is_query && !self.moment.as_ref().is_some_and(|it| it.holds_at(time_ms)) {
                self.moment = None;
                index.expire(time_ms, self.budget);
            }
            // Other nodes may have such a document, so no query may run without it.
            self.exceeded_bytes = (index.take_exceeded_bytes()).filter(|_| self.is_short_of_memory);
            if self.exceeded_bytes.is_some()
                || (is_query && self.moment.is_none() && self.views.is_full())
            {
                break;
            }
            if is_done && let Some((_, task @ Task::Query(..))) = self.tasks.pop_front() {
                let moment = self
                    .moment
                    .take()
                    .unwrap_or_else(|| self.look_at(index, &mut steps));
                self.ready.extend(task.into_answering(&moment, time_ms));
                self.moment = Some(moment);
            }
        }
        steps
    }

    /// Returns the steps that it has taken.
    fn apply(
        &mut self,
        index: &mut Index,
        (key, entry): (Key, Option<Entry>),
        time_ms: u64,
    ) -> u64 {
        // Without other views, the index then copies nothing.
        self.moment = None;
        if let Some(entry) = &entry {
            note_size(entry, &mut self.usual_bytes);
        }
        let cold = entry
            .as_ref()
            .map(|it| it.view().value)
            .filter(|it| it.cold().is_some());
        let opening_steps = cold.map_or(0, |it| it.data_bytes() as u64 / OPENED_BYTES_PER_STEP);
        let mut budget = self.budget;
        index.set(&key, entry.map(to_document), time_ms, &mut budget);
        budget.steps_taken().saturating_add(opening_steps)
    }

    fn look_at(&self, index: &mut Index, steps: &mut u64) -> Arc<Moment> {
        let mut budget = Budget::UNLIMITED;
        let view = index.view(&mut budget);
        *steps += VIEW_STEPS.max(budget.steps_taken());
        Arc::new(Moment {
            view,
            figures: index.figures(),
            next_expiry_ms: index.next_expiry(),
            _counted: Arc::clone(&self.views.0),
        })
    }
}

impl Task {
    pub(super) fn ticket(&self) -> Option<QueryTicket> {
        match self {
            Task::Query(ticket, ..) => Some(*ticket),
            Task::Build(_) | Task::Changes(_) => None,
        }
    }

    /// Gives a query its view.
    pub(super) fn into_answering(
        self,
        moment: &Arc<Moment>,
        time_ms: u64,
    ) -> Option<Box<Answering>> {
        let Task::Query(ticket, query, definition) = self else {
            return None;
        };
        let input = Input::View(Arc::clone(moment), time_ms);
        Some(Answering::new((ticket, query), definition, input))
    }
}

impl Moment {
    /// Returns true if nothing in the view has expired at this time.
    pub(super) fn holds_at(&self, time_ms: u64) -> bool {
        self.next_expiry_ms.is_none_or(|it| time_ms < it)
    }
}

impl ViewCount {
    /// Returns true if a further view must wait for the end of a query.
    pub(super) fn is_full(&self) -> bool {
        Arc::strong_count(&self.0) > VIEW_COUNT_MAX
    }

    /// Like [`ViewCount::is_full`], before a job begins. The job counts as a view too.
    pub(super) fn is_full_with_job(&self) -> bool {
        Arc::strong_count(&self.0) >= VIEW_COUNT_MAX
    }
}
