//! The judge of the archive. It compares the store's contents with the ledger of committed entries.
//!
//! | property | what must hold |
//! |---|---|
//! | `archive_objects` | an object never changes, and holds only committed entries |
//! | `archive_restore` | a restore reaches the state that the cluster had |
//! | `archive_status` | a range that a node reports is restorable, as far as it lies within `keep` |
//! | `archive_retention` | a deletion takes no foreign object, and no state within `keep` |
//! | `archive_log` | a node holds the log that the archive lacks, up to the bound and no further |
//! | `archive_gap` | a leader begins a timeline only if its log does not reach the archive's end |
//!
//! The *horizon* is the earliest time that must stay restorable: the log's time minus `keep`.

mod contents;
mod held_log;
mod restore;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use archive::{Config, Gap, Kind, Name, Origin, Position, Segment, Status};
use bytes::Bytes;
use group::Write;
use raft::{LogIndex, NodeId};
use replica::Replica;

use crate::judges::{Shadow, Violation};

use self::contents::{first_missing, newest_hole};
use self::held_log::HeldLog;

pub use self::contents::{Contents, Range};
pub use self::restore::Restore;

#[derive(Debug)]
pub struct ArchiveJudge {
    config: Config,
    /// The cluster's origin, from its first request on.
    origin: Origin,
    /// Every object that a node has sent, even if it was lost or deleted.
    sent: Contents,
    /// The latest time that a leader's log clock has shown.
    time_ms: u64,
    /// The highest index at which a node may take the archive to end.
    end_max: LogIndex,
    /// By node, the archive's end when it last asked for a listing.
    listed_ends: BTreeMap<NodeId, Option<u64>>,
    held_log: HeldLog,
}

impl ArchiveJudge {
    pub fn new(config: Config) -> ArchiveJudge {
        ArchiveJudge {
            config,
            origin: Origin::default(),
            sent: Contents::default(),
            time_ms: 0,
            end_max: LogIndex(0),
            listed_ends: BTreeMap::new(),
            held_log: HeldLog::default(),
        }
    }

    /// Notes the time of a leader's log clock.
    pub fn note_time(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
    }

    /// Notes that a node asks for a listing.
    pub fn note_listing(&mut self, node: NodeId, origin: Origin, contents: &Contents) {
        self.origin = origin;
        let end = contents.ranges(origin).iter().map(|range| range.to).max();
        self.listed_ends.insert(node, end);
    }

    /// Notes that an object has arrived in the store.
    pub fn note_stored(&mut self, name: &Name) {
        self.end_max = self.end_max.max(name.last.index());
    }

    /// Sees a leader begin a timeline with its snapshot. Its log begins after `base`. Returns true if
    /// the timeline follows a gap.
    ///
    /// # Errors
    /// If it could have continued the archive.
    pub fn timeline_begun(
        &mut self,
        node: NodeId,
        base: LogIndex,
        snapshot: LogIndex,
    ) -> Result<bool, Violation> {
        self.end_max = self.end_max.max(snapshot);
        match self.listed_ends.get(&node).copied().flatten() {
            Some(end) if base.0 < end => Err(Violation {
                property: "archive_gap",
                detail: format!(
                    "{node} begins a timeline at {snapshot}, although the archive ended at {end} and \
                     its log begins after {base}"
                ),
            }),
            end => Ok(end.is_some()),
        }
    }

    /// Sees an object leave a node.
    ///
    /// # Errors
    /// If it has anything but committed entries, or if its name has stood for other bytes.
    pub fn object_sent(
        &mut self,
        name: Name,
        bytes: &Bytes,
        shadow: &Shadow,
    ) -> Result<(), Violation> {
        let flaw = match self.sent.get(&name) {
            Some(known) => (known != bytes).then(|| "had other bytes before".to_owned()),
            None => object_flaw(&name, bytes, shadow),
        };
        self.sent.put(name, bytes.clone());
        flaw.map_or(Ok(()), |flaw| {
            Err(Violation {
                property: "archive_objects",
                detail: format!("{name} {flaw}"),
            })
        })
    }

    /// Deletes objects for a node, and returns the number of those that were there.
    ///
    /// # Errors
    /// If one is foreign, or if a restore within `keep` has needed it.
    pub fn delete(
        &self,
        names: &[Name],
        contents: &mut Contents,
        shadow: &Shadow,
    ) -> Result<u64, Violation> {
        let violation = |detail| Violation {
            property: "archive_retention",
            detail,
        };
        if let Some(name) = names.iter().find(|it| it.timeline.origin != self.origin) {
            return Err(violation(format!("the foreign object {name} is deleted")));
        }
        let before = contents.ranges(self.origin);
        let count = names.iter().filter(|name| contents.delete(name)).count();
        let (after, oldest) = (contents.ranges(self.origin), self.oldest_needed(shadow));
        let lost = |range: &Range| first_missing(&after, range.from.max(oldest), range.to);
        match before.iter().find_map(lost) {
            None => Ok(count as u64),
            Some(index) => Err(violation(format!(
                "deleting {count} objects from {} on loses the state after {index}; all from \
                 {oldest} on must stay",
                names[0]
            ))),
        }
    }

