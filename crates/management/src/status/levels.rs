//! The progress of an upgrade: the feature level, and the way back.

use std::collections::BTreeMap;

use group::entry::features::FeatureLevels;
use shards::ShardId;

use super::problems::{Problem, Severity};
use super::text::{Reader, counted};
use super::{Absence, NodeInfo, Status, node_list};

/// This limit equals that of the alert in packaging/monitoring.
const HELD_SECONDS_MAX: u64 = 7 * 86_400;

impl NodeInfo {
    /// Returns the highest feature level that its program knows.
    pub fn known_feature_level(&self) -> u64 {
        self.raft.level_known
    }

    /// Returns the settings with which it holds the level back, each with the value that ends that.
    pub fn level_holds(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let is_capped = (1..self.raft.level_known).contains(&self.raft.level_max);
        let cap = is_capped.then_some(("feature-level-max", "0"));
        cap.into_iter().chain(
            self.raft
                .holds_level
                .then_some(("feature-level-hold", "no")),
        )
    }
}

impl Status {
    pub(super) fn level(&self) -> u64 {
        self.nodes().map(|node| node.raft.level).max().unwrap_or(0)
    }

    /// Returns true if no shard has reached the level of the newest program. `None` if no node tells.
    pub(super) fn can_roll_back(&self) -> Option<bool> {
        // This program counts too, because another shard may already run it.
        let known = self.nodes().map(|node| node.raft.level_known);
        let known = known.fold(FeatureLevels::OF_THIS_RELEASE.newest.into(), u64::max);
        (self.level() > 0).then(|| self.highest_level() < known)
    }

    /// Describes the way back. A person needs that line only while an upgrade is unfinished.
    pub(super) fn rollback_line(&self, reader: Reader) -> Option<String> {
        let level = self.highest_level();
        Some(match self.can_roll_back()? {
            true => match FeatureLevels::release(level) {
                Some(release) => format!("a rollback is possible, to release {release}"),
                None => format!("a rollback is possible, to the release of level {level}"),
            },
            false if reader == Reader::Person && self.level() == level => return None,
            false => "no rollback is possible: the features of this release are on".to_owned(),
        })
    }

    /// Explains why the feature level stays, if some node knows a higher one.
    pub(super) fn level_line(&self) -> Option<String> {
        let level = self.level();
        let known = self.nodes().map(|node| node.raft.level_known);
        let next = known.filter(|known| *known > level).min()?;
        let behind = self.rows.iter().filter(|row| match &row.node {
            Ok(node) => node.raft.level_known <= level,
            Err(absence) => *absence == Absence::Unreported,
        });
        let away = self.rows.iter().filter(|row| !row.is_up());
        let hold = self
            .leader_info()
            .and_then(|it| Some((it.id, it.level_holds().next()?.0)));
        let mut upgraded = self.nodes().filter(|it| it.raft.level_known > level);
        let rises = match upgraded.all(|it| it.level_holds().next().is_some()) {
            true => "it can rise",
            false => "it rises",
        };
        let next = FeatureLevels::name(next);
        let why = if self.nodes().all(NodeInfo::awaits_enrolment) {
            "this shard takes the level of the cluster that adds it".to_owned()
        } else if let Some(behind) = node_list(behind.filter_map(|row| row.id)) {
            format!("{rises} to {next} when a newer Quorate runs on {behind}, too")
        } else if let Some(away) = node_list(away.filter_map(|row| row.id)) {
            format!("{rises} to {next} when {away} answers or is removed")
        } else if let Some((leader, setting)) = hold {
            format!(
                "{setting} holds it back on node {leader}, which leads; `quorate finish-upgrade` lets it rise to {next}"
            )
        } else if self.waits_for_first_shard() {
            format!("it rises to {next} with the first shard")
        } else {
            format!("it rises to {next} now")
        };
        let seconds = self.nodes().map(|it| it.raft.held_seconds).max();
        let age = match seconds.unwrap_or(0) / 86_400 {
            0 => String::new(),
            days => format!(", held for {}", counted(days, "day")),
        };
        Some(format!(
            "feature {}{age}: {why}",
            FeatureLevels::name(level)
        ))
    }

    /// Names each setting that waits for a level, the nodes that would end a hold by surprise, and a long hold.
    pub(super) fn level_problems(&self) -> Vec<Problem> {
        let mut waiting: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for node in self.nodes() {
            for line in node.status.waiting_settings.values() {
                waiting.entry(line).or_default().push(node.id);
            }
        }
        let waiting = waiting.into_iter().filter_map(|(line, ids)| {
            Some(Severity::Warning.problem(
                format!("at {}, {line}", node_list(ids.into_iter())?),
                "It is not in force until then. Remove it, or end the way back to the last release",
                "quorate finish-upgrade",
            ))
        });
        let holds = [self.partial_hold(), self.long_hold()];
        waiting.chain(holds.into_iter().flatten()).collect()
    }

    fn long_hold(&self) -> Option<Problem> {
        let enrolled = self.nodes().filter(|it| !it.awaits_enrolment());
        let seconds = enrolled.map(|it| it.raft.held_seconds).max()?;
        (seconds > HELD_SECONDS_MAX).then(|| {
            Severity::Warning.problem(
                format!(
                    "the upgrade has been unfinished for {}, so its features and some of its fixes are off",
                    counted(seconds / 86_400, "day")
                ),
                "If all nodes run the new release and you trust it, end the way back to the last one",
                "quorate finish-upgrade",
            )
        })
    }

    fn partial_hold(&self) -> Option<Problem> {
        let upgraded = self.nodes().filter(|it| it.raft.level_known > self.level());
        let (holding, free): (Vec<_>, Vec<_>) =
            upgraded.partition(|it| it.level_holds().next().is_some());
        // Such a shard waits for the first, but only while that runs this release.
        let is_waiting = free.len() == self.rows.len() && self.waits_for_first_shard();
        let nodes = node_list(free.iter().map(|it| it.id));
        let nodes = nodes.filter(|_| is_waiting || !holding.is_empty())?;
        Some(Severity::Warning.problem(
            format!("feature-level-hold is missing on {nodes}, so the level can rise by surprise"),
            "Start all nodes with QUORATE_FEATURE_LEVEL_HOLD=yes. Until then, on each",
            "quorate cli config set feature-level-hold yes",
        ))
    }

    /// Returns true if the first shard is another one, and has no higher level.
    fn waits_for_first_shard(&self) -> bool {
        let mut first = self.other_shards().filter(|it| it.number == ShardId::FIRST);
        first.any(|it| it.level() <= Some(self.level()))
    }

    fn highest_level(&self) -> u64 {
        self.other_levels().fold(self.level(), u64::max)
    }
}
