//! Checks that a history is linearizable, using only the clients' requests and replies.
//!
//! Every operation that was answered must seem to take effect at one moment between its call and its
//! return; one that failed, never; one of unknown outcome, at any moment after its call or never
//! (Herlihy and Wing 1990). The operations of one process, which has one connection, take effect in the
//! order in which it asked. A write that got `UNCERTAIN` cannot follow an answered write on one of its
//! keys that was called after that reply ([`History::fences`]). Reads do not bind it, because it may commit later.
//!
//! - Commands become steps of the judges' model. Keys of blocking commands are left to `queues` and `witness`.
//! - Keys that no operation touches together are judged apart (linearizability is local). Keys that
//!   transactions tie together are judged one by one first and then together, if they are not too many:
//!   `list_append` judges transactions of any number.
//! - If the history says where in the log operations were executed, that order is checked first, in one walk
//!   (`certificate`). It counts because the model explains every reply by it, whoever proposed it.
//! - If it fails, or if there is none, conclusions are drawn from who saw what (`narrow`). They show most faults, and leave
//!   the search little choice.
//! - The search tries all orders that are left. It counts its steps. At the limit it stops,
//!   and the keys count as not judged.
//!
//! A key with an expiry may be gone at any moment after the command that set it was called, and does not
//! come back by itself. All keys are absent at the start.

mod certificate;
mod explain;
mod narrow;
mod problem;
mod search;
mod tables;
#[cfg(test)]
mod tests;
mod unknown;

use std::collections::{BTreeMap, BTreeSet};

use crate::Violation;
use crate::evidence::describe;
use crate::history::{History, HistoryEvent, Outcome};
use crate::linearizable::problem::{Event, Item, Problem};
use crate::linearizable::search::{End, search};
use crate::model::parse::{self, Keys, Unmodelled};
use crate::model::{Expect, Kind};

/// The name of the property.
pub const PROPERTY: &str = "linearizable";

/// The maximum number of operations that a violation names.
const NAMED_MAX: usize = 6;

/// The limits of the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Steps of the search for keys that are judged together: one operation tried in one situation. About
    /// 3 million a second.
    pub steps_max: u64,
    /// Operations on keys that transactions tie together: if there are more, each key is judged by itself.
    pub tied_operations_max: usize,
    /// The operations of a process take effect in the order in which it asked them.
    pub program_order: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            steps_max: 3_000_000,
            tied_operations_max: 20_000,
            program_order: true,
        }
    }
}

/// Statistics of the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Operations that were answered.
    pub done: u64,
    /// Operations that failed.
    pub failed: u64,
    /// Operations of unknown outcome.
    pub unknown: u64,
    /// Keys.
    pub keys: u64,
    /// Keys of blocking commands, which are left to other judges.
    pub queues: u64,
    /// Sets of keys that were judged together.
    pub partitions: u64,
    /// Keys that transactions tie together and that were judged one by one.
    pub untied_keys: u64,
    /// Operations with a command that the model does not know. Their keys are not judged.
    pub unmodelled: u64,
    /// Steps of the search.
    pub steps: u64,
}

/// The result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is an order that explains everything.
    Linearizable(Counts),
    /// No order explains the history.
    Violation {
        /// The description.
        violation: Violation,
        /// The operations that show it, and those that wrote what they saw: their numbers in the history.
        operations: Vec<usize>,
        /// Statistics up to the violation.
        counts: Counts,
    },
    /// No violation was found, but some keys were not judged.
    Inconclusive {
        /// How many sets of keys were not judged.
        partitions: u64,
        /// Readable descriptions of these sets, with the reasons.
        reasons: Vec<String>,
        /// Statistics of the check.
        counts: Counts,
    },
}

impl Verdict {
    /// Returns the statistics of the check.
    pub fn counts(&self) -> Counts {
        match self {
            Verdict::Linearizable(counts)
            | Verdict::Violation { counts, .. }
            | Verdict::Inconclusive { counts, .. } => *counts,
        }
    }
}

/// Judges a history.
pub fn check(history: &History, limits: Limits) -> Verdict {
    let mut check = Check {
        history,
        limits,
        keys: Keys::default(),
        counts: Counts::default(),
        given_up: Vec::new(),
    };
    let mut partitions = check.partitions();
    // The search has shortcuts for strings only, so it finds a violation there sooner.
    partitions.sort_by_cached_key(|(problem, _)| problem.is_typed());
    for (problem, names) in &partitions {
        if let Err((violation, operations)) = check.judge(problem, names) {
            return Verdict::Violation {
                violation,
                operations,
                counts: check.counts,
            };
        }
    }
    match check.given_up.len() {
        0 => Verdict::Linearizable(check.counts),
        partitions => Verdict::Inconclusive {
            partitions: partitions as u64,
            reasons: check.given_up,
            counts: check.counts,
        },
    }
}

