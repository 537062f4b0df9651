//! The records of the servers that the cluster follows: see [`crate::following`].

use shards::{SlotRange, SlotSet};

use super::fields::{Fields, push_bytes};
use super::table::TableValue;
use crate::data::{NewValue, SLOT_COUNT, StringValue};

/// A Redis or Valkey server that the cluster follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub host: String,
    pub port: u16,
    /// The slots whose keys come from this server. The sources of a cluster divide all slots.
    pub slots: Slots,
    pub progress: Progress,
    /// The log time of the last change of `progress`.
    pub changed_ms: u64,
}

/// The part of a [`Source`] that its link changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Names this state. Each change brings a new token, and must name the token that it replaces.
    pub token: u64,
    /// The id of the cluster that made the last change, or 0. A restored backup has another id.
    pub cluster: u64,
    pub phase: Phase,
    pub link: Link,
}

/// The relation between a source's data and the keys of its slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No copy has begun. The keys are still the cluster's own.
    Waiting,
    /// The old keys are being deleted.
    Clearing,
    /// A full copy has brought this many keys and bytes of its file.
    Copying { keys: u64, bytes: u64 },
    /// The keys are those of the source at this position.
    Streaming(StreamPosition),
}

/// A position between two commands of a replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPosition {
    pub replication_id: [u8; 40],
    /// The number of bytes before the position, as `master_repl_offset` counts them.
    pub offset: u64,
    /// The database that the stream has selected.
    pub database: u32,
}

/// The last report of the connection to a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    Connecting,
    Up,
    /// The connection has failed for this reason. The leader keeps trying.
    Down(String),
    /// The source has sent something that the cluster cannot apply. Only an operator ends this.
    Stopped(String),
}

/// The slots of a source, with the text form that commands and its record use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slots(pub(crate) SlotSet);

impl Source {
    /// Returns `HOST:PORT`.
    pub fn address(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Source> {
        let mut fields = Fields(bytes);
        Some(Source {
            host: text(fields.bytes()?)?,
            port: fields.u16()?,
            slots: Slots::parse(fields.bytes()?)?,
            changed_ms: fields.u64()?,
            progress: Progress::decode(fields.0)?,
        })
    }
}

impl TableValue for Source {
    type Owned = Source;

    fn decode(stored: &StringValue) -> Option<Source> {
        stored.with_bytes(Source::decode)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        let mut out = Vec::new();
        push_bytes(&mut out, self.host.as_bytes());
        out.extend(self.port.to_le_bytes());
        push_bytes(&mut out, self.slots.text().as_bytes());
        out.extend(self.changed_ms.to_le_bytes());
        out.extend(self.progress.encode());
        store(out[..].into());
    }
}

impl Progress {
    /// Returns the form that the log and the system database store.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [self.token, self.cluster].map(u64::to_le_bytes).concat();
        match self.phase {
            Phase::Waiting => out.push(0),
            Phase::Clearing => out.push(1),
            Phase::Copying { keys, bytes } => {
                out.push(2);
                out.extend([keys, bytes].map(u64::to_le_bytes).concat());
            }
            Phase::Streaming(position) => {
                out.push(3);
                out.extend(position.replication_id);
                out.extend(position.offset.to_le_bytes());
                out.extend(position.database.to_le_bytes());
            }
        }
        out.push(match self.link {
            Link::Connecting => 0,
            Link::Up => 1,
            Link::Down(_) => 2,
            Link::Stopped(_) => 3,
        });
        push_bytes(&mut out, self.link.reason().as_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Progress> {
        let mut fields = Fields(bytes);
        let (token, cluster) = (fields.u64()?, fields.u64()?);
        let phase = match fields.u8()? {
            0 => Phase::Waiting,
            1 => Phase::Clearing,
            2 => Phase::Copying {
                keys: fields.u64()?,
                bytes: fields.u64()?,
            },
            3 => Phase::Streaming(StreamPosition {
                replication_id: fields.take(40)?.try_into().ok()?,
                offset: fields.u64()?,
                database: fields.u32()?,
            }),
            _ => return None,
        };
        let link = match (fields.u8()?, text(fields.bytes()?)?) {
            (0, _) => Link::Connecting,
            (1, _) => Link::Up,
            (2, reason) => Link::Down(reason),
            (3, reason) => Link::Stopped(reason),
            _ => return None,
        };
        Some(Progress {
            token,
            cluster,
            phase,
            link,
        })
    }

    /// Returns true if the copy is complete and the link brings new writes.
    pub fn is_up(&self) -> bool {
        self.link == Link::Up && self.phase.position().is_some()
    }
}

impl Phase {
    pub fn name(&self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Clearing => "clearing",
            Phase::Copying { .. } => "copying",
            Phase::Streaming(_) => "streaming",
        }
    }

    pub fn position(&self) -> Option<StreamPosition> {
        match self {
            Phase::Streaming(position) => Some(*position),
            _ => None,
        }
    }

    /// Returns the offset as Redis reports it: -1 without a complete copy.
    pub fn offset(&self) -> i64 {
        self.position().map_or(-1, |it| it.offset.cast_signed())
    }
}

impl Link {
    pub fn name(&self) -> &'static str {
        match self {
            Link::Connecting => "connecting",
            Link::Up => "up",
            Link::Down(_) => "down",
            Link::Stopped(_) => "stopped",
        }
    }

    /// Returns the reason of a failure, or an empty text.
    pub fn reason(&self) -> &str {
        match self {
            Link::Connecting | Link::Up => "",
            Link::Down(reason) | Link::Stopped(reason) => reason,
        }
    }
}

impl Slots {
    /// Parses ranges in any order, such as `0-99,200`. Returns `None` if they overlap.
    pub(crate) fn parse(text: &[u8]) -> Option<Slots> {
        let mut slots = Slots(SlotSet::default());
        for range in std::str::from_utf8(text).ok()?.split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last) = (first.parse().ok()?, last.parse().ok()?);
            slots
                .add((first <= last && last < SLOT_COUNT).then(|| SlotRange::new(first, last))?)?;
        }
        Some(slots)
    }

    /// Adds a range. Returns `None`, and changes nothing, if one of its slots is there already.
    pub(crate) fn add(&mut self, range: SlotRange) -> Option<()> {
        let ranges = self.0.ranges();
        let next = ranges.get(ranges.partition_point(|it| it.last() < range.first()));
        let is_new = next.is_none_or(|it| it.first() > range.last());
        is_new.then(|| self.0.insert(range))
    }

    pub fn is_all(&self) -> bool {
        self.0.covers(SlotRange::ALL)
    }

    /// Returns the ranges as QUORATE FOLLOW takes them.
    pub fn text(&self) -> String {
        let text = |range: &SlotRange| format!("{}-{}", range.first(), range.last());
        Vec::from_iter(self.0.ranges().iter().map(text)).join(",")
    }
}

fn text(bytes: &[u8]) -> Option<String> {
    String::from_utf8(bytes.to_vec()).ok()
}
