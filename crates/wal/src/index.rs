//! The in-memory index of a group's entries.

use bytes::Bytes;

use crate::WalError;
use crate::format::{BASE_EMPTIES, DiskKind, RecordHeader};
use crate::order::{OutOfOrder, check_order};
use crate::spots::{Spot, Spots};

/// An entry's index and location.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) index: u64,
    pub(crate) segment: u64,
    pub(crate) spot: Spot,
}

/// Consecutive entries of one group in one segment.
#[derive(Clone, Debug)]
struct Run {
    segment: u64,
    first: u64,
    spots: Spots,
}

/// The id of an entry, in the order of Raft's "more up to date".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// The entry before the first one held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Base {
    pub(crate) id: Id,
    pub(crate) stamp: u64,
}

/// Entries after the base whose segments were deleted or are damaged. In a healthy log, later records
/// drop all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Absent {
    last: u64,
    /// The term and stamp of `last`, if a carry gave them.
    known: Option<(u64, u64)>,
}

/// The index of one group. It takes about 4 bytes per entry and two numbers per term.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupIndex {
    /// The entry before the first one held, or `None` if the group never had an entry or base.
    base: Option<Base>,
    absent: Option<Absent>,
    runs: Vec<Run>,
    /// The first index of each run of entries of one term.
    term_runs: Vec<(u64, u64)>,
    state: Option<Bytes>,
    /// Bytes of the bodies of the entries held.
    bytes: u64,
}

impl GroupIndex {
    pub(crate) fn state(&self) -> Option<&Bytes> {
        self.state.as_ref()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn term_runs(&self) -> &[(u64, u64)] {
        &self.term_runs
    }

    /// Returns the entry before the first one held, or zeros if there is none.
    pub(crate) fn base(&self) -> Base {
        self.base.unwrap_or_default()
    }

    /// Returns the first index held, or the next index if the log is empty.
    pub(crate) fn first(&self) -> u64 {
        self.base().id.index.saturating_add(1)
    }

    /// Returns the last entry's id, or the base if the log is empty. The term is 0 if it was lost
    /// with a deleted segment.
    pub(crate) fn last(&self) -> Id {
        match (self.runs.last(), self.term_runs.last(), self.absent) {
            (Some(run), Some((_, term)), _) => Id {
                term: *term,
                index: run.first + run.spots.len() as u64 - 1,
            },
            (_, _, Some(absent)) => Id {
                term: absent.known.map_or(0, |(term, _)| term),
                index: absent.last,
            },
            _ => self.base().id,
        }
    }

    pub(crate) fn last_stamp(&self) -> u64 {
        match (self.runs.last().map(|run| run.spots.last()), self.absent) {
            (Some(spot), _) => spot.stamp,
            (None, Some(absent)) => absent.known.map_or(0, |(_, stamp)| stamp),
            (None, None) => self.base().stamp,
        }
    }

    /// The oldest segment with an entry of the group; `None` if no entry is held.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.runs.first().map(|run| run.segment)
    }

    /// Returns the last held entry that begins before a segment and offset.
    pub(crate) fn last_before(&self, end: (u64, u64)) -> Option<u64> {
        self.runs.iter().rev().find_map(|run| {
            let is_before = |spot: &Spot| (run.segment, u64::from(spot.offset)) < end;
            let position = run.spots.partition_point(is_before).checked_sub(1)?;
            Some(run.first + position as u64)
        })
    }

