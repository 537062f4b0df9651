//! Writes the cluster's settings from the leader's configuration, and the members' room, into the log.

use kv::{CONFIGURED_PREFIX, CommandId, Setting};

use crate::encoding::push_command;
use crate::replica::Replica;
use crate::waits::NOBODY;

/// The command that changes settings of the cluster.
pub(crate) const QUORATE_SET: CommandId = CommandId(760);

/// A valid value for a setting of the whole cluster.
#[derive(Clone, Debug)]
pub struct ClusterSetting {
    setting: &'static Setting,
    value: u64,
    text: String,
}

impl ClusterSetting {
    /// Parses a name and a value as CONFIG SET does.
    ///
    /// # Errors
    /// Returns the reason if the name or the value is not valid.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let setting = Setting::named(name.as_bytes()).ok_or("not a setting of the cluster")?;
        Ok(ClusterSetting {
            setting,
            value: setting.parse(text.as_bytes())?,
            text: text.to_owned(),
        })
    }
}

impl Replica {
    /// Sets the values from this node's configuration. While the node leads, it writes each value to
    /// the log that differs from the last configured one.
    pub fn configure_cluster(&mut self, settings: Vec<ClusterSetting>) {
        self.gateway.cluster_settings = settings;
    }

    /// Returns true if the node has caught up, and its configured values have reached the log.
    pub(crate) fn has_current_settings(&self) -> bool {
        self.is_ready() && self.changed_settings().next().is_none()
    }

    /// Called every tick. Until the values are applied it writes them again, which has no effect.
    pub(crate) fn write_configured_settings(&mut self) {
        let may_write = self.group.raft.is_leader() && !self.group.consensus.disk_full;
        if !may_write || !self.is_ready() {
            return;
        }
        let level = self.group.machine.feature_level();
        let settings = self
            .changed_settings()
            .filter(|it| it.setting.feature_level <= level);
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
            self.write_set(&args);
        }
    }

    /// Called every tick. Writes a new room, unless the last one is still on its way.
    pub(crate) fn write_memory_room(&mut self) {
        let (room, outbox) = (self.group.changed_room(), &self.gateway.outbox);
        let is_pending = outbox.last_applied() < self.group.memories.written_sequence
            && outbox.unapplied_bytes() > 0;
        if let Some(room) = room.filter(|_| !is_pending && !self.group.consensus.disk_full) {
            self.group.memories.written_sequence = outbox.next_sequence();
            self.write_set(&room.to_args().each_ref().map(Vec::as_slice));
        }
    }

    fn write_set(&mut self, args: &[&[u8]]) {
        let gathering = self.gateway.outbox.gathering();
        gathering.plan.write(NOBODY);
        push_command(gathering.records(), QUORATE_SET, 0, args.iter().copied());
    }

    fn changed_settings(&self) -> impl Iterator<Item = &ClusterSetting> {
        let store = &self.group.machine.store;
        let settings = self.gateway.cluster_settings.iter();
        settings.filter(|it| store.configured_setting(it.setting) != Some(it.value))
    }
}
