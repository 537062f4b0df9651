//! The events of a sharded cluster as a whole: shards come, go and fall silent, and slots move.
//!
//! Every node finds them in its own table of the shards, so no bulletin carries them.

use std::collections::BTreeMap;

use gateway::report::numbered;
use shards::{SlotSet, Status};

use super::{ShardInfo, ShardTable};
use crate::status::journal::Journal;
use crate::status::text::counted;

/// The events, and the table that the next one is compared with.
#[derive(Debug, Default)]
pub(in crate::status) struct ShardChanges {
    journal: Journal,
    known: BTreeMap<u64, ShardInfo>,
}

impl ShardChanges {
    /// Records the differences from the previous table, and adds all events to this one.
    pub(in crate::status) fn observe(&mut self, wall_ms: u64, table: &mut ShardTable) {
        // A node without a leader may be replaying old entries.
        if table.is_current() {
            let before = std::mem::replace(&mut self.known, table.shards.clone());
            self.compare(wall_ms, &before, &table.shards);
        }
        table.events = numbered(self.journal.events().cloned());
    }

    fn compare(
        &mut self,
        wall_ms: u64,
        before: &BTreeMap<u64, ShardInfo>,
        after: &BTreeMap<u64, ShardInfo>,
    ) {
        for (number, shard) in after {
            let Some(old) = before.get(number) else {
                // In a node's first table, only a shard without slots can be new.
                if !before.is_empty() || (shard.slots.is_empty() && shard.status == Status::Active)
                {
                    self.journal
                        .add(wall_ms, format!("shard {number} was added"));
                }
                continue;
            };
            for text in news(old, shard) {
                self.journal.add(wall_ms, format!("shard {number} {text}"));
            }
            for (from, source) in before
                .iter()
                .filter(|(from, _)| old.slots != shard.slots && *from != number)
            {
                let text = |count| {
                    format!(
                        "{} moved from shard {from} to shard {number}",
                        counted(count, "slot")
                    )
                };
                match common_count(&source.slots, &shard.slots) {
                    0 => {}
                    count => self.journal.count(wall_ms, count, text),
                }
            }
        }
        for number in before.keys().filter(|number| !after.contains_key(*number)) {
            self.journal
                .add(wall_ms, format!("shard {number} was removed"));
        }
    }
}

fn news(old: &ShardInfo, new: &ShardInfo) -> impl Iterator<Item = &'static str> {
    let status = match (old.status, new.status) {
        (Status::Pending, Status::Active) => Some("has its slots again"),
        (Status::Leaving | Status::Drained, Status::Active) => Some("stays in the cluster"),
        (Status::Active, Status::Leaving) => Some("is being removed"),
        (old, Status::Pending) if old != Status::Pending => {
            Some("was replaced by a restored or recovered one")
        }
        _ => None,
    };
    let silence = match (old.is_silent(), new.is_silent()) {
        (false, true) => Some("fell silent"),
        (true, false) if new.heard().is_some() => Some("answers again"),
        _ => None,
    };
    status.into_iter().chain(silence)
}

fn common_count(first: &SlotSet, second: &SlotSet) -> u64 {
    let pairs = first
        .ranges()
        .iter()
        .flat_map(|left| second.ranges().iter().map(move |right| (left, right)));
    let counts = pairs.map(|(left, right)| {
        (left.last().min(right.last()) + 1).saturating_sub(left.first().max(right.first()))
    });
    counts.map(u64::from).sum()
}
