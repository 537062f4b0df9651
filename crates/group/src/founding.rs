//! Founding: decides whether a node without data founds a cluster, joins one, or stops.
//!
//! An empty data directory looks the same at the first start of a cluster and after a disk was
//! lost, or not mounted. Founding a cluster on every empty directory could create a second, empty
//! history. So the node asks the others first.
//!
//! [`Founding`] decides for a node without data. It is a state machine without I/O, which the server and the
//! simulator drive in the same way:
//!
//! - [`poll`](Founding::poll) says which addresses to ask, and what was decided.
//! - [`answered`](Founding::answered) and [`failed`](Founding::failed) report the result of a
//!   question.
//! - [`heard`](Founding::heard) takes the greeting of a member that dials this node. Members redial
//!   a lost member more often than [`LISTEN_US`], so a node that listens for that long hears from
//!   them.
//!
//! | the others say | the node |
//! |---|---|
//! | all founders hold no data | founds the cluster |
//! | a founder does not answer | waits for it, because it may hold data |
//! | there is a cluster, and a member has met this node | stops: its data is missing |
//! | there is a cluster, and no member has met this node | starts as a member |
//! | there is a cluster, and this node is no member | joins it if it was told to, or stops |
//!
//! A node with data asks nobody: the handshake compares what the nodes remember
//! ([`crate::admission`]). A sole voter also listens for [`LISTEN_US`] before it serves clients:
//! see [`must_listen`].

mod decision;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use raft::{ClusterId, ConfState, NodeId};

use crate::admission::Hello;

pub use self::decision::{Decision, Place};

/// Time for which a node listens at its peer port before it founds a cluster, or serves clients as the only
/// voter. Members that look for a lost member must dial it at least this often.
pub const LISTEN_US: u64 = 1_000_000;

/// Time between two questions to the same address.
const ASK_INTERVAL_US: u64 = 200_000;

/// The lifetime of an answer. A node may have found its data in the meantime.
const ANSWER_AGE_MAX_US: u64 = 1_000_000;

/// The settings that guide a node without data.
///
/// Invariant: the node is one of the founders, or may join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub node: NodeId,
    /// The id of the cluster that this node would found.
    pub cluster: ClusterId,
    /// Clusters with other names are ignored.
    pub cluster_name: String,
    /// The first members and their peer addresses. A cluster of one has this node alone.
    pub founders: BTreeMap<NodeId, String>,
    /// The address at which other nodes reach this one.
    pub peer_addr: String,
    /// True if it may join a cluster that does not know it yet (`--join`).
    pub may_join: bool,
    /// True if the operator says that founders which do not answer are gone for good (`--new-cluster`).
    pub is_forced: bool,
}

/// The answer of a node that was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub node: NodeId,
    /// The name of its cluster.
    pub cluster_name: String,
    /// Its cluster, or `None` if it has no data either.
    pub cluster: Option<KnownCluster>,
}

/// A cluster, as one of its members knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownCluster {
    /// Its id.
    pub id: ClusterId,
    /// Its members, the answering one included.
    pub members: BTreeMap<NodeId, KnownMember>,
    /// Ids below this one have been assigned: see [`crate::Membership::ids_used_below`].
    pub ids_used_below: u64,
    /// The address at which clients reach the answering member.
    pub client_addr: String,
}

/// A member, as another one knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownMember {
    /// Its peer address.
    pub peer_addr: String,
    /// True if the answering node has ever met it.
    pub was_met: bool,
}

/// The state of a node without data while it asks the others.
#[derive(Debug)]
pub struct Founding {
    plan: Plan,
    /// When it began to listen at its peer port.
    started_us: u64,
    /// Addresses to ask. Invariant: never this node's own.
    contacts: BTreeMap<String, Contact>,
    /// Members that have dialled this node.
    visitors: BTreeSet<NodeId>,
}

/// A node that is asked.
#[derive(Debug, Default)]
struct Contact {
    /// A question is under way.
    is_asked: bool,
    /// The next question is due at this time.
    ask_at_us: u64,
    /// The last answer, and when it came.
    answer: Option<(u64, Answer)>,
    /// The reason why the last question failed.
    failure: Option<String>,
}

/// The next steps of a node without data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Todo {
    /// Peer addresses to ask. Each question ends with [`Founding::answered`] or [`Founding::failed`].
    pub ask: Vec<String>,
    /// The reason for waiting, if it is worth logging.
    pub waits: Option<String>,
    /// The final decision.
    pub decision: Option<Decision>,
}

