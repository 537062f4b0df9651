//! Reads a snapshot file for the archive: verified, at a limited rate, and one block at a time.
//!
//! The file stays open, so it remains readable after a newer snapshot replaces it. A replaced file
//! occupies space while it is open, and an upload can hang without limit. So a second thread closes a
//! replaced file if the upload stalls or the disk is full.

use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use snapshot::{Directory, FileId, Reader, SnapshotError, Source, identify};
use tracing::error;

use super::channel::Stop;
use super::pace::Pace;
use super::{Completion, Outbox, lock};

/// A replaced file is closed after this long without a read.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(120);

/// The interval at which the second thread looks at the file.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// A snapshot file that another thread can open.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    pub(super) directory: Directory,
    pub(super) path: PathBuf,
    pub(super) bytes_per_second: u64,
    pub(super) idle_max: Duration,
    pub(super) is_disk_low: Arc<AtomicBool>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) stop: Stop,
}

/// The bytes of a snapshot file. No byte is returned before its checksum has passed.
pub(crate) struct SnapshotStream {
    file: SnapshotFile,
    id: FileId,
    open: Arc<Mutex<State>>,
    piece: Cursor<Vec<u8>>,
    pace: Pace,
}

enum State {
    Open(Box<Open>),
    /// The file was closed early, for this reason.
    Closed(&'static str),
}

struct Open {
    /// Verifies each block just before `source` returns its bytes.
    verifier: Reader,
    source: Source,
    offset: u64,
    read_at: Instant,
}

impl SnapshotFile {
    pub(crate) fn open(self) -> io::Result<SnapshotStream> {
        let open = Open::new(&self).map_err(|error| self.failed(error))?;
        let id = open.source.id();
        let open = Arc::new(Mutex::new(State::Open(Box::new(open))));
        let (file, watched) = (self.clone(), Arc::downgrade(&open));
        thread::Builder::new()
            .name("archive-watch".into())
            .spawn(move || file.watch(&watched))?;
        Ok(SnapshotStream {
            pace: Pace::new(self.bytes_per_second, Instant::now()),
            file: self,
            id,
            open,
            piece: Cursor::default(),
        })
    }

    /// Closes the file if it holds space for too long. Returns when the stream is gone.
    fn watch(&self, watched: &Weak<Mutex<State>>) {
        loop {
            thread::sleep(WATCH_INTERVAL);
            let Some(state) = watched.upgrade() else {
                return;
            };
            if !matches!(self.directory.vfs().exists(&self.path), Ok(false)) {
                continue;
            }
            let mut state = lock(&state);
            match &*state {
                State::Closed(_) => return,
                State::Open(_) if self.is_disk_low.load(Ordering::Relaxed) => {
                    *state =
                        State::Closed("a newer snapshot has replaced it, and the disk is full");
                }
                State::Open(open) if open.read_at.elapsed() >= self.idle_max => {
                    *state = State::Closed("a newer snapshot replaced it while its upload stalled");
                }
                State::Open(_) => {}
            }
        }
    }

    /// Sets a damaged file aside, so that the node writes a new one.
    fn failed(&self, error: SnapshotError) -> io::Error {
        if error.is_damage()
            && let Ok(kept_as) = self.directory.set_aside(&self.path)
        {
            error!(
                kept_as = %kept_as.display(),
                "{error}; writing a new snapshot from memory; check the disk"
            );
            self.outbox.complete(Completion::Lost { is_damage: true });
        }
        io::Error::other(error)
    }
}

impl SnapshotStream {
    pub(crate) fn id(&self) -> FileId {
        self.id
    }

    fn next_piece(&mut self) -> io::Result<Vec<u8>> {
        if self.file.stop.is_raised() {
            return Err(io::Error::other("the node stops"));
        }
        let piece = match &mut *lock(&self.open) {
            State::Open(open) => open.next_piece().map_err(|error| self.file.failed(error))?,
            State::Closed(reason) => {
                let path = self.file.path.display();
                return Err(io::Error::other(format!("{path} was given up: {reason}")));
            }
        };
        thread::sleep(self.pace.moved(piece.len() as u64, Instant::now()));
        Ok(piece)
    }
}

impl Read for SnapshotStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            self.piece = Cursor::new(self.next_piece()?);
        }
        self.piece.read(buffer)
    }
}

