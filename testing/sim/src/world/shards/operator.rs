//! The operator, who keeps between one and four shards, and changes their number without waiting for rest.
//! In a run with many shards, the operator works towards one number at a time.

use shards::{ShardId, Standing, Status};

use crate::clients::dice::Dice;
use crate::report::FaultClass;
use crate::world::World;
use crate::world::shards::Cluster;
use crate::world::shards::group::{Place, Stage};

/// The most shards that are not removed.
const SHARDS_MAX: usize = 4;

/// The most groups that the operator starts. A trace has room for their nodes.
pub(super) const GROUPS_MAX: usize = 20;

/// The longest time for which a removed shard runs on.
const LINGER_US: u64 = 5_000_000;

/// The chance that the operator's next act takes a removal back, if a shard leaves.
const STAY_PERCENT: u64 = 15;

impl Cluster {
    /// Returns the operator's next command, and the group that gets it.
    pub(super) fn operate(&mut self, dice: &mut Dice) -> Option<(usize, String)> {
        self.survey();
        self.tend_groups();
        let joining = self
            .groups
            .iter()
            .position(|it| matches!(it.stage, Stage::Joining(_)));
        if let Some(group) = joining {
            return Some(self.enrolment(group, dice));
        }
        if self.is_healing {
            return self.repeated_removal();
        }
        if let Some(command) = self.taken_back_removal(dice) {
            return Some((self.first, command));
        }
        let spare = self.groups.iter().position(|it| it.stage == Stage::Spare);
        if spare.is_none() && self.groups.len() < GROUPS_MAX {
            self.start_group(None);
        }
        let roster = self.owners.state(self.first).roster();
        let active = roster
            .shards()
            .filter(|(_, it)| it.status == Status::Active);
        let mut others: Vec<ShardId> = active.map(|(number, _)| number).collect();
        others.retain(|number| *number != ShardId::FIRST);
        let adds = match self.wanted_count {
            Some(count) if others.len() + 1 == count => return None,
            Some(count) => others.len() < count,
            None => {
                let may_add = spare.is_some() && roster.shards().count() < SHARDS_MAX;
                may_add && (others.is_empty() || dice.percent(55))
            }
        };
        if let Some(group) = spare.filter(|_| adds) {
            self.groups[group].stage = Stage::Joining(None);
            self.struck(FaultClass::ShardAdded, || format!("group {group}"));
            return Some(self.enrolment(group, dice));
        }
        // A shard that leaves before it has got slots would test little.
        let has_slots = |number: &ShardId| {
            let group = self
                .groups
                .iter()
                .position(|it| it.stage == Stage::Listed(*number));
            group.is_some_and(|group| !self.owners.served(group).is_empty())
        };
        let number = (!others.is_empty()).then(|| dice.pick(&others))?;
        if !has_slots(&number) && dice.percent(90) {
            return None;
        }
        self.struck(FaultClass::ShardRemoved, || format!("shard {number}"));
        Some((self.first, format!("QUORATE SHARD REMOVE {number}")))
    }

    /// Sometimes returns the command that keeps a leaving shard after all.
    fn taken_back_removal(&mut self, dice: &mut Dice) -> Option<String> {
        let shards = self.owners.state(self.first).roster().shards();
        let leaving = Vec::from_iter(shards.filter(|(_, it)| it.status >= Status::Leaving));
        if leaving.is_empty() || self.wanted_count.is_some() || !dice.percent(STAY_PERCENT) {
            return None;
        }
        let (number, shard) = dice.pick(&leaving);
        let command = format!("QUORATE SHARD ADD {}", shard.contact.leader()?.peer_address);
        self.struck(FaultClass::ShardKept, || format!("shard {number}"));
        Some(command)
    }

    /// Repeats the removal of a retired shard that still holds notices, as `remove-shard` does.
    fn repeated_removal(&self) -> Option<(usize, String)> {
        let mut states = self.listed().into_iter().map(|it| self.owners.state(it));
        let number = states.find(|it| it.late_notice_count() > 0)?.number()?;
        Some((self.first, format!("QUORATE SHARD REMOVE {number}")))
    }

