//! Bounds the size of a store's longest element, so that its node can keep room for its copies.
//!
//! An element of a collection is one allocation. A load, a move of its slot, a pop and other commands copy it for a moment,
//! however full the node has become since the element arrived.
//!
//! The bound rises when a long element is allocated, and falls when a snapshot has seen all elements. It is not
//! replicated, so no write may read it.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Any reserve holds a copy of a shorter element.
const LONG_BYTES_MIN: usize = 4 << 20;

thread_local! {
    /// The longest element that this thread has allocated since its store last asked.
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Notes the allocation of an element.
#[inline]
pub(crate) fn note(bytes: usize) {
    if bytes >= LONG_BYTES_MIN {
        ALLOCATED_BYTES.set(ALLOCATED_BYTES.get().max(bytes));
    }
}

/// The bound of one store.
#[derive(Debug, Default)]
pub(crate) struct LongestElement {
    /// The bound for the data of the last frozen view.
    frozen: RefCell<FrozenLongest>,
    /// The bound for the elements that have arrived since.
    later_bytes: Cell<usize>,
}

/// The bound of a frozen view, which it shares with its store.
#[derive(Clone, Debug, Default)]
pub(crate) struct FrozenLongest(Arc<AtomicUsize>);

impl LongestElement {
    /// Counts an element that another thread may have allocated.
    pub(crate) fn include(&self, bytes: usize) {
        self.later_bytes.update(|it| it.max(bytes));
    }

    /// Returns the bound, or 0 if no element is long. Call it on the thread that applies the writes.
    pub(crate) fn bytes(&self) -> usize {
        self.include(ALLOCATED_BYTES.take());
        let bytes = (self.later_bytes.get()).max(self.frozen.borrow().0.load(Relaxed));
        if bytes < LONG_BYTES_MIN { 0 } else { bytes }
    }

    /// Hands the present bound to a new view.
    pub(crate) fn freeze(&self) -> FrozenLongest {
        let frozen = FrozenLongest(Arc::new(self.bytes().into()));
        self.later_bytes.set(0);
        self.frozen.replace(frozen.clone());
        frozen
    }
}

impl FrozenLongest {
    /// Replaces the bound, after all elements of the view have been seen.
    pub(crate) fn settle(&self, bytes: usize) {
        self.0.store(bytes, Relaxed);
    }
}
