//! The changes for replicas that run Redis, as the store's caller sees them.

use super::Store;
use crate::runtime::{ChangePart, ChangesLost};

/// Recording belongs to this node alone. It changes no state, reply, charge or pause, and a new or
/// loaded store does not record.
impl Store {
    /// Starts or stops recording every write as commands for Redis. Call it between entries.
    ///
    /// The commands begin with SELECT. Stopping drops the commands that were not taken.
    pub fn record_changes(&mut self, is_recording: bool) {
        self.state.changes.set_recording(is_recording);
    }

    /// Makes the commands of the next write begin with SELECT, for a replica that joins here. Take
    /// the earlier commands first.
    pub fn restart_changes(&mut self) {
        self.state.changes.restart();
    }

    /// Includes the expiries of hash fields, which need Redis 7.4 or Valkey 9. Without them, a
    /// replica keeps a field until its HDEL arrives.
    pub fn record_field_times(&mut self, has_field_times: bool) {
        self.state.changes.set_field_times(has_field_times);
    }

    /// Returns the first hash whose expiries this recording has left out.
    pub fn omitted_field_times(&self) -> Option<&[u8]> {
        self.state.changes.omitted_times()
    }

    /// Returns true if only a replica with modules can apply the changes that were taken last.
    pub fn has_taken_module_changes(&self) -> bool {
        self.state.changes.has_taken_module()
    }

    /// Limits the changes that are not taken yet. The default is
    /// [`CHANGES_BYTES_MAX`](crate::CHANGES_BYTES_MAX).
    pub fn limit_changes(&mut self, bytes_max: usize) {
        self.state.changes.set_bytes_max(bytes_max);
    }

    /// Returns the commands since the last call, in RESP. They cover all finished commands,
    /// transactions and scripts, and no part of an unfinished one.
    ///
    /// # Errors
    /// Fails once if the commands have outgrown their limit. Recording then goes on with SELECT.
    pub fn take_changes(&mut self) -> Result<Vec<u8>, ChangesLost> {
        let mut bytes = Vec::new();
        for part in self.take_change_parts()? {
            match part {
                ChangePart::Commands(commands) if bytes.is_empty() => bytes = commands,
                ChangePart::Commands(commands) => bytes.extend(commands),
                ChangePart::Large(mut large) => while !large.encode_piece(&mut bytes) {},
            }
        }
        Ok(bytes)
    }

    /// Like [`Store::take_changes`], but leaves it to the caller to encode the large values.
    ///
    /// # Errors
    /// As for [`Store::take_changes`].
    pub fn take_change_parts(&mut self) -> Result<Vec<ChangePart>, ChangesLost> {
        self.state.release_changes();
        self.state.changes.take()
    }
}
