//! The state of a cluster, for people: one model behind `quorate status`, the status page and
//! `/status.json`.
//!
//! Each node describes itself in [records](gateway::report) of INFO ([`NodeInfo`]).
//! `quorate status` asks every node for them. Nodes also attach them to their pings, so the admin
//! port has them without asking anybody.
//! Either way the result is a list of [`Row`]s, which [`Status`] judges and prints.
//! The descriptions serve monitoring only: no decision of a replica reads them.
//!
//! | module | job |
//! |---|---|
//! | `observer`, `readings` | build this node's description in the reactor |
//! | `load`, `slowest`, `history` | sample counters that exist anyway, so a command costs no more |
//! | `events`, `journal` | find and keep the events |
//! | `writes`, `health`, `problems`, `certificates`, `safeguards`, `totals` | judge the rows, and add them up |
//! | `text`, `screen`, `json`, `page`, `lists`, `memory`, `spill` | show them |
//! | `databases` | adds up, judges and lists the databases and caches |
//! | `client_hosts` | lists the sidecars, and the connections with old passwords |
//! | `refused` | counts, judges and lists the refused connections and logins |
//! | `hosts` | puts each node's host beside its number |
//! | `second_hand` | counts the voters that a tool cannot reach, but that the other nodes hear |
//! | `stopped_scripts` | finds, logs and explains the scripts that the budget stops |
//! | `shards` | does all that for the other shards |

mod archive_info;
mod archive_report;
mod certificates;
mod client_hosts;
mod databases;
mod events;
mod fit;
mod health;
mod history;
mod hosts;
mod indexes;
mod journal;
mod json;
mod levels;
mod lists;
mod load;
mod memory;
mod node_info;
mod observer;
pub mod page;
mod placement;
mod problems;
mod readings;
mod refused;
mod regions;
mod safeguards;
mod screen;
mod second_hand;
mod shards;
mod slowest;
mod spill;
mod splits;
mod stopped_scripts;
mod text;
mod totals;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use group::RegionRole;

pub use self::certificates::{CertificateReport, CertificatesInUse, PortCertificate, Validity};
pub use self::databases::DatabaseSizes;
pub use self::health::time_text;
use self::load::Load;
pub use self::node_info::{LongScript, MemberInfo, NodeInfo};
pub use self::observer::Observer;
pub use self::readings::{Network, PeerLink, Readings};
pub use self::shards::uneven_text;
pub use self::shards::{ShardInfo, ShardTable};
pub use self::text::{aligned, grouped, utc_text};
use crate::config::Address;

/// One node of a cluster.
#[derive(Debug, Clone)]
pub struct Row {
    /// Its id, if known.
    pub id: Option<u64>,
    /// Its client address, if known.
    pub address: Option<Address>,
    /// Its description of itself.
    pub node: Result<NodeInfo, Absence>,
}

/// The reason why a node's description is missing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Absence {
    /// The node does not answer.
    #[error("unreachable ({0})")]
    Unreachable(String),
    /// The node is a connected peer without a current report. Older releases send none.
    #[error("connected, no report yet")]
    Unreported,
    /// The node refuses our login.
    #[error("{wish}")]
    Unwilling {
        /// The refusal, such as "wants a password".
        wish: &'static str,
        /// The remedy.
        advice: &'static str,
    },
}

/// The state of a cluster at one moment.
#[derive(Debug)]
pub struct Status {
    rows: Vec<Row>,
    /// Wall-clock time of this status, in milliseconds since 1970.
    now_ms: u64,
    /// The reason why the observing node knows nothing current: it is starting, or stuck.
    outage: Option<String>,
    /// True if problems may name keys. The admin port has no login, so it never does that.
    shows_keys: bool,
    /// The voters that the observer cannot reach, although another node hears them.
    unreached: Vec<u64>,
}