/// A violation, and the operations that show it.
type Found = (Violation, Vec<usize>);

struct Check<'a> {
    history: &'a History,
    limits: Limits,
    keys: Keys,
    counts: Counts,
    /// The reasons why sets of keys were not judged.
    given_up: Vec<String>,
}

impl Check<'_> {
    /// The problems to solve, each with the numbers of its keys.
    fn partitions(&mut self) -> Vec<(Problem, Vec<u32>)> {
        let (mut items, strange) = self.items();
        self.counts.queues = leave_out_queues(&mut items);
        let mut ties = Ties::new(self.keys.names.len());
        for item in items.iter().flatten() {
            for pair in item.steps.windows(2) {
                ties.tie(pair[0].key, pair[1].key);
            }
        }
        let mut strange_roots = BTreeSet::new();
        for key in strange {
            strange_roots.insert(ties.root(key));
        }
        let mut partitions: BTreeMap<u32, (Problem, Vec<u32>)> = BTreeMap::new();
        let mut slots = vec![0; self.keys.names.len()];
        for key in 0..self.keys.names.len() as u32 {
            let root = ties.root(key);
            if strange_roots.contains(&root) {
                continue;
            }
            let (problem, names) = partitions.entry(root).or_default();
            slots[key as usize] = problem.slots as u32;
            problem.slots += 1;
            names.push(key);
        }
        self.counts.keys = self.keys.names.len() as u64;
        self.counts.partitions = (partitions.len() + strange_roots.len()) as u64;
        for root in &strange_roots {
            let key = self.keys.shown(*root);
            self.given_up
                .push(format!("key {key}: a command on it is not in the model"));
        }
        let mut places = vec![None; items.len()];
        for &event in &self.history.events {
            match event {
                HistoryEvent::Invoked(op) => {
                    let Some(mut item) = items.get_mut(op).and_then(Option::take) else {
                        continue;
                    };
                    let root = ties.root(item.steps[0].key);
                    let Some((problem, _)) = partitions.get_mut(&root) else {
                        continue;
                    };
                    for step in &mut item.steps {
                        step.key = slots[step.key as usize];
                    }
                    places[op] = Some((root, problem.items.len()));
                    problem.events.push(Event::Call(problem.items.len()));
                    problem.items.push(item);
                }
                HistoryEvent::Completed(op) => {
                    let Some((root, place)) = places.get(op).copied().flatten() else {
                        continue;
                    };
                    if let Some((problem, _)) = partitions.get_mut(&root)
                        && problem.items[place].known
                    {
                        problem.events.push(Event::Return(place));
                    }
                }
            }
        }
        partitions.into_values().collect()
    }

    /// The operations in the model's words, and the keys whose commands it does not know.
    fn items(&mut self) -> (Vec<Option<Item>>, Vec<u32>) {
        let mut items = Vec::with_capacity(self.history.operations.len());
        let (mut strange_ops, fences) = (Vec::new(), self.history.fences());
        for (op, operation) in self.history.operations.iter().enumerate() {
            let count = match operation.outcome {
                Outcome::Done(_) => &mut self.counts.done,
                Outcome::Failed(_) => &mut self.counts.failed,
                Outcome::Open | Outcome::Unknown(_) => &mut self.counts.unknown,
            };
            *count += 1;
            items.push(match parse::steps(operation, &mut self.keys) {
                Ok(steps) if steps.is_empty() => None,
                Ok(steps) => Some(Item {
                    op,
                    process: operation.process,
                    steps,
                    known: matches!(operation.outcome, Outcome::Done(_)),
                    is_ordered: true,
                    fence: fences[op],
                    hint: operation.position,
                }),
                Err(Unmodelled) => {
                    strange_ops.push(op);
                    None
                }
            });
        }
        self.counts.unmodelled = strange_ops.len() as u64;
        let mut strange = Vec::new();
        for op in strange_ops {
            let commands = &self.history.operations[op].commands;
            let arguments: BTreeSet<&[u8]> = commands.iter().flatten().map(Vec::as_slice).collect();
            let is_everywhere = commands.iter().any(|command| {
                let name = command[0].to_ascii_uppercase();
                matches!(&name[..], b"FLUSHALL" | b"FLUSHDB" | b"SWAPDB")
            });
            let keys = self.keys.names.iter().enumerate();
            let touched =
                keys.filter(|(_, (_, name))| is_everywhere || arguments.contains(name.as_slice()));
            strange.extend(touched.map(|(key, _)| key as u32));
        }
        (items, strange)
    }

    fn judge(&mut self, problem: &Problem, names: &[u32]) -> Result<(), Found> {
        let Limits {
            steps_max,
            tied_operations_max,
            program_order,
        } = self.limits;
        if certificate::verify(problem, program_order).is_ok() {
            self.counts.steps += problem.items.len() as u64;
            return Ok(());
        }
        let is_tied = problem.slots > 1;
        if is_tied {
            // Most violations show in a single key, where they are easier to find and read.
            for slot in 0..problem.slots {
                self.judge(&problem.projected(slot as u32), &names[slot..=slot])?;
            }
        }
        let mut end = End::GivenUp;
        if !is_tied || problem.items.len() <= tied_operations_max {
            let (found, steps) = search(problem, program_order, steps_max);
            self.counts.steps += steps;
            end = found;
        }
        match end {
            End::Found => Ok(()),
            End::None(_) => Err(self.explain(problem, names)),
            End::GivenUp => {
                let shown = self.shown(names);
                let what = match is_tied {
                    true => {
                        self.counts.untied_keys += problem.slots as u64;
                        "s that transactions tie together, judged only one by one (the search took too long)"
                    }
                    false => " not judged (the search took too long)",
                };
                self.given_up.push(format!("key{what}: {shown}"));
                Ok(())
            }
        }
    }

    fn shown(&self, names: &[u32]) -> String {
        let shown: Vec<String> = names.iter().map(|&key| self.keys.shown(key)).collect();
        shown.join(", ")
    }

    fn explain(&self, problem: &Problem, names: &[u32]) -> Found {
        let reduced = explain::reduce(problem, self.limits.program_order);
        let core = explain::core(&reduced, problem, names, &self.keys, self.history);
        let touched: Vec<u32> = core
            .slots
            .iter()
            .map(|&slot| names[slot as usize])
            .collect();
        let mut detail = format!(
            "key {}: no order explains {}",
            self.shown(&touched),
            match core.conflicting.len() {
                1 => "this operation".to_owned(),
                count => format!("these {count} operations together"),
            }
        );
        for value in &core.unexplained {
            let value = String::from_utf8_lossy(value);
            detail.push_str(&format!(" (nobody can have written {value:?})"));
        }
        let separators = std::iter::once(": ").chain(std::iter::repeat("; "));
        for (&op, separator) in core.conflicting.iter().zip(separators).take(NAMED_MAX) {
            detail.push_str(separator);
            detail.push_str(&describe(self.history, op));
        }
        if core.conflicting.len() > NAMED_MAX {
            detail.push_str("; ...");
        }
        let mut operations = core.conflicting;
        operations.extend(core.suppliers);
        operations.sort_unstable();
        let property = PROPERTY;
        (Violation { property, detail }, operations)
    }
}

