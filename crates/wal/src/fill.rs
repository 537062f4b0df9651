//! Fills damaged entries from another node's log: `quorate wal repair`.
//!
//! Equal term and index name the same entry on all nodes, and the intact header has the checksum of
//! the lost body. So the segment gets back exactly its old bytes. This is the copying step of
//! protocol-aware recovery (Alagappan et al., FAST 2018).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use vfs::Vfs;

use crate::decision::{Behind, Stop};
use crate::dump::walk;
use crate::format::{
    DiskKind, END_MARK, RECORD_HEADER_BYTES, padding_bytes, preparing_name, segment_name,
    segment_number, segment_seed,
};
use crate::segment::reader::{Found, Reader, Step};
use crate::verify::{log_dir, read_segment_header};
use crate::{DumpLine, OfflineError};

const COPY_BYTES: usize = 256 << 10;

/// Replaces the damaged bodies of entries in the log at `path` with their copies in the log at
/// `from`, which may be damaged elsewhere. Returns their number. Neither log may have a writer.
///
/// A segment is replaced atomically, so a crash leaves it either as it was or repaired.
pub fn fill_entries(vfs: &dyn Vfs, path: &Path, from: &Path) -> Result<usize, OfflineError> {
    let dir = log_dir(vfs, path)?;
    let names = vfs.list(&dir).map_err(failed("list", &dir))?;
    let mut count = 0;
    for segment in names.iter().filter_map(|it| segment_number(it.to_str()?)) {
        let path = dir.join(segment_name(segment));
        let damaged = damaged_entries(vfs, &path).map_err(failed("read", &path))?;
        if damaged.is_empty() {
            continue;
        }
        let bodies = copies(vfs, from, &damaged)?;
        if !bodies.is_empty() {
            replace(vfs, &dir, segment, &bodies).map_err(failed("replace", &path))?;
            count += bodies.len();
        }
    }
    Ok(count)
}

/// Returns a segment's entries that have an intact header and a damaged body.
fn damaged_entries(vfs: &dyn Vfs, path: &Path) -> io::Result<Vec<Found>> {
    let mut damaged = Vec::new();
    let Some((header, chain)) = read_segment_header(vfs, path)? else {
        return Ok(damaged);
    };
    let file = vfs.open_read(path)?;
    let seed = segment_seed(header.identity, header.segment);
    let segment_bytes = header.segment_bytes.min(file.len()?);
    let mut reader = Reader::new(file.as_ref(), seed, chain, segment_bytes);
    loop {
        match reader.look()? {
            Step::Record(found) => reader.advance(&found),
            Step::Stop(stop) => {
                if stop == Stop::Body {
                    damaged.extend(reader.header()?.filter(|it| it.kind == DiskKind::Entry));
                }
                let has_more = matches!(reader.behind()?, Behind::Records | Behind::Proof);
                if !has_more || reader.skip_to_intact()? != Behind::Records {
                    return Ok(damaged);
                }
            }
        }
    }
}

/// Returns the bodies that another log has for these entries, by the offset where they belong.
fn copies(
    vfs: &dyn Vfs,
    from: &Path,
    damaged: &[Found],
) -> Result<BTreeMap<u64, Bytes>, OfflineError> {
    let mut bodies = BTreeMap::new();
    walk(vfs, from, &mut |line| {
        let DumpLine::Record(copy) = line else { return };
        for Found {
            offset,
            kind,
            header,
        } in damaged
        {
            if (copy.kind, copy.group, copy.term, copy.index)
                == (*kind, header.group, header.term, header.index)
                && copy.body_bytes == header.body_bytes
                && crc32c::crc32c(&copy.body) == header.body_checksum
            {
                bodies.insert(offset + RECORD_HEADER_BYTES as u64, copy.body.clone());
            }
        }
    })?;
    Ok(bodies)
}

/// Writes a copy of a segment with these bodies, and renames it. A start deletes an unfinished copy.
fn replace(
    vfs: &dyn Vfs,
    dir: &Path,
    segment: u64,
    bodies: &BTreeMap<u64, Bytes>,
) -> io::Result<()> {
    let path = dir.join(segment_name(segment));
    let temporary = dir.join(preparing_name(segment));
    if vfs.exists(&temporary)? {
        vfs.remove(&temporary)?;
    }
    let (old, mut new) = (vfs.open_read(&path)?, vfs.create(&temporary)?);
    let mut buffer = vec![0; COPY_BYTES];
    for offset in (0..old.len()?).step_by(COPY_BYTES) {
        let read = old.read_full_at(offset, &mut buffer)?;
        new.write_all_at(offset, &buffer[..read])?;
    }
    for (&offset, body) in bodies {
        let bytes = body.len() as u64;
        new.write_all_at(offset, body)?;
        new.write_all_at(
            offset + bytes,
            &vec![END_MARK; padding_bytes(bytes) as usize],
        )?;
    }
    new.sync_data()?;
    vfs.rename(&temporary, &path)?;
    vfs.sync_dir(dir)
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> OfflineError {
    let path = path.to_path_buf();
    move |source| OfflineError::Io {
        operation,
        path,
        source,
    }
}
