//! A query from its arguments to its reply.

use borsh::{BorshDeserialize, BorshSerialize};
use resp::Encoder;

use crate::aggregate::{Aggregation, Rows};
use crate::arguments::is;
use crate::hits::{Hits, Search};
use crate::{Budget, Cursor, Definition, Error};

/// A checked FT.SEARCH, FT.AGGREGATE or FT.HYBRID. The last two are aggregations.
#[derive(Debug)]
pub enum Request {
    Search(Search),
    Aggregate(Aggregation),
}

/// One shard's share of an answer.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum Part {
    Hits(Hits),
    Rows(Rows),
}

impl Part {
    /// Returns the memory of its rows.
    pub fn bytes(&self) -> usize {
        match self {
            Part::Hits(hits) => hits.bytes(),
            Part::Rows(rows) => rows.bytes(),
        }
    }
}

impl Request {
    /// Parses a whole request, with its command's name.
    ///
    /// # Errors
    /// Fails if the request is malformed or does not fit the schema, or the budget is used up.
    pub fn parse(
        definition: &Definition,
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<Request, Error> {
        Request::parse_with_timeout(definition, args, budget).map(|it| it.0)
    }

    /// Also returns the milliseconds of TIMEOUT. The caller enforces them with a [`watch`](crate::watch).
    ///
    /// # Errors
    /// Fails like [`Request::parse`].
    pub fn parse_with_timeout(
        definition: &Definition,
        args: &[&[u8]],
        budget: &mut Budget,
    ) -> Result<(Request, Option<u64>), Error> {
        let timed = |it: Aggregation| {
            let timeout_ms = it.timeout_ms();
            (Request::Aggregate(it), timeout_ms)
        };
        match args {
            [command, _, rest @ ..] if is(command, "FT.SEARCH") => {
                Search::parse(definition, rest, budget).map(|it| (Request::Search(it.0), it.1))
            }
            [command, _, text, rest @ ..] if is(command, "FT.AGGREGATE") => {
                Aggregation::parse(definition, text, rest, budget).map(timed)
            }
            [command, _, rest @ ..] if is(command, "FT.HYBRID") => {
                Aggregation::parse_hybrid(definition, rest, budget).map(timed)
            }
            _ => Err(Error::invalid(
                "ERR the request is no FT.SEARCH, FT.AGGREGATE or FT.HYBRID, nothing was read",
            )),
        }
    }

    /// Joins the parts of all shards, and writes the reply. With WITHCURSOR, returns the rows instead.
    ///
    /// # Errors
    /// Fails, and writes nothing, if the budget is used up.
    pub fn finish(
        &self,
        parts: Vec<Part>,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let (mut hits, mut rows) = (Vec::new(), Vec::new());
        for part in parts {
            match part {
                Part::Hits(part) => hits.push(part),
                Part::Rows(part) => rows.push(part),
            }
        }
        match self {
            Request::Search(search) if rows.is_empty() => {
                search.finish(hits, budget, out).map(|()| None)
            }
            Request::Aggregate(aggregation) if hits.is_empty() => {
                aggregation.finish(rows, budget, out)
            }
            _ => Err(Error::invalid(
                "ERR a shard has answered another kind of query, nothing was read; try again",
            )),
        }
    }
}
