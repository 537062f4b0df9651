//! Receiving a snapshot in pieces.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;
use vfs::{File, Vfs};

use crate::error::failed;
use crate::format::{RECEIVING_SUFFIX, receiving_name};
use crate::load::load_with;
use crate::writer::publish;
use crate::{
    DamageKind, Directory, FileId, Found, Load, Meta, Reader, SnapshotError, Unloadable, Watch,
};

/// Bytes received between syncs. This is more than the writer uses, because no commit waits for the
/// log of a lagging node.
const SYNC_BYTES: u64 = 8 << 20;

/// A failure to receive a snapshot.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReceiveError {
    /// Peer: the piece does not begin where the last one ended. Nothing was written.
    #[error("a piece of a snapshot begins at {offset}, not at {expected}")]
    Offset { offset: u64, expected: u64 },
    /// Peer: the piece goes beyond the end of the file. Nothing was written.
    #[error("a piece of a snapshot ends at {end}, and the file has {bytes} bytes")]
    TooLong { end: u64, bytes: u64 },
    #[error("only {received} of {bytes} bytes of a snapshot have arrived")]
    Incomplete { received: u64, bytes: u64 },
    /// Peer or disk: the complete file differs from its announcement or does not load. It was
    /// deleted, so the next attempt starts over.
    #[error(transparent)]
    Useless(SnapshotError),
    /// Disk: the file could not be written or read, or the caller stopped it.
    #[error(transparent)]
    File(#[from] SnapshotError),
}

/// Receives one file.
///
/// The partial file survives a drop or a restart, and [`Receiver::begin`] resumes after its last
/// intact block. A disk error deletes it, because a bad sector would make every attempt fail.
///
/// On a full disk, the receiver tries [`Directory::make_room`] once. If that is not enough, it
/// deletes the partial file to leave the space to the log.
pub struct Receiver {
    directory: Directory,
    file: Box<dyn File>,
    path: PathBuf,
    id: FileId,
    /// The length of the file's accepted prefix.
    received_bytes: u64,
    synced_bytes: u64,
}

impl Receiver {
    /// Starts or resumes receiving a file, and returns the offset at which the sender must
    /// continue. Other partial files are deleted.
    pub fn begin(directory: &Directory, id: FileId) -> Result<(Receiver, u64), SnapshotError> {
        Receiver::begin_watched(directory, id, &mut |_, _| true)
    }

    /// Like [`Receiver::begin`], but reports progress while it checks the partial file. If `watch`
    /// cancels, the file stays and [`SnapshotError::Stopped`] is returned.
    pub fn begin_watched(
        directory: &Directory,
        id: FileId,
        watch: &mut Watch<'_>,
    ) -> Result<(Receiver, u64), SnapshotError> {
        let vfs: Arc<dyn Vfs> = directory.vfs().clone();
        let name = receiving_name(&id);
        let path = directory.path().join(&name);
        let names = directory.names()?.into_iter();
        let others = names.filter(|other| {
            let is_partial = other.ends_with(&format!(".{RECEIVING_SUFFIX}"));
            is_partial && *other != name
        });
        let others = others.map(|other| directory.path().join(other)).collect();
        directory.remove(others)?;
        let is_there = vfs.exists(&path).map_err(failed("looking", &path))?;
        let reopened = is_there.then(|| reopen(vfs.as_ref(), &path, &id, watch));
        let (file, received_bytes) = match reopened {
            None => (create(directory, &path)?, 0),
            Some(Ok(reopened)) => reopened,
            Some(Err(SnapshotError::Stopped)) => return Err(SnapshotError::Stopped),
            // The read error may be permanent, so start over.
            Some(Err(_)) => {
                directory.remove(vec![path.clone()])?;
                (create(directory, &path)?, 0)
            }
        };
        let receiver = Receiver {
            directory: directory.clone(),
            file,
            path,
            id,
            received_bytes,
            synced_bytes: 0,
        };
        Ok((receiver, received_bytes))
    }

    /// Appends the next piece. A piece at any other offset is refused and changes nothing.
    pub fn chunk(&mut self, offset: u64, bytes: &[u8]) -> Result<(), ReceiveError> {
        let expected = self.received_bytes;
        if offset != expected {
            return Err(ReceiveError::Offset { offset, expected });
        }
        let end = offset.saturating_add(bytes.len() as u64);
        if end > self.id.bytes {
            let bytes = self.id.bytes;
            return Err(ReceiveError::TooLong { end, bytes });
        }
        let mut written = self.file.write_all_at(offset, bytes);
        if written.as_ref().is_err_and(vfs::is_no_space) {
            self.directory.make_room()?;
            written = self.file.write_all_at(offset, bytes);
        }
        if let Err(source) = written {
            self.directory.remove(vec![self.path.clone()])?;
            return Err(failed("writing", &self.path)(source).into());
        }
        self.received_bytes = end;
        if self.received_bytes - self.synced_bytes >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(())
    }

    /// Syncs the file, or fails if bytes are missing. It counts as a snapshot only after
    /// [`Received::load`].
    pub fn complete(mut self) -> Result<Received, ReceiveError> {
        if self.received_bytes != self.id.bytes {
            return Err(ReceiveError::Incomplete {
                received: self.received_bytes,
                bytes: self.id.bytes,
            });
        }
        self.sync()?;
        Ok(Received {
            directory: self.directory,
            path: self.path,
            id: self.id,
        })
    }

