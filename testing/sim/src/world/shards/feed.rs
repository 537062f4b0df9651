//! A change feed across the shards. The operator creates it before the first `add-shard`, or during the moves.

use shards::feeds::Stored;

use crate::clients::dice::Dice;
use crate::judges::shards::feed;
use crate::world::shards::Cluster;

impl Cluster {
    /// Returns true if the operator's next step creates the feed.
    pub(super) fn is_feed_due(&self, dice: &mut Dice) -> bool {
        let is_missing = self.feed_created_us.is_none() && !self.is_healing;
        let is_due = |due_us| match self.owners.state(self.first).is_sharded() {
            // The command fails without the first shard, so the operator needs turns for its replacement.
            true => self.now_us >= due_us && dice.percent(50),
            false => due_us == 0,
        };
        is_missing && self.plan.feed_us.is_some_and(is_due)
    }

    /// Describes an outbox that has entries.
    pub(super) fn missing_entries(&self) -> Option<String> {
        self.listed().into_iter().find_map(|group| {
            let feeds = self.owners.store(group).state();
            let mut outboxes = feeds.progress().outboxes.keys();
            let numbers =
                outboxes.find_map(|it| Some(feeds.numbers(*it)).filter(|it| !it.is_empty()))?;
            Some(format!(
                "group {group} has not sent the entries {numbers:?} of its feed"
            ))
        })
    }

    /// Compares the feed with the cluster. Call it when no entry is missing.
    pub(super) fn judge_feed(&mut self) {
        let Some(created_us) = self
            .feed_created_us
            .filter(|_| self.report.failure.is_none())
        else {
            return;
        };
        let store_of = |slot| {
            let mut groups = self.listed().into_iter();
            let owner = groups.find(|group| self.owners.served(*group).contains(slot));
            owner.map(|group| self.owners.store(group))
        };
        match feed::check(
            store_of,
            (&self.records.modelled, created_us),
            self.has_lost_shard(),
        ) {
            Ok(count) => self.report.shards.fed += count as u64,
            Err(violation) => self.fail(violation),
        }
    }
}
