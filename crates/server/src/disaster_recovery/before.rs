//! Finds the state just before an entry: a snapshot that ends earlier, and the log up to there.

use std::ops::ControlFlow;

use group::SnapshotLoader;
use raft::LogIndex;
use replica::inspect;
use snapshot::{Found, Position};

use super::{Kept, RecoverError, SurvivingData};
use crate::GROUP;
use crate::inspect::{Point, time_text};

impl SurvivingData {
    /// Selects the entries before a position, or those before a time.
    ///
    /// # Errors
    /// If the snapshots and the log do not reach that far back, or no entry would be left out.
    pub fn before(&self, point: Point) -> Result<Kept, RecoverError> {
        let (snapshot_index, last) = (self.start().1, self.last().index.0);
        // A log that does not continue the newest snapshot may hold entries of another history.
        let logged = self.log.first..=self.tail_end();
        let mut first_lost = last + 1;
        match point {
            Point::Index(index) => first_lost = index,
            Point::TimeMs(time_ms) => self.read_entries(logged, &mut |records| {
                let found = records.iter().find(|record| record.stamp >= time_ms);
                first_lost = found.map_or(first_lost, |record| record.index);
                Ok(found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(())))
            })?,
        }
        let snapshot = match first_lost > snapshot_index {
            true => self.snapshot.clone(),
            false => self.snapshot_before(first_lost)?,
        };
        let is_reached = match (&snapshot, point) {
            (Some(found), Point::TimeMs(time_ms)) => found.meta.time_ms < time_ms,
            (Some(_), Point::Index(_)) => true,
            // The first entry founds the cluster.
            (None, _) => self.has_whole_log() && first_lost > 1,
        };
        let path = self.path.clone();
        if !is_reached {
            let earliest = self.earliest()?;
            return Err(RecoverError::TooEarly {
                path,
                point,
                earliest,
            });
        }
        if first_lost > last {
            let last = format!("entry {last} ({})", time_text(self.last_time_ms()));
            return Err(RecoverError::TooLate { path, point, last });
        }
        // A kept script must end as it did, although its verdict may follow the cut.
        let mut verdicts = Vec::new();
        self.read_entries(first_lost..=last, &mut |records| {
            let is_kept = |record: &&wal::Record| {
                inspect::script_entry(record).is_some_and(|index| index < first_lost)
            };
            verdicts.extend(records.iter().filter(is_kept).cloned());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Kept {
            snapshot,
            last: LogIndex(first_lost - 1),
            verdicts,
        })
    }

    /// Returns true if this node's entries up to `index` are also those of `newest`, the node with
    /// the most up-to-date log.
    pub fn agrees_with(&self, newest: &SurvivingData, index: LogIndex) -> bool {
        let term = self.term_at(index.0);
        index <= self.committed() || (term.is_some() && term == newest.term_at(index.0))
    }

    /// Loads the newest good snapshot that ends before `index`, and that the log continues.
    fn snapshot_before(&self, index: u64) -> Result<Option<Found>, RecoverError> {
        let Some(directory) = &self.snapshots else {
            return Ok(None);
        };
        let is_wanted = |last: Position| last.index < index && self.continues(last);
        let scope = (self.identity.cluster, GROUP.0);
        let begin = |meta: &_| SnapshotLoader::begin_with(meta, &self.spill);
        let choice = directory.choose_with(begin, scope, &mut |_, _| true, is_wanted)?;
        Ok(choice.found)
    }

    fn has_whole_log(&self) -> bool {
        self.log.first == 1 && self.tail_end() > 0
    }

    /// Returns true if the log leads from the end of an older snapshot to the newest one.
    fn continues(&self, last: Position) -> bool {
        let is_inside = self.term_at(last.index) == Some(last.term);
        self.tail_end() > 0 && (is_inside || self.log.base == (last.term, last.index))
    }

    /// Describes the earliest point that [`SurvivingData::before`] accepts.
    fn earliest(&self) -> Result<String, RecoverError> {
        let mut oldest = self.snapshot.clone().filter(|_| !self.has_whole_log());
        while let Some(found) = &oldest
            && let Some(older) = self.snapshot_before(found.meta.index)?
        {
            oldest = Some(older);
        }
        Ok(match oldest {
            Some(Found { meta, .. }) => format!(
                "--before {}, because its snapshot holds all entries up to {}",
                meta.index + 1,
                time_text(meta.time_ms)
            ),
            None => "--before 2, which leaves no data".to_owned(),
        })
    }

    fn last_time_ms(&self) -> u64 {
        let of_snapshot = self.snapshot.as_ref().map_or(0, |found| found.meta.time_ms);
        self.log.last_stamp.max(of_snapshot)
    }
}
