//! FT.AGGREGATE and FT.HYBRID: rows of columns, which pass through steps.
//!
//! The matches enter a `Pipeline` in the order of their age, or of the distance of KNN. So the answer depends neither on
//! the node nor on the sharding. A value is loaded just before a step or the reply needs it.
//!
//! A shard runs the first steps, and sends the remaining [`Rows`] as they were loaded. [`Aggregation::finish`] orders
//! the rows of all shards, and runs all steps. At a GROUPBY, a shard sends totals in place of most rows: see `group`.
//!
//! The matches of FT.HYBRID are the top rows of two searches, and its first step fuses their scores.

mod cursor;
mod expression;
mod functions;
mod fusion;
mod group;
mod hybrid;
mod load;
mod order;
mod pages;
mod pipeline;
mod plan;
mod reply;
mod steps;
mod time;
mod value;
mod words;

use resp::{Encoder, Protocol};

use self::hybrid::Hybrid;
use self::pipeline::Output;
use self::plan::Plan;
use self::words::Words;
use crate::hits::Search;
use crate::query::Query;
use crate::{Budget, Definition, Error};

pub use self::cursor::{Cursor, Cursors};
pub use self::load::{Match, Rows};
pub(crate) use self::order::{Place, visit_in_order};
pub(crate) use self::pipeline::{Pipeline, Sink};

/// A relay puts this word behind the query of FT.AGGREGATE once all shards know it. A shard then sends only the rows that
/// can be in the result, and the number of the others.
pub const TOP_ROWS: &[u8] = b"_TOPROWS";

/// Replaces [`TOP_ROWS`] once all shards know it. A shard then also reduces its own groups.
pub const TOTALS: &[u8] = b"_TOTALS";

/// A checked FT.AGGREGATE or FT.HYBRID.
#[derive(Debug)]
pub struct Aggregation {
    /// For FT.HYBRID, it matches all documents.
    pub query: Query,
    /// The searches of FT.HYBRID for the text and for the vector. Only their rows enter the steps.
    pub(crate) sides: Option<Box<[Search; 2]>>,
    plan: Plan,
    paging: Option<cursor::Paging>,
    timeout_ms: Option<u64>,
    sends_top_rows: bool,
    sends_totals: bool,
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
        let after_totals = args.strip_prefix(&[TOTALS]);
        let rest = after_totals.or(args.strip_prefix(&[TOP_ROWS]));
        // The options may follow the steps, but the steps can name the query's distances.
        let words = Words::read(rest.unwrap_or(args), budget)?;
        let query = words.options.parse(definition, text, budget)?;
        Ok(Aggregation {
            plan: Plan::new(definition, &query, &words, budget)?,
            paging: words.paging,
            timeout_ms: words.options.timeout_ms(),
            // Only the nearest of all shards enter the steps of KNN.
            sends_top_rows: rest.is_some() && query.nearest.is_none(),
            sends_totals: after_totals.is_some(),
            sides: None,
            query,
        })
    }

    /// Parses the arguments of FT.HYBRID behind the index's name.
    pub(crate) fn parse_hybrid(
        definition: &Definition,
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<Aggregation, Error> {
        let hybrid = Hybrid::read(args, budget)?;
        let (sides, fusion) = hybrid.sides(definition, budget)?;
        let query = hybrid.words.options.parse(definition, b"*", budget)?;
        Ok(Aggregation {
            plan: Plan::of_hybrid(definition, &query, (&hybrid, fusion), budget)?,
            paging: None,
            timeout_ms: hybrid.words.options.timeout_ms(),
            sends_top_rows: false,
            sends_totals: false,
            sides: Some(Box::new(sides)),
            query,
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
        rows.add(found, &self.plan, nearest, budget)
    }

    /// Runs the steps on the rows of all shards, and writes the reply. With WITHCURSOR, returns the rows instead.
    ///
    /// # Errors
    /// Fails, and writes nothing, if an expression fails for a row or the budget is used up.
    pub fn finish(
        &self,
        mut parts: Vec<Rows>,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let totals = Vec::from_iter(parts.iter_mut().flat_map(Rows::take_totals));
        budget.charge_bytes(2 * size_of_val(&totals[..]))?;
        let (mut rows, cut_count) = load::join(parts, budget)?;
        if let Some(nearest) = &self.query.nearest {
            rows.truncate(nearest.count);
        }
        let mut pipeline = self.to_client(out.protocol());
        pipeline.count_cut(cut_count);
        rows.truncate(pipeline.wanted_of(rows.len()));
        for loaded in rows {
            pipeline.push(0, loaded.into_row(&self.plan, budget)?, budget)?;
        }
        pipeline.add_totals(totals, budget)?;
        pipeline.reply(budget, out)
    }

    /// Returns all steps, for the matches of the only shard.
    pub(crate) fn to_client(&self, protocol: Protocol) -> Pipeline<'_, Output> {
        Pipeline::to_client(&self.plan, self.paging, protocol)
    }

    /// Returns the steps of one shard among several, or `None` if it must [load](Aggregation::load) all matches.
    pub(crate) fn to_node(&self) -> Option<Pipeline<'_, Rows>> {
        self.sends_top_rows
            .then(|| Pipeline::to_node(&self.plan, self.sends_totals))
    }

    /// Returns the value of TIMEOUT.
    pub(crate) fn timeout_ms(&self) -> Option<u64> {
        self.timeout_ms
    }

    /// Returns all queries that it runs on the index.
    pub(crate) fn queries(&self) -> impl Iterator<Item = &Query> {
        let sides = self.sides.iter().flat_map(|it| it.iter());
        std::iter::once(&self.query).chain(sides.map(|it| &it.query))
    }
}
