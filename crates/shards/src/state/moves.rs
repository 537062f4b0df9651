//! The steps of a move, at its source and at its target. The [crate] documentation has their order.
//!
//! Each function returns `None` if its step has no effect.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::map::Claim;
use crate::roster::{ShardId, Status};
use crate::slots::{SlotRange, SlotSet};

use super::{Attempt, Content, Effect, Facts, Partner, Piece, Record, Standing, State};

/// A shard's part in a move. It takes part in one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Transfer {
    Outgoing(Outgoing),
    Incoming(Incoming),
}

impl Transfer {
    /// Returns the range that has departed, whose keys the source still holds.
    pub fn departed(&self) -> Option<SlotRange> {
        match self {
            Transfer::Outgoing(it) => it.departed_ms.map(|_| it.range),
            Transfer::Incoming(_) => None,
        }
    }

    pub(crate) fn partner(&self) -> ShardId {
        match self {
            Transfer::Outgoing(it) => it.to,
            Transfer::Incoming(it) => it.attempt.from,
        }
    }
}

/// A move at its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outgoing {
    pub id: u64,
    pub to: ShardId,
    /// The life of the target.
    pub(crate) life: u64,
    pub range: SlotRange,
    /// The log time of the commit point.
    pub departed_ms: Option<u64>,
}

/// A move at its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Incoming {
    pub attempt: Attempt,
    pub range: SlotRange,
    pub(crate) next_piece: u64,
    /// True if the range may have departed.
    pub is_due: bool,
    /// True if the digests have differed. Only a new attempt continues the move.
    pub is_spoiled: bool,
}

impl State {
    pub fn outgoing(&self) -> Option<&Outgoing> {
        match &self.own.transfer {
            Some(Transfer::Outgoing(outgoing)) => Some(outgoing),
            _ => None,
        }
    }

    pub fn incoming(&self) -> Option<&Incoming> {
        match &self.own.transfer {
            Some(Transfer::Incoming(incoming)) => Some(incoming),
            _ => None,
        }
    }

    pub(crate) fn last_move(&self) -> u64 {
        self.own.last_move
    }

    /// Returns true if this shard may become the source or the target of a move to `target`.
    pub(crate) fn may_move_to(&self, target: ShardId) -> bool {
        self.own.standing == Standing::Open
            && self.own.transfer.is_none()
            && self.roster.is_settled()
            && self.roster.status(target) == Some(Status::Active)
    }

    /// Returns true if a [`Content::Start`] of this attempt has an effect.
    pub(crate) fn accepts(&self, attempt: Attempt, range: SlotRange) -> bool {
        if let Some(known) = self.incoming() {
            let rank = known.attempt.rank;
            return known.attempt == Attempt { rank, ..attempt } && rank < attempt.rank;
        }
        self.own.number.is_some_and(|own| self.may_move_to(own))
            && self.roster.is_current(attempt.from, attempt.life)
            && self.partner(attempt.from, attempt.life).ended_move < attempt.id
            && SlotSet::from(range).within(&self.own.slots).is_empty()
    }

    pub(super) fn begin(&mut self, id: u64, to: ShardId, range: SlotRange) -> Option<Effect> {
        let is_next = id == self.own.last_move + 1 && Some(to) != self.own.number;
        if !is_next || !self.may_move_to(to) || !self.own.slots.covers(range) {
            return None;
        }
        self.own.transfer = Some(Transfer::Outgoing(Outgoing {
            id,
            to,
            life: self.roster.get(to)?.life,
            range,
            departed_ms: None,
        }));
        self.own.last_move = id;
        Some(Effect::None)
    }

