//! Encodes the data set for snapshots, and loads it again.
//!
//! [`Store::freeze`](crate::Store::freeze) cheaply creates a [`Frozen`] view. Another thread
//! encodes it into [`Blocks`], while the store copies shared data before changing it.
//! [`SnapshotLoader`] rebuilds a store from the blocks, and shares equal parts again (module `pool`).
//!
//! Blocks are compressed one by one, so checks, transfers and backups handle a file as it is. A block
//! also decodes without its neighbours, so threads can build [`Section`]s of a store.
//!
//! # Block encoding
//! Numbers are little-endian. A block holds entries of one database, sorted by slot, keyed hash and
//! key. Blocks are sorted by database, then position. Replicas of one log produce identical
//! blocks.
//!
//! | bytes | field |
//! | ---: | --- |
//! | 1 | version of the encoding, 1 to 5 |
//! | 1 | number of the database |
//! | 1 | compression of the entries: 0 none, 1 [LZ4](crate::data::compression) |
//! | 1 | flags: 1 when the block begins with the rest of the last entry of the block before |
//! | 4 | number of entries that begin here |
//! | | the entries |
//!
//! | bytes | field of an entry |
//! | ---: | --- |
//! | 1 | kind of the value: eight times the number of its type, and its form |
//! | 1 | flags: 1 when the key expires |
//! | 8 | version: the log position of the last change |
//! | 8 | when it expires, in milliseconds since the epoch; absent without the flag |
//! | 4 | length of the key |
//! | | the key |
//! | | the value, in pieces |
//!
//! | bytes | field of a piece |
//! | ---: | --- |
//! | 4 | length; the highest bit is set when the value has another piece |
//! | | as many bytes, whose meaning is the type's |
//!
//! An entry can continue in the next block after any piece, so neither side needs to copy a large
//! value. A string has one of three forms: 1 is an 8-byte integer, 2 is text, and 3 is text with
//! spare capacity.
//!
//! Encoding 3 is encoding 2 of a state with `spill yes`. It tells a loader to make bales, long before that reaches the
//! settings in the system database.
//!
//! From feature level 11, blocks of encoding 4 follow the keys, with the [record of deletions](crate::data::Deletions)
//! unless that is empty. Their headers name the transit database and no entries. Each has two 8-byte versions for each
//! database: first those of the last loss of traces, and then those of the last swap. Traces follow, each with a
//! 4-byte hash and an 8-byte version.
//!
//! From that level on, a piece of more than 1 MiB is cut, so that no writer, check or transfer holds a long element
//! whole. Its entry's block ends with an empty piece. Blocks of encoding 5 follow, which continue that entry. Each has
//! the 4-byte length field of the whole piece, and then its next *fragment* of up to 1 MiB.
//!
//! Encoding 1 is used below feature level 2. It has only strings, each in one piece, and no
//! compression or block flags. An integer's piece has no length. Blocks are compressed only from
//! feature level 3 on.
//!
//! The first block always exists, even without entries, so that an empty snapshot still names its
//! encoding.

mod block;
mod frozen;
mod gauge;
mod keys;
mod loader;
mod section;

pub use self::block::{BLOCK_BYTES_TARGET, DecodedBlock};
pub use self::frozen::{Blocks, Frozen};
pub use self::keys::{BlockKeys, KeyReader};
pub use self::loader::{LoadError, SnapshotLoader};
pub use self::section::{Section, SectionBuilder};

#[cfg(test)]
mod tests;
