//! The work on one index that runs on a thread.

use std::collections::VecDeque;
use std::sync::Arc;

use resp::{Encoder, Protocol};
use search::{
    Budget, Cursor, Definition, Document, Error, Figures, Index, Request, Scope, Visible,
};

use super::changes::{Changes, note_size};
use super::document::covers;
use super::join::Join;
use super::share::Portion;
use super::tally::Charge;
use crate::data::{Entry, FrozenKeyspace, FrozenSegment};
use crate::system::scripts::guard;

/// A job begins no further work after this many steps, about 2 ms. So answers and progress do not wait long.
const JOB_STEPS: u64 = 64_000;

/// The least that one key or one query counts towards that.
const KEY_STEPS: u64 = 4;
const QUERY_STEPS: u64 = 1_000;

pub(super) const BROKEN: &str =
    "ERR the search engine has failed, nothing was read; see the node's log, and report this";

/// Names a query until it has its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueryTicket {
    pub(super) worker: u64,
    pub(super) number: u64,
}

impl QueryTicket {
    /// Returns a number that rises with each query.
    pub fn number(self) -> u64 {
        self.number
    }
}

/// An FT.SEARCH, FT.AGGREGATE or FT.INFO.
#[derive(Debug)]
pub(crate) struct Query {
    /// The whole request, or nothing for FT.INFO.
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) database: u8,
    pub(crate) protocol: Protocol,
    pub(crate) budget: Budget,
    pub(crate) seed: u64,
    /// Set if a relay wants this shard's share, and not the whole reply.
    pub(crate) portion: Option<Box<Portion>>,
    pub(crate) _charge: Charge,
}

/// The memory that each query of a job may take from the node's account.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) bytes: u64,
    pub(super) is_large: bool,
}

/// An element of an index's queue.
#[derive(Debug)]
pub(super) enum Task {
    Build(Build),
    Changes(Changes),
    Query(QueryTicket, Query),
}

/// The keys that a new index has not seen yet.
#[derive(Debug)]
pub(super) struct Build {
    keys: FrozenKeyspace,
    /// The segments of the current shelf, and the rank of the next key in the first.
    segments: VecDeque<FrozenSegment>,
    rank: usize,
    passed_count: usize,
    _view: Arc<()>,
}

impl Build {
    pub(super) fn new(keys: FrozenKeyspace, view: Arc<()>) -> Build {
        Build {
            keys,
            segments: VecDeque::new(),
            rank: 0,
            passed_count: 0,
            _view: view,
        }
    }

    /// Returns the share of the keys that are done.
    pub(super) fn progress(&self) -> f64 {
        self.passed_count as f64 / self.keys.key_count().max(1) as f64
    }

    /// Passes one key, and returns its entry if the index covers it. Returns `None` at the end.
    fn next(&mut self, definition: &Definition) -> Option<Option<Entry>> {
        loop {
            match self.segments.front() {
                None => self.segments = self.keys.take_shelf()?,
                Some(segment) if self.rank == segment.len() => {
                    self.segments.pop_front();
                    self.rank = 0;
                }
                Some(segment) => {
                    let entry = segment.entry(self.rank);
                    (self.rank, self.passed_count) = (self.rank + 1, self.passed_count + 1);
                    return Some(covers(definition, entry).then(|| entry.to_entry()));
                }
            }
        }
    }
}

/// The result of a query.
#[derive(Debug)]
pub(super) enum Answer {
    Reply(Vec<u8>),
    Cursor(Cursor, Query),
}

/// A reply, or the rows of a cursor.
pub(super) type Outcome = Result<(Vec<u8>, Option<Cursor>), Error>;

