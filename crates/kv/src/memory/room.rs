//! The *room*: the bytes by which the data may still grow on the member with the least free memory.
//!
//! The leader writes the room to the log, together with the size of the data at the time of the
//! measurement. Growth beyond that size uses the room up. So writes that are already in the log
//! cannot outrun the next report.

use crate::database::{Database, Expiry};
use crate::store::{SYSTEM_DATABASE, Store};
use crate::types::{StringValue, Variant as _};

/// The lowest feature level at which the log holds a room.
pub const MEMORY_ROOM_LEVEL: u32 = 5;

/// The word that follows QUORATE SET in the entry of a room.
const NAME: &[u8] = b"memory-room";

/// The key of the room in the system database.
const KEY: &[u8] = b"memory:room";

/// A measurement of the room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryRoom {
    /// The room at the time of the measurement. 0 means that a member is full.
    pub bytes: u64,
    /// [`Store::data_bytes`] at that time.
    pub data_bytes: u64,
}

impl MemoryRoom {
    /// The room of a member that does not measure its memory. In the log it removes the room.
    pub const UNLIMITED_BYTES: u64 = u64::MAX;

    /// Returns the room that is left when the data has this size. Deletions add nothing to the
    /// measured room, because a shared or sparse value frees less than it counts.
    pub fn left(self, data_bytes: u64) -> u64 {
        let growth = data_bytes.saturating_sub(self.data_bytes);
        self.bytes.saturating_sub(growth)
    }

    /// Returns the arguments of the QUORATE SET that stores this room. No client can send its
    /// empty command name.
    pub fn to_args(self) -> [Vec<u8>; 4] {
        let value = format!("{}/{}", self.bytes, self.data_bytes);
        [Vec::new(), b"SET".into(), NAME.into(), value.into()]
    }

    /// Reads the room from the system database.
    pub(super) fn stored(system: &Database) -> Option<MemoryRoom> {
        StringValue::of(&system.raw(KEY)?.value)?.with_bytes(MemoryRoom::decode)
    }

    fn decode(value: &[u8]) -> Option<MemoryRoom> {
        let (bytes, data_bytes) = str::from_utf8(value).ok()?.split_once('/')?;
        Some(MemoryRoom {
            bytes: bytes.parse().ok()?,
            data_bytes: data_bytes.parse().ok()?,
        })
    }
}

impl Store {
    /// Returns the bytes that one write may still use on the member with the least free memory, or
    /// `None` if the log does not say. It is equal on all replicas. At 0, only writes that add no
    /// data may run.
    pub fn memory_room(&self) -> Option<u64> {
        Some(self.memory.room?.left(self.data_bytes()))
    }

    /// Returns the last measurement in the log.
    pub fn measured_room(&self) -> Option<MemoryRoom> {
        self.memory.room
    }

    /// Stores the room of [`MemoryRoom::to_args`]. Returns false for any other QUORATE SET.
    pub(crate) fn set_room(&mut self, args: &[&[u8]]) -> bool {
        let &[b"", _, NAME, value] = args else {
            return false;
        };
        let room = MemoryRoom::decode(value);
        if room.is_none() || self.feature_level() < MEMORY_ROOM_LEVEL {
            return false;
        }
        self.memory.room = room.filter(|room| room.bytes != MemoryRoom::UNLIMITED_BYTES);
        self.set_bookkeeping(KEY, self.memory.room.map(|_| value));
        true
    }

    /// Sets or removes a key of the system database that no client can watch or undo.
    pub(super) fn set_bookkeeping(&mut self, key: &[u8], value: Option<&[u8]>) {
        let (version, time_ms) = (self.current_version(), self.time_ms());
        let system = self.database_mut(SYSTEM_DATABASE);
        match value {
            Some(value) => system.set(key, value.into(), Expiry::Clear, version, time_ms),
            None => system.remove(key, time_ms),
        };
    }
}
