//! The *room*: the bytes by which the data may still grow on the member with the least free memory.
//!
//! The leader writes the room to the log, together with the size of the data at the time of the
//! measurement. Growth beyond that size uses the room up. So writes that are already in the log
//! cannot outrun the next report.

use super::table::TableValue;
use crate::data::{NewValue, StringValue};

/// The word that follows QUORATE SET in the entry of a room.
const NAME: &[u8] = b"memory-room";

/// A measurement of the room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryRoom {
    /// The room at the time of the measurement. 0 means that a member is full.
    pub bytes: u64,
    /// [`Store::data_bytes`](crate::Store::data_bytes) at that time.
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
        self.to_args_with(None)
    }

    /// Like [`MemoryRoom::to_args`], with the bytes that could not spill at the time of the measurement.
    pub(crate) fn to_args_with(self, unspillable_bytes: Option<u64>) -> [Vec<u8>; 4] {
        let mut text = self.text();
        text.extend(
            unspillable_bytes
                .iter()
                .flat_map(|it| format!("/{it}").into_bytes()),
        );
        [Vec::new(), b"SET".into(), NAME.into(), text]
    }

    /// Reverses [`MemoryRoom::to_args_with`]. Returns `None` for any other QUORATE SET.
    pub(crate) fn of_args(args: &[&[u8]]) -> Option<(MemoryRoom, Option<u64>)> {
        let [b"", _, NAME, value] = *args else {
            return None;
        };
        if let Some(room) = MemoryRoom::parse(value) {
            return Some((room, None));
        }
        let (room, unspillable_bytes) = str::from_utf8(value).ok()?.rsplit_once('/')?;
        let room = MemoryRoom::parse(room.as_bytes())?;
        Some((room, Some(unspillable_bytes.parse().ok()?)))
    }

    fn text(self) -> Vec<u8> {
        format!("{}/{}", self.bytes, self.data_bytes).into()
    }

    fn parse(value: &[u8]) -> Option<MemoryRoom> {
        let (bytes, data_bytes) = str::from_utf8(value).ok()?.split_once('/')?;
        Some(MemoryRoom {
            bytes: bytes.parse().ok()?,
            data_bytes: data_bytes.parse().ok()?,
        })
    }
}

impl TableValue for MemoryRoom {
    type Owned = MemoryRoom;

    fn decode(stored: &StringValue) -> Option<MemoryRoom> {
        stored.with_bytes(MemoryRoom::parse)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.text()[..].into());
    }
}
