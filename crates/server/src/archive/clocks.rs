//! Converts between the log's time, which names the archive's objects, and the time that the clocks showed.
//!
//! The two differ after the clocks were set, and the log then has an entry with their [`Skew`]. Finding that entry
//! would mean reading all segments. So the first shard also stores each skew as an empty *marker*. A listing
//! then converts any time. The other shards use the same markers, because a restore cuts all logs at one log time.

use std::collections::BTreeMap;

use archive::{Origin, Segment};
use bucket::Bucket;
use kv::Skew;
use raft::EntryKind;

const FOLDER: &str = "clocks";

/// The times at which a cluster's clocks were set.
#[derive(Clone, Debug, Default)]
pub struct Clocks {
    /// The time of the clocks at each log time at which a skew begins.
    settings: BTreeMap<u64, u64>,
}

/// A range of log times with one skew.
#[derive(Clone, Copy)]
struct Period {
    from_ms: u64,
    /// The first time after the range.
    end_ms: u64,
    skew: Skew,
    /// The sum of all later steps of the clocks.
    correction_ms: i128,
}

impl Clocks {
    /// Returns the clocks of each first shard whose clocks were ever set.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn list(bucket: &Bucket) -> Result<BTreeMap<Origin, Clocks>, bucket::Error> {
        let mut all = BTreeMap::<Origin, Clocks>::new();
        for object in bucket.list(FOLDER) {
            if let Some((origin, log_ms, wall_ms)) = parse(&object?.path) {
                all.entry(origin)
                    .or_default()
                    .settings
                    .insert(log_ms, wall_ms);
            }
        }
        Ok(all)
    }

    /// Returns the time that the clocks showed at a log time.
    pub fn to_wall(&self, log_ms: u64) -> u64 {
        let last = self.settings.range(..=log_ms).next_back();
        last.map_or(log_ms, |(at, wall_ms)| {
            Skew::between(*at, *wall_ms).to_wall(log_ms)
        })
    }

    /// Returns the log time at which the clocks reached a time.
    ///
    /// If they showed it twice, the present clocks count as right, and so the reading that needed the least
    /// correction. If they skipped it, the time is counted back from the step.
    pub fn to_log(&self, wall_ms: u64) -> u64 {
        let periods = self.periods();
        let readings = || {
            periods
                .iter()
                .map(|it| (it, it.skew.to_log(wall_ms.saturating_sub(1)) + 1))
        };
        let shown = readings().filter(|(it, log_ms)| (it.from_ms..it.end_ms).contains(log_ms));
        let best = shown.min_by_key(|(it, _)| it.correction_ms.abs());
        let best = best.or_else(|| readings().find(|(it, log_ms)| *log_ms < it.from_ms));
        best.map_or(wall_ms, |(_, log_ms)| log_ms)
    }

    /// Returns a time of the clocks that leads to a log time, or to the millisecond before it. A moment has none
    /// if the clocks showed its time again.
    pub fn time_for(&self, log_ms: u64) -> Option<u64> {
        let wall_ms = self.to_wall(log_ms);
        (log_ms.saturating_sub(1)..=log_ms)
            .contains(&self.to_log(wall_ms))
            .then_some(wall_ms)
    }

    /// Returns the latest time that the clocks had shown by a log time.
    pub fn latest_by(&self, log_ms: u64) -> u64 {
        let steps = self.settings.range(..=log_ms);
        let before = steps.map(|(at, _)| self.to_wall(at.saturating_sub(1)));
        before.fold(self.to_wall(log_ms), u64::max)
    }

    /// Returns the earliest time that the clocks showed from a log time on.
    pub fn earliest_from(&self, log_ms: u64) -> u64 {
        let after = self.settings.range(log_ms..).map(|(_, wall_ms)| *wall_ms);
        after.fold(self.to_wall(log_ms), u64::min)
    }

    /// Returns the periods in the order of the log.
    fn periods(&self) -> Vec<Period> {
        let (mut periods, mut end_ms, mut correction_ms) = (Vec::new(), u64::MAX, 0);
        let mut next_wall_ms = None;
        for (&from_ms, &wall_ms) in self.settings.iter().rev().chain([(&0, &0)]) {
            let skew = Skew::between(from_ms, wall_ms);
            if let Some(next_ms) = next_wall_ms.replace(wall_ms) {
                correction_ms += i128::from(next_ms) - i128::from(skew.to_wall(end_ms));
            }
            periods.push(Period {
                from_ms,
                end_ms,
                skew,
                correction_ms,
            });
            end_ms = from_ms;
        }
        periods.reverse();
        periods
    }
}

