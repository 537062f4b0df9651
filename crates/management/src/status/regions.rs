//! The regions of a cluster, and the lag of its standbys.

use gateway::{RegionReport, StandbyReport};
use group::RegionRole;
use serde_json::{Value, json};

use super::health::time_text;
use super::problems::{Problem, Severity};
use super::{NodeInfo, Row, Status, grouped, node_list};

/// This limit equals that of the alert in packaging/monitoring.
const LAG_MS_MAX: u64 = 10_000;

impl NodeInfo {
    /// Returns `None` if the node knows of no regions.
    pub fn region(&self) -> Option<&RegionReport> {
        self.status.region.as_ref()
    }

    /// Returns a member's region as this node's log has it.
    pub fn region_of(&self, id: u64) -> Option<&str> {
        self.status.members.get(&id)?.region.as_deref()
    }

    /// Returns true if both logs have the same beginning, or if one is still empty.
    pub fn shares_history(&self, other: &NodeInfo) -> bool {
        self.history() == other.history() || self.history().is_empty() || other.history().is_empty()
    }

    /// Returns the node's role in Raft, unless its region's role says more.
    pub(super) fn role_text(&self) -> &str {
        let role = self
            .region()
            .map(|it| it.role)
            .filter(|it| *it != RegionRole::Active);
        role.map_or(&self.role, |it| it.name())
    }

    /// Returns true if this node's lack of memory makes the cluster refuse data.
    pub(super) fn limits_memory(&self) -> bool {
        self.shell.is_memory_full && !self.has_role(RegionRole::Standby)
    }

    pub(super) fn takes_entries(&self) -> bool {
        self.region()
            .is_none_or(|it| !it.role.is_stopped() && !it.is_overfull)
    }

    pub(super) fn has_role(&self, role: RegionRole) -> bool {
        self.region().is_some_and(|it| it.role == role)
    }
}

impl Status {
    /// Returns the first reason why the standbys have not all applied the log up to `index`.
    pub fn standby_obstacle(&self, index: u64) -> Option<String> {
        let (Some(regions), Some((_, report))) = (self.regions(), self.standby()) else {
            return Some("there is no standby".to_owned());
        };
        let (up, all) = (report.nodes_up, regions.standbys.len() as u64);
        let mut rows = self.rows.iter().filter(|row| self.is_standby(row));
        (rows.find_map(|row| row.obstacle(index)))
            .or_else(|| (up < all).then(|| format!("{up} of {all} standbys follow the leader")))
            .or_else(|| self.changes().into_iter().next())
    }

    pub fn is_standby(&self, row: &Row) -> bool {
        (self.regions().zip(row.id)).is_some_and(|(it, id)| it.standbys.contains(&id))
    }

    pub(super) fn standby_line(&self) -> Option<String> {
        let ((region, report), count) = (self.standby()?, self.regions()?.standbys.len());
        if report.nodes_up == 0 {
            return Some(format!("standby in {region}: 0 of {count} nodes follow"));
        }
        let (entries, time) = (grouped(report.lag_entries), time_text(report.lag_ms));
        Some(format!(
            "standby in {region}: {} of {count} nodes follow, {entries} entries and {time} behind",
            report.nodes_up
        ))
    }

    pub(super) fn standby_count(&self) -> u64 {
        self.regions().map_or(0, |it| it.standbys.len() as u64)
    }

    /// Describes the state of the standbys for other shards, if a failover would lose much or be impossible.
    pub(super) fn standby_trouble(&self) -> Option<String> {
        let ((_, report), count) = (self.standby()?, self.regions()?.standbys.len() as u64);
        self.standby_line()
            .filter(|_| report.lag_ms >= LAG_MS_MAX || report.nodes_up <= count / 2)
            .map(|it| it.replace(',', ";"))
    }

    pub(super) fn add_regions(&self, document: &mut Value) {
        document["region"] = self.regions().and_then(|it| it.active.clone()).into();
        let standby = self.standby().map(|(region, it)| {
            json!({"region": region, "nodes_up": it.nodes_up, "lag_entries": it.lag_entries, "lag_ms": it.lag_ms})
        });
        document["standby"] = standby.into();
    }