impl Status {
    /// Judges rows that were collected just now.
    pub fn new(mut rows: Vec<Row>) -> Status {
        writes::excuse_paused(&mut rows);
        Status {
            rows,
            now_ms: UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64),
            outage: None,
            shows_keys: false,
            unreached: Vec::new(),
        }
    }

    /// Lets problems name the keys that the rows hold. Use it for rows that a login has fetched.
    pub fn showing_keys(self) -> Status {
        Status {
            shows_keys: true,
            ..self
        }
    }

    /// The status at a node that knows nothing current.
    pub fn unknown(reason: String) -> Status {
        Status {
            outage: Some(reason),
            ..Status::new(Vec::new())
        }
    }

    /// Returns true if exactly one node leads and a majority of the voters answers and makes progress.
    pub fn is_healthy(&self) -> bool {
        self.conflict().is_none()
            && self.leader().is_some()
            && self.voters_working() >= self.quorum()
    }

    /// Returns the highest commit index of any node.
    pub fn commit(&self) -> u64 {
        let nodes = self
            .nodes()
            .filter(|it| !it.has_role(RegionRole::Superseded));
        nodes.map(|node| node.raft.commit).max().unwrap_or(0)
    }

    /// Returns true if every node answers, is ready, and has applied the log up to `index`, the voters
    /// hear each other, and no change of the members is pending. Standbys do not count.
    pub fn has_applied(&self, index: u64) -> bool {
        self.obstacle(index).is_none()
    }

    /// Returns the first reason why [`Status::has_applied`] is false.
    pub fn obstacle(&self, index: u64) -> Option<String> {
        let mut rows = self.rows.iter().filter(|row| !self.is_standby(row));
        let of_nodes = rows.find_map(|row| row.obstacle(index));
        let stalled = self
            .stalled_voters()
            .first()
            .map(|id| format!("node {id} takes no part in commits"));
        of_nodes
            .or(stalled)
            .or_else(|| self.missing_link())
            .or_else(|| self.changes().into_iter().next())
    }

    fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.rows.iter().filter_map(|row| row.node.as_ref().ok())
    }

    /// Returns the leader of the highest term: a deposed leader may not know its fate yet.
    fn leader_info(&self) -> Option<&NodeInfo> {
        self.nodes()
            .filter(|node| node.is_leader())
            .max_by_key(|node| node.term)
    }

    /// Returns the node with the best knowledge of the members.
    fn authority(&self) -> Option<&NodeInfo> {
        self.leader_info()
            .or_else(|| self.nodes().max_by_key(|node| node.term))
    }

    fn leader(&self) -> Option<u64> {
        if let Some(leader) = self.leader_info() {
            return Some(leader.id);
        }
        let named = self.authority()?.leader?;
        let row = self.rows.iter().find(|row| row.id == Some(named))?;
        matches!(row.node, Err(Absence::Unreported)).then_some(named)
    }

    fn voters(&self) -> &BTreeSet<u64> {
        static NONE: BTreeSet<u64> = BTreeSet::new();
        self.authority().map_or(&NONE, |node| &node.voters)
    }

    fn voters_up(&self) -> usize {
        let is_up = |id: &&u64| {
            self.rows
                .iter()
                .any(|row| row.id == Some(**id) && row.is_up())
        };
        self.voters().iter().filter(is_up).count()
    }

    /// Counts the voters that answer and are not stalled.
    fn voters_working(&self) -> usize {
        self.voters_up() - self.stalled_voters().len()
    }

    /// Counts those of them that have room for new entries.
    fn voters_writable(&self) -> usize {
        let is_full =
            |node: &&NodeInfo| node.shell.is_disk_full && self.voters().contains(&node.id);
        self.voters_working()
            .saturating_sub(self.nodes().filter(is_full).count())
    }

    fn quorum(&self) -> usize {
        self.voters().len() / 2 + 1
    }

    /// Returns the numbers of voters, of voters that answer, and of further failures that writes
    /// survive.
    pub fn voter_counts(&self) -> [usize; 3] {
        [
            self.voters().len(),
            self.voters_up(),
            self.failures_tolerated(),
        ]
    }

    fn failures_tolerated(&self) -> usize {
        self.voters_writable()
            .saturating_sub(self.quorum() + self.voters_cut_off())
    }

    fn takes_writes(&self) -> bool {
        let is_leader_full = self
            .leader_info()
            .is_some_and(|node| node.shell.is_disk_full);
        self.is_healthy() && !is_leader_full && self.voters_writable() >= self.quorum()
    }

    /// Returns the number of committed entries that a node has not applied.
    ///
    /// Nodes describe themselves at different moments. Where possible this subtracts only indexes
    /// of one description, or a busy cluster would seem to lag.
    pub fn lag(&self, node: &NodeInfo) -> u64 {
        let apparent = self.commit().saturating_sub(node.raft.applied);
        let unreplicated = self.leader_info().and_then(|leader| {
            Some(
                leader
                    .raft
                    .commit
                    .saturating_sub(leader.members.get(&node.id)?.matched),
            )
        });
        let unapplied = node.raft.commit.saturating_sub(node.raft.applied);
        unreplicated.map_or(apparent, |count| {
            count.saturating_add(unapplied).min(apparent)
        })
    }

    fn load(&self) -> Load {
        Load::sum(self.nodes().map(|node| &node.shell.load))
    }

    /// Returns the verdict in one line.
    pub fn sentence(&self) -> String {
        if let Some(outage) = &self.outage {
            return format!("Not serving: this node is {outage}");
        }
        if let Some(conflict) = self.conflict() {
            return conflict;
        }
        let refusal = self.rows.iter().find_map(|row| match row.node {
            Err(Absence::Unwilling { wish, advice }) => Some(format!("one {wish}: {advice}")),
            _ => None,
        });
        match (self.voters().is_empty(), refusal) {
            (true, Some(refusal)) => format!("no node reports its state, {refusal}"),
            (true, None) if self.authority().is_some() => {
                "Not serving: the node is joining and does not know the members yet".to_owned()
            }
            (true, None) => "no node answers; name one with --cluster HOST:PORT (`quorate dev` \
                             listens on 127.0.0.1:7001)"
                .to_owned(),
            (false, Some(refusal)) => format!("{}; {refusal}", self.verdict()),
            (false, None) => self.verdict(),
        }
    }

    fn verdict(&self) -> String {
        let count = format!(
            "{} of {} voters answer",
            self.voters_up(),
            self.voters().len()
        );
        if self.voters_up() < self.quorum() {
            return format!(
                "Not serving, no quorum: {count}, {} are needed",
                self.quorum()
            );
        }
        if self.voters_working() < self.quorum()
            && let Some(nodes) = node_list(self.stalled_voters().into_iter())
        {
            return format!("Not serving: nothing commits without {nodes}; {count}");
        }
        let Some(leader) = self.leader() else {
            return format!("Not serving: no leader at the moment; {count}");
        };
        if let Some(hindrance) = self.hindrance()
            && self.slots_down() == 0
        {
            return format!(
                "{hindrance}{}: node {leader} leads; {count}",
                self.in_shard()
            );
        }
        let spare = match self.failures_tolerated() {
            0 => "none".to_owned(),
            1 => "one".to_owned(),
            more => more.to_string(),
        };
        let serving = self.serving();
        format!("{serving}: node {leader} leads; {count}, {spare} may fail")
    }

    /// Names two clusters that pass for one, or two nodes that both claim to lead.
    fn conflict(&self) -> Option<String> {
        let mut histories: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in self.nodes().filter(|node| !node.history().is_empty()) {
            histories
                .entry(node.history())
                .or_default()
                .push(node.id.to_string());
        }
        if histories.len() > 1 {
            let sides = histories
                .values()
                .map(|ids| format!("node {}", ids.join(", ")));
            return Some(format!(
                "TWO CLUSTERS with different data answer: {}; find out which one holds your data, \
                 and stop the nodes of the other",
                sides.collect::<Vec<_>>().join(" against ")
            ));
        }
        if let Some(text) = self.abandoned_leader() {
            return Some(text);
        }
        let leaders = self.nodes().filter(|node| node.is_leader());
        let leaders: Vec<String> = leaders
            .map(|node| format!("node {} in term {}", node.id, node.term))
            .collect();
        (leaders.len() > 1).then(|| {
            format!(
                "TWO LEADERS answer: {}; the one with the lower term is cut off from the others, \
                 or was replaced a moment ago: ask again",
                leaders.join(" and ")
            )
        })
    }

    /// Returns the lines that follow the sentence: zones, work in progress, the next expiry, and the archive.
    fn notes(&self, reader: text::Reader) -> Vec<String> {
        self.placement_notes()
            .chain(self.standby_line())
            .chain(self.level_line())
            .chain(self.rollback_line(reader))
            .chain(self.changes())
            .chain(self.setting_notes())
            .chain(self.expiry_line())
            .chain(self.archive_notes())
            .chain(self.lease_line())
            .collect()
    }

    /// Describes the pending changes of the members, as the leader knows them.
    fn changes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let Some(leader) = self.leader_info() else {
            return lines;
        };
        if leader.is_changing {
            lines.push("a change of the members is under way".to_owned());
        }
        for (id, member) in leader
            .members
            .iter()
            .filter(|(_, it)| !it.intent.is_empty())
        {
            let progress = match member.matched {
                _ if leader.voters.contains(id) => String::new(),
                0 if member.address.is_none() => format!(
                    ": it was not started yet, it is expected at {}",
                    member.peer_addr
                ),
                matched => format!(": it has {matched} of {} entries", leader.raft.commit),
            };
            lines.push(format!("node {id} {}{progress}", member.intent));
        }
        lines
    }
}

