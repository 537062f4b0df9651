//! The messages between a lane and its intake. They travel in the frames of a channel.

use std::io;
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};

/// The way in which an endpoint takes writes. It is the first frame of a channel, and comes again when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Offer {
    /// The node is catching up, or its shard has no users yet.
    Wait,
    /// Release 0.8.0 offers this below [`levels::RELAYED_BATCHES`]. The relay treats it as [`Offer::Wait`].
    Sessions,
    Lane(Terms),
}

/// The facts about a shard that a lane needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Terms {
    pub(crate) identity: u64,
    pub(crate) epoch: u64,
    /// The id of the leader, if the node knows one.
    pub(crate) leader: Option<u64>,
    /// The size at which a batch is closed.
    pub(crate) batch_bytes_max: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum ToIntake {
    /// Opens the connection, and asks for the reports after an index. Without one, it asks for all that are kept.
    Resume {
        gateway: u64,
        incarnation: u64,
        after: Option<u64>,
    },
    /// The record of a [relayed batch](group::entry::relayed). Only its first copy may be refused.
    Batch { record: Vec<u8>, may_refuse: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum ToLane {
    Report(SharedReport),
    /// The lane has all reports up to this index. It answers a `Resume` without an index.
    Through(u64),
    /// The node runs a long command. The batches wait for that, and not for a majority.
    Working,
    Gap(Gap),
    /// The node has dropped this batch, and drops all later ones until it comes again.
    Refused {
        sequence: u64,
        error: String,
    },
    /// A batch has not reached the log.
    Again,
}

/// The meaning of one log entry for one relay. Every replica makes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Report {
    pub(crate) index: u64,
    pub(crate) time_ms: u64,
    pub(crate) events: Vec<Event>,
    /// The replies to the records of the relay's batch, one after the other, and the end of each.
    pub(crate) replies: Vec<u8>,
    pub(crate) ends: Vec<u64>,
}

/// A report that is sent without a copy of its replies. Its bytes are those of a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SharedReport(pub(crate) Arc<Report>);

impl BorshSerialize for SharedReport {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        Report::serialize(&self.0, writer)
    }
}

impl BorshDeserialize for SharedReport {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        Report::deserialize_reader(reader).map(|it| SharedReport(it.into()))
    }
}

/// `record` counts the records of the entry's batch from 0. `wait` and `pop` are positions of the log.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Event {
    /// The entry holds the relay's next batch. The shard has this epoch, and the relay's incarnations have delivered
    /// or returned all pops before `settled`.
    Batch {
        incarnation: u64,
        sequence: u64,
        epoch: u64,
        settled: u64,
    },
    /// The record waits until this time of the log, or for ever if it is 0.
    Began {
        record: u32,
        wait: u64,
        until_ms: u64,
    },
    /// Elements wait for a claim.
    SetAside {
        wait: u64,
    },
    Answered {
        wait: u64,
        reply: Vec<u8>,
    },
    /// The wait has left its queues. `renewal` puts it back.
    Dropped {
        wait: u64,
        renewal: Vec<u8>,
    },
    /// The record has taken elements out of the state. It is the claim of `wait`, if there is one.
    Popped {
        record: u32,
        wait: Option<u64>,
        pop: u64,
        elements: Vec<u8>,
    },
    Returned {
        pop: u64,
    },
}

/// Takes the place of reports that the node lacks, because a snapshot has covered them or they were too many.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Gap {
    /// The reports that the node does have.
    pub(crate) reports: Vec<Report>,
    /// The index of the state that the other fields describe.
    pub(crate) index: u64,
    /// The last applied batch of the lane's incarnation, or 0.
    pub(crate) sequence: u64,
    /// The lane's waits, each with true if elements are set aside.
    pub(crate) waits: Vec<(u64, bool)>,
    /// Its dropped waits, each with its renewal.
    pub(crate) dropped: Vec<(u64, Vec<u8>)>,
}

impl Report {
    /// Returns the report's approximate size in memory.
    pub(crate) fn memory(&self) -> usize {
        let events = self.events.iter().map(|event| match event {
            Event::Answered { reply: bytes, .. }
            | Event::Dropped { renewal: bytes, .. }
            | Event::Popped {
                elements: bytes, ..
            } => size_of::<Event>() + bytes.len(),
            _ => size_of::<Event>(),
        });
        size_of::<Report>() + self.replies.len() + 8 * self.ends.len() + events.sum::<usize>()
    }
}
