//! Moves data out of the allocator's sparse pages, so that those become free.
//!
//! Only addresses change. Parts that a snapshot or a copy shares stay where they are. A document that an
//! index shares moves, and counts as changed, so that the index lets go of the old one.
//!
//! A walk can stop anywhere, also within a value. Its cursor is the index of a child at each depth.
//! Writes between two steps can shift the children. The walk then misses or repeats some, which is harmless.

use std::any::Any;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use super::noted::NotedKeys;
use super::values::Value;

/// The work of checking a block, which misses the cache. Visiting a part costs one unit, or about 20 ns.
const CHECK_WORK: usize = 3;

/// The work of moving an empty block.
const MOVE_WORK: usize = 12;

/// The bytes that one unit of work copies.
const BYTES_PER_WORK: usize = 64;

/// Larger blocks stay, because copying them would be a pause.
const BLOCK_BYTES_MAX: usize = 256 << 10;

/// A document has its key and a few indexes as owners. More owners are likely to be copies.
const DOCUMENT_OWNERS_MAX: usize = 4;

/// The allocator of the process. Nothing replicated may depend on its answers.
pub trait Allocator: Debug + Sync + RefUnwindSafe {
    /// Returns the bytes of the live blocks of all threads, rounded up to their size classes.
    fn live_bytes(&self) -> u64;

    /// Returns a count that follows the allocations and frees of this thread. The store reads it after each write
    /// that may have copied shared data, so it should be cheap.
    fn thread_bytes(&self) -> i64 {
        self.live_bytes().cast_signed()
    }

    /// Returns the resident bytes minus the live bytes, after the last return of free memory.
    /// Untouched blocks can make that negative.
    fn waste_bytes(&self) -> i64;

    /// Returns true if the block that contains `part` should move to a fuller page.
    fn is_sparse(&self, part: &dyn Any) -> bool;

    /// Takes back this thread's blocks that other threads have freed. They count as used until then.
    fn collect(&self);

    /// Starts to return free memory to the system, and does not wait for that.
    fn purge(&self);
}

/// The progress of one walk over all data. See [`State::defrag`](crate::State::defrag).
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DefragPass {
    /// The indexes that lead to the next part, the outermost last.
    cursor: Vec<usize>,
    pub moved_blocks: u64,
    pub moved_bytes: u64,
    /// The blocks that were checked and stayed.
    pub kept_blocks: u64,
    /// True if a snapshot may have hidden some blocks.
    pub has_met_snapshot: bool,
}

/// Data whose allocations can move.
pub(crate) trait Defrag {
    /// Moves the blocks that `self` owns. It may descend only once, as its last action, because
    /// the cursor has one index for each depth. [`Mover::parts`] descends into several fields.
    fn defrag(&mut self, mover: &mut Mover<'_>);
}

/// One step of a [`DefragPass`].
pub(crate) struct Mover<'a> {
    allocator: &'a dyn Allocator,
    pass: &'a mut DefragPass,
    work_left: usize,
    /// True once the step returns, and each depth adds its index to the cursor.
    has_stopped: bool,
    /// The noted keys of the database that the walk is in.
    pub(super) noted: NotedKeys,
    /// The most owners that a part may have if it is to move.
    owners_max: usize,
}

impl<'a> Mover<'a> {
    pub(crate) fn new(allocator: &'a dyn Allocator, pass: &'a mut DefragPass, work: usize) -> Self {
        Mover {
            allocator,
            pass,
            work_left: work.max(1),
            has_stopped: false,
            noted: NotedKeys::default(),
            owners_max: 1,
        }
    }

    /// Descends into items, from the cursor on, until the work is used up.
    pub(crate) fn each<T: Defrag>(&mut self, items: &mut [T]) {
        self.descend(items.len(), &mut |index, mover| items[index].defrag(mover));
    }

    /// Like [`Mover::each`], for fields of different types.
    pub(crate) fn parts(&mut self, parts: &mut [&mut dyn Defrag]) {
        self.descend(parts.len(), &mut |index, mover| parts[index].defrag(mover));
    }

