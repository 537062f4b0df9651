//! The work of search that runs on threads.

use std::rc::Rc;

use super::answer::Answering;
use super::upkeep::Upkeep;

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

/// One query, or some changes of one index. Call [`SearchJob::run`] on any thread, and give the job back to its node.
#[derive(Debug)]
pub struct SearchJob(pub(super) Work);

#[derive(Debug)]
pub(super) enum Work {
    Query(Box<Answering>),
    Upkeep(Box<Upkeep>),
}

/// Jobs of one kind should not wait for the threads of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SearchJobKind {
    /// It runs until its answer or its timeout.
    Query,
    /// It takes a few milliseconds, and queries may wait for it.
    Changes,
    /// It takes a few milliseconds of a long build, which may have a low priority.
    Build,
}

impl SearchJob {
    pub fn kind(&self) -> SearchJobKind {
        match &self.0 {
            Work::Query(_) => SearchJobKind::Query,
            Work::Upkeep(it) if it.is_building() => SearchJobKind::Build,
            Work::Upkeep(_) => SearchJobKind::Changes,
        }
    }

    /// Runs the job without a clock, so no query times out.
    pub fn run(&mut self) {
        self.run_timed(|| 0);
    }

    /// Runs the job. `elapsed_ms` returns the time since this call.
    ///
    /// A query calls it several times a millisecond, so it can also make a long query wait for its turn.
    pub fn run_timed(&mut self, elapsed_ms: impl Fn() -> u64 + 'static) {
        match &mut self.0 {
            Work::Query(answering) => answering.run(Rc::new(elapsed_ms)),
            Work::Upkeep(upkeep) => upkeep.run(),
        }
    }
}