    pub fn id(&self) -> FileId {
        self.id
    }

    /// Returns the offset of the next piece.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    fn sync(&mut self) -> Result<(), SnapshotError> {
        if let Err(source) = self.file.sync_data() {
            // After a failed sync the disk's content is unknown. Neither another sync nor a read
            // can establish it; see `vfs`.
            self.directory.remove(vec![self.path.clone()])?;
            return Err(failed("syncing", &self.path)(source));
        }
        self.synced_bytes = self.received_bytes;
        Ok(())
    }
}

/// A complete and durable file that has not been verified yet. If this is dropped, the next
/// [`Receiver::begin`] finds the file again.
#[must_use = "a file that was received has no name yet"]
pub struct Received {
    directory: Directory,
    path: PathBuf,
    id: FileId,
}

impl Received {
    /// Checks that this release can load the file's head. Deletes the file if not.
    pub fn check_head<L: Load>(self) -> Result<Received, ReceiveError> {
        let begun = Reader::open(self.vfs().as_ref(), &self.path).and_then(|(meta, _)| {
            L::begin(&meta).map_err(|reason| SnapshotError::unloadable(&self.path, reason))
        });
        match begun {
            Ok(_) => Ok(self),
            Err(error) => {
                self.discard();
                Err(ReceiveError::Useless(error))
            }
        }
    }

    /// Deletes the file. If that fails, the next transfer or snapshot finds it again.
    pub fn discard(self) {
        let _ = self.directory.remove(vec![self.path]);
    }

    /// Loads the file, then durably gives it its final name. This order ensures that a restart
    /// never finds a received snapshot that does not load.
    ///
    /// A file that fails to load is deleted, so that the next transfer starts over. It stays if
    /// `watch` cancels.
    pub fn load<L: Load>(self, watch: &mut Watch<'_>) -> Result<(L::State, Found), ReceiveError> {
        self.load_with(L::begin, watch)
    }

    /// Like [`Received::load`], but `begin` creates the loader.
    pub fn load_with<L: Load>(
        self,
        begin: impl FnOnce(&Meta) -> Result<L, Unloadable>,
        watch: &mut Watch<'_>,
    ) -> Result<(L::State, Found), ReceiveError> {
        let scope = (self.id.cluster, self.id.group);
        let loaded = load_with(begin, self.vfs().as_ref(), &self.path, scope, watch);
        let loaded = loaded.and_then(|(state, report)| match report.id() == self.id {
            true => Ok((state, report)),
            false => Err(SnapshotError::damaged(&self.path, 0, DamageKind::Other)),
        });
        let (state, report) = match loaded {
            Ok(loaded) => loaded,
            Err(SnapshotError::Stopped) => return Err(SnapshotError::Stopped.into()),
            Err(error) => {
                self.discard();
                return Err(ReceiveError::Useless(error));
            }
        };
        let path = self.directory.finished_path(self.id.index, self.id.term);
        publish(self.vfs().as_ref(), &self.path, &path)?;
        Ok((state, report.at(path)))
    }

    /// Returns the file's temporary path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn vfs(&self) -> &Arc<dyn Vfs> {
        self.directory.vfs()
    }
}

/// Opens a partial file and returns the length of its intact prefix.
fn reopen(
    vfs: &dyn Vfs,
    path: &Path,
    id: &FileId,
    watch: &mut Watch<'_>,
) -> Result<(Box<dyn File>, u64), SnapshotError> {
    let intact = intact_bytes(vfs, path, id, watch)?;
    let file = vfs.open(path).map_err(failed("opening", path))?;
    Ok((file, intact))
}

fn create(directory: &Directory, path: &Path) -> Result<Box<dyn File>, SnapshotError> {
    let mut created = directory.vfs().create(path);
    if created.as_ref().is_err_and(vfs::is_no_space) {
        directory.make_room()?;
        created = directory.vfs().create(path);
    }
    created.map_err(failed("creating", path))
}

/// Returns the length of a partial file's intact prefix. A crash may have lost any unsynced sector.
fn intact_bytes(
    vfs: &dyn Vfs,
    path: &Path,
    id: &FileId,
    watch: &mut Watch<'_>,
) -> Result<u64, SnapshotError> {
    let (_, mut reader) = match Reader::open(vfs, path) {
        Ok(opened) => opened,
        Err(error @ SnapshotError::Io { .. }) => return Err(error),
        Err(_) => return Ok(0),
    };
    let header = reader.header();
    let same = (header.cluster, header.group, header.index, header.term)
        == (id.cluster, id.group, id.index, id.term);
    if !same {
        return Ok(0);
    }
    let mut intact = reader.offset();
    loop {
        match reader.next_block() {
            Ok(Some(_)) => {
                intact = reader.offset();
                if !watch(intact, reader.file_bytes()) {
                    return Err(SnapshotError::Stopped);
                }
            }
            // The whole file is there already.
            Ok(None) => return Ok(reader.offset().min(id.bytes)),
            Err(error @ SnapshotError::Io { .. }) => return Err(error),
            Err(_) => return Ok(intact.min(id.bytes)),
        }
    }
}
