//! Answers one query on a thread: from a view of its index, or from the shares of all shards.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use resp::{Encoder, Protocol};
use search::{Budget, Cursor, Definition, Error, Figures, Request, Scope, Visible};

use super::job::QueryTicket;
use super::join::Join;
use super::share::Portion;
use super::tally::Charge;
use super::upkeep::Moment;
use crate::system::scripts::guard;

pub(super) const BROKEN: &str =
    "ERR the search engine has failed, nothing was read; see the node's log, and report this";

/// A request that reads an index.
#[derive(Debug)]
pub(crate) struct Query {
    /// The whole request, or nothing for FT.INFO.
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) database: u8,
    pub(crate) protocol: Protocol,
    pub(crate) budget: Budget,
    /// The limit of its running time unless it has a TIMEOUT. 0 is no limit.
    pub(crate) timeout_ms: u64,
    pub(crate) seed: u64,
    /// Set if a relay wants this shard's share, and not the whole reply.
    pub(crate) portion: Option<Box<Portion>>,
    pub(crate) _charge: Charge,
}

/// The memory that a query may take from the node's account.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) bytes: u64,
    pub(super) is_large: bool,
}

/// A query that waits for nothing but a grant and a thread.
#[derive(Debug)]
pub(super) struct Answering {
    pub(super) ticket: QueryTicket,
    pub(super) query: Query,
    /// The definition at the query's place in the log. After FT.ALTER, its view may have an older one.
    pub(super) definition: Arc<Definition>,
    /// The thread frees it, because a view can be the last holder of a whole index.
    input: Option<Input>,
    /// Set while the job runs.
    pub(super) grant: Option<Grant>,
    /// The reactor sets it when nobody waits for the answer any more.
    pub(super) is_abandoned: Arc<AtomicBool>,
    /// It is `None` after a run if the query needs the large grant.
    pub(super) answer: Option<Answer>,
}

#[derive(Debug)]
pub(super) enum Input {
    /// An index at the query's place, and the log's time there.
    View(Arc<Moment>, u64),
    Shares(Join),
}

/// The result of a query.
#[derive(Debug)]
pub(super) enum Answer {
    Reply(Vec<u8>),
    Cursor(Cursor),
}

/// A reply, or the rows of a cursor.
pub(super) type Outcome = Result<(Vec<u8>, Option<Cursor>), Error>;

/// Stops the work of a query at its timeout, or when it is abandoned.
#[derive(Clone)]
pub(super) struct Limits {
    elapsed_ms: Rc<dyn Fn() -> u64>,
    is_abandoned: Arc<AtomicBool>,
    default_ms: u64,
}

impl Answering {
    pub(super) fn new(
        (ticket, query): (QueryTicket, Query),
        definition: Arc<Definition>,
        input: Input,
    ) -> Box<Answering> {
        Box::new(Answering {
            ticket,
            query,
            definition,
            input: Some(input),
            grant: None,
            is_abandoned: Arc::default(),
            answer: None,
        })
    }

    /// Runs the query within its own limits and its grant. Without a grant, it only frees its input.
    pub(super) fn run(&mut self, elapsed_ms: Rc<dyn Fn() -> u64>) {
        let (Some(mut input), Some(grant)) = (self.input.take(), self.grant) else {
            return;
        };
        let (query, definition) = (&self.query, &self.definition);
        let limits = Limits {
            elapsed_ms,
            is_abandoned: Arc::clone(&self.is_abandoned),
            default_ms: query.timeout_ms,
        };
        let is_cramped = grant.bytes < query.budget.bytes_left();
        let bytes_max = grant.bytes.min(query.budget.bytes_left());
        let budget = &mut Budget::new(query.budget.steps_left(), bytes_max);
        let ran = guard::catch(|| match &mut input {
            Input::View(moment, time_ms) => {
                read(moment, *time_ms, (query, definition), &limits, budget)
            }
            Input::Shares(join) => join.run((query, definition), !grant.is_large, &limits, budget),
        });
        self.answer = Some(match ran {
            Ok(Ok((_, Some(cursor)))) => Answer::Cursor(cursor),
            Ok(Ok((reply, None))) => Answer::Reply(reply),
            Ok(Err(Error::Bytes(_))) if is_cramped && !grant.is_large => {
                self.input = Some(input);
                return;
            }
            Ok(Err(Error::Bytes(_))) if is_cramped => Answer::Reply(error_reply(&format!(
                "OOM the search needed more than the {} MiB that this node can spare (maxmemory-clients, or the free \
                 memory), nothing was read; ask for less, or delete cursors",
                grant.bytes >> 20
            ))),
            Ok(Err(error)) => Answer::Reply(error_reply(&error.to_string())),
            Err(_) => Answer::Reply(error_reply(BROKEN)),
        });
    }

    /// Returns true after a run that has needed more than a small grant.
    pub(super) fn has_outgrown(&self) -> bool {
        self.input.is_some()
    }
}

impl Limits {
    /// Parses a query, and calls `work` with its request.
    pub(super) fn with_request(
        &self,
        (query, definition): (&Query, &Definition),
        budget: &mut Budget,
        work: impl FnOnce(&Request, &mut Budget) -> Outcome,
    ) -> Outcome {
        let args = Vec::from_iter(query.args.iter().map(Vec::as_slice));
        let parse = || Request::parse_with_timeout(definition, &args, budget);
        let (request, timeout_ms) = self.watch(0, parse)?;
        self.watch(timeout_ms.unwrap_or(self.default_ms), || {
            work(&request, budget)
        })
    }

    fn watch<R>(&self, timeout_ms: u64, work: impl FnOnce() -> R) -> R {
        let limits = self.clone();
        let check = move || match (limits.elapsed_ms)() {
            _ if limits.is_abandoned.load(Ordering::Relaxed) => Err(Error::Abandoned),
            elapsed_ms if timeout_ms > 0 && elapsed_ms > timeout_ms => {
                Err(Error::Timeout(timeout_ms))
            }
            _ => Ok(()),
        };
        search::watch(check, work)
    }
}

fn read(
    moment: &Moment,
    time_ms: u64,
    (query, definition): (&Query, &Arc<Definition>),
    limits: &Limits,
    budget: &mut Budget,
) -> Outcome {
    let mut reply = Vec::new();
    if query.args.is_empty() {
        let out = &mut Encoder::new(&mut reply, query.protocol);
        write_figures(
            definition,
            query.portion.as_deref(),
            (&moment.figures, None),
            out,
        );
        return Ok((reply, None));
    }
    let is_altered = !Arc::ptr_eq(definition, moment.view.definition());
    let extended = is_altered.then(|| moment.view.extended(Arc::clone(definition)));
    let view = extended.as_ref().unwrap_or(&moment.view);
    limits.with_request((query, definition), budget, |request, budget| {
        let Some(portion) = &query.portion else {
            let out = &mut Encoder::new(&mut reply, query.protocol);
            let keys = Visible::ALL;
            let cursor = view.answer(request, Scope { time_ms, keys }, budget, out)?;
            return Ok((reply, cursor));
        };
        let part = portion.with_keys(|keys| view.run(request, Scope { time_ms, keys }, budget))?;
        budget.charge_bytes(borsh::object_length(&part).unwrap_or(0))?;
        Ok((portion.reply(&part), None))
    })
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