    pub(super) fn region_problems(&self) -> Vec<Problem> {
        let those = |test: &dyn Fn(&RegionReport) -> bool| {
            node_list(
                self.nodes()
                    .filter(|it| it.region().is_some_and(test))
                    .map(|it| it.id),
            )
        };
        let mut superseded = self
            .regions()
            .map(|it| it.left_behind.clone())
            .unwrap_or_default();
        superseded.extend(
            self.nodes()
                .filter(|it| it.has_role(RegionRole::Superseded))
                .map(|it| it.id),
        );
        let lag = self
            .standby()
            .filter(|(_, it)| it.lag_ms >= LAG_MS_MAX && superseded.is_empty());
        let alarm = |text, advice, command: &str| Severity::Alarm.problem(text, advice, command);
        let (sealed_advice, sealed_command) = match self.is_healthy() {
            true => (
                "The cluster serves without these nodes. To take them back",
                "quorate rejoin --help",
            ),
            false => (
                "If the other region is still lost, repeat the failover",
                "quorate failover --help",
            ),
        };
        // A node that catches up does not know its own record yet.
        let is_ignored = |it: &RegionReport| {
            let recorded = self.authority().and_then(|node| node.region_of(it.node));
            !it.configured.is_empty() && it.configured != recorded.unwrap_or(&it.name)
        };
        // A node that has forked its log is no longer sealed, but it serves only after a commit.
        let reports = self.nodes().filter_map(NodeInfo::region);
        let committed_era = reports.map(RegionReport::committed_era).max();
        let is_sealed = |it: &RegionReport| {
            it.role == RegionRole::Sealed || (it.awaits_commit() && Some(it.era) > committed_era)
        };
        let problems = [
            lag.map(|(region, it)| alarm(
                format!("the standbys in {region} are {} behind, which a failover would lose", time_text(it.lag_ms)),
                "Check those nodes and the link between the regions. Then",
                "quorate status --wait standby",
            )),
            node_list(superseded.into_iter()).map(|nodes| alarm(
                format!("a failover has superseded {nodes}"),
                "Send their clients to the nodes that serve. To take these nodes back when they run",
                "quorate rejoin --help",
            )),
            those(&is_sealed).map(|nodes| alarm(
                format!("an unfinished failover has sealed {nodes}"),
                sealed_advice,
                sealed_command,
            )),
            those(&|it| it.is_overfull).map(|nodes| alarm(
                format!("lack of memory keeps {nodes} from following as a standby"),
                "Give standbys as much memory as the voters have. Then",
                "quorate status --wait standby",
            )),
            those(&is_ignored).map(|nodes| self.ignored_region(&nodes)),
        ];
        let learners = self.leader_info().into_iter().flat_map(voteless_nodes);
        problems.into_iter().flatten().chain(learners).collect()
    }

    /// Only a leader with a region records those of the others.
    fn ignored_region(&self, nodes: &str) -> Problem {
        let has_none = |it: &&NodeInfo| it.region().is_none_or(|it| it.configured.is_empty());
        let (advice, command) = match self.leader_info().filter(has_none) {
            Some(_) => (
                "The leader needs a region too. Set it on all members, and restart one at a time. After each",
                "quorate status --wait caught-up",
            ),
            None => (
                "It needs feature level 8, allows two regions, and cannot change while there are standbys. For the level",
                "quorate finish-upgrade",
            ),
        };
        let text = format!("the setting region is not in force on {nodes}");
        Severity::Warning.problem(text, advice, command)
    }

    /// Describes a leader that has not heard of a later failover.
    pub(super) fn abandoned_leader(&self) -> Option<String> {
        let leaders = || {
            self.nodes()
                .filter(|it| it.is_leader())
                .filter_map(NodeInfo::region)
        };
        let (old, new) = (
            leaders().min_by_key(|it| it.era)?,
            leaders().max_by_key(|it| it.era)?,
        );
        (old.era < new.era).then(|| {
            format!(
                "TWO LEADERS answer: {} has taken over, but node {} in {} still takes writes, and those are lost: \
                 stop its region or its clients now",
                new.name, old.node, old.name
            )
        })
    }

    /// Returns a region whose standbys answer.
    pub(super) fn answering_standby_region(&self) -> Option<&str> {
        let standby = self.nodes().find(|it| it.has_role(RegionRole::Standby))?;
        Some(&standby.region().filter(|it| it.obstacle.is_none())?.name)
    }

