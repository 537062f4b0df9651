//! Turns the other nodes' answers into a decision.

use std::collections::{BTreeMap, BTreeSet};

use raft::{ClusterId, NodeId};

use super::{Answer, Founding, KnownCluster, LISTEN_US};

/// The decision of a node without data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It founds a new cluster with the founders of its configuration.
    Found,
    /// It starts as a member of an existing cluster. No other member has met it yet.
    Enter(Place),
    /// It asks to join as a new node.
    Join,
    /// It stops with exit code 2. The line says why, and what to do.
    Stop(String),
    /// The cluster has removed it. It stops for good, with exit code 3.
    Removed(String),
}

/// The identity of a member that was added but never started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// Its id. It differs from the configured one if this node replaces a lost one.
    pub node: NodeId,
    /// Peer addresses of the members.
    pub members: BTreeMap<NodeId, String>,
}

impl Founding {
    /// Decides, or returns what the node waits for.
    pub(super) fn decide(&self, now_us: u64) -> Result<Decision, Option<String>> {
        let answers: Vec<&Answer> = self.answers(now_us).collect();
        let mut clusters: Vec<(NodeId, &KnownCluster)> = answers
            .iter()
            .filter_map(|answer| Some((answer.node, answer.cluster.as_ref()?)))
            .collect();
        // The last one is the most recent, because ids are never unassigned.
        clusters.sort_by_key(|(_, cluster)| cluster.ids_used_below);
        if let Some((_, newest)) = clusters.last() {
            return self.decide_in(&answers, &clusters, newest);
        }
        if !self.plan.founders.contains_key(&self.plan.node) {
            return Ok(Decision::Join);
        }
        if let Some(node) = self.visitors.first() {
            return Err(Some(format!(
                "waiting for the answer of node {}, which belongs to a cluster",
                node.0
            )));
        }
        let has_no_data: BTreeSet<NodeId> = answers.iter().map(|answer| answer.node).collect();
        let founders = self.plan.founders.keys().copied();
        let silent: Vec<NodeId> = founders
            .filter(|id| *id != self.plan.node && !has_no_data.contains(id))
            .collect();
        if !silent.is_empty() && !self.plan.is_forced {
            return Err(Some(format!(
                "waiting for {}: a new cluster is founded when all its first members have said that they hold no \
                 data; if one of them is gone for good, with its data, start this node with --new-cluster",
                self.describe(&silent, &self.plan.founders)
            )));
        }
        match now_us.saturating_sub(self.started_us) >= LISTEN_US {
            true => Ok(Decision::Found),
            false => Err(None),
        }
    }

    /// Decides when there is a cluster. `newest` is the best description of it.
    fn decide_in(
        &self,
        answers: &[&Answer],
        clusters: &[(NodeId, &KnownCluster)],
        newest: &KnownCluster,
    ) -> Result<Decision, Option<String>> {
        let own = self.plan.node;
        if let Some((other, second)) = clusters.iter().find(|(_, it)| it.id != newest.id) {
            return Ok(Decision::Stop(format!(
                "two clusters are named {:?}: {:016x}, says node {}, and {:016x}: stop the nodes \
                 of the obsolete one, then start this node again",
                self.plan.cluster_name, second.id.0, other.0, newest.id.0
            )));
        }
        // Of two members at one address, the newer one replaces the other.
        let here = newest.members.iter().rev();
        let mut here = here.filter(|(_, member)| member.peer_addr == self.plan.peer_addr);
        let here = here.next().map(|(id, _)| *id);
        // A node that joins is told its id. The configured one may belong to another member by now.
        let keeps_id = !self.plan.may_join || self.plan.founders.contains_key(&own);
        let by_id = Some(own).filter(|own| keeps_id && newest.members.contains_key(own));
        let Some(node) = here.or(by_id) else {
            return Ok(match self.plan.may_join {
                true => Decision::Join,
                false if own.0 < newest.ids_used_below => Decision::Removed(format!(
                    "node {} was removed from cluster {:?}, and ids are never reused: start it \
                     with --join {} to add this machine as a new node",
                    own.0, self.plan.cluster_name, newest.client_addr
                )),
                false => Decision::Stop(format!(
                    "node {} is not a member of the existing cluster {:?}: start it with --join \
                     {} to add it, or first run `quorate add-node {} --no-wait` on a member",
                    own.0, self.plan.cluster_name, newest.client_addr, self.plan.peer_addr
                )),
            });
        };
        let witness = clusters.iter().find(|(_, cluster)| {
            let member = cluster.members.get(&node);
            member.is_some_and(|member| member.was_met)
        });
        if let Some((witness, cluster)) = witness {
            return Ok(Decision::Stop(format!(
                "node {node} has run before, says node {witness}, and its data directory is empty now: mount or \
                 restore the data; if it is lost for good, {advice} and start this node again",
                node = node.0,
                witness = witness.0,
                advice = replace_node_advice(node, cluster)
            )));
        }
        let members: BTreeMap<NodeId, String> = newest
            .members
            .iter()
            .map(|(id, member)| (*id, member.peer_addr.clone()))
            .collect();
        let is_here = |id: &NodeId| Some(*id) == by_id || members[id] == self.plan.peer_addr;
        let has_run = |id: &NodeId| {
            let mut known = clusters.iter().filter_map(|(_, it)| it.members.get(id));
            known.any(|member| member.was_met)
        };
        // A member that has lost its data has also forgotten the nodes that it has met.
        let has_answered = |id: &NodeId| {
            let remembers = |answer: &Answer| answer.cluster.is_some() || !has_run(id);
            answers.iter().any(|it| it.node == *id && remembers(it))
        };
        let ids = members.keys().filter(|id| !is_here(id));
        let silent: Vec<NodeId> = ids.filter(|id| !has_answered(id)).copied().collect();
        // A list that was extended along with the members would found another cluster.
        let is_founder = node == own && newest.id == self.plan.cluster;
        if silent.is_empty() && is_founder && members == self.plan.founders {
            // The members are still the founders. This node starts as a voter, in case the node
            // that founded the cluster dies before it replicates the configuration.
            return Ok(Decision::Found);
        }
        if silent.is_empty() {
            return Ok(Decision::Enter(Place {
                cluster: newest.id,
                node,
                members,
            }));
        }
        if self.plan.may_join && node != own {
            return Ok(Decision::Join);
        }
        Err(Some(format!(
            "waiting for {}: node {} has an empty data directory, and starts when all members have said that they \
             never met it; if its data was lost, {}",
            self.describe(&silent, &members),
            node.0,
            replace_node_advice(node, newest)
        )))
    }

    /// Lists nodes with their addresses and their last errors.
    fn describe(&self, nodes: &[NodeId], addresses: &BTreeMap<NodeId, String>) -> String {
        let nodes = nodes.iter().map(|id| {
            let address = addresses.get(id).map_or("", String::as_str);
            let contact = self.contacts.get(address);
            match contact.and_then(|contact| contact.failure.as_deref()) {
                Some(reason) => format!("node {} at {address} ({reason})", id.0),
                None => format!("node {} at {address}", id.0),
            }
        });
        nodes.collect::<Vec<_>>().join(" and ")
    }
}

/// Leaves `--cluster` out of the command, because it turns off the local password and certificates.
fn replace_node_advice(node: NodeId, cluster: &KnownCluster) -> String {
    format!(
        "run `quorate replace-node {} --no-wait` on a running member (without its settings file, \
         add --cluster {} and your login flags)",
        node.0, cluster.client_addr
    )
}
