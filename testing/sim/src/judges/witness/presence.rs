//! The log holds no failed operation, and no operation twice.
//!
//! The replay has found every acknowledged operation at its own place. The remaining records belong
//! to operations of unknown outcome, each of which may appear once.

use std::collections::{BTreeMap, VecDeque};

use crate::history::{Outcome, Position};
use crate::judges::Violation;
use crate::judges::witness::keyspace::Call;
use crate::judges::witness::ledger::{Entry, Record};
use crate::judges::witness::operations::{Asked, Moment};
use crate::judges::witness::violation;

/// Checks the records that no answered operation claims. Written values are unique, so an operation
/// appears at most once. Increments may not outnumber the answered and unknown ones together.
///
/// Returns the numbers and positions of the unknown operations that took effect. Equal operations
/// sent to the same node are matched in request order.
pub(super) fn unwitnessed(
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
    let mut found = Vec::new();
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
        let Some(op) = unknown.get_mut(&key).and_then(VecDeque::pop_front) else {
            return Err(wrong(asked, record, *moment, &key.1));
        };
        if *takes_effect {
            let (index, order) = (moment.index, moment.order);
            found.push((op, Position { index, order }));
        }
    }
    Ok(found)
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
