//! No element of a queue is delivered twice. This judge needs only the history.
//!
//! An element that is set aside for a waiting client may go back, so a queue is not a linearizable list. The witness judge has the
//! log, and checks every reply of a queue, the order of its consumers and their time-outs.

use std::collections::BTreeMap;

use crate::Violation;
use crate::evidence::describe;
use crate::history::{History, Outcome};
use crate::model::blocking::Blocking;
use crate::model::typed::flatten;

/// The name of the property.
pub const PROPERTY: &str = "nothing twice";

/// Checks that blocking pops deliver no element more often than other commands have named it.
///
/// # Errors
/// The first delivery that is one too many.
pub fn check(history: &History) -> Result<(), Violation> {
    let mut deliveries: BTreeMap<Vec<u8>, Vec<usize>> = BTreeMap::new();
    let mut others = Vec::new();
    for (op, operation) in history.operations.iter().enumerate() {
        let replies = match &operation.outcome {
            Outcome::Failed(_) => continue,
            Outcome::Done(replies) => &replies[..],
            Outcome::Open | Outcome::Unknown(_) => &[],
        };
        for (place, command) in operation.commands.iter().enumerate() {
            let Some((name, args)) = command.split_first() else {
                continue;
            };
            let name = String::from_utf8_lossy(name).to_ascii_uppercase();
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let Some(blocking) = Blocking::new(&name, &args) else {
                others.extend(args);
                continue;
            };
            if let Some((_, push)) = replies
                .get(place)
                .and_then(|reply| blocking.undo(&flatten(reply)))
            {
                let width = if push.name == "ZADD" { 2 } else { 1 };
                for element in push.args.into_iter().rev().step_by(width) {
                    deliveries.entry(element).or_default().push(op);
                }
            }
        }
    }
    for element in others {
        if let Some(ops) = deliveries.get_mut(element) {
            ops.pop();
        }
    }
    match deliveries.iter().find(|(_, ops)| !ops.is_empty()) {
        None => Ok(()),
        Some((element, ops)) => Err(Violation {
            property: PROPERTY,
            detail: format!(
                "{} was delivered more often than it was pushed: {}",
                element.escape_ascii(),
                describe(history, ops[0])
            ),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::history;

    #[test]
    fn each_delivery_needs_a_push_that_did_not_fail() {
        let passes = |second_push| {
            let lines = [
                "1 1 2 RPUSH q a => 1",
                "2 3 4 BLPOP q 0 => [q a]",
                second_push,
                "3 7 8 BRPOP q 0 => [q a]",
            ];
            check(&history(&lines)).is_ok()
        };
        assert!(passes("1 5 6 RPUSH q a => info"));
        assert!(!passes("1 5 6 RPUSH q a => fail"));
        assert!(!passes("1 5 6 RPUSH q b => 1"));
    }
}
