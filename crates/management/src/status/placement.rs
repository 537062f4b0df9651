//! The members' zones and priorities. They come from the leader, so a node that is down keeps its own.

use std::collections::{BTreeMap, BTreeSet};

use gateway::MemberReport;
use serde_json::Value;

use super::{Status, node_list};

/// Leases slow writes down, so the status suggests them only for this share of reads, and after this many.
const LEASE_READS_PERCENT_MIN: u64 = 80;
const LEASE_READS_MIN: u64 = 1_000;

impl Status {
    /// Suggests `read-lease` if the voters are in several zones, and the recent requests were mostly reads.
    pub(super) fn lease_line(&self) -> Option<String> {
        let node = self
            .authority()
            .filter(|it| it.shell.has_leases == Some(false))?;
        let members = node
            .voters
            .iter()
            .filter_map(|id| node.status.members.get(id));
        let zones = BTreeSet::from_iter(members.filter_map(|it| it.zone.as_ref()));
        let load = self.load();
        let count = load.read_count.saturating_add(load.write_count);
        let percent = load.read_count.saturating_mul(100).checked_div(count)?;
        let helps = zones.len() > 1
            && load.read_count >= LEASE_READS_MIN
            && percent >= LEASE_READS_PERCENT_MIN;
        helps.then(|| {
            format!(
                "{percent} % of the requests are reads, which wait for another zone; `quorate cli config set read-lease \
                 200ms` makes them local, and writes a little slower"
            )
        })
    }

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
