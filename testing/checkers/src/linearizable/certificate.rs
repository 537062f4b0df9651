//! The order that the servers' positions propose, checked in one walk.
//!
//! A history may say where in the log an operation was executed ([`Position`]). The checker does
//! not trust this: the order counts only if it respects real time and the model gives every reply
//! by it. Then the history is linearizable, whoever proposed the order. If the order fails, nothing
//! is proven, and the search decides.

use std::collections::BTreeMap;

use crate::history::{Position, Reply};
use crate::linearizable::problem::{Event, Item, Problem};
use crate::model::{Contents, Expect};

/// Checks the proposed order. An operation of unknown outcome without a position takes no effect.
///
/// # Errors
/// The first operation that the order does not explain.
pub(crate) fn verify(problem: &Problem, program_order: bool) -> Result<(), usize> {
    let mut order: Vec<(Position, bool, usize)> = Vec::new();
    for (place, item) in problem.items.iter().enumerate() {
        match item.hint {
            Some(position) => order.push((position, !item.is_read(), place)),
            None if item.known => return Err(place),
            None => {}
        }
    }
    // A read that names a record ran before it. Operations at one place come in the order of their calls.
    order.sort_unstable();
    let order: Vec<usize> = order.into_iter().map(|(.., place)| place).collect();
    in_time(problem, &order, program_order)?;
    within_fences(problem, &order)?;
    let mut keys = vec![vec![Contents::default()]; problem.slots];
    for place in order {
        let item = &problem.items[place];
        if !execute(item, &mut keys) {
            return Err(place);
        }
    }
    Ok(())
}

/// Checks that no operation comes behind one that was called after its return, or that its process asked later.
fn in_time(problem: &Problem, order: &[usize], program_order: bool) -> Result<(), usize> {
    let mut calls = vec![0; problem.items.len()];
    let mut returns = vec![usize::MAX; problem.items.len()];
    for (time, event) in problem.events.iter().enumerate() {
        match *event {
            Event::Call(item) => calls[item] = time,
            Event::Return(item) => returns[item] = time,
        }
    }
    let mut latest_call = 0;
    let mut latest: BTreeMap<u32, usize> = BTreeMap::new();
    for &place in order {
        latest_call = latest_call.max(calls[place]);
        if returns[place] < latest_call {
            return Err(place);
        }
        let item = &problem.items[place];
        if program_order && item.known && latest.insert(item.process, place) > Some(place) {
            return Err(place);
        }
    }
    Ok(())
}

/// Checks that no operation comes behind a write that was called after its `UNCERTAIN`.
fn within_fences(problem: &Problem, order: &[usize]) -> Result<(), usize> {
    let mut latest = vec![None; problem.slots];
    for &place in order {
        let item = &problem.items[place];
        for slot in item.written_slots() {
            let latest = &mut latest[slot as usize];
            if item.fence.is_some() && *latest >= item.fence {
                return Err(place);
            } else if item.is_answered() {
                *latest = Some(item.op).max(*latest);
            }
        }
    }
    Ok(())
}

/// Executes an operation. `keys` lists everything that each key may hold: a key with an expiry may be gone. Returns false
/// if the replies fit none of it.
fn execute(item: &Item, keys: &mut [Vec<Contents>]) -> bool {
    let slots = item.slots();
    let is_sure =
        |slot: &u32| matches!(&keys[*slot as usize][..], [contents] if !contents.may_expire);
    if slots.iter().all(is_sure) {
        // The usual case: no key has an expiry, and nothing is copied.
        let mut world: Vec<Contents> = Vec::with_capacity(slots.len());
        world.extend(
            slots
                .iter()
                .map(|&slot| std::mem::take(&mut keys[slot as usize][0])),
        );
        let fits = fits(item, &slots, &mut world);
        for (&slot, contents) in slots.iter().zip(world) {
            keys[slot as usize][0] = contents;
        }
        return fits;
    }
    let mut worlds: Vec<Vec<Contents>> = vec![Vec::new()];
    for &slot in &slots {
        let mut choices = keys[slot as usize].clone();
        if choices.iter().any(|it| it.may_expire) && !choices.contains(&Contents::default()) {
            choices.push(Contents::default());
        }
        worlds = worlds
            .iter()
            .flat_map(|world| {
                choices
                    .iter()
                    .map(move |choice| [&world[..], std::slice::from_ref(choice)].concat())
            })
            .collect();
    }
    worlds.retain_mut(|world| fits(item, &slots, world));
    worlds.sort_unstable();
    worlds.dedup();
    let Some(first) = worlds.first() else {
        return false;
    };
    let mut found: Vec<Vec<Contents>> = first.iter().map(|it| vec![it.clone()]).collect();
    for world in &worlds {
        for (found, contents) in found.iter_mut().zip(world) {
            if !found.contains(contents) {
                found.push(contents.clone());
            }
        }
    }
    // If what one key holds depends on another key, only the first choice is followed.
    if found.iter().map(Vec::len).product::<usize>() != worlds.len() {
        found = first.iter().map(|it| vec![it.clone()]).collect();
    }
    for (slot, found) in slots.into_iter().zip(found) {
        keys[slot as usize] = found;
    }
    true
}

/// Executes the steps of an item on what its keys hold. Returns false if a reply differs.
fn fits(item: &Item, slots: &[u32], world: &mut [Contents]) -> bool {
    let mut sum = 0;
    item.steps.iter().all(|step| {
        let Ok(place) = slots.binary_search(&step.key) else {
            return false;
        };
        let reply = step.apply(&mut world[place]);
        let number = match reply {
            Reply::Integer(number) => number,
            _ => 0,
        };
        match &step.expect {
            Expect::Any => true,
            Expect::Reply(expected) => *expected == reply,
            Expect::Part => {
                sum += number;
                true
            }
            Expect::Total(total) => std::mem::take(&mut sum) + number == *total,
        }
    })
}
