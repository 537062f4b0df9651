//! Counts a client's recent writes to search indexes, to tell a bulk load from other work.

/// During a backlog, a client may write so many bytes in each period.
pub(crate) const PERIOD_BYTES: u64 = 64 << 10;
const PERIOD_US: u64 = 250_000;

/// One huge write holds the next for at most so many periods.
const PERIODS_MAX: u64 = 8;

/// A command that changes this many documents is a bulk load, whatever its arguments are.
const BULK_COUNT_MIN: usize = 16;

/// The assumed size of those documents.
const BULK_DOCUMENT_BYTES: u64 = 1 << 10;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// The recent bytes as of `period`. Each period takes [`PERIOD_BYTES`] off.
    bytes: u64,
    period: u64,
    /// The documents that were noted for indexes before the current command.
    noted_count: usize,
}

impl Load {
    pub(crate) fn bytes(&self, now_us: u64) -> u64 {
        let periods = (now_us / PERIOD_US).saturating_sub(self.period);
        self.bytes
            .saturating_sub(periods.saturating_mul(PERIOD_BYTES))
    }

    pub(crate) fn add(&mut self, bytes: u64, now_us: u64) {
        self.bytes = (self.bytes(now_us) + bytes).min(PERIODS_MAX * PERIOD_BYTES);
        self.period = now_us / PERIOD_US;
    }

    pub(crate) fn begin_command(&mut self, noted_count: usize) {
        self.noted_count = noted_count;
    }

    /// Counts the documents of a command that need not name them, such as a script.
    pub(crate) fn end_command(&mut self, noted_count: usize, now_us: u64) {
        let count = noted_count.saturating_sub(self.noted_count);
        if count >= BULK_COUNT_MIN {
            self.add(count as u64 * BULK_DOCUMENT_BYTES, now_us);
        }
    }
}
