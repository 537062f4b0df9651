//! *Loans*: a key's *home*, the owner of its slot, lends it to another shard, the *borrower*.
//!
//! An operation whose keys lie in several shards runs in one of them, as one entry. One shard may change a key at a time,
//! so there is no commit protocol and no lock. An absent key is lent too.
//!
//! | | log | effect |
//! |---|---|---|
//! | [`Directive::Gather`] | home | Marks the key, keeps a hidden copy, and puts the key into the outbox. Nobody serves it. |
//! | [`Entry::Take`] | borrower | Serves the key. |
//! | [`Entry::Return`] | borrower | Moves the idle key into the outbox. An unchanged one goes without its value. |
//! | [`Entry::Take`] | home | Removes the mark, and serves the key. |
//!
//! Each direction of a [`Pair`] is a queue of numbered [`Piece`]s. The receiver's log takes each number once and in
//! order, and the sender keeps it until [`Entry::Confirm`]. Both wait until their log's time has reached that of
//! their cause. So logs that are cut at one time hold each key exactly once.
//!
//! A loan allows only the [`Access`] that was asked for, and its home *widens* it on request. The [`Anchor`] decides
//! which shard borrows. A home lends only within the borrower's [`Credit`].
//!
//! Marks never travel, and a borrower lends nothing on. A home *recalls* the loans of a range before that departs or is
//! flushed. So a key always returns to the shard that has lent it.
//!
//! # Feature levels
//!
//! A relay asks for no loan before its shard has logged [`Entry::Begin`] and [`Directive::Begin`]. Old logs have
//! [`Entry::Lend`] between the two. Such a loan goes to the first shard, allows everything, and leaves no copy.
//!
//! # A lost shard
//!
//! A restored shard has forgotten a part of the exchange, so a new life of either shard ends all loans of their pair:
//!
//! - The borrower returns all keys of that home, and sends back those that still arrive.
//! - The home lends nothing, and asks for the end of these returns. It then serves its copies of the other keys.
//! - A home that was itself restored serves nothing until all shards have answered, and takes returns without a mark
//!   too, if it has forgotten their loans. No range moves to it meanwhile, because that would bring still newer values.
//! - From level 9, it drops the return of a loan that its own log has ended. Among the returns of several borrowers, the
//!   latest wins, and a restored borrower's have the time of its state.
//! - From level 11, a pair that *reconciles* in this way takes a piece at once if its time is far ahead. The numbers keep
//!   the order, and the logs have no common cut while only one of them knows the new life.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::{ShardId, Status};
use crate::slots::SlotSet;
use crate::state::{Standing, State};

pub use crate::credit::Credit;
pub use crate::directive::Turn;
pub use crate::directive::{Access, Anchor, Directive, Request};

/// The most bytes in a piece. It fits into an entry of the lowest `max-entry-size`.
pub const PIECE_BYTES_MAX: usize = 4 << 10;

/// An operation with more keys is *large*. Its loans have their own limit, and it pauses between its attempts.
pub const LARGE_KEY_COUNT: u64 = 4_096;

/// No key is sent to a shard whose log's time is further behind, because it would be down for that long.
pub const BEHIND_MS_MAX: i64 = 1_000;

/// The low bits of a piece's number, which count within one life.
const COUNT_BITS: u32 = 44;

/// The loans of a shard, as its agent reads them.
pub trait Stored {
    /// Returns true after [`Entry::Begin`].
    fn has_begun(&self) -> bool;

    /// Returns the shards with which this one has exchanged pieces.
    fn peers(&self) -> Vec<ShardId>;

    fn pair(&self, peer: ShardId) -> Option<&Pair>;

    /// Returns the unconfirmed pieces for a shard whose numbers are above `after`.
    fn pieces(&self, peer: ShardId, after: u64) -> Box<dyn Iterator<Item = Piece> + '_>;

    /// Returns the number of the oldest of all those pieces.
    fn oldest(&self, peer: ShardId) -> Option<u64>;

    fn kept(&self, peer: ShardId) -> Kept {
        Kept {
            oldest: self.oldest(peer),
            ..Kept::default()
        }
    }

    /// Returns true while this shard may lack pieces that end its loans with an earlier life of a peer, or the reverse.
    fn is_reconciling(&self, peer: ShardId) -> bool;

    /// Returns true if so much waits for a shard that no more should be added.
    fn is_congested(&self, peer: ShardId) -> bool;

    /// Returns borrowed keys that should go to one of these homes. Their names take about `bytes_max` bytes at most.
    fn idle_keys(&self, homes: &[ShardId], time_ms: u64, bytes_max: usize) -> Vec<Vec<u8>>;

    /// Counts the [`Entry::Return`]s that this node has applied.
    fn return_count(&self) -> u64;

    fn credit(&self, borrower: ShardId) -> Credit {
        Credit::unlimited(borrower)
    }

    /// Returns the size with which the borrowed keys have arrived.
    fn borrowed_bytes(&self) -> u64 {
        0
    }

    /// Returns the bytes by which `maxmemory` lets lent keys grow.
    fn room_for_growth(&self) -> u64 {
        u64::MAX
    }

