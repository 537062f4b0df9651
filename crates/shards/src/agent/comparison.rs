//! Compares the [`Terms`] of all shards' leaders. A node may get other settings at any restart.
//!
//! A restart ends a leader's term. So each new leader offers its terms to every other leader until that one
//! answers with its own, and a cluster at rest sends nothing.

use std::collections::BTreeMap;

use crate::message::{Body, Offer, Sender};
use crate::roster::ShardId;
use crate::terms::Terms;

use super::Turn;
use super::host::Host;
use super::peers::Peers;

/// The terms of a shard's latest known leader.
#[derive(Debug)]
struct Known {
    /// The shard's life, and the Raft term of that leader.
    rank: (u64, u64),
    terms: Terms,
    /// True if the shard has answered this leader.
    has_answered: bool,
}

#[derive(Debug)]
pub(super) struct Comparison {
    own: Offer,
    /// This shard is among them.
    known: BTreeMap<ShardId, Known>,
}

impl Comparison {
    pub(super) fn new(leads_in: u64, terms: Terms) -> Comparison {
        Comparison {
            own: Offer {
                leads_in,
                terms,
                answers: None,
            },
            known: BTreeMap::new(),
        }
    }

    pub(super) fn hear(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        (sender, address): (Sender, &str),
        offer: Offer,
    ) {
        self.record(sender.number, sender.life, offer);
        if offer.answers.is_none() {
            let answers = Some(offer.leads_in);
            let answer = Body::Offer(Offer {
                answers,
                ..self.own
            });
            (turn.outbox).send_sealed(turn.host, [address], answer, sender.identity);
        }
    }

    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>, peers: &Peers) {
        let state = turn.state;
        self.known
            .retain(|number, it| state.roster().is_current(*number, it.rank.0));
        for (number, _) in state.roster().shards() {
            let heard = peers.get(state, number);
            let can_answer = heard.is_some_and(|it| it.is_recent(turn.now_us));
            if Some(number) == state.number() {
                self.record(number, state.life(), self.own);
            } else if can_answer && self.known.get(&number).is_none_or(|it| !it.has_answered) {
                peers.send(turn, number, Body::Offer(self.own));
            }
        }
    }

    /// Returns the shards that promise less than another, each with the name of such a setting.
    pub(super) fn weak_shards(&self) -> impl Iterator<Item = (ShardId, &'static str)> {
        let terms = self.known.values().map(|it| it.terms);
        let strongest = terms.fold(Terms::default(), Terms::strongest);
        let known = self.known.iter();
        known.filter_map(move |(number, it)| Some((*number, it.terms.weaker_setting(&strongest)?)))
    }

    fn record(&mut self, shard: ShardId, life: u64, offer: Offer) {
        let (rank, old) = ((life, offer.leads_in), self.known.get(&shard));
        if old.is_none_or(|it| it.rank <= rank) {
            let known = Known {
                rank,
                terms: offer.terms,
                has_answered: offer.answers == Some(self.own.leads_in)
                    || old.is_some_and(|it| it.rank == rank && it.has_answered),
            };
            self.known.insert(shard, known);
        }
    }
}