/// Returns the markers of the skews among a segment's entries.
pub(super) fn markers_in(segment: &Segment) -> Vec<String> {
    let entries = segment.entries.iter();
    let skews = entries
        .filter(|it| it.kind == EntryKind::Noop)
        .filter_map(|entry| {
            let times = times_of(Skew::decode(&entry.payload)?);
            path(segment.timeline.origin, times.unwrap_or([entry.time_ms; 2]))
        });
    skews.collect()
}

/// Returns the marker of a state's skew, whose entry may be older than the archive.
pub(super) fn marker_of(origin: Origin, skew: Skew) -> Option<String> {
    path(origin, times_of(skew)?)
}

/// Returns the log time and the wall time at which a skew was measured, unless they agree.
fn times_of(skew: Skew) -> Option<[u64; 2]> {
    let bytes = skew.encode();
    let times: [[u8; 8]; 2] = bytes.as_chunks().0.try_into().ok()?;
    (skew != Skew::default()).then(|| times.map(u64::from_le_bytes))
}

fn path(origin: Origin, [log_ms, wall_ms]: [u64; 2]) -> Option<String> {
    let (cluster, history) = (origin.cluster, origin.history);
    (origin.shard == 1)
        .then(|| format!("{FOLDER}/{cluster:016x}-{history:016x}-{log_ms}-{wall_ms}"))
}

fn parse(path: &str) -> Option<(Origin, u64, u64)> {
    let fields = Vec::from_iter(path.strip_prefix(FOLDER)?.strip_prefix('/')?.split('-'));
    let [cluster, history, log_ms, wall_ms] = fields[..] else {
        return None;
    };
    let origin = Origin {
        cluster: u64::from_str_radix(cluster, 16).ok()?,
        history: u64::from_str_radix(history, 16).ok()?,
        shard: 1,
    };
    let time = |text: &str| text.parse::<i64>().ok()?.try_into().ok();
    Some((origin, time(log_ms)?, time(wall_ms)?))
}

#[cfg(test)]
mod tests {
    use archive::{Position, TimelineId};
    use raft::{Entry, EntryId};

    use super::*;

    const HOUR: u64 = 3_600_000;
    const NOON: u64 = 500_000 * HOUR;

    /// Returns the clocks that the markers of a log with these steps give.
    fn set_at(steps: &[(u64, u64)]) -> Clocks {
        let entry = |&(time_ms, wall_ms): &(u64, u64)| Entry {
            id: EntryId::new(1, 1),
            kind: EntryKind::Noop,
            time_ms,
            payload: Skew::between(time_ms, wall_ms).encode().into(),
        };
        let origin = Origin {
            shard: 1,
            ..Origin::default()
        };
        let markers = markers_in(&Segment {
            timeline: TimelineId { origin, number: 1 },
            previous: Position::default(),
            entries: steps.iter().map(entry).collect(),
            checks: Vec::new(),
        });
        let markers = markers.iter().map(|it| parse(it).expect("a marker"));
        let settings = markers.map(|(_, log_ms, wall_ms)| (log_ms, wall_ms));
        Clocks {
            settings: settings.collect(),
        }
    }

    #[test]
    fn a_time_that_came_twice_is_that_of_the_right_clocks() {
        let were_fast = set_at(&[(NOON + HOUR, NOON)]);
        assert_eq!(were_fast.to_log(NOON - 1), NOON - 1);
        assert_eq!(were_fast.to_log(NOON + 121), NOON + HOUR + 120);
        assert_eq!(were_fast.time_for(NOON + HOUR + 120), Some(NOON + 121));
        assert_eq!(were_fast.time_for(NOON + 120), None);
        assert_eq!(were_fast.latest_by(NOON + HOUR + 5), NOON + HOUR - 1);
        assert_eq!(were_fast.earliest_from(NOON + 5), NOON);

        let were_set_wrongly = set_at(&[(NOON, NOON - HOUR), (NOON + HOUR, NOON + HOUR)]);
        assert_eq!(were_set_wrongly.to_log(NOON - 500), NOON - 500);
        assert_eq!(were_set_wrongly.to_log(NOON + 2 * HOUR), NOON + 2 * HOUR);
    }

    #[test]
    fn a_skipped_time_is_counted_back_from_the_step() {
        let were_slow = set_at(&[(NOON - HOUR, NOON)]);
        assert_eq!(were_slow.to_log(NOON - 500), NOON - HOUR - 500);
        assert_eq!(were_slow.to_wall(NOON - HOUR + 120), NOON + 119);
        assert_eq!(were_slow.to_log(NOON + 200 * HOUR), NOON + 200 * HOUR);
    }
}
