//! Builds a store from snapshot blocks.

use std::sync::Arc;

use thiserror::Error;

use super::block::{DecodedBlock, OpenEntry};
use super::gauge::{Gauge, MEASURED_BYTES};
use crate::data::keyspace::{Builder, PushError, Sweep};
use crate::data::{Database, Due, Entry, ExpiriesBuilder, Placement, Pool, Position};
use crate::runtime::VERSION_OPERATION_BITS;
use crate::spill::Spill;
use crate::store::Store;
use crate::system::{SYSTEM_DATABASE, TRANSIT_DATABASE, counter_of, is_bookkeeping};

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
    placement: Placement,
    /// The databases that are complete.
    databases: Vec<Database>,
    /// The keys of the database being loaded.
    keys: Builder,
    /// Its expiries.
    expiries: ExpiriesBuilder,
    /// An entry that continues in the next block.
    open: Option<OpenEntry>,
    key_count: usize,
    pool: Pool,
    spill: Arc<Spill>,
    gauge: Gauge,
    /// The database and the position of the first key that no sweep has passed.
    swept: (usize, Position),
}

impl SnapshotLoader {
    /// Creates a loader for the state at log index `applied` and log time `time_ms`. See
    /// [`Store::bootstrap`] for `secret`. All data stays in memory.
    pub fn new(secret: [u8; 16], applied: u64, time_ms: u64) -> Self {
        Self::with_spill(secret, applied, time_ms, Spill::in_memory())
    }

    /// Like [`SnapshotLoader::new`], but the loader and its store can move data to `spill`.
    #[doc(hidden)]
    pub fn with_spill(secret: [u8; 16], applied: u64, time_ms: u64, spill: Arc<Spill>) -> Self {
        let placement = Placement::new(secret);
        SnapshotLoader {
            applied,
            time_ms,
            databases: Vec::new(),
            secret,
            keys: Builder::new(placement.clone(), None),
            expiries: ExpiriesBuilder::default(),
            open: None,
            key_count: 0,
            pool: Pool::open(secret),
            spill,
            gauge: Gauge::default(),
            swept: (0, Position::FIRST),
            placement,
        }
    }

    /// Adds the next block.
    pub fn block(&mut self, block: &[u8]) -> Result<(), LoadError> {
        self.decoded_block(DecodedBlock::new(block)?)
    }

    /// Adds the next block, which another thread may have decoded.
    pub fn decoded_block(&mut self, block: DecodedBlock) -> Result<(), LoadError> {
        let (database, continues) = (block.database, block.continuation.is_some());
        if continues != self.open.is_some() {
            return Err(LoadError::Malformed);
        }
        if database > TRANSIT_DATABASE {
            return Err(LoadError::Database { database });
        }
        if usize::from(database) < self.databases.len() {
            return Err(LoadError::OutOfOrder { database });
        }
        if continues && usize::from(database) > self.databases.len() {
            return Err(LoadError::Malformed);
        }
        while self.databases.len() < usize::from(database) {
            self.close_database();
        }
        let shortage = self.gauge.shortage(&block, &self.spill);
        if self.gauge.spills {
            self.pool = Pool::default();
            self.pool.spill = (database != SYSTEM_DATABASE).then(|| Arc::clone(&self.spill));
        }
        if let Some(loaded_bytes) = shortage {
            self.make_room(loaded_bytes);
        }
        if let Some((open, pieces)) = self.open.take().zip(block.continuation) {
            match open.resume(&pieces, &mut self.open, &mut self.pool)? {
                Some(entry) => self.add(database, entry)?,
                // The entry fills the whole block.
                None => return Ok(()),
            }
        }
        for entry in block.entries {
            self.add(database, entry)?;
        }
        self.open = block.open;
        Ok(())
    }

    /// Returns the number of completely loaded keys, as [`Store::total_key_count`] counts them.
    pub fn key_count(&self) -> usize {
        self.key_count
    }

    pub fn finish(mut self) -> Store {
        self.pool = Pool::default();
        while self.databases.len() <= usize::from(TRANSIT_DATABASE) {
            self.close_database();
        }
        let mut store = Store::from_parts(
            self.databases,
            self.secret,
            (self.applied, self.time_ms),
            self.spill,
        );
        store.set_overflow(self.gauge.overflows);
        store
    }

    fn add(&mut self, database: u8, mut entry: Entry) -> Result<(), LoadError> {
        let version = entry.version;
        if version == 0 || version >> VERSION_OPERATION_BITS > self.applied {
            return Err(LoadError::Version { version });
        }
        entry.value.warm().share(&mut self.pool);
        let expiry = Due::of(entry.view()).map(|due| (due, entry.key.clone()));
        self.key_count += usize::from(database != SYSTEM_DATABASE || !is_bookkeeping(&entry.key));
        self.keys.push(entry).map_err(|error| match error {
            PushError::Order => LoadError::OutOfOrder { database },
            PushError::Crowded => LoadError::Malformed,
        })?;
        if let Some((due, key)) = expiry {
            self.expiries.push(due, key);
        }
        Ok(())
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
            *from = self.keys.sweep(*from, &mut sweep);
        }
        self.spill.write_all();
        if !sweep.is_over() || !self.spill.health().state.takes_writes() {
            self.spill.stop_if_out_of_memory();
        }
    }

    fn close_database(&mut self) {
        let counter = counter_of(self.databases.len() as u8 + 1);
        let next = Builder::new(self.placement.clone(), counter);
        let keys = std::mem::replace(&mut self.keys, next);
        let expiries = std::mem::take(&mut self.expiries);
        let database = Database::from_parts(keys.finish(), expiries.finish());
        self.databases.push(database);
    }
}
