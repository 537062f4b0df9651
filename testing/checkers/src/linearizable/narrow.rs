//! Narrower bounds for the moments of operations, found without a search.
//!
//! An operation takes effect between its call and its return. Replies narrow this: the read of a
//! value comes after its write and before the next one. [`narrow`] draws such conclusions until
//! there are no more. An operation without any moment left proves that there is no order.
//!
//! Only values that a key holds once count ([`Shape::comes_once`]). Everyone who wrote, saw or replaced such a value belongs to its
//! *period*, and the periods of a key do not overlap (Gibbons and Korach, "Testing shared memories", 1997).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::linearizable::problem::{Event, Item, Problem, Shape};
use crate::linearizable::unknown;
use crate::model::{Contents, Expect, Kind};

/// The maximum number of narrowing passes. More would be sound, too.
const PASSES_MAX: usize = 50;

/// An operation takes effect after one event and before another: places in the problem's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounds {
    after: usize,
    before: usize,
}

/// Returns the same problem with narrower bounds.
///
/// # Errors
/// An operation that no order explains.
pub(crate) fn narrow(problem: &Problem, program_order: bool) -> Result<Problem, usize> {
    let shapes = Shape::of(problem);
    let mut items = problem.items.clone();
    unknown::find_effective(&mut items, &shapes);
    let keys: Vec<Key> = (0..)
        .zip(&shapes)
        .map(|(slot, shape)| Key::read(slot, &items, shape))
        .collect::<Result<_, _>>()?;
    let mut bounds = called_and_returned(problem);
    for _ in 0..PASSES_MAX {
        let before = bounds.clone();
        keys.iter().for_each(|key| key.tighten(&mut bounds));
        if program_order {
            tighten_processes(&items, &mut bounds);
        }
        let is_empty = |&item: &usize| bounds[item].after > bounds[item].before;
        if let Some(item) = (0..items.len()).find(is_empty) {
            return Err(item);
        }
        if bounds == before {
            break;
        }
    }
    unknown::simplify(&mut items, &shapes);
    Ok(with_bounds(problem.slots, items, &bounds))
}

fn called_and_returned(problem: &Problem) -> Vec<Bounds> {
    let whole = Bounds {
        after: 0,
        before: usize::MAX,
    };
    let mut bounds = vec![whole; problem.items.len()];
    for (time, event) in problem.events.iter().enumerate() {
        match *event {
            Event::Call(item) => bounds[item].after = time,
            Event::Return(item) => bounds[item].before = time,
        }
    }
    bounds
}

/// The problem in which operations are called and return at their bounds.
fn with_bounds(slots: usize, items: Vec<Item>, bounds: &[Bounds]) -> Problem {
    let mut events = Vec::with_capacity(2 * items.len());
    for (place, item) in items.iter().enumerate() {
        let Bounds { after, before } = bounds[place];
        // Calls come before returns at the same time.
        events.push((after, false, Event::Call(place)));
        if item.known && before != usize::MAX {
            events.push((before, true, Event::Return(place)));
        }
    }
    events.sort_by_key(|&(time, is_return, _)| (time, is_return));
    Problem {
        slots,
        items,
        events: events.into_iter().map(|(.., event)| event).collect(),
    }
}

/// The operations on a key that took effect, by what they say of its values.
enum Key {
    /// The key's values have a fixed order. Each group comes before the next; within a group any
    /// order is right.
    Ranked(Vec<Vec<usize>>),
    /// Its values come in any order.
    Periods(Vec<Period>),
}

/// A value that a key holds once.
#[derive(Debug, Default)]
struct Period {
    /// The operation that wrote it.
    writer: Option<usize>,
    /// The operations that saw it and left it.
    readers: Vec<usize>,
    /// The operation that saw it and replaced it.
    successor: Option<usize>,
}

impl Key {
    /// # Errors
    /// An operation whose replies contradict each other, or those of another operation.
    fn read(slot: u32, items: &[Item], shape: &Shape) -> Result<Key, usize> {
        let on_key = |(_, item): &(usize, &Item)| item.known && item.touches(slot);
        let on_key = items.iter().enumerate().filter(on_key);
        match shape.is_monotone() {
            true => Key::ranked(slot, on_key, shape),
            false => Key::periods(slot, on_key, items, shape),
        }
    }

