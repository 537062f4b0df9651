//! Finds the lent keys whose changes may be lost with their borrower, so that its replacement needs consent.
//!
//! No home knows whether a replacement has the last change of a key. So each one tells all shards the slots of its loans
//! that allow changes, and the [verdict](crate::verdict) waits for that.

use std::collections::BTreeMap;

use crate::loans::{Note, Stored};
use crate::message::Body;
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
    resend: Resend<u64>,
}

impl Losses {
    pub(super) fn hear(&mut self, home: ShardId, roster_hash: u64, slots: SlotSet) {
        self.slots.insert(home, (roster_hash, slots));
    }

    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: &Peers,
        stored: &dyn Stored,
    ) {
        let (state, hash) = (turn.state, turn.state.roster_hash());
        if state.roster().is_settled()
            || state.standing() != Standing::Open
            || turn.local.figures.level < levels::DIRECTIVES
            || !self.resend.take_due(hash, REPEAT_US, turn.now_us)
        {
            return;
        }
        let mut lost = SlotSet::default();
        for (borrower, _) in state
            .roster()
            .shards()
            .filter(|it| it.1.status == Status::Pending)
        {
            lost.extend(stored.slots_at_risk(borrower).ranges().iter().copied());
        }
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
}
