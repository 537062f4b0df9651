//! The operations on some keys, in the form that the search takes.

use std::collections::BTreeMap;

use crate::history::Position;
use crate::model::{Condition, Expect, Kind, Step, integer};

/// An operation.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    /// Its number in the history.
    pub(crate) op: usize,
    /// The client.
    pub(crate) process: u32,
    /// Its steps. The keys are numbered within the problem.
    pub(crate) steps: Vec<Step>,
    /// It was answered: it took effect between its call and its return. Otherwise it may take effect
    /// at any time after its call, or never.
    pub(crate) known: bool,
    /// It takes effect in the order in which its process asked.
    pub(crate) is_ordered: bool,
    /// It cannot follow an answered write on one of its keys whose number in the history is at least this.
    pub(crate) fence: Option<usize>,
    /// The position that a server reports. It is not trusted: see `search`.
    pub(crate) hint: Option<Position>,
}

/// The call or return of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Call(usize),
    Return(usize),
}

/// Operations on some keys. All keys are absent at the start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Problem {
    /// The number of keys.
    pub(crate) slots: usize,
    /// The operations, in order of their calls.
    pub(crate) items: Vec<Item>,
    /// Their calls, and the returns of those that are known.
    pub(crate) events: Vec<Event>,
}

/// The treatment of an item in a smaller problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It stays as it is.
    Keep,
    /// Its outcome becomes unknown.
    Weaken,
    /// It is left out. This is sound only if it is not called yet, or is a read of unknown outcome.
    Drop,
}

impl Item {
    /// It never changes anything.
    pub(crate) fn is_read(&self) -> bool {
        self.steps.iter().all(|step| step.kind.is_read())
    }

    /// It changes nothing, by its kind or by its reply.
    pub(crate) fn is_pure(&self) -> bool {
        self.steps.iter().all(Step::is_pure)
    }

    /// Returns the keys that it may change.
    pub(crate) fn written_slots(&self) -> impl Iterator<Item = u32> {
        let writes = self.steps.iter().filter(|step| !step.is_pure());
        writes.map(|step| step.key)
    }

    /// Returns true if it was answered, so that it binds the items with a fence.
    pub(crate) fn is_answered(&self) -> bool {
        self.known && self.is_ordered
    }

    /// Returns true if it cannot take effect after `other`.
    pub(crate) fn is_fenced_by(&self, other: &Item) -> bool {
        self.fence.is_some_and(|fence| other.op >= fence)
            && other.is_answered()
            && (self.written_slots()).any(|slot| other.written_slots().any(|it| it == slot))
    }

    /// Returns true if it reads or writes a key.
    pub(crate) fn touches(&self, slot: u32) -> bool {
        self.steps.iter().any(|step| step.key == slot)
    }

    /// The keys that it touches, each once.
    pub(crate) fn slots(&self) -> Vec<u32> {
        let mut slots: Vec<u32> = self.steps.iter().map(|step| step.key).collect();
        slots.sort_unstable();
        slots.dedup();
        slots
    }

    /// Returns a key's value before the operation. The first reply that reveals it counts, unless
    /// the operation has already changed the key.
    pub(crate) fn demanded(&self, slot: u32, shape: &Shape) -> Option<Option<Vec<u8>>> {
        for step in self.steps.iter().filter(|step| step.key == slot) {
            let value = shape.demanded(step);
            if value.is_some() || !step.is_pure() {
                return value;
            }
        }
        None
    }

    /// Returns a copy with an unknown outcome. `None` if it can have no effect.
    fn weakened(&self) -> Option<Item> {
        if self.is_pure() {
            return None;
        }
        let steps = self.steps.iter().map(|step| Step {
            expect: match step.kind {
                Kind::Holds(_) => step.expect.clone(),
                _ => Expect::Any,
            },
            ..step.clone()
        });
        Some(Item {
            steps: steps.collect(),
            known: false,
            ..self.clone()
        })
    }
}

impl Problem {
    /// Returns true if a key has another type than plain strings.
    pub(crate) fn is_typed(&self) -> bool {
        let mut steps = self.items.iter().flat_map(|item| &item.steps);
        steps.any(|step| matches!(step.kind, Kind::Typed(_)))
    }

