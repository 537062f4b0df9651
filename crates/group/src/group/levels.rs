//! The cluster's feature level: raised by the leader, followed by all. The rule is [`crate::entry::features`].

use raft::{Entry, EntryKind, LogIndex};

use crate::entry::bootstrap::Bootstrap;
use crate::entry::features::{self, FeatureLevelError, FeatureLevels};

use super::Group;

/// This leader's unapplied entry that raises the level.
#[derive(Clone, Copy, Debug)]
pub(super) struct Raise {
    index: LogIndex,
    level: u32,
}

impl Group {
    /// As the leader, raises the cluster's level if all members know a higher one.
    pub(crate) fn raise_level(&mut self, max: u32) {
        if !self.raft.is_leader() {
            self.raise = None;
            return;
        }
        let applied = self.consensus.applied;
        if self.raise.is_some_and(|raise| raise.index > applied) {
            return;
        }
        self.raise = None;
        // A node that is being added may know a lower level. The limit of a shard depends on its applied state.
        if self.is_changing() || !self.raft.has_applied_current_term() {
            return;
        }
        let mut members = self.raft.conf().members();
        members.retain(|id| !self.is_standby(*id) || self.is_connected(*id));
        let known = members.iter().map(|id| {
            let member = self.members.get(id)?;
            member.connected.then_some(member.feature_level)
        });
        let level = self.machine.feature_level();
        let Some(next) = features::next_level(level, max, known) else {
            return;
        };
        let (payload, time_ms) = (features::encode(next), self.stamp_ms().unwrap_or(0));
        if let Ok(id) = self.raft.propose(EntryKind::FeatureLevel, payload, time_ms) {
            tracing::info!(
                from = level,
                to = next,
                "all nodes support a higher feature level"
            );
            self.raise = Some(Raise {
                index: id.index,
                level: next,
            });
        }
    }

    /// Checks that these levels include the applied level, and any level that this leader is
    /// raising the cluster to.
    pub(super) fn check_levels(&self, levels: FeatureLevels) -> Result<(), FeatureLevelError> {
        let raised = self.raise.map_or(0, |raise| raise.level);
        levels.check(raised.max(self.machine.feature_level()))
    }

    /// Stops the node before it writes or acknowledges an entry with an unsupported level.
    pub(super) fn check_level_of(&mut self, entry: &Entry) {
        let level = match entry.kind {
            EntryKind::FeatureLevel => features::decode(&entry.payload),
            EntryKind::Bootstrap => {
                Ok(Bootstrap::decode(&entry.payload).map_or(0, |record| record.feature_level))
            }
            _ => return,
        };
        if let Err(error) = level.and_then(|level| self.config.feature_levels.check(level)) {
            self.fatal = Some(error.to_string());
        }
    }

    /// Applies an entry that raises the level. Two leaders may both have raised it: it never falls.
    pub(crate) fn apply_feature_level(&mut self, payload: &[u8]) {
        let known = self.config.feature_levels;
        let level = features::decode(payload).and_then(|level| known.check(level).map(|()| level));
        match level {
            Ok(level) => {
                let before = self.machine.feature_level();
                if self.machine.raise_feature_level(level) {
                    tracing::info!(from = before, to = level, "the feature level was raised");
                    self.changes.mark_dirty();
                }
            }
            Err(error) => self.fatal = Some(error.to_string()),
        }
    }
}
