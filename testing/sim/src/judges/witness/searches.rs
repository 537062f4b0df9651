//! Each query of a searcher gets the model's answer at its place in the log.
//!
//! The log holds no reads, so the queries of a transaction come from its request. The main replay has decided which
//! records took effect.

use std::collections::BTreeMap;

use crate::clients::script;
use crate::clients::searches::database_of;
use crate::history::replies::is_out_of_memory;
use crate::history::{History, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::model::search::Documents;
use crate::judges::witness::keyspace::{Call, Kind, show};
use crate::judges::witness::ledger::{Entry, Record};
use crate::judges::witness::operations::{self, Asked, Moment};
use crate::judges::witness::{order, violation};
use crate::report::SearchCounts;

const PROPERTY: &str = "search";

/// Judges the history of the searchers. `effects` tells for each of their records if it took effect.
pub(super) fn check(
    history: &History,
    entries: &[Entry<'_>],
    effects: &BTreeMap<Moment, bool>,
) -> Result<SearchCounts, Violation> {
    let asked = operations::read(history);
    order::real_time(history, &asked)?;
    order::connection(&asked)?;
    let mut answered = Vec::new();
    for this in &asked {
        if let Outcome::Done(replies) = &this.operation.outcome {
            let detail = || format!("{this} got {} without a position", show(&replies[0]));
            let moment = this.moment.ok_or_else(|| violation(PROPERTY, detail()))?;
            answered.push((moment, this, &replies[0]));
        }
    }
    answered.sort_by_key(|it| it.0);
    let (mut replay, mut answered) = (Replay::default(), answered.into_iter().peekable());
    for (index, entry) in (1..).zip(entries) {
        replay.model.advance(entry.time_ms);
        let records = (0..).zip(entry.records.iter().map(Some));
        for (order, record) in records.chain([(Moment::AFTER_ENTRY, None)]) {
            let moment = Moment {
                index,
                order,
                is_write: true,
            };
            while let Some((_, this, reply)) = answered.next_if(|it| it.0 < moment) {
                if this.is_write {
                    return Err(violation(PROPERTY, format!("{this} has no record")));
                }
                replay.answered(this, reply)?;
            }
            let record = record.filter(|_| effects.get(&moment) == Some(&true));
            match (answered.next_if(|it| it.0 == moment), record) {
                (Some((_, this, reply)), Some(_)) => replay.answered(this, reply)?,
                (Some((_, this, _)), None) => {
                    return Err(violation(PROPERTY, format!("{this} had no effect")));
                }
                (None, Some(record)) => replay.unanswered(record),
                (None, None) => {}
            }
        }
    }
    match answered.next() {
        Some((_, this, _)) => Err(violation(PROPERTY, format!("{this}, beyond the log"))),
        None => Ok(replay.counts),
    }
}

#[derive(Default)]
struct Replay {
    model: Documents,
    counts: SearchCounts,
}

impl Replay {
    /// Runs the commands of a request, and compares their replies.
    fn answered(&mut self, this: &Asked<'_>, reply: &Reply) -> Result<(), Violation> {
        let db = database_of(this.operation.process);
        let replies = match reply {
            Reply::List(replies) if this.calls.len() > 1 => &replies[..],
            reply => std::slice::from_ref(reply),
        };
        let wrong = |call: &dyn std::fmt::Display, reply, right: &str| {
            let detail = format!("{call} was told {}, by the log it is {right}", show(reply));
            violation(PROPERTY, format!("{this}: {detail}"))
        };
        if replies.len() != this.calls.len() {
            return Err(wrong(&"EXEC", reply, "one reply for each command"));
        }
        for (call, reply) in this.calls.iter().zip(replies) {
            let error = match reply {
                Reply::Error(text) => Some(&text[..]),
                _ => None,
            };
            if call.kind == Kind::Write {
                if self.write(db, call) == error.is_some() {
                    return Err(wrong(call, reply, error.map_or("an error", |_| "no error")));
                }
            // A node may be unable to answer. Alone, such a query counts as failed.
            } else if !error.is_some_and(|it| it.starts_with("LOADING ") || is_out_of_memory(it)) {
                let checked = self.model.check(db, (call.name, &call.args), reply);
                self.counts.rows += checked.map_err(|right| wrong(call, reply, &right))? as u64;
                self.counts.queries += u64::from(error.is_none());
            }
        }
        Ok(())
    }

    fn unanswered(&mut self, record: &Record<'_>) {
        for call in record.calls.iter().filter(|it| it.is_of_searchers()) {
            self.write(call.db, call);
        }
    }

    /// Runs a write, or the commands of a script. Returns false if it must get an error.
    fn write(&mut self, db: u8, call: &Call<'_>) -> bool {
        let request = [&[call.name.as_bytes()], &call.args[..]].concat();
        let Some(script) = script::decode(&request) else {
            return self.model.write(db, call.name, &call.args);
        };
        for command in script.commands {
            (self.model).write(db, &String::from_utf8_lossy(command[0]), &command[1..]);
        }
        true
    }
}
