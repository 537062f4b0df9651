//! Changes the matches of a path.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use resp::Encoder;

use super::draft::{Action, Draft};
use super::job::{self, NO_KEY, Values};
use super::reply::{Part, Reply};
use crate::data::values::json::{
    ChildKey, DEPTH_MAX, DOCUMENT_BYTES_MAX, Format, Json, Place, Stop, TOO_LARGE,
};
use crate::runtime::WriteContext;
use crate::runtime::json_path::{Path, Rules, Search, Segment};
use crate::work::{Quantum, meter};

/// The order in which matches are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// The order of the search, for changes that move no value.
    Found,
    /// Children before their parents, and elements from the last on. So no change moves a later match.
    InnerFirst,
    /// Like [`Order::InnerFirst`], without the matches that lie within or repeat another.
    Outermost,
}

/// The matches that a command changes.
#[derive(Clone, Copy)]
pub(super) struct Targets<'a> {
    pub(super) path: &'a [Segment],
    pub(super) accepts: fn(&Json) -> bool,
    pub(super) order: Order,
}

/// The result of one round of a change.
pub(super) enum Progress {
    /// The same match needs another round.
    Continue,
    /// The result for this match.
    Done(Part),
    /// The match needs no change. Its result is null.
    Unchanged,
}

/// One search and its changes.
#[derive(Debug, Default)]
pub(super) struct Edit {
    search: Search,
    sorted: BTreeSet<(Place, Reverse<usize>)>,
    /// The numbers of the matches that are not changed yet.
    queue: VecDeque<usize>,
    /// The finished rounds of the first match in the queue.
    round: usize,
    /// The result for each match, or null.
    pub(super) results: Vec<Part>,
    /// The number of the match that was handled last.
    pub(super) last: Option<usize>,
    /// The number of matches that were changed.
    pub(super) count: usize,
}

impl Edit {
    /// Calls `change` with the draft, the place of each match, and the number of its round.
    pub(super) fn run(
        &mut self,
        draft: &mut Draft,
        targets: Targets<'_>,
        quantum: &Quantum,
        mut change: impl FnMut(&mut Draft, &[ChildKey], usize) -> Result<Progress, Stop>,
    ) -> Result<(), Stop> {
        self.search
            .run_with_places(draft.searched(), targets.path, quantum)?;
        self.plan(targets, draft.rules(), quantum)?;
        while let Some(&number) = self.queue.front() {
            Stop::check(quantum)?;
            meter::charge(4);
            let bytes_before = draft.root().bytes();
            let progress = change(draft, &self.search.places[number], self.round)?;
            let root = draft.root();
            if root.depth() > DEPTH_MAX {
                return Err("ERR recursion limit exceeded".into());
            } else if root.bytes() > DOCUMENT_BYTES_MAX {
                return Err(TOO_LARGE.into());
            }
            meter::charge_bytes(root.bytes().saturating_sub(bytes_before));
            match progress {
                Progress::Continue => {
                    self.round += 1;
                    continue;
                }
                Progress::Done(result) => {
                    (self.results[number], self.count) = (result, self.count + 1)
                }
                Progress::Unchanged => {}
            }
            (self.round, self.last) = (0, self.queue.pop_front());
        }
        Ok(())
    }

    /// Fills the queue.
    fn plan(&mut self, targets: Targets<'_>, rules: Rules, quantum: &Quantum) -> Result<(), Stop> {
        let Search { found, places, .. } = &mut self.search;
        let order = if places.len() == 1 {
            Order::Found
        } else {
            targets.order
        };
        while let Some(value) = found.get_mut(self.results.len()) {
            Stop::check(quantum)?;
            let number = self.results.len();
            self.results.push(Part::NULL);
            meter::charge(2);
            // A second owner would make each change copy the value.
            if !(targets.accepts)(&std::mem::take(value)) {
                continue;
            } else if order == Order::Found {
                self.queue.push_back(number);
            } else {
                charge_sorting(&places[number], places.len());
                self.sorted
                    .insert((places[number].clone(), Reverse(number)));
            }
        }
        while !self.sorted.is_empty() {
            Stop::check(quantum)?;
            let (place, Reverse(number)) = self.sorted.pop_first().expect("it is not empty");
            charge_sorting(&place, 1);
            let is_within = |other: &usize| place.starts_with(&places[*other]);
            if order == Order::InnerFirst || !self.queue.front().is_some_and(is_within) {
                self.queue.push_front(number);
            }
            if self.sorted.is_empty() && order == Order::Outermost && rules.is_source() {
                check_prefixes(self.queue.iter().map(|it| &places[*it]), rules)?;
            }
        }
        Ok(())
    }
}