    /// Index, segment and offset of each entry held, in order.
    pub(crate) fn places(&self) -> impl Iterator<Item = (u64, u64, u64)> + '_ {
        self.spots_from(self.first())
            .map(|entry| (entry.index, entry.segment, u64::from(entry.spot.offset)))
    }

    /// Returns true if the group needs entries from missing segments.
    pub(crate) fn lacks_entries(&self) -> bool {
        self.absent.is_some()
    }

    /// Checks that a record of this kind and index may come next.
    pub(crate) fn check(&self, kind: DiskKind, index: u64) -> Result<(), OutOfOrder> {
        check_order(self.held(), kind, index)
    }

    /// Returns the first and last index, or `None` if the group never had an entry or base.
    pub(crate) fn held(&self) -> Option<(u64, u64)> {
        self.base.map(|_| (self.first(), self.last().index))
    }

    /// Returns true if `id` is a held entry or the base. Returns `None` if its segment is missing.
    pub(crate) fn holds(&self, id: Id) -> Option<bool> {
        if self.base.is_some_and(|base| base.id == id) {
            return Some(true);
        }
        if self
            .absent
            .is_some_and(|absent| id.index > self.base().id.index && id.index <= absent.last)
        {
            return None;
        }
        Some(self.term_at(id.index) == Some(id.term))
    }

    /// Applies a record that [`GroupIndex::check`] accepted.
    pub(crate) fn apply(&mut self, segment: u64, offset: u64, header: &RecordHeader, body: Bytes) {
        match DiskKind::from_number(header.kind) {
            Some(DiskKind::Entry) => self.push(segment, offset, header),
            Some(DiskKind::Truncate) => self.truncate(header.index),
            Some(DiskKind::State) => self.state = Some(body),
            Some(DiskKind::Base) => {
                let (term, index, stamp) = (header.term, header.index, header.stamp);
                let id = Id { term, index };
                self.rebase(Base { id, stamp }, header.tag == BASE_EMPTIES);
            }
            Some(DiskKind::Carry) | None => {
                unreachable!("a record of kind {} was checked before", header.kind)
            }
        }
    }

    /// Initializes the index from a carry in the first segment read.
    pub(crate) fn begin(&mut self, carried: &Carried) {
        self.base = carried.base;
        self.absent = (carried.last.index > self.base().id.index).then_some(Absent {
            last: carried.last.index,
            known: Some((carried.last.term, carried.stamp)),
        });
        self.state = carried.state.clone();
    }

    /// Begins an unknown log whose next entry has this index. The earlier ones are absent.
    pub(crate) fn begin_before(&mut self, index: u64) {
        self.base = Some(Base::default());
        let last = index.saturating_sub(1);
        self.absent = (last > 0).then_some(Absent { last, known: None });
    }

    /// Counts all entries as absent, because the last one cannot be read.
    pub(crate) fn lose_entries(&mut self) {
        let last = self.last();
        self.absent = Some(Absent {
            last: last.index,
            known: Some((last.term, self.last_stamp())),
        });
        self.runs.clear();
        self.term_runs.clear();
        self.bytes = 0;
    }

    /// Returns the first entry that could be the base without leaving any entry absent.
    pub(crate) fn first_known(&self) -> Option<Base> {
        let absent = self.absent?;
        let (index, (term, stamp)) = match absent.known {
            Some(known) => (absent.last, known),
            None => {
                let run = self.runs.first()?;
                (
                    run.first,
                    (
                        self.term_at(run.first)?,
                        run.spots.iter_from(0).next()?.stamp,
                    ),
                )
            }
        };
        let id = Id { term, index };
        Some(Base { id, stamp })
    }

    /// Drops the entries up to a held or absent one.
    pub(crate) fn move_base(&mut self, base: Base) {
        self.rebase(base, false);
    }

    pub(crate) fn set_state(&mut self, state: Option<Bytes>) {
        self.state = state;
    }

    /// Returns true if a carry agrees with the index. It may supply the term and stamp of an absent
    /// last entry.
    pub(crate) fn agrees(&mut self, carried: &Carried, has_base: bool) -> bool {
        if let Some(absent) = self.absent.as_mut()
            && self.runs.is_empty()
            && absent.known.is_none()
            && absent.last == carried.last.index
        {
            absent.known = Some((carried.last.term, carried.stamp));
        }
        carried.last == self.last()
            && carried.stamp == self.last_stamp()
            && carried.state == self.state
            && (!has_base || carried.base == self.base)
    }

    /// Returns the carry for the start of a new segment.
    pub(crate) fn carried(&self) -> Carried {
        Carried {
            base: self.base,
            last: self.last(),
            stamp: self.last_stamp(),
            state: self.state.clone(),
        }
    }

    /// The term of the entry at `index`, if it is held.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index < self.first() || index > self.last().index {
            return None;
        }
        let after = self.term_runs.partition_point(|(first, _)| *first <= index);
        after.checked_sub(1).map(|run| self.term_runs[run].1)
    }

    /// Locates the entries from `first` to `last` whose bodies fit in `bytes_max`. Returns at least
    /// one if `first` exists.
    pub(crate) fn wanted(
        &self,
        group: u64,
        first: u64,
        last: u64,
        bytes_max: usize,
    ) -> Result<Vec<Wanted>, WalError> {
        if first < self.first() {
            return Err(WalError::NotHeld {
                group,
                index: first,
                first: self.first(),
            });
        }
        let mut wanted: Vec<Wanted> = Vec::new();
        let mut bytes = 0_usize;
        for entry in self.spots_from(first) {
            bytes = bytes.saturating_add(entry.spot.body_bytes as usize);
            if entry.index > last || (bytes > bytes_max && !wanted.is_empty()) {
                break;
            }
            wanted.push(entry);
        }
        Ok(wanted)
    }

    /// The places of the entries from `first` on, in order.
    fn spots_from(&self, first: u64) -> impl Iterator<Item = Wanted> + '_ {
        let after = self.runs.partition_point(|run| run.first <= first);
        self.runs[after.saturating_sub(1)..]
            .iter()
            .flat_map(move |run| {
                let skipped =
                    usize::try_from(first.saturating_sub(run.first)).unwrap_or(usize::MAX);
                run.spots
                    .iter_from(skipped)
                    .enumerate()
                    .map(move |(position, spot)| Wanted {
                        index: run.first + (skipped + position) as u64,
                        segment: run.segment,
                        spot,
                    })
            })
    }

    fn push(&mut self, segment: u64, offset: u64, header: &RecordHeader) {
        let index = header.index;
        self.base.get_or_insert(Base {
            id: Id {
                term: 0,
                index: index.saturating_sub(1),
            },
            stamp: 0,
        });
        debug_assert_eq!(index, self.last().index + 1, "entries are consecutive");
        let spot = Spot {
            offset: u32::try_from(offset).expect("segments are below 4 GiB"),
            body_bytes: header.body_bytes,
            stamp: header.stamp,
        };
        match self.runs.last_mut() {
            Some(run) if run.segment == segment => run.spots.push(spot),
            _ => self.runs.push(Run {
                segment,
                first: index,
                spots: Spots::new(spot),
            }),
        }
        if self
            .term_runs
            .last()
            .is_none_or(|(_, term)| *term != header.term)
        {
            self.term_runs.push((index, header.term));
        }
        self.bytes += u64::from(header.body_bytes);
    }

    fn truncate(&mut self, first_dropped: u64) {
        while let Some(run) = self.runs.last_mut() {
            let kept =
                usize::try_from(first_dropped.saturating_sub(run.first)).unwrap_or(usize::MAX);
            if kept >= run.spots.len() {
                break;
            }
            self.bytes -= body_bytes(run.spots.iter_from(kept));
            if kept == 0 {
                self.runs.pop();
            } else {
                run.spots.truncate(kept);
            }
        }
        let kept = self
            .term_runs
            .partition_point(|(first, _)| *first < first_dropped);
        self.term_runs.truncate(kept);
        let last_kept = first_dropped.saturating_sub(1);
        self.absent = match self.absent {
            Some(_) if last_kept == self.base().id.index => None,
            Some(absent) if last_kept < absent.last => Some(Absent {
                last: last_kept,
                known: None,
            }),
            absent => absent,
        };
    }

    fn rebase(&mut self, base: Base, is_emptied: bool) {
        let id = base.id;
        self.base = Some(base);
        if is_emptied {
            self.absent = None;
            self.runs.clear();
            self.term_runs.clear();
            self.bytes = 0;
            return;
        }
        self.absent = self.absent.filter(|absent| absent.last > id.index);
        let first = id.index.saturating_add(1);
        let whole = self
            .runs
            .partition_point(|run| run.first + run.spots.len() as u64 <= first);
        let mut freed = 0;
        for run in self.runs.drain(..whole) {
            freed += body_bytes(run.spots.iter_from(0));
        }
        if let Some(run) = self.runs.first_mut().filter(|run| run.first < first) {
            let dropped = (first - run.first) as usize;
            freed += body_bytes(run.spots.iter_from(0).take(dropped));
            run.spots.drop_front(dropped);
            run.first = first;
        }
        self.bytes -= freed;
        if self.runs.is_empty() {
            self.term_runs.clear();
            return;
        }
        let after = self.term_runs.partition_point(|(run, _)| *run <= first);
        self.term_runs.drain(..after.saturating_sub(1));
        if let Some((run, _)) = self.term_runs.first_mut() {
            *run = first.max(*run);
        }
    }
}

fn body_bytes(spots: impl Iterator<Item = Spot>) -> u64 {
    spots.map(|spot| u64::from(spot.body_bytes)).sum()
}

/// The content of a carry record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Carried {
    /// `None` if the group never had an entry or base.
    pub(crate) base: Option<Base>,
    pub(crate) last: Id,
    /// The stamp of the last entry.
    pub(crate) stamp: u64,
    pub(crate) state: Option<Bytes>,
}
