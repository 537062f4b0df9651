//! A shard that is lost with all its disks, and the group that takes its place.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use group::{LoadedSnapshot, SnapshotLoader};
use raft::LogIndex;
use shards::{ShardId, Standing, Status};
use snapshot::{Directory, Meta, SnapshotError, Writer};
use vfs::MemVfs;

use crate::clients::dice::Dice;
use crate::judges::Shadow;
use crate::judges::shards::Owners;
use crate::report::FaultClass;
use crate::world::World;
use crate::world::node::{CLUSTER, DATA_DIR, GROUP};
use crate::world::shards::group::Stage;
use crate::world::shards::{Cluster, GROUPS_MAX};

impl Cluster {
    /// Stops a shard for good, and starts an empty or a restored group.
    pub(super) fn lose(&mut self, group: usize, class: FaultClass, dice: &mut Dice) {
        let Some(number) = self.losable(group) else {
            return;
        };
        self.struck(class, || format!("shard {number}, group {group}"));
        self.stop_lost(group);
        let ledger = self.groups[group].world.shadow.ledger();
        let restored = (class == FaultClass::ShardRestored).then(|| {
            let age_max = dice.pick(&[1, 10, 100, 1_000]).min(ledger.last().0);
            let state = Owners::state_at(ledger, LogIndex(ledger.last().0 - dice.below(age_max)));
            // A backup from before the first `add-shard` is a whole cluster, not a shard.
            match state.store().shards().is_sharded() {
                true => (group, state),
                false => (group, Owners::state_at(ledger, ledger.last())),
            }
        });
        let heir = self.start_group(restored);
        self.name_heir(heir, number);
    }

    pub(super) fn stop_lost(&mut self, group: usize) {
        self.stop_group(group, "its shard is lost");
        self.owners.lose(group);
        self.lost_us = Some(self.now_us);
    }

    /// Notes that a group is meant to take the place of a lost shard.
    pub(super) fn name_heir(&mut self, heir: usize, number: ShardId) {
        self.groups[heir].stage = Stage::Joining(Some(number));
        if number == ShardId::FIRST {
            self.first = heir;
        }
    }

    /// Returns the number of a shard that the operator could replace. A run loses at most one.
    fn losable(&self, group: usize) -> Option<ShardId> {
        let roster = self.owners.state(self.first).roster();
        let active = |group: usize| match self.groups[group].stage {
            Stage::Listed(number) => {
                (roster.get(number)?.status == Status::Active).then_some(number)
            }
            _ => None,
        };
        let is_adding = self
            .groups
            .iter()
            .any(|it| matches!(it.stage, Stage::Joining(_)));
        let has_deputy =
            (0..self.groups.len()).any(|it| active(it).is_some() && self.is_deputy(it));
        let can_replace = group != self.first || (has_deputy && !is_adding);
        active(group)
            .filter(|_| can_replace && !self.has_lost_shard() && self.groups.len() < GROUPS_MAX)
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

    pub(super) fn has_lost_shard(&self) -> bool {
        self.lost_us.is_some()
    }
}

impl World {
    /// Writes a lost world's state to the disks of this one, as `quorate restore` does. Returns it as read back.
    pub(super) fn restore_from(
        &mut self,
        lost: &World,
        mut state: LoadedSnapshot,
    ) -> LoadedSnapshot {
        state.close_shard();
        self.shadow = Shadow::after(lost.shadow.ledger(), state.meta.last.index);
        let members = self.nodes.iter().map(|it| (it.id, it.peer_addr.clone()));
        let members: BTreeMap<_, _> = members.collect();
        let head = group::adopt(&state.freeze().head, &members).expect("this release has made it");
        let meta = Meta {
            cluster: CLUSTER,
            group: GROUP,
            term: state.meta.last.term.0,
            index: state.meta.last.index.0,
            time_ms: state.meta.time_ms,
            head,
        };
        let mut read_back = None;
        for node in &self.nodes {
            read_back = write(&node.vfs, &meta, &state).expect("a new disk has no faults");
        }
        read_back.expect("a group has a node")
    }
}

fn write(
    vfs: &MemVfs,
    meta: &Meta,
    state: &LoadedSnapshot,
) -> Result<Option<LoadedSnapshot>, SnapshotError> {
    let directory = Directory::open(
        Arc::new(vfs.clone()),
        &Path::new(DATA_DIR).join("snapshots"),
    )?;
    let mut writer = Writer::create(&directory, meta)?;
    for block in state.freeze().frozen.blocks().map(Result::unwrap) {
        writer.block(&block)?;
    }
    writer.finish()?;
    Ok(directory
        .choose::<SnapshotLoader>((CLUSTER, GROUP), &mut |_, _| true)?
        .state)
}
