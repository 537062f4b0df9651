//! FT.AGGREGATE: rows of columns, which pass through steps.
//!
//! Each shard loads the columns that the steps need from its matches. [`Aggregation::finish`] orders the rows of all
//! shards by their age, or by the distance of KNN, and runs the steps. So the answer does not depend on the sharding.

mod cursor;
mod expression;
mod functions;
mod group;
mod load;
mod plan;
mod reply;
mod steps;
mod time;
mod value;
mod words;

use resp::Encoder;

use self::plan::Plan;
use self::reply::Table;
use self::words::Words;
use crate::query::Query;
use crate::{Budget, Definition, Error};

pub use self::cursor::{Cursor, Cursors};
pub use self::load::{Match, Rows};

/// A checked FT.AGGREGATE.
#[derive(Debug)]
pub struct Aggregation {
    pub query: Query,
    plan: Plan,
    paging: Option<cursor::Paging>,
}

impl Aggregation {
    /// Parses the query's text and the arguments behind it.
    ///
    /// # Errors
    /// Fails if the request is malformed or does not fit the schema, or the budget is used up.
    pub fn parse(
        definition: &Definition,
        text: &[u8],
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<Aggregation, Error> {
        // The options may follow the steps, but the steps can name the query's distances.
        let words = Words::read(args, budget)?;
        let query = words.options.parse(definition, text, budget)?;
        let plan = Plan::new(definition, &query, &words, budget)?;
        let paging = words.paging;
        Ok(Aggregation {
            query,
            plan,
            paging,
        })
    }

    /// Returns false if [`Match::score`] is not read.
    pub fn needs_scores(&self) -> bool {
        self.plan
            .inputs
            .iter()
            .any(|it| matches!(it.1, load::Input::Score))
    }

    /// Adds the row of one matching document. The order of the calls does not matter.
    ///
    /// # Errors
    /// Fails if the budget is used up.
    pub fn load(
        &self,
        found: &Match<'_>,
        rows: &mut Rows,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let nearest = self.query.nearest.as_ref().map(|it| it.distance);
        rows.add(
            found,
            &self.plan.inputs,
            nearest,
            self.plan.loads_all,
            budget,
        )
    }

    /// Runs the steps on the rows of all shards, and writes the reply. With WITHCURSOR, returns the rows instead.
    ///
    /// # Errors
    /// Fails, and writes nothing, if an expression fails for a row or the budget is used up.
    pub fn finish(
        &self,
        parts: Vec<Rows>,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let count_max = self
            .query
            .nearest
            .as_ref()
            .map_or(usize::MAX, |it| it.count);
        let mut rows = load::join(parts, &self.plan.inputs, self.plan.width, count_max, budget)?;
        let total = steps::run(&self.plan.steps, self.plan.width, &mut rows, budget)?;
        let table = Table::new(&self.plan.columns, &rows, total, budget)?;
        match self.paging {
            Some(paging) => Cursor::new(&table, paging, budget).map(Some),
            None => {
                table.write(out);
                Ok(None)
            }
        }
    }
}