    /// Returns true if lent lists may take elements of others even while this shard is full.
    fn takes_moves(&self) -> bool {
        false
    }

    /// Returns true after [`Directive::Begin`].
    fn may_any_borrow(&self) -> bool {
        false
    }

    /// Returns the slots of the keys that a borrower may have changed.
    fn slots_at_risk(&self, _borrower: ShardId) -> SlotSet {
        SlotSet::default()
    }
}

/// The pieces that a shard has for another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// The number up to which they are [set aside](Directive::SetAside), or 0.
    pub aside: u64,
    /// The first number and the size of the others.
    pub oldest: Option<u64>,
    pub bytes: usize,
}

/// An entry of a shard's log that concerns loans. A repeated or outdated one is harmless.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Entry {
    /// A relay asks a home to lend keys to the first shard. Their operation needs `needed_count` keys in all.
    Lend {
        keys: Vec<Vec<u8>>,
        needed_count: u64,
    },
    /// A home asks for the lent keys of some slots, and lends none of them for a moment.
    Recall(SlotSet),
    /// A borrower sends keys home.
    Return(Vec<Vec<u8>>),
    Take(Shipment),
    /// Drops the pieces that a shard has taken.
    Confirm(ShardId, Receipt),
    /// Ends a restored home's wait for a first shard that is too old to have borrowed anything. Only old logs have it.
    Trust,
    /// Records that no serving shard lacks the feature level of loans.
    Begin,
}

impl Entry {
    pub fn encode(&self) -> Vec<u8> {
        crate::encode(self)
    }

    /// Returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Entry> {
        borsh::from_slice(bytes).ok()
    }
}

/// Any entry of a shard's log that concerns loans. [`Entry`] is released and closed, so a new one is a hidden variant
/// of [`Directive`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyEntry {
    Entry(Entry),
    Directive(Directive),
    Credit(Credit),
}

impl AnyEntry {
    /// Returns `None` if the bytes are malformed. Their first byte tells the three forms apart.
    pub fn decode(bytes: &[u8]) -> Option<AnyEntry> {
        (Entry::decode(bytes).map(AnyEntry::Entry))
            .or_else(|| Directive::decode(bytes).map(AnyEntry::Directive))
            .or_else(|| Credit::decode(bytes).map(AnyEntry::Credit))
    }

    /// Returns the lowest feature level at which a shard applies it.
    pub fn level(&self) -> u32 {
        match self {
            AnyEntry::Entry(_) => levels::LOANS,
            AnyEntry::Directive(Directive::Insist(_)) => levels::SETTLING,
            AnyEntry::Directive(Directive::SetAside(_) | Directive::DropAside(..)) => {
                levels::LASTING_LOANS
            }
            AnyEntry::Directive(Directive::Release(_) | Directive::Reach(_)) => {
                levels::PIPELINE_RETURNS
            }
            AnyEntry::Directive(Directive::Claim(..)) => levels::KEY_TURNS,
            AnyEntry::Directive(_) => levels::DIRECTIVES,
            AnyEntry::Credit(_) => levels::CREDITS,
        }
    }
}

/// A part of a *bundle*: the bytes that one entry of the log sends to one shard.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Piece {
    pub number: u64,
    previous: u64,
    /// The log time of its entry.
    pub time_ms: u64,
    pub begins_bundle: bool,
    pub ends_bundle: bool,
    pub bytes: Vec<u8>,
}

impl Piece {
    /// Returns true if a log may take it at this time. A pair that [reconciles](Stored::is_reconciling) does not wait
    /// long, because a shard in doubt serves no key meanwhile.
    pub fn is_due(&self, time_ms: u64, is_reconciling: bool) -> bool {
        let wait_ms = self.time_ms.saturating_sub(time_ms);
        wait_ms == 0 || (is_reconciling && wait_ms > BEHIND_MS_MAX.unsigned_abs())
    }
}

/// Consecutive pieces on their way.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Shipment {
    pub from: ShardId,
    pub(crate) life: u64,
    /// The oldest number that the sender still has, apart from pieces that are aside and confirmed.
    pub(crate) oldest: u64,
    pub pieces: Vec<Piece>,
}

impl Shipment {
    /// Returns true if the sender is the current life of a shard that deals with this one at `level`.
    pub fn is_taken_at(&self, level: u32, state: &State) -> bool {
        let has_first = state.is_first() || self.from == ShardId::FIRST;
        state.standing() == Standing::Open
            && state.roster().is_current(self.from, self.life)
            && state.number() != Some(self.from)
            && (has_first || level >= levels::DIRECTIVES)
    }
}

/// The last piece that a shard has taken, and the log time of that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Receipt {
    pub number: u64,
    pub time_ms: u64,
}

/// The lives of the two shards of a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Lives {
    higher: u64,
    lower: u64,
}