    pub(super) fn depart(&mut self, id: u64, facts: &Facts) -> Option<Effect> {
        let mut outgoing = self.undecided(id)?;
        outgoing.departed_ms = Some(facts.time_ms);
        self.own.transfer = Some(Transfer::Outgoing(outgoing));
        self.own.slots.remove(outgoing.range);
        self.own.home.take_if(|it| outgoing.range.contains(*it));
        // The target will have at least this epoch.
        let (epoch, owner) = (self.own.epoch + 1, outgoing.to);
        self.map
            .claim(&outgoing.range.into(), Claim { epoch, owner });
        self.touch(Record::Map);
        Some(Effect::Depart(outgoing.range))
    }

    pub(super) fn abort(&mut self, id: u64) -> Option<Effect> {
        self.undecided(id)?;
        self.own.transfer = None;
        Some(Effect::None)
    }

    pub(super) fn finish(&mut self, id: u64, opened_ms: u64, facts: &Facts) -> Option<Effect> {
        self.outgoing()
            .filter(|it| it.id == id && it.departed_ms.is_some() && facts.time_ms >= opened_ms)?;
        self.own.transfer = None;
        Some(Effect::Discard)
    }

    fn undecided(&self, id: u64) -> Option<Outgoing> {
        let outgoing = self.outgoing().copied();
        outgoing.filter(|it| it.id == id && it.departed_ms.is_none())
    }

    pub(super) fn take_piece(&mut self, piece: Piece, facts: &Facts) -> Option<Effect> {
        let is_next = |it: &Incoming| {
            it.attempt == piece.attempt && it.next_piece == piece.number && !it.is_spoiled
        };
        let next = self.incoming().copied().filter(is_next);
        let (mut incoming, effect) = match piece.content {
            Content::Start(range) => (self.start(piece.attempt, range)?, Effect::Discard),
            Content::Keys(bytes) => (next?, Effect::Patch(bytes)),
            Content::Due => {
                let is_due = true;
                (Incoming { is_due, ..next? }, Effect::None)
            }
            Content::Open { departed_ms, .. } if facts.time_ms < departed_ms => return None,
            Content::Open { digest, epoch, .. } if digest == facts.transit => {
                return Some(self.open(next?, epoch, facts));
            }
            Content::Open { .. } => {
                let (incoming, is_spoiled) = (next?, true);
                tracing::error!(
                    "the copy of slots {} differs from its source, which sends it again",
                    incoming.range
                );
                (
                    Incoming {
                        is_spoiled,
                        ..incoming
                    },
                    Effect::Discard,
                )
            }
        };
        incoming.next_piece += 1;
        self.own.transfer = Some(Transfer::Incoming(incoming));
        Some(effect)
    }

    fn start(&self, attempt: Attempt, range: SlotRange) -> Option<Incoming> {
        self.accepts(attempt, range).then(|| Incoming {
            attempt,
            range,
            next_piece: 0,
            // The departure that an earlier attempt has caused may still reach the source's log.
            is_due: self.incoming().is_some_and(|it| it.is_due),
            is_spoiled: false,
        })
    }

    fn open(&mut self, incoming: Incoming, source_epoch: u64, facts: &Facts) -> Effect {
        self.end_incoming(incoming.attempt, facts);
        self.own.epoch = self.own.epoch.max(source_epoch).saturating_add(1);
        self.own.slots.insert(incoming.range);
        self.own.home.get_or_insert(incoming.range.first());
        self.claim_own_slots();
        Effect::Open(incoming.range)
    }

    pub(super) fn drop_incoming(
        &mut self,
        from: ShardId,
        id: u64,
        facts: &Facts,
    ) -> Option<Effect> {
        let attempt = self.incoming()?.attempt;
        ((attempt.from, attempt.id) == (from, id)).then(|| {
            self.end_incoming(attempt, facts);
            Effect::Discard
        })
    }

    fn end_incoming(&mut self, attempt: Attempt, facts: &Facts) {
        let partner = Partner {
            ended_move: attempt.id,
            ended_ms: facts.time_ms,
            ..self.partner(attempt.from, attempt.life)
        };
        self.own.partners.insert(attempt.from, partner);
        self.own.transfer = None;
    }
}
