//! A thread that returns free memory to the system, and then measures the waste that remains.
//!
//! mimalloc otherwise returns memory within some allocation, usually on the reactor. After a write of
//! 100,000 keys, that stopped the node for 6 to 11 ms. The bindings have no safe form of these calls.

use std::ffi::c_long;
use std::hint::black_box;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::thread::{self, Thread};
use std::time::Duration;

use libmimalloc_sys::{
    mi_collect, mi_option_arena_purge_immediate_size, mi_option_arena_purge_min_size,
    mi_option_get, mi_option_purge_delay, mi_option_set,
};

use super::live;

/// A delay that never runs out between two rounds of the thread.
const HOUR_MS: c_long = 3_600_000;

/// The smallest piece that is returned. mimalloc would otherwise keep every huge page that has one live block.
const PIECE_KIB: c_long = 64;

/// The time between two hurried rounds. Returned memory costs page faults when it is used again.
const HURRIED_INTERVAL: Duration = Duration::from_millis(100);

static THREAD: OnceLock<Thread> = OnceLock::new();
static IS_HURRIED: AtomicBool = AtomicBool::new(false);
static WASTE_BYTES: AtomicI64 = AtomicI64::new(0);

/// Starts the thread. Call this before any other thread starts.
pub(super) fn start() {
    let delay_ms = purge_delay_ms();
    // SAFETY: The options exist, and no other thread reads them yet.
    let set = |option, value| unsafe { mi_option_set(option, value) };
    let set_delay = |delay_ms| set(mi_option_purge_delay, delay_ms);
    set(mi_option_arena_purge_min_size, PIECE_KIB);
    // Large blocks wait for the thread too.
    set(mi_option_arena_purge_immediate_size, c_long::MAX);
    // `MIMALLOC_PURGE_DELAY` can ask for no delay, or for no purging. The thread then only measures.
    let purges = (1..HOUR_MS).contains(&delay_ms);
    if purges {
        set_delay(HOUR_MS);
    }
    let interval = Duration::from_millis(if purges { delay_ms as u64 } else { 1_000 });
    let builder = thread::Builder::new().name("purge".into());
    match builder.spawn(move || run(interval, purges)) {
        Ok(handle) => _ = THREAD.set(handle.thread().clone()),
        Err(_) => set_delay(delay_ms),
    }
}

/// Begins the next round early, because memory is short.
pub(super) fn hurry() {
    if !IS_HURRIED.swap(true, Relaxed)
        && let Some(thread) = THREAD.get()
    {
        thread.unpark();
    }
}

pub(super) fn waste_bytes() -> i64 {
    WASTE_BYTES.load(Relaxed)
}

fn run(interval: Duration, purges: bool) {
    // mimalloc ignores a thread that has never allocated.
    black_box(Box::new(0_u8));
    let mut huge_pages = platform::HugePages::new();
    loop {
        thread::park_timeout(interval);
        let is_hurried = IS_HURRIED.swap(false, Relaxed);
        if purges || is_hurried {
            // SAFETY: Any thread may call this at any time.
            unsafe { mi_collect(true) };
        }
        if let Some(resident_bytes) = platform::anonymous_bytes() {
            let live_bytes = live::bytes();
            WASTE_BYTES.store(resident_bytes as i64 - live_bytes as i64, Relaxed);
            if let Some(huge_pages) = &mut huge_pages {
                huge_pages.update(resident_bytes, live_bytes, is_hurried);
            }
        }
        if is_hurried {
            thread::sleep(HURRIED_INTERVAL);
        }
    }
}

fn purge_delay_ms() -> c_long {
    // SAFETY: The option exists, and no other thread changes it.
    unsafe { mi_option_get(mi_option_purge_delay) }
}
