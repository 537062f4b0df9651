//! Finds the last objects of an archive with few requests.
//!
//! A store lists only forwards, but from any path. The paths of a timeline are ordered by index, so
//! bisection finds its last page. That takes about ten requests for eight days of log.

use crate::catalog::{Catalog, Object};
use crate::name::{Name, TimelineId};

use super::segments::SEGMENTS_IN_FLIGHT_MAX;
use super::survey::Listing;

/// A tail with this many objects includes any hole that a killed uploader has left.
const TAIL_OBJECTS_MIN: usize = 2 * SEGMENTS_IN_FLIGHT_MAX;

/// Sorts after the name of every object.
const AFTER_ALL: char = '~';

impl Listing {
    /// Returns the last objects of the newest timeline, without their sizes. The result is empty if
    /// that timeline goes far beyond the node's log.
    ///
    /// `page` returns the first paths in the origin's folder that follow its argument, and true if more
    /// may follow.
    pub fn tail<E>(
        &self,
        mut page: impl FnMut(&str) -> Result<(Vec<String>, bool), E>,
    ) -> Result<Catalog, E> {
        let mut after = format!("{}/", self.origin.folder());
        let mut newest: Option<Name> = None;
        for number in 0.. {
            let (paths, has_more) = page(&after)?;
            if number == 0 && !has_more {
                return Ok(catalog_of(names(&paths)));
            }
            newest = names(&paths).chain(newest).max_by_key(|it| it.last.time_ms);
            let skip = |path: &String| match Name::parse(path) {
                Some(name) => format!("{}{AFTER_ALL}", folder_of(name.timeline)),
                None => path.clone(),
            };
            // A store that ignores the argument must not cause a loop.
            match paths.last().map(skip) {
                Some(next) if has_more && next > after => after = next,
                _ => break,
            }
        }
        let Some(Name { timeline, .. }) = newest else {
            return Ok(Catalog::default());
        };
        let (mut low, mut high) = (0, self.tail_near.map_or(0, |last| last.0).saturating_add(1));
        // The first probe finds a short timeline at once.
        let (mut index, mut best) = (0, Vec::new());
        loop {
            let folder = folder_of(timeline);
            let (paths, has_more) = page(&format!("{folder}{index:020}"))?;
            if has_more && paths.last().is_some_and(|last| last.starts_with(&folder)) {
                low = index;
            } else {
                best = names(&paths).filter(|it| it.timeline == timeline).collect();
                high = index;
            }
            if best.len() >= TAIL_OBJECTS_MIN || high - low <= 1 {
                return Ok(catalog_of(best.into_iter()));
            }
            index = low.midpoint(high);
        }
    }
}

fn folder_of(timeline: TimelineId) -> String {
    format!("{}/{timeline}/", timeline.origin.folder())
}

fn names(paths: &[String]) -> impl Iterator<Item = Name> {
    paths.iter().filter_map(|path| Name::parse(path))
}

fn catalog_of(names: impl Iterator<Item = Name>) -> Catalog {
    names.map(|name| Object { name, bytes: 0 }).collect()
}
