//! A lost shard takes no later write with it, and its replacement brings no older value back.
//!
//! The history's judge leaves out the keys of a lost shard. This one follows each of their counters from its first
//! write after the loss. Until then, a borrower may serve the lost value, and return the key without it.

use std::collections::BTreeMap;

use crate::history::{History, Operation, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::evidence::describe;
use crate::judges::shards::broken;

/// Checks the operations that began after a shard was lost.
///
/// # Errors
/// If one finds less in a counter than another has left there before.
pub fn check(history: &History, lost_us: u64) -> Result<(), Violation> {
    let mut earlier: BTreeMap<&[u8], Vec<(usize, i64)>> = BTreeMap::new();
    let operations = history.operations.iter().enumerate();
    for (op, operation) in operations.filter(|(_, it)| it.invoked_us > lost_us) {
        for (key, found, left) in counts(operation) {
            let earlier = earlier.entry(key).or_default();
            let precedes =
                |it: usize| history.operations[it].completed_us < Some(operation.invoked_us);
            if let Some((other, _)) = earlier.iter().find(|it| it.1 > found && precedes(it.0)) {
                let what = format!(
                    "{} has gone back since {}",
                    key.escape_ascii(),
                    describe(history, *other)
                );
                return Err(broken("replacement", &what, history, op));
            }
            if left != found || !earlier.is_empty() {
                earlier.push((op, left));
            }
        }
    }
    Ok(())
}

/// Returns each counter of an answered operation, with its values before and after.
fn counts(operation: &Operation) -> Vec<(&[u8], i64, i64)> {
    let mut counts = Vec::new();
    let replies = match &operation.outcome {
        Outcome::Done(replies) if replies.len() == operation.commands.len() => replies,
        _ => return counts,
    };
    for (command, reply) in operation.commands.iter().zip(replies) {
        let values = match reply {
            Reply::List(values) => &values[..],
            value => std::slice::from_ref(value),
        };
        for (key, value) in command[1..]
            .iter()
            .zip(values)
            .filter(|it| it.0.ends_with(b"}n"))
        {
            let read = value.text().and_then(resp::parse_i64).unwrap_or(0);
            counts.push(match value {
                Reply::Integer(count) => (&key[..], count - 1, *count),
                _ => (&key[..], read, read),
            });
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::samples::history;

    #[test]
    fn a_counter_goes_back_only_with_the_loss() {
        let passes = |last: &str, lost_us| {
            let last = format!("2 30 40 INCR }}n => {last}");
            check(&history(&["1 10 20 INCR }n => 5", &last]), lost_us).is_ok()
        };
        assert!(passes("6", 0) && passes("1", 15));
        assert!(!passes("5", 0));
    }

    #[test]
    fn a_value_that_was_only_read_since_the_loss_may_be_lost() {
        let reads = ["1 30 40 GET }n => $5", "2 50 60 GET }n => $4"];
        assert!(check(&history(&reads), 0).is_ok());
        let written = [&["1 10 20 INCR }n => 1"], &reads[..]].concat();
        assert!(check(&history(&written), 0).is_err());
    }
}
