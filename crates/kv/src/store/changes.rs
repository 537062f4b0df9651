//! The changes for replicas that run Redis, as the store's caller sees them.

use super::Store;
use crate::runtime::{ChangePart, ChangesLost};

impl Store {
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
