//! The search for an order: just-in-time linearization (Wing and Gong 1993; Lowe, "Testing for
//! linearizability", 2017) over the set of all situations that are still possible.
//!
//! The search goes through the events in order of time and keeps every [`Situation`] that explains the
//! returns so far: which of the open operations have taken effect, and what the keys hold. Nothing is
//! decided before it must be: only when an operation returns that has not taken effect, all ways are
//! tried to let others take effect first and then it. No situation left: no order explains the history,
//! and the operation that returned is where it became clear.
//!
//! An operation with unknown outcome never has to take effect. So a situation is dropped if another one
//! differs only in having used fewer of them. Equal unknown operations are used in order of their calls.
//! One with a fence is forgotten once a write behind that fence has taken effect in all situations.
//!
//! Four rules cut the search without changing its result.
//! - Only related operations are tried before an operation. They touch its keys or those of a
//!   related one, or precede a related one in their process. The others can as well come after it.
//! - A pure read takes effect as soon as its reply fits: it changes nothing for the others.
//! - A value that can come only once ([`Shape`]) stays until all operations that saw it have taken
//!   effect, including those called later.
//! - On a key whose values come only once, the write that saw the present value takes effect as soon as
//!   it is the last who saw it: no other write can come first.
//!
//! In practice an unknown operation is needed only where nothing else explains a reply, and rarely
//! two at a time. Servers may also have reported the order of the others. The search first assumes
//! all this, then ignores the reported order. Next it allows one unknown operation at a time
//! anywhere, then any number. Any pass can find an order; only the last can prove that none exists.

use std::collections::{BTreeSet, HashMap, VecDeque};

use crate::history::Reply;
use crate::linearizable::narrow::narrow;
use crate::linearizable::problem::{Event, Item, Problem, Shape};
use crate::linearizable::tables::{Fast, Sets, States};
use crate::model::{Contents, Expect};

/// How a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// There is an order.
    Found,
    /// There is none: this item cannot have returned as it did.
    None(usize),
    /// The limit was reached before that was known.
    GivenUp,
}

/// No item, lock, bit, word or state.
const NONE: u32 = u32::MAX;

/// The maximum number of known operations open at once.
const OPEN_MAX: u32 = u128::BITS;

/// A partial search keeps at most this many situations that differ only in the unknown operations
/// used.
const LAZY_KEPT_MAX: usize = 4;

/// A situation that is possible at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Situation {
    /// The open known operations that have taken effect.
    known: u128,
    /// The unknown operations that have taken effect, as a number in `Sets`.
    unknown: u32,
    /// The contents of the keys, as a number in `States`.
    state: u32,
}

/// The operations that saw a value that comes only once.
#[derive(Clone, Copy, Default)]
struct Lock {
    /// How many of them have not returned.
    left: u32,
    /// The bits of the open ones.
    open: u128,
}

/// The operations and keys that can affect an item.
struct Involved {
    mask: u128,
    open: Vec<usize>,
    classes: Vec<u32>,
}

/// Equal operations of unknown outcome.
struct Class {
    /// One of them.
    item: usize,
    /// How many of them were called.
    called: u32,
}

/// The limits on the orders that a pass tries.
#[derive(Clone, Copy)]
struct Effort {
    /// Known operations take effect in the order that the servers say.
    is_hinted: bool,
    /// Unknown operations are not used as long as something is possible without.
    is_lazy: bool,
    /// The maximum number of unknown operations that may take effect between two returns.
    gap_max: u32,
}