    /// Returns a problem with fewer constraints. If it has no solution, neither has this one.
    pub(crate) fn relaxed(&self, fates: &[Fate]) -> Problem {
        let mut places = vec![None; self.items.len()];
        let mut items = Vec::new();
        for (place, item) in self.items.iter().enumerate() {
            let left = match fates[place] {
                Fate::Keep => Some(item.clone()),
                Fate::Weaken => item.weakened(),
                Fate::Drop => None,
            };
            if let Some(left) = left {
                places[place] = Some(items.len());
                items.push(left);
            }
        }
        let events = self.events.iter().filter_map(|&event| match event {
            Event::Call(item) => places[item].map(Event::Call),
            Event::Return(item) => places[item]
                .filter(|&place| items[place].known)
                .map(Event::Return),
        });
        Problem {
            slots: self.slots,
            events: events.collect(),
            items,
        }
    }

    /// Restricts the problem to one key. If the problem has a solution, so has the result.
    pub(crate) fn projected(&self, slot: u32) -> Problem {
        let mut places = vec![None; self.items.len()];
        let mut items = Vec::new();
        for (place, item) in self.items.iter().enumerate() {
            let steps: Vec<Step> = item
                .steps
                .iter()
                .filter(|step| step.key == slot)
                .map(|step| Step {
                    key: 0,
                    kind: step.kind.clone(),
                    expect: match &step.expect {
                        Expect::Part | Expect::Total(_) => Expect::Any,
                        expect => expect.clone(),
                    },
                })
                .collect();
            if !steps.is_empty() {
                places[place] = Some(items.len());
                items.push(Item {
                    steps,
                    ..item.clone()
                });
            }
        }
        let events = self.events.iter().filter_map(|&event| match event {
            Event::Call(item) => places[item].map(Event::Call),
            Event::Return(item) => places[item].map(Event::Return),
        });
        Problem {
            slots: 1,
            events: events.collect(),
            items,
        }
    }
}

/// The pattern in which a key's value changes, derived from its operations before the search. It
/// decides which shortcuts are sound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Only appended to and read: everything that it ever held is a prefix of the longest value that
    /// anyone read, or begins with it.
    Appends {
        /// The longest value read.
        longest: Vec<u8>,
        /// The offset of each token in it, if all appended tokens are distinct and end in a comma.
        tokens: BTreeMap<Vec<u8>, usize>,
    },
    /// Only counted up (or only down) and read: no value comes twice.
    Counter {
        /// True if it counts down.
        is_down: bool,
    },
    /// Only whole values are written. Those here are written by one operation: they come once.
    Register {
        /// The values.
        once: Vec<Vec<u8>>,
        /// True if every read asks for the whole value. A write that nobody read can then be left
        /// out.
        exact: bool,
    },
    /// Anything.
    Other,
}

/// The kinds of steps on a key.
#[derive(Default)]
struct Census {
    appends: bool,
    ups: bool,
    downs: bool,
    others: bool,
    expires: bool,
    inexact: bool,
    strlen: bool,
    typed: bool,
    written: BTreeMap<Vec<u8>, u32>,
    longest: Vec<u8>,
    appended: Vec<Vec<u8>>,
}

impl Shape {
    /// The shape of each key.
    pub(crate) fn of(problem: &Problem) -> Vec<Shape> {
        let mut all: Vec<Census> = Vec::new();
        all.resize_with(problem.slots, Census::default);
        for item in &problem.items {
            for step in &item.steps {
                all[step.key as usize].take(step, item.known);
            }
        }
        all.into_iter().map(Census::shape).collect()
    }

    /// Returns true if a replaced value never comes back.
    pub(crate) fn is_monotone(&self) -> bool {
        matches!(self, Shape::Appends { .. } | Shape::Counter { .. })
    }

    /// Returns true if this value never comes back once replaced.
    pub(crate) fn comes_once(&self, value: Option<&[u8]>) -> bool {
        match (self, value) {
            (Shape::Appends { .. } | Shape::Counter { .. }, _) => true,
            (Shape::Register { once, .. }, Some(value)) => once
                .binary_search_by(|other| other.as_slice().cmp(value))
                .is_ok(),
            _ => false,
        }
    }

    /// Returns a token's offset in the longest value read from an append-only key.
    pub(crate) fn place_of(&self, token: &[u8]) -> Option<usize> {
        match self {
            Shape::Appends { tokens, .. } => tokens.get(token).copied(),
            _ => None,
        }
    }

