//! Finds the lent keys whose changes may be lost with their borrower, so that its replacement needs consent.
//!
//! A replacement tells each home whether it was recovered from a whole log. If not, or if that log lacks a part of their
//! exchange, the home tells all shards the slots of its loans that allow changes. The [verdict](crate::verdict) waits for that.

use std::collections::BTreeMap;

use crate::loans::{Note, Reach, Stored};
use crate::message::{Body, Sender};
use crate::roster::{ShardId, Status};
use crate::slots::SlotSet;
use crate::state::{Standing, State};

use super::Turn;
use super::host::Host;
use super::peers::Peers;
use super::resend::Resend;

const REPEAT_US: u64 = 100_000;

/// A leader's knowledge while a replaced shard waits for its slots.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The slots in which each home may have lost changes, with the hash of the roster for which it has said so.
    slots: BTreeMap<ShardId, (u64, SlotSet)>,
    /// The words of replacements, by their identities.
    reaches: BTreeMap<u64, Option<Reach>>,
    resend: Resend<u64>,
}

impl Losses {
    pub(super) fn hear(&mut self, home: ShardId, roster_hash: u64, slots: SlotSet) {
        self.slots.insert(home, (roster_hash, slots));
    }

    pub(super) fn hear_replacement(&mut self, sender: Sender, reach: Option<Reach>) {
        self.reaches.insert(sender.identity, reach);
    }

    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: &Peers,
        stored: &dyn Stored,
    ) {
        let (state, hash) = (turn.state, turn.state.roster_hash());
        if state.roster().is_settled()
            || !state.is_member()
            || !self.resend.take_due(hash, REPEAT_US, turn.now_us)
        {
            return;
        }
        if state.standing() == Standing::Closed {
            let others = state.roster().shards().map(|(number, _)| number);
            for home in others.filter(|it| Some(*it) != state.number()) {
                let reach = turn.host.has_whole_log().then(|| Reach::of(stored, home));
                peers.send(turn, home, Body::Loan(Note::Recovered(reach)));
            }
            return;
        }
        let Some(lost) = self.own_losses(state, stored) else {
            return;
        };
        for (shard, _) in state.roster().shards() {
            match Some(shard) == state.number() {
                true => self.hear(shard, hash, lost.clone()),
                false => peers.send(turn, shard, Body::Loan(Note::Lost(hash, lost.clone()))),
            }
        }
    }

    /// Returns the slots that an open home has named for the present roster, or `None` if it has not yet.
    pub(super) fn of(&self, state: &State, home: ShardId) -> Option<&SlotSet> {
        let (hash, slots) = self.slots.get(&home)?;
        (*hash == state.roster_hash()).then_some(slots)
    }

    /// Returns the slots in which this home may have lost changes, or `None` while it waits for a replacement.
    fn own_losses(&self, state: &State, stored: &dyn Stored) -> Option<SlotSet> {
        let mut lost = SlotSet::default();
        for (borrower, shard) in state.roster().shards() {
            if shard.status != Status::Pending {
                continue;
            }
            let at_risk = stored.slots_at_risk(borrower);
            match self.reaches.get(&shard.identity) {
                Some(Some(reach)) if !reach.is_behind(stored, borrower) => continue,
                None if !at_risk.is_empty() => return None,
                _ => {}
            }
            lost.extend(at_risk.ranges().iter().copied());
        }
        Some(lost)
    }
}
