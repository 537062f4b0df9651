//! Writes the cluster's settings from the leader's configuration, and the members' free memory, into the log.

use group::Group;
use kv::CONFIGURED_PREFIX;

use crate::node::{Gateway, Node};
use crate::settings::{ClusterSetting, QUORATE_SET};

impl Gateway {
    /// Sets the cluster's settings from this node's configuration.
    pub fn configure_cluster(&mut self, settings: Vec<ClusterSetting>) {
        self.cluster_settings = settings;
    }

    /// Returns the configured values that have not reached the log.
    pub(crate) fn changed_settings(&self, group: &Group) -> impl Iterator<Item = &ClusterSetting> {
        let settings = self.cluster_settings.iter();
        settings.filter(|it| group.store().configured_setting(it.setting) != Some(it.value))
    }
}

impl Node<'_> {
    /// As the leader, writes the changed values. Until they are applied, each tick writes them again.
    pub(super) fn write_configured_settings(&mut self) {
        let may_write = self.group.raft().is_leader() && !self.group.consensus().disk_full;
        if !may_write || !self.is_ready() {
            return;
        }
        let level = self.group.machine().feature_level();
        let settings = self.gateway.changed_settings(self.group);
        let settings = settings.filter(|it| it.setting.feature_level <= level);
        let pairs = settings.flat_map(|it| {
            [
                format!("{CONFIGURED_PREFIX}{}", it.setting.name),
                it.text.clone(),
            ]
        });
        let pairs: Vec<String> = pairs.collect();
        if !pairs.is_empty() {
            // The empty name marks a write of the node itself, which needs no user's rights.
            let mut args: Vec<&[u8]> = vec![b"", b"SET"];
            args.extend(pairs.iter().map(String::as_bytes));
            self.gateway.outbox.push_own(QUORATE_SET, args.into_iter());
        }
    }

    /// Writes a new room, unless the last one is still on its way.
    pub(super) fn write_memory_room(&mut self, room: Option<kv::MemoryRoom>) {
        let outbox = &mut self.gateway.outbox;
        let is_pending =
            outbox.last_applied() < self.gateway.room_sequence && outbox.unapplied_bytes() > 0;
        if let Some(room) = room.filter(|_| !is_pending && !self.group.consensus().disk_full) {
            self.gateway.room_sequence = outbox.next_sequence();
            outbox.push_own(QUORATE_SET, room.to_args().iter().map(Vec::as_slice));
        }
    }
}
