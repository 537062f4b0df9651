//! Freezes all shards at one moment, for a backup or an RDB file, and finds the holder of each slot then.
//!
//! Each leader holds new writes back from its mark until all have marked. So a cut that has a write also
//! has every write that was acknowledged before that one began, in whichever shard.

use crate::roster::ShardId;
use crate::slots::{SlotRange, SlotSet};
use crate::state::{Standing, State};

/// The longest pause of writes in the first attempts, and in later ones for shards that are slow or far away.
const HOLD_MS: u64 = 200;
const LONG_HOLD_MS: u64 = 1_000;

/// The steps and attempts of a cut. The caller takes each step to all shards.
#[derive(Debug)]
pub struct Cutter {
    pub step: CutStep,
    /// The state of each shard at its mark. The caller adds them before the last step ends.
    pub states: Vec<State>,
    short_attempts: u32,
    end_us: u64,
}

/// Finds the leader of a shard, lets it set a mark, or ends its pause and confirms the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutStep {
    Find,
    Mark,
    Release,
}

impl Cutter {
    /// Takes the number of attempts with a short pause, and the time after which no further one begins.
    pub fn new(short_attempts: u32, end_us: u64) -> Cutter {
        Cutter {
            step: CutStep::Find,
            states: Vec::new(),
            short_attempts,
            end_us,
        }
    }

    /// Ends a step that all shards have answered. Returns the result of [`shares`] after the last.
    pub fn advance(&mut self) -> Result<Option<Vec<Share>>, String> {
        self.states.sort_by_key(State::number);
        self.step = match self.step {
            CutStep::Find => CutStep::Mark,
            CutStep::Mark => CutStep::Release,
            CutStep::Release => return shares(&self.states).map(Some),
        };
        Ok(None)
    }

    /// Ends a failed attempt. Returns the microseconds until the next, if there is one.
    pub fn retry(&mut self, now_us: u64, random: u64) -> Option<u64> {
        let hold_us = self.hold_ms() * 1_000;
        *self = Cutter::new(self.short_attempts.saturating_sub(1), self.end_us);
        // The attempts pause writes for at most a third of the time, and two cuts fall out of step.
        (now_us < self.end_us).then_some(2 * hold_us + random % hold_us)
    }

    /// Returns the longest pause of writes in this attempt.
    pub fn hold_ms(&self) -> u64 {
        match self.short_attempts {
            0 => LONG_HOLD_MS,
            _ => HOLD_MS,
        }
    }
}

/// A shard's part of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub number: ShardId,
    /// The slots that the shard gets after a restore.
    pub slots: SlotSet,
    /// True if those include a range that has departed, and that no other shard has opened. Its keys are in
    /// the transit database. Any other keys there are a copy of keys that another shard holds.
    pub has_departed_keys: bool,
}

/// Returns the share of each state. The error says why the states are not those of a whole cluster.
pub fn shares(states: &[State]) -> Result<Vec<Share>, String> {
    let first = states.first().ok_or("there is no shard")?;
    let agrees = |state: &State| {
        (state.cluster(), state.roster_hash()) == (first.cluster(), first.roster_hash())
    };
    let listed = first.roster().shards().map(|(number, _)| Some(number));
    if !states.iter().all(agrees) || !listed.eq(states.iter().map(State::number)) {
        return Err("the shards have different lists of shards".to_owned());
    }
    let mut free = SlotSet::from(SlotRange::ALL);
    let mut shares = Vec::new();
    for ((number, _), state) in first.roster().shards().zip(states) {
        if state.standing() != Standing::Open {
            return Err(format!("shard {number} waits for its slots"));
        }
        let departed = SlotSet::from_iter(departed(state));
        // A shard raises its epoch above that of the source when it opens a range.
        let mut later = states.iter().filter(|other| other.epoch() > state.epoch());
        let is_opened = later.any(|other| !held(other).within(&departed).is_empty());
        let slots = match is_opened {
            true => state.slots().clone(),
            false => held(state),
        };
        let doubled = slots.without(&free);
        if !doubled.is_empty() {
            return Err(format!("two shards hold the slots {doubled}"));
        }
        free = free.without(&slots);
        shares.push(Share {
            number,
            slots,
            has_departed_keys: !departed.is_empty() && !is_opened,
        });
    }
    match free.is_empty() {
        true => Ok(shares),
        false => Err(format!("no shard holds the slots {free}")),
    }
}

fn departed(state: &State) -> Option<SlotRange> {
    state.transfer()?.departed()
}

/// Returns the slots whose keys a shard has, whether it serves them or not.
fn held(state: &State) -> SlotSet {
    let mut slots = state.slots().clone();
    slots.extend(departed(state));
    slots
}
