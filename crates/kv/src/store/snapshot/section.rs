//! Builds the keys of consecutive blocks, without the blocks before them.
//!
//! That is most of a load, so threads share it. The [loader](super::SnapshotLoader) does what needs the whole
//! snapshot: it checks the order between sections, shares copies, continues large values and merges the expiries.

use std::sync::Arc;

use super::block::{Continuation, DecodedBlock, OpenEntry};
use super::loader::LoadError;
use crate::data::keyspace::{Builder, PushError, Sweep};
use crate::data::{Database, Due, Entry, ExpiriesBuilder, Placement, Pool, Position};
use crate::runtime::VERSION_OPERATION_BITS;
use crate::spill::Spill;
use crate::system::{SYSTEM_DATABASE, TRANSIT_DATABASE, counter_of, is_bookkeeping};

/// Turns blocks into [`Section`]s, on any thread.
#[derive(Debug)]
pub struct SectionBuilder {
    pub(super) placement: Placement,
    /// The snapshot's last entry.
    pub(super) applied: u64,
    /// Takes the values, once the memory has been short.
    pub(super) spill: Option<Arc<Spill>>,
}

/// Consecutive blocks of one database, as segments and sorted expiries.
#[derive(Debug)]
pub struct Section {
    pub(super) spills: bool,
    uncompressed_bytes: usize,
    /// The rest of the entry that the previous section has left open. Invariant: if that entry goes on, this section
    /// is one block, and has no keys.
    pub(super) continuation: Option<Continuation>,
    pub(super) keys: Keys,
    /// The entry that continues in the next section.
    pub(super) open: Option<OpenEntry>,
    /// An encoded part of the record of deletions. The section then has nothing else.
    pub(super) deletions: Option<Vec<u8>>,
}

/// Some neighbouring keys of one database.
#[derive(Debug)]
pub(super) struct Keys {
    pub(super) database: u8,
    applied: u64,
    pub(super) segments: Builder,
    expiries: ExpiriesBuilder,
    /// The keys that [`Store::total_key_count`](crate::Store::total_key_count) counts.
    pub(super) count: usize,
}

impl SectionBuilder {
    /// Builds consecutive blocks. A section ends with its database, and where a value spans more than two blocks.
    pub fn build(&self, blocks: impl Iterator<Item = Vec<u8>>) -> Result<Vec<Section>, LoadError> {
        let mut sections: Vec<Section> = Vec::new();
        for block in blocks {
            let block = DecodedBlock::new(&block)?;
            match sections.last_mut().filter(|last| last.takes(&block)) {
                Some(last) => last.push(block)?,
                None => sections.push(self.begin(block)?),
            }
        }
        for section in &mut sections {
            section.keys.expiries.sort();
            self.bale(section);
        }
        Ok(sections)
    }

    /// Builds one block. Its few expiries stay unsorted, because many short runs would merge slowly.
    pub(super) fn build_one(&self, block: DecodedBlock) -> Result<Section, LoadError> {
        let mut section = self.begin(block)?;
        self.bale(&mut section);
        Ok(section)
    }

    fn begin(&self, mut block: DecodedBlock) -> Result<Section, LoadError> {
        let database = block.database;
        if database > TRANSIT_DATABASE {
            return Err(LoadError::Database { database });
        }
        let mut section = Section {
            spills: block.spills,
            uncompressed_bytes: 0,
            continuation: block.continuation.take(),
            keys: Keys::new(database, self.placement.clone(), self.applied),
            open: None,
            deletions: block.deletions.take(),
        };
        section.push(block)?;
        Ok(section)
    }

    fn bale(&self, section: &mut Section) {
        if let Some(spill) = &self.spill {
            let mut sweep = Sweep::new(Some(spill), usize::MAX);
            section.keys.segments.sweep(Position::FIRST, &mut sweep);
            spill.write_all();
        }
    }
}

impl Section {
    /// Returns the size of its blocks before compression.
    pub fn uncompressed_bytes(&self) -> usize {
        self.uncompressed_bytes
    }

    /// Returns false for a block that is the loader's business. A value of many blocks is, because it must be shared
    /// or spilled while it grows.
    fn takes(&self, block: &DecodedBlock) -> bool {
        let fits = match (&self.open, &block.continuation) {
            (None, None) => self.continuation.as_ref().is_none_or(|it| it.is_last),
            (Some(_), Some(rest)) => rest.is_last,
            _ => false,
        };
        let has_keys = self.deletions.is_none() && block.deletions.is_none();
        fits && has_keys && (block.database, block.spills) == (self.keys.database, self.spills)
    }

    fn push(&mut self, block: DecodedBlock) -> Result<(), LoadError> {
        self.uncompressed_bytes += block.uncompressed_bytes();
        if let Some((open, rest)) = self.open.take().zip(block.continuation) {
            let entry = open.resume(&rest, &mut None, &mut Pool::default())?;
            self.keys.push(entry.ok_or(LoadError::Malformed)?)?;
        }
        self.open = block.open;
        (block.entries.into_iter()).try_for_each(|entry| self.keys.push(entry))
    }
}

impl Keys {
    pub(super) fn new(database: u8, placement: Placement, applied: u64) -> Keys {
        Keys {
            database,
            applied,
            segments: Builder::new(placement, counter_of(database)),
            expiries: ExpiriesBuilder::default(),
            count: 0,
        }
    }

    pub(super) fn push(&mut self, entry: Entry) -> Result<(), LoadError> {
        let version = entry.version;
        if version == 0 || version >> VERSION_OPERATION_BITS > self.applied {
            return Err(LoadError::Version { version });
        }
        let expiry = Due::of(entry.view()).map(|due| (due, entry.key.clone()));
        self.count += usize::from(self.database != SYSTEM_DATABASE || !is_bookkeeping(&entry.key));
        let pushed = self.segments.push(entry);
        pushed.map_err(|error| load_error(error, self.database))?;
        if let Some((due, key)) = expiry {
            self.expiries.push(due, key);
        }
        Ok(())
    }

    /// Adds the keys that follow.
    pub(super) fn append(&mut self, next: Keys) -> Result<(), LoadError> {
        let appended = self.segments.append(next.segments);
        appended.map_err(|error| load_error(error, self.database))?;
        self.expiries.append(next.expiries);
        self.count += next.count;
        Ok(())
    }

    pub(super) fn finish(self) -> Database {
        Database::from_parts(self.segments.finish(), self.expiries.finish())
    }
}

fn load_error(error: PushError, database: u8) -> LoadError {
    match error {
        PushError::Order => LoadError::OutOfOrder { database },
        PushError::Crowded => LoadError::Malformed,
    }
}
