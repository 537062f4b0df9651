//! Numbered items that a replica keeps for others, with their bytes and their losses.
//!
//! A subscriber, another shard, a sidecar and a relay can each go on at any node, because every replica keeps
//! what they may have missed. Memory limits that, so a reader must learn whether it gets everything.
//! The users of this crate decide which item to drop.

mod owners;

use std::collections::VecDeque;
use std::sync::Arc;

pub use owners::{Holding, Owners};

pub trait Item {
    /// The default precedes all items.
    type Position: Copy + Ord + Default + std::fmt::Debug;

    fn position(&self) -> Self::Position;

    /// Returns the memory of the item, with its place in the queue.
    fn bytes(&self) -> usize;
}

impl<T: Item> Item for Arc<T> {
    type Position = T::Position;

    fn position(&self) -> T::Position {
        T::position(self)
    }

    fn bytes(&self) -> usize {
        T::bytes(self)
    }
}

/// Items in the order of their positions.
#[derive(Debug)]
pub struct Queue<T: Item> {
    items: VecDeque<T>,
    bytes: usize,
    lost: T::Position,
}

impl<T: Item> Queue<T> {
    /// Returns a queue that lacks the items up to this position.
    pub fn after(lost: T::Position) -> Self {
        Queue {
            items: VecDeque::new(),
            bytes: 0,
            lost,
        }
    }

    /// Adds an item, whose position must follow all others.
    #[inline]
    pub fn push(&mut self, item: T) {
        self.bytes += item.bytes();
        self.items.push_back(item);
    }

    /// Adds an item at its place. It replaces one with the same position.
    #[inline]
    pub fn insert(&mut self, item: T) {
        if self
            .items
            .back()
            .is_none_or(|it| it.position() < item.position())
        {
            return self.push(item);
        }
        self.bytes += item.bytes();
        match self
            .items
            .binary_search_by_key(&item.position(), T::position)
        {
            Ok(place) => self.bytes -= std::mem::replace(&mut self.items[place], item).bytes(),
            Err(place) => self.items.insert(place, item),
        }
    }

    /// Takes the oldest item if no reader wants it any more.
    #[inline]
    pub fn pop_front_if(&mut self, is_unwanted: impl FnOnce(&T) -> bool) -> Option<T> {
        let oldest = self.items.pop_front_if(|it| is_unwanted(it))?;
        self.bytes -= oldest.bytes();
        Some(oldest)
    }

    #[inline]
    pub fn pop_back_if(&mut self, is_unwanted: impl FnOnce(&T) -> bool) -> Option<T> {
        let newest = self.items.pop_back_if(|it| is_unwanted(it))?;
        self.bytes -= newest.bytes();
        Some(newest)
    }

    /// Drops the oldest item, although a reader may still want it.
    #[inline]
    pub fn lose_oldest(&mut self) -> Option<T> {
        let oldest = self.pop_front_if(|_| true)?;
        self.lost = self.lost.max(oldest.position());
        Some(oldest)
    }

    pub fn lose_all(&mut self) {
        let last = self.items.back().map(T::position).unwrap_or_default();
        *self = Queue::after(self.lost.max(last));
    }

    /// Changes the item at a place, if there is one. It must keep its position.
    pub fn change(&mut self, place: usize, change: impl FnOnce(&mut T)) {
        if let Some(item) = self.items.get_mut(place) {
            self.bytes -= item.bytes();
            change(item);
            self.bytes += item.bytes();
        }
    }

    pub fn shrink_to(&mut self, capacity: usize) {
        self.items.shrink_to(capacity);
    }

    /// Returns the position up to which items may be missing.
    pub fn lost(&self) -> T::Position {
        self.lost
    }

    /// Returns the items from a position on, or `None` if any is lost.
    pub fn since(&self, from: T::Position) -> Option<impl Iterator<Item = &T>> {
        let skipped = self.items.partition_point(|it| it.position() < from);
        (from > self.lost).then(|| self.items.range(skipped..))
    }

    #[inline]
    pub fn items(&self) -> &VecDeque<T> {
        &self.items
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<T: Item> Default for Queue<T> {
    fn default() -> Self {
        Queue::after(T::Position::default())
    }
}
