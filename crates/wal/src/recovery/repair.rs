//! The changes that recovery makes on disk.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use vfs::{File, Vfs};

use crate::OpenError;
use crate::format::{RECORD_HEADER_BYTES, segment_name, segment_seed};
use crate::recovery::{Examination, SegmentRead, TornTail, failed};
use crate::remove::Segments;
use crate::reserve::Spare;
use crate::segment::writer::{Batch, Writer, write_zeros};

/// The open files and segment lists of a repaired log.
pub(crate) struct Opened {
    pub(crate) writer: Option<Writer>,
    pub(crate) spares: VecDeque<Spare>,
    pub(crate) next: u64,
    pub(crate) segments: Segments,
}

/// Deletes unusable files, cuts off a torn tail, and makes the recovered records durable.
pub(crate) fn repair(
    vfs: &Arc<dyn Vfs>,
    dir: &Path,
    examination: &Examination,
) -> Result<Opened, OpenError> {
    // Delete from the highest number down and sync each time, so that no crash leaves a gap.
    for path in examination.discards.iter().rev() {
        vfs.remove(path).map_err(failed("remove", path))?;
        vfs.sync_dir(dir).map_err(failed("sync", dir))?;
    }
    let mut spares = VecDeque::new();
    for (segment, segment_bytes) in &examination.spares {
        let path = dir.join(segment_name(*segment));
        let file = vfs.open(&path).map_err(failed("open", &path))?;
        let (segment, segment_bytes) = (*segment, *segment_bytes);
        spares.push_back(Spare {
            file,
            segment,
            segment_bytes,
            zeroed: segment_bytes,
        });
    }
    let last_in_use = examination.segments.last();
    let next = last_in_use
        .map_or(1, |last| last.header.segment.saturating_add(1))
        .saturating_add(spares.len() as u64);
    let segments = Segments {
        oldest: last_in_use.map_or(1, |_| examination.oldest),
        closed: examination.closed(),
        obsolete: examination.obsolete.iter().copied().collect(),
    };
    let writer = match last_in_use {
        Some(last) => Some(reopen_last(vfs.as_ref(), dir, last, examination.torn)?),
        None => None,
    };
    vfs.sync_dir(dir).map_err(failed("sync", dir))?;
    Ok(Opened {
        writer,
        spares,
        next,
        segments,
    })
}

/// Opens the last segment for writing.
///
/// Records that are not proven durable are rewritten and synced first. Their original sync may have
/// failed, leaving pages that the kernel considers clean but the disk lacks. A sync alone would
/// then falsely succeed (Rebello et al., USENIX ATC 2020).
fn reopen_last(
    vfs: &dyn Vfs,
    dir: &Path,
    last: &SegmentRead,
    torn: Option<TornTail>,
) -> Result<Writer, OpenError> {
    let header = last.header;
    let path = dir.join(segment_name(header.segment));
    let mut file = vfs.open(&path).map_err(failed("open", &path))?;
    let unproven = if last.records == 0 { 0 } else { last.durable };
    rewrite(file.as_mut(), unproven, last.end).map_err(failed("rewrite", &path))?;
    if let Some(torn) = torn {
        cut(file.as_mut(), torn).map_err(failed("cut", &path))?;
    }
    if let Err(error) = file.sync_data() {
        if let Some(tail) = torn {
            // The start fails anyway, and the first error explains why.
            let _ = mark_torn(file.as_mut(), tail, header.segment_bytes);
        }
        return Err(failed("sync", &path)(error));
    }
    Ok(Writer {
        file,
        segment: header.segment,
        version: header.version,
        segment_bytes: header.segment_bytes,
        seed: segment_seed(header.identity, header.segment),
        end: last.end,
        chain: last.chain,
        durable: last.end,
        zeroed: header.segment_bytes,
        unsynced: Batch::default(),
    })
}

/// Overwrites a torn write with zeros.
///
/// The first header's end mark is cleared first, as a single atomic byte. If the rest is
/// interrupted, the next start still sees a torn write instead of a damaged header.
fn cut(file: &mut dyn File, torn: TornTail) -> io::Result<()> {
    let mark = RECORD_HEADER_BYTES as u64 - 1;
    if torn.bytes > mark {
        write_zeros(file, torn.offset + mark, 1)?;
    }
    write_zeros(file, torn.offset, torn.bytes)
}

/// Writes a byte at the end of a torn write whose zeros were not synced, so that the next start cuts it again.
///
/// Recovery would otherwise trust the zeros in the cache. The old bytes would return after a power failure, and could
/// make a later torn write look like damage. The byte lies behind the first header, whose end mark must stay zero.
fn mark_torn(file: &mut dyn File, torn: TornTail, segment_bytes: u64) -> io::Result<()> {
    let last = torn.offset + (torn.bytes - 1).max(RECORD_HEADER_BYTES as u64);
    match last < segment_bytes {
        true => file.write_all_at(last, &[1]),
        false => Ok(()),
    }
}

fn rewrite(file: &mut dyn File, mut from: u64, end: u64) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    while from < end {
        let len = (end - from).min(buffer.len() as u64) as usize;
        if file.read_full_at(from, &mut buffer[..len])? < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.write_all_at(from, &buffer[..len])?;
        from += len as u64;
    }
    Ok(())
}