    /// Returns the length or count of a monotone key before and after an item.
    pub(crate) fn ranks(&self, item: &Item, slot: u32) -> Option<(i64, i64)> {
        let before = item.demanded(slot, self)?;
        let steps = item.steps.iter().filter(|step| step.key == slot);
        match self {
            Shape::Appends { .. } => {
                let before = before.map_or(0, |value| value.len());
                let grown = steps.map(|step| match &step.kind {
                    Kind::Append(token) => token.len(),
                    _ => 0,
                });
                Some((before as i64, (before + grown.sum::<usize>()) as i64))
            }
            Shape::Counter { is_down } => {
                let before = before.map_or(Some(0), |value| integer(&value))?;
                let after = steps.fold(before, |value, step| match step.kind {
                    Kind::Add(amount) => value.saturating_add(amount),
                    _ => value,
                });
                let sign = if *is_down { -1 } else { 1 };
                Some((before.saturating_mul(sign), after.saturating_mul(sign)))
            }
            Shape::Register { .. } | Shape::Other => None,
        }
    }

    /// Returns the key's value just before the step, if the reply reveals it.
    pub(crate) fn demanded(&self, step: &Step) -> Option<Option<Vec<u8>>> {
        let Expect::Reply(crate::history::Reply::Integer(after)) = &step.expect else {
            return step.demands();
        };
        match (self, &step.kind) {
            (Shape::Counter { .. }, Kind::Add(amount)) if after == amount => Some(None),
            (Shape::Appends { longest, .. }, Kind::Append(token)) => {
                prefix(longest, after - token.len() as i64)
            }
            (Shape::Appends { longest, .. }, Kind::Strlen) => prefix(longest, *after),
            _ => step.demands(),
        }
    }
}

/// Returns the offset of each token in a value. The result is empty if the split is ambiguous.
fn places(value: &[u8], mut appended: Vec<Vec<u8>>) -> BTreeMap<Vec<u8>, usize> {
    let is_token =
        |token: &Vec<u8>| token.iter().position(|it| *it == b',') == Some(token.len() - 1);
    let count = appended.len();
    appended.sort_unstable();
    appended.dedup();
    if appended.len() < count || !appended.iter().all(is_token) {
        return BTreeMap::new();
    }
    let mut start = 0;
    let tokens = value.split_inclusive(|it| *it == b',');
    let places = tokens.map(|token| {
        start += token.len();
        (token.to_vec(), start - token.len())
    });
    places.collect()
}

/// The value of a key that is only appended to when it had this length.
fn prefix(longest: &[u8], length: i64) -> Option<Option<Vec<u8>>> {
    let length = usize::try_from(length).ok()?;
    match length {
        0 => Some(None),
        _ => longest.get(..length).map(|value| Some(value.to_vec())),
    }
}

impl Census {
    fn take(&mut self, step: &Step, known: bool) {
        self.expires |= step.kind.sets_expiry();
        self.strlen |= step.kind == Kind::Strlen;
        match &step.kind {
            Kind::Append(token) if token.is_empty() => self.others = true,
            Kind::Append(token) => {
                self.appends = true;
                self.appended.push(token.clone());
            }
            Kind::Add(0) => self.others = true,
            Kind::Add(1..) => self.ups = true,
            Kind::Add(_) => self.downs = true,
            Kind::Get | Kind::Holds(_) | Kind::Refused => {}
            Kind::Set {
                condition: Condition::Always,
                ..
            } => {}
            Kind::GetEx(_) => self.others = true,
            Kind::Typed(_) => self.typed = true,
            _ => self.inexact = true,
        }
        if let Some(value) = step.kind.written() {
            *self.written.entry(value.to_vec()).or_default() += 1;
        }
        if let Some(Some(value)) = step.demands()
            && known
            && value.len() > self.longest.len()
        {
            self.longest = value;
        }
        // Finds steps that delete a key or change its expiry, and steps whose replies are known
        // only as a sum.
        let takes_away = matches!(
            step.kind,
            Kind::Del | Kind::GetDel | Kind::Expire | Kind::Persist
        );
        self.others |= takes_away || matches!(step.expect, Expect::Part | Expect::Total(_));
    }

    fn shape(self) -> Shape {
        if self.typed {
            return Shape::Other;
        }
        let counts = self.ups || self.downs;
        let writes = !self.written.is_empty();
        let is_stable = !self.others && !self.expires && !writes;
        if self.appends && !counts && is_stable {
            return Shape::Appends {
                tokens: places(&self.longest, self.appended),
                longest: self.longest,
            };
        }
        if self.ups != self.downs && !self.appends && !self.strlen && is_stable {
            return Shape::Counter {
                is_down: self.downs,
            };
        }
        if self.appends || counts {
            return Shape::Other;
        }
        let once = self.written.into_iter().filter(|(_, times)| *times == 1);
        Shape::Register {
            once: once.map(|(value, _)| value).collect(),
            exact: !self.inexact && !self.others && !self.expires,
        }
    }
}
