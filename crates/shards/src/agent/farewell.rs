//! Keeps a removed shard informed, although the others send it no more reports.
//!
//! A shard learns of its removal from the answer to its next report. That fails if all nodes that it knows have
//! left. So the first shard's leader sends it *farewells* at doubling intervals, and the shard asks their sender
//! for news. The first shard's log records when they end, so that no later leader dials the old addresses.
//!
//! The removed shard goes on asking while it runs, because its redirects and notices need living addresses.

use std::collections::BTreeMap;

use crate::message::{Body, Removal, Search, Sender};
use crate::roster::{Shard, ShardId, Status};
use crate::state::{Catalog, Step};

use super::Turn;
use super::host::Host;
use super::resend::Resend;
use super::search::{self, SEARCH_US};

/// The wait before the first farewell. Meanwhile, the shards that stay learn of the removal.
const FIRST_US: u64 = 1_000_000;

/// The time after which a shard that has never answered counts as stopped.
const PATIENCE_US: u64 = 600_000_000;

/// The side of the first shard's leader.
#[derive(Debug, Default)]
pub(super) struct Farewells {
    /// The time at which this leader first saw each removal, and that of its next farewell.
    times: BTreeMap<ShardId, (u64, u64)>,
}

impl Farewells {
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>) {
        let (state, now_us) = (turn.state, turn.now_us);
        if !may_dismiss(turn) {
            return;
        }
        let removed = state.roster().removed();
        for (shard, listed) in removed.filter(|(it, _)| !state.has_dismissed(*it)) {
            let first = (now_us, now_us + FIRST_US);
            let (since_us, next_us) = self.times.entry(shard).or_insert(first);
            if now_us >= *since_us + PATIENCE_US {
                turn.propose(&Step::Dismiss(shard));
            } else if now_us >= *next_us {
                *next_us = now_us + (now_us - *since_us);
                send(turn, listed);
            }
        }
    }
}

/// Invites a removed shard to ask this node for news.
pub(super) fn send(turn: &mut Turn<'_, impl Host>, removed: &Shard) {
    let body = Body::Removal(Removal::Farewell);
    (turn.outbox).send_sealed(turn.host, addresses(removed), body, removed.identity);
}

/// Ends the farewells to a removed shard if its search shows that it has this roster.
pub(super) fn confirm(turn: &mut Turn<'_, impl Host>, sender: Sender, search: &Search) {
    let (state, shard) = (turn.state, sender.number);
    if may_dismiss(turn)
        && state.roster().status(shard) == Some(Status::Removed)
        && search.roster_hash == state.roster_hash()
        && !state.has_dismissed(shard)
    {
        turn.propose(&Step::Dismiss(shard));
    }
}

fn may_dismiss(turn: &Turn<'_, impl Host>) -> bool {
    turn.state.is_first() && turn.local.leads_in.is_some()
}

/// The side of the removed shard's leader.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    /// Its subject is the hash of the roster.
    resend: Resend<u64>,
    count: usize,
}

impl Inquiries {
    /// Asks the first shard, the node of the setting `shard-of`, and the other shards in turn.
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>, shard_of: Option<&str>) {
        let (state, now_us) = (turn.state, turn.now_us);
        if !is_following(turn) || !self.resend.take_due(state.roster_hash(), SEARCH_US, now_us) {
            return;
        }
        self.count += 1;
        let shards = Vec::from_iter(state.roster().shards().map(|(_, it)| it));
        let Some((first, others)) = shards.split_first() else {
            return;
        };
        let other = others.get(self.count % others.len().max(1));
        let asked = [first].into_iter().chain(other);
        let asked = asked.flat_map(|it| addresses(it)).chain(shard_of);
        turn.send(asked, search::for_all(state));
    }
}

/// Writes the news of a catalog to the log of a removed shard.
pub(super) fn follow(turn: &mut Turn<'_, impl Host>, catalog: Catalog) {
    match turn.state.gains_from(&catalog) {
        true => turn.propose(&Step::Merge(catalog)),
        false => search::learn(turn, &catalog),
    }
}

/// Returns true if this node leads a removed shard.
pub(super) fn is_following(turn: &Turn<'_, impl Host>) -> bool {
    turn.state.is_removed() && turn.local.leads_in.is_some()
}

fn addresses(shard: &Shard) -> impl Iterator<Item = &str> {
    let members = shard.contact.members.iter();
    members.map(|it| it.peer_address.as_str())
}
