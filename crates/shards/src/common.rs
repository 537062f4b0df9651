//! The *common state*: the users, function libraries, settings and definitions of indexes, which are equal on all shards.
//!
//! The first shard orders all changes, and each change raises the state's *version*. The other shards copy the
//! whole state into their own logs, so they serve and restart without the first. A shard's version never
//! falls. Version 0 means that the shard does not know the users yet.
//!
//! # A change
//!
//! Any node can take a [`Change`] from a client. It asks the first shard for a [`Ticket`], and then sends the
//! change under that ticket. The [`Ledger`] admits tickets only in the order of their issue. So a change takes
//! effect at most once, and never after a change that began later. If another ticket overtakes it, the node
//! gets a new one.
//!
//! # A replaced first shard
//!
//! While it is closed, it copies the newest state that any shard has. Slots are granted only when all shards
//! report one version. Its own versions are above those of its earlier lives, so an old backup never wins.

use std::collections::VecDeque;

use borsh::{BorshDeserialize, BorshSerialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::roster::ShardId;
use crate::state::{Standing, State};

/// The version of a state whose users a restore has removed. Every other state is newer.
pub const OLDEST_VERSION: u64 = 1;

/// The versions that one life of the first shard can make.
const VERSIONS_PER_LIFE: u64 = 1 << 40;

/// The outcomes that the ledger keeps. A node learns its outcome within a few of them.
const OUTCOMES_MAX: usize = 256;

/// The log time within which an equal change counts as a repetition.
const REPETITION_MS: u64 = 10_000;

/// The stored common state of a shard, as its agent reads it.
pub trait Stored {
    /// Returns all records. Equal states have equal records, in the same order.
    fn records(&self) -> Records;

    fn ledger(&self) -> Ledger;

    /// Returns the bytes that the log has of the copy with this [`Piece::hash`].
    fn copied_bytes(&self, hash: u64) -> u64;
}

/// The name and the value of each record of the common state.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Records(pub Vec<(Vec<u8>, Vec<u8>)>);

/// An entry of a shard's log that concerns the common state. A repeated or outdated one has no effect.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Entry {
    /// Runs a client's change on the first shard, if the [`Ledger`] admits it.
    Change(Ticket, Change),
    /// Continues a copy. The last piece replaces the whole state.
    Piece(Piece),
    /// Raises the first shard's version above that of a restored shard, which must copy the state too.
    Exceed(u64),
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

/// A client's command that changes the common state, in the form that it has in a log.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Change {
    /// The number of the command.
    pub command: u16,
    pub args: Vec<Vec<u8>>,
    /// The client's login. The first shard checks its rights again, because the client's shard may lag.
    pub caller: Vec<u8>,
}

impl Change {
    fn digest(&self) -> u64 {
        xxh3_64(&crate::encode(&(self.command, &self.args)))
    }
}

/// The right to make one change, until a later ticket is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Ticket {
    /// The life of the first shard.
    pub(crate) life: u64,
    /// The number of changes that the issuer had applied.
    pub(crate) count: u64,
    /// The identity of the issuing process, and the number of the ticket there.
    pub(crate) issuer: u64,
    pub(crate) number: u64,
}

/// The result of a change on the first shard.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outcome {
    /// The version after the change.
    pub version: u64,
    /// The reply in RESP2.
    pub reply: Vec<u8>,
}

impl Outcome {
    pub fn is_error(&self) -> bool {
        self.reply.starts_with(b"-")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Line {
    ticket: Ticket,
    digest: u64,
    time_ms: u64,
    outcome: Outcome,
}

/// The first shard's record of the latest changes. The other shards do not copy it.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Ledger {
    count: u64,
    lines: VecDeque<Line>,
}

/// The state of a ticket.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fate<'a> {
    Valid,
    Used(&'a Outcome),
    /// It was not used, and never will be.
    Void,
    /// It may have been used before the ledger's oldest line, or in another life.
    Unknown,
}

impl Ledger {
    /// Returns an empty ledger if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Ledger {
        borsh::from_slice(bytes).unwrap_or_default()
    }

    /// Notes a change that [`Ledger::admits`] has let run.
    pub fn record(&mut self, ticket: Ticket, change: &Change, time_ms: u64, outcome: Outcome) {
        if self.lines.len() == OUTCOMES_MAX {
            self.lines.pop_front();
        }
        self.count += 1;
        self.lines.push_back(Line {
            ticket,
            digest: change.digest(),
            time_ms,
            outcome,
        });
    }

    pub fn encode(&self) -> Vec<u8> {
        crate::encode(self)
    }

    /// Returns true if the change of a ticket may run now.
    pub fn admits(&self, state: &State, ticket: &Ticket) -> bool {
        state.orders_changes() && ticket.life == state.life() && self.is_in_order(ticket)
    }

    /// Returns the outcome of an equal change that has just succeeded. Cluster clients send one to each shard.
    pub fn repeated(&self, change: &Change, time_ms: u64) -> Option<&Outcome> {
        let (digest, lines) = (change.digest(), self.lines.iter().rev());
        let mut recent = lines.take_while(|it| time_ms.saturating_sub(it.time_ms) <= REPETITION_MS);
        let equal = recent.find(|it| it.digest == digest && !it.outcome.is_error());
        equal.map(|it| &it.outcome)
    }

    pub(crate) fn issue(&self, life: u64, issuer: u64, number: u64) -> Ticket {
        Ticket {
            life,
            count: self.count,
            issuer,
            number,
        }
    }

