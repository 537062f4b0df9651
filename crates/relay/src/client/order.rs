//! The one rule of order: a part may leave if all unanswered parts that it [follows](Rank) are in flight on its path.
//!
//! A path runs its parts in order. If a lane's shard refuses one, it also refuses the later ones, because they share a
//! *chain*. A session goes on instead, and `outcomes` repeats the reads that have overtaken a refused part.

use std::collections::BTreeMap;

use crate::job::{Job, Part, Path, Rank, Stage};

/// The paths on which a part stays behind some earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Paths {
    #[default]
    Any,
    Only(Path),
    None,
}

impl Paths {
    #[inline]
    pub(super) fn contains(self, path: Path) -> bool {
        self == Paths::Any || self == Paths::Only(path)
    }

    /// Keeps the paths that `other` has too.
    #[inline]
    pub(super) fn narrow(&mut self, other: Paths) {
        match (*self, other) {
            (_, Paths::Any) => {}
            (Paths::Any, _) => *self = other,
            (Paths::Only(own), Paths::Only(path)) if own == path => {}
            _ => *self = Paths::None,
        }
    }
}

/// A summary of earlier parts. It forgets none, so it may hold a part back for one that has ended since.
#[derive(Debug, Default)]
pub(super) struct Order {
    all: Paths,
    writes: Paths,
    barriers: Paths,
    /// Every write follows the [unfenced](Job::is_unfenced) scripts, and no path keeps it behind them.
    unfenced: Paths,
    /// While the routes stay the same, only a part with a span can take another path than others of its slot.
    spans: Paths,
    /// Without this table, a part with a span counts as one of every slot. That keeps new requests cheap.
    slots: Option<BTreeMap<u16, Paths>>,
}

impl Order {
    pub(super) fn with_slots() -> Order {
        Order {
            slots: Some(BTreeMap::new()),
            ..Order::default()
        }
    }

    /// Drops the table of slots.
    pub(super) fn forget_slots(&mut self) {
        self.slots = None;
    }

    /// Holds all later parts back.
    pub(super) fn close(&mut self) {
        self.barriers = Paths::None;
    }

    /// Adds the parts of a job, which do not follow each other. `is_open` tells whether a later part that takes a
    /// path stays behind them.
    #[inline]
    pub(super) fn add(&mut self, job: &Job, is_open: impl Fn(Path) -> bool) {
        for part in &job.parts {
            let paths = match part.stage {
                Stage::Done(_) => continue,
                Stage::Sent(path) | Stage::Bounced(path, _) if is_open(path) => Paths::Only(path),
                _ => Paths::None,
            };
            self.all.narrow(paths);
            if job.is_write {
                self.writes.narrow(paths);
            }
            if job.rank == Rank::Barrier {
                self.barriers.narrow(paths);
            }
            if job.is_unfenced {
                self.unfenced = Paths::None;
            }
            if part.span.is_some() {
                self.spans.narrow(paths);
            }
            if let Some(slots) = &mut self.slots {
                for slot in job.slots_of(part) {
                    slots.entry(*slot).or_default().narrow(paths);
                }
            }
        }
    }

    /// Returns the paths that a part of the next job may take.
    #[inline]
    pub(super) fn paths(&self, job: &Job, part: &Part) -> Paths {
        let mut paths = self.barriers;
        paths.narrow(match job.rank {
            Rank::InSlots => Paths::Any,
            Rank::AfterWrites => self.writes,
            Rank::Barrier => self.all,
        });
        if job.is_write {
            paths.narrow(self.unfenced);
        }
        match &self.slots {
            Some(slots) => {
                let known = job.slots_of(part).iter().filter_map(|it| slots.get(it));
                known.for_each(|it| paths.narrow(*it));
            }
            None if part.span.is_some() => paths.narrow(self.all),
            None => paths.narrow(self.spans),
        }
        paths
    }
}
