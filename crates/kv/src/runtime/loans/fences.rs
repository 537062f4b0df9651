//! Keeps a relayed pipeline in order when one of its commands must run elsewhere.
//!
//! A relay gives the records of one connection the same *chain*: the connection's number in the high half, and a
//! count of its restarts in the low half. A refusal *fences* that chain, so that its later records are refused too.
//! The relay sends them all again, in order and in a new chain.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::listed::set_listed;
use super::{decode, encode};
use crate::runtime::State;
use crate::system::{System, tables};

/// The age at which a fence may be dropped. Its relay has long had the refusal, or has given its requests up.
const KEPT_MS: u64 = 60_000;

/// The number of other fences whose age each new one checks. So old ones go faster than new ones come.
const CHECKED_COUNT: usize = 2;

/// A relay's gateway id, and the number of one of its connections.
type Connection = (u64, u32);

#[derive(Debug, Default)]
pub(super) struct Fences {
    /// The last fenced chain of each connection, and the log time of that.
    chains: BTreeMap<Connection, (u64, u64)>,
    /// The chain of the current record, or 0.
    current: u64,
}

impl Fences {
    pub(super) fn of(system: System<'_>) -> Fences {
        let records = tables::FENCES.entries(system);
        let chains = records.filter_map(|(name, it)| borsh::from_slice(name).ok().zip(decode(it)));
        Fences {
            chains: chains.collect(),
            current: 0,
        }
    }
}

/// Notes the chain of the next record. Returns true if it is fenced.
#[inline]
pub(crate) fn begin_chain(state: &mut State, chain: u64, listed: &[u8]) -> bool {
    state.loans.fences.current = chain;
    state.loans.attempts.begin_record();
    if chain == 0 {
        return false;
    }
    set_listed(state, listed);
    let fenced = state.loans.fences.chains.get(&connection(state));
    fenced.is_some_and(|(it, _)| *it == chain)
}

/// Returns true while a record with a chain is applied.
pub(super) fn is_in_chain(state: &State) -> bool {
    state.waits.relayed.is_some() && state.loans.fences.current != 0
}

/// Fences the chain of the current record, if it has one. No journal undoes this.
pub(crate) fn fence(state: &mut State) {
    let (connection, fence) = (
        connection(state),
        (state.loans.fences.current, state.time_ms()),
    );
    if fence.0 == 0 {
        return;
    }
    let chains = &mut state.loans.fences.chains;
    chains.insert(connection, fence);
    let later = chains.range((Excluded(connection), Unbounded));
    let others = later.chain(chains.range(..connection)).take(CHECKED_COUNT);
    let old = others.filter(|(_, (_, time_ms))| time_ms + KEPT_MS <= fence.1);
    for other in Vec::from_iter(old.map(|(other, _)| *other)) {
        state.loans.fences.chains.remove(&other);
        state.set_record(&tables::FENCES, &encode(&other), None);
    }
    state.set_record(&tables::FENCES, &encode(&connection), Some(&encode(&fence)));
}

#[inline]
fn connection(state: &State) -> Connection {
    (
        state.waits.gateway,
        (state.loans.fences.current >> 32) as u32,
    )
}
