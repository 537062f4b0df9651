//! Passes rows through the steps, one at a time. Only GROUPBY, SORTBY and a fusion keep anything.

use resp::{Encoder, Protocol};

use super::cursor::{Cursor, Paging};
use super::fusion::Fusion;
use super::group::{Groups, Totals};
use super::load::{Match, Rows};
use super::pages::Pages;
use super::plan::Plan;
use super::reply::Table;
use super::steps::{Numbered, Row, Step};
use super::value::Value;
use crate::{Budget, Error, SharedDocument};

/// The steps of one run. Its rows must arrive in the order of their [places](super::order::Place).
pub(crate) struct Pipeline<'a, S> {
    plan: &'a Plan,
    steps: &'a [Step],
    /// One for each step.
    states: Vec<State<'a>>,
    /// The rows that a limit has cut since the last GROUPBY.
    cut_count: usize,
    sink: S,
}

#[derive(Default)]
struct State<'a> {
    seen_count: usize,
    rows: Vec<Numbered<'a>>,
    groups: Groups,
}

/// The receiver of the rows behind the last step.
pub(crate) trait Sink {
    /// True if another node runs the steps again. That node applies the offset, and reports a row's failure.
    const IS_SHARE: bool;

    fn take(&mut self, plan: &Plan, row: Row<'_>, budget: &mut Budget) -> Result<(), Error>;
}

/// The client's rows.
pub(crate) enum Output {
    Reply(Table),
    Cursor(Box<Pages>, Paging),
}

impl Sink for Output {
    const IS_SHARE: bool = false;

    fn take(&mut self, plan: &Plan, mut row: Row<'_>, budget: &mut Budget) -> Result<(), Error> {
        match self {
            Output::Reply(table) => {
                plan.layout.complete(&mut row, budget)?;
                table.add(&plan.layout, &row, budget)?;
            }
            Output::Cursor(pages, _) => pages.add(&plan.layout, &mut row, budget)?,
        }
        row.free(budget);
        Ok(())
    }
}

impl Sink for Rows {
    const IS_SHARE: bool = true;

    fn take(&mut self, plan: &Plan, row: Row<'_>, budget: &mut Budget) -> Result<(), Error> {
        self.add_row(plan, row, budget)
    }
}

impl<'a> Pipeline<'a, Output> {
    pub(super) fn to_client(
        plan: &'a Plan,
        paging: Option<Paging>,
        protocol: Protocol,
    ) -> Pipeline<'a, Output> {
        let output = match paging {
            Some(paging) => Output::Cursor(Box::default(), paging),
            None => Output::Reply(Table::new(protocol)),
        };
        Pipeline::new(plan, &plan.steps, output)
    }

    /// Adds the shards' totals to the first GROUPBY. Call it after all rows, because those order the groups.
    pub(super) fn add_totals(
        &mut self,
        totals: Vec<Totals>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        for (step, state) in self.steps.iter().zip(&mut self.states) {
            if let Step::Group(grouping) = step {
                let add = |it| state.groups.add_totals(grouping, it, budget);
                return totals.into_iter().try_for_each(add);
            }
        }
        Ok(())
    }

    /// Writes the reply, or returns the cursor. It writes nothing if it fails.
    pub(crate) fn reply(
        mut self,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        self.flush(budget)?;
        match self.sink {
            Output::Reply(table) => table
                .write(&self.plan.layout, self.cut_count, budget, out)
                .map(|()| None),
            Output::Cursor(pages, paging) => Ok(Some(Cursor::new(*pages, self.cut_count, paging))),
        }
    }
}

impl<'a> Pipeline<'a, Rows> {
    /// Takes the steps that a shard can run alone: those up to the first SORTBY, LIMIT or GROUPBY.
    pub(super) fn to_node(plan: &'a Plan, sends_totals: bool) -> Pipeline<'a, Rows> {
        let end = (plan.steps.iter().enumerate()).find_map(|(position, step)| match step {
            Step::Load(..) | Step::Apply(..) | Step::Filter(_) => None,
            Step::Arrange(_) => Some(position + 1),
            Step::Group(grouping) if sends_totals && grouping.is_divisible() => Some(position + 1),
            Step::Group(_) | Step::Fuse(_) => Some(position),
        });
        let steps = &plan.steps[..end.unwrap_or(plan.steps.len())];
        Pipeline::new(plan, steps, Rows::default())
    }

    pub(crate) fn share(mut self, budget: &mut Budget) -> Result<Rows, Error> {
        if let (Some(Step::Group(grouping)), Some(state)) =
            (self.steps.last(), self.states.last_mut())
        {
            for totals in std::mem::take(&mut state.groups).into_totals(grouping) {
                self.sink.add_totals(totals, budget)?;
            }
        }
        self.flush(budget)?;
        self.sink.add_count(self.cut_count);
        Ok(self.sink)
    }
}

impl<'a, S: Sink> Pipeline<'a, S> {
    fn new(plan: &'a Plan, steps: &'a [Step], sink: S) -> Pipeline<'a, S> {
        Pipeline {
            plan,
            steps,
            states: steps.iter().map(|_| State::default()).collect(),
            cut_count: 0,
            sink,
        }
    }

