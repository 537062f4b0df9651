//! Moves the data of a keyspace into bales, or out of them. This changes no version, count or hash.

use std::sync::Arc;

use super::segment::Segment;
use super::{EntryRef, Key, Keyspace, Position, Totals};
use crate::data::tree::AHEAD_BYTES;
use crate::data::values::{ColdValue, StoredValue, Value, ValueRef};
use crate::spill::{Bale, Fetch, Spill};

/// The values of one bale. A read of one value opens all of them.
pub(super) const BATCH_BYTES: usize = 16 << 10;

/// The work of passing a key, in bytes that could be baled instead.
const VISIT_BYTES: usize = 16;

/// One step of a walk over the keys.
pub(crate) struct Sweep<'a> {
    /// `None` brings data back into memory.
    spill: Option<&'a Arc<Spill>>,
    /// The work that the step has left, in bytes.
    work_left: usize,
    /// The counted bytes that it has baled.
    pub(crate) baled_bytes: u64,
    /// The keys whose data should return to memory from these bales.
    pub(crate) to_warm: Vec<(Key, Arc<Bale>)>,
}

/// Returns true if the eligible value of a key must stay in memory.
pub(crate) type Keeps<'a> = dyn FnMut(&[u8], &Value) -> bool + 'a;

impl<'a> Sweep<'a> {
    pub(crate) fn new(spill: Option<&'a Arc<Spill>>, work_bytes: usize) -> Self {
        Sweep {
            spill,
            work_left: work_bytes,
            baled_bytes: 0,
            to_warm: Vec::new(),
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.work_left == 0
    }

    /// Passes the keys of a segment from a position on. Returns the next position if the work ends first.
    pub(super) fn pass(
        &mut self,
        (segment, totals): (&mut Segment, &mut Totals),
        from: Position,
        keeps: &mut Keeps<'_>,
    ) -> Option<Position> {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        let mut rank = segment.lower_bound(from);
        while rank < segment.len() && !self.is_over() {
            self.spend(VISIT_BYTES);
            // Baling would free nothing of an entry that a frozen view shares.
            match segment.unshared(rank).map(|it| (&it.key, it.value.view())) {
                Some((key, ValueRef::Cold(cold))) if self.spill.is_none() => {
                    self.spend(cold.bale().bytes() / 4);
                    self.to_warm.push((key.clone(), Arc::clone(cold.bale())));
                }
                Some((key, ValueRef::Whole(value @ (Value::List(_) | Value::Stream(_))))) => {
                    if let Some(backlog) = value.backlog()
                        && self.spill.is_none()
                        && let Some(bale) = backlog.first_bale(0..backlog.len())
                        && !bale.is_ready()
                    {
                        // The sweep waits here, because the cache would drop the bale before the next one.
                        self.to_warm.push((key.clone(), bale));
                        self.work_left = 0;
                        break;
                    }
                    let has_changed = self.rebale(segment, totals, rank);
                    rank += usize::from(!has_changed);
                    continue;
                }
                Some((key, ValueRef::Whole(value)))
                    if self.spill.is_some() && value.is_eligible() && !keeps(key, value) =>
                {
                    let bytes = value.data_bytes();
                    if batch_bytes + bytes > BATCH_BYTES {
                        self.cool(segment, totals, &std::mem::take(&mut batch));
                        batch_bytes = 0;
                    }
                    batch.push(rank);
                    batch_bytes += bytes;
                }
                _ => {}
            }
            rank += 1;
        }
        // A running snapshot may have passed the segment. Its old values then need not wait for the end.
        self.spend(segment.merge_patches());
        // Fewer bytes than a page wait for company.
        if self
            .spill
            .is_some_and(|it| batch_bytes >= it.end_bytes / 64)
        {
            self.cool(segment, totals, &batch);
        } else if rank < segment.len() {
            rank = (batch.first().copied())
                .filter(|it| segment.position(*it) > from)
                .unwrap_or(rank);
        }
        (rank < segment.len()).then(|| segment.position(rank))
    }

    fn cool(&mut self, segment: &mut Segment, totals: &mut Totals, ranks: &[usize]) {
        let Some(spill) = self.spill.filter(|_| !ranks.is_empty()) else {
            return;
        };
        let values = ranks.iter().map(|rank| match segment.entry(*rank).value {
            ValueRef::Whole(value) => value,
            ValueRef::Packed(_) | ValueRef::Cold(_) => {
                unreachable!("a batch has only whole values")
            }
        });
        for (cold, rank) in ColdValue::of_all(values, spill).into_iter().zip(ranks) {
            self.change(segment, totals, *rank, |it| *it = StoredValue::Cold(cold));
        }
    }

    fn rebale(&mut self, segment: &mut Segment, totals: &mut Totals, rank: usize) -> bool {
        let spill = self.spill;
        self.change(segment, totals, rank, |it| it.rebale(spill))
    }

    /// Returns true if the change has moved any data.
    fn change(
        &mut self,
        segment: &mut Segment,
        totals: &mut Totals,
        rank: usize,
        change: impl FnOnce(&mut StoredValue),
    ) -> bool {
        let entry = segment.whole_mut(rank).expect("the entry is whole");
        let before = totals.count.baled_bytes;
        totals.count.subtract(entry.view(), None);
        change(&mut entry.value);
        totals.count.add(entry.view(), None);
        let after = totals.count.baled_bytes;
        self.baled_bytes += after.saturating_sub(before);
        self.spend(after.abs_diff(before) as usize);
        after != before
    }

    fn spend(&mut self, bytes: usize) {
        self.work_left = self.work_left.saturating_sub(bytes);
    }
}

impl Keyspace {
    /// Continues a sweep until its work ends. Returns the next position, or `None` at the end of the keys.
    pub(crate) fn sweep(
        &mut self,
        mut from: Position,
        sweep: &mut Sweep<'_>,
        keeps: &mut Keeps<'_>,
    ) -> Option<Position> {
        if !self.packs() || self.count().whole_bytes == 0 {
            return None;
        }
        while !sweep.is_over() {
            let at = self.directory.find(from);
            let segment = self.directory.get_unshared(at);
            from = match segment.and_then(|it| sweep.pass((it, &mut self.totals), from, keeps)) {
                Some(next) => next,
                None => self.directory.range(self.directory.behind(at)?).0,
            };
            sweep.spend(VISIT_BYTES);
        }
        Some(from)
    }
}

/// Requests the cold values among the next entries of a scan.
pub(crate) fn fetch_cold<'a>(entries: impl Iterator<Item = EntryRef<'a>>) -> Fetch {
    let mut fetch = Fetch::for_scan();
    for cold in entries.filter_map(|it| it.value.cold()) {
        fetch.add(cold.bale());
        if fetch.bytes() >= AHEAD_BYTES {
            break;
        }
    }
    fetch
}
