//! The replicated state of one shard.
//!
//! `membership`, `moves` and `notices` apply the steps that `step` defines. `resumption` chooses those that follow a failover.

mod membership;
mod moves;
mod notices;
mod resumption;
mod step;

use std::collections::{BTreeMap, VecDeque};

use borsh::{BorshDeserialize, BorshSerialize};

use crate::map::SlotMap;
use crate::roster::{Contact, Roster, ShardId, Status};
use crate::slots::SlotSet;

use self::notices::{Delivery, Notice};

pub use self::moves::{Incoming, Outgoing, Transfer};
pub use self::resumption::Known;
pub use self::step::{Attempt, Catalog, News, Posting};
pub use self::step::{Content, Digest, Effect, Facts, Piece, Step};

/// The right of a group to serve keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Standing {
    /// The group is a whole cluster.
    #[default]
    Unsharded,
    /// The shard is new, recovered or restored, and serves nothing yet.
    Closed,
    Open,
    /// The shard was removed or replaced, and serves nothing for good.
    Retired,
}

impl Standing {
    pub fn name(self) -> &'static str {
        match self {
            Standing::Unsharded => "unsharded",
            Standing::Closed => "closed",
            Standing::Open => "open",
            Standing::Retired => "retired",
        }
    }
}

/// The place at which a slot is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Here,
    /// This shard is about to open the slot, so a request should wait. The other shard has it so far.
    Arriving(ShardId),
    Elsewhere(ShardId),
    /// This shard is closed, or knows no owner.
    Nowhere,
}

/// The parts in which the state is stored. A step rewrites only those that it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    Own,
    Roster,
    Map,
}

impl Record {
    pub const ALL: [Record; 3] = [Record::Own, Record::Roster, Record::Map];

    /// Returns the stored name, which never changes.
    pub fn name(self) -> &'static str {
        match self {
            Record::Own => "own",
            Record::Roster => "roster",
            Record::Map => "map",
        }
    }
}

/// The last things that this shard took from one life of another. They make repeated steps harmless.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Partner {
    pub(crate) life: u64,
    /// The last move that was opened or dropped here, and the log time of that. After a
    /// [`Step::Dismiss`], the move is `u64::MAX`.
    pub(crate) ended_move: u64,
    pub(crate) ended_ms: u64,
    /// The last notice that was answered here, and its answer.
    pub(crate) notice: u64,
    pub(crate) is_taken: bool,
}

/// The facts that only this shard's log decides.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Own {
    /// Rises with each step that has an effect.
    version: u64,
    standing: Standing,
    /// The identity of the cluster that was first sharded. Restored clusters keep it.
    origin: u64,
    /// The identity of this cluster, or 0 while the shard is not enrolled.
    cluster: u64,
    identity: u64,
    number: Option<ShardId>,
    life: u64,
    contact: Contact,
    epoch: u64,
    /// The slots whose keys are in database 0.
    slots: SlotSet,
    home: Option<u16>,
    last_move: u64,
    transfer: Option<Transfer>,
    partners: BTreeMap<ShardId, Partner>,
    notices: VecDeque<Notice>,
    last_notice: u64,
    delivery: Delivery,
}

/// The state of one shard. The default is that of an unsharded cluster, which stores nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    own: Own,
    roster: Roster,
    map: SlotMap,
    /// A cache of [`Roster::hash`], or 0 while there is no roster.
    roster_hash: u64,
    /// The records that [`State::take_changes`] has not returned yet, by their place in [`Record::ALL`].
    changed: [bool; 3],
}

impl State {
    /// Loads the state from its records. If one is malformed, the shard serves nothing.
    pub fn load(read: impl FnMut(Record) -> Option<Vec<u8>>) -> State {
        State::decode(read).unwrap_or_else(|| {
            tracing::error!(
                "the state of this shard is malformed; restore the shard from a backup"
            );
            let mut state = State::default();
            (state.own.standing, state.own.number) = (Standing::Retired, Some(ShardId::FIRST));
            state
        })
    }

