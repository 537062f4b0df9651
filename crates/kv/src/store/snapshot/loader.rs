//! Builds a store from snapshot blocks.

use std::sync::Arc;

use thiserror::Error;

use super::block::{Continuation, DecodedBlock, OpenEntry};
use super::gauge::{Gauge, MEASURED_BYTES};
use super::section::{Keys, Section, SectionBuilder};
use crate::data::keyspace::Sweep;
use crate::data::{Database, Deletions, Placement, Pool, Position};
use crate::runtime::VERSION_OPERATION_BITS;
use crate::spill::Spill;
use crate::store::Store;
use crate::system::{SYSTEM_DATABASE, TRANSIT_DATABASE};

/// While memory is short, a loader bales this multiple of the loaded bytes. So it overtakes the new data.
const SWEPT_FACTOR: usize = 4;

/// A failure to load a block. The loader must not be used afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum LoadError {
    /// Caller: a newer release wrote the block.
    #[error(
        "a snapshot block has encoding version {version}, and this program knows versions up to \
         {known}: start the newer version again"
    )]
    NewerVersion {
        version: u8,
        /// The newest version that this release supports.
        known: u8,
    },
    /// Caller: a value has a type from a newer release.
    #[error(
        "a snapshot block has a value of type {kind}, which this program does not know: start the \
         newer version again"
    )]
    UnknownType { kind: u8 },
    /// Caller: the block uses a compression method from a newer release.
    #[error(
        "a snapshot block has compression {compression}, which this program does not know: start the \
         newer version again"
    )]
    UnknownCompression { compression: u8 },
    /// Disk or peer: the block cannot be decoded.
    #[error("a snapshot block is malformed")]
    Malformed,
    /// Disk or peer: an entry does not sort after the previous one.
    #[error("a snapshot block has keys out of order in database {database}")]
    OutOfOrder { database: u8 },
    /// Disk or peer: a key's version is newer than the snapshot.
    #[error(
        "a snapshot block has a key of version {version}, which is outside the snapshot's part of the log"
    )]
    Version { version: u64 },
    /// Disk or peer: the database does not exist.
    #[error("a snapshot block names database {database}, which does not exist")]
    Database { database: u8 },
}

impl LoadError {
    /// Returns true if a newer version of this software can load the block.
    pub fn is_newer(&self) -> bool {
        matches!(
            self,
            LoadError::NewerVersion { .. }
                | LoadError::UnknownType { .. }
                | LoadError::UnknownCompression { .. }
        )
    }
}

/// Builds a [`Store`] from the blocks of a [`Frozen`](crate::Frozen), given in order.
///
/// The loaded store has the same replies, expiries and [`Store::state_hash`] as the original.
/// Invalid input produces an error.
#[derive(Debug)]
pub struct SnapshotLoader {
    secret: [u8; 16],
    applied: u64,
    time_ms: u64,
    /// The databases that are complete, and the number of their keys.
    databases: Vec<Database>,
    key_count: usize,
    /// The keys of the database being loaded.
    keys: Keys,
    /// An entry that continues in the next block.
    open: Option<OpenEntry>,
    deletions: Deletions,
    pool: Pool,
    spill: Arc<Spill>,
    gauge: Gauge,
    /// The database and the position of the first key that no sweep has passed.
    swept: (usize, Position),
    /// The size of the longest section or piece so far.
    longest_bytes: usize,
}

impl SnapshotLoader {
    /// Creates a loader for the state at log index `applied` and log time `time_ms`. See
    /// [`Store::bootstrap`] for `secret`. The loader and its store can move data to `spill`.
    pub fn new(secret: [u8; 16], applied: u64, time_ms: u64, spill: Arc<Spill>) -> Self {
        SnapshotLoader {
            secret,
            applied,
            time_ms,
            databases: Vec::new(),
            key_count: 0,
            keys: Keys::new(0, Placement::new(secret), applied),
            open: None,
            deletions: Deletions::default(),
            pool: Pool::open(secret),
            spill,
            gauge: Gauge::default(),
            swept: (0, Position::FIRST),
            longest_bytes: 0,
        }
    }

    /// Adds the next block.
    pub fn block(&mut self, block: &[u8]) -> Result<(), LoadError> {
        self.decoded_block(DecodedBlock::new(block)?)
    }