/// Removes all steps on the keys of blocking commands. Returns the number of these keys.
fn leave_out_queues(items: &mut [Option<Item>]) -> u64 {
    let steps = items.iter().flatten().flat_map(|item| &item.steps);
    let queues: BTreeSet<u32> = steps
        .filter(|step| step.kind == Kind::Blocking)
        .map(|step| step.key)
        .collect();
    for place in items {
        let Some(item) = place else { continue };
        let count = item.steps.len();
        item.steps.retain(|step| !queues.contains(&step.key));
        let is_whole = item.steps.len() == count;
        for step in &mut item.steps {
            if !is_whole && matches!(step.expect, Expect::Part | Expect::Total(_)) {
                step.expect = Expect::Any;
            }
        }
        place.take_if(|item| item.steps.is_empty());
    }
    queues.len() as u64
}

/// The groups of keys that transactions tie together (union-find).
struct Ties {
    parents: Vec<u32>,
}

impl Ties {
    fn new(keys: usize) -> Ties {
        Ties {
            parents: (0..keys as u32).collect(),
        }
    }

    fn root(&mut self, mut key: u32) -> u32 {
        while self.parents[key as usize] != key {
            let parent = self.parents[key as usize];
            self.parents[key as usize] = self.parents[parent as usize];
            key = parent;
        }
        key
    }

    fn tie(&mut self, one: u32, other: u32) {
        let (one, other) = (self.root(one), self.root(other));
        let (low, high) = (one.min(other), one.max(other));
        self.parents[high as usize] = low;
    }
}
