//! Makes the reply to a query from the [shares](super::share) of all shards. It runs on a thread of the client's node.

use std::collections::VecDeque;
use std::sync::Arc;

use resp::Encoder;
use search::{Definition, Error, Figures, Request};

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
            is_last: false,
            answers: Vec::new(),
            figures: Figures::default(),
            needs_tending: false,
            join: Some(Box::new(self)),
        }
    }

    pub(super) fn run(&mut self, definition: &Definition) -> Outcome {
        let bytes = std::mem::take(&mut self.shares);
        let (mut rest, mut shares) = (&bytes[..], Vec::new());
        while !rest.is_empty() {
            shares.push(Share::read(&mut rest).ok_or(Error::invalid(UNREADABLE))?);
        }
        let (mut reply, budget) = (Vec::new(), &mut self.query.budget);
        let out = &mut Encoder::new(&mut reply, self.query.protocol);
        if shares.iter().all(|it| it.describes_shard) {
            write_info(definition, decode(&shares)?, out);
            return Ok((reply, None));
        }
        let args = Vec::from_iter(self.query.args.iter().map(Vec::as_slice));
        let request = Request::parse(definition, &args, budget)?;
        budget.charge_bytes(bytes.len())?;
        let parts = decode(&shares)?;
        drop(bytes);
        let cursor = request.finish(parts, budget, out)?;
        Ok((reply, cursor))
    }
}

fn decode<T: borsh::BorshDeserialize>(shares: &[Share<'_>]) -> Result<Vec<T>, Error> {
    let bodies = shares.iter().map(|it| borsh::from_slice(it.body));
    let bodies = bodies.collect::<Result<_, _>>();
    bodies.map_err(|_| Error::invalid(UNREADABLE))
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
