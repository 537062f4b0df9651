//! Loads a state from a file, reading and checking each byte once.

use std::path::Path;

use vfs::Vfs;

use crate::{Meta, Reader, Report, SnapshotError, Watch};

/// Builds a state from the head and blocks of a file.
pub trait Load: Sized {
    type State;

    /// Starts loading. Fails if the head is invalid or belongs to another position.
    fn begin(meta: &Meta) -> Result<Self, Unloadable>;

    /// Adds the next block. A malformed block fails this call or a later one.
    fn block(&mut self, block: Vec<u8>) -> Result<(), Unloadable>;

    /// Returns the state after the last block. Fails if the state is incomplete.
    fn finish(self) -> Result<Self::State, Unloadable>;
}

/// The reason why a file with correct checksums yields no state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unloadable {
    pub reason: String,
    /// True if the file needs a newer release and is not damaged.
    pub is_newer: bool,
}

/// Loads a file of this cluster and group into memory, without changing the disk.
///
/// Returns [`SnapshotError::Stopped`] if `watch` cancels. [`SnapshotError::is_damage`] classifies
/// other errors.
pub fn load<L: Load>(
    vfs: &dyn Vfs,
    path: &Path,
    scope: (u64, u64),
    watch: &mut Watch<'_>,
) -> Result<(L::State, Report), SnapshotError> {
    load_with(L::begin, vfs, path, scope, watch)
}

pub(crate) fn load_with<L: Load>(
    begin: impl FnOnce(&Meta) -> Result<L, Unloadable>,
    vfs: &dyn Vfs,
    path: &Path,
    (cluster, group): (u64, u64),
    watch: &mut Watch<'_>,
) -> Result<(L::State, Report), SnapshotError> {
    let (meta, reader) = Reader::open(vfs, path)?;
    if (meta.cluster, meta.group) != (cluster, group) {
        return Err(SnapshotError::OtherCluster {
            path: path.to_path_buf(),
            cluster,
            group,
            found_cluster: meta.cluster,
            found_group: meta.group,
        });
    }
    reader.load_with(begin, meta, watch)
}

impl Reader {
    /// Like [`load`], for a reader that stands before its first block.
    pub fn load<L: Load>(
        self,
        meta: Meta,
        watch: &mut Watch<'_>,
    ) -> Result<(L::State, Report), SnapshotError> {
        self.load_with(L::begin, meta, watch)
    }

    /// Like [`Reader::load`], for a loader that needs more arguments than [`Load::begin`] has.
    pub fn load_with<L: Load>(
        mut self,
        begin: impl FnOnce(&Meta) -> Result<L, Unloadable>,
        meta: Meta,
        watch: &mut Watch<'_>,
    ) -> Result<(L::State, Report), SnapshotError> {
        let path = self.path().to_owned();
        let of_state = |unloadable: Unloadable| SnapshotError::unloadable(&path, unloadable);
        let mut loader = begin(&meta).map_err(of_state)?;
        while let Some(block) = self.next_block()? {
            loader.block(block).map_err(of_state)?;
            if !watch(self.offset(), self.file_bytes()) {
                return Err(SnapshotError::Stopped);
            }
        }
        let state = loader.finish().map_err(of_state)?;
        Ok((state, self.report(meta)))
    }
}
