//! The two clocks of the process, read together.
//!
//! Everything below this crate takes time as an argument. This is the one place where it is read.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use group::Now;
use platform::monotonic;

/// Reads wall and monotonic time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    origin: Duration,
}

impl Clock {
    /// A clock whose monotonic time starts now.
    pub(crate) fn new() -> Clock {
        Clock {
            origin: monotonic(),
        }
    }

    /// Both clocks. A wall clock before 1970 reads as 1970.
    pub(crate) fn now(&self) -> Now {
        Now {
            wall_ms: wall_ms(),
            mono_us: self.mono_us(),
        }
    }

    pub(crate) fn mono_us(&self) -> u64 {
        let passed = monotonic().saturating_sub(self.origin);
        u64::try_from(passed.as_micros()).unwrap_or(u64::MAX)
    }
}

/// Milliseconds since 1970 by the wall clock.
pub(crate) fn wall_ms() -> u64 {
    let since_epoch = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}