    fn ranked<'a>(
        slot: u32,
        on_key: impl Iterator<Item = (usize, &'a Item)>,
        shape: &Shape,
    ) -> Result<Key, usize> {
        let mut ranked: Vec<(i64, i64, usize)> = Vec::new();
        for (place, item) in on_key {
            after(item, slot, shape).map_err(|Contradiction| place)?;
            if let Some((before, after)) = shape.ranks(item, slot) {
                ranked.push((before, after, place));
            }
        }
        ranked.sort_unstable();
        let mut groups: Vec<Vec<usize>> = vec![Vec::new()];
        let mut reached = 0;
        let mut last = (0, 0);
        for (before, after, place) in ranked {
            if before < reached {
                return Err(place);
            }
            // Readers of one value.
            if before != after || last != (before, after) {
                groups.push(Vec::new());
            }
            groups
                .last_mut()
                .into_iter()
                .for_each(|group| group.push(place));
            reached = after;
            last = (before, after);
        }
        Ok(Key::Ranked(groups))
    }

    fn periods<'a>(
        slot: u32,
        on_key: impl Iterator<Item = (usize, &'a Item)>,
        items: &[Item],
        shape: &Shape,
    ) -> Result<Key, usize> {
        let visible = visible(slot, items, shape);
        let mut periods: BTreeMap<Vec<u8>, Period> = BTreeMap::new();
        let mut others = Vec::new();
        for (place, item) in on_key {
            let before = item.demanded(slot, shape);
            if let (Some(visible), Some(Some(value))) = (&visible, &before)
                && !visible.contains(value)
            {
                return Err(place);
            }
            let after = after(item, slot, shape).map_err(|Contradiction| place)?;
            let is_reader = before.is_some() && before == after;
            let once = |value: &Option<Option<Vec<u8>>>| {
                let value = value.clone().flatten();
                value.filter(|value| shape.comes_once(Some(value)))
            };
            let (seen, left) = (once(&before), once(&after));
            if seen.is_none() && left.is_none() && (before.is_some() || after.is_some()) {
                // It saw or left another value than those, so it stands between their periods.
                others.push(Period {
                    readers: vec![place],
                    ..Period::default()
                });
                continue;
            }
            if let Some(value) = seen {
                let period = periods.entry(value).or_default();
                if is_reader {
                    period.readers.push(place);
                    continue;
                }
                if period.successor.replace(place).is_some() {
                    return Err(place);
                }
            }
            if let Some(value) = left
                && periods
                    .entry(value)
                    .or_default()
                    .writer
                    .replace(place)
                    .is_some()
            {
                return Err(place);
            }
        }
        Ok(Key::Periods(periods.into_values().chain(others).collect()))
    }

    fn tighten(&self, bounds: &mut [Bounds]) {
        match self {
            Key::Ranked(groups) => tighten_order(groups, bounds),
            Key::Periods(periods) => {
                for period in periods {
                    let parts = [
                        period.writer.into_iter().collect(),
                        period.readers.clone(),
                        period.successor.into_iter().collect(),
                    ];
                    tighten_order(&parts, bounds);
                }
                tighten_periods(periods, bounds);
            }
        }
    }
}

/// Every operation of a group comes before those of the next.
fn tighten_order(groups: &[Vec<usize>], bounds: &mut [Bounds]) {
    let mut floor = 0;
    for group in groups {
        for &item in group {
            bounds[item].after = bounds[item].after.max(floor);
        }
        floor = group
            .iter()
            .fold(floor, |floor, &it| floor.max(bounds[it].after));
    }
    let mut ceiling = usize::MAX;
    for group in groups.iter().rev() {
        for &item in group {
            bounds[item].before = bounds[item].before.min(ceiling);
        }
        ceiling = group
            .iter()
            .fold(ceiling, |ceiling, &it| ceiling.min(bounds[it].before));
    }
}

