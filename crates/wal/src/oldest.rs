//! The `OLDEST` file, which names the oldest needed segment.
//!
//! Segment headers name it too, but they are written only once. Without this file, each deletion
//! would require a new segment and leave the previous one nearly empty.
//!
//! The file is replaced atomically, and is small enough to write on a nearly full disk. Recovery
//! uses the higher of its number and the newest header's. A damaged file is ignored; if segments
//! are then missing, the log is refused.

use std::io;
use std::path::Path;

use vfs::Vfs;

use crate::Identity;
use crate::format::u64_at;

/// The name of the file, beside the segments.
pub const OLDEST_NAME: &str = "OLDEST";
/// The temporary name. Startup deletes a file with this name.
pub const OLDEST_NEW_NAME: &str = "OLDEST.new";
/// The first bytes of the file.
pub const OLDEST_MAGIC: [u8; 8] = *b"QUORATOL";
/// The version of the file that this code writes, and the only one that it reads.
pub const OLDEST_VERSION: u32 = 1;
pub const OLDEST_BYTES: usize = 48;

const CHECKSUM_AT: usize = OLDEST_BYTES - 4;

/// Returns the segment number, or `None` if the file is missing or invalid.
pub(crate) fn read(vfs: &dyn Vfs, dir: &Path, identity: Identity) -> io::Result<Option<u64>> {
    let path = dir.join(OLDEST_NAME);
    if !vfs.exists(&path)? {
        return Ok(None);
    }
    let file = vfs.open_read(&path)?;
    let mut bytes = [0; OLDEST_BYTES];
    let read = file.read_full_at(0, &mut bytes)?;
    let is_whole = read == OLDEST_BYTES && file.len()? == OLDEST_BYTES as u64;
    Ok(decode(&bytes, identity).filter(|_| is_whole))
}

/// Writes the file: durable on return.
pub(crate) fn write(vfs: &dyn Vfs, dir: &Path, identity: Identity, oldest: u64) -> io::Result<()> {
    let (new, path) = (dir.join(OLDEST_NEW_NAME), dir.join(OLDEST_NAME));
    if vfs.exists(&new)? {
        vfs.remove(&new)?;
    }
    let written = vfs.create(&new).and_then(|mut file| {
        file.write_all_at(0, &encode(identity, oldest))?;
        file.sync_data()
    });
    if let Err(error) = written {
        // Release the space of the incomplete file.
        if vfs::is_no_space(&error) && vfs.exists(&new)? {
            vfs.remove(&new)?;
        }
        return Err(error);
    }
    vfs.rename(&new, &path)?;
    vfs.sync_dir(dir)
}

fn encode(identity: Identity, oldest: u64) -> [u8; OLDEST_BYTES] {
    let mut bytes = [0; OLDEST_BYTES];
    bytes[..8].copy_from_slice(&OLDEST_MAGIC);
    bytes[8..12].copy_from_slice(&OLDEST_VERSION.to_le_bytes());
    bytes[16..24].copy_from_slice(&identity.cluster.to_le_bytes());
    bytes[24..32].copy_from_slice(&identity.node.to_le_bytes());
    bytes[32..40].copy_from_slice(&oldest.to_le_bytes());
    let checksum = crc32c::crc32c(&bytes[..CHECKSUM_AT]);
    bytes[CHECKSUM_AT..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; OLDEST_BYTES], identity: Identity) -> Option<u64> {
    let oldest = u64_at(bytes, 32);
    (*bytes == encode(identity, oldest)).then_some(oldest)
}
