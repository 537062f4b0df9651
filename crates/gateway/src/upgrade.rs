//! The state of an upgrade: the limit of the feature level, the age of a hold, and the settings that wait.

use group::Group;
use group::entry::features::FeatureLevels;

use crate::node::{Gateway, Node};
use crate::setting_checks::HELD_TOGETHER;
use crate::settings::ClusterSetting;
use crate::users::shards::{is_shard, owns_common_state};

const USER_FIELD: &str = "tls-auth-clients-user";

impl Gateway {
    /// Sets `feature-level-hold`, and the wall-clock time of this node's upgrade.
    pub fn hold_feature_level(&mut self, holds: bool, since_ms: Option<u64>) {
        self.settings.holds_feature_level = holds;
        (self.started_with_hold, self.upgraded_ms) = (holds, since_ms);
    }

    /// Returns the highest level to which this node may raise its group, or 0 for any.
    pub fn feature_level_limit(&self, group: &Group) -> u32 {
        let (state, agent) = (group.store().shards(), &self.sharding.agent);
        let (level, max) = (
            group.machine().feature_level().max(1),
            self.settings.feature_level_max,
        );
        let named = match state.cluster() == 0 && is_shard(group) {
            true => Some(agent.named_level().max(level)),
            false => agent.level_to_open(state).filter(|it| *it > level),
        };
        if let Some(named) = named {
            return if max == 0 { named } else { named.min(max) };
        }
        match self.settings.holds_feature_level {
            true => level,
            false if max != 0 || self.started_with_hold || self.config.feature_level_max != 0 => {
                max
            }
            // A shard that was started without these settings must not end the way back for all.
            false => (agent.held_level_of_first(state)).map_or(0, |it| it.max(level)),
        }
    }

    /// Returns the time for which this node has known a higher level than its group has, or 0.
    pub(crate) fn held_seconds(&self, group: &Group) -> u64 {
        let since_ms = self.upgraded_ms.unwrap_or(self.started.wall_ms);
        match (1..self.config.feature_levels.newest).contains(&group.machine().feature_level()) {
            true => self.now.wall_ms.saturating_sub(since_ms) / 1_000,
            false => 0,
        }
    }

    /// Returns the level that a configured value of the cluster waits for, if it does.
    ///
    /// The values of [`HELD_TOGETHER`] wait for each other, unless the later one would change nothing.
    pub(crate) fn awaited_level(&self, group: &Group, value: &ClusterSetting) -> Option<u32> {
        let is_bound = |it: &ClusterSetting| HELD_TOGETHER.contains(&it.setting.name);
        let partners = self.changed_settings(group).filter(|it| {
            is_bound(value) && is_bound(it) && group.store().setting(it.setting) != it.value
        });
        let partners = partners.map(|it| it.setting.level_of(it.value));
        let level = partners.fold(value.setting.level_of(value.value), u32::max);
        (level > group.machine().feature_level()).then_some(level)
    }
}

impl Node<'_> {
    /// Describes each setting of this node that waits for a feature level.
    pub(crate) fn waiting_settings(&self) -> Vec<String> {
        let (gateway, group) = (&*self.gateway, self.group);
        let level = group.machine().feature_level();
        // A shard that waits for its enrolment has yet to get the cluster's level.
        if level == 0 || (group.store().shards().cluster() == 0 && is_shard(group)) {
            return Vec::new();
        }
        let shared = gateway
            .changed_settings(group)
            .filter(|it| owns_common_state(group) && group.store().setting(it.setting) != it.value);
        let shared = shared.filter_map(|it| {
            let needed = gateway.awaited_level(group, it)?;
            let is_bound = it.setting.level_of(it.value) <= level;
            Some((it.setting.name, it.text.as_str(), needed, is_bound))
        });
        let user_field = gateway.config.info.parameters.get(USER_FIELD);
        let user_field = user_field.map_or("", String::as_str);
        let own = [
            ("region", group.configured_region(), levels::REGIONS, false),
            (USER_FIELD, user_field, levels::LOGINS, false),
        ];
        let own = own
            .into_iter()
            .filter(|it| !it.1.is_empty() && it.2 > level);
        let lines = shared.chain(own).map(|(name, text, needed, is_bound)| {
            let needed = FeatureLevels::name(needed.into());
            match is_bound {
                true => format!(
                    "{name} {text} waits with another setting of memory for feature {needed}"
                ),
                false => format!("{name} {text} waits for feature {needed}"),
            }
        });
        lines.collect()
    }
}