impl Row {
    /// Returns the reason why the node is not ready with the log up to `index`.
    fn obstacle(&self, index: u64) -> Option<String> {
        let name = match (self.id, &self.address) {
            (Some(id), _) => format!("node {id}"),
            (None, Some(address)) => address.to_string(),
            (None, None) => "a node".to_owned(),
        };
        let node = match &self.node {
            Ok(node) => node,
            Err(absence) => return Some(format!("{name}: {absence}")),
        };
        if node.raft.applied < index {
            let (applied, index) = (grouped(node.raft.applied), grouped(index));
            return Some(format!("{name} has applied {applied} of {index} entries"));
        }
        let state = node.state().filter(|state| *state != "ready");
        state.map(|state| format!("{name}: {state}"))
    }

    fn is_up(&self) -> bool {
        matches!(self.node, Ok(_) | Err(Absence::Unreported))
    }
}

/// Returns "node 2" or "nodes 2, 3", or `None` for no ids.
fn node_list(ids: impl Iterator<Item = u64>) -> Option<String> {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    match ids.as_slice() {
        [] => None,
        [id] => Some(format!("node {id}")),
        _ => Some(format!("nodes {}", ids.join(", "))),
    }
}

#[cfg(test)]
mod activity_tests;
#[cfg(test)]
mod tests;