    /// Adds the next block, which another thread may have decoded.
    pub fn decoded_block(&mut self, block: DecodedBlock) -> Result<(), LoadError> {
        self.section(self.section_builder().build_one(block)?)
    }

    /// Returns a builder for some of the blocks that are still to come.
    pub fn section_builder(&self) -> SectionBuilder {
        SectionBuilder {
            placement: Placement::new(self.secret),
            applied: self.applied,
            spill: self.gauge.was_short.then(|| Arc::clone(&self.spill)),
        }
    }

    /// Adds the next section.
    pub fn section(&mut self, mut section: Section) -> Result<(), LoadError> {
        let (database, continues) = (section.keys.database, section.continuation.is_some());
        if continues != self.open.is_some() {
            return Err(LoadError::Malformed);
        }
        if let Some(part) = section.deletions {
            let version_max =
                self.applied << VERSION_OPERATION_BITS | ((1 << VERSION_OPERATION_BITS) - 1);
            return (self.deletions.decode(&part, version_max)).ok_or(LoadError::Malformed);
        }
        if database < self.keys.database {
            return Err(LoadError::OutOfOrder { database });
        }
        if continues && database > self.keys.database {
            return Err(LoadError::Malformed);
        }
        while self.keys.database < database {
            self.close_database();
        }
        let bytes = section.uncompressed_bytes();
        let cut_bytes = (section.continuation.as_ref()).map_or(0, Continuation::cut_bytes);
        self.longest_bytes = self.longest_bytes.max(bytes).max(cut_bytes);
        let shortage = self.gauge.shortage(section.spills, bytes, &self.spill);
        if self.gauge.spills {
            self.pool = Pool::default();
            self.pool.spill = (database != SYSTEM_DATABASE).then(|| Arc::clone(&self.spill));
        }
        if let Some(loaded_bytes) = shortage {
            self.make_room(loaded_bytes);
        }
        if let Some((open, rest)) = self.open.take().zip(section.continuation) {
            let Some(mut entry) = open.resume(&rest, &mut self.open, &mut self.pool)? else {
                // The entry fills the whole section.
                return Ok(());
            };
            entry.value.warm().share(&mut self.pool);
            self.keys.push(entry)?;
        }
        if self.pool.is_open() {
            section.keys.segments.share(&mut self.pool);
        }
        self.open = section.open;
        self.keys.append(section.keys)
    }

    /// Returns the number of completely loaded keys, as [`Store::total_key_count`] counts them.
    pub fn key_count(&self) -> usize {
        self.key_count + self.keys.count
    }

    pub fn finish(mut self) -> Store {
        self.pool = Pool::default();
        while self.keys.database <= TRANSIT_DATABASE {
            self.close_database();
        }
        let mut store = Store::from_parts(
            self.databases,
            self.secret,
            (self.applied, self.time_ms),
            self.spill,
        );
        store.state.absence.deletions = self.deletions;
        store.longest.include(self.longest_bytes);
        store.state.set_overflow(self.gauge.overflows);
        store
    }

    /// Moves loaded data to the disk.
    fn make_room(&mut self, loaded_bytes: usize) {
        let work_bytes = SWEPT_FACTOR * loaded_bytes.max(MEASURED_BYTES);
        let (mut sweep, (number, from)) =
            (Sweep::new(Some(&self.spill), work_bytes), &mut self.swept);
        while !sweep.is_over()
            && let Some(database) = self.databases.get_mut(*number)
        {
            match database.sweep(*from, &mut sweep, &mut |_, _| false) {
                Some(next) => *from = next,
                None => (*number, *from) = (*number + 1, Position::FIRST),
            }
        }
        if !sweep.is_over() {
            *from = self.keys.segments.sweep(*from, &mut sweep);
        }
        self.spill.write_all();
        if !sweep.is_over() || !self.spill.health().state.takes_writes() {
            self.spill.stop_if_out_of_memory();
        }
    }

    fn close_database(&mut self) {
        let placement = Placement::new(self.secret);
        let next = Keys::new(self.keys.database + 1, placement, self.applied);
        let keys = std::mem::replace(&mut self.keys, next);
        self.key_count += keys.count;
        self.databases.push(keys.finish());
    }
}
