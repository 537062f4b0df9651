//! Makes the reply to a query from the [shares](super::share) of all shards. It runs on a thread of the client's node.

use std::collections::VecDeque;
use std::sync::Arc;

use resp::Encoder;
use search::{Budget, Definition, Error, Figures, Part, Request};

use super::catalogue::{IndexName, decode_definition};
use super::job::{Outcome, Query, QueryTicket, SearchJob};
use super::share::Share;
use crate::runtime::State;

const UNREADABLE: &str = "ERR this node cannot read a shard's answer to the search, nothing was read; upgrade all \
    nodes to one release";

/// A query with its shares. It needs no index, so it waits for no other work.
#[derive(Debug)]
pub(super) struct Join {
    pub(super) ticket: QueryTicket,
    pub(super) query: Query,
    /// The shares, one after the other.
    pub(super) shares: Vec<u8>,
}

impl Join {
    /// Returns the definition that the shards have used. This node's own may be older or newer.
    pub(super) fn definition(&self, state: &State) -> Result<Arc<Definition>, &'static str> {
        let record = Share::read(&mut &self.shares[..])
            .ok_or(UNREADABLE)?
            .definition;
        let catalogue = &state.indexes.catalogue;
        let own = catalogue.find(&IndexName::new(self.query.database, &self.query.args[1]));
        match own.filter(|(name, _)| catalogue.record(name) == record) {
            Some((_, definition)) => Ok(Arc::clone(definition)),
            None => decode_definition(record).map(Arc::new).ok_or(UNREADABLE),
        }
    }

    pub(super) fn into_job(self, definition: Arc<Definition>) -> SearchJob {
        SearchJob {
            worker: self.ticket.worker,
            definition,
            index: None,
            tasks: VecDeque::new(),
            budget: self.query.budget,
            is_short_of_memory: false,
            exceeded_bytes: None,
            grant: None,
            has_outgrown: false,
            usual_bytes: 0,
            is_last: false,
            answers: Vec::new(),
            figures: Figures::default(),
            needs_tending: false,
            join: Some(Box::new(self)),
        }
    }

    /// Frees the shares as early as it can, unless the query `may_repeat`.
    pub(super) fn run(
        &mut self,
        definition: &Definition,
        may_repeat: bool,
        budget: &mut Budget,
    ) -> Outcome {
        let (mut rest, mut shares) = (&self.shares[..], Vec::new());
        while !rest.is_empty() {
            shares.push(Share::read(&mut rest).ok_or(Error::invalid(UNREADABLE))?);
        }
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, self.query.protocol);
        if shares.iter().all(|it| it.describes_shard) {
            write_info(
                definition,
                shares.iter().map(decode).collect::<Result<_, _>>()?,
                out,
            );
            return Ok((reply, None));
        }
        let args = Vec::from_iter(self.query.args.iter().map(Vec::as_slice));
        let request = Request::parse(definition, &args, budget)?;
        let mut parts = Vec::new();
        for share in &shares {
            budget.charge_bytes(share.body.len())?;
            let part: Part = decode(share)?;
            // Short rows take several times their encoding.
            budget.charge_bytes(part.bytes().saturating_sub(share.body.len()))?;
            parts.push(part);
        }
        if !may_repeat {
            self.shares = Vec::new();
        }
        let cursor = request.finish(parts, budget, out)?;
        Ok((reply, cursor))
    }
}

fn decode<T: borsh::BorshDeserialize>(share: &Share<'_>) -> Result<T, Error> {
    borsh::from_slice(share.body).map_err(|_| Error::invalid(UNREADABLE))
}

/// Adds the figures of all shards. The build lasts until each has ended its own.
fn write_info(definition: &Definition, shards: Vec<(Figures, Option<f64>)>, out: &mut Encoder<'_>) {
    let built = shards.iter().map(|(_, built)| built.unwrap_or(1.0));
    let built = built.sum::<f64>() / shards.len() as f64;
    let is_building = shards.iter().any(|(_, built)| built.is_some());
    let mut figures = Figures::default();
    shards.into_iter().for_each(|(it, _)| figures.add(it));
    search::write_info(definition, &figures, is_building.then_some(built), out);
}
