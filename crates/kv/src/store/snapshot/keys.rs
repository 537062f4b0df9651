//! Reads the keys of a snapshot without building a store, for tools that have little memory.

use std::sync::Arc;

use super::block::{DecodedBlock, HEADER_BYTES, OpenEntry};
use super::gauge::Gauge;
use super::loader::LoadError;
use crate::data::{Entry, EntryRef, Pool};
use crate::spill::Spill;
use crate::system::TRANSIT_DATABASE;

/// Decodes the blocks of a snapshot in order, and keeps only a value that continues in the next.
#[derive(Debug)]
pub struct KeyReader {
    open: Option<OpenEntry>,
    spill: Arc<Spill>,
    gauge: Gauge,
}

/// The keys that end in one block.
#[derive(Debug)]
pub struct BlockKeys {
    database: u8,
    entries: Vec<Entry>,
}

impl KeyReader {
    /// Creates a reader that can move the middle of a long list or stream to `spill`.
    pub fn new(spill: Arc<Spill>) -> Self {
        KeyReader {
            open: None,
            spill,
            gauge: Gauge::default(),
        }
    }

    /// Returns the database of a block and the number of keys that begin in it, without decoding it. A reader may
    /// skip all blocks of a database.
    pub fn peek(block: &[u8]) -> Option<(u8, u32)> {
        let [_, database, _, _, count @ ..] = *block.first_chunk::<HEADER_BYTES>()?;
        Some((database, u32::from_le_bytes(count)))
    }

    /// Decodes the next block.
    pub fn block(&mut self, block: &[u8]) -> Result<BlockKeys, LoadError> {
        let block = DecodedBlock::new(block)?;
        let (spills, bytes) = (block.spills, block.uncompressed_bytes());
        if self.open.is_some() && self.gauge.shortage(spills, bytes, &self.spill).is_some() {
            self.spill.write_all();
        }
        let (database, mut entries) = (block.database, block.entries);
        if database > TRANSIT_DATABASE {
            return Err(LoadError::Database { database });
        }
        match (self.open.take(), block.continuation) {
            (None, None) => self.open = block.open,
            (Some(open), Some(rest)) => {
                let mut pool = Pool::default();
                pool.spill = self.gauge.spills.then(|| Arc::clone(&self.spill));
                if let Some(entry) = open.resume(&rest, &mut self.open, &mut pool)? {
                    entries.insert(0, entry);
                    self.open = block.open;
                }
            }
            _ => return Err(LoadError::Malformed),
        }
        Ok(BlockKeys { database, entries })
    }

    /// Fails if the last block ends within a value.
    pub fn finish(self) -> Result<(), LoadError> {
        self.open.map_or(Ok(()), |_| Err(LoadError::Malformed))
    }
}

impl BlockKeys {
    /// Returns the entries, each with its database.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u8, EntryRef<'_>)> {
        self.entries
            .iter()
            .map(|entry| (self.database, entry.view()))
    }
}
