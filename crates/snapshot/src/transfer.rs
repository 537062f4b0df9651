//! The decisions at both ends of a snapshot transfer. The server and the simulator provide the
//! connection.
//!
//! ```text
//! sender: TransferSource                  receiver: Directory
//! begin()        the newest file  ---->   answer_offer()
//!                                 <----   Unwanted: its state reaches as far
//! resume_with()                   <----   HasPart: it has begun with another file
//!                that file, or the
//!                newest again     ---->   answer_offer()
//!                                 <----   Take: Receiver::begin says from which byte on
//! ```
//!
//! The sender verifies a file before it first sends it. Otherwise a follower would load and reject
//! the same damaged file again and again.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::{Directory, FileId, SnapshotError, Source, Watch, verify_watched};

/// The number of files that [`CheckedFiles`] remembers: more than a directory ever has.
const CHECKED_MAX: usize = 4;

/// The files that this process has written, or read to the end, and found good. Clones share one list.
#[derive(Clone, Debug, Default)]
pub struct CheckedFiles(Arc<Mutex<BTreeSet<FileId>>>);

impl CheckedFiles {
    /// Adds a file. The oldest ones are forgotten.
    pub fn add(&self, file: FileId) {
        let mut files = self.lock();
        files.insert(file);
        while files.len() > CHECKED_MAX {
            files.pop_first();
        }
    }

    /// Forgets a file, so that it is read again before it is sent.
    pub fn remove(&self, file: FileId) {
        self.lock().remove(&file);
    }

    pub fn clear(&self) {
        self.lock().clear();
    }

    fn at(&self, directory: &Directory, path: &Path) -> Option<FileId> {
        let files = self.lock();
        let mut files = files.iter();
        files
            .find(|file| directory.finished_path(file.index, file.term) == path)
            .copied()
    }

    /// Ignores poisoning, because no code panics while it holds the lock.
    fn lock(&self) -> MutexGuard<'_, BTreeSet<FileId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sender's end: the file that a follower is sent.
pub struct TransferSource {
    directory: Directory,
    checked: CheckedFiles,
    least: u64,
    newest: Source,
    /// An older file that the follower has partly received.
    begun: Option<Source>,
}

/// The reason why no file can be sent.
#[derive(Debug)]
pub enum NoTransfer {
    /// Another snapshot has to be written first: no file reaches the log, or the newest one is damaged or
    /// unreadable. A damaged file was set aside.
    Lost(Option<SnapshotError>),
    /// The attempt failed for a reason other than the file. It may succeed later.
    Failed(SnapshotError),
}

impl TransferSource {
    /// Opens the newest file, verifying it if needed. It must reach `least`, the base of the
    /// sender's log.
    pub fn choose(
        directory: &Directory,
        checked: &CheckedFiles,
        least: u64,
        watch: &mut Watch<'_>,
    ) -> Result<TransferSource, NoTransfer> {
        let files = directory.list().map_err(NoTransfer::Failed)?;
        let newest = files.into_iter().next();
        let Some((_, _, path)) = newest.filter(|(index, ..)| *index >= least) else {
            return Err(NoTransfer::Lost(None));
        };
        match open(directory, checked, &path, watch) {
            Ok(newest) => Ok(TransferSource {
                directory: directory.clone(),
                checked: checked.clone(),
                least,
                newest,
                begun: None,
            }),
            Err(error @ SnapshotError::Damaged { .. }) => {
                let set_aside = directory.set_aside(&path);
                set_aside.map_err(NoTransfer::Failed)?;
                Err(NoTransfer::Lost(Some(error)))
            }
            // A newer file took its place meanwhile.
            Err(error) if error.is_not_found() => Err(NoTransfer::Failed(error)),
            // A bad sector is permanent, so write a new snapshot from memory.
            Err(error @ SnapshotError::Io { .. }) => Err(NoTransfer::Lost(Some(error))),
            Err(error) => Err(NoTransfer::Failed(error)),
        }
    }

    /// Returns the file to offer first on a new connection: the newest.
    pub fn begin(&mut self) -> FileId {
        self.begun = None;
        self.newest.id()
    }

    /// Switches to `part`, which the follower has partly received. Returns false if that file is
    /// gone or the log no longer continues it.
    ///
    /// Fails if the file is damaged or unreadable. The newest file is then offered again.
    pub fn resume_with(
        &mut self,
        part: FileId,
        watch: &mut Watch<'_>,
    ) -> Result<bool, SnapshotError> {
        if part.index < self.least {
            return Ok(false);
        }
        let path = self.directory.finished_path(part.index, part.term);
        match open(&self.directory, &self.checked, &path, watch) {
            Ok(source) => self.begun = Some(source).filter(|source| source.id() == part),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        Ok(self.begun.is_some())
    }

    /// Records a failed transfer. The local disk may be at fault, so the file is verified again
    /// next time.
    pub fn failed(&self) {
        self.checked.remove(self.file().id());
    }

    /// The file that is being offered or sent.
    pub fn file(&self) -> &Source {
        self.begun.as_ref().unwrap_or(&self.newest)
    }
}

/// Opens a file, verifying it first unless it is in `checked`.
fn open(
    directory: &Directory,
    checked: &CheckedFiles,
    path: &Path,
    watch: &mut Watch<'_>,
) -> Result<Source, SnapshotError> {
    let vfs = directory.vfs().as_ref();
    let id = match checked.at(directory, path) {
        Some(id) => id,
        None => verify_watched(vfs, path, watch)?.id(),
    };
    checked.add(id);
    Source::open_as(vfs, path, id)
}

/// The receiver's answer to the offer of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The node has already applied the snapshot's last entry.
    Unwanted,
    /// The node has part of another useful file. The sender offers that file if it can, or repeats
    /// its offer.
    HasPart(FileId),
    /// The node accepts the file and calls [`crate::Receiver::begin`].
    Take,
}

impl Directory {
    /// Answers an offer on a node that has applied the log up to `applied`.
    ///
    /// `may_name_part` is false for a second offer, and for a sender that does not understand
    /// [`Answer::HasPart`].
    pub fn answer_offer(
        &self,
        offered: FileId,
        applied: u64,
        may_name_part: bool,
    ) -> Result<Answer, SnapshotError> {
        if offered.index <= applied {
            return Ok(Answer::Unwanted);
        }
        if !may_name_part {
            return Ok(Answer::Take);
        }
        let part = self.partial(offered.cluster, offered.group)?;
        let useful = part.filter(|part| *part != offered && part.index > applied);
        Ok(useful.map_or(Answer::Take, Answer::HasPart))
    }
}
