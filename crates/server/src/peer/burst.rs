//! Tells a connection's buffer when a burst is over. Otherwise each connection would keep its peak size for ever.

/// The size that a buffer keeps between bursts.
pub(super) const CALM_BYTES: usize = 64 << 10;

/// The small uses in a row that end a burst. A busy connection has fewer, and does not grow again and again.
pub(super) const CALM_USE_COUNT: u8 = 16;

#[derive(Debug, Default)]
pub(super) struct Burst {
    uses_left: u8,
}

impl Burst {
    /// Notes the bytes that the buffer holds at one use. Returns true, once, when it should shrink.
    #[inline]
    pub(super) fn ends_with(&mut self, bytes: usize) -> bool {
        if bytes > CALM_BYTES {
            self.uses_left = CALM_USE_COUNT;
        } else if bytes > 0 && self.uses_left > 0 {
            self.uses_left -= 1;
            return self.uses_left == 0;
        }
        false
    }
}
