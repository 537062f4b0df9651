//! Decides when the unconfirmed data for another shard counts as lost.

use super::peers::Heard;

/// The time in which a byte crosses a slow link and reaches the other log.
const US_PER_BYTE: u64 = 1;

const DOUBLINGS_MAX: u32 = 3;

/// The time that data gets for its size. It doubles with each resend, so that copies cannot fill a link.
#[derive(Debug, Default)]
pub(super) struct Resend {
    doublings: u32,
}

impl Resend {
    /// Returns true if `bytes` must be sent again. A small message would be due at `since_us + least_us`.
    pub(super) fn take_due(
        &mut self,
        bytes: usize,
        receiver: Option<&Heard>,
        (since_us, least_us): (u64, u64),
        now_us: u64,
    ) -> bool {
        let has_new_leader = receiver.is_some_and(|it| it.leads_since_us > since_us);
        let extra_us = match has_new_leader {
            true => 0,
            false => self.travel_us(bytes),
        };
        let is_due = now_us >= since_us + least_us + extra_us;
        self.doublings = DOUBLINGS_MAX.min(self.doublings + u32::from(is_due && extra_us > 0));
        is_due
    }

    pub(super) fn note_progress(&mut self) {
        self.doublings = 0;
    }

    /// Returns the time that `bytes` may take before they count as lost.
    fn travel_us(&self, bytes: usize) -> u64 {
        first_travel_us(bytes) << self.doublings
    }
}

/// Returns the time that the first copy of `bytes` may take.
pub(super) fn first_travel_us(bytes: usize) -> u64 {
    bytes as u64 * US_PER_BYTE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_grows_with_the_size_and_with_each_resend() {
        let wait_ms = |resend: &mut Resend, bytes| {
            (0..10_000).find(|ms| resend.take_due(bytes, None, (0, 200_000), ms * 1_000))
        };
        let mut resend = Resend::default();
        let waits = [(); 5].map(|()| wait_ms(&mut resend, 1_000_000));
        assert_eq!(waits, [1_200, 2_200, 4_200, 8_200, 8_200].map(Some));
        assert_eq!(wait_ms(&mut resend, 100), Some(201));
        resend.note_progress();
        assert_eq!(wait_ms(&mut resend, 1_000_000), Some(1_200));
    }
}
