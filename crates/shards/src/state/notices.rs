//! Passes a *notice* to the owner of its slot, exactly once. It is unrelated to `group::Notice`, a message between nodes.
//!
//! A popped element can return after its slot has departed. The shard keeps it, and posts it to the owner
//! under a number. The receiver's log takes it or refuses it for good. After a refusal, the sender
//! posts it again under the next number. So only the sender ever holds a notice.
//!
//! Feature level 6 keeps that promise through restores and removals:
//!
//! - Each life has its own range of numbers, above those of earlier lives.
//! - A posted notice waits for the next life of a lost receiver, which may remember its answer.
//! - A restored sender first collects all shards' last answers, and drops the notices that they cover. If its
//!   state is older than a refusal, it drops one too many: a lost element is better than a second delivery.
//! - A drained shard posts its *late* notices to the first shard, which adopts them. Any other receiver could
//!   leave without answering, because no removal waits for a sender that is removed.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::{ShardId, Status};

use super::{Effect, Partner, Posting, Record, Route, Standing, State};

/// The low bits of a notice's number, which count within one life.
const COUNT_BITS: u32 = 44;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Notice {
    slot: u16,
    bytes: Vec<u8>,
}

/// The progress of the oldest notice. Feature level 5 has only the first two variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) enum Delivery {
    #[default]
    Idle,
    /// The notice is posted to one life of a shard.
    PostedToLife { to: ShardId, life: u64 },
    /// The notice is posted to a shard, in whichever life.
    Posted { to: ShardId },
    /// The state was restored from this `life`, which may have delivered the oldest `count` notices since.
    /// It numbered them from `first_number` on.
    InDoubt {
        life: u64,
        first_number: u64,
        count: u64,
    },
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

    /// Returns the number of notices that a removed shard still has to deliver. Its nodes must run until it is 0.
    pub fn late_notice_count(&self) -> usize {
        if self.is_removed() {
            self.notice_count()
        } else {
            0
        }
    }

    pub(crate) fn last_notice(&self) -> u64 {
        self.own.last_notice
    }

    pub(crate) fn posted_to(&self) -> Option<ShardId> {
        match self.own.delivery {
            Delivery::PostedToLife { to, .. } | Delivery::Posted { to } => Some(to),
            Delivery::Idle | Delivery::InDoubt { .. } => None,
        }
    }

    /// Returns the life that this state was restored from, until [`Step::Resume`](super::Step::Resume).
    pub(crate) fn doubted_life(&self) -> Option<u64> {
        match self.own.delivery {
            Delivery::InDoubt { life, .. } => Some(life),
            _ => None,
        }
    }

    pub(crate) fn posting(&self) -> Option<Posting> {
        let notice = self.posted_to().and(self.own.notices.front())?;
        Some(Posting {
            from: self.own.number?,
            life: self.own.life,
            number: self.own.last_notice,
            slot: notice.slot,
            bytes: notice.bytes.clone(),
        })
    }

    /// Returns true if [`Step::Deliver`](super::Step::Deliver) has an effect at this feature level.
    pub(crate) fn answers(&self, posting: &Posting, level: u32) -> bool {
        let is_heard =
            self.roster.is_current(posting.from, posting.life) || self.is_late(posting, level);
        self.own.standing == Standing::Open
            && is_heard
            && self.partner(posting.from, posting.life).notice < posting.number
            && !matches!(self.route(posting.slot), Route::Arriving(_))
    }

    fn is_late(&self, posting: &Posting, level: u32) -> bool {
        let sender = self.roster.get(posting.from);
        level >= levels::LASTING_NOTICES
            && sender.is_some_and(|it| it.life == posting.life && it.status >= Status::Drained)
    }

    pub(super) fn post(&mut self, number: u64, level: u32) -> Option<Effect> {
        if self.own.delivery != Delivery::Idle || number != self.own.last_notice + 1 {
            return None;
        }
        let (slot, is_lasting) = (
            self.own.notices.front()?.slot,
            level >= levels::LASTING_NOTICES,
        );
        let route = match is_lasting && self.is_drained() {
            true => Route::Elsewhere(ShardId::FIRST),
            false => self.route(slot),
        };
        let effect = match route {
            Route::Here => Effect::Notice(self.own.notices.pop_front()?.bytes),
            Route::Elsewhere(to) => {
                let life = self.roster.get(to)?.life;
                self.own.delivery = match is_lasting {
                    true => Delivery::Posted { to },
                    false => Delivery::PostedToLife { to, life },
                };
                Effect::None
            }
            Route::Arriving(_) | Route::Nowhere => return None,
        };
        self.own.last_notice = match is_lasting {
            true => self.next_number(),
            false => number,
        };
        Some(effect)
    }

    fn next_number(&self) -> u64 {
        let earlier_lives = self.own.life.saturating_sub(1).min(u16::MAX.into());
        self.own.last_notice.max(earlier_lives << COUNT_BITS) + 1
    }

    pub(super) fn deliver(&mut self, posting: Posting, level: u32) -> Option<Effect> {
        if !self.answers(&posting, level) {
            return None;
        }
        let (is_here, is_late) = (
            self.route(posting.slot) == Route::Here,
            self.is_late(&posting, level),
        );
        let partner = Partner {
            notice: posting.number,
            is_taken: is_here || is_late,
            ..self.partner(posting.from, posting.life)
        };
        self.own.partners.insert(posting.from, partner);
        if is_here {
            return Some(Effect::Notice(posting.bytes));
        }
        if is_late {
            self.keep_for_owner(posting.slot, posting.bytes);
        }
        Some(Effect::None)
    }

    pub(super) fn settle(&mut self, number: u64, is_taken: bool) -> Option<Effect> {
        self.posted_to()
            .filter(|_| number == self.own.last_notice)?;
        self.own.delivery = Delivery::Idle;
        if is_taken {
            self.own.notices.pop_front();
        }
        Some(Effect::None)
    }

    /// Takes the posted notice back from a receiver that will never answer.
    pub(super) fn recall_notice(&mut self) {
        let is_gone = match self.own.delivery {
            Delivery::PostedToLife { to, life } => !self.roster.is_current(to, life),
            Delivery::Posted { to } => self.roster.status(to) == Some(Status::Removed),
            Delivery::Idle | Delivery::InDoubt { .. } => false,
        };
        if is_gone {
            self.own.delivery = Delivery::Idle;
        }
    }

    /// Stops the notices of a state that was restored.
    pub(super) fn doubt_notices(&mut self, level: u32) {
        self.own.delivery = match self.own.delivery {
            doubt @ Delivery::InDoubt { .. } => doubt,
            _ if level < levels::LASTING_NOTICES || self.own.notices.is_empty() => Delivery::Idle,
            _ => Delivery::InDoubt {
                life: self.own.life,
                first_number: match self.posted_to() {
                    Some(_) => self.own.last_notice,
                    None => self.next_number(),
                },
                count: self.own.notices.len() as u64,
            },
        };
    }

    pub(super) fn resume(&mut self, number: u64, is_taken: bool) -> Option<Effect> {
        let Delivery::InDoubt {
            first_number,
            count,
            ..
        } = self.own.delivery
        else {
            return None;
        };
        let end = number.saturating_add(is_taken.into());
        let count = count.min(self.own.notices.len() as u64);
        let delivered_count = end.saturating_sub(first_number).min(count);
        self.own.notices.drain(..delivered_count as usize);
        self.own.delivery = Delivery::Idle;
        Some(Effect::None)
    }
}
