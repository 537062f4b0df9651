//! The state of an upgrade: the limit of the feature level, and the age of a hold.

use group::{Group, Now};
use kv::RangeCopy;
use shards::Agent;

use crate::common_state::is_shard;

#[derive(Debug)]
pub(crate) struct Upgrade {
    /// The wall-clock time since which this node has run this release.
    pub(super) since_ms: u64,
}

impl Upgrade {
    /// Returns the highest level to which this node may raise its group, or 0 for any. `max` and `holds` are the
    /// present values of `feature-level-max` and `feature-level-hold`.
    pub(crate) fn level_limit(
        &self,
        group: &Group,
        agent: &Agent<RangeCopy>,
        max: u32,
        holds: bool,
    ) -> u32 {
        let (state, level) = (
            group.store().shards(),
            group.machine().feature_level().max(1),
        );
        let named = match state.cluster() == 0 && is_shard(group) {
            true => Some(agent.named_level().max(level)),
            false => agent.level_to_open(state).filter(|it| *it > level),
        };
        if let Some(named) = named {
            return if max == 0 { named } else { named.min(max) };
        }
        let config = group.config();
        let is_configured = config.holds_feature_level || config.feature_level_max != 0;
        match holds {
            true => level,
            false if max != 0 || is_configured => max,
            // A shard that was started without these settings must not end the way back for all.
            false => (agent.held_level_of_first(state)).map_or(0, |it| it.max(level)),
        }
    }

    /// Returns the time for which this node has known a higher level than its group has, or 0.
    pub(crate) fn held_seconds(&self, group: &Group, now: Now) -> u64 {
        match (1..group.config().feature_levels.newest).contains(&group.machine().feature_level()) {
            true => now.wall_ms.saturating_sub(self.since_ms) / 1_000,
            false => 0,
        }
    }
}
