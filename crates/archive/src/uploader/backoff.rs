//! The delay between attempts.

use super::input::Config;

/// The first delay is this part of [`Config::lag_ms`].
const FIRST_PARTS: u64 = 20;

/// A delay that doubles with each failure.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// 0 before the first failure.
    delay_ms: u64,
    until_ms: u64,
}

impl Backoff {
    pub(super) fn fail(&mut self, config: &Config, now_ms: u64, delay_ms_max: u64) {
        let doubled = (self.delay_ms * 2).max(config.lag_ms / FIRST_PARTS);
        self.delay_ms = doubled.min(delay_ms_max).max(1);
        self.restart(now_ms);
    }

    /// Begins the present delay again.
    pub(super) fn restart(&mut self, now_ms: u64) {
        self.until_ms = now_ms + self.delay_ms;
    }

    /// Ends the present delay.
    pub(super) fn skip(&mut self) {
        self.until_ms = 0;
    }

    pub(super) fn until_ms(&self) -> u64 {
        self.until_ms
    }

    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        now_ms >= self.until_ms
    }

    pub(super) fn has_failed(&self) -> bool {
        self.delay_ms > 0
    }
}
