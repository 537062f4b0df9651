//! The file `RECEIPT`, which tells a restarted node which popped elements it has sent to clients.
//!
//! The file is never synced: the kernel keeps its page when the process is killed. It is valid only in the
//! same boot and as the same inode. `crates/wal/FORMAT.md` has the format.
//!
//! A kill between storing the receipt and writing the reply loses that reply's elements. The file is mapped to
//! keep that gap short. With `write(2)`, a signal at any time during the call would end the process in the gap.
//! In a loop of only receipts and sends, 339 of 2,000 kills fell into the gap with `pwrite`, and none with a mapping.
//!
//! For the same reason, the reactor stores the receipt itself. A [`WriteProbe`] goes first. While that hangs,
//! the replies and batches that need a receipt wait, and the reactor goes on.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use gateway::RECEIPT_BYTES_MAX;
use group::Now;
use memmap2::{MmapMut, MmapOptions};
use platform::{BOOT_ID_BYTES, make_writable};
use replica::{Output, Replica};
use tracing::{info, warn};

use super::write_probe::WriteProbe;

pub(crate) const NAME: &str = "RECEIPT";
const MAGIC: &[u8; 8] = b"QUORATRC";
const VERSION: u32 = 1;
const FILE_BYTES: usize = 4096;
/// The size of the fields that tie the file to its boot and its inode.
const ORIGIN_BYTES: usize = 80;

// The last byte belongs to the probe.
const _: () = assert!(ORIGIN_BYTES + 4 + RECEIPT_BYTES_MAX + 4 < FILE_BYTES);

/// Stores a node's receipts. The default value discards them.
#[derive(Debug, Default)]
pub(crate) struct Receipts(Option<ReceiptFile>);

impl Receipts {
    /// Opens the file in a locked data directory, and passes a valid receipt to the replica.
    pub(crate) fn open(data_dir: &Path, directory_id: u64, replica: &mut Replica) -> Receipts {
        let path = data_dir.join(NAME);
        let opened = platform::boot_id().and_then(|id| ReceiptFile::open(&path, &id, directory_id));
        match opened {
            Ok((file, found)) => {
                if let Some(receipt) = found {
                    replica.gateway.receipt_recovered(&receipt);
                }
                Receipts(Some(file))
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                info!(
                    "this system keeps no receipts, so a kill may lose the elements of unanswered blocking pops"
                );
                Receipts(None)
            }
            Err(error) => {
                // An old file may stay. It does not list this run, so it applies to none of this run's pops.
                warn_of_failure(&path, &error);
                Receipts(None)
            }
        }
    }

    /// Ends the replica's turn, and stores the receipt that its output needs.
    pub(crate) fn drain(&mut self, replica: &mut Replica, now: Now, output: &mut Output) {
        let may_store = match replica.gateway.turn_needs_receipt() {
            true => self.may_store(),
            false => self.0.as_mut().is_none_or(|it| it.probe.has_passed()),
        };
        replica.gateway.delay_receipt(!may_store);
        replica.drain(now, output);
        if !may_store || !replica.gateway.turn_needs_receipt() {
            return;
        }
        if !self.may_store() {
            // The file system froze within this turn. A link may carry a popped element.
            output.links.clear();
        } else if let Some(receipt) = replica.gateway.receipt_for_turn() {
            // After a failure, this turn's batches show the next run that the old receipt is outdated.
            let _ = self.store(receipt);
        }
    }

    /// Returns true if another turn would store a receipt for which batches wait.
    pub(crate) fn has_work(&mut self, replica: &Replica) -> bool {
        replica.gateway.turn_needs_receipt()
            && self.0.as_mut().is_none_or(|it| !it.probe.is_overdue())
    }

    /// Returns false if [`Self::store`] would block.
    pub(crate) fn may_store(&mut self) -> bool {
        self.0.as_mut().is_none_or(|it| it.probe.passes())
    }

    /// Replaces the receipt. If that fails, it removes the file for the rest of this run.
    ///
    /// # Errors
    /// If the old receipt remains. The reply must then not be sent.
    pub(crate) fn store(&mut self, receipt: &[u8]) -> io::Result<()> {
        if let Some(file) = &mut self.0
            && let Err(error) = file.write(receipt)
        {
            warn_of_failure(&file.path, &error);
            fs::remove_file(&file.path)?;
            self.0 = None;
        }
        Ok(())
    }
}

fn warn_of_failure(path: &Path, error: &io::Error) {
    warn!(
        path = %path.display(), %error,
        "cannot keep receipts, so a kill may lose the elements of unanswered blocking pops; remove the cause and restart the node"
    );
}

#[derive(Debug)]
struct ReceiptFile {
    path: PathBuf,
    file: File,
    probe: WriteProbe,
    /// `None` if the file system cannot map files.
    map: Option<MmapMut>,
    /// The origin, then the rest of the last write.
    buffer: Vec<u8>,
}

