//! Passes whole batches between the reactor and an I/O thread.
//!
//! A batch costs each side one lock, and at most one wake-up. A receiver that is awake needs none.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use mio::Waker;

/// The largest buffer that an empty batch keeps.
const RETAINED_BYTES_MAX: usize = 512 << 10;

/// The states of a [`Bell`].
const AWAKE: u8 = 0;
const ASLEEP: u8 = 1;
const RUNG: u8 = 2;

/// Holds the items of one sender until the receiver takes them all.
#[derive(Debug)]
pub(super) struct Mailbox<T>(Mutex<Batch<T>>);

/// Items in order, and the bytes that they carry.
#[derive(Debug)]
pub(super) struct Batch<T> {
    pub(super) items: Vec<T>,
    /// The bytes of all items, one after the other. Each item knows its length.
    pub(super) bytes: Vec<u8>,
}

/// Wakes a thread from its poll, with a system call only if it sleeps.
#[derive(Debug)]
pub(super) struct Bell {
    state: AtomicU8,
    waker: Arc<Waker>,
}

impl<T> Mailbox<T> {
    pub(super) fn new() -> Self {
        Mailbox(Mutex::default())
    }

    /// Adds a batch, and leaves `batch` empty. It is copied only if an earlier one still waits.
    pub(super) fn post(&self, batch: &mut Batch<T>) {
        let mut waiting = self.lock();
        if waiting.items.is_empty() {
            return std::mem::swap(&mut *waiting, batch);
        }
        waiting.items.append(&mut batch.items);
        waiting.bytes.extend_from_slice(&batch.bytes);
        drop(waiting);
        batch.clear();
    }

    /// Exchanges an empty batch for all that waits.
    pub(super) fn take(&self, batch: &mut Batch<T>) {
        debug_assert!(batch.items.is_empty() && batch.bytes.is_empty());
        std::mem::swap(&mut *self.lock(), batch);
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.lock().bytes.len()
    }

    fn lock(&self) -> MutexGuard<'_, Batch<T>> {
        self.0.lock().expect("no thread panics with this lock")
    }
}

impl<T> Batch<T> {
    pub(super) fn clear(&mut self) {
        self.items.clear();
        self.bytes.clear();
        if self.bytes.capacity() > RETAINED_BYTES_MAX {
            self.bytes = Vec::new();
        }
    }
}

impl<T> Default for Batch<T> {
    fn default() -> Self {
        Batch {
            items: Vec::new(),
            bytes: Vec::new(),
        }
    }
}

impl Bell {
    pub(super) fn new(waker: Arc<Waker>) -> Bell {
        Bell {
            state: AtomicU8::new(AWAKE),
            waker,
        }
    }

    /// Makes the receiver look into its mailboxes before it sleeps. Call it after posting.
    pub(super) fn ring(&self) {
        if self.state.swap(RUNG, Ordering::AcqRel) == ASLEEP {
            self.waker.wake().expect("an event queue can be woken");
        }
    }

    /// Returns false if the receiver must not sleep, because the bell has rung.
    pub(super) fn before_sleep(&self) -> bool {
        self.state.fetch_max(ASLEEP, Ordering::AcqRel) != RUNG
    }

    /// Forgets the rings so far. The receiver must then look into its mailboxes.
    pub(super) fn reset(&self) {
        self.state.swap(AWAKE, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mio::{Events, Poll, Token};

    use super::*;

    #[test]
    fn batches_that_wait_are_joined_in_order() {
        let mailbox = Mailbox::new();
        let mut batch = Batch::default();
        for (item, bytes) in [(1, "one"), (2, "two")] {
            batch.items.push(item);
            batch.bytes.extend(bytes.bytes());
            mailbox.post(&mut batch);
        }
        assert_eq!(mailbox.waiting_bytes(), 6);
        mailbox.take(&mut batch);
        assert_eq!((batch.items, batch.bytes), (vec![1, 2], b"onetwo".to_vec()));
        assert_eq!(mailbox.waiting_bytes(), 0);
    }

    #[test]
    fn only_the_first_ring_during_a_sleep_makes_a_system_call() {
        let mut poll = Poll::new().expect("a poll");
        let waker = Waker::new(poll.registry(), Token(0)).expect("a waker");
        let bell = Bell::new(Arc::new(waker));
        let mut is_woken = || {
            let mut events = Events::with_capacity(1);
            let polled = poll.poll(&mut events, Some(Duration::ZERO));
            polled.map(|()| !events.is_empty()).expect("events")
        };
        bell.ring();
        assert!(!is_woken() && !bell.before_sleep());
        bell.reset();
        assert!(bell.before_sleep());
        bell.ring();
        assert!(is_woken());
        bell.ring();
        assert!(!is_woken());
    }
}
