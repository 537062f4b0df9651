//! Makes the reply to a query from the [shares](super::share) of all shards. It runs on a thread of the client's node.

use std::sync::Arc;

use resp::Encoder;
use search::{Budget, Definition, Error, Figures, Part};

use super::answer::{Limits, Outcome, Query};
use super::catalogue::{IndexName, decode_definition};
use super::share::Share;
use crate::runtime::State;

const UNREADABLE: &str = "ERR this node cannot read a shard's answer to the search, nothing was read; upgrade all \
    nodes to one release";

/// The shares of a query, one after the other. They need no index, so they wait for no other work.
#[derive(Debug)]
pub(super) struct Join(pub(super) Vec<u8>);

impl Join {
    /// Returns the definition that the shards have used. This node's own may be older or newer.
    pub(super) fn definition(
        &self,
        state: &State,
        query: &Query,
    ) -> Result<Arc<Definition>, &'static str> {
        let record = Share::read(&mut &self.0[..]).ok_or(UNREADABLE)?.definition;
        let catalogue = &state.indexes.catalogue;
        let own = catalogue.find(&IndexName::new(query.database, &query.args[1]));
        match own.filter(|(name, _)| catalogue.record(name) == record) {
            Some((_, definition)) => Ok(Arc::clone(definition)),
            None => decode_definition(record).map(Arc::new).ok_or(UNREADABLE),
        }
    }

    /// Frees the shares as early as it can, unless the query `may_repeat`.
    pub(super) fn run(
        &mut self,
        (query, definition): (&Query, &Definition),
        may_repeat: bool,
        limits: &Limits,
        budget: &mut Budget,
    ) -> Outcome {
        let (shares, mut reply) = (self.shares()?, Vec::new());
        if shares.iter().all(|it| it.describes_shard) {
            let figures = shares.iter().map(decode).collect::<Result<_, _>>()?;
            write_info(
                definition,
                figures,
                &mut Encoder::new(&mut reply, query.protocol),
            );
            return Ok((reply, None));
        }
        limits.with_request((query, definition), budget, |request, budget| {
            let mut parts = Vec::new();
            for share in self.shares()? {
                budget.charge_bytes(share.body.len())?;
                let part: Part = decode(&share)?;
                // Short rows take several times their encoding.
                budget.charge_bytes(part.bytes().saturating_sub(share.body.len()))?;
                parts.push(part);
            }
            if !may_repeat {
                self.0 = Vec::new();
            }
            let cursor =
                request.finish(parts, budget, &mut Encoder::new(&mut reply, query.protocol))?;
            Ok((reply, cursor))
        })
    }

    fn shares(&self) -> Result<Vec<Share<'_>>, Error> {
        let (mut rest, mut shares) = (&self.0[..], Vec::new());
        while !rest.is_empty() {
            shares.push(Share::read(&mut rest).ok_or(Error::invalid(UNREADABLE))?);
        }
        Ok(shares)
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