impl ReceiptFile {
    /// Opens or creates the file. Also returns its receipt, if that is valid.
    fn open(
        path: &Path,
        boot_id: &[u8; BOOT_ID_BYTES],
        directory_id: u64,
    ) -> io::Result<(ReceiptFile, Option<Vec<u8>>)> {
        let mut options = File::options();
        options.read(true).write(true).mode(0o600);
        let file = options.create(true).truncate(false).open(path)?;
        let origin = origin(&file, boot_id, directory_id)?;
        let mut page = [0; FILE_BYTES];
        let read = file.read_exact_at(&mut page, 0).ok();
        let found = read.and_then(|()| decode(&page, &origin));
        if found.is_none() {
            file.write_all_at(&[0; FILE_BYTES], 0)?;
        }
        // SAFETY: The file has at least this length, and the directory's lock keeps other nodes from
        // changing it. This process only writes to the mapping.
        let map = unsafe { MmapOptions::new().len(FILE_BYTES).map_mut(&file) };
        let opened = ReceiptFile {
            path: path.to_owned(),
            probe: WriteProbe::start(file.try_clone()?, FILE_BYTES as u64 - 1)?,
            file,
            map: map.ok(),
            buffer: origin,
        };
        Ok((opened, found))
    }

    fn write(&mut self, receipt: &[u8]) -> io::Result<()> {
        let buffer = &mut self.buffer;
        buffer.truncate(ORIGIN_BYTES);
        buffer.extend_from_slice(&(receipt.len() as u32).to_le_bytes());
        buffer.extend_from_slice(receipt);
        let checksum = crc32c::crc32c(buffer);
        buffer.extend_from_slice(&checksum.to_le_bytes());
        match &mut self.map {
            Some(map) if make_writable(map) => map[..buffer.len()].copy_from_slice(buffer),
            _ => self.file.write_all_at(buffer, 0)?,
        }
        Ok(())
    }
}

/// Returns the bytes that a valid file begins with.
fn origin(file: &File, boot_id: &[u8], directory_id: u64) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    // A restored file may get the inode number of the file that it replaces.
    let created = metadata.created().unwrap_or(UNIX_EPOCH);
    let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    let created_ns = created.as_nanos() as u64;
    let mut origin = [&MAGIC[..], &VERSION.to_le_bytes(), boot_id].concat();
    for number in [directory_id, metadata.dev(), metadata.ino(), created_ns] {
        origin.extend_from_slice(&number.to_le_bytes());
    }
    Ok(origin)
}

fn decode(page: &[u8], origin: &[u8]) -> Option<Vec<u8>> {
    let (length, rest) = page.strip_prefix(origin)?.split_first_chunk::<4>()?;
    let (receipt, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let checksum = crc32c::crc32c(&page[..page.len() - rest.len()]);
    rest.starts_with(&checksum.to_le_bytes())
        .then(|| receipt.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &Path, boot: u8, directory_id: u64) -> (ReceiptFile, Option<Vec<u8>>) {
        ReceiptFile::open(path, &[boot; BOOT_ID_BYTES], directory_id).expect("a file")
    }

    fn written() -> (tempfile::TempDir, PathBuf, ReceiptFile) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(NAME);
        let (mut file, found) = open(&path, 1, 1);
        assert_eq!((found, file.buffer.len()), (None, ORIGIN_BYTES));
        file.write(&[7; RECEIPT_BYTES_MAX]).expect("written");
        file.write(b"last").expect("written");
        (directory, path, file)
    }

    #[test]
    fn the_last_receipt_is_found_with_and_without_a_mapping() {
        let (_directory, path, mut file) = written();
        for _ in 0..2 {
            assert_eq!(open(&path, 1, 1).1, Some(b"last".to_vec()));
        }
        file.map = None;
        file.write(b"unmapped").expect("written");
        assert_eq!(open(&path, 1, 1).1, Some(b"unmapped".to_vec()));
    }

    #[test]
    fn a_receipt_of_another_boot_directory_or_inode_is_ignored() {
        for (boot, directory_id) in [(2, 1), (1, 2)] {
            let (_directory, path, _) = written();
            assert_eq!(open(&path, boot, directory_id).1, None);
        }
        let (directory, path, _) = written();
        let copy = directory.path().join("copy");
        fs::copy(&path, &copy).expect("copied");
        fs::rename(&copy, &path).expect("renamed");
        assert_eq!(open(&path, 1, 1).1, None);
    }

    #[test]
    fn a_damaged_receipt_is_ignored() {
        let (_directory, path, file) = written();
        for offset in 0..file.buffer.len() {
            let mut bytes = file.buffer.clone();
            bytes[offset] ^= 0x10;
            file.file.write_all_at(&bytes, 0).expect("written");
            assert_eq!(open(&path, 1, 1).1, None, "offset {offset}");
        }
    }

    #[test]
    fn a_page_that_cannot_be_written_removes_the_file() {
        let (_directory, path, mut file) = written();
        file.file.set_len(0).expect("truncated");
        file.file = File::open(&path).expect("opened for reading");
        let mut receipts = Receipts(Some(file));
        receipts.store(b"next").expect("removed");
        assert!(receipts.0.is_none() && !path.exists());
    }
}
