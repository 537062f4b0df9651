//! Applies recovered records to their groups.

use bytes::Bytes;

use crate::Record;
use crate::format::{
    BASE_EMPTIES, CARRY_HAS_BASE, CARRY_HAS_STATE, CarryBody, DiskKind, RecordHeader,
    SegmentHeader, VERSION_WITH_BASES,
};
use crate::index::{Base, Carried, GroupIndex, Id};
use crate::recovery::{Examination, SnapshotEnd};
use crate::segment::reader::Found;

impl Examination {
    /// Creates an examination that collects the entries with these tags, and accepts the damage that
    /// the snapshot covers.
    pub(crate) fn new(keep_tags: &'static [u8], snapshot: Option<SnapshotEnd>) -> Examination {
        Examination {
            keep_tags,
            snapshot,
            ..Examination::default()
        }
    }

    pub(super) fn wants_body(&self, found: &Found) -> bool {
        match found.kind {
            DiskKind::State | DiskKind::Carry => true,
            DiskKind::Entry => self.keep_tags.contains(&found.header.tag),
            DiskKind::Truncate | DiskKind::Base => false,
        }
    }

    /// Applies an intact record to its group. Returns false if it is invalid at this position.
    pub(super) fn take_in(
        &mut self,
        segment: &SegmentHeader,
        is_first: bool,
        found: &Found,
        body: Bytes,
    ) -> bool {
        let header = &found.header;
        match found.kind {
            DiskKind::Carry => return self.take_carry(segment, is_first, header, &body),
            DiskKind::Base if segment.version < VERSION_WITH_BASES => return false,
            _ => {}
        }
        let group = self.groups.entry(header.group).or_default();
        if let Some(healing) = &mut self.healing
            && !healing.meet(group, found.kind, header)
        {
            return true;
        }
        if group.check(found.kind, header.index).is_err() {
            return false;
        }
        if found.kind == DiskKind::Base && !base_matches_log(group, header) {
            return false;
        }
        if !self.keep_tags.is_empty() {
            self.tagged_keep(found, &body);
        }
        let group = self.groups.entry(header.group).or_default();
        group.apply(segment.segment, found.offset, header, body);
        true
    }

    fn take_carry(
        &mut self,
        segment: &SegmentHeader,
        is_first: bool,
        header: &RecordHeader,
        body: &Bytes,
    ) -> bool {
        let Some(carried) = carried(segment.version, header, body) else {
            return false;
        };
        let has_base = segment.version >= VERSION_WITH_BASES;
        self.carried.groups.insert(header.group);
        match self.groups.get_mut(&header.group) {
            Some(group) => {
                if let Some(healing) = &mut self.healing {
                    healing.meet_carry(group, &carried);
                }
                group.agrees(&carried, has_base)
            }
            None if is_first && segment.segment > 1 => {
                let group = self.groups.entry(header.group).or_default();
                group.begin(&carried);
                true
            }
            None => false,
        }
    }

    /// Updates the collected entries for one record.
    fn tagged_keep(&mut self, found: &Found, body: &Bytes) {
        let header = &found.header;
        let tagged = self.tagged.entry(header.group).or_default();
        match found.kind {
            DiskKind::Entry if self.keep_tags.contains(&header.tag) => tagged.push(Record::entry(
                header.group,
                header.term,
                header.index,
                header.tag,
                header.stamp,
                body.clone(),
            )),
            DiskKind::Truncate => tagged.retain(|entry| entry.index < header.index),
            DiskKind::Base if header.tag == BASE_EMPTIES => tagged.clear(),
            DiskKind::Base => tagged.retain(|entry| entry.index > header.index),
            DiskKind::Entry | DiskKind::State | DiskKind::Carry => {}
        }
    }
}

/// Returns true if a base record's tag agrees with the log before it.
fn base_matches_log(group: &GroupIndex, header: &RecordHeader) -> bool {
    let id = Id {
        term: header.term,
        index: header.index,
    };
    let is_emptied = header.tag == BASE_EMPTIES;
    let is_possible = header.tag <= BASE_EMPTIES && header.body_bytes == 0;
    is_possible && group.holds(id).is_none_or(|is_held| is_held != is_emptied)
}

/// Decodes a carry, or returns `None` if its content is impossible.
fn carried(version: u32, header: &RecordHeader, body: &Bytes) -> Option<Carried> {
    let last = Id {
        term: header.term,
        index: header.index,
    };
    let has_state = header.tag & CARRY_HAS_STATE != 0;
    let (base, state) = if version < VERSION_WITH_BASES {
        // Version 1 has no bases, so the log begins after the carried entry.
        let base = Base {
            id: last,
            stamp: header.stamp,
        };
        ((last != Id::default()).then_some(base), body.clone())
    } else {
        let (base, state) = CarryBody::decode(body)?;
        let has_base = header.tag & CARRY_HAS_BASE != 0;
        let base = Base {
            id: Id {
                term: base.term,
                index: base.index,
            },
            stamp: base.stamp,
        };
        (has_base.then_some(base), body.slice_ref(state))
    };
    let from = base.map_or(Id::default(), |base| base.id);
    let is_possible = last.index != u64::MAX
        && header.tag <= CARRY_HAS_STATE | CARRY_HAS_BASE
        && (from == last || base.is_some() && from.index < last.index)
        && (has_state || state.is_empty());
    is_possible.then_some(Carried {
        base,
        last,
        stamp: header.stamp,
        state: has_state.then_some(state),
    })
}
