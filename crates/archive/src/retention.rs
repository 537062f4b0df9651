//! Finds the objects that no restore needs.
//!
//! The *horizon* is the earliest time that must stay restorable. A restore to it begins with the newest
//! snapshot before it, the *base*. Only objects that a base makes redundant are deleted. The rule never
//! concludes anything from an absent object, so a stale or incomplete listing is harmless.

use crate::catalog::{Catalog, Object, Timeline};
use crate::name::{Name, Position, TimelineId};

impl Catalog {
    /// Returns the objects of `current`'s origin that no restore to `horizon_ms` or later needs.
    ///
    /// Snapshots come first, so an interrupted deletion leaves no snapshot without its log.
    pub fn expired(&self, current: TimelineId, horizon_ms: u64) -> Vec<Name> {
        // A region that does not know of a failover must leave its successor's objects alone.
        let era = self.timeline(current).map_or(0, Timeline::era);
        let own =
            || (self.timelines()).filter(|it| it.id().origin == current.origin && it.era() <= era);
        let bases = own().filter_map(|timeline| base(timeline, horizon_ms));
        let Some(newest_base_ms) = bases.map(|base| base.time_ms).max() else {
            return Vec::new();
        };
        let mut expired = Vec::new();
        for timeline in own() {
            let is_old = |object: &Object| object.name.last.time_ms < newest_base_ms;
            if timeline.id() != current && timeline.objects().all(is_old) {
                expired.extend(timeline.objects().map(|object| object.name));
            } else if let Some(base) = base(timeline, horizon_ms) {
                let snapshots = timeline.snapshots().iter().map(|object| object.name);
                let segments = timeline.segments().iter().map(|object| object.name);
                expired.extend(snapshots.filter(|name| name.last.index() < base.index()));
                expired.extend(segments.filter(|name| name.last.index() <= base.index()));
            }
        }
        expired
    }
}

fn base(timeline: &Timeline, horizon_ms: u64) -> Option<Position> {
    let mut ends = timeline.snapshots().iter().map(|object| object.name.last);
    ends.rfind(|last| last.time_ms < horizon_ms)
}
