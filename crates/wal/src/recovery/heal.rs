//! Opens a damaged log whose intact records prove that only a snapshot's entries are lost.
//!
//! Damaged bytes may have held anything: entries, a truncation, a base or a state. So recovery
//! forgets the group there, and learns it again from the later records alone. FORMAT.md has the
//! rule. The damaged bytes stay until their segment is removed, and each start repeats the proof.
//!
//! A log is never cut at its damage, because its node would then vote without entries that it has
//! acknowledged. [`needed_snapshot`] tells which snapshot the node must get instead.

use std::io;
use std::path::Path;

use bytes::Bytes;
use vfs::Vfs;

use crate::decision::{Behind, Stop};
use crate::format::{BASE_EMPTIES, DiskKind, RecordHeader, SegmentHeader, VERSION_WITH_BASES};
use crate::index::{Base, Carried, GroupIndex, Id};
use crate::recovery::{Examination, ExamineError, examine_once};
use crate::segment::reader::Reader;
use crate::{Damage, Identity, OpenError, Record, Why};

/// The last entry of a durable snapshot, which the caller has verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotEnd {
    /// The snapshot's group. No other group may ever have written to the log.
    pub group: u64,
    pub term: u64,
    pub index: u64,
}

/// The condition under which a committed snapshot replaces all that a log lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NeededSnapshot {
    /// The term of the log's last entry, or `u64::MAX` if it is unknown. A snapshot that ends in a
    /// later term shows that none of the log's entries after it is committed.
    pub term: u64,
    /// The entry that any other snapshot must reach.
    pub index: u64,
}

impl NeededSnapshot {
    pub fn new(term: u64, index: u64) -> NeededSnapshot {
        NeededSnapshot { term, index }
    }

    /// Returns true if a snapshot that ends with this entry suffices.
    pub fn is_met_by(self, term: u64, index: u64) -> bool {
        // The upper half of a term counts failovers. An earlier half may be that of an abandoned branch.
        let is_abandoned = self.term != u64::MAX && term >> u32::BITS < self.term >> u32::BITS;
        (index >= self.index && !is_abandoned) || term > self.term
    }

    /// Returns true if another node's snapshot that ends in this term may belong to another branch than the log.
    /// It must not repair the log then, because that would drop the only list of the writes that a failover has lost.
    pub fn is_across_fork(self, term: u64) -> bool {
        // No term has a later era than the unknown one.
        self.ends_at_fork() || term >> u32::BITS > self.term >> u32::BITS
    }

    /// Returns true if a failover, and no leader, has written the log's last entry. The log of a superseded node ends so.
    pub fn ends_at_fork(self) -> bool {
        self.term != 0 && self.term.trailing_zeros() >= u32::BITS
    }

    fn of(log: &GroupIndex) -> NeededSnapshot {
        let last = log.last();
        let index = match log.first_known() {
            Some(known) => known.id.index,
            None if log.lacks_entries() => last.index.saturating_add(1),
            None => log.base().id.index,
        };
        let term = if last.term == 0 { u64::MAX } else { last.term };
        NeededSnapshot { term, index }
    }
}

/// Returns the snapshot that a group needs to use the log in `dir`. Changes nothing.
///
/// Fails with [`OpenError::Damaged`] if none can help, because the vote or the log's end is unknown.
pub fn needed_snapshot(
    vfs: &dyn Vfs,
    dir: &Path,
    identity: Identity,
    group: u64,
) -> Result<NeededSnapshot, OpenError> {
    let mut first = Examination::default();
    let examined = match examine_once(vfs, dir, identity, None, &mut first) {
        Ok(()) => Ok(first),
        Err(ExamineError::Damaged(damage)) => {
            read_past(vfs, dir, identity, None, &[], group, damage)
                .and_then(|read| read.ok_or(ExamineError::Damaged(damage)))
        }
        Err(other) => Err(other),
    };
    let mut examination = examined.map_err(|error| error.into_open_error(dir))?;
    let mut needed = NeededSnapshot::of(examination.groups.entry(group).or_default());
    // A damaged log opens only with a snapshot, even if no entry is lost.
    needed.index = needed.index.max(examination.healing.is_some().into());
    Ok(needed)
}

