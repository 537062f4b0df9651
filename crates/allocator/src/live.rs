//! Counts the bytes of live blocks.
//!
//! Each of the first threads owns a counter, which it changes without a locked instruction. Those are
//! the threads that live as long as the node. Later ones take turns at a few shared counters.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicUsize};

/// Each test has a thread, and needs a counter of its own.
const OWNED_COUNT: usize = if cfg!(test) { 4_096 } else { 96 };
const SHARED_COUNT: usize = 32;

/// The bytes that some threads have allocated, minus those that they have freed. It fills a cache line.
#[repr(align(64))]
struct Counter(AtomicIsize);

static OWNED: [Counter; OWNED_COUNT] = [const { Counter(AtomicIsize::new(0)) }; OWNED_COUNT];
static SHARED: [Counter; SHARED_COUNT] = [const { Counter(AtomicIsize::new(0)) }; SHARED_COUNT];
static THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);

// They have no destructors, so they never allocate and outlast all other locals.
thread_local! {
    static OWN: Cell<Option<&'static Counter>> = const { Cell::new(None) };
    static NUMBER: Cell<Option<usize>> = const { Cell::new(None) };
}

#[inline(always)]
pub(super) fn add(bytes: isize) {
    match OWN.try_with(Cell::get) {
        Ok(Some(Counter(own))) => own.store(own.load(Relaxed).wrapping_add(bytes), Relaxed),
        _ => add_shared(bytes),
    }
}

#[cold]
fn add_shared(bytes: isize) {
    let number = NUMBER
        .get()
        .unwrap_or_else(|| THREAD_COUNT.fetch_add(1, Relaxed));
    NUMBER.set(Some(number));
    OWN.set(OWNED.get(number));
    SHARED[number % SHARED_COUNT].0.fetch_add(bytes, Relaxed);
}

pub(super) fn bytes() -> u64 {
    let counts = OWNED.iter().chain(&SHARED).map(|it| it.0.load(Relaxed));
    counts.fold(0, isize::wrapping_add).max(0) as u64
}

/// Returns the bytes that this thread has allocated, minus those that it has freed. A thread without a counter of its
/// own gets the count of all threads.
pub(super) fn of_this_thread() -> isize {
    add(0);
    (OWN.get()).map_or_else(|| bytes() as isize, |own| own.0.load(Relaxed))
}