impl Founding {
    /// Starts asking. The node must now be listening on its peer port.
    pub fn new(plan: Plan, now_us: u64) -> Founding {
        let mut founding = Founding {
            started_us: now_us,
            contacts: BTreeMap::new(),
            visitors: BTreeSet::new(),
            plan,
        };
        for address in founding.plan.founders.clone().into_values() {
            founding.add_contact(&address);
        }
        founding
    }

    /// Records that a member dialled this node, and schedules a question to it.
    pub fn heard(&mut self, hello: &Hello) {
        if hello.cluster_name != self.plan.cluster_name {
            return;
        }
        self.visitors.insert(hello.node);
        self.add_contact(&hello.peer_addr);
    }

    /// Records the answer from this address.
    pub fn answered(&mut self, now_us: u64, address: &str, answer: Answer) {
        let known = answer.cluster.iter().flat_map(|cluster| &cluster.members);
        let addresses: Vec<String> = known.map(|(_, member)| member.peer_addr.clone()).collect();
        let is_ours = answer.cluster_name == self.plan.cluster_name;
        let contact = self.contacts.entry(address.to_owned()).or_default();
        contact.is_asked = false;
        contact.ask_at_us = now_us + ASK_INTERVAL_US;
        if !is_ours {
            contact.answer = None;
            contact.failure = Some(format!("it belongs to cluster {:?}", answer.cluster_name));
            return;
        }
        contact.answer = Some((now_us, answer));
        contact.failure = None;
        for address in addresses {
            self.add_contact(&address);
        }
    }

    /// Records that the question to this address failed.
    pub fn failed(&mut self, now_us: u64, address: &str, reason: &str) {
        let contact = self.contacts.entry(address.to_owned()).or_default();
        contact.is_asked = false;
        contact.ask_at_us = now_us + ASK_INTERVAL_US;
        contact.failure = Some(reason.to_owned());
    }

    /// Returns this node's answer to other nodes' questions.
    pub fn answer(&self) -> Answer {
        Answer {
            node: self.plan.node,
            cluster_name: self.plan.cluster_name.clone(),
            cluster: None,
        }
    }

    /// Returns the next steps. Call it after each event, and every few tens of milliseconds.
    pub fn poll(&mut self, now_us: u64) -> Todo {
        let (waits, decision) = match self.decide(now_us) {
            Ok(decision) => (None, Some(decision)),
            Err(waits) => (waits, None),
        };
        let mut ask = Vec::new();
        if decision.is_none() {
            for (address, contact) in &mut self.contacts {
                if !contact.is_asked && contact.ask_at_us <= now_us {
                    contact.is_asked = true;
                    ask.push(address.clone());
                }
            }
        }
        Todo {
            ask,
            waits,
            decision,
        }
    }

    /// Returns true if another node has said that the cluster exists.
    pub fn knows_cluster(&self, now_us: u64) -> bool {
        self.answers(now_us).any(|answer| answer.cluster.is_some())
    }

    fn add_contact(&mut self, address: &str) {
        if !address.is_empty() && address != self.plan.peer_addr {
            self.contacts.entry(address.to_owned()).or_default();
        }
    }

    /// Returns the answers that have not expired.
    fn answers(&self, now_us: u64) -> impl Iterator<Item = &Answer> {
        let answers = self.contacts.values().filter_map(|it| it.answer.as_ref());
        answers
            .filter(move |(at_us, _)| now_us.saturating_sub(*at_us) <= ANSWER_AGE_MAX_US)
            .map(|(_, answer)| answer)
    }

    /// Asserts the invariants of the plan and the contacts. Only tests call it.
    pub fn check_invariants(&self) {
        let plan = &self.plan;
        assert!(
            plan.may_join || plan.founders.contains_key(&plan.node),
            "the node can neither found nor join: {plan:?}"
        );
        assert!(
            !self.contacts.contains_key(&plan.peer_addr),
            "the node asks itself: {plan:?}"
        );
    }
}

/// Returns true if a node with data must listen for [`LISTEN_US`] before it serves clients. A sole
/// voter needs no votes to lead, but its log may be an old copy from before the cluster grew.
/// `has_peer_port` is false for a node that never had peers.
pub fn must_listen(conf: &ConfState, node: NodeId, has_peer_port: bool) -> bool {
    has_peer_port && conf.is_only_voter(node)
}
