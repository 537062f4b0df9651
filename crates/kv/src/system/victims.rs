//! The *victims*: the keys that an LRU, LFU or LRM policy evicts next, as the log and the state hold them.

use super::table::TableValue;
use crate::data::{NewValue, Position, StringValue};

/// The words that follow QUORATE SET in the entries about victims.
const REPLACE: &[u8] = b"memory-victims";
const SPARE: &[u8] = b"memory-spared";

/// The longest list of victims.
pub(crate) const VICTIMS_MAX: usize = 16_384;

/// A key's position in the keyspace, with its database in the lowest bits. So a victim takes eight
/// bytes, however long its name is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Victim(u64);

impl Victim {
    /// Takes the place of a victim that was used after it was chosen.
    pub(crate) const SPARED: Victim = Victim(0);

    const DATABASE_MASK: u64 = 0xF;

    pub(crate) fn new(database: u8, position: Position) -> Victim {
        Victim(position.0 & !Self::DATABASE_MASK | u64::from(database))
    }

    pub(crate) fn database(self) -> u8 {
        (self.0 & Self::DATABASE_MASK) as u8
    }

    /// Returns the lowest position that the key can have.
    pub(crate) fn position(self) -> Position {
        Position(self.0 & !Self::DATABASE_MASK)
    }
}

const _: () = assert!(Victim::DATABASE_MASK + 1 == super::DATABASE_COUNT as u64);

/// Victims in the order of their eviction. The stored form is `version` and then the victims, each
/// as a little-endian `u64`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Victims {
    /// The version of the state in which the leader chose them. A key with a newer version has been
    /// written since, and is not evicted.
    pub(crate) version: u64,
    pub(crate) list: Vec<Victim>,
}

impl Victims {
    fn to_bytes(&self) -> Vec<u8> {
        let numbers = std::iter::once(self.version).chain(self.list.iter().map(|it| it.0));
        numbers.flat_map(u64::to_le_bytes).collect()
    }

    fn parse(bytes: &[u8]) -> Option<Victims> {
        let ([version, list @ ..], []) = bytes.as_chunks() else {
            return None;
        };
        let list = list.iter().take(VICTIMS_MAX);
        Some(Victims {
            version: u64::from_le_bytes(*version),
            list: list.map(|it| Victim(u64::from_le_bytes(*it))).collect(),
        })
    }
}

impl TableValue for Victims {
    type Owned = Victims;

    fn decode(stored: &StringValue) -> Option<Victims> {
        stored.with_bytes(Victims::parse)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.to_bytes()[..].into());
    }
}

/// The leader's change to the victims.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VictimChange {
    /// Replaces the list.
    Replace(Victims),
    /// Spares the victims at these indexes of the list, because clients have read them.
    Spare(Vec<u16>),
}

impl VictimChange {
    /// Returns the arguments of the QUORATE SET that makes this change. No client can send its
    /// empty command name.
    pub fn to_args(&self) -> [Vec<u8>; 4] {
        let (name, value) = match self {
            VictimChange::Replace(victims) => (REPLACE, victims.to_bytes()),
            VictimChange::Spare(indexes) => {
                let bytes = indexes.iter().flat_map(|index| index.to_le_bytes());
                (SPARE, bytes.collect())
            }
        };
        [Vec::new(), b"SET".into(), name.into(), value]
    }

    /// Reverses [`VictimChange::to_args`]. Returns `None` for any other QUORATE SET.
    pub(crate) fn of_args(args: &[&[u8]]) -> Option<VictimChange> {
        match *args {
            [b"", _, REPLACE, value] => Victims::parse(value).map(VictimChange::Replace),
            [b"", _, SPARE, value] => {
                let indexes = value.as_chunks().0.iter().take(VICTIMS_MAX);
                let indexes = indexes.map(|index| u16::from_le_bytes(*index));
                Some(VictimChange::Spare(indexes.collect()))
            }
            _ => None,
        }
    }
}
