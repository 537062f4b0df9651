//! The log holds no failed operation, and no operation twice.
//!
//! The replay has found every acknowledged operation at its own place. The remaining records belong
//! to operations of unknown outcome, each of which may appear once. One that got `UNCERTAIN` must
//! stand before all writes that were asked after that reply.

use std::collections::{BTreeMap, VecDeque};

use crate::history::{History, HistoryEvent, Outcome, Position};
use crate::judges::Violation;
use crate::judges::witness::keyspace::Call;
use crate::judges::witness::ledger::{Entry, Record};
use crate::judges::witness::operations::{Asked, Moment};
use crate::judges::witness::violation;

/// Checks the records that no answered operation claims. Written values are unique, so an operation
/// appears at most once. Increments may not outnumber the answered and unknown ones together.
///
/// Returns the numbers and positions of the unknown operations that took effect. Equal operations
/// sent to the same node are matched by their [`Window`]s, and then in request order.
pub(super) fn unwitnessed(
    history: &History,
    asked: &[Asked<'_>],
    entries: &[Entry<'_>],
    unwitnessed: &BTreeMap<Moment, bool>,
) -> Result<Vec<(usize, Position)>, Violation> {
    // By node and signature, the operations that may or may not have been executed.
    let mut unknown: BTreeMap<(u64, Vec<u8>), VecDeque<usize>> = BTreeMap::new();
    for this in asked.iter().filter(|asked| asked.is_write) {
        let is_unknown = matches!(this.operation.outcome, Outcome::Open | Outcome::Unknown(_));
        if is_unknown && this.moment.is_none() {
            let key = (this.operation.node, signature(this));
            unknown.entry(key).or_default().push_back(this.op);
        }
    }
    let (mut found, windows) = (Vec::new(), windows(history, asked));
    for (moment, takes_effect) in unwitnessed {
        let entry = &entries[moment.index as usize - 1];
        let record = &entry.records[moment.order as usize];
        let is_no_operation = |call: &Call<'_>| {
            call.is_of_scripts() || call.is_of_followers() || call.is_of_searchers()
        };
        if record.calls.iter().all(is_no_operation) {
            continue;
        }
        let mut signature = Vec::new();
        record
            .calls
            .iter()
            .for_each(|call| call.sign(&mut signature));
        let key = (entry.gateway.map_or(0, |gateway| gateway.0), signature);
        let take = |ops: &mut VecDeque<usize>| {
            let best = (0..ops.len()).min_by_key(|it| windows[ops[*it]].rank(*moment))?;
            ops.remove(best)
        };
        let Some(op) = unknown.get_mut(&key).and_then(take) else {
            return Err(wrong(asked, record, *moment, &key.1));
        };
        if let Some((_, later)) = windows[op].end.filter(|it| it.0 < *moment) {
            let detail = format!(
                "{} got UNCERTAIN, and is {moment}; but {} was asked after that reply",
                asked[op], asked[later]
            );
            return Err(violation("no late write", detail));
        }
        if *takes_effect {
            let (index, order) = (moment.index, moment.order);
            found.push((op, Position { index, order }));
        }
    }
    Ok(found)
}

/// The part of the log in which an operation of unknown outcome may stand.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    /// The latest moment of the operations that were answered before it was asked.
    start: Option<Moment>,
    /// The earliest write that was asked after its `UNCERTAIN`, and the number of that write.
    end: Option<(Moment, usize)>,
}

impl Window {
    /// Orders the candidates for a record. Of the windows that contain it, the one that ends first
    /// is the best, because it leaves the most choice to later records.
    fn rank(&self, moment: Moment) -> (bool, bool, bool, Option<Moment>) {
        let end = self.end.map(|it| it.0);
        let has_ended = end.is_some_and(|it| it < moment);
        (self.start > Some(moment), has_ended, end.is_none(), end)
    }
}

/// Returns the window of each operation.
fn windows(history: &History, asked: &[Asked<'_>]) -> Vec<Window> {
    // By number, the earliest write of that operation and all later ones.
    let mut earliest = vec![None; asked.len() + 1];
    for this in asked.iter().rev() {
        let own = this.moment.filter(|it| it.is_write).map(|it| (it, this.op));
        earliest[this.op] = own.into_iter().chain(earliest[this.op + 1]).min();
    }
    let window = |fence: Option<usize>| Window {
        start: None,
        end: fence.and_then(|it| earliest[it]),
    };
    let mut windows = Vec::from_iter(history.fences().into_iter().map(window));
    let mut latest = None;
    for event in &history.events {
        match *event {
            HistoryEvent::Invoked(op) => windows[op].start = latest,
            HistoryEvent::Completed(op) => latest = latest.max(asked[op].moment),
        }
    }
    windows
}

fn signature(asked: &Asked<'_>) -> Vec<u8> {
    let mut signature = Vec::new();
    asked.writes().for_each(|call| call.sign(&mut signature));
    signature
}

/// Describes a surplus record, and looks for the operation that caused it.
fn wrong(asked: &[Asked<'_>], record: &Record<'_>, moment: Moment, sought: &[u8]) -> Violation {
    let calls: Vec<String> = record.calls.iter().map(ToString::to_string).collect();
    let calls = calls.join("; ");
    let (mut executed, mut unknown, mut failed) = (0, 0, 0);
    let (mut example, mut failed_example) = (None, None);
    for this in asked.iter().filter(|asked| asked.is_write) {
        if signature(this) != sought {
            continue;
        }
        example = Some(this);
        match (&this.operation.outcome, this.moment) {
            (Outcome::Done(_), _) | (_, Some(_)) => executed += 1,
            (Outcome::Open | Outcome::Unknown(_), None) => unknown += 1,
            (Outcome::Failed(_), None) => {
                failed += 1;
                failed_example = Some(this);
            }
        }
    }
    let (property, example) = match (failed_example, example) {
        (Some(failed), _) => ("failure is absent", failed),
        (None, Some(example)) => ("exactly once", example),
        (None, None) => {
            return violation(
                "nothing from nowhere",
                format!("nobody asked {calls}, which is {moment}"),
            );
        }
    };
    violation(
        property,
        format!(
            "{moment} is {calls}: one more than there may be. It was answered {executed} times, has \
             an unknown outcome {unknown} times and failed {failed} times, as {example}"
        ),
    )
}
