//! Opens a damaged log whose intact records prove that only a snapshot's entries are lost.
//!
//! Damaged bytes may have held anything: entries, a truncation, a base or a state. So recovery
//! forgets the group there, and learns it again from the later records alone. FORMAT.md has the
//! rule. The damaged bytes stay until their segment is removed, and each start repeats the proof.

use std::io;
use std::path::Path;

use bytes::Bytes;
use vfs::Vfs;

use crate::decision::{Behind, Stop};
use crate::format::{BASE_EMPTIES, DiskKind, RecordHeader, SegmentHeader, VERSION_WITH_BASES};
use crate::index::{Carried, GroupIndex, Id};
use crate::recovery::{Examination, ExamineError, examine_once};
use crate::segment::reader::Reader;
use crate::{Damage, Identity, Record, Why};

/// The last entry of a durable snapshot, which the caller has verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotEnd {
    /// The snapshot's group. No other group may ever have written to the log.
    pub group: u64,
    pub term: u64,
    pub index: u64,
}

/// The progress of an examination that goes on behind damage.
#[derive(Debug)]
pub(crate) struct Healing {
    snapshot: SnapshotEnd,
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
    let mut oldest = 0;
    loop {
        let mut examination = Examination::new(first.keep_tags, None);
        examination.healing = Some(Healing {
            snapshot,
            damage,
            oldest,
            intact_from: None,
            knows_end: true,
            knows_state: true,
            base: None,
        });
        let found = match examine_once(vfs, dir, identity, spare_bytes, &mut examination) {
            Ok(()) => return Ok(examination.prove().map(|()| examination)),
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
        let Some(group) = self.healing.as_ref().map(|it| it.snapshot.group) else {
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

    /// Checks the proof, and moves the base behind the lost entries.
    fn prove(&mut self) -> Option<()> {
        let healing = self.healing.as_mut()?;
        let SnapshotEnd { group, term, index } = healing.snapshot;
        let is_understood = healing.knows_end
            && healing.knows_state
            && self.groups.len() == 1
            && (self.segments.iter()).all(|read| read.header.version >= VERSION_WITH_BASES);
        let log = self.groups.get_mut(&group).filter(|_| is_understood)?;
        if log.lacks_entries() {
            let base = log.first_known()?;
            log.move_base(base);
            healing.base = Some(Record::base(group, base.id.term, base.id.index, base.stamp));
        }
        if let Some(tagged) = self.tagged.get_mut(&group) {
            tagged.retain(|entry| entry.index >= log.first());
        }
        // The same index and term show that the log's later entries continue the snapshot.
        (log.holds(Id { term, index }) == Some(true)).then_some(())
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
