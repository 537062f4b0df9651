//! Passes a *notice* to the owner of its slot, exactly once.
//!
//! A popped element can return after its slot has departed. The shard keeps it, and posts it to the owner
//! under a number. The receiver's log takes it or refuses it for good. After a refusal, the sender
//! posts it again under the next number. So only the sender ever holds a notice.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;

use super::{Effect, Partner, Posting, Record, Route, Standing, State};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Notice {
    slot: u16,
    bytes: Vec<u8>,
}

/// The receiver of the oldest notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Posted {
    to: ShardId,
    life: u64,
}

impl State {
    /// Keeps bytes for the owner of a slot, where they become an [`Effect::Notice`].
    pub fn keep_for_owner(&mut self, slot: u16, bytes: Vec<u8>) {
        self.own.notices.push_back(Notice { slot, bytes });
        self.touch(Record::Own);
    }

    pub fn notice_count(&self) -> usize {
        self.own.notices.len()
    }

    /// Returns the bytes that wait for their owners, oldest first.
    pub fn notices(&self) -> impl Iterator<Item = &[u8]> {
        self.own.notices.iter().map(|notice| &notice.bytes[..])
    }

    pub(crate) fn last_notice(&self) -> u64 {
        self.own.last_notice
    }

    pub(crate) fn posted_to(&self) -> Option<ShardId> {
        self.own.posted.map(|posted| posted.to)
    }

    pub(crate) fn posting(&self) -> Option<Posting> {
        let notice = self.own.posted.and(self.own.notices.front())?;
        Some(Posting {
            from: self.own.number?,
            life: self.own.life,
            number: self.own.last_notice,
            slot: notice.slot,
            bytes: notice.bytes.clone(),
        })
    }

    /// Returns true if [`Step::Deliver`](super::Step::Deliver) has an effect.
    pub(crate) fn answers(&self, posting: &Posting) -> bool {
        self.own.standing == Standing::Open
            && self.roster.is_current(posting.from, posting.life)
            && self.partner(posting.from, posting.life).notice < posting.number
            && !matches!(self.route(posting.slot), Route::Arriving(_))
    }

    pub(super) fn post(&mut self, number: u64) -> Option<Effect> {
        if self.own.posted.is_some() || number != self.own.last_notice + 1 {
            return None;
        }
        let effect = match self.route(self.own.notices.front()?.slot) {
            Route::Here => Effect::Notice(self.own.notices.pop_front()?.bytes),
            Route::Elsewhere(to) => {
                let life = self.roster.get(to)?.life;
                self.own.posted = Some(Posted { to, life });
                Effect::None
            }
            Route::Arriving(_) | Route::Nowhere => return None,
        };
        self.own.last_notice = number;
        Some(effect)
    }

    pub(super) fn deliver(&mut self, posting: Posting) -> Option<Effect> {
        if !self.answers(&posting) {
            return None;
        }
        let is_taken = self.route(posting.slot) == Route::Here;
        let partner = Partner {
            notice: posting.number,
            is_taken,
            ..self.partner(posting.from, posting.life)
        };
        self.own.partners.insert(posting.from, partner);
        Some(match is_taken {
            true => Effect::Notice(posting.bytes),
            false => Effect::None,
        })
    }

    pub(super) fn settle(&mut self, number: u64, is_taken: bool) -> Option<Effect> {
        let is_last = number == self.own.last_notice;
        self.own.posted.take_if(|_| is_last)?;
        if is_taken {
            self.own.notices.pop_front();
        }
        Some(Effect::None)
    }

    /// Takes the posted notice back from a receiver that was replaced.
    pub(super) fn recall_notice(&mut self) {
        let roster = &self.roster;
        self.own
            .posted
            .take_if(|it| !roster.is_current(it.to, it.life));
    }
}
