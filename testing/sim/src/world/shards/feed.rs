//! A change feed across the shards. The operator creates it before the first `add-shard`, or during the moves.

use shards::feeds::Stored;

use crate::clients::dice::Dice;
use crate::history::{Outcome, Reply};
use crate::judges::shards::feed::{self, NAME, OPTIONS};
use crate::world::shards::Cluster;

impl Cluster {
    /// Returns the command that creates the feed, if that is the operator's next. Also returns its group.
    pub(super) fn create_feed(&self, dice: &mut Dice) -> Option<(usize, String)> {
        let due_us = self.plan.feed_us.filter(|_| !self.is_healing)?;
        let is_due = match self.owners.state(self.first).is_sharded() {
            // The command fails without the first shard, so the operator needs turns for its replacement.
            true => self.now_us >= due_us && dice.percent(50),
            false => due_us == 0,
        };
        (is_due && self.feed_created_us().is_none()).then(|| {
            (
                dice.pick(&self.listed()),
                format!("QUORATE FEED CREATE {NAME} {OPTIONS}"),
            )
        })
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
        let created_us = self.feed_created_us();
        let Some(created_us) = created_us.filter(|_| self.report.failure.is_none()) else {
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

    fn feed_created_us(&self) -> Option<u64> {
        let created = Outcome::Done(vec![Reply::Text(b"OK".into())]);
        let mut operations = self.records.others.operations.iter();
        let is_feed = |command: &[Vec<u8>]| command.get(1).is_some_and(|it| it == b"FEED");
        operations
            .find(|it| is_feed(&it.commands[0]) && it.outcome == created)?
            .completed_us
    }
}
