//! Finds the values that a path selects, depth first and with pauses.

use smallvec::SmallVec;

use super::rules::Rules;
use super::{Segment, clamp_index};
use crate::data::values::json::{ChildKey, Children, Json, Place, Stop};
use crate::work::{Quantum, meter};

/// The bytes counted for a match, and for the command's notes about it.
const MATCH_BYTES: usize = 64;

/// The bytes counted for one step of a place.
const STEP_BYTES: usize = 16;

/// The matches of a filter's operand that cost no bytes. They are dropped after each test.
const FREE_OPERAND_COUNT: usize = 4_096;

pub(crate) type Found = SmallVec<Json, 1>;

/// One search. Each call must get the same document and path.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The matches. A value that the path selects twice is there twice.
    pub(crate) found: Found,
    /// The place of each match, after [`Search::run_with_places`].
    pub(crate) places: SmallVec<Place, 1>,
    has_begun: bool,
    keeps_places: bool,
    is_in_filter: bool,
    /// The number of matches that cost no bytes.
    free_count: usize,
    frames: Vec<Frame>,
    /// The place of the value that was entered last.
    place: Place,
}

/// An array or object at a segment that selects several values.
#[derive(Debug)]
struct Frame {
    value: Json,
    children: Children,
    segment: usize,
    /// The number of times that the frame was advanced.
    round: usize,
    place_length: usize,
}

impl Search {
    pub(crate) fn run(
        &mut self,
        root: &Json,
        path: &[Segment],
        quantum: &Quantum,
    ) -> Result<(), Stop> {
        self.run_from(root, path, root, quantum)
    }

    pub(crate) fn run_with_places(
        &mut self,
        root: &Json,
        path: &[Segment],
        quantum: &Quantum,
    ) -> Result<(), Stop> {
        self.keeps_places = true;
        self.run(root, path, quantum)
    }

    pub(super) fn in_filter(
        start: &Json,
        path: &[Segment],
        root: &Json,
        rules: Rules,
        limit: &Quantum,
    ) -> Result<Found, Stop> {
        let mut search = Search {
            is_in_filter: true,
            free_count: match rules {
                Rules::Level5 => usize::MAX,
                _ => FREE_OPERAND_COUNT,
            },
            ..Search::default()
        };
        search.run_from(start, path, root, limit)?;
        Ok(search.found)
    }

    fn run_from(
        &mut self,
        start: &Json,
        path: &[Segment],
        root: &Json,
        quantum: &Quantum,
    ) -> Result<(), Stop> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.enter(start, path, 0);
        }
        while let Some(frame) = self.frames.last_mut() {
            Stop::check(quantum)?;
            meter::charge(2);
            self.place.truncate(frame.place_length);
            let (at, segment) = (frame.segment, &path[frame.segment]);
            frame.round += 1;
            if let (Segment::Descend, 1) = (segment, frame.round) {
                let value = frame.value.clone();
                self.enter(&value, path, at + 1);
                continue;
            }
            let Some((step, child)) = frame.next_child(segment) else {
                self.frames.pop();
                continue;
            };
            let Some(child) = child else { continue };
            if let Segment::Filter(filter, rules) = segment
                && !filter.accepts(&child, root, *rules, self.is_in_filter.then_some(quantum))?
            {
                continue;
            }
            self.descend(|| step);
            let stays = matches!(segment, Segment::Descend);
            self.enter(&child, path, if stays { at } else { at + 1 });
        }
        Ok(())
    }

    /// Follows the segments from `at` on, until one selects several values.
    fn enter(&mut self, mut value: &Json, path: &[Segment], at: usize) {
        for (at, segment) in path.iter().enumerate().skip(at) {
            meter::charge(1);
            let child = match (segment, value) {
                (Segment::Names(names), Json::Object(object)) if names.len() == 1 => {
                    self.descend(|| ChildKey::name(&names[0]));
                    object.get(&names[0])
                }
                (Segment::Indexes(indexes), Json::Array(array)) if indexes.len() == 1 => {
                    let index = clamp_index(indexes[0], array.len());
                    self.descend(|| ChildKey::Index(index));
                    meter::charge_search(array.len());
                    array.at(index)
                }
                _ => {
                    let frame = Children::of(value).map(|children| Frame {
                        value: value.clone(),
                        children,
                        segment: at,
                        round: 0,
                        place_length: self.place.len(),
                    });
                    return self.frames.extend(frame);
                }
            };
            let Some(child) = child else { return };
            value = child;
        }
        meter::charge(2 + self.place.len());
        if self.found.len() >= self.free_count {
            meter::charge_bytes(MATCH_BYTES + 2 * STEP_BYTES * self.place.len());
        }
        self.found.push(value.clone());
        if self.keeps_places {
            self.places.push(self.place.clone());
        }
    }

    fn descend(&mut self, step: impl FnOnce() -> ChildKey) {
        if self.keeps_places {
            self.place.push(step());
        }
    }
}

impl Frame {
    /// Returns the next place that the segment names, with its value if it has one.
    fn next_child(&mut self, segment: &Segment) -> Option<(ChildKey, Option<Json>)> {
        let round = self.round - 1;
        let (array, index) = match (segment, &self.value) {
            (Segment::All | Segment::Descend | Segment::Filter(..), _) => {
                let child = self.children.advance()?;
                return Some((child.step(), Some(child.value.clone())));
            }
            (Segment::Names(names), Json::Object(object)) => {
                let name = names.get(round)?;
                return Some((ChildKey::name(name), object.get(name).cloned()));
            }
            (Segment::Indexes(indexes), Json::Array(array)) => {
                (array, clamp_index(*indexes.get(round)?, array.len()))
            }
            (&Segment::Slice { start, end, step }, Json::Array(array)) => {
                let [start, end] = [start, end].map(|it| clamp_index(it, array.len()));
                let index = start.saturating_add(round.saturating_mul(step));
                (index < end).then_some((array, index))?
            }
            _ => return None,
        };
        meter::charge_search(array.len());
        Some((ChildKey::Index(index), array.at(index).cloned()))
    }
}
