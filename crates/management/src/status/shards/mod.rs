//! The status of a sharded cluster.
//!
//! The rows of a [`Status`] are the nodes of one shard. Its leader hears all other shards, so any node
//! can describe them without asking anybody.
//!
//! | module | job |
//! |---|---|
//! | `info` | declares a node's view of the shards |
//! | `watch` | builds that view |
//! | `bulletins` | adds what the other shards say about themselves |
//! | `changes` | adds the events of the cluster as a whole |
//! | `loans` | measures and lists the operations across shards |
//! | `newcomers` | tells waiting shards from those that were just added |
//! | `problems` | finds the faults |
//! | `faces` | prints the shards as text, JSON and HTML |

mod bulletins;
mod changes;
mod faces;
mod info;
mod loans;
mod newcomers;
mod problems;
mod watch;

use std::collections::BTreeSet;

use shards::{SLOT_COUNT, ShardId, Standing};

pub(super) use self::bulletins::Bulletins;
pub(super) use self::changes::ShardChanges;
pub use self::faces::uneven_text;
pub(super) use self::info::Figures;
pub(crate) use self::info::Membership;
pub use self::info::{ShardInfo, ShardTable};
pub(super) use self::loans::{LoanReport, LoanWatch};
pub(super) use self::newcomers::Newcomers;
pub(super) use self::watch::ShardWatch;
use super::{NodeInfo, Status, grouped};

impl Status {
    /// Returns true if this shard is healthy and open, and every other shard with slots answers.
    pub fn serves_all_slots(&self) -> bool {
        let is_open = self.membership().is_none_or(Membership::is_open);
        let down_count = self.shard_table().map_or(0, ShardTable::slots_down);
        self.is_healthy() && is_open && down_count == 0
    }

    /// Returns the reason why slots move or the shards differ in size, if there is one.
    pub fn imbalance(&self) -> Option<String> {
        self.reason_against(ShardTable::is_balanced)
    }

    /// Returns the reason why slots move or still have to, if there is one.
    pub fn unrest(&self) -> Option<String> {
        self.reason_against(ShardTable::is_resting)
    }

    fn reason_against(&self, goal: fn(&ShardTable) -> bool) -> Option<String> {
        let membership = self.membership()?;
        let Some(table) = self.shard_table().filter(|_| membership.is_open()) else {
            return Some(self.sentence());
        };
        if goal(table) {
            return None;
        }
        let problem = self.shard_problems().into_iter().next();
        let reason = problem.map(|problem| problem.text);
        reason.or_else(|| Some(table.notes().join("; ")))
    }

    /// Returns the beginning of the verdict on a shard that takes writes.
    pub(super) fn serving(&self) -> String {
        let Some(membership) = self.membership() else {
            return "Serving".to_owned();
        };
        let name = membership.name();
        let table = match (membership.standing, self.shard_table()) {
            (Standing::Closed, _) => return format!("Not serving, {name} is closed"),
            (Standing::Retired, _) => return format!("Not serving, {name} has left its cluster"),
            (_, Some(table)) if table.is_current() => table,
            _ => return format!("Serving as {name}"),
        };
        let verdict = match (
            table.slots_down(),
            self.hindered_shards().next(),
            table.shards.len(),
        ) {
            (0, None, 1) => "Serving all slots".to_owned(),
            (0, None, count) => format!("Serving all slots on {count} shards"),
            (0, Some((shard, hindrance)), _) => format!("{hindrance} in shard {}", shard.number),
            (down_count, ..) => {
                let [down, all] = [down_count, SLOT_COUNT].map(|count| grouped(count.into()));
                format!("Not serving {down} of {all} slots")
            }
        };
        format!("{verdict}. In {name}")
    }

    /// Returns the number of slots that no shard serves, as far as this shard knows.
    pub(super) fn slots_down(&self) -> u16 {
        let table = self.shard_table().filter(|it| it.is_current());
        table.map_or(0, |it| it.slots_down())
    }

