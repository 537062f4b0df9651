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
    /// Returns true once this node has applied a level at which it serves.
    #[inline]
    pub fn has_reached_floor(&self) -> bool {
        self.machine.feature_level() >= self.config.feature_levels.floor()
    }

    /// As the leader, raises the cluster's level to the floor, or to a higher one that all members know.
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
        // The rest of the log may raise the level. The limit of a shard depends on its applied state.
        if !self.raft.has_applied_current_term() {
            return;
        }
        let level = self.machine.feature_level();
        let next = match self.has_reached_floor() {
            true => self.common_level(max),
            false => Some(self.config.feature_levels.floor()),
        };
        let Some(next) = next else {
            return;
        };
        let (payload, time_ms) = (features::encode(next), self.stamp_ms().unwrap_or(0));
        if let Ok(id) = self.raft.propose(EntryKind::FeatureLevel, payload, time_ms) {
            tracing::info!(from = level, to = next, "raising the feature level");
            self.raise = Some(Raise {
                index: id.index,
                level: next,
            });
        }
    }

    /// Returns the highest level that all members know and `max` allows, if it is above the cluster's.
    fn common_level(&self, max: u32) -> Option<u32> {
        // A node that is being added may know a lower level.
        if self.is_changing() {
            return None;
        }
        let mut members = self.raft.conf().members();
        members.retain(|id| !self.is_standby(*id) || self.is_connected(*id));
        let known = members.iter().map(|id| {
            let member = self.members.get(id)?;
            member.connected.then_some(member.feature_level)
        });
        features::next_level(self.machine.feature_level(), max, known)
    }

    /// Checks that these levels include the floor, the applied level, and any level that this leader is
    /// raising the cluster to.
    pub(super) fn check_levels(&self, levels: FeatureLevels) -> Result<(), FeatureLevelError> {
        let floor = self.config.feature_levels.floor();
        let raised = self.raise.map_or(floor, |raise| raise.level);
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