    /// Sees a write to a node's log. `may_drop` is true if the node need not hold its log.
    ///
    /// # Errors
    /// If it drops entries that the archive lacks, and has no reason.
    pub fn handed(
        &mut self,
        node: NodeId,
        write: &Write,
        may_drop: bool,
        shadow: &Shadow,
    ) -> Result<(), Violation> {
        let incarnation = shadow.node(node).incarnation;
        match self.held_log.handed(node, incarnation, write) {
            Some(cut) if cut.0 > self.end_max && !may_drop => {
                held_log::check_cut(node, cut, self.config.log_bytes_max, shadow)
            }
            _ => Ok(()),
        }
    }

    /// Sees a node that has just written a snapshot. Its log has files of `segment_bytes`.
    ///
    /// # Errors
    /// If it holds more log than the bound.
    pub fn compacted(
        &self,
        replica: &Replica,
        segment_bytes: u64,
        shadow: &Shadow,
    ) -> Result<(), Violation> {
        let has_restarted = replica.config().incarnation > 1;
        let slack_bytes = if has_restarted { segment_bytes / 8 } else { 0 };
        held_log::check_bound(replica, self.config.log_bytes_max, slack_bytes, shadow)
    }

    /// Sees a node's status. `ranges` are those of the store.
    ///
    /// # Errors
    /// If it reports a state within `keep` that its timeline cannot restore.
    pub fn reported(
        &self,
        node: NodeId,
        status: &Status,
        ranges: &[Range],
        shadow: &Shadow,
    ) -> Result<(), Violation> {
        let oldest = self.oldest_needed(shadow);
        for span in &status.spans {
            let (from, to) = (span.from.index().0, span.to.index().0);
            let own = ranges.iter().filter(|it| it.timeline == span.timeline);
            if let Some(index) = first_missing(own, from.max(oldest), to) {
                return Err(Violation {
                    property: "archive_status",
                    detail: format!(
                        "{node} reports {from} to {to} of timeline {} as restorable, but the state \
                         after {index} is not",
                        span.timeline
                    ),
                });
            }
        }
        Ok(())
    }

    /// Returns the cluster's origin.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Returns the earliest time that must stay restorable.
    pub fn horizon_ms(&self) -> u64 {
        let keep_ms = self.config.keep_ms.unwrap_or(u64::MAX);
        self.time_ms.saturating_sub(keep_ms)
    }

    /// Returns the last entry of the state at the horizon.
    pub fn oldest_needed(&self, shadow: &Shadow) -> u64 {
        let (entries, horizon_ms) = (shadow.ledger().entries(), self.horizon_ms());
        entries.partition_point(|entry| entry.held.time_ms < horizon_ms) as u64
    }

    /// Returns an object that the newest snapshot before `horizon_ms` has made useless.
    pub fn leftover(&self, contents: &Contents, horizon_ms: u64) -> Option<Name> {
        let names = || contents.names(self.origin);
        let bases = names().filter(|it| it.kind == Kind::Snapshot && it.last.time_ms < horizon_ms);
        let base = bases.max_by_key(|name| name.last.index())?;
        // Another timeline goes as a whole.
        let newer = names().filter(|name| name.last.time_ms >= base.last.time_ms);
        let mut alive: Vec<_> = newer.map(|name| name.timeline).collect();
        alive.dedup();
        names().find(|name| match name.timeline == base.timeline {
            true => name.last.index() < base.last.index(),
            false => !alive.contains(&name.timeline),
        })
    }

    /// Returns the newest hole between the ranges, unless it lies before the horizon.
    pub fn gap(&self, ranges: &[Range], shadow: &Shadow) -> Option<Gap> {
        let (from, to) = newest_hole(ranges)?;
        let time_ms = |index| Some(shadow.ledger().entry(LogIndex(index))?.held.time_ms);
        let (from_ms, to_ms) = (time_ms(from)?, time_ms(to)?);
        (to_ms >= self.horizon_ms()).then_some(Gap { from_ms, to_ms })
    }
}

/// Describes how an object differs from the committed log.
fn object_flaw(name: &Name, bytes: &[u8], shadow: &Shadow) -> Option<String> {
    let committed = |at: Position| {
        let held = &shadow.ledger().entry(at.index())?.held;
        ((held.term, held.time_ms) == (at.id.term, at.time_ms)).then_some(held)
    };
    if name.kind == Kind::Snapshot {
        let flaw = "ends with an entry that is not committed";
        return committed(name.last).is_none().then(|| flaw.to_owned());
    }
    let segment = match Segment::decode(name, bytes) {
        Ok(segment) => segment,
        Err(error) => return Some(error.to_string()),
    };
    if committed(segment.previous).is_none() {
        return Some(format!("follows the uncommitted {:?}", segment.previous));
    }
    let stray = segment.entries.iter().find(|entry| {
        let held = committed(Position::of(entry));
        held.is_none_or(|held| held.kind() != Some(entry.kind) || held.payload != entry.payload)
    })?;
    Some(format!("holds {}, which is not committed", stray.id))
}