    /// Returns the other shards that do not take every write, each with the reason.
    pub(super) fn hindered_shards(&self) -> impl Iterator<Item = (&ShardInfo, &str)> {
        self.other_shards()
            .filter_map(|shard| Some((shard, shard.hindrance()?)))
    }

    pub(super) fn other_shards(&self) -> impl Iterator<Item = &ShardInfo> {
        let own = self.membership().and_then(|it| it.number);
        let shards = self
            .shard_table()
            .into_iter()
            .flat_map(|it| it.shards.values());
        shards.filter(move |shard| Some(shard.number) != own)
    }

    /// Returns the number of each other shard, and the client address of its last known leader.
    pub fn other_leaders(&self) -> impl Iterator<Item = (u32, &str)> {
        self.other_shards()
            .map(|it| (it.number.0, it.leader.as_str()))
    }

    /// Returns the feature levels that the other shards have reported.
    pub(super) fn other_levels(&self) -> impl Iterator<Item = u64> {
        self.other_shards().filter_map(ShardInfo::level)
    }

    /// Returns "shard 2", or `None` in an unsharded cluster.
    pub(super) fn shard_name(&self) -> Option<String> {
        self.membership().map(Membership::name)
    }

    /// Returns " in shard 2" for a sentence, or nothing in an unsharded cluster.
    pub(super) fn in_shard(&self) -> String {
        self.shard_name()
            .map_or(String::new(), |name| format!(" in {name}"))
    }

    /// Returns " of shard 2" for a heading, or nothing in an unsharded cluster.
    pub(super) fn of_shard(&self) -> String {
        self.shard_name()
            .map_or(String::new(), |name| format!(" of {name}"))
    }

    fn membership(&self) -> Option<&Membership> {
        self.authority()?.shell.membership.as_ref()
    }

    /// Returns the leader's view of the shards, or else the best of another node.
    pub(super) fn shard_table(&self) -> Option<&ShardTable> {
        let tables = self.nodes().filter_map(|node| {
            let table = node.shell.shard_table.as_ref()?;
            Some((
                (table.is_current(), node.is_leader(), node.raft.applied),
                table,
            ))
        });
        tables.max_by_key(|(rank, _)| *rank).map(|(_, table)| table)
    }

    /// Returns the peer addresses of the new shards. Each tells only one node that it waits.
    fn waiting_shards(&self) -> BTreeSet<&str> {
        let addresses = self.nodes().flat_map(|node| &node.shell.waiting_shards);
        addresses.flat_map(|it| it.split_whitespace()).collect()
    }
}

impl ShardInfo {
    pub(super) fn level(&self) -> Option<u64> {
        Some(self.figures?.level)
    }
}

impl NodeInfo {
    /// Returns the number of the node's shard. An unsharded cluster counts as the first shard, and
    /// a new shard as the last.
    pub fn shard_rank(&self) -> u32 {
        match &self.shell.membership {
            Some(membership) => membership.number.map_or(u32::MAX, |number| number.0),
            None => ShardId::FIRST.0,
        }
    }

    /// Returns true if the two nodes belong to different shards.
    pub fn is_of_another_shard(&self, other: &NodeInfo) -> bool {
        // A node that lags may not know its shard's number yet.
        let histories = [self.history(), other.history()];
        let is_same_group = histories[0] == histories[1] || histories.contains(&"");
        !is_same_group && self.shard_rank() != other.shard_rank()
    }

    /// Returns true if the node belongs to a new, recovered or restored shard that no cluster has added.
    pub fn awaits_enrolment(&self) -> bool {
        (self.shell.membership.as_ref()).is_some_and(|it| !it.is_enrolled)
    }

    /// Returns true if the node belongs to a shard, be it open or not.
    pub fn is_sharded(&self) -> bool {
        self.shell.membership.is_some()
    }
}

#[cfg(test)]
mod tests;
