//! Clones of values that a move holds at its source.
//!
//! A clone may be the last owner of a gigabyte, and a move can end anywhere. So a dropped clone goes to a bin,
//! which the store empties in steps.
//!
//! Writes copy what they share with a clone. Most clones only serve to send less later, so the bin owns those, and
//! drops them if the node's memory runs short.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::data::{Garbage, Value};
use crate::store::Store;

#[derive(Clone, Debug, Default)]
pub(super) struct Bin(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    garbage: Garbage,
    /// The value of each [`Kept`], by its number.
    kept: BTreeMap<u64, Value>,
    kept_count: u64,
}

impl Bin {
    pub(super) fn hold(&self, value: Value) -> Held {
        let bin = self.clone();
        Held { value, bin }
    }

    pub(super) fn keep(&self, value: Value) -> Kept {
        let mut contents = self.contents();
        contents.kept_count += 1;
        let (number, bin) = (contents.kept_count, self.clone());
        contents.kept.insert(number, value);
        Kept { number, bin }
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A clone that the store may drop.
#[derive(Debug)]
pub(super) struct Kept {
    number: u64,
    bin: Bin,
}

impl Kept {
    pub(super) fn get(&self) -> Option<Held> {
        let value = self.bin.contents().kept.get(&self.number).cloned();
        value.map(|it| self.bin.hold(it))
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        let mut contents = self.bin.contents();
        if let Some(value) = contents.kept.remove(&self.number) {
            contents.garbage.append(value.into_garbage());
        }
    }
}

/// A clone that stays until its owner drops it.
#[derive(Debug)]
pub(super) struct Held {
    value: Value,
    bin: Bin,
}

impl Deref for Held {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.value
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let garbage = std::mem::replace(&mut self.value, Value::EMPTY).into_garbage();
        self.bin.contents().garbage.append(garbage);
    }
}

impl Store {
    /// Queues the clones that moves have dropped, to be freed with the other garbage.
    #[inline]
    pub(in crate::store) fn empty_bin(&self) {
        if let Some(bin) = self.transit.bin.get() {
            (self.state).discard(std::mem::take(&mut bin.contents().garbage));
        }
    }

    /// Drops the clones that a move keeps of the values that it has sent. It then sends a changed value whole.
    pub(in crate::store) fn drop_sent_values(&self) {
        if let Some(bin) = self.transit.bin.get() {
            for value in std::mem::take(&mut bin.contents().kept).into_values() {
                self.state.discard(value.into_garbage());
            }
        }
    }

    #[inline]
    pub(in crate::store) fn has_sent_values(&self) -> bool {
        (self.transit.bin.get()).is_some_and(|bin| !bin.contents().kept.is_empty())
    }
}
