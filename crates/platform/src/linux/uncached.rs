//! Reads a file from the device, although the page cache has it.
//!
//! Direct I/O leaves the cache as it is. Where the file system refuses it, each read first drops its
//! range from the cache.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;

use rustix::fs::{Advice, OFlags, fadvise, fcntl_setfl};

/// Direct I/O needs addresses, offsets and lengths that are multiples of the device's block size.
const BLOCK_BYTES: usize = 4096;

/// The most bytes of one direct read that is not aligned, and so needs a buffer.
const READ_BYTES_MAX: usize = 1 << 20;

/// The largest unit of the page cache. The kernel drops only the units that a range covers whole.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// Reads one file, which is open for reading only.
#[derive(Debug)]
pub struct UncachedReads {
    is_direct: Cell<bool>,
}

impl UncachedReads {
    pub fn of(file: &File) -> UncachedReads {
        let is_direct = Cell::new(fcntl_setfl(file, OFlags::DIRECT).is_ok());
        UncachedReads { is_direct }
    }

    pub fn read_at(&self, file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_direct.get() {
            match read_directly(file, offset, buffer) {
                // Some file systems accept the flag, and then refuse the read.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    self.end_direct_reads(file)?;
                }
                read => return read,
            }
        }
        drop_and_read(file, offset, buffer)
    }

    fn end_direct_reads(&self, file: &File) -> io::Result<()> {
        fcntl_setfl(file, OFlags::empty())?;
        self.is_direct.set(false);
        Ok(())
    }
}

fn read_directly(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let skipped = (offset % BLOCK_BYTES as u64) as usize;
    if (skipped | buffer.as_ptr().addr() | buffer.len()).is_multiple_of(BLOCK_BYTES) {
        return file.read_at(buffer, offset);
    }
    let len = (skipped + buffer.len().min(READ_BYTES_MAX)).next_multiple_of(BLOCK_BYTES);
    let mut memory = vec![0_u8; len + BLOCK_BYTES];
    let address = memory.as_ptr().addr();
    let blocks = &mut memory[address.next_multiple_of(BLOCK_BYTES) - address..][..len];
    let read = file.read_at(blocks, offset - skipped as u64)?;
    let count = read.saturating_sub(skipped).min(buffer.len());
    buffer[..count].copy_from_slice(&blocks[skipped..][..count]);
    Ok(count)
}

fn drop_and_read(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let start = offset - offset % FOLIO_BYTES_MAX;
    let len = (offset - start + buffer.len() as u64).next_multiple_of(FOLIO_BYTES_MAX);
    // Without the advice, a check of the cached bytes is still better than none.
    let _ = fadvise(file, 0, None, Advice::Random);
    let _ = fadvise(file, start, NonZeroU64::new(len), Advice::DontNeed);
    file.read_at(buffer, offset)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the bytes that this thread has read from devices, or 0 if the kernel does not count.
    fn device_bytes() -> usize {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let count = text.lines().find_map(|it| it.strip_prefix("read_bytes: "));
        count.map_or(0, |count| count.parse().expect("a number"))
    }

    #[test]
    fn both_ways_read_a_cached_file_from_the_device() -> io::Result<()> {
        let bytes = Vec::from_iter((0..3_000_001).map(|at| (at % 251) as u8));
        let stored = tempfile::NamedTempFile::new()?;
        stored.as_file().write_all_at(&bytes, 0)?;
        stored.as_file().sync_all()?;
        fadvise(stored.as_file(), 0, None, Advice::DontNeed)?;
        let before = device_bytes();
        fs::read(stored.path())?;
        // A file system in memory has no device.
        let cold_bytes = (device_bytes() - before).min(bytes.len());
        for (is_direct, piece_bytes) in [(true, 70_001), (true, 4 << 20), (false, 70_001)] {
            let file = stored.reopen()?;
            let reads = UncachedReads::of(&file);
            if !is_direct {
                reads.end_direct_reads(&file)?;
            }
            let (before, mut read) = (device_bytes(), Vec::new());
            let mut piece = vec![0; piece_bytes];
            while let count @ 1.. = reads.read_at(&file, read.len() as u64, &mut piece)? {
                read.extend_from_slice(&piece[..count]);
            }
            assert!(read == bytes, "direct: {is_direct}");
            let fetched = device_bytes() - before;
            assert!(fetched >= cold_bytes / 2, "{fetched}, direct: {is_direct}");
        }
        Ok(())
    }
}