/// Fails if the source may have skipped a match. Some releases compare places as texts, and so take
/// `[10]` for a part of `[1]`.
fn check_prefixes<'a>(places: impl Iterator<Item = &'a Place>, rules: Rules) -> Result<(), Stop> {
    let agrees = |version| version >= 20_814 && ![80_000, 80_001, 80_200].contains(&version);
    let Err(error) = rules.require(agrees, "matches of which one begins like another") else {
        return Ok(());
    };
    let mut texts = Vec::from_iter(places.map(|place| {
        let steps = place.iter().map(|step| match step {
            ChildKey::Index(index) => index.to_string(),
            ChildKey::Name(Reverse(name)) => name.as_str().to_owned(),
        });
        let text = Vec::from_iter(steps).join(",");
        meter::charge_stored(text.len());
        text
    }));
    texts.sort_unstable();
    match texts.windows(2).any(|pair| pair[1].starts_with(&pair[0])) {
        true => Err(error),
        false => Ok(()),
    }
}

fn charge_sorting(place: &[ChildKey], place_count: usize) {
    let steps = place.iter().map(|step| match step {
        ChildKey::Index(_) => 1,
        ChildKey::Name(Reverse(name)) => 1 + name.len() / meter::READ_BYTES_PER_STEP,
    });
    meter::charge((1 + steps.sum::<usize>()) * (2 + place_count.ilog2() as usize));
}

/// The state of a command that changes one existing document.
#[derive(Debug, Default)]
pub(super) struct Update {
    pub(super) values: Values,
    pub(super) draft: Draft,
    pub(super) edit: Edit,
    is_replying: bool,
    reply: Reply,
}

/// A command that changes each match of one type, and replies a result for each.
pub(super) struct Change<'a> {
    pub(super) event: &'static str,
    pub(super) key: &'a [u8],
    pub(super) path: &'a Path,
    /// The arguments that are JSON texts.
    pub(super) texts: &'a [&'a [u8]],
    pub(super) accepts: fn(&Json) -> bool,
    pub(super) order: Order,
    /// The error for a legacy path without a match of that type.
    pub(super) legacy_error: &'static str,
}

/// One round of a [`Change`] on one match.
pub(super) struct Round<'a> {
    pub(super) target: &'a Json,
    pub(super) place: &'a [ChildKey],
    /// The parsed texts.
    pub(super) values: &'a [Json],
    /// The number of earlier rounds on this match.
    pub(super) number: usize,
}

impl Change<'_> {
    /// Runs the whole command. `change` chooses the action of each round.
    pub(super) fn run(
        &self,
        context: &mut WriteContext<'_>,
        out: &mut Encoder<'_>,
        change: impl Fn(Round<'_>) -> Result<(Action, Progress), Stop>,
    ) {
        job::write(context, out, |context, state: &mut Update, quantum, out| {
            if !state.is_replying {
                self.edit(context, state, quantum, &change)?;
                let Edit { results, last, .. } = &mut state.edit;
                let parts = &mut state.reply.parts;
                if self.path.is_legacy {
                    parts.push_back(results.swap_remove(last.ok_or(self.legacy_error)?));
                } else {
                    *parts = std::mem::take(results).into();
                    parts.push_front(Part::Array(parts.len()));
                }
                state.is_replying = true;
            }
            state.reply.run(Format::default(), quantum, out)
        });
    }

    /// Changes the document, and stores it.
    pub(super) fn edit(
        &self,
        context: &mut WriteContext<'_>,
        state: &mut Update,
        quantum: &Quantum,
        change: impl Fn(Round<'_>) -> Result<(Action, Progress), Stop>,
    ) -> Result<(), Stop> {
        let (draft, edit) = (&mut state.draft, &mut state.edit);
        let values = state.values.run(self.texts, quantum)?;
        if !draft.load(context, self.key)? {
            return Err(NO_KEY.into());
        }
        let targets = Targets {
            path: &self.path.segments,
            accepts: self.accepts,
            order: self.order,
        };
        edit.run(draft, targets, quantum, |draft, place, number| {
            let progress = draft.change(place, |target| {
                change(Round {
                    target,
                    place,
                    values,
                    number,
                })
            });
            Ok(progress?.unwrap_or(Progress::Unchanged))
        })?;
        if edit.count > 0 {
            draft.store(context, self.key, self.event);
        }
        Ok(())
    }
}
