//! Checks the states of all shards at one moment, and finds the holder of each slot among them.

use crate::roster::ShardId;
use crate::slots::{SlotRange, SlotSet};
use crate::state::{Standing, State};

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
