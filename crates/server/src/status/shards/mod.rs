//! The status of a sharded cluster.
//!
//! The rows of a [`Status`] are the nodes of one shard. Its leader hears all other shards, so any node
//! can describe them without asking anybody.
//!
//! | module | job |
//! |---|---|
//! | `info` | declares a node's view of the shards |
//! | `watch` | builds that view |
//! | `problems` | finds the faults |
//! | `faces` | prints the shards as text, JSON and HTML |

mod faces;
mod info;
mod problems;
mod watch;

use std::collections::BTreeSet;

use shards::{SLOT_COUNT, ShardId, Standing};

pub use self::faces::uneven_text;
pub(crate) use self::info::{Membership, ShardInfo, ShardTable};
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
        let slots = match (table.slots_down(), table.shards.len()) {
            (0, 1) => "all slots".to_owned(),
            (0, count) => format!("all slots on {count} shards"),
            (down_count, _) => {
                let served = grouped(SLOT_COUNT.saturating_sub(down_count).into());
                format!("only {served} of {} slots", grouped(SLOT_COUNT.into()))
            }
        };
        format!("Serving {slots}. In {name}")
    }

    /// Returns " of shard 2" for a heading, or nothing in an unsharded cluster.
    pub(super) fn of_shard(&self) -> String {
        let name = self.membership().map(Membership::name);
        name.map_or(String::new(), |name| format!(" of {name}"))
    }

    fn membership(&self) -> Option<&Membership> {
        self.authority()?.shell.membership.as_ref()
    }

    /// Returns the leader's view of the shards, or else the best of another node.
    fn shard_table(&self) -> Option<&ShardTable> {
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

    /// Returns true if the node belongs to a shard, be it open or not.
    pub fn is_sharded(&self) -> bool {
        self.shell.membership.is_some()
    }
}

#[cfg(test)]
mod tests;