/// The progress of an examination that goes on behind damage.
#[derive(Debug)]
pub(crate) struct Healing {
    group: u64,
    /// The first damage.
    pub(crate) damage: Damage,
    /// Older segments are given up.
    pub(crate) oldest: u64,
    /// The first record after the last damage in the segments that are read.
    pub(crate) intact_from: Option<Place>,
    /// False from the damage until a record shows where the group's log ends.
    knows_end: bool,
    /// False from the damage until a record repeats or replaces the group's state.
    knows_state: bool,
    /// The record that drops the lost entries, unless the log has one.
    pub(crate) base: Option<Record>,
    /// The log after that record, if it drops all entries. The group's index keeps them until the
    /// record is written, so that a carry before it agrees with the earlier records.
    pub(crate) emptied: Option<GroupIndex>,
}

/// The beginning of a record, and the chain value there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) chain: u32,
}

/// Examines a damaged log again. Returns `None` unless it can be used together with the snapshot.
pub(super) fn examine(
    vfs: &dyn Vfs,
    dir: &Path,
    identity: Identity,
    spare_bytes: Option<u64>,
    first: &Examination,
    damage: Damage,
) -> Result<Option<Examination>, ExamineError> {
    let Some(snapshot) = first.snapshot else {
        return Ok(None);
    };
    let (tags, group) = (first.keep_tags, snapshot.group);
    let read = read_past(vfs, dir, identity, spare_bytes, tags, group, damage)?;
    Ok(read.and_then(|mut examination| examination.cover(snapshot).map(|()| examination)))
}

/// Reads a log past its damage. Returns `None` unless later records prove its state and its end.
fn read_past(
    vfs: &dyn Vfs,
    dir: &Path,
    identity: Identity,
    spare_bytes: Option<u64>,
    keep_tags: &'static [u8],
    group: u64,
    damage: Damage,
) -> Result<Option<Examination>, ExamineError> {
    let mut oldest = 0;
    loop {
        let mut examination = Examination::new(keep_tags, None);
        examination.healing = Some(Healing {
            group,
            damage,
            oldest,
            intact_from: None,
            knows_end: true,
            knows_state: true,
            base: None,
            emptied: None,
        });
        let found = match examine_once(vfs, dir, identity, spare_bytes, &mut examination) {
            Ok(()) => return Ok(Some(examination).filter(Examination::is_understood)),
            Err(ExamineError::Damaged(found)) => found,
            Err(other) => return Err(other),
        };
        // Nothing in that segment leads on, but the next one begins with a carry.
        match examination.files.iter().find(|it| **it > found.segment) {
            Some(&next) if is_loss(found.why) && next > oldest => oldest = next,
            _ => return Ok(None),
        }
    }
}

/// Returns true if bytes are lost. Other damage is intact bytes that contradict each other, and then
/// no part of the log can be trusted.
fn is_loss(why: Why) -> bool {
    match why {
        Why::Length
        | Why::HeaderLost
        | Why::Missing
        | Why::BytesBehindEnd
        | Why::RecordLost
        | Why::RecordHeader
        | Why::RecordBody => true,
        Why::Foreign
        | Why::Misplaced
        | Why::NextContradicts
        | Why::RecordChain
        | Why::RecordContent => false,
    }
}

