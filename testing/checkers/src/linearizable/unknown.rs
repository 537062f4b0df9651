//! Evidence in replies about operations whose outcome no client knows.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::Reply;
use crate::linearizable::problem::{Item, Shape};
use crate::model::{Expect, Kind, Step};

/// Marks the unknown operations that took effect for certain: somebody saw a value that only they wrote. Adds the replies
/// that follow from what was seen.
pub(crate) fn find_effective(items: &mut [Item], shapes: &[Shape]) {
    let writers = writers(items, shapes);
    let mut seen: Vec<usize> = (0..items.len()).filter(|&it| items[it].known).collect();
    for (&(slot, _), &writer) in &writers {
        // A token has a writer here only if it was seen.
        if let Shape::Appends { .. } = &shapes[slot as usize]
            && !items[writer].known
        {
            items[writer].take_effect(shapes);
            seen.push(writer);
        }
    }
    while let Some(reader) = seen.pop() {
        for slot in items[reader].slots() {
            let Some(Some(value)) = items[reader].demanded(slot, &shapes[slot as usize]) else {
                continue;
            };
            let place = (slot, value);
            let Some(&writer) = writers.get(&place) else {
                continue;
            };
            if !items[writer].known {
                items[writer].take_effect(shapes);
                items[writer].has_written(slot, &place.1);
                seen.push(writer);
            }
        }
    }
}

/// Slots and values that come once, and the unknown operations that write them.
fn writers(items: &[Item], shapes: &[Shape]) -> BTreeMap<(u32, Vec<u8>), usize> {
    let mut writers = BTreeMap::new();
    for (place, item) in items.iter().enumerate().filter(|(_, item)| !item.known) {
        for step in &item.steps {
            let shape = &shapes[step.key as usize];
            let value = match &step.kind {
                Kind::Append(token) => shape.place_of(token).map(|_| token.as_slice()),
                kind => kind
                    .written()
                    .filter(|&value| shape.comes_once(Some(value))),
            };
            if let Some(value) = value {
                writers.insert((step.key, value.to_vec()), place);
            }
        }
    }
    writers
}

/// Reduces unknown operations to what anyone can notice of them. Many become equal, and the search tries one of these.
pub(crate) fn simplify(items: &mut [Item], shapes: &[Shape]) {
    let steps = || items.iter().flat_map(|item| &item.steps);
    let seen: BTreeSet<(u32, Vec<u8>)> = steps()
        .filter_map(|step| Some((step.key, shapes[step.key as usize].demanded(step)??)))
        .collect();
    // Here a value counts even if nobody saw it as a whole.
    let inexact: BTreeSet<u32> = steps()
        .filter(|step| {
            matches!(
                step.kind,
                Kind::Strlen | Kind::Append(_) | Kind::Add(_) | Kind::Typed(_)
            )
        })
        .map(|step| step.key)
        .collect();
    // One value represents all values that no client read.
    let mut unseen = Vec::new();
    while seen.iter().any(|(_, value)| *value == unseen) {
        unseen.push(b'?');
    }
    for item in items.iter_mut().filter(|item| !item.known) {
        item.steps
            .retain(|step| step.expect != Expect::Any || !step.kind.is_read());
        for step in &mut item.steps {
            if step.expect != Expect::Any || inexact.contains(&step.key) {
                continue;
            }
            match &mut step.kind {
                Kind::Set { value, get, .. } => {
                    *get = false;
                    if !seen.contains(&(step.key, value.clone())) {
                        value.clone_from(&unseen);
                    }
                }
                Kind::SetNx(value) if !seen.contains(&(step.key, value.clone())) => {
                    value.clone_from(&unseen);
                }
                kind @ Kind::GetDel => *kind = Kind::Del,
                _ => {}
            }
        }
    }
}

impl Item {
    /// Marks an unknown operation as effective. Its process's order does not bind it, because its
    /// connection may have been lost.
    fn take_effect(&mut self, shapes: &[Shape]) {
        self.known = true;
        self.is_ordered = false;
        for step in &mut self.steps {
            if let Kind::Append(token) = &step.kind
                && let Some(start) = shapes[step.key as usize].place_of(token)
            {
                let length = (start + token.len()) as i64;
                step.expect = Expect::Reply(Reply::Integer(length));
            }
        }
    }

    /// Its write of this value took place, so its condition held.
    fn has_written(&mut self, slot: u32, value: &[u8]) {
        let is_it = |step: &&mut Step| {
            step.key == slot
                && step.expect == Expect::Any
                && step.kind.written().is_some_and(|written| written == value)
        };
        for step in self.steps.iter_mut().filter(is_it) {
            match &step.kind {
                Kind::SetNx(_) => step.expect = Expect::Reply(Reply::Integer(1)),
                Kind::Set { get: false, .. } => {
                    step.expect = Expect::Reply(Reply::Text(b"OK".to_vec()));
                }
                _ => {}
            }
        }
    }
}