struct Search<'a> {
    problem: &'a Problem,
    shapes: Vec<Shape>,
    states: States,
    sets: Sets,
    /// Caches the next word by item and word, for items on one key. `NONE` if the replies do not
    /// fit.
    moves: Fast<(u32, u32), u32>,
    /// By slot and value.
    lock_of: Fast<(u32, u32), u32>,
    locks: Vec<Lock>,
    /// Slots, and values that somebody saw there.
    noticed: BTreeSet<(u32, u32)>,
    /// By item: the locks of the values that it saw.
    seen: Vec<Vec<u32>>,
    /// By item: the slots that it touches, each once.
    slots: Vec<Vec<u32>>,
    /// By item: the same as bits. A bit may stand for several slots.
    masks: Vec<u128>,
    pure: Vec<bool>,
    classes: Vec<Class>,
    class_of: Vec<u32>,
    /// By item: true if it has a fence, and a write behind it has taken effect in all situations.
    is_past: Vec<bool>,
    /// The items with a fence that are not past.
    fenced: Vec<usize>,
    /// By item: the operation that the process asked before on its connection.
    previous: Vec<u32>,
    /// By item: its bit, while it is open.
    bits: Vec<u32>,
    free: u128,
    /// The known operations that were called and have not returned, in order of their calls.
    open: Vec<usize>,
    has_expiry: bool,
    effort: Effort,
    /// True if the effort limits excluded a choice.
    was_narrow: bool,
    steps: u64,
    steps_max: u64,
}

/// Slots as bits.
fn mask(slots: &[u32]) -> u128 {
    let bits = slots.iter().map(|slot| 1 << (slot % u128::BITS));
    bits.fold(0, |mask: u128, bit: u128| mask | bit)
}

/// Searches for an order. Returns how it ended, and how many steps it took.
pub(crate) fn search(problem: &Problem, program_order: bool, steps_max: u64) -> (End, u64) {
    let problem = &match narrow(problem, program_order) {
        Ok(narrowed) => narrowed,
        Err(item) => return (End::None(item), problem.items.len() as u64),
    };
    let has_hints = problem.items.iter().any(|item| item.hint.is_some());
    let efforts = [
        (true, true, 16, 2),
        (true, false, 1, 8),
        (false, true, 16, 4),
        (false, false, 1, 2),
        (false, false, u32::MAX, 1),
    ];
    let mut steps = 0;
    let mut end = End::GivenUp;
    for (is_hinted, is_lazy, gap_max, share) in efforts {
        if is_hinted && !has_hints {
            continue;
        }
        let effort = Effort {
            is_hinted,
            is_lazy,
            gap_max,
        };
        let mut search = Search::new(problem, program_order, effort);
        search.steps_max = steps_max.saturating_sub(steps) / share;
        end = search.run();
        steps += search.steps;
        let is_sure = match end {
            End::Found => true,
            End::None(_) => !is_hinted && !is_lazy && !search.was_narrow,
            End::GivenUp => false,
        };
        if is_sure {
            break;
        }
    }
    (end, steps)
}