    fn enrolment(&mut self, group: usize, dice: &mut Dice) -> (usize, String) {
        let world = &self.groups[group].world;
        let address = &world.nodes[dice.below(world.swarm.nodes as u64) as usize].peer_addr;
        let command = format!("QUORATE SHARD ADD {address}");
        let (asked, command) = match self.groups[group].stage {
            Stage::Joining(Some(lost)) => {
                let asked = self.deputy().filter(|_| lost == ShardId::FIRST);
                (
                    asked.unwrap_or(self.first),
                    format!("{command} REPLACE {lost} ACCEPT-LOSS"),
                )
            }
            _ => (self.first, command),
        };
        self.correct_shard_of(group, asked);
        (asked, command)
    }

    /// Restarts a new group with a node of the `asked` shard in `shard-of`, if the node there has left the cluster.
    fn correct_shard_of(&mut self, group: usize, asked: usize) {
        let state = self.owners.state(asked);
        let own = state.number().and_then(|it| state.roster().get(it));
        let node = own.and_then(|it| it.contact.leader());
        // Restored data names its cluster, unless it is older than the shard's enrolment.
        let names_cluster = self.owners.state(group).number().is_some();
        let shard = self.groups[group].world.swarm.shard.as_mut();
        let Some((shard, node)) = shard.zip(node).filter(|_| state.is_member()) else {
            return;
        };
        let is_listed = (state.roster().shards())
            .flat_map(|(_, it)| &it.contact.members)
            .any(|it| it.peer_address.parse().ok() == shard.shard_of);
        if names_cluster || is_listed {
            return;
        }
        shard.shard_of = node.peer_address.parse().ok();
        self.with_world(group, |world| {
            world.stop_all("it gets another shard-of");
            world.start_all();
        });
    }

    fn deputy(&self) -> Option<usize> {
        self.listed().into_iter().find(|it| self.is_deputy(*it))
    }

    /// Returns true if a group can enrol a new first shard. Without the users, it takes no such command.
    pub(super) fn is_deputy(&self, group: usize) -> bool {
        let state = self.owners.state(group);
        let has_users = self.owners.store(group).state().common_version() > 0;
        group != self.first
            && state.standing() == Standing::Open
            && !state.is_drained()
            && has_users
    }

    /// Notes the groups that the first shard has listed, and stops those that have retired.
    pub(super) fn survey(&mut self) {
        for group in 0..self.groups.len() {
            let roster = self.owners.state(self.first).roster();
            let is_at = |address: &str| Place::of(address).is_some_and(|it| it.group == group);
            let mut shards = roster.shards();
            let listed =
                shards.find(|(_, it)| it.contact.members.iter().any(|it| is_at(&it.peer_address)));
            let listed = listed.map(|(number, _)| number);
            drop(shards);
            let state = self.owners.state(group);
            let is_done = state.standing() == Standing::Retired && state.late_notice_count() == 0;
            match (self.groups[group].stage, listed) {
                (Stage::Joining(_), Some(number)) if state.cluster() != 0 => {
                    self.groups[group].stage = Stage::Listed(number);
                }
                (Stage::Listed(_), None) if is_done => {
                    let removed = &mut self.groups[group];
                    let done_us = *removed.done_us.get_or_insert(self.now_us);
                    if removed.world.has_settled_pops() || self.now_us >= done_us + LINGER_US {
                        self.stop_group(group, "its shard was removed");
                    }
                }
                _ => {}
            }
        }
    }
}

impl World {
    /// Returns true if no node can still have an element to put back. An operator stops a removed shard a
    /// little later than that.
    fn has_settled_pops(&self) -> bool {
        self.nodes.iter().enumerate().all(|(node, place)| {
            let connections = self.connections.iter();
            let count = connections
                .filter(|it| it.node == node && it.session.is_some())
                .count();
            place
                .process
                .as_ref()
                .map(|it| it.replica.metrics())
                .is_none_or(|it| {
                    it.clients == count as u64
                        && it.batches_unapplied + it.relay_batches_unanswered == 0
                })
        })
    }
}