impl Answer {
    /// `outcome` is `None` after a panic.
    fn of(outcome: Option<Outcome>, query: Query) -> Answer {
        match outcome {
            Some(Ok((_, Some(cursor)))) => Answer::Cursor(cursor, query),
            Some(Ok((reply, None))) => Answer::Reply(reply),
            Some(Err(error)) => Answer::Reply(error_reply(&error.to_string())),
            None => Answer::Reply(error_reply(BROKEN)),
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Answer::Reply(reply) => reply.capacity() as u64,
            Answer::Cursor(cursor, _) => cursor.bytes() as u64,
        }
    }
}

/// An index with the front of its queue. Call [`SearchJob::run`] on any thread, and give the job back to its node.
#[derive(Debug)]
pub struct SearchJob {
    pub(super) worker: u64,
    pub(super) definition: Arc<Definition>,
    /// `None` after a panic in a change, and at the end of the last job.
    pub(super) index: Option<Box<Index>>,
    /// Each task with the log's time at its place in the queue. A run leaves the unfinished ones.
    pub(super) tasks: VecDeque<(u64, Task)>,
    /// The limits for each document.
    pub(super) budget: Budget,
    /// True if the free memory has lowered them. A document that exceeds them then ends the job.
    pub(super) is_short_of_memory: bool,
    /// The bytes that such a document was allowed.
    pub(super) exceeded_bytes: Option<u64>,
    /// Set while a job with queries runs.
    pub(super) grant: Option<Grant>,
    /// True if its next query needs the large grant.
    pub(super) has_outgrown: bool,
    /// The size of the recent documents.
    pub(super) usual_bytes: u64,
    /// True if the job only frees the index.
    pub(super) is_last: bool,
    pub(super) answers: Vec<(QueryTicket, Answer)>,
    pub(super) figures: Figures,
    /// True if the index has work that only makes queries faster.
    pub(super) needs_tending: bool,
    /// The only work of a job that belongs to no worker.
    pub(super) join: Option<Box<Join>>,
}

impl SearchJob {
    /// Works for a few milliseconds, or until the end of one long query.
    pub fn run(&mut self) {
        if let Some(mut join) = self.join.take() {
            let (definition, may_repeat) = (
                Arc::clone(&self.definition),
                self.grant.is_some_and(|it| !it.is_large),
            );
            let (ran, _) = self.within_grant(join.query.budget, |it| {
                join.run(&definition, may_repeat, it)
            });
            return match self.has_outgrown {
                true => self.join = Some(join),
                false => (self.answers).push((join.ticket, Answer::of(ran, join.query))),
            };
        }
        let index = self.index.take().filter(|_| !self.is_last);
        let Some(mut index) = index else {
            return self.tasks.clear();
        };
        let worked = guard::catch(|| {
            let steps = self.work(&mut index);
            // A busy index is tended too, but less.
            let left = JOB_STEPS.saturating_sub(steps).max(steps / 4);
            let has_answers = !self.answers.is_empty();
            self.needs_tending = index.tend(if has_answers {
                left.min(steps / 4)
            } else {
                left
            });
            self.figures = index.figures();
        });
        self.index = worked.is_ok().then_some(index);
    }

