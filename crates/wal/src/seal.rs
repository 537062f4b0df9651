//! Proves the last sync of an idle log, so that damage to its records is not taken for a torn write.
//!
//! Only a later record proves a sync, and a busy log writes one soon. An idle log appends a *seal*
//! instead: carries, which change nothing and which every release reads. They repeat until they
//! begin in a block of their own, so that no lost block takes both a record and its proof. They also
//! tell a damaged log its vote and its end, which lets a snapshot heal it.

use std::time::Duration;

use vfs::SECTOR_BYTES;

use crate::WalError;
use crate::log::Wal;

/// The idle time before the first seal, and the pause after an attempt that has found too little space. It is no
/// whole second, because a client that writes once a second would then always wait for the seal's sync.
const REST: Duration = Duration::from_millis(1_250);

/// The idle times after which the log is sealed, each with the size of the block that it may then
/// lose. A whole page comes late, because it would multiply the size of a log with few writes.
const STAGES: [(Duration, u64); 2] = [
    (REST, SECTOR_BYTES as u64),
    (Duration::from_secs(300), 4096),
];

/// The free space that a seal needs. On a copy-on-write file system, it could otherwise block the log.
const FREE_BYTES_MIN: u64 = 64 << 10;

/// The progress of sealing since the last append. A log that was just opened counts as unsealed.
#[derive(Debug, Default)]
pub(crate) struct Seal {
    /// The end of the log, including the seal. Any other end shows an append.
    position: (u64, u64),
    idle_since: Duration,
    /// The offset after the last record that needs a proof.
    records_end: u64,
    /// The offset of the seal's last carries: 0 without any, and `u64::MAX` once the segment is closed.
    proof_offset: u64,
}

impl Seal {
    fn next_stage(&self) -> Option<(Duration, u64)> {
        STAGES.into_iter().find(|(_, block)| self.lacks(*block))
    }

    fn lacks(&self, block_bytes: u64) -> bool {
        self.proof_offset < self.records_end.next_multiple_of(block_bytes)
    }
}

impl Wal {
    /// Seals the log if nothing was appended for a while. Call this whenever the log is idle, with the
    /// time of a monotonic clock. Returns the time until the next call, or `None` if no work is left.
    pub fn seal_if_idle(&mut self, now: Duration) -> Result<Option<Duration>, WalError> {
        self.notice_appends(now);
        while let Some((idle, block_bytes)) = self.seal.next_stage() {
            let wait = (self.seal.idle_since + idle).saturating_sub(now);
            if !wait.is_zero() {
                return Ok(Some(wait));
            }
            self.seal_beyond(block_bytes)?;
            if self.seal.lacks(block_bytes) {
                return Ok(Some(REST));
            }
        }
        Ok(None)
    }

    /// Seals the log before a stop. Does no I/O if it has a seal, and writes nothing on a full disk.
    pub fn seal(&mut self) -> Result<(), WalError> {
        self.notice_appends(self.seal.idle_since);
        let [(_, smallest), .., (_, largest)] = STAGES;
        match self.seal.lacks(smallest) {
            true => self.seal_beyond(largest),
            false => Ok(()),
        }
    }

    fn notice_appends(&mut self, now: Duration) {
        if self.seal.position != self.position() {
            self.seal = Seal {
                position: self.position(),
                idle_since: now,
                records_end: self.writer.end,
                proof_offset: if self.groups.is_empty() { u64::MAX } else { 0 },
            };
        }
    }

    /// Writes the seal, unless space is short. The owner then counts on the room that is left.
    fn seal_beyond(&mut self, block_bytes: u64) -> Result<(), WalError> {
        self.check_latch()?;
        if self.reserve.allocated() < self.options.reserve_segments.max(1)
            || (self.vfs.free_bytes(&self.dir)).is_ok_and(|free| free < FREE_BYTES_MIN)
        {
            return Ok(());
        }
        let written = self.write_seal(self.seal.records_end.next_multiple_of(block_bytes));
        self.is_latched |= written.is_err();
        self.seal.position = self.position();
        written
    }

    fn write_seal(&mut self, boundary: u64) -> Result<(), WalError> {
        self.sync()?;
        self.batch.restart(&self.writer);
        let mut proof_offset = 0;
        while proof_offset < boundary {
            proof_offset = self.writer.end + self.batch.len();
            self.gather_carries(|_| true);
        }
        if self.batch.len() <= self.writer.room() {
            self.write_batch()?;
            self.sync()?;
            self.seal.proof_offset = proof_offset;
            return Ok(());
        }
        // The next segment's header proves all of this one.
        self.leave_segment()?;
        if self.writer.segment > self.seal.position.0 {
            self.seal.proof_offset = u64::MAX;
        }
        Ok(())
    }
}
