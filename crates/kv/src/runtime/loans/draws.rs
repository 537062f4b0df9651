//! Lets a script that has missed keys make the same random choices again, so that it asks for the same keys.
//!
//! A miss carries the script's *draws*, and the relay puts them into the record of the next attempt. They have the seed,
//! and the members that SPOP and its relatives have picked. The seed alone would pick others once a collection changes.
//!
//! A script that keeps finding new keys may name them by TIME. So its time then stands still too.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Loans, Misses};
use crate::data::Random;

/// The most bytes of members in the draws of a script. Further picks follow the seed.
const MEMBER_BYTES_MAX: usize = 64 << 10;

/// The rounds with new keys after which a script keeps its time. Until then, time never goes back between two runs.
const FRESH_TIME_ROUNDS: u32 = 3;

/// A script of an operation: true if it only reads, and its number among the scripts of that kind.
///
/// The kinds count apart, because a replay skips reads.
type Position = (bool, u32);

/// The random choices of the scripts of one operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Draws {
    scripts: BTreeMap<Position, Drawn>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Drawn {
    seed: u64,
    /// The picked members of each key, in the order of their picks.
    members: BTreeMap<Vec<u8>, VecDeque<Vec<u8>>>,
    /// The reserved reply to TIME.
    time_us: Option<u64>,
    /// The attempts that have found a new key. The relay counts them.
    round_count: u32,
}

impl Draws {
    /// Takes the draws out of a miss.
    pub fn learn(&mut self, misses: &mut Misses, has_new_key: bool) {
        if misses.draws.is_empty() && !misses.patterns.is_empty() {
            // Below the level of draws, a shard ignores a listing that has them.
            self.scripts.clear();
        }
        for (position, mut drawn) in std::mem::take(&mut misses.draws.scripts) {
            let count = self.scripts.get(&position).map_or(0, |it| it.round_count);
            drawn.round_count = count.saturating_add(has_new_key.into());
            self.scripts.insert(position, drawn);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.scripts.is_empty()
    }

    /// Returns true if the operation's keys probably depend on these draws.
    pub fn may_choose_keys(&self) -> bool {
        (self.scripts.values()).any(|it| it.round_count > 1 || !it.members.is_empty())
    }
}

/// The draws of the record that is being applied. Not part of the state.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    pub(super) given: Draws,
    /// The record's scripts that have begun: those that may write, and the others.
    counts: [Cell<u32>; 2],
    /// The attempt of a script, while one of its commands executes.
    pub(crate) calling: RefCell<Option<Box<Attempt>>>,
}

impl Attempts {
    #[inline]
    pub(super) fn begin_record(&mut self) {
        self.counts = Default::default();
        if !self.given.is_empty() {
            self.given = Draws::default();
        }
    }
}

/// One run of a relayed script.
#[derive(Debug)]
pub(crate) struct Attempt {
    position: Position,
    /// The members of the last attempt that no command has taken yet.
    earlier: BTreeMap<Vec<u8>, VecDeque<Vec<u8>>>,
    drawn: Drawn,
    member_bytes: usize,
    random: Random,
}

impl Loans {
    /// Returns the seed of a script that begins, and its attempt if a relay can repeat it.
    pub(crate) fn begin_attempt(
        &self,
        shards: &shards::State,
        level: u32,
        only_reads: bool,
        seed: u64,
    ) -> (u64, Option<Box<Attempt>>) {
        let is_relayed = shards.is_sharded() && self.is_relayed.get();
        if !is_relayed || level < levels::DRAWS {
            return (seed, None);
        }
        let Attempts { given, counts, .. } = &self.attempts;
        let count = &counts[usize::from(only_reads)];
        let position = (only_reads, count.get());
        // A read without draws may belong to a session, and so to no record.
        if !only_reads || !given.is_empty() {
            count.set(position.1.saturating_add(1));
        }
        let fresh = Drawn {
            seed,
            ..Drawn::default()
        };
        let mut drawn = given.scripts.get(&position).cloned().unwrap_or(fresh);
        let attempt = Attempt {
            position,
            earlier: std::mem::take(&mut drawn.members),
            member_bytes: 0,
            random: Random(drawn.seed),
            drawn,
        };
        (attempt.drawn.seed, Some(Box::new(attempt)))
    }
}

impl Attempt {
    /// Returns the seed of the next command that picks members.
    pub(crate) fn next_seed(&mut self) -> u64 {
        self.random.next_u64()
    }

    /// Takes the next members that the last attempt has picked from a key.
    pub(crate) fn take_earlier(&mut self, key: &[u8], count: usize) -> Vec<Vec<u8>> {
        let members = self.earlier.get_mut(key);
        members.map_or_else(Vec::new, |it| it.drain(..count.min(it.len())).collect())
    }

    /// Notes the members that a command has picked, if they all fit.
    pub(crate) fn note_picks(&mut self, key: &[u8], mut members: impl Iterator<Item = Vec<u8>>) {
        if !self.drawn.members.contains_key(key) {
            self.member_bytes += key.len() + 8;
        }
        let mut picked = Vec::new();
        while self.member_bytes <= MEMBER_BYTES_MAX {
            let Some(member) = members.next() else {
                return self
                    .drawn
                    .members
                    .entry(key.to_vec())
                    .or_default()
                    .extend(picked);
            };
            self.member_bytes += member.len() + 4;
            picked.push(member);
        }
    }

    /// Returns the place for the reserved time, if the script must keep its time.
    pub(crate) fn kept_time_us(&mut self) -> Option<&mut Option<u64>> {
        (self.drawn.round_count >= FRESH_TIME_ROUNDS).then_some(&mut self.drawn.time_us)
    }

    /// Adds the draws to the script's miss. `has_read_time` is true if it has called TIME.
    pub(crate) fn report(mut self, has_read_time: bool, misses: &mut Misses) {
        // Only the first shard reserves times.
        misses.needs_first |= has_read_time && self.kept_time_us().is_some_and(|it| it.is_none());
        misses.draws.scripts.insert(self.position, self.drawn);
    }
}
