//! The names of objects. A listing alone tells what an archive can restore.

use std::fmt;

use raft::{Entry, EntryId, LogIndex};

/// The Raft group that writes a part of an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The cluster id. A restore and a recovery both change it.
    pub cluster: u64,
    /// Tells apart clusters that were founded with the same settings.
    pub history: u64,
    /// The group's number in its cluster, from 1.
    pub shard: u64,
}

impl Origin {
    /// Returns the folder that holds all timelines of this origin.
    pub fn folder(&self) -> String {
        format!(
            "{:016x}-{:016x}/shard-{}",
            self.cluster, self.history, self.shard
        )
    }

    /// Returns the start of the paths of all origins with this cluster id.
    pub fn prefix_of(cluster: u64) -> String {
        format!("{cluster:016x}-")
    }

    /// Returns the folder of the markers of all clusters that were restored or recovered with settings
    /// that yield the id `settings`. Their own ids do not tell that.
    pub fn markers_of(settings: u64) -> String {
        format!("restored/{settings:016x}")
    }

    /// Returns the path of this origin's marker.
    pub fn marker(&self, settings: u64) -> String {
        format!("{}/{:016x}", Origin::markers_of(settings), self.cluster)
    }

    /// Returns the cluster id that a marker names.
    pub fn cluster_in_marker(path: &str) -> Option<u64> {
        let [_, _, cluster] = split(path, '/')?;
        u64::from_str_radix(cluster, 16)
            .ok()
            .filter(|_| is_number(cluster))
    }
}

/// Names a snapshot together with the unbroken log after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineId {
    pub origin: Origin,
    /// A random number, by which people choose a timeline.
    pub number: u64,
}

impl fmt::Display for TimelineId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.number)
    }
}

/// An entry of the log. Copies of a cluster can reach the same term and index with other entries, so
/// the time belongs to an entry's identity here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub id: EntryId,
    /// The log's time, in milliseconds since 1970.
    pub time_ms: u64,
}

impl Position {
    pub fn of(entry: &Entry) -> Position {
        Position {
            id: entry.id,
            time_ms: entry.time_ms,
        }
    }

    pub fn index(&self) -> LogIndex {
        self.id.index
    }
}

/// The kind of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A snapshot file, which is also a backup.
    Snapshot,
    /// A [`Segment`](crate::Segment). Invariant: `first` is at least 1, and at most the last index.
    Segment { first: LogIndex },
}

/// The name of an object. It prints as the object's path below the archive's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    pub timeline: TimelineId,
    pub kind: Kind,
    /// The last entry that the object contains.
    pub last: Position,
    /// The checksum with which the object ends.
    pub checksum: u32,
}

impl Name {
    /// Returns `None` for a path that no node writes. Such objects are never read or deleted.
    pub fn parse(path: &str) -> Option<Name> {
        let [cluster, shard, number, file] = split(path, '/')?;
        let [cluster, history] = split(cluster, '-')?;
        let (fields, kind) = match file.rsplit_once('.')? {
            (fields, "snapshot") => (fields, Kind::Snapshot),
            (fields, "log") => {
                let (first, fields) = fields.split_once('-')?;
                let first = LogIndex(first.parse().ok()?);
                (fields, Kind::Segment { first })
            }
            _ => return None,
        };
        let [index, term, time_ms, checksum] = split(fields, '-')?;
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let name = Name {
            timeline: TimelineId {
                origin: Origin {
                    cluster: hex(cluster)?,
                    history: hex(history)?,
                    shard: shard.strip_prefix("shard-")?.parse().ok()?,
                },
                number: hex(number)?,
            },
            kind,
            last: Position {
                id: EntryId::new(term.parse().ok()?, index.parse().ok()?),
                time_ms: time_ms.parse().ok()?,
            },
            checksum: u32::from_str_radix(checksum, 16).ok()?,
        };
        let is_sound = (LogIndex(1)..=name.last.index()).contains(&name.first())
            && name.last.index() <= LogIndex::CLAIM_MAX;
        // Numbers have several spellings, and only ours leads back to the object.
        (is_sound && name.to_string() == path).then_some(name)
    }

    /// Returns false for a folder below which no node writes snapshots or segments.
    pub fn may_be_below(folder: &str) -> bool {
        let mut names = folder.split('/');
        let ids = names.next().and_then(|name| split::<2>(name, '-'));
        ids.is_some_and(|ids| ids.into_iter().all(is_number))
            && names.next().is_none_or(|name| name.starts_with("shard-"))
            && names.next().is_none_or(is_number)
            && names.next().is_none()
    }

    /// Returns the first entry that the object contains. A snapshot contains all from the start.
    pub fn first(&self) -> LogIndex {
        match self.kind {
            Kind::Snapshot => LogIndex(1),
            Kind::Segment { first } => first,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { id, time_ms } = self.last;
        let (index, term, checksum) = (id.index.0, id.term.0, self.checksum);
        let last = format!("{index:020}-{term}-{time_ms}-{checksum:08x}");
        let (folder, timeline) = (self.timeline.origin.folder(), self.timeline);
        match self.kind {
            Kind::Snapshot => write!(formatter, "{folder}/{timeline}/{last}.snapshot"),
            Kind::Segment { first } => {
                write!(formatter, "{folder}/{timeline}/{:020}-{last}.log", first.0)
            }
        }
    }
}

fn is_number(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn split<const N: usize>(text: &str, separator: char) -> Option<[&str; N]> {
    let parts: Vec<&str> = text.splitn(N + 1, separator).collect();
    parts.try_into().ok()
}
