//! Clones of values that a move holds at its source.
//!
//! A clone may be the last owner of a gigabyte, and a move can end anywhere. So a dropped clone goes to a bin,
//! which the store empties in steps.

use std::ops::Deref;
use std::sync::{Arc, Mutex};

use crate::data::{Garbage, Value};
use crate::store::Store;

#[derive(Clone, Debug, Default)]
pub(super) struct Bin(Arc<Mutex<Garbage>>);

impl Bin {
    pub(super) fn hold(&self, value: Value) -> Held {
        let bin = self.clone();
        Held { value, bin }
    }
}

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
        if let Ok(mut bin) = self.bin.0.lock() {
            bin.append(garbage);
        }
    }
}

impl Store {
    /// Queues the clones that moves have dropped, to be freed with the other garbage.
    #[inline]
    pub(in crate::store) fn empty_bin(&self) {
        if let Some(bin) = self.transit.bin.get()
            && let Ok(mut garbage) = bin.0.lock()
        {
            self.state.discard(std::mem::take(&mut *garbage));
        }
    }
}