impl Open {
    fn new(file: &SnapshotFile) -> Result<Open, SnapshotError> {
        let (vfs, path) = (file.directory.vfs().as_ref(), &file.path);
        Ok(Open {
            source: Source::open_as(vfs, path, identify(vfs, path)?)?,
            verifier: Reader::open(vfs, path)?.1,
            offset: 0,
            read_at: Instant::now(),
        })
    }

    /// Verifies the next record, and returns the bytes up to its end. Returns none after the last.
    fn next_piece(&mut self) -> Result<Vec<u8>, SnapshotError> {
        self.verifier.next_block()?;
        let count = self.verifier.offset() - self.offset;
        let piece = self.source.read(self.offset, count as usize)?;
        self.offset += count;
        self.read_at = Instant::now();
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use harness::wait_until;
    use mio::Poll;
    use snapshot::Found;
    use vfs::{MemVfs, Vfs};

    use super::super::tests::{snapshots_in, write_file};
    use super::super::{Snapshots, position};
    use super::*;

    struct Place {
        vfs: MemVfs,
        found: Found,
        snapshots: Snapshots,
        _poll: Poll,
    }

    impl Place {
        fn new() -> Place {
            let vfs = MemVfs::new(1);
            let directory = Directory::open(Arc::new(vfs.clone()), Path::new("/snapshots"));
            let directory = directory.expect("a directory");
            let found = write_file(&directory);
            let (snapshots, _poll) = snapshots_in(directory, 0);
            Place {
                vfs,
                found,
                snapshots,
                _poll,
            }
        }

        fn file(&self) -> SnapshotFile {
            let meta = &self.found.meta;
            self.snapshots.file(position(meta.term, meta.index))
        }
    }

    #[test]
    fn a_replaced_file_is_read_to_its_end() {
        let place = Place::new();
        let expected = place.vfs.contents(&place.found.path).expect("the file");
        let mut stream = place.file().open().expect("opened");
        assert_eq!(stream.id(), place.found.id());
        place.vfs.remove(&place.found.path).expect("removed");
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).expect("read");
        assert_eq!(bytes, expected);
        assert!(place.file().open().is_err());
    }

    #[test]
    fn no_damaged_byte_is_returned_and_a_new_snapshot_is_asked_for() {
        let mut place = Place::new();
        let offset = place.found.bytes / 2;
        place
            .vfs
            .flip_bit(&place.found.path, offset, 0)
            .expect("flipped");
        let mut stream = place.file().open().expect("the head is intact");
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).expect_err("damage");
        assert!(bytes.len() as u64 <= offset);
        assert!(!place.vfs.exists(&place.found.path).expect("looked"));
        let mut completions = Vec::new();
        place.snapshots.completions(&mut completions);
        assert!(matches!(
            completions[..],
            [Completion::Lost { is_damage: true }]
        ));
    }

    #[test]
    fn a_replaced_file_is_closed_if_its_upload_stalls_or_the_disk_is_full() {
        for (idle_max, is_disk_low, reason) in [
            (Duration::ZERO, false, "stalled"),
            (Duration::MAX, true, "the disk is full"),
        ] {
            let mut place = Place::new();
            place
                .snapshots
                .judge_urgency(is_disk_low, 0, Default::default(), false);
            let file = SnapshotFile {
                idle_max,
                ..place.file()
            };
            let mut stream = file.open().expect("opened");
            place.vfs.remove(&place.found.path).expect("removed");
            wait_until("the file is closed", || {
                matches!(*lock(&stream.open), State::Closed(_))
            });
            let error = stream.read(&mut [0]).expect_err("given up");
            assert!(error.to_string().ends_with(reason), "{error}");
        }
    }
}
