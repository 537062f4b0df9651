//! Finds the changes of lent keys that are lost with their borrower, so that its replacement needs consent.
//!
//! The replacement tells each home the last piece that it has. A later loan is unknown to it, so a change under that
//! loan is gone. Each home tells all shards the slots of such loans, and the [verdict](crate::verdict) waits for that.

use std::collections::BTreeMap;

use crate::loans::{Directive, Note, Receipt, Stored};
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
    /// The number of the last piece that each life of a closed shard has taken from this one.
    taken: BTreeMap<(ShardId, u64), u64>,
    /// The slots in which each home has lost changes, with the hash of the roster for which it has said so.
    slots: BTreeMap<ShardId, (u64, SlotSet)>,
    resend: Resend<u64>,
}

impl Losses {
    /// Takes a note that concerns losses. Returns any other.
    pub(super) fn hear(&mut self, sender: Sender, note: Note) -> Option<Note> {
        match note {
            Note::Remembered(it) => _ = self.taken.insert((sender.number, sender.life), it.number),
            Note::Lost(hash, slots) => _ = self.slots.insert(sender.number, (hash, slots)),
            note => return Some(note),
        }
        None
    }

    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        peers: &Peers,
        stored: &dyn Stored,
    ) {
        let (state, hash) = (turn.state, turn.state.roster_hash());
        if state.roster().is_settled()
            || turn.local.figures.level < Directive::LEVEL
            || !self.resend.take_due(hash, REPEAT_US, turn.now_us)
        {
            return;
        }
        let (own, lost) = (state.number(), self.find(state, stored));
        for (peer, _) in state.roster().shards().filter(|it| Some(it.0) != own) {
            let note = match (state.standing(), &lost) {
                (Standing::Closed, _) => {
                    Note::Remembered(stored.pair(peer).map_or(Receipt::default(), |it| it.taken))
                }
                (_, Some(slots)) => Note::Lost(hash, slots.clone()),
                (_, None) => return,
            };
            peers.send(turn, peer, Body::Loan(note));
        }
        self.slots.extend(own.zip(lost.map(|slots| (hash, slots))));
    }

    /// Returns the slots that an open home has named for the present roster, or `None` if it has not yet.
    pub(super) fn of(&self, state: &State, home: ShardId) -> Option<&SlotSet> {
        let (hash, slots) = self.slots.get(&home)?;
        (*hash == state.roster_hash()).then_some(slots)
    }

    /// Returns this home's lost slots, or `None` until each replacement that matters has spoken.
    fn find(&self, state: &State, stored: &dyn Stored) -> Option<SlotSet> {
        let mut lost = SlotSet::default();
        for (peer, shard) in state.roster().shards() {
            if shard.status == Status::Pending && !stored.slots_at_risk(peer, 0).is_empty() {
                let slots = stored.slots_at_risk(peer, *self.taken.get(&(peer, shard.life))?);
                lost.extend(slots.ranges().iter().copied());
            }
        }
        Some(lost)
    }
}
