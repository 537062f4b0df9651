//! Decides which shards give slots to which.
//!
//! The balancer empties leaving shards first. It then levels the shards' *weights* to within 10 %, and never
//! makes a target the heavier of the two. It prefers the lightest target that has enough room, and else takes
//! the one with the most room. It ignores load, because one hot slot cannot be divided.

use std::cmp::Reverse;

use crate::roster::ShardId;

/// The weight of a slot beside its bytes. It spreads the slots of a nearly empty cluster evenly.
pub(crate) const SLOT_WEIGHT: u64 = 1_024;

/// A shard as the balancer sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) shard: ShardId,
    pub(crate) weight: u64,
    pub(crate) bytes: u64,
    pub(crate) room_bytes: u64,
    pub(crate) has_slots: bool,
    pub(crate) is_leaving: bool,
    /// True if it takes part in a move.
    pub(crate) is_busy: bool,
    /// True if it has room, and the cluster's users.
    pub(crate) can_take: bool,
    /// The largest weight that it has failed to give.
    pub(crate) declined_weight: u64,
}

/// A move that should begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wish {
    pub(crate) from: ShardId,
    pub(crate) to: ShardId,
    pub(crate) weight: u64,
}

/// Returns moves between idle shards. No shard is in two of them.
pub(crate) fn plan(loads: &[Load]) -> Vec<Wish> {
    let weights = loads.iter().map(|load| load.weight);
    let staying_count = loads.iter().filter(|load| !load.is_leaving).count();
    let mean = weights.fold(0, u64::saturating_add) / staying_count.max(1) as u64;
    let mut idle: Vec<&Load> = loads.iter().filter(|load| !load.is_busy).collect();
    let mut is_quiet = idle.len() == loads.len();
    // Sources come from the front, and targets from the back.
    idle.sort_by_key(|load| Reverse((load.is_leaving, load.weight, load.shard)));
    let mut wishes = Vec::new();
    while !idle.is_empty() {
        let source = idle.remove(0);
        let targets = idle.iter().copied().enumerate().rev();
        let targets = targets.filter(|(_, it)| it.can_take && !it.is_leaving);
        // A heavier target never gets more.
        let offers = targets.map_while(|(at, it)| Some((at, it, share(source, it, mean)?)));
        // One slot of a leaving shard can exceed the share.
        let needed_bytes = |weight: u64| match source.is_leaving {
            true => source.bytes,
            false => source.bytes.min(weight),
        };
        let mut fitting = offers.clone();
        let fitting = fitting.find(|(_, it, weight)| it.room_bytes > needed_bytes(*weight));
        let offers = offers.filter(|_| is_quiet);
        let roomiest = || offers.min_by_key(|(_, it, _)| Reverse(it.room_bytes));
        let Some((at, target, weight)) = fitting.or_else(roomiest) else {
            continue;
        };
        // Other pairs would move data twice, unless the better partners are unable rather than busy.
        let is_direct = target.weight < mean && (source.is_leaving || source.weight > mean);
        if is_direct || is_quiet {
            let (from, to) = (source.shard, idle.remove(at).shard);
            wishes.push(Wish { from, to, weight });
            is_quiet = false;
        }
    }
    wishes
}

/// Returns the weight that `source` should give to `target`.
fn share(source: &Load, target: &Load, mean: u64) -> Option<u64> {
    let (lack, least) = (mean.saturating_sub(target.weight), mean / 20);
    let weight = if source.is_leaving {
        // The last part takes the rest along.
        match lack.saturating_add(least) >= source.weight {
            true => source.weight,
            false => lack.max(least),
        }
    } else if source.weight > target.weight.saturating_add(target.weight / 10) {
        let excess = source.weight.saturating_sub(mean);
        let half = (source.weight - target.weight) / 2;
        excess.min(lack).max(least).min(half)
    } else {
        0
    };
    (source.has_slots && weight > source.declined_weight).then_some(weight)
}