    pub(crate) fn fate(&self, life: u64, ticket: &Ticket) -> Fate<'_> {
        let forgotten_count = self.count.saturating_sub(self.lines.len() as u64);
        match self.lines.iter().find(|it| it.ticket == *ticket) {
            _ if ticket.life != life => Fate::Unknown,
            Some(line) => Fate::Used(&line.outcome),
            // A deposed leader may know fewer changes than the issuer.
            None if ticket.count > self.count || self.is_in_order(ticket) => Fate::Valid,
            None if ticket.count >= forgotten_count => Fate::Void,
            None => Fate::Unknown,
        }
    }

    /// Returns true if a ticket was certainly issued after the last one that was used.
    fn is_in_order(&self, ticket: &Ticket) -> bool {
        let last = self.lines.back().map(|it| it.ticket);
        ticket.count == self.count
            || last.is_some_and(|it| it.issuer == ticket.issuer && it.number < ticket.number)
    }
}

/// A part of the encoded [`Records`] of another shard.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Piece {
    pub(crate) from: ShardId,
    pub(crate) life: u64,
    pub version: u64,
    /// The hash of all parts together. It names the copy.
    pub hash: u64,
    pub offset: u64,
    pub(crate) is_last: bool,
    pub bytes: Vec<u8>,
}

impl Piece {
    /// Returns true if a shard takes this piece. It has `version`, and `copied_bytes` of this copy.
    pub fn is_next(&self, state: &State, version: u64, copied_bytes: u64) -> bool {
        state.copies_from(self.from)
            && state.roster().is_current(self.from, self.life)
            && self.version > version
            && self.offset == copied_bytes
    }

    pub fn is_last(&self) -> bool {
        self.is_last
    }

    /// Decodes the copy that this piece ends. Returns `None` if it is damaged.
    pub fn complete(&self, mut earlier: Vec<u8>) -> Option<Records> {
        earlier.extend_from_slice(&self.bytes);
        (xxh3_64(&earlier) == self.hash).then(|| borsh::from_slice(&earlier).ok())?
    }
}

impl State {
    /// Returns true if this shard may change the common state of a sharded cluster.
    #[inline]
    pub fn orders_changes(&self) -> bool {
        self.is_first() && self.standing() == Standing::Open
    }

    /// Returns the version of the common state after a change on the first shard.
    pub fn version_after(&self, version: u64) -> u64 {
        let first_of_life = self.life().saturating_mul(VERSIONS_PER_LIFE);
        version.saturating_add(1).max(first_of_life)
    }

    /// Returns true if this shard takes a newer common state from another.
    pub(crate) fn copies_from(&self, shard: ShardId) -> bool {
        match self.is_first() {
            true => self.standing() == Standing::Closed && shard != ShardId::FIRST,
            false => shard == ShardId::FIRST,
        }
    }
}

/// A message about the common state.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Note {
    /// Asks the first shard's leader for an [`Answer`].
    Ask(Question),
    Answer(Answer),
    Change(Ticket, Change),
    /// Asks for a piece of a copy. If the copy is gone, the first piece of the newest comes instead.
    Fetch {
        hash: u64,
        offset: u64,
    },
    Piece(Piece),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Question {
    /// The identity of the asking process, and the token of its request.
    pub(crate) asker: (u64, u64),
    pub(crate) ticket: Option<Ticket>,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Answer {
    pub(crate) question: Question,
    /// A new ticket, if the question has none or a void one.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) outcome: Option<Outcome>,
    /// The version that each shard has reported.
    pub(crate) versions: Vec<(ShardId, u64)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spend(ledger: &mut Ledger, ticket: Ticket) -> bool {
        let change = Change {
            command: 0,
            args: Vec::new(),
            caller: Vec::new(),
        };
        let outcome = Outcome {
            version: 0,
            reply: Vec::new(),
        };
        let is_in_order = ledger.is_in_order(&ticket);
        if is_in_order {
            ledger.record(ticket, &change, 0, outcome);
        }
        is_in_order
    }

    /// Runs every sequence of seven events. An event issues a ticket at one of two leaders, of which the
    /// second is deposed and learns nothing, or delivers one of the first four tickets.
    #[test]
    fn tickets_are_used_once_and_in_the_order_of_their_issue() {
        for mut events in 0..6_u32.pow(7) {
            let (mut ledger, mut issued, mut used) = (Ledger::default(), Vec::new(), Vec::new());
            let mut void = Vec::new();
            for number in 0..7 {
                match events % 6 {
                    0 => issued.push(ledger.issue(1, 1, number)),
                    1 => issued.push(Ledger::default().issue(1, 2, number)),
                    event => {
                        let ticket = issued.get(event as usize - 2).copied();
                        used.extend(ticket.filter(|it| spend(&mut ledger, *it)));
                    }
                }
                void.extend(issued.iter().filter(|it| ledger.fate(1, it) == Fate::Void));
                events /= 6;
            }
            assert!(used.is_sorted_by(|one, next| one.number < next.number));
            assert!(!void.iter().any(|it: &Ticket| used.contains(it)));
        }
    }

    #[test]
    fn a_forgotten_ticket_is_not_called_void() {
        let mut ledger = Ledger::default();
        let oldest = ledger.issue(1, 1, 0);
        for number in 0..=OUTCOMES_MAX as u64 {
            assert_ne!(ledger.fate(1, &oldest), Fate::Unknown);
            let ticket = ledger.issue(1, 1, number);
            assert!(spend(&mut ledger, ticket));
        }
        assert_eq!(ledger.fate(1, &oldest), Fate::Unknown);
        assert_eq!(ledger.fate(2, &ledger.issue(1, 1, 999)), Fate::Unknown);
    }
}