/// If any operation of one period must come before any of another, all of them must.
fn tighten_periods(periods: &[Period], bounds: &mut [Bounds]) {
    // For each period: the latest end of its first operation, and the earliest start of its last.
    let ends = |period: &Period| {
        let first = period.members().map(|item| bounds[item].before).min();
        let last = period.members().map(|item| bounds[item].after).max();
        (first.unwrap_or(usize::MAX), last.unwrap_or(0))
    };
    let ends: Vec<(usize, usize)> = periods.iter().map(ends).collect();
    let mut by_first: Vec<usize> = (0..periods.len()).collect();
    by_first.sort_unstable_by_key(|&it| ends[it].0);
    let mut by_last: Vec<usize> = (0..periods.len()).collect();
    by_last.sort_unstable_by_key(|&it| Reverse(ends[it].1));
    // Tracks the two latest and the two earliest periods so far in these orders. It takes two,
    // because a period cannot bound itself.
    let latest = two_greatest(by_first.iter().map(|&it| (ends[it].1, it)));
    let earliest = two_greatest(by_last.iter().map(|&it| (Reverse(ends[it].0), it)));
    for (place, period) in periods.iter().enumerate() {
        let (first, last) = ends[place];
        let before_it = by_first.partition_point(|&it| ends[it].0 < last);
        let behind_it = by_last.partition_point(|&it| ends[it].1 > first);
        let of_another = |&&(_, it): &&(usize, usize)| it != place;
        let floor = latest[before_it].iter().flatten().find(of_another);
        let of_another = |&&(_, it): &&(Reverse<usize>, usize)| it != place;
        let ceiling = earliest[behind_it].iter().flatten().find(of_another);
        for item in period.members() {
            let bounds = &mut bounds[item];
            bounds.after = bounds.after.max(floor.map_or(0, |floor| floor.0));
            bounds.before = bounds
                .before
                .min(ceiling.map_or(usize::MAX, |ceiling| ceiling.0.0));
        }
    }
}

/// For each number of elements from the start, 0 included: the two greatest of them, the greater first.
fn two_greatest<T: Copy + Ord>(all: impl Iterator<Item = T>) -> Vec<[Option<T>; 2]> {
    let mut found = vec![[None, None]];
    let mut top = [None, None];
    for next in all {
        if Some(next) > top[0] {
            top = [Some(next), top[0]];
        } else if Some(next) > top[1] {
            top[1] = Some(next);
        }
        found.push(top);
    }
    found
}

impl Period {
    fn members(&self) -> impl Iterator<Item = usize> + '_ {
        let readers = self.readers.iter().copied();
        self.writer.into_iter().chain(readers).chain(self.successor)
    }
}

fn tighten_processes(items: &[Item], bounds: &mut [Bounds]) {
    let mut processes: BTreeMap<u32, Vec<Vec<usize>>> = BTreeMap::new();
    for (place, item) in items.iter().enumerate() {
        if item.known && item.is_ordered {
            processes.entry(item.process).or_default().push(vec![place]);
        }
    }
    processes
        .values()
        .for_each(|order| tighten_order(order, bounds));
}

/// An operation has replies that do not fit together.
struct Contradiction;

/// Returns the contents of a key after an operation. `None`: the replies do not tell.
fn after(item: &Item, slot: u32, shape: &Shape) -> Result<Option<Option<Vec<u8>>>, Contradiction> {
    let before = item.demanded(slot, shape);
    let mut contents = before.map(Contents::string);
    for step in item.steps.iter().filter(|step| step.key == slot) {
        let Some(contents) = &mut contents else {
            contents = step.leaves();
            continue;
        };
        let reply = step.apply(contents);
        // Nobody knows here whether the key had an expiry.
        let is_sure = !matches!(step.kind, Kind::TimeLeft | Kind::Persist);
        if is_sure && matches!(&step.expect, Expect::Reply(expected) if *expected != reply) {
            return Err(Contradiction);
        }
    }
    Ok(contents.map(|contents| contents.value))
}

/// The values that a key may hold between two operations. `None` if they are not all written as a whole.
fn visible(slot: u32, items: &[Item], shape: &Shape) -> Option<BTreeSet<Vec<u8>>> {
    let Shape::Register { .. } = shape else {
        return None;
    };
    let mut visible = BTreeSet::new();
    for item in items {
        match after(item, slot, shape) {
            Ok(Some(value)) => visible.extend(value),
            _ => {
                let steps = item.steps.iter().filter(|step| step.key == slot);
                let written = steps.filter_map(|step| step.kind.written());
                visible.extend(written.map(<[u8]>::to_vec));
            }
        }
    }
    Some(visible)
}