impl<'a> Search<'a> {
    fn new(problem: &'a Problem, program_order: bool, effort: Effort) -> Search<'a> {
        let items = problem.items.len();
        let steps = || problem.items.iter().flat_map(|item| &item.steps);
        let mut search = Search {
            problem,
            shapes: Shape::of(problem),
            states: States::new(problem.slots),
            sets: Sets::new(),
            moves: Fast::default(),
            lock_of: Fast::default(),
            locks: Vec::new(),
            noticed: BTreeSet::new(),
            seen: vec![Vec::new(); items],
            slots: problem.items.iter().map(Item::slots).collect(),
            masks: Vec::new(),
            pure: problem.items.iter().map(Item::is_pure).collect(),
            classes: Vec::new(),
            class_of: vec![NONE; items],
            is_past: vec![false; items],
            fenced: Vec::from_iter((0..items).filter(|it| problem.items[*it].fence.is_some())),
            previous: vec![NONE; items],
            bits: vec![NONE; items],
            free: u128::MAX,
            open: Vec::new(),
            has_expiry: steps().any(|step| step.kind.sets_expiry()),
            effort,
            was_narrow: false,
            steps: 0,
            steps_max: 0,
        };
        let masks = search.slots.iter().map(|slots| mask(slots));
        search.masks = masks.collect();
        search.find_locks();
        search.find_classes();
        if program_order {
            search.find_previous();
        }
        search
    }

    fn find_locks(&mut self) {
        for (place, item) in self.problem.items.iter().enumerate() {
            for &slot in &self.slots[place] {
                let shape = &self.shapes[slot as usize];
                let Some(value) = item.demanded(slot, shape) else {
                    continue;
                };
                let comes_once = shape.comes_once(value.as_deref());
                let value = self.states.value_number(value.as_deref());
                self.noticed.insert((slot, value));
                if !item.known || !comes_once {
                    continue;
                }
                let fresh = self.locks.len() as u32;
                let lock = *self.lock_of.entry((slot, value)).or_insert(fresh);
                if lock == fresh {
                    self.locks.push(Lock::default());
                }
                self.locks[lock as usize].left += 1;
                self.seen[place].push(lock);
            }
        }
    }

    /// Puts equal unknown operations into classes. Unobservable operations get no class.
    fn find_classes(&mut self) {
        let mut numbers = HashMap::new();
        for (place, item) in self.problem.items.iter().enumerate() {
            if item.known || self.is_unnoticed(place) {
                continue;
            }
            let fresh = self.classes.len() as u32;
            // Fences are alike if the same write is the first behind them.
            let later = item.fence.map_or(&[][..], |_| &self.problem.items[place..]);
            let first = later.iter().find(|it| item.is_fenced_by(it));
            let key = (&item.steps, first.map(|it| it.op));
            let class = *numbers.entry(key).or_insert(fresh);
            if class == fresh {
                self.classes.push(Class {
                    item: place,
                    called: 0,
                });
            }
            self.class_of[place] = class;
        }
    }

    /// Returns true if an unknown operation wrote an unseen value to a key that is only read whole.
    /// A valid order stays valid without it.
    fn is_unnoticed(&self, place: usize) -> bool {
        let [step] = self.problem.items[place].steps.as_slice() else {
            return false;
        };
        let Shape::Register { exact: true, .. } = &self.shapes[step.key as usize] else {
            return false;
        };
        let is_seen = |value| {
            let number = self.states.known_value(value);
            number.is_some_and(|number| self.noticed.contains(&(step.key, number)))
        };
        let value = step.kind.written();
        value.is_some_and(|value| !is_seen(value))
    }

    fn find_previous(&mut self) {
        let mut last: HashMap<u32, usize> = HashMap::new();
        for (place, item) in self.problem.items.iter().enumerate() {
            if item.known
                && item.is_ordered
                && let Some(previous) = last.insert(item.process, place)
            {
                self.previous[place] = previous as u32;
            }
        }
    }

    fn run(&mut self) -> End {
        let mut frontier = vec![Situation {
            known: 0,
            unknown: 0,
            state: 0,
        }];
        let problem = self.problem;
        for &event in &problem.events {
            match event {
                Event::Call(item) if problem.items[item].known => {
                    if self.free == 0 {
                        return End::GivenUp;
                    }
                    self.call(item);
                    for situation in &mut frontier {
                        self.settle(situation);
                    }
                    self.retire(&mut frontier);
                }
                Event::Call(item) => {
                    if self.class_of[item] != NONE && !self.is_past[item] {
                        self.classes[self.class_of[item] as usize].called += 1;
                    }
                }
                // It took effect in all situations already.
                Event::Return(item) if self.bits[item] == NONE => {}
                Event::Return(item) => {
                    self.require(item, &mut frontier);
                    if self.steps > self.steps_max {
                        return End::GivenUp;
                    }
                    if frontier.is_empty() {
                        return End::None(item);
                    }
                }
            }
        }
        End::Found
    }

    fn call(&mut self, item: usize) {
        let bit = self.free.trailing_zeros();
        debug_assert!(bit < OPEN_MAX);
        self.free &= !(1 << bit);
        self.bits[item] = bit;
        self.open.push(item);
        for &lock in &self.seen[item] {
            self.locks[lock as usize].open |= 1 << bit;
        }
    }

    /// Keeps the situations in which the item has taken effect, or can by now.
    fn require(&mut self, item: usize, frontier: &mut Vec<Situation>) {
        let bit = 1_u128 << self.bits[item];
        let (mut done, waiting): (Vec<Situation>, Vec<Situation>) =
            frontier.iter().partition(|it| it.known & bit != 0);
        if !waiting.is_empty() {
            self.extend(item, bit, waiting, &mut done);
        }
        *frontier = done;
        self.retire(frontier);
        self.drop_weaker(frontier);
    }

    /// Forgets the open operations that have taken effect in all situations. The returns that are still to
    /// come say nothing new.
    fn retire(&mut self, frontier: &mut [Situation]) {
        let everywhere = frontier
            .iter()
            .fold(u128::MAX, |known, it| known & it.known);
        let bits = &mut self.bits;
        let (seen, locks) = (&self.seen, &mut self.locks);
        let (items, is_past) = (&self.problem.items, &mut self.is_past);
        let (mut retired, mut past) = (0, Vec::new());
        self.open.retain(|&item| {
            let bit = 1 << bits[item];
            if everywhere & bit == 0 {
                return true;
            }
            for &lock in &seen[item] {
                let lock = &mut locks[lock as usize];
                lock.left -= 1;
                lock.open &= !bit;
            }
            let is_fenced = |it: &mut usize| items[*it].is_fenced_by(&items[item]);
            past.extend(self.fenced.extract_if(.., is_fenced));
            bits[item] = NONE;
            retired |= bit;
            false
        });
        for situation in &mut *frontier {
            situation.known &= !retired;
        }
        for item in past {
            is_past[item] = true;
            let class = self.class_of[item];
            if class != NONE {
                self.classes[class as usize].called = 0;
                for situation in &mut *frontier {
                    situation.unknown = self.sets.without(situation.unknown, class);
                }
            }
        }
        self.free |= retired;
    }

    /// Tries all ways in which others take effect and then the item.
    fn extend(
        &mut self,
        item: usize,
        bit: u128,
        mut waiting: Vec<Situation>,
        done: &mut Vec<Situation>,
    ) {
        let involved = self.involved(item);
        // Situations that used fewer unknown operations come first, because they make others
        // redundant.
        waiting.sort_by_key(|it| self.sets.used(it.unknown));
        let base = waiting.first().map_or(0, |it| self.sets.used(it.unknown));
        // Situations grouped by the number of unknown operations used beyond the base, each with
        // its limit.
        let mut levels: VecDeque<Vec<(Situation, u32)>> = VecDeque::new();
        for situation in waiting {
            let used = self.sets.used(situation.unknown);
            let place = (used - base) as usize;
            if levels.len() <= place {
                levels.resize_with(place + 1, Vec::new);
            }
            levels[place].push((situation, used.saturating_add(self.effort.gap_max)));
        }
        let mut seen: Fast<(u128, u32), Vec<u32>> = Fast::default();
        let mut next = Vec::new();
        let mut level = base;
        while let Some(mut stack) = levels.pop_front() {
            let mut finished = Vec::new();
            while let Some((situation, used_max)) = stack.pop() {
                if self.steps > self.steps_max {
                    return;
                }
                if self.is_needless(situation, &mut seen) {
                    continue;
                }
                self.known_successors(situation, &involved, &mut next);
                for successor in next.drain(..) {
                    match successor.known & bit != 0 {
                        true => done.push(successor),
                        false => stack.push((successor, used_max)),
                    }
                }
                finished.push((situation, used_max));
            }
            if self.effort.is_lazy && !done.is_empty() && !involved.classes.is_empty() {
                self.was_narrow = true;
                return;
            }
            for (situation, used_max) in finished {
                if self.steps > self.steps_max {
                    return;
                }
                self.unknown_successors(situation, &involved, level < used_max, &mut next);
                for successor in next.drain(..) {
                    if successor.known & bit != 0 {
                        done.push(successor);
                        continue;
                    }
                    if levels.is_empty() {
                        levels.push_back(Vec::new());
                    }
                    levels[0].push((successor, used_max));
                }
            }
            level += 1;
        }
    }

    /// Returns true if a situation was met already that differs only in having used fewer unknown
    /// operations.
    fn is_needless(
        &mut self,
        situation: Situation,
        seen: &mut Fast<(u128, u32), Vec<u32>>,
    ) -> bool {
        let others = seen.entry((situation.known, situation.state)).or_default();
        self.steps += others.len() as u64 / 4;
        let sets = &self.sets;
        let is_needless = others
            .iter()
            .any(|&it| sets.is_within(it, situation.unknown));
        if !is_needless {
            others.push(situation.unknown);
        }
        is_needless
    }

    /// Returns the operations that can affect an item: those that touch its keys, their
    /// predecessors in their processes, and so on transitively.
    fn involved(&mut self, item: usize) -> Involved {
        let mut involved = Involved {
            mask: self.masks[item],
            open: vec![item],
            classes: Vec::new(),
        };
        if self.effort.is_lazy {
            // First everything else.
            self.involve_open(&mut involved);
            self.involve_classes(&mut involved);
            return involved;
        }
        while self.involve_open(&mut involved) || self.involve_classes(&mut involved) {}
        involved
    }

    /// Adds open operations until there are no more to add. Returns whether there were some.
    fn involve_open(&self, involved: &mut Involved) -> bool {
        let before = involved.open.len();
        loop {
            let was = involved.open.len();
            for &other in &self.open {
                let precedes = |it: &usize| self.previous[*it] == other as u32;
                if !involved.open.contains(&other)
                    && (self.masks[other] & involved.mask != 0
                        || involved.open.iter().any(precedes))
                {
                    involved.open.push(other);
                    involved.mask |= self.masks[other];
                }
            }
            if involved.open.len() == was {
                return was > before;
            }
        }
    }

    /// Adds the classes that touch what is involved. Returns whether there were some.
    fn involve_classes(&mut self, involved: &mut Involved) -> bool {
        self.steps += self.classes.len() as u64 / 8;
        let (before, mask) = (involved.classes.len(), involved.mask);
        // The classes are sorted, so one pass finds those already present.
        let mut there = std::mem::take(&mut involved.classes).into_iter().peekable();
        for (class, Class { item, called }) in (0..).zip(&self.classes) {
            let is_there = there.next_if_eq(&class).is_some();
            if is_there || (*called > 0 && self.masks[*item] & mask != 0) {
                involved.classes.push(class);
                involved.mask |= self.masks[*item];
            }
        }
        involved.classes.len() > before
    }

    /// The situations after one more known operation took effect, or a key expired.
    fn known_successors(
        &mut self,
        from: Situation,
        involved: &Involved,
        next: &mut Vec<Situation>,
    ) {
        let mut first = None;
        for &item in &involved.open {
            // A pure read that fits has taken effect already.
            if !self.is_enabled(from, item) || self.pure[item] {
                continue;
            }
            let hint = self.problem.items[item].hint;
            if !self.effort.is_hinted || hint.is_none() {
                self.known_successor(from, item, next);
            } else if first.is_none_or(|(least, _)| hint < least) {
                first = Some((hint, item));
            }
        }
        if let Some((_, item)) = first {
            self.known_successor(from, item, next);
        }
        if self.has_expiry {
            self.expire(from, involved, next);
        }
    }

    /// The situations after one more unknown operation took effect.
    fn unknown_successors(
        &mut self,
        from: Situation,
        involved: &Involved,
        may_use: bool,
        next: &mut Vec<Situation>,
    ) {
        for &class in &involved.classes {
            let Class { item, called } = self.classes[class as usize];
            if self.sets.count(from.unknown, class) == called || self.is_fenced(from, item) {
                continue;
            }
            let state = self.step(item, from.state);
            if state == NONE || state == from.state || !self.may_leave(from, state, item) {
                continue;
            }
            if !may_use {
                self.was_narrow = true;
                return;
            }
            let unknown = self.sets.with(from.unknown, class);
            let mut to = Situation {
                unknown,
                state,
                ..from
            };
            self.settle(&mut to);
            next.push(to);
        }
    }

    fn expire(&mut self, from: Situation, involved: &Involved, next: &mut Vec<Situation>) {
        for slot in 0..self.problem.slots {
            if mask(&[slot as u32]) & involved.mask == 0 {
                continue;
            }
            let Some(state) = self.states.expired(from.state, slot) else {
                continue;
            };
            let lock = self.lock(from.state, slot as u32);
            if lock == NONE || self.is_last(from, lock, None) {
                let mut to = Situation { state, ..from };
                self.settle(&mut to);
                next.push(to);
            }
        }
    }

    fn known_successor(&mut self, from: Situation, item: usize, next: &mut Vec<Situation>) {
        let state = self.step(item, from.state);
        if state == NONE || !self.may_leave(from, state, item) {
            return;
        }
        let mut to = Situation {
            known: from.known | 1 << self.bits[item],
            state,
            ..from
        };
        self.settle(&mut to);
        next.push(to);
    }

    /// Applies the operations that rule out no order: pure reads that fit, and writes that must
    /// come next.
    fn settle(&mut self, situation: &mut Situation) {
        let mut place = 0;
        while place < self.open.len() {
            let item = self.open[place];
            place += 1;
            if !self.is_enabled(*situation, item)
                || (!self.pure[item] && self.seen[item].is_empty())
            {
                continue;
            }
            let state = self.step(item, situation.state);
            if state == NONE {
                continue;
            }
            if self.pure[item] {
                situation.known |= 1 << self.bits[item];
                place = if self.seen[item].is_empty() { place } else { 0 };
            } else if self.is_forced(*situation, state, item) {
                situation.known |= 1 << self.bits[item];
                situation.state = state;
                place = 0;
            }
        }
    }

    /// Returns true if a known item is open, has not taken effect, and the one before it in its
    /// process has.
    fn is_enabled(&self, situation: Situation, item: usize) -> bool {
        if situation.known >> self.bits[item] & 1 == 1 || self.is_fenced(situation, item) {
            return false;
        }
        let previous = self.previous[item];
        if previous == NONE {
            return true;
        }
        let bit = self.bits[previous as usize];
        bit == NONE || situation.known >> bit & 1 == 1
    }

    /// Returns true if a write behind an item's fence has taken effect.
    fn is_fenced(&self, situation: Situation, item: usize) -> bool {
        let items = &self.problem.items;
        let is_behind = |&other: &usize| {
            situation.known >> self.bits[other] & 1 == 1 && items[item].is_fenced_by(&items[other])
        };
        items[item].fence.is_some() && (self.is_past[item] || self.open.iter().any(is_behind))
    }

    /// Returns true if all operations that saw the values which the item replaces have taken
    /// effect.
    fn may_leave(&self, from: Situation, state: u32, mover: usize) -> bool {
        self.slots[mover].iter().all(|&slot| {
            let lock = self.lock(from.state, slot);
            lock == NONE
                || !self.states.differ(from.state, state, slot as usize)
                || self.is_last(from, lock, Some(mover))
        })
    }

    /// The lock of the value that a slot holds.
    fn lock(&self, state: u32, slot: u32) -> u32 {
        let value = self.states.value(state, slot as usize);
        self.lock_of.get(&(slot, value)).copied().unwrap_or(NONE)
    }

    /// Returns true if nobody but the mover still has to see the value of a lock.
    fn is_last(&self, from: Situation, lock: u32, mover: Option<usize>) -> bool {
        let Lock { left, open } = self.locks[lock as usize];
        let waiting = left - (from.known & open).count_ones();
        let is_one = mover.is_some_and(|mover| self.seen[mover].contains(&lock));
        waiting == u32::from(is_one)
    }

    /// Returns true if no other write can come before this one on any key that it writes.
    fn is_forced(&self, from: Situation, state: u32, item: usize) -> bool {
        self.slots[item].iter().all(|&slot| {
            if !self.states.differ(from.state, state, slot as usize) {
                let steps = &self.problem.items[item].steps;
                return steps.iter().all(|step| step.key != slot || step.is_pure());
            }
            let lock = self.lock(from.state, slot);
            self.shapes[slot as usize].is_monotone()
                && lock != NONE
                && self.seen[item].contains(&lock)
                && self.is_last(from, lock, Some(item))
        })
    }

    /// The state after an item, or `NONE` if its replies do not fit.
    fn step(&mut self, item: usize, state: u32) -> u32 {
        // A state of many keys is copied and hashed as a whole.
        self.steps += 1 + self.problem.slots as u64 / 4;
        let [slot] = self.slots[item][..] else {
            return match self.execute(item, state) {
                Some(changed) => self.states.with(state, &changed),
                None => NONE,
            };
        };
        let key = (item as u32, self.states.word(state, slot as usize));
        let word = match self.moves.get(&key) {
            Some(&word) => word,
            None => {
                let word = match self.execute(item, state) {
                    Some(changed) => changed[0].1,
                    None => NONE,
                };
                self.moves.insert(key, word);
                word
            }
        };
        match word {
            NONE => NONE,
            word => self.states.with(state, &[(slot, word)]),
        }
    }

    /// The words of the slots that an item touches, after it. `None` if its replies do not fit.
    fn execute(&mut self, item: usize, state: u32) -> Option<Vec<(u32, u32)>> {
        let mut changed: Vec<(u32, Contents)> = Vec::new();
        for &slot in &self.slots[item] {
            let contents = self.states.contents(state, slot as usize);
            // A collection is copied and kept as a whole, so the limit of steps bounds memory too.
            self.steps += contents.collection.as_ref().map_or(0, |it| it.len() as u64);
            changed.push((slot, contents));
        }
        let mut sum = 0;
        for step in &self.problem.items[item].steps {
            let (_, contents) = changed.iter_mut().find(|(slot, _)| *slot == step.key)?;
            let reply = step.apply(contents);
            let number = match reply {
                Reply::Integer(number) => number,
                _ => 0,
            };
            let fits = match &step.expect {
                Expect::Any => true,
                Expect::Reply(expected) => *expected == reply,
                Expect::Part => {
                    sum += number;
                    true
                }
                Expect::Total(total) => std::mem::take(&mut sum) + number == *total,
            };
            if !fits {
                return None;
            }
        }
        let mut words = Vec::with_capacity(changed.len());
        for (slot, contents) in changed {
            if let (Shape::Appends { longest, .. }, Some(value)) =
                (&self.shapes[slot as usize], &contents.value)
            {
                let common = longest.len().min(value.len());
                if longest[..common] != value[..common] {
                    return None;
                }
            }
            words.push((slot, self.states.word_of(&contents)));
        }
        Some(words)
    }

    /// Drops situations that differ from another one only in having used more unknown operations.
    fn drop_weaker(&mut self, all: &mut Vec<Situation>) {
        if all.len() < 2 {
            return;
        }
        self.steps += all.len() as u64;
        all.sort_by_key(|it| (it.state, it.known, self.sets.used(it.unknown), it.unknown));
        let mut kept: Vec<Situation> = Vec::with_capacity(all.len());
        let mut group = 0;
        for &situation in all.iter() {
            let is_same =
                |it: &Situation| it.state == situation.state && it.known == situation.known;
            if kept.get(group).is_none_or(|it| !is_same(it)) {
                group = kept.len();
            }
            self.steps += (kept.len() - group) as u64 / 4;
            let mut others = kept[group..].iter();
            if !others.any(|it| self.sets.is_within(it.unknown, situation.unknown)) {
                if self.effort.is_lazy && kept.len() - group >= LAZY_KEPT_MAX {
                    self.was_narrow = true;
                } else {
                    kept.push(situation);
                }
            }
        }
        *all = kept;
    }
}