    /// Descends into a hash or JSON value, which an index may share.
    pub(crate) fn document(&mut self, key: &[u8], value: &mut Value) {
        if self.pass.has_met_snapshot
            || !self.noted.covers(key)
            || value.data_bytes() > BLOCK_BYTES_MAX
        {
            return value.defrag(self);
        }
        let moved_blocks = self.pass.moved_blocks;
        self.owners_max = DOCUMENT_OWNERS_MAX;
        value.defrag(self);
        self.owners_max = 1;
        self.noted
            .note(key, || self.pass.moved_blocks > moved_blocks);
    }

    /// Moves the block of a vector, and keeps its capacity.
    pub(crate) fn vector<T: Any>(&mut self, items: &mut Vec<T>) {
        if self.takes_slice(items) {
            let mut moved = Vec::with_capacity(items.capacity());
            moved.append(items);
            *items = moved;
        }
    }

    /// Like [`Mover::takes`], for the block of a slice.
    pub(crate) fn takes_slice<T: Any>(&mut self, items: &[T]) -> bool {
        items
            .first()
            .is_some_and(|first| self.takes(first, size_of_val(items)))
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Returns true if the caller must move the block that contains `part`, and charges for that.
    fn takes(&mut self, part: &dyn Any, bytes: usize) -> bool {
        // An earlier step has checked the blocks on the way to the cursor.
        if !self.pass.cursor.is_empty() {
            return false;
        }
        let moves = bytes <= BLOCK_BYTES_MAX && self.allocator.is_sparse(part);
        if moves {
            self.pass.moved_blocks += 1;
            self.pass.moved_bytes += bytes as u64;
            self.charge(MOVE_WORK + bytes / BYTES_PER_WORK);
        } else {
            self.pass.kept_blocks += 1;
            self.charge(CHECK_WORK);
        }
        moves
    }

    fn descend(&mut self, count: usize, visit: &mut dyn FnMut(usize, &mut Self)) {
        debug_assert!(!self.has_stopped, "a part has descended twice");
        for index in self.pass.cursor.pop().unwrap_or(0)..count {
            match self.work_left {
                0 => self.has_stopped = true,
                _ => visit(index, self),
            }
            if self.has_stopped {
                return self.pass.cursor.push(index);
            }
            // Indexes remain if the part has lost children since the last step.
            self.pass.cursor.clear();
            self.charge(1);
        }
    }

    fn charge(&mut self, work: usize) {
        self.work_left = self.work_left.saturating_sub(work);
    }
}

impl<T: Defrag + Clone + Any> Defrag for Arc<T> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        let owners = Arc::strong_count(self);
        let moves = owners <= mover.owners_max && mover.takes(&**self, size_of::<T>());
        if owners > 1 && !moves {
            return;
        }
        // With a weak reference, `make_mut` moves the contents to a new block without cloning them.
        let _old = moves.then(|| Arc::downgrade(self));
        Arc::make_mut(self).defrag(mover);
    }
}

impl Defrag for Arc<[u8]> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if Arc::strong_count(self) <= mover.owners_max && mover.takes_slice(self) {
            *self = Arc::from(&**self);
        }
    }
}

impl<const BYTES: usize> Defrag for [u8; BYTES] {
    fn defrag(&mut self, _: &mut Mover<'_>) {}
}

impl<T: Defrag, const COUNT: usize> Defrag for [T; COUNT] {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.each(self);
    }
}

impl Defrag for Vec<u8> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vector(self);
    }
}

impl<T: Defrag + Any> Defrag for Vec<T> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        mover.vector(self);
        mover.each(self);
    }
}

impl<T: Defrag> Defrag for Option<T> {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if let Some(part) = self {
            part.defrag(mover);
        }
    }
}

/// Implements [`Defrag`] for a struct whose allocations all belong to the named fields.
macro_rules! defrag_fields {
    ($type:ty: $field:tt) => {
        impl $crate::data::defrag::Defrag for $type {
            fn defrag(&mut self, mover: &mut $crate::data::defrag::Mover<'_>) {
                $crate::data::defrag::Defrag::defrag(&mut self.$field, mover);
            }
        }
    };
    ($type:ty: $($field:tt),+) => {
        impl $crate::data::defrag::Defrag for $type {
            fn defrag(&mut self, mover: &mut $crate::data::defrag::Mover<'_>) {
                mover.parts(&mut [$(&mut self.$field),+]);
            }
        }
    };
}

pub(super) use defrag_fields;