impl Examination {
    /// Moves the reader behind damage, and forgets what the damaged records may have changed. Returns
    /// false if this examination ends at damage, or no record follows.
    pub(super) fn skip_damage(
        &mut self,
        reader: &mut Reader<'_>,
        segment: &SegmentHeader,
        stop: Stop,
    ) -> io::Result<bool> {
        let Some(group) = self.healing.as_ref().map(|it| it.group) else {
            return Ok(false);
        };
        let entry = match stop {
            Stop::Body => reader.header()?.filter(|it| it.kind == DiskKind::Entry),
            Stop::Zeros | Stop::Header => None,
            Stop::End | Stop::Chain | Stop::Content => return Ok(false),
        };
        let is_understood = match entry {
            // The intact header shows that only an entry's body is lost.
            Some(found) if self.take_in(segment, false, &found, Bytes::new()) => {
                let index = self.groups.entry(found.header.group).or_default();
                index.lose_entries();
                reader.advance(&found);
                true
            }
            None if reader.skip_to_intact()? == Behind::Records => {
                self.groups.insert(group, GroupIndex::default());
                // The lost records may include the carry.
                self.carried.groups.insert(group);
                false
            }
            _ => return Ok(false),
        };
        self.tagged.remove(&group);
        if let Some(healing) = &mut self.healing {
            healing.knows_end &= is_understood;
            healing.knows_state &= is_understood;
            healing.intact_from = Some(Place {
                segment: segment.segment,
                offset: reader.offset(),
                chain: reader.chain(),
            });
        }
        Ok(true)
    }

    fn is_understood(&self) -> bool {
        self.healing.as_ref().is_some_and(|healing| {
            healing.knows_end
                && healing.knows_state
                && self.groups.keys().eq([&healing.group])
                && (self.segments.iter()).all(|read| read.header.version >= VERSION_WITH_BASES)
        })
    }

    /// Moves the base behind the lost entries, if the snapshot suffices. As in any installation, the
    /// later entries stay if they continue the snapshot (Raft paper, figure 13).
    fn cover(&mut self, snapshot: SnapshotEnd) -> Option<()> {
        let SnapshotEnd { group, term, index } = snapshot;
        let (healing, log) = (self.healing.as_mut()?, self.groups.get_mut(&group)?);
        if !NeededSnapshot::of(log).is_met_by(term, index) {
            return None;
        }
        let id = Id { term, index };
        let is_continued =
            log.holds(id) == Some(true) || log.first_known().is_some_and(|known| known.id == id);
        if !is_continued {
            // The log's time comes from the snapshot until an entry follows.
            let emptied = healing.emptied.insert(GroupIndex::default());
            emptied.move_base(Base { id, stamp: 0 });
            emptied.set_state(log.state().cloned());
            healing.base = Some(Record::base(group, term, index, 0));
            self.tagged.remove(&group);
            // The base is committed, so only a snapshot of another history contradicts it.
            return (index >= log.first()).then_some(());
        }
        if log.lacks_entries() {
            let base = log.first_known()?;
            log.move_base(base);
            healing.base = Some(Record::base(group, base.id.term, base.id.index, base.stamp));
        }
        if let Some(tagged) = self.tagged.get_mut(&group) {
            tagged.retain(|entry| entry.index >= log.first());
        }
        Some(())
    }
}

impl Healing {
    /// Prepares a group's index for a record other than a carry. Returns false if the record must be
    /// skipped, because it refers to entries of which nothing is known.
    pub(super) fn meet(
        &mut self,
        log: &mut GroupIndex,
        kind: DiskKind,
        header: &RecordHeader,
    ) -> bool {
        match kind {
            DiskKind::State => self.knows_state = true,
            _ if self.knows_end => {}
            DiskKind::Base if header.tag != BASE_EMPTIES => return false,
            DiskKind::Base | DiskKind::Carry => self.knows_end = true,
            DiskKind::Entry | DiskKind::Truncate => {
                log.begin_before(header.index);
                self.knows_end = true;
            }
        }
        true
    }

    /// Completes a group's index from a carry, as far as damage has made it unknown.
    pub(super) fn meet_carry(&mut self, log: &mut GroupIndex, carried: &Carried) {
        if !std::mem::replace(&mut self.knows_end, true) {
            let state = log.state().cloned();
            log.begin(carried);
            log.set_state(state);
        }
        if !std::mem::replace(&mut self.knows_state, true) {
            log.set_state(carried.state.clone());
        }
        // The base was set by a lost record, or by an earlier start that healed the log.
        if let Some(base) = carried.base
            && base.id.index >= log.first()
            && log.holds(base.id) != Some(false)
        {
            log.move_base(base);
        }
    }
}