    pub(super) fn regions(&self) -> Option<&RegionReport> {
        self.authority()?.region()
    }

    fn standby(&self) -> Option<(&str, StandbyReport)> {
        let leader = self.leader_info()?;
        let mut ids = leader.region()?.standbys.iter();
        Some((
            ids.find_map(|id| leader.region_of(*id))?,
            leader.status.standby?,
        ))
    }
}

/// Returns the learners in the region of the voters. After a failover, they are more likely an accident than a choice.
fn voteless_nodes(leader: &NodeInfo) -> impl Iterator<Item = Problem> {
    let regions = leader
        .region()
        .filter(|it| it.era > 0 && !leader.is_changing);
    let learners = regions
        .into_iter()
        .flat_map(|it| it.nodes.difference(&it.voters));
    let stays = |id: &&u64| {
        leader
            .members
            .get(id)
            .is_some_and(|it| it.intent.is_empty())
    };
    learners.filter(stays).map(|id| {
        Severity::Warning.problem(
            format!("node {id} is in the region of the voters, but has no vote"),
            "Unless you have demoted it, give it one",
            format!("quorate promote {id}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{down, node};
    use super::*;

    const MEMBERS: &str = "member_1:peer=a\nmember_2:peer=b\nmember_3:peer=c\n";

    /// Returns the advised commands if node 1 leads, and has these further fields.
    fn commands(fields: &str, others: Vec<Row>) -> Vec<String> {
        let mut rows = vec![
            node(1, &format!("{MEMBERS}{fields}")),
            node(2, ""),
            node(3, ""),
        ];
        rows.extend(others);
        let problems = Status::new(rows).problems().into_iter();
        problems.map(|it| it.command).collect()
    }

    #[test]
    fn only_a_lasting_member_is_to_be_replaced() {
        for (fields, advised) in [
            ("member_4:peer=d", &["quorate replace-node 4"][..]),
            ("member_4:intent=is being removed", &[]),
            ("", &[]),
            (
                "member_4:peer=d\nregion:left_behind=4",
                &["quorate rejoin --help", "quorate remove-node 4"],
            ),
        ] {
            assert_eq!(commands(fields, vec![down(4)]), advised, "{fields}");
        }
    }

    #[test]
    fn a_leader_without_a_region_is_no_reason_to_finish_an_upgrade() {
        let advised = |leader: &str| {
            let rows = vec![
                node(1, leader),
                node(2, "region:node=2,configured=main"),
                node(3, ""),
            ];
            Vec::from_iter(
                Status::new(rows)
                    .problems()
                    .into_iter()
                    .map(|it| it.command),
            )
        };
        assert_eq!(advised(""), ["quorate status --wait caught-up"]);
        assert_eq!(
            advised("region:node=1,configured=main"),
            ["quorate finish-upgrade"]
        );
    }

    #[test]
    fn a_superseded_node_advises_no_recovery_of_the_other_region() {
        let old = node(4, "region:role=superseded,era=1");
        let problems = Status::new(vec![old, down(1), down(2), down(3)]).problems();
        let commands = Vec::from_iter(problems.into_iter().map(|it| it.command));
        assert_eq!(commands, ["quorate rejoin --help"]);
    }

    #[test]
    fn a_fork_without_a_commit_is_an_unfinished_failover() {
        let forked = || vec![node(4, "region:role=active,era=1,committed=9@2")];
        let fields = "member_4:peer=d\nregion:committed=10@";
        assert_eq!(
            commands(&format!("{fields}2"), forked()),
            ["quorate rejoin --help"]
        );
        assert!(commands(&format!("{fields}4294967297"), forked()).is_empty());
    }

    #[test]
    fn a_learner_beside_the_voters_is_to_be_promoted_after_a_failover() {
        let fields =
            "member_4:peer=d\nregion:nodes=1 2 3 4,voters=1 2 3,committed=9@4294967297,era=";
        assert_eq!(
            commands(&format!("{fields}1"), vec![node(4, "")]),
            ["quorate promote 4"]
        );
        assert!(commands(&format!("{fields}0"), vec![node(4, "")]).is_empty());
    }
}
