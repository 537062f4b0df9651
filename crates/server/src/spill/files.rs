//! The spill files of one process. They need no recovery, because each start deletes them.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use kv::{FileRange, SPILL_FILE_BYTES};
use vfs::{File, StdVfs, Vfs};

use crate::space::Space;

const EXTENSION: &str = "spill";

/// An empty file that tells the next process that this one has lost a block.
const DAMAGED_NAME: &str = "DAMAGED";

/// Fills the last page of a block, so that the kernel need not read that page first.
static PADDING: [u8; 4096] = [0; 4096];

#[derive(Debug)]
pub(super) struct Files {
    pub(super) directory: PathBuf,
    /// The space of this directory, or of the data directory that holds it.
    pub(super) space: Arc<Space>,
    /// The space that growing files must leave to others.
    pub(super) kept_bytes: u64,
}

impl Files {
    /// Removes the files of an earlier process, and no others. Returns true if that process has found damage.
    pub(super) fn clear(&self) -> io::Result<bool> {
        let names = match StdVfs.list(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            names => names?,
        };
        for name in &names {
            let path = self.directory.join(name);
            if name == DAMAGED_NAME || path.extension().is_some_and(|it| it == EXTENSION) {
                StdVfs.remove(&path)?;
            }
        }
        Ok(names.iter().any(|name| name == DAMAGED_NAME))
    }

    /// Writes and syncs blocks. Without the sync, they would stay in the memory of the kernel, and a failure would
    /// show only after their bales have left ours.
    pub(super) fn write(&self, blocks: &[(FileRange, &[u8])], grows: bool) -> io::Result<()> {
        if grows && self.free_bytes()? == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.write_and_sync(blocks).inspect_err(|error| {
            let sizes = blocks.iter().map(|(_, block)| block.len() as u64);
            let wanted_bytes = sizes.sum();
            if (StdVfs.free_bytes(&self.directory)).is_ok_and(|free| free > wanted_bytes) {
                self.space.note_failure(error, wanted_bytes);
            }
        })
    }

    fn write_and_sync(&self, blocks: &[(FileRange, &[u8])]) -> io::Result<()> {
        let mut blocks = blocks.to_vec();
        blocks.sort_by_key(|(range, _)| (range.file, range.offset));
        for of_file in blocks.chunk_by(|left, right| left.0.file == right.0.file) {
            let mut file = self.open_or_create(of_file[0].0.file)?;
            for run in of_file
                .chunk_by(|left, right| left.0.offset + left.0.page_bytes() == right.0.offset)
            {
                let parts = run.iter().flat_map(|(range, block)| {
                    [
                        *block,
                        &PADDING[..range.page_bytes() as usize - block.len()],
                    ]
                });
                file.write_all_vectored_at(
                    run[0].0.offset.into(),
                    &mut Vec::from_iter(parts.map(IoSlice::new)),
                )?;
            }
            file.sync_data()?;
            file.forget_cached(0, SPILL_FILE_BYTES as u64)?;
        }
        Ok(())
    }

    /// Opens the file for this read alone, so that large data takes no descriptors from clients.
    pub(super) fn read(&self, range: FileRange, buffer: &mut Vec<u8>) -> io::Result<()> {
        let file = StdVfs.open_uncached(&self.path(range.file))?;
        buffer.resize(range.buffer_bytes(), 0);
        let (address, length) = (buffer.as_ptr().addr(), range.length as usize);
        let start = address.next_multiple_of(PADDING.len()) - address;
        let pages = &mut buffer[start..][..range.page_bytes() as usize];
        if file.read_full_at(range.offset.into(), pages)? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buffer.copy_within(start..start + length, 0);
        buffer.truncate(length);
        Ok(())
    }

    pub(super) fn punch_holes(&self, ranges: &[FileRange]) -> io::Result<()> {
        for of_file in ranges.chunk_by(|left, right| left.file == right.file) {
            let mut file = StdVfs.open(&self.path(of_file[0].file))?;
            for range in of_file {
                file.punch_hole(range.offset.into(), range.length.into())?;
            }
        }
        Ok(())
    }

    pub(super) fn remove(&self, file: u32) {
        // A file that stays is used again, or removed at the next start.
        let _ = StdVfs.remove(&self.path(file));
    }

    pub(super) fn note_damage(&self) {
        // The log has the same news.
        let _ = StdVfs.create(&self.directory.join(DAMAGED_NAME));
    }

    /// Returns the space by which the files may grow.
    pub(super) fn free_bytes(&self) -> io::Result<u64> {
        StdVfs.create_dir_all(&self.directory)?;
        // Another disk may be mounted here, inside the data directory.
        let free_bytes = StdVfs.free_bytes(&self.directory)?;
        Ok(
            (free_bytes.min(self.space.bytes_below_limit(Instant::now())))
                .saturating_sub(self.kept_bytes),
        )
    }

    pub(super) fn path(&self, file: u32) -> PathBuf {
        self.directory.join(format!("{file}.{EXTENSION}"))
    }

    fn open_or_create(&self, file: u32) -> io::Result<Box<dyn File>> {
        match StdVfs.open(&self.path(file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                StdVfs.create(&self.path(file))
            }
            opened => opened,
        }
    }
}