    /// Returns the steps that it has taken.
    fn work(&mut self, index: &mut Index) -> u64 {
        let mut steps = 0;
        // Finished answers count only once the job is back.
        let mut answer_room = self.grant.map_or(u64::MAX, |it| it.bytes / 8);
        while steps < JOB_STEPS
            && answer_room > 0
            && (steps == 0 || !buggify::point(buggify::Point::SearchJobEndsEarly))
            && let Some((time_ms, task)) = self.tasks.front_mut()
        {
            let change = match task {
                Task::Build(build) => match build.next(&self.definition) {
                    Some(None) => {
                        steps += 1;
                        continue;
                    }
                    next => next.flatten().map(|it| (it.key.clone(), Some(it))),
                },
                Task::Changes(changes) => changes.pop(),
                Task::Query(..) => {
                    index.expire(*time_ms, self.budget);
                    None
                }
            };
            let has_changed = change.is_some();
            if let Some((key, entry)) = change {
                entry
                    .iter()
                    .for_each(|it| _ = note_size(it, &mut self.usual_bytes));
                let document = entry.map(|it| Box::new(it) as Box<dyn Document>);
                let mut budget = self.budget;
                index.put(&key, document, *time_ms, &mut budget);
                steps = steps.saturating_add(KEY_STEPS.max(budget.steps_taken()));
            }
            // Other nodes may have such a document, so no query may run without it.
            self.exceeded_bytes = index
                .take_exceeded_bytes()
                .filter(|_| self.is_short_of_memory);
            if self.exceeded_bytes.is_some() {
                break;
            }
            if !has_changed
                && let Some((time_ms, Task::Query(ticket, query))) = self.tasks.pop_front()
            {
                let definition = Arc::clone(&self.definition);
                let (ran, taken) = self.within_grant(query.budget, |it| {
                    run_query(index, &definition, time_ms, &query, it)
                });
                if self.has_outgrown {
                    self.tasks.push_front((time_ms, Task::Query(ticket, query)));
                    break;
                }
                steps = steps.saturating_add(QUERY_STEPS.max(taken));
                let answer = Answer::of(ran, query);
                answer_room = answer_room.saturating_sub(answer.bytes());
                self.answers.push((ticket, answer));
            }
        }
        steps
    }

    /// Runs a query within its own limits and the grant. Returns its outcome, unless it has panicked, and its steps.
    fn within_grant(
        &mut self,
        own: Budget,
        run: impl FnOnce(&mut Budget) -> Outcome,
    ) -> (Option<Outcome>, u64) {
        let grant = self.grant.filter(|it| it.bytes < own.bytes_left());
        let mut budget = grant.map_or(own, |it| Budget::new(own.steps_left(), it.bytes));
        let mut ran = guard::catch(|| run(&mut budget)).ok();
        if let (Some(grant), Some(Err(error @ Error::Bytes(_)))) = (grant, &mut ran) {
            self.has_outgrown = !grant.is_large;
            *error = Error::invalid(format!(
                "OOM the search needed more than the {} MiB that this node can spare (maxmemory-clients, or the free \
                 memory), nothing was read; ask for less, or delete cursors",
                grant.bytes >> 20
            ));
        }
        (ran, budget.steps_taken())
    }
}

fn run_query(
    index: &mut Index,
    definition: &Definition,
    time_ms: u64,
    query: &Query,
    budget: &mut Budget,
) -> Outcome {
    let mut reply = Vec::new();
    let out = &mut Encoder::new(&mut reply, query.protocol);
    if query.args.is_empty() {
        write_figures(
            definition,
            query.portion.as_deref(),
            (&index.figures(), None),
            out,
        );
        return Ok((reply, None));
    }
    let args = Vec::from_iter(query.args.iter().map(Vec::as_slice));
    let request = Request::parse(definition, &args, budget)?;
    let run = |keys: Visible<'_>| index.run(&request, Scope { time_ms, keys }, budget);
    if let Some(portion) = &query.portion {
        let part = portion.with_keys(run)?;
        budget.charge_bytes(borsh::object_length(&part).unwrap_or(0))?;
        return Ok((portion.reply(&part), None));
    }
    let keys = Visible::ALL;
    let cursor = index.answer(&request, Scope { time_ms, keys }, budget, out)?;
    Ok((reply, cursor))
}

/// Writes the reply to FT.INFO, or this shard's share of it.
pub(crate) fn write_figures(
    definition: &Definition,
    portion: Option<&Portion>,
    (figures, built): (&Figures, Option<f64>),
    out: &mut Encoder<'_>,
) {
    match portion {
        Some(portion) => out.raw(&portion.reply(&(figures, built))),
        None => search::write_info(definition, figures, built, out),
    }
}

pub(super) fn error_reply(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    Encoder::new(&mut reply, Protocol::Resp2).error(text);
    reply
}
