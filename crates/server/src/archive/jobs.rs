//! The requests of the uploader, as blocking calls to the store.

use std::io;

use archive::{Catalog, Done, Kind, Listing, Name, Object, Position, Segment, TimelineId};
use bucket::Bucket;
use thiserror::Error;

use crate::snapshots::SnapshotFile;

pub(super) type Outcome = Result<Done, JobError>;

/// The reason why a request failed.
#[derive(Debug, Error)]
pub(super) enum JobError {
    #[error(transparent)]
    Store(#[from] bucket::Error),
    #[error("cannot read the snapshot: {0}")]
    Snapshot(#[from] io::Error),
}

pub(super) fn put_segment(bucket: &Bucket, segment: Segment) -> Outcome {
    for marker in super::clocks::markers_in(&segment) {
        bucket.put(&marker, "")?;
    }
    let (name, object) = segment.encode();
    // A slow store then holds only the compressed entries in memory.
    drop(segment);
    let bytes = object.len() as u64;
    bucket.put(&name.to_string(), object)?;
    Ok(Done::Stored(Object { name, bytes }))
}

/// `settings` is the id that the settings yield, if this cluster was restored or recovered and so has
/// another. A marker then lets a node with these settings and without data find the snapshot.
pub(super) fn put_snapshot(
    bucket: &Bucket,
    settings: Option<u64>,
    file: SnapshotFile,
    timeline: TimelineId,
    last: Position,
) -> Outcome {
    let mut stream = file.open()?;
    if let Some(settings) = settings {
        bucket.put(&timeline.origin.marker(settings), "")?;
    }
    let id = stream.id();
    let name = Name {
        timeline,
        kind: Kind::Snapshot,
        last,
        checksum: id.checksum,
    };
    let bytes = bucket.put_stream(&name.to_string(), &mut stream, id.bytes)?;
    Ok(Done::Stored(Object { name, bytes }))
}

pub(super) fn list(bucket: &Bucket, listing: &Listing) -> Outcome {
    let folder = listing.origin.folder();
    let catalog: Catalog = match listing.is_of_tail() {
        true => listing.tail(|after| bucket.page_after(&folder, after))?,
        false => objects(bucket, &format!("{folder}/")).collect::<Result<_, _>>()?,
    };
    Ok(Done::Listed(listing.survey(&catalog)))
}

/// Lists the snapshots and segments whose paths begin with `prefix`.
pub(super) fn objects(
    bucket: &Bucket,
    prefix: &str,
) -> impl Iterator<Item = Result<Object, bucket::Error>> + use<> {
    let parse = |object: bucket::Object| {
        Some(Object {
            name: Name::parse(&object.path)?,
            bytes: object.size,
        })
    };
    let listing = bucket.list_matching(prefix, Name::may_be_below);
    listing.filter_map(move |object| object.map(parse).transpose())
}

/// Deletes each run of snapshots before the segments that follow it. One call to the store has no order.
pub(super) fn delete(bucket: &Bucket, names: &[Name]) -> Outcome {
    let is_snapshot = |name: &Name| name.kind == Kind::Snapshot;
    for run in names.chunk_by(|name, next| is_snapshot(name) == is_snapshot(next)) {
        bucket.delete(&Vec::from_iter(run.iter().map(Name::to_string)))?;
    }
    Ok(Done::Deleted)
}
