//! The room for arriving keys.

use shards::Space;

use crate::store::Store;

impl Store {
    /// See [`shards::Host::space`].
    pub fn space_for_slots(&self) -> Space {
        self.state.space()
    }

    /// Returns the bytes that can arrive before writes are refused. Keys that the policy may evict count as room.
    pub fn room_for_slots(&self) -> u64 {
        let space = self.space_for_slots();
        space.lasting_room_bytes().min(space.memory_room_bytes)
    }
}
