//! This shard's [`shards::State`]: its records in the system database, and their parsed form.

use super::state::State;
use crate::system::{System, tables};

pub(super) fn load(system: System<'_>) -> shards::State {
    shards::State::load(|record| tables::SHARD.get(system, record.name().as_bytes()))
}

impl State {
    #[inline]
    pub(crate) fn shards(&self) -> &shards::State {
        &self.shards
    }

    /// Changes the shard's state, and stores it. No journal undoes this.
    pub(crate) fn change_shards<R>(&mut self, change: impl FnOnce(&mut shards::State) -> R) -> R {
        let result = change(&mut self.shards);
        for (record, bytes) in self.shards.take_changes() {
            self.set_record(&tables::SHARD, record.name().as_bytes(), Some(&bytes));
        }
        result
    }
}
