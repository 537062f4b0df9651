//! The uploader's work for the shell, and the shell's answers.

use raft::{LogIndex, ReadEntries, ReadRequestId};

use crate::catalog::Object;
use crate::name::{Name, Position, TimelineId};
use crate::segment::Segment;

use super::survey::{Listing, Survey};

/// Tells the uploader's reads of the log from Raft's, which count from 1.
const READ_MARK: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Work in the store. The shell runs all open requests at the same time, and answers each exactly once.
/// A request that has failed may still have taken effect.
#[derive(Clone, Debug)]
pub struct Request {
    pub id: RequestId,
    pub job: Job,
}

#[derive(Clone, Debug)]
pub enum Job {
    /// [Encode](Segment::encode) the segment, and store it.
    PutSegment(Segment),
    /// Store the node's snapshot file that ends at `last`. Fail if a newer one has replaced it.
    PutSnapshot {
        timeline: TimelineId,
        last: Position,
    },
    /// List the folder of [`Listing::origin`], and pass the objects to [`Listing::survey`]. If the
    /// listing [is of the tail](Listing::is_of_tail), few of them are enough.
    List(Listing),
    /// Delete the objects in this order, up to the first failure. An absent object is no failure.
    Delete(Vec<Name>),
}

/// The answer to a request that has succeeded.
#[derive(Clone, Debug)]
pub enum Done {
    Stored(Object),
    Listed(Survey),
    Deleted,
}

/// Returns true if an uploader has asked for this read, and not Raft.
pub fn is_archive_read(request: ReadRequestId) -> bool {
    request.0 & READ_MARK != 0
}

/// Numbers requests and reads, and keeps them until the shell takes them.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    count: u64,
    requests: Vec<Request>,
    reads: Vec<ReadEntries>,
}

impl Outbox {
    pub(super) fn push(&mut self, job: Job) -> RequestId {
        self.count += 1;
        let id = RequestId(self.count);
        self.requests.push(Request { id, job });
        id
    }

    pub(super) fn read(
        &mut self,
        first: LogIndex,
        last: LogIndex,
        bytes_max: usize,
    ) -> ReadRequestId {
        self.count += 1;
        let request = ReadRequestId(self.count | READ_MARK);
        self.reads.push(ReadEntries {
            request,
            first,
            last,
            bytes_max,
        });
        request
    }

    pub(super) fn take(&mut self, requests: &mut Vec<Request>, reads: &mut Vec<ReadEntries>) {
        requests.append(&mut self.requests);
        reads.append(&mut self.reads);
    }
}