impl Lives {
    /// Returns the lives of this shard and another, or `None` if the other has left.
    pub fn of(state: &State, peer: ShardId) -> Option<Lives> {
        let listed = state.roster().get(peer);
        let other = listed.filter(|it| it.status != Status::Removed)?.life;
        let (higher, lower) = match state.number() < Some(peer) {
            true => (other, state.life()),
            false => (state.life(), other),
        };
        Some(Lives { higher, lower })
    }
}

impl Default for Lives {
    fn default() -> Self {
        Lives {
            higher: 1,
            lower: 1,
        }
    }
}

/// One side's state of the exchange between two shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Pair {
    /// The number of the last piece that this side has made.
    pub last_number: u64,
    pub taken: Receipt,
    /// The lives for which both sides agree on this shard's loans as a home. The first shard keeps those as a
    /// borrower here. The other role has its own record.
    pub agreed: Lives,
    /// The lives for which the home has asked last.
    pub asked: Lives,
    /// True while a restored home does not know which of its keys the other shard has.
    pub is_in_doubt: bool,
    /// A shard has one recall for all borrowers, in its pair with the first shard. That one pairs with itself.
    pub recall: Recall,
}

/// The slots that a home does not lend. That lasts until their keys are back, and then for `grace_ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Recall {
    pub slots: SlotSet,
    pub grace_ms: u64,
    /// The log time of the last request for these slots, or of the last return of one of their keys.
    pub since_ms: u64,
}

impl Pair {
    /// Returns the number of the next piece. Each life has its own range, above those of earlier lives.
    pub fn next_number(&self, state: &State) -> u64 {
        let earlier_lives = state.life().saturating_sub(1).min(u16::MAX.into());
        self.last_number.max(earlier_lives << COUNT_BITS) + 1
    }

    /// Numbers the next piece.
    pub fn piece(
        &mut self,
        state: &State,
        time_ms: u64,
        (begins_bundle, ends_bundle): (bool, bool),
        bytes: Vec<u8>,
    ) -> Piece {
        let number = self.next_number(state);
        Piece {
            number,
            previous: std::mem::replace(&mut self.last_number, number),
            time_ms,
            begins_bundle,
            ends_bundle,
            bytes,
        }
    }

    /// Takes a piece of a shipment at a log time. Returns false if it is not the next one.
    ///
    /// The sender's oldest piece always counts as the next, because the sender cannot fill a gap before it.
    pub fn take(&mut self, shipment: &Shipment, piece: &Piece, time_ms: u64) -> bool {
        let follows = piece.previous == self.taken.number || piece.number == shipment.oldest;
        let is_taken = follows && piece.number > self.taken.number;
        if is_taken {
            let number = piece.number;
            self.taken = Receipt { number, time_ms };
        }
        is_taken
    }

    pub fn is_agreed(&self, state: &State, peer: ShardId) -> bool {
        Lives::of(state, peer) == Some(self.agreed)
    }
}

/// Returns true if a step has opened a shard that was restored or replaced. It had the standing `before`.
pub fn has_reopened(before: Standing, state: &State) -> bool {
    (before, state.standing()) == (Standing::Closed, Standing::Open) && state.life() > 1
}

/// Returns true if a home takes a returned key of a slot. With `is_marked`, it has the mark of that loan.
///
/// A home that `is_in_doubt` about the loan may have forgotten it, so it needs no mark.
pub fn takes_return(state: &State, slot: u16, is_in_doubt: bool, is_marked: bool) -> bool {
    (is_in_doubt || is_marked) && state.slots().contains(slot)
}

/// The numbers of the last pieces that one side of a pair has made and taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Reach {
    pub(crate) made: u64,
    pub(crate) taken: u64,
}

impl Reach {
    pub(crate) fn of(stored: &dyn Stored, peer: ShardId) -> Reach {
        stored.pair(peer).map_or_else(Reach::default, |pair| Reach {
            made: pair.last_number,
            taken: pair.taken.number,
        })
    }

    pub(crate) fn max(self, other: Reach) -> Reach {
        Reach {
            made: self.made.max(other.made),
            taken: self.taken.max(other.taken),
        }
    }

    /// Returns true if a peer with this reach has forgotten a piece that it has sent here, or has confirmed.
    pub(crate) fn is_behind(self, stored: &dyn Stored, peer: ShardId) -> bool {
        let own = Reach::of(stored, peer);
        let unconfirmed = stored.pieces(peer, stored.kept(peer).aside).next();
        self.made < own.taken || self.taken < unconfirmed.map_or(own.made, |it| it.previous)
    }
}

/// A message between the leaders of a pair.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Note {
    Shipment(Shipment),
    Receipt(Receipt),
    /// A borrower states its [`Credit::bytes_max`] and [`Credit::growth_bytes_max`] to a home.
    Room([u64; 2]),
    /// A home names the slots in which replaced shards may have lost changes, for the roster with this hash.
    Lost(u64, SlotSet),
    /// A replacement that waits for its slots tells a home how far its exchange reaches. `None` says that its data
    /// is empty or from an earlier moment.
    Recovered(Option<Reach>),
    /// Asks for the reach that a failover of the receiver would keep.
    AskLasting,
    /// Answers with that reach, and with the last made piece that has settled.
    Lasting(Reach, u64),
}
