//! Takes the keys out of a store that a snapshot will replace.

use crate::data::Database;
use crate::runtime::Rest;
use crate::store::Store;
use crate::system::{DATABASE_COUNT, TRANSIT_DATABASE};

/// The keys that [`Store::take_keys`] has removed. Freeing them takes time, so drop them on another thread.
#[derive(Debug, Default)]
pub struct OldKeys {
    _databases: Vec<Database>,
    /// Revoked views share those keys.
    _views: Vec<Rest>,
}

impl Store {
    /// Removes the clients' keys outside the log, and keeps the system's tables. Afterwards the store
    /// matches no log position, so it must not apply, serve or freeze anything.
    ///
    /// # Panics
    /// Panics if a command is paused.
    pub fn take_keys(&mut self) -> OldKeys {
        assert!(!self.is_paused(), "a paused command needs the keys");
        let numbers = (0..DATABASE_COUNT).chain([TRANSIT_DATABASE]);
        let taken = numbers.map(|number| self.state.database_mut(number).take_contents());
        OldKeys {
            _databases: taken.collect(),
            _views: std::mem::take(self.state.views.revoked()),
        }
    }
}
