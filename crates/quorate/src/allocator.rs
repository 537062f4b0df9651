//! The allocator, and a thread that returns its free memory to the system.

use std::ffi::c_long;
use std::hint::black_box;
use std::thread;
use std::time::Duration;

use libmimalloc_sys::{mi_collect, mi_option_get, mi_option_set, mi_option_t};

/// mimalloc requests huge pages, which avoid TLB misses on keys scattered across memory. Redis
/// suffers from huge pages because it forks. Quorate does not fork.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, which the bindings lack: the milliseconds for which free memory is kept.
const PURGE_DELAY: mi_option_t = 15;

/// A delay that never runs out between two rounds of the thread.
const HOUR_MS: c_long = 3_600_000;

/// Leaves the return of free memory to a thread of its own. Call this before any other thread starts.
///
/// mimalloc otherwise returns it within some allocation, usually on the reactor. After a write of
/// 100,000 keys, that stopped the node for 6 to 11 ms. The bindings have no safe form of these calls.
pub(crate) fn purge_in_background() {
    let delay_ms = purge_delay_ms();
    // `MIMALLOC_PURGE_DELAY` can ask for no delay, or for no purging.
    if !(1..HOUR_MS).contains(&delay_ms) {
        return;
    }
    // SAFETY: The option exists, and no other thread reads the options yet.
    let set_delay = |delay_ms| unsafe { mi_option_set(PURGE_DELAY, delay_ms) };
    set_delay(HOUR_MS);
    let purge = move || {
        // mimalloc ignores a thread that has never allocated.
        black_box(Box::new(0_u8));
        loop {
            thread::sleep(Duration::from_millis(delay_ms as u64));
            // SAFETY: Any thread may call this at any time.
            unsafe { mi_collect(true) };
        }
    };
    if thread::Builder::new()
        .name("purge".into())
        .spawn(purge)
        .is_err()
    {
        set_delay(delay_ms);
    }
}

fn purge_delay_ms() -> c_long {
    // SAFETY: The option exists, and no other thread changes it.
    unsafe { mi_option_get(PURGE_DELAY) }
}

#[cfg(test)]
mod tests {
    /// Another release of mimalloc could give the number to another option.
    #[test]
    fn the_option_has_the_default_of_the_purge_delay() {
        assert_eq!(super::purge_delay_ms(), 1_000);
    }
}
