//! Frees the space of removed snapshots in steps.
//!
//! A file system with `discard` stops all syncs while it frees a file, for about a millisecond a megabyte. So the node
//! keeps an old snapshot open while it removes the name, and then shortens the file piece by piece. A file that has
//! another name or a reader, such as a transfer or `cp`, stays whole.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

const PIECE_BYTES: u64 = 1 << 20;

/// The pause after a step is this many times as long as the step.
const PAUSE_FACTOR: u32 = 4;

/// Old snapshots, open for writing. Dropping them frees the rest at once.
#[derive(Debug, Default)]
pub(crate) struct Disposal {
    files: Vec<File>,
    pause: Duration,
}

impl Disposal {
    /// Takes a file that has no name.
    pub(crate) fn of(file: File) -> Disposal {
        Disposal {
            files: vec![file],
            pause: Duration::ZERO,
        }
    }

    /// Call this before the file is removed.
    pub(super) fn add(&mut self, path: &Path) {
        if path.metadata().is_ok_and(|it| it.len() > PIECE_BYTES) {
            self.files.extend(File::options().write(true).open(path));
        }
    }

    /// Returns the time until the next step, or `None` if all is free.
    pub(crate) fn wait(&self) -> Option<Duration> {
        self.files.last().map(|_| self.pause)
    }

    /// Returns the space that is not free yet.
    pub(crate) fn bytes(&self) -> u64 {
        self.files
            .iter()
            .flat_map(File::metadata)
            .map(|it| it.len())
            .sum()
    }

    /// Frees one piece. The removal of the names must be durable.
    pub(crate) fn step(&mut self) {
        let started = Instant::now();
        self.files.pop_if(|file| !shorten(file).unwrap_or(false));
        self.pause = started.elapsed() * PAUSE_FACTOR;
    }
}

/// Returns false if the file should be closed instead.
fn shorten(file: &File) -> io::Result<bool> {
    let metadata = file.metadata()?;
    if metadata.len() <= PIECE_BYTES || metadata.nlink() > 0 || !platform::is_opened_once(file) {
        return Ok(false);
    }
    file.set_len(metadata.len() - PIECE_BYTES)?;
    // Otherwise the journal would gather many pieces, and free them together.
    file.sync_all().map(|()| true)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FILE_BYTES: u64 = 3 * PIECE_BYTES;

    #[test]
    fn only_a_file_without_another_name_or_reader_is_shortened() {
        for other in ["none", "name", "reader"] {
            let dir = tempfile::tempdir().expect("a directory");
            let (path, link) = (dir.path().join("old"), dir.path().join("link"));
            fs::write(&path, vec![7; FILE_BYTES as usize]).expect("a file");
            let mut disposal = Disposal::default();
            disposal.add(&path);
            let file = disposal.files[0].try_clone().expect("a descriptor");
            let can_tell = platform::is_opened_once(&file);
            let _reader = (other == "reader").then(|| File::open(&path).expect("the file"));
            if other == "name" {
                fs::hard_link(&path, link).expect("a link");
            }
            fs::remove_file(&path).expect("removed");
            let mut lengths = Vec::new();
            while disposal.wait().is_some() {
                disposal.step();
                lengths.push(file.metadata().expect("an open file").len() / PIECE_BYTES);
            }
            let expected: &[u64] = if other == "none" && can_tell {
                &[2, 1, 1]
            } else {
                &[3]
            };
            assert_eq!(lengths, expected, "{other}");
        }
    }
}
