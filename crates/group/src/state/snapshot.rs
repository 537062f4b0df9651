//! Snapshots of the replicated state, for writing and loading.

use std::sync::Arc;

use bytes::Bytes;
use kv::export::{CutError, LentValues};
use kv::{DecodedBlock, Frozen, LoadError, Section, SectionBuilder, Spill};
use raft::SnapshotMeta;
use snapshot::Unloadable;

use crate::state::Machine;
use crate::state::head::{Head, HeadError};

/// The reason why a snapshot fails if its blocks end early.
pub const GAVE_WAY: &str = "the snapshot did not end before the old values of changed keys had filled this node's \
    memory, so the node gave it up and will try again; if this repeats, check the disk or add memory";

/// The frozen state after one entry, which a background thread writes.
///
/// Write `head`, then the blocks of `frozen`; [`SnapshotLoader`] expects that order. Report the
/// result with `Replica::snapshot_written` or `Group::snapshot_failed`. No
/// other snapshot starts before that.
#[derive(Debug)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    /// All of the state that is not a key. Opaque outside this crate.
    pub head: Bytes,
    /// The keys.
    pub frozen: Frozen,
}

/// Rebuilds the state from a snapshot's head and blocks. Run it in a background thread, because its
/// time grows with the data.
#[derive(Debug)]
pub struct SnapshotLoader {
    head: Head,
    keys: kv::SnapshotLoader,
    bytes: u64,
}

/// Also checks that the head and the file's header name the same entry.
impl snapshot::Load for SnapshotLoader {
    type State = LoadedSnapshot;

    fn begin(meta: &snapshot::Meta) -> Result<Self, Unloadable> {
        SnapshotLoader::begin_with(meta, &Spill::in_memory())
    }

    fn block(&mut self, block: Vec<u8>) -> Result<(), Unloadable> {
        Ok(SnapshotLoader::block(self, &block)?)
    }

    fn finish(self) -> Result<LoadedSnapshot, Unloadable> {
        Ok(SnapshotLoader::finish(self)?)
    }
}

impl From<SnapshotError> for Unloadable {
    fn from(error: SnapshotError) -> Self {
        Unloadable {
            reason: error.reason,
            is_newer: error.is_newer,
        }
    }
}

/// A state that was read back, for `Replica::open` or `Replica::install`.
#[derive(Debug)]
pub struct LoadedSnapshot {
    pub meta: SnapshotMeta,
    pub(crate) machine: Machine,
    /// Bytes of its head and blocks before compression.
    pub bytes: u64,
}

/// A state that is no longer needed. Freeing it takes time, so drop it on another thread.
#[derive(Debug)]
pub struct Retired(pub(crate) Machine);

impl Retired {
    /// Returns the data that a snapshot has replaced.
    pub fn store(&self) -> &kv::Store {
        &self.0.store
    }
}

impl From<LoadedSnapshot> for Retired {
    fn from(snapshot: LoadedSnapshot) -> Self {
        Retired(snapshot.machine)
    }
}

/// A snapshot cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct SnapshotError {
    reason: String,
    /// The snapshot is intact but needs a newer release.
    is_newer: bool,
}

impl SnapshotError {
    pub(crate) fn new(reason: String) -> Self {
        let is_newer = false;
        SnapshotError { reason, is_newer }
    }

    /// Returns true if the snapshot is intact but needs a newer release.
    pub fn is_newer(&self) -> bool {
        self.is_newer
    }
}

impl From<HeadError> for SnapshotError {
    fn from(error: HeadError) -> Self {
        SnapshotError {
            is_newer: error.is_newer(),
            reason: error.to_string(),
        }
    }
}

impl From<LoadError> for SnapshotError {
    fn from(error: LoadError) -> Self {
        SnapshotError {
            is_newer: error.is_newer(),
            reason: error.to_string(),
        }
    }
}

impl LoadedSnapshot {
    /// Returns the hash by which running nodes compare this state.
    pub fn rolling_hash(&self) -> u64 {
        self.machine.rolling_hash()
    }

    /// Returns the replicated state.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the data.
    pub fn store(&self) -> &kv::Store {
        &self.machine.store
    }

    /// Closes the state of a shard that founds a new group. An unsharded state stays as it is.
    pub fn close_shard(&mut self) {
        if self.store().shards().is_sharded() {
            self.machine.store.close_shard();
        }
    }

