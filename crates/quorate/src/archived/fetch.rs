//! Fetches the objects of an archive, and checks them against their names.
//!
//! An hour of log is thousands of small objects, and each request waits for the network. So segments are
//! fetched ahead in parallel. A snapshot is read as a stream, without a copy on the disk.

use std::{
    collections::VecDeque,
    fmt, io,
    path::Path,
    thread::{self, JoinHandle},
};

use archive::{Object, Segment, SegmentError};
use bucket::ErrorKind;
use bytes::Bytes;
use group::LoadedSnapshot;
use snapshot::{Load, Meta, Reader, Report, SnapshotError, Unloadable};

use super::Archive;
use crate::progress::reading;

/// The most requests that are under way, or done and not used yet.
const AHEAD_COUNT_MAX: usize = 32;
/// The most bytes of those requests. A larger segment is fetched alone.
const AHEAD_BYTES_MAX: u64 = 32 << 20;

/// An object that cannot be used.
#[derive(Debug)]
pub(crate) struct Unreadable {
    /// Names the object and the reason.
    pub(crate) line: String,
    /// True if the object is damaged or absent. False if the store has failed, or the object needs a
    /// newer release.
    pub(crate) is_damage: bool,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.line)
    }
}

impl From<bucket::Error> for Unreadable {
    fn from(error: bucket::Error) -> Self {
        Unreadable {
            is_damage: matches!(error.kind(), ErrorKind::NotFound | ErrorKind::TooLarge),
            line: error.to_string(),
        }
    }
}

impl From<SnapshotError> for Unreadable {
    fn from(error: SnapshotError) -> Self {
        let line = match &error {
            // The advice of this error is for a node's directory.
            SnapshotError::Damaged { path, damage } => format!("{}: {damage}", path.display()),
            error => error.to_string(),
        };
        let is_damage = error.is_damage();
        Unreadable { line, is_damage }
    }
}

impl Archive {
    /// Returns one item for each object, in order.
    pub(crate) fn segments<'a>(
        &'a self,
        objects: &'a [Object],
    ) -> impl Iterator<Item = Result<Segment, Unreadable>> + 'a {
        Segments {
            archive: self,
            rest: objects,
            requests: VecDeque::new(),
        }
    }

    /// Loads a snapshot into memory, and shows the progress.
    pub(crate) fn load(&self, snapshot: &Object) -> Result<LoadedSnapshot, Unreadable> {
        self.load_with(crate::spill::loader, snapshot)
    }

    /// Like [`Archive::load`], with a loader that may keep only a part.
    pub(crate) fn load_with<L: Load>(
        &self,
        begin: impl FnOnce(&Meta) -> Result<L, Unloadable>,
        snapshot: &Object,
    ) -> Result<L::State, Unreadable> {
        let (meta, reader) = self.open_snapshot(snapshot)?;
        let (state, report) = reader.load_with(begin, meta, &mut reading("loading"))?;
        self.check_name(snapshot, &report).map(|()| state)
    }

    /// Checks every byte of a snapshot without loading it, and shows the progress.
    pub(crate) fn verify_snapshot(&self, snapshot: &Object) -> Result<Report, Unreadable> {
        let (meta, reader) = self.open_snapshot(snapshot)?;
        let report = reader.verify(meta, &mut reading("checking"))?;
        self.check_name(snapshot, &report).map(|()| report)
    }

    fn open_snapshot(&self, snapshot: &Object) -> Result<(Meta, Reader), Unreadable> {
        let stream = self.bucket.reader(&snapshot.name.to_string())?;
        let (bytes, address) = (stream.size(), self.address_of(snapshot).to_string());
        Ok(Reader::of_stream(stream, bytes, Path::new(&address))?)
    }

    fn check_name(&self, snapshot: &Object, report: &Report) -> Result<(), Unreadable> {
        let (name, meta) = (&snapshot.name, &report.meta);
        let named = (name.last.id.term.0, name.last.index().0, name.checksum);
        if named == (meta.term, meta.index, report.checksum) {
            return Ok(());
        }
        let address = self.address_of(snapshot);
        Err(Unreadable {
            line: format!("{address} holds another snapshot than its name says"),
            is_damage: true,
        })
    }
}

/// A thread that fetches one object. It ends by itself if nobody takes its result.
type Request = io::Result<JoinHandle<Result<Bytes, bucket::Error>>>;

struct Segments<'a> {
    archive: &'a Archive,
    /// The objects that are not returned yet.
    rest: &'a [Object],
    /// The requests for the first objects of `rest`.
    requests: VecDeque<Request>,
}

impl Segments<'_> {
    fn request_ahead(&mut self) {
        let (requested, others) = self.rest.split_at(self.requests.len());
        let mut bytes: u64 = requested.iter().map(|object| object.bytes).sum();
        for &Object { name, bytes: size } in others {
            bytes = bytes.saturating_add(size);
            let is_full = self.requests.len() == AHEAD_COUNT_MAX || bytes > AHEAD_BYTES_MAX;
            if is_full && !self.requests.is_empty() {
                return;
            }
            let bucket = self.archive.bucket.clone();
            let fetch = move || bucket.get(&name.to_string(), size);
            let thread = thread::Builder::new().name("archive-fetch".into());
            self.requests.push_back(thread.spawn(fetch));
        }
    }

    /// Waits for an object. It is decoded only now, so that the others stay compressed.
    fn receive(&self, object: &Object, request: Request) -> Result<Segment, Unreadable> {
        let address = || self.archive.address_of(object);
        let thread = request.map_err(|error| Unreadable {
            line: format!("cannot start a thread to fetch {}: {error}", address()),
            is_damage: false,
        })?;
        let bytes = thread.join().expect("a panic ends the process")?;
        Segment::decode(&object.name, &bytes).map_err(|error| Unreadable {
            line: format!("{} {error}", address()),
            is_damage: !matches!(
                error,
                SegmentError::NewerFormat(_) | SegmentError::NewerEntry(_)
            ),
        })
    }
}

impl Iterator for Segments<'_> {
    type Item = Result<Segment, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        self.request_ahead();
        let object = self.rest.split_off_first()?;
        let request = self.requests.pop_front()?;
        Some(self.receive(object, request))
    }
}