    fn decode(mut read: impl FnMut(Record) -> Option<Vec<u8>>) -> Option<State> {
        fn decode<T: BorshDeserialize + Default>(bytes: Option<Vec<u8>>) -> Option<T> {
            bytes.map_or(Some(T::default()), |bytes| borsh::from_slice(&bytes).ok())
        }
        let Some(own) = read(Record::Own) else {
            return Some(State::default());
        };
        let stored = read(Record::Roster);
        let is_listed = stored.is_some();
        let roster: Roster = decode(stored)?;
        Some(State {
            own: decode(Some(own))?,
            map: decode(read(Record::Map))?,
            roster_hash: if is_listed { roster.hash() } else { 0 },
            roster,
            changed: [false; 3],
        })
    }

    /// Returns `None` if the bytes are not those of [`State::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<State> {
        let records: [Vec<u8>; 3] = borsh::from_slice(bytes).ok()?;
        State::decode(|record| Some(records[record as usize].clone()))
    }

    /// Encodes the whole state, for tools.
    pub fn to_bytes(&self) -> Vec<u8> {
        crate::encode(&Record::ALL.map(|record| self.record(record)))
    }

    /// Returns the records that have changed since the last call.
    pub fn take_changes(&mut self) -> Vec<(Record, Vec<u8>)> {
        let changed = std::mem::take(&mut self.changed);
        let records = Record::ALL.into_iter().filter(|it| changed[*it as usize]);
        records.map(|it| (it, self.record(it))).collect()
    }

    /// Applies a step by the rules of a feature level. The caller skips a step of a higher [`Step::level`].
    /// Store [`State::take_changes`] afterwards.
    pub fn apply(&mut self, level: u32, step: Step, facts: &Facts) -> Effect {
        let is_following = level >= levels::LASTING_NOTICES && self.is_removed();
        let is_open = self.own.standing == Standing::Open;
        let effect = match step {
            Step::Found { identity, contact } => self.found(identity, contact),
            Step::Identify { identity, contact } => self.identify(identity, contact, facts),
            Step::Close => {
                self.close(level);
                None
            }
            Step::Post { number } if is_following => self.post(number, level),
            Step::Settle { number, is_taken } if is_following => self.settle(number, is_taken),
            Step::Merge(catalog) if is_following => self.follow(&catalog),
            Step::Learn(news) if is_following => self.learn(news),
            _ if self.own.identity == 0 || self.own.standing == Standing::Retired => None,
            Step::Contact(contact) => self.set_contact(contact),
            Step::Enrol {
                identity,
                contact,
                replaces,
                accepts_loss,
            } => self.enrol(identity, contact, replaces, accepts_loss),
            Step::Advance {
                status: Status::Active,
                ..
            } => None,
            Step::Advance {
                shard,
                life,
                status,
            } => self.advance(shard, (life, 0), status),
            Step::Restage {
                shard,
                life,
                stay_count,
                status,
            } => self.advance(shard, (life, stay_count), status),
            Step::Grant {
                roster_hash,
                epoch,
                slots,
            } => self.grant(roster_hash, epoch, slots),
            Step::Merge(catalog) => self.merge(catalog),
            Step::Learn(news) => self.learn(news),
            Step::Dismiss(shard) => self.dismiss(shard),
            _ if !is_open => None,
            Step::Begin { id, to, range } => self.begin(id, to, range),
            Step::Depart { id } => self.depart(id, facts),
            Step::Abort { id } => self.abort(id),
            Step::Finish { id, opened_ms } => self.finish(id, opened_ms, facts),
            Step::Piece(piece) => self.take_piece(piece, facts),
            Step::Drop { from, id } => self.drop_incoming(from, id, facts),
            Step::Post { number } => self.post(number, level),
            Step::Deliver(posting) => self.deliver(posting, level),
            Step::Resume { number, is_taken } => self.resume(number, is_taken),
            Step::Settle { number, is_taken } => self.settle(number, is_taken),
        };
        if effect.is_some() {
            self.touch(Record::Own);
        }
        effect.unwrap_or(Effect::None)
    }

    /// Closes the state of a recovered or restored shard, by the rules of a feature level. The shard contacts
    /// nobody until it is enrolled again.
    pub fn close(&mut self, level: u32) {
        if matches!(self.own.standing, Standing::Open | Standing::Closed) {
            (self.own.standing, self.own.cluster) = (Standing::Closed, 0);
            self.own.identity = 0;
            self.doubt_notices(level);
            self.touch(Record::Own);
        }
    }

    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.own.standing != Standing::Unsharded
    }

    pub fn standing(&self) -> Standing {
        self.own.standing
    }

    /// Returns the shard's number. A closed shard remembers the one that it had.
    pub fn number(&self) -> Option<ShardId> {
        self.own.number
    }

    /// Returns true if this shard is enrolled, and has not retired.
    pub fn is_member(&self) -> bool {
        self.own.cluster != 0 && self.own.standing != Standing::Retired
    }

    pub fn is_first(&self) -> bool {
        self.own.number == Some(ShardId::FIRST)
    }

    #[inline]
    pub fn route(&self, slot: u16) -> Route {
        match self.own.standing {
            Standing::Unsharded => return Route::Here,
            Standing::Open if self.own.slots.contains(slot) => return Route::Here,
            Standing::Closed => return Route::Nowhere,
            Standing::Open | Standing::Retired => {}
        }
        match (self.incoming(), self.map.owner(slot)) {
            (Some(it), _) if it.is_due && it.range.contains(slot) => {
                Route::Arriving(it.attempt.from)
            }
            (_, owner) if Some(owner) == self.own.number => Route::Nowhere,
            (_, owner) => Route::Elsewhere(owner),
        }
    }

    /// Returns the slots whose keys are in database 0. Only an open shard serves them.
    pub fn slots(&self) -> &SlotSet {
        &self.own.slots
    }

    /// Returns the slot that leaves this shard last, and only when the shard is removed.
    pub fn home(&self) -> Option<u16> {
        self.own.home
    }

    pub fn transfer(&self) -> Option<&Transfer> {
        self.own.transfer.as_ref()
    }

    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    pub fn map(&self) -> &SlotMap {
        &self.map
    }

    /// Returns a number that rises with each change.
    #[inline]
    pub fn version(&self) -> u64 {
        self.own.version
    }

    /// Returns the identity that a cluster shares with all clusters restored from it, or 0.
    pub fn origin(&self) -> u64 {
        self.own.origin
    }

    /// Returns the identity of the cluster, or 0 while this shard is not enrolled.
    pub fn cluster(&self) -> u64 {
        self.own.cluster
    }

    pub fn epoch(&self) -> u64 {
        self.own.epoch
    }

    /// Returns the random number of this life of the shard, or 0 before it has one.
    pub fn identity(&self) -> u64 {
        self.own.identity
    }

    pub(crate) fn life(&self) -> u64 {
        self.own.life
    }

    /// Returns the nodes of this shard, as its log last recorded them.
    pub fn contact(&self) -> &Contact {
        &self.own.contact
    }

    pub(crate) fn roster_hash(&self) -> u64 {
        self.roster_hash
    }

    pub(crate) fn catalog(&self) -> Catalog {
        Catalog {
            origin: self.own.origin,
            cluster: self.own.cluster,
            roster: self.roster.clone(),
            map: self.map.clone(),
        }
    }

    pub(crate) fn partner(&self, shard: ShardId, life: u64) -> Partner {
        let known = self.own.partners.get(&shard).filter(|it| it.life == life);
        known.copied().unwrap_or(Partner {
            life,
            ..Partner::default()
        })
    }

    /// Returns the record of a shard's last life that has dealt with this shard.
    pub(crate) fn last_partner(&self, shard: ShardId, life: u64) -> Partner {
        let known = self.own.partners.get(&shard).copied();
        known.unwrap_or_else(|| self.partner(shard, life))
    }

    fn record(&self, record: Record) -> Vec<u8> {
        match record {
            Record::Own => crate::encode(&self.own),
            Record::Roster => crate::encode(&self.roster),
            Record::Map => crate::encode(&self.map),
        }
    }

    fn touch(&mut self, record: Record) {
        self.changed[record as usize] = true;
        match record {
            Record::Own => self.own.version += 1,
            Record::Roster => self.roster_hash = self.roster.hash(),
            Record::Map => {}
        }
    }

    /// Asserts the invariants of the slots and the map. Only tests call it.
    pub fn check_invariants(&self) {
        self.own.slots.check_invariants();
        self.map.check_invariants();
    }
}
