//! No element of a queue vanishes or doubles, however its slot moves or its key is lent.
//!
//! Clients push each element once. They take those of the keys `…q` and `…p` with `BLPOP`, and move those of
//! `…j` to `…k` with `BLMOVE`. At the end they read all these lists. Each element must then be in exactly one
//! place. The exception is the manual's: a `BLPOP` whose node fails may lose its element. A lost shard may lose
//! or repeat the elements that were pushed before its loss.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{History, Outcome};
use crate::judges::Violation;
use crate::judges::shards::{broken, named, spans_loss, success};

const PROPERTY: &str = "queues";

/// Returns true for the keys of blocking commands.
pub(super) fn is_queue(key: &[u8]) -> bool {
    matches!(key.last(), Some(b'q' | b'p' | b'j' | b'k'))
}

/// Checks a history that ends with an `LRANGE` of each queue.
///
/// `unread` are the elements that nodes sent to clients that had left. `sheltered` are the pops of such
/// clients whose nodes have not failed: they lose nothing, although their outcome is unknown.
///
/// # Errors
/// If an element is in two places or in none, or if nobody has pushed it.
pub fn check(
    history: &History,
    unread: &[Vec<u8>],
    sheltered: &BTreeSet<usize>,
    lost_us: Option<u64>,
) -> Result<(), Violation> {
    let precedes_loss = |invoked_us| spans_loss(lost_us, invoked_us, u64::MAX);
    let mut found: Vec<&[u8]> = unread.iter().map(Vec::as_slice).collect();
    // The keys of each pop that may have lost an element, and the key of each lost element.
    let (mut excuses, mut lost) = (Vec::new(), Vec::new());
    for (op, operation) in named(history, "BLPOP") {
        found.extend(success(operation).and_then(|(reply, _)| reply.texts().nth(1)));
        let is_sheltered = sheltered.contains(&op) && !precedes_loss(operation.invoked_us);
        if matches!(operation.outcome, Outcome::Unknown(_)) && !is_sheltered {
            excuses.push(&operation.commands[0][1..]);
        }
    }
    let reads = named(history, "LRANGE")
        .filter_map(|(_, operation)| Some((&operation.commands[0][1], success(operation)?.0)));
    let last_reads: BTreeMap<_, _> = reads.collect();
    found.extend(last_reads.into_values().flat_map(|reply| reply.texts()));
    // A client repeats a push only after MOVED, so the last one of each element counts.
    let pushes = named(history, "RPUSH").map(|push| (&push.1.commands[0][2], push));
    for (op, operation) in BTreeMap::from_iter(pushes).into_values() {
        let (key, element) = (&operation.commands[0][1][..], &operation.commands[0][2][..]);
        let before = found.len();
        found.retain(|it| *it != element);

        let what = match (before - found.len(), &operation.outcome) {
            _ if precedes_loss(operation.invoked_us) => continue,
            (2.., _) => "the element has doubled",
            (1, Outcome::Failed(_)) => "a refused push has taken effect",
            (0, Outcome::Done(_)) => {
                lost.push(key);
                if are_excused(&lost, &excuses) {
                    continue;
                }
                "the element has vanished"
            }
            _ => continue,
        };
        return Err(broken(PROPERTY, what, history, op));
    }
    found.first().map_or(Ok(()), |element| {
        Err(Violation {
            property: PROPERTY,
            detail: format!("nobody has pushed {}", element.escape_ascii()),
        })
    })
}

/// Returns true if each lost element can have a pop of its own that names its key.
fn are_excused(lost: &[&[u8]], pops: &[&[Vec<u8>]]) -> bool {
    let Some((key, rest)) = lost.split_first() else {
        return true;
    };
    let fitting = (0..pops.len()).filter(|at| pops[*at].iter().any(|it| it == key));
    let mut distinct = fitting.filter(|at| !pops[..*at].contains(&pops[*at]));
    distinct.any(|at| are_excused(rest, &[&pops[..at], &pops[at + 1..]].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::samples::history;

    fn verdict(pop: &str, rest: &str, sheltered: &[usize]) -> Result<(), String> {
        let lines = [
            "1 1 2 RPUSH q a => 1".to_owned(),
            format!("2 3 4 BLPOP q 0 => {pop}"),
            format!("3 5 6 LRANGE q 0 -1 => {rest}"),
        ];
        let history = history(&lines.each_ref().map(String::as_str));
        let checked = check(&history, &[], &sheltered.iter().copied().collect(), Some(0));
        checked.map_err(|it| it.detail.split(':').take(1).collect())
    }

    #[test]
    fn an_element_is_in_one_place_unless_a_node_has_failed() {
        assert_eq!(verdict("[q a]", "[]", &[]), Ok(()));
        assert_eq!(verdict("fail", "[a]", &[]), Ok(()));
        assert_eq!(verdict("info", "[]", &[]), Ok(()));
        let vanished = Err("the element has vanished".to_owned());
        assert_eq!(verdict("info", "[]", &[1]), vanished);
        assert_eq!(verdict("fail", "[]", &[]), vanished);
        let doubled = Err("the element has doubled".to_owned());
        assert_eq!(verdict("[q a]", "[a]", &[]), doubled);
    }

    #[test]
    fn a_pop_on_several_keys_excuses_one_element() {
        let keys = [b"q".to_vec(), b"p".to_vec()];
        let pops = [&keys[..], &keys[..1]];
        assert!(are_excused(&[b"q", b"p"], &pops));
        assert!(!are_excused(&[b"p", b"p"], &pops));
    }
}
