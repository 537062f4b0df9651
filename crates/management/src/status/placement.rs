//! The members' zones and priorities. They come from the leader, so a node that is down keeps its own.

use std::collections::BTreeMap;

use replica::MemberReport;
use serde_json::Value;

use super::{Status, node_list};

impl Status {
    /// Returns a line each for the regions, the zones and the priorities, if any member has one.
    pub(super) fn placement_notes(&self) -> impl Iterator<Item = String> {
        let zones = self.members_by("zones", |it| it.zone.clone());
        let priorities = self.members_by("leader-priority", |it| it.leader_priority);
        let regions = self.members_by("regions", |it| it.region.clone());
        regions.into_iter().chain(zones).chain(priorities)
    }

    /// Adds a member's zone and priority to its row of the JSON.
    pub(super) fn add_placement(&self, id: Option<u64>, row: &mut Value) {
        let member = (self.authority().zip(id)).and_then(|(it, id)| it.status.members.get(&id));
        row["region"] = member.and_then(|it| it.region.clone()).into();
        row["zone"] = member.and_then(|it| it.zone.clone()).into();
        row["leader_priority"] = member.and_then(|it| it.leader_priority).unwrap_or(0).into();
    }

    /// Returns a line such as "zones: a (nodes 1, 2), b (node 3)".
    fn members_by<T: Ord + ToString>(
        &self,
        title: &str,
        value: impl Fn(&MemberReport) -> Option<T>,
    ) -> Option<String> {
        let mut groups: BTreeMap<T, Vec<u64>> = BTreeMap::new();
        for (id, member) in &self.authority()?.status.members {
            if let Some(value) = value(member) {
                groups.entry(value).or_default().push(*id);
            }
        }
        let parts = groups.into_iter().filter_map(|(value, ids)| {
            let nodes = node_list(ids.into_iter())?;
            Some(format!("{} ({nodes})", value.to_string()))
        });
        let parts = Vec::from_iter(parts);
        (!parts.is_empty()).then(|| format!("{title}: {}", parts.join(", ")))
    }
}