    /// Returns the number of first rows that must be added, out of `count`. The others are counted as cut.
    pub(crate) fn wanted_of(&mut self, count: usize) -> usize {
        let keeps_all = |step: &&Step| matches!(step, Step::Load(..) | Step::Apply(..));
        let wanted = match self.steps.iter().find(|it| !keeps_all(it)) {
            Some(Step::Arrange(limit)) if limit.keys.is_empty() => limit.end().min(count),
            _ => count,
        };
        self.count_cut(count - wanted);
        wanted
    }

    /// Adds the row of a match. `document` is the one that `found` names.
    pub(crate) fn add(
        &mut self,
        document: &'a SharedDocument,
        found: &Match<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let mut row = Row::new(self.plan.width, budget)?;
        row.origin = Some((document, found.time_ms));
        for (cell, input) in &self.plan.inputs {
            if !input.is_in_document() {
                row.cells[*cell] = found.read(input, budget)?;
            }
        }
        self.push(0, row, budget)
    }

    pub(super) fn count_cut(&mut self, count: usize) {
        self.cut_count = self.cut_count.saturating_add(count);
    }

    /// Passes a row through the steps from `start` on, until one keeps or drops it.
    pub(super) fn push(
        &mut self,
        start: usize,
        mut row: Row<'a>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        for (position, step) in self.steps.iter().enumerate().skip(start) {
            budget.charge(1)?;
            let state = &mut self.states[position];
            let goes_on = match step {
                Step::Load(cell, input) => row.load(*cell, input, budget).map(|()| true),
                Step::Apply(expression, cell) => {
                    row.apply(expression, *cell, budget).map(|()| true)
                }
                Step::Filter(expression) => row.passes(expression, budget),
                Step::Group(grouping) if S::IS_SHARE => {
                    state.groups.add_in_shard(grouping, &row.cells, budget)
                }
                Step::Group(grouping) => {
                    (state.groups.add(grouping, &row.cells, budget)).map(|()| false)
                }
                Step::Arrange(limit) if limit.keys.is_empty() => {
                    let offset = if S::IS_SHARE { 0 } else { limit.offset };
                    let is_in_page = (offset..limit.end()).contains(&state.seen_count);
                    state.seen_count += 1;
                    self.count_cut(usize::from(!is_in_page));
                    Ok(is_in_page)
                }
                Step::Fuse(_) => {
                    state.rows.push((state.rows.len(), row));
                    return Ok(());
                }
                Step::Arrange(sort) => {
                    state.rows.push((state.seen_count, row));
                    state.seen_count += 1;
                    return match state.rows.len() / 2 >= sort.end() {
                        true => sort.trim(&mut state.rows, budget),
                        false => Ok(()),
                    };
                }
            };
            match goes_on {
                Ok(true) => {}
                Ok(false) => {
                    row.free(budget);
                    return Ok(());
                }
                Err(Error::Invalid(_)) if S::IS_SHARE => return self.fail(position, row, budget),
                Err(error) => return Err(error),
            }
        }
        self.sink.take(self.plan, row, budget)
    }

    /// Sends the first row for which a step fails. The client then gets the error of the first such row of all shards.
    fn fail(&mut self, position: usize, row: Row<'a>, budget: &mut Budget) -> Result<(), Error> {
        let failure_count = &mut self.states[position].seen_count;
        *failure_count += 1;
        if *failure_count == 1 {
            return self.sink.take(self.plan, row, budget);
        }
        self.count_cut(1);
        row.free(budget);
        Ok(())
    }

    /// Lets each step pass on the rows that it has kept.
    fn flush(&mut self, budget: &mut Budget) -> Result<(), Error> {
        for (position, step) in self.steps.iter().enumerate() {
            let mut state = std::mem::take(&mut self.states[position]);
            match step {
                Step::Group(grouping) => {
                    self.cut_count = 0;
                    for group in state.groups.in_order(budget)? {
                        let mut row = Row::new(self.plan.width, budget)?;
                        group.finish(grouping, &mut row.cells, budget)?;
                        self.push(position + 1, row, budget)?;
                    }
                }
                Step::Arrange(sort) if !sort.keys.is_empty() => {
                    sort.trim(&mut state.rows, budget)?;
                    sort.sort(&mut state.rows, budget)?;
                    let offset = if S::IS_SHARE { 0 } else { sort.offset };
                    self.count_cut(state.seen_count - state.rows.len().saturating_sub(offset));
                    for (_, row) in state.rows.into_iter().skip(offset) {
                        self.push(position + 1, row, budget)?;
                    }
                }
                Step::Fuse(fusion) => {
                    fusion.score(&mut state.rows, budget)?;
                    let has_score = |it: &Numbered<'_>| it.1.cells[Fusion::FUSED] != Value::Missing;
                    for (_, row) in state.rows.into_iter().filter(has_score) {
                        self.push(position + 1, row, budget)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
