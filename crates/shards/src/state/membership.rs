//! The steps by which shards join, leave, replace each other and learn of each other.
//!
//! Each function returns `None` if its step has no effect.

use crate::map::Claim;
use crate::roster::{Contact, Grant, Shard, ShardId, Status};
use crate::slots::{SlotRange, SlotSet};

use super::{Catalog, Effect, Facts, News, Record, Standing, State, Transfer};

impl State {
    /// Returns true if [`Step::Merge`](super::Step::Merge) would change the roster.
    pub(crate) fn gains_from(&self, catalog: &Catalog) -> bool {
        if self.own.cluster == 0 {
            return self.is_invited_by(catalog);
        }
        let mut merged = self.roster.clone();
        merged.merge(&catalog.roster);
        catalog.cluster == self.own.cluster && merged.hash() != self.roster_hash
    }

    fn is_invited_by(&self, catalog: &Catalog) -> bool {
        let number = catalog.roster.number_of(self.own.identity);
        let is_same = self.own.number == number && self.own.origin == catalog.origin;
        catalog.cluster != 0 && number.is_some() && (self.own.number.is_none() || is_same)
    }

    pub(super) fn found(&mut self, identity: u64, contact: Contact) -> Option<Effect> {
        if self.is_sharded() || identity == 0 {
            return None;
        }
        let own = &mut self.own;
        (own.origin, own.cluster, own.identity) = (identity, identity, identity);
        (own.standing, own.number, own.life) = (Standing::Open, Some(ShardId::FIRST), 1);
        (own.slots, own.home, own.epoch) = (SlotRange::ALL.into(), Some(0), 1);
        own.contact = contact.clone();
        let first = Shard::new(1, identity, Status::Active, contact);
        self.roster.insert(ShardId::FIRST, first);
        self.touch(Record::Roster);
        self.claim_own_slots();
        Some(Effect::Found)
    }

    pub(super) fn identify(
        &mut self,
        identity: u64,
        contact: Contact,
        facts: &Facts,
    ) -> Option<Effect> {
        let lacks_identity = match self.own.standing {
            Standing::Unsharded => !facts.has_keys,
            Standing::Closed => self.own.identity == 0,
            Standing::Open | Standing::Retired => false,
        };
        lacks_identity.then(|| {
            (self.own.standing, self.own.identity) = (Standing::Closed, identity);
            self.own.contact = contact;
            Effect::None
        })
    }

    pub(super) fn set_contact(&mut self, contact: Contact) -> Option<Effect> {
        if contact.version <= self.own.contact.version {
            return None;
        }
        self.own.contact = contact;
        self.list_own_contact();
        Some(Effect::None)
    }

    pub(super) fn enrol(
        &mut self,
        identity: u64,
        contact: Contact,
        replaces: Option<ShardId>,
        accepts_loss: bool,
    ) -> Option<Effect> {
        if identity == 0 || !self.may_enrol(replaces) {
            return None;
        }
        if self.own.cluster == 0 {
            self.begin_restored_cluster();
        }
        let known = self.roster.number_of(identity);
        let number = known.or(replaces).unwrap_or(self.roster.next_number());
        if known.is_none() {
            let shard = match self.roster.get(number) {
                Some(lost) => Shard::new(lost.life + 1, identity, Status::Pending, contact),
                None => Shard::new(1, identity, Status::Active, contact),
            };
            self.roster.insert(number, shard);
        }
        self.roster.get_mut(number)?.accepts_loss |= accepts_loss;
        Some(self.follow_roster())
    }

    /// Returns true if the first shard may have removed this shard already. The news can take a second, or
    /// never come. Until then, the other shards go on without it, and its roster grows old.
    pub fn is_drained(&self) -> bool {
        let status = self.own.number.and_then(|own| self.roster.status(own));
        status >= Some(Status::Drained)
    }

    /// Returns true if this shard has retired because it was removed, not replaced.
    pub(crate) fn is_removed(&self) -> bool {
        let listed = self.own.number.and_then(|own| self.roster.get(own));
        listed.is_some_and(|it| it.identity == self.own.identity && it.status == Status::Removed)
    }

