//! A query from its arguments to its reply.

use borsh::{BorshDeserialize, BorshSerialize};
use resp::Encoder;

use crate::aggregate::{Aggregation, Rows};
use crate::hits::{Hits, Search};
use crate::{Budget, Cursor, Definition, Error};

/// A checked FT.SEARCH or FT.AGGREGATE.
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

impl Request {
    /// Parses a whole request, with its command's name.
    ///
    /// # Errors
    /// Fails if the request is malformed or does not fit the schema, or the budget is used up.
    pub fn parse(
        _definition: &Definition,
        _args: &[&[u8]],
        _budget: &mut Budget,
    ) -> Result<Request, Error> {
        Err(Error::Unsupported("this yet".into()))
    }

    /// Joins the parts of all shards, and writes the reply. With WITHCURSOR, returns the rows instead.
    ///
    /// # Errors
    /// Fails, and writes nothing, if the budget is used up.
    pub fn finish(
        &self,
        _parts: Vec<Part>,
        _budget: &mut Budget,
        _out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        Err(Error::Unsupported("this yet".into()))
    }
}
