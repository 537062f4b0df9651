//! A subscriber hears the messages of each shard once, in their order, and without a silent hole.
//!
//! Clients publish each message once, on one channel. A node may disconnect a subscriber. As long as it
//! does not, each message that is published after the subscription must arrive.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{History, Outcome};
use crate::judges::Violation;
use crate::judges::deliveries::PROPERTY;
use crate::judges::evidence::describe;
use crate::judges::shards::{broken, group_of, named, success};

/// Checks all that subscribers have heard.
///
/// # Errors
/// If a connection has heard a message twice, too late or although it was refused, or has missed one
/// before another of the same shard.
pub fn check(history: &History) -> Result<(), Violation> {
    let published = named(history, "PUBLISH").map(|(op, it)| (&it.commands[0][2], op));
    let published: BTreeMap<&Vec<u8>, usize> = published.collect();
    // The operations that each connection has heard of each group.
    let mut heard: BTreeMap<(u32, usize), Vec<usize>> = BTreeMap::new();
    for delivery in &history.deliveries {
        let &op = published.get(&delivery.message).ok_or_else(|| Violation {
            property: PROPERTY,
            detail: format!("nobody has published {}", delivery.message.escape_ascii()),
        })?;
        let group = group_of(&history.operations[op]);
        heard.entry((delivery.process, group)).or_default().push(op);
    }
    let precedes = |one: usize, other: usize| {
        let answered = success(&history.operations[one]);
        answered.is_some_and(|(_, at_us)| at_us < history.operations[other].invoked_us)
    };
    for ((process, group), ops) in heard {
        let fail = |what: &str, op: usize| {
            Err(broken(
                PROPERTY,
                &format!("process {process} {what}"),
                history,
                op,
            ))
        };
        for (place, &op) in ops.iter().enumerate() {
            if matches!(history.operations[op].outcome, Outcome::Failed(_)) {
                return fail("has heard a refused message", op);
            }
            if ops[..place].iter().any(|&it| it == op || precedes(op, it)) {
                return fail("has heard a message twice or too late", op);
            }
        }
        let (since_us, last) = (subscribed_us(history, process), ops[ops.len() - 1]);
        for &op in published.values() {
            let is_owed = since_us.is_some_and(|at_us| at_us < history.operations[op].invoked_us);
            let is_between = (is_owed || precedes(ops[0], op)) && precedes(op, last);
            if is_between && group_of(&history.operations[op]) == group && !ops.contains(&op) {
                return fail("has missed a message", op);
            }
        }
    }
    Ok(())
}

/// Describes a message that was published after a connection's subscription, and that it has not heard yet.
pub fn missing(history: &History, process: u32) -> Option<String> {
    let since_us = subscribed_us(history, process)?;
    let heard = history.deliveries.iter().filter(|it| it.process == process);
    let heard: BTreeSet<&Vec<u8>> = heard.map(|it| &it.message).collect();
    let (op, _) = named(history, "PUBLISH").find(|(_, it)| {
        it.invoked_us > since_us && success(it).is_some() && !heard.contains(&it.commands[0][2])
    })?;
    Some(format!(
        "process {process} has not heard {}",
        describe(history, op)
    ))
}

fn subscribed_us(history: &History, process: u32) -> Option<u64> {
    let (_, subscription) = named(history, "SUBSCRIBE").find(|(_, it)| it.process == process)?;
    Some(success(subscription)?.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Delivery;
    use crate::judges::samples::history;

    fn passes(messages: &[u8]) -> bool {
        let mut history = history(&[
            "1 1 2 PUBLISH p a => 0",
            "1 3 4 PUBLISH p b => 0",
            "1 5 6 PUBLISH p c => 0",
        ]);
        history.operations.iter_mut().for_each(|it| it.node = 1);
        let delivery = |message: &u8| Delivery {
            time_us: 9,
            process: 2,
            node: 4,
            session: 1,
            channel: b"p".to_vec(),
            message: vec![*message],
        };
        history.deliveries = messages.iter().map(delivery).collect();
        check(&history).is_ok()
    }

    #[test]
    fn a_connection_hears_an_unbroken_piece() {
        assert!(passes(b"abc") && passes(b"bc") && passes(b"a"));
        assert!(!passes(b"ac") && !passes(b"abb") && !passes(b"ba") && !passes(b"x"));
    }
}