    /// Only the first shard adds shards. Any open shard can replace the first, unless it is drained.
    pub(crate) fn may_enrol(&self, replaces: Option<ShardId>) -> bool {
        let is_open = self.own.standing == Standing::Open;
        let Some(lost) = replaces else {
            return is_open && self.is_first();
        };
        let exists = self.roster.shards().any(|(number, _)| number == lost);
        match self.is_first() {
            true => exists && !(is_open && lost == ShardId::FIRST),
            false => is_open && lost == ShardId::FIRST && !self.is_drained(),
        }
    }

    /// Makes a restored first shard the start of a new cluster. It forgets the other shards' addresses,
    /// because the cluster of the backup may still run there.
    fn begin_restored_cluster(&mut self) {
        self.own.cluster = self.own.identity;
        self.own.life += 1;
        let lives = self.roster.shards().map(|(number, it)| (number, it.life));
        for (number, life) in lives.collect::<Vec<_>>() {
            let identity = self.own.identity * u64::from(number == ShardId::FIRST);
            let shard = Shard::new(life + 1, identity, Status::Pending, Contact::default());
            self.roster.insert(number, shard);
        }
        self.list_own_contact();
    }

    pub(super) fn advance(
        &mut self,
        number: ShardId,
        (life, stay_count): (u64, u32),
        status: Status,
    ) -> Option<Effect> {
        let may_leave = self.is_first() && number != ShardId::FIRST;
        let shard = self.roster.get_mut(number)?;
        let is_next = matches!(
            (shard.status, status),
            (Status::Active, Status::Leaving)
                | (Status::Leaving, Status::Active | Status::Drained)
                | (Status::Drained, Status::Removed)
        );
        if !may_leave || (shard.life, shard.stay_count) != (life, stay_count) || !is_next {
            return None;
        }
        shard.stay_count = stay_count.checked_add(u32::from(status == Status::Active))?;
        shard.status = status;
        Some(self.follow_roster())
    }

    pub(super) fn grant(
        &mut self,
        roster_hash: u64,
        epoch: u64,
        grants: Vec<(ShardId, SlotSet)>,
    ) -> Option<Effect> {
        if roster_hash != self.roster_hash || self.roster.is_settled() {
            return None;
        }
        for (owner, slots) in grants {
            self.map.claim(&slots, Claim { epoch, owner });
            if let Some(shard) = self.roster.get_mut(owner) {
                shard.status = shard.status.max(Status::Active);
                shard.grant = Grant { epoch, slots };
            }
        }
        self.touch(Record::Map);
        Some(self.follow_roster())
    }

    pub(super) fn merge(&mut self, catalog: Catalog) -> Option<Effect> {
        if !self.gains_from(&catalog) {
            return None;
        }
        if self.own.cluster == 0 {
            // The shard's own roster and map may be those of another restored cluster.
            let number = catalog.roster.number_of(self.own.identity)?;
            (self.own.number, self.own.life) = (Some(number), catalog.roster.get(number)?.life);
            (self.own.origin, self.own.cluster) = (catalog.origin, catalog.cluster);
            (self.roster, self.map) = (catalog.roster, catalog.map);
            self.list_own_contact();
        } else {
            self.roster.merge(&catalog.roster);
            self.map.merge(&catalog.map);
        }
        self.touch(Record::Map);
        Some(self.follow_roster())
    }

    /// Merges a catalog into the state of a removed shard.
    pub(super) fn follow(&mut self, catalog: &Catalog) -> Option<Effect> {
        self.gains_from(catalog).then(|| {
            self.roster.merge(&catalog.roster);
            self.map.merge(&catalog.map);
            self.touch(Record::Roster);
            self.touch(Record::Map);
            self.recall_notice();
            Effect::None
        })
    }

