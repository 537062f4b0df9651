//! Voters that a tool cannot reach, although they run: behind a tunnel, a firewall, or the names of a container network.
//!
//! A node's report is a moment old, and a frozen peer stays connected for seconds. So a voter counts only if a node
//! has heard it *after* the tool's first question. The tool asks that node again to find out.

use super::problems::{Problem, Severity};
use super::{Absence, NodeInfo, Row, Status, node_list};
use crate::config::Address;

impl Status {
    /// Returns a ready node to ask again, if the voters that it may still hear would make a quorum.
    pub fn witness(&self) -> Option<(&Address, &NodeInfo)> {
        let lacking = self
            .quorum()
            .checked_sub(self.voters_up())
            .filter(|it| *it > 0)?;
        self.rows.iter().find_map(|row| {
            let node = row
                .node
                .as_ref()
                .ok()
                .filter(|it| it.state() == Some("ready"))?;
            (self.heard_by(node, 0).len() >= lacking).then_some((row.address.as_ref()?, node))
        })
    }

    /// Returns the unreachable voters that a node has heard after a time of its own clock.
    pub fn heard_by(&self, witness: &NodeInfo, after_ms: u64) -> Vec<u64> {
        let is_up = |id: u64| {
            self.rows
                .iter()
                .any(|row| row.id == Some(id) && row.is_up())
        };
        let heard = witness
            .shell
            .heard_peers
            .iter()
            .filter(|it| it.1 > after_ms);
        let ids = heard.map(|it| it.0);
        ids.filter(|id| self.voters().contains(id) && !is_up(*id))
            .collect()
    }

    /// Counts these voters as running.
    pub fn trust(&mut self, ids: Vec<u64>) {
        for &id in &ids {
            match self.rows.iter_mut().find(|row| row.id == Some(id)) {
                Some(row) if matches!(row.node, Err(Absence::Unwilling { .. })) => continue,
                Some(row) => row.node = Err(Absence::Unreported),
                None => self.rows.push(Row {
                    id: Some(id),
                    address: None,
                    node: Err(Absence::Unreported),
                }),
            }
            self.unreached.push(id);
        }
    }

    pub(super) fn unreached_nodes(&self) -> Option<Problem> {
        let nodes = node_list(self.unreached.iter().copied())?;
        Some(Severity::Warning.problem(
            format!("this machine cannot reach {nodes}, which the cluster hears, so this status is incomplete"),
            "Check advertise-client and the firewall, or run this on a node's machine",
            "quorate status",
        ))
    }
}