    /// See [`kv::Store::note_restore`].
    pub fn note_restore(&mut self) {
        self.machine.store.note_restore();
    }

    /// See [`kv::Store::add_lent_values`].
    pub fn add_lent_values(&mut self, values: LentValues) -> Result<usize, CutError> {
        self.machine.store.add_lent_values(values)
    }

    /// Removes users and passwords, and returns the state for writing.
    pub fn without_users(mut self) -> Snapshot {
        self.machine.store.state_mut().remove_users();
        self.freeze()
    }

    /// Returns the state for writing.
    pub fn freeze(&self) -> Snapshot {
        let head = self.machine.head(self.meta.clone());
        Snapshot {
            meta: self.meta.clone(),
            head: head
                .expect("a snapshot has a bootstrap record")
                .encode()
                .into(),
            frozen: self.machine.store.freeze(),
        }
    }
}

impl SnapshotLoader {
    /// Like [`snapshot::Load::begin`], for a state that can move data to `spill`.
    pub fn begin_with(meta: &snapshot::Meta, spill: &Arc<Spill>) -> Result<Self, Unloadable> {
        let loader = SnapshotLoader::new(&meta.head, Arc::clone(spill))?;
        let last = loader.meta().last;
        if (last.index.0, last.term.0) == (meta.index, meta.term) {
            return Ok(loader);
        }
        let reason = format!(
            "its head names entry {} of term {}, but its header names entry {} of term {}",
            last.index, last.term, meta.index, meta.term
        );
        Err(SnapshotError::new(reason).into())
    }

    /// Starts loading a state that can move data to `spill`. Fails if the head is malformed or too new.
    pub fn new(head: &[u8], spill: Arc<Spill>) -> Result<Self, SnapshotError> {
        let bytes = head.len() as u64;
        let head = Head::decode(head)?;
        if head.meta.conf.is_empty() {
            return Err(SnapshotError::new(
                "the snapshot names no members".to_owned(),
            ));
        }
        let keys = kv::SnapshotLoader::new(
            head.bootstrap.secret,
            head.meta.last.index.0,
            head.meta.time_ms,
            spill,
        );
        Ok(SnapshotLoader { head, keys, bytes })
    }

    pub fn meta(&self) -> &SnapshotMeta {
        &self.head.meta
    }

    /// Adds the next block. Fails if it is malformed.
    pub fn block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.decoded_block(DecodedBlock::new(block)?)
    }

    /// Adds the next block, which another thread may have decoded.
    pub fn decoded_block(&mut self, block: DecodedBlock) -> Result<(), SnapshotError> {
        self.bytes += block.uncompressed_bytes() as u64;
        Ok(self.keys.decoded_block(block)?)
    }

    /// Returns a builder for some of the blocks that are still to come. It can work on another thread.
    pub fn section_builder(&self) -> SectionBuilder {
        self.keys.section_builder()
    }

    /// Adds the next section.
    pub fn section(&mut self, section: Section) -> Result<(), SnapshotError> {
        self.bytes += section.uncompressed_bytes() as u64;
        Ok(self.keys.section(section)?)
    }

    /// Returns the state. Fails if the number of keys differs from the head's.
    pub fn finish(self) -> Result<LoadedSnapshot, SnapshotError> {
        let (keys, expected) = (self.keys.key_count() as u64, self.head.keys);
        if keys != expected {
            return Err(SnapshotError::new(format!(
                "the snapshot's head announces {expected} keys, but its blocks hold {keys}"
            )));
        }
        let store = self.keys.finish();
        Ok(LoadedSnapshot {
            meta: self.head.meta.clone(),
            machine: Machine::of_snapshot(self.head, store),
            bytes: self.bytes,
        })
    }
}

/// Returns a loader of keys for a snapshot, without the checks of [`SnapshotLoader`]. A tool may give it
/// only some of the blocks.
pub fn key_loader(meta: &snapshot::Meta) -> Result<kv::SnapshotLoader, SnapshotError> {
    let secret = Head::decode(&meta.head)?.bootstrap.secret;
    Ok(kv::SnapshotLoader::new(
        secret,
        meta.index,
        meta.time_ms,
        Spill::in_memory(),
    ))
}