    pub(super) fn dismiss(&mut self, number: ShardId) -> Option<Effect> {
        let shard = self.roster.get(number)?;
        if shard.status != Status::Removed || self.has_dismissed(number) {
            return None;
        }
        let mut partner = self.partner(number, shard.life);
        partner.ended_move = u64::MAX;
        self.own.partners.insert(number, partner);
        Some(Effect::None)
    }

    /// Returns true if a removed shard needs no more farewells.
    pub(crate) fn has_dismissed(&self, number: ShardId) -> bool {
        let partner = self.own.partners.get(&number);
        partner.is_some_and(|it| it.ended_move == u64::MAX)
    }

    pub(super) fn learn(&mut self, news: Vec<News>) -> Option<Effect> {
        let mut effect = None;
        for news in news {
            if !self.roster.is_current(news.shard, news.life) {
                continue;
            }
            let (epoch, owner) = (news.epoch, news.shard);
            if !self.map.knows(&news.slots, Claim { epoch, owner }) {
                self.map.claim(&news.slots, Claim { epoch, owner });
                self.touch(Record::Map);
                effect = Some(Effect::None);
            }
            if let Some((shard, contact)) = self.roster.get_mut(owner).zip(news.contact)
                && contact.version > shard.contact.version
            {
                shard.contact = contact;
                self.touch(Record::Roster);
                effect = Some(Effect::None);
            }
        }
        effect
    }

    /// Draws this shard's conclusions from a changed roster.
    fn follow_roster(&mut self) -> Effect {
        self.touch(Record::Roster);
        let listed = self.own.number.and_then(|number| self.roster.get(number));
        let listed = listed.filter(|it| it.identity == self.own.identity);
        let Some(listed) = listed.filter(|it| it.status != Status::Removed) else {
            (self.own.standing, self.own.transfer) = (Standing::Retired, None);
            return Effect::Retire;
        };
        let (is_pending, grant) = (listed.status == Status::Pending, listed.grant.clone());
        self.own.epoch = self.own.epoch.max(grant.epoch);
        self.recall_notice();
        if self.own.standing == Standing::Closed {
            return match is_pending {
                true => Effect::None,
                false => self.take_grant(grant.slots),
            };
        }
        let is_settled = self.roster.is_settled();
        let must_end = match &self.own.transfer {
            Some(Transfer::Outgoing(it)) if it.departed_ms.is_some() => {
                let is_resolved = is_settled && !self.roster.is_current(it.to, it.life);
                return match is_resolved {
                    true => self.take_grant(grant.slots),
                    false => Effect::None,
                };
            }
            Some(Transfer::Outgoing(it)) => !is_settled || !self.roster.is_current(it.to, it.life),
            Some(Transfer::Incoming(it)) => {
                !self.roster.is_current(it.attempt.from, it.attempt.life)
            }
            None => false,
        };
        match self.own.transfer.take_if(|_| must_end) {
            Some(_) => Effect::Discard,
            None => Effect::None,
        }
    }

    /// Serves exactly the granted slots. They may include a range that had departed.
    fn take_grant(&mut self, slots: SlotSet) -> Effect {
        let departed = self.own.transfer.take().and_then(|it| it.departed());
        let reclaimed = SlotSet::from_iter(departed).within(&slots);
        let lost = self.own.slots.without(&slots);
        let home = self.own.home.filter(|home| slots.contains(*home));
        self.own.home = home.or(slots.slots().next());
        (self.own.standing, self.own.slots) = (Standing::Open, slots);
        Effect::Grant { lost, reclaimed }
    }

    pub(super) fn claim_own_slots(&mut self) {
        if let Some(owner) = self.own.number {
            let epoch = self.own.epoch;
            self.map.claim(&self.own.slots, Claim { epoch, owner });
            self.touch(Record::Map);
        }
    }

    fn list_own_contact(&mut self) {
        let number = self.roster.number_of(self.own.identity);
        if let Some(shard) = number.and_then(|number| self.roster.get_mut(number)) {
            shard.contact = self.own.contact.clone();
            self.touch(Record::Roster);
        }
    }
}
