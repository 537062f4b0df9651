//! Streams a snapshot from a node to an address, and then deletes the backups that have expired.
//!
//! The bytes are verified on their way, and the object appears only if all of them were good.

use std::{
    io::{self, Read, Write},
    path::Path,
    sync::mpsc::{self, Receiver, Sender},
};

use bucket::{Address, Bucket};
use jiff::SignedDuration;
use snapshot::{Meta, Report, SnapshotError};

use super::{
    DIFFERENT_SNAPSHOT, Offer, fetch_piece,
    keep::Keep,
    set::MANIFEST,
    stored::{self, Name},
};
use crate::{client::Connection, failure::Failure};

/// The age at which a set without a manifest counts as abandoned.
const ABANDONED: SignedDuration = SignedDuration::from_hours(24);

/// Stores the offered snapshot directly below the bucket's address, under the name that `name_of` gives
/// it. `look` gets each block. `watch` gets the progress, and ends the upload by returning false.
pub(super) fn upload<N: std::fmt::Display>(
    connection: Connection,
    offer: Offer,
    bucket: &Bucket,
    name_of: impl FnOnce(&Meta) -> Option<N>,
    look: &mut dyn FnMut(&[u8]),
    watch: &mut impl FnMut(u64, u64) -> bool,
) -> Result<(N, Report), Failure> {
    let source = format!("the snapshot of {}", connection.address());
    let (sender, copies) = mpsc::channel();
    let pieces = Pieces {
        connection,
        offer,
        offset: 0,
        piece: io::Cursor::default(),
        copies: sender,
    };
    let failed = |error: SnapshotError| match error {
        // The node's failure is a whole message.
        SnapshotError::Io { source, .. } => not_stored(source),
        error => not_stored(error),
    };
    let opened = snapshot::Reader::of_stream(pieces, offer.bytes, Path::new(&source));
    let (meta, mut reader) = opened.map_err(failed)?;
    let name =
        name_of(&meta).ok_or_else(|| not_stored(format!("{source} needs a newer quorate")))?;
    let writer = bucket.writer(&name.to_string(), offer.bytes);
    let mut writer = writer.map_err(not_stored)?;
    while let Some(block) = reader.next_block().map_err(failed)? {
        look(&block);
        write_copies(&copies, &mut writer)?;
        if !watch(reader.offset(), offer.bytes) {
            return Err(failed(SnapshotError::Stopped));
        }
    }
    write_copies(&copies, &mut writer)?;
    let report = reader.verify(meta, &mut |_, _| true).map_err(failed)?;
    if Offer::of(&report) != offer {
        return Err(not_stored(DIFFERENT_SNAPSHOT));
    }
    writer.finish().map_err(Failure::running)?;
    Ok((name, report))
}

fn write_copies(copies: &Receiver<Vec<u8>>, writer: &mut impl Write) -> Result<(), Failure> {
    let mut copies = copies.try_iter();
    let written = copies.try_for_each(|piece| writer.write_all(&piece));
    written.map_err(not_stored)
}

pub(super) fn not_stored(problem: impl std::fmt::Display) -> Failure {
    Failure::running(format!("no backup was stored: {problem}"))
}

/// Deletes the backups that `keep` does not need beside `new`, and returns their addresses.
pub(super) fn delete_expired(
    bucket: &Bucket,
    keep: Keep,
    new: Name,
    new_bytes: u64,
) -> Result<Vec<Address>, Failure> {
    if keep == Keep::Forever {
        return Ok(Vec::new());
    }
    let folder = bucket.address();
    let failed = |problem: String| {
        let new = folder.join(&new.to_string());
        Failure::running(format!(
            "{new} is stored, but older backups may remain: {problem}"
        ))
    };
    let backups = stored::objects_in(folder).map_err(|failure| failed(failure.into_line()))?;
    if !(backups.get(&new)).is_some_and(|it| it.is_complete && it.bytes == new_bytes) {
        let problem = "the store does not list it; check it with `quorate backup verify`";
        return Err(failed(problem.to_owned()));
    }
    let (complete, incomplete): (Vec<Name>, Vec<Name>) =
        backups.keys().partition(|name| backups[name].is_complete);
    let mut expired = keep.expired(new, complete.into_iter());
    expired.extend(
        incomplete.into_iter().filter(|name| {
            name.owner == new.owner && new.time.duration_since(name.time) > ABANDONED
        }),
    );
    // The manifests go first, so that an interrupted deletion leaves no backup with a hole.
    let paths = expired.iter().flat_map(|name| &backups[name].paths);
    let (manifests, others): (Vec<_>, Vec<_>) = paths.partition(|path| path.ends_with(MANIFEST));
    for paths in [manifests, others].iter().filter(|it| !it.is_empty()) {
        let deleted = bucket.delete(paths);
        deleted.map_err(|error| failed(error.to_string()))?;
    }
    for set in expired.iter().filter(|name| name.is_set) {
        stored::open_bucket(&folder.join(&set.to_string()))?.tidy();
    }
    let addresses = expired.iter().map(|name| folder.join(&name.to_string()));
    Ok(addresses.collect())
}

/// The bytes of a node's snapshot. It sends a copy of each piece that it fetches.
struct Pieces {
    connection: Connection,
    offer: Offer,
    /// The offset of the next piece.
    offset: u64,
    piece: io::Cursor<Vec<u8>>,
    copies: Sender<Vec<u8>>,
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.piece.read(buffer)?;
        if count > 0 || buffer.is_empty() || self.offset == self.offer.bytes {
            return Ok(count);
        }
        let piece = fetch_piece(&mut self.connection, self.offer, self.offset);
        let piece = piece.map_err(|failure| io::Error::other(failure.into_line()))?;
        self.offset += piece.len() as u64;
        self.copies.send(piece.clone()).map_err(io::Error::other)?;
        self.piece = io::Cursor::new(piece);
        self.piece.read(buffer)
    }
}
