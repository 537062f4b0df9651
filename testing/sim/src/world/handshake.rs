//! The handshake between two nodes, and its consequences.
//!
//! `group::admission` holds the rules, as on a server. This module plays the server's shell. It
//! stores the run that answers a dial, and stops a node that a member refuses
//! permanently.

use group::PeerInfo;
use group::admission::claims::judge_claim;
use group::admission::{
    Denial, Hello, MemberList, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Purpose, RefusalReason,
    Refused, judge_welcome,
};
use group::entry::features::FeatureLevels;
use raft::{ClusterId, NodeId};
use vfs::Crash;
use wal::PeerRun;

use crate::judges::Fact;
use crate::world::World;
use crate::world::node::{CLUSTER, Node};

/// The name of the cluster of every run.
pub(super) const CLUSTER_NAME: &str = "simulated";

impl Node {
    /// Returns its greeting to a node that it takes for `target`.
    pub(super) fn hello(&self, target: NodeId) -> Option<Hello> {
        let process = self.process.as_ref()?;
        Some(Hello {
            protocol_version: PROTOCOL_VERSION,
            protocol_version_min: PROTOCOL_VERSION_MIN,
            cluster: ClusterId(CLUSTER),
            cluster_name: CLUSTER_NAME.to_owned(),
            node: NodeId(process.run.node),
            target,
            purpose: Purpose::Messages,
            incarnation: process.run.incarnation,
            process: process.run.process,
            directory: process.run.directory,
            client_addr: self.client_addr(),
            sentinel_port: 0,
            direct_addr: String::new(),
            peer_addr: self.peer_addr.clone(),
            version: "simulated".to_owned(),
            levels: FeatureLevels::OF_THIS_RELEASE,
            history: process.membership.history,
            remembered: process.known_peers.run(target.0),
        })
    }

    /// The newest run that it remembers of a node that greets it.
    pub(super) fn known_run(&self, theirs: &Hello) -> Option<PeerRun> {
        self.process.as_ref()?.known_peers.run(theirs.node.0)
    }

    /// Returns the members last reported to the process.
    pub(super) fn member_list(&self) -> MemberList {
        let membership = self.process.as_ref().map(|process| &process.membership);
        membership.map_or_else(MemberList::default, |known| MemberList {
            members: known.members.keys().copied().collect(),
            ids_used_below: known.ids_used_below,
            is_leader: known.is_leader,
            feature_level: known.feature_level,
        })
    }

    /// Returns the members that it dials at the address of another node. A replacement may share
    /// its address with the member that it replaces, and a server dials both.
    pub(super) fn expects_at(&self, other: &Node) -> impl Iterator<Item = NodeId> {
        let members = self.process.iter().flat_map(|it| &it.membership.members);
        members
            .filter(|(id, address)| **id != self.id && **address == other.peer_addr)
            .map(|(id, _)| *id)
    }
}

impl World {
    /// Runs a handshake from each of the two nodes that dials the other. A node that was welcomed
    /// is dialled back, and messages flow once both dials have succeeded.
    pub(super) fn meet(&mut self, one: usize, other: usize) {
        for (dialler, acceptor) in [(one, other), (other, one)] {
            for expected in Vec::from_iter(self.nodes[dialler].expects_at(&self.nodes[acceptor])) {
                let claimed = self.nodes[dialler].id;
                if self.greet(dialler, acceptor, expected) && self.greet(acceptor, dialler, claimed)
                {
                    return self.connected(one, other);
                }
                if self.nodes[one].process.is_none() || self.nodes[other].process.is_none() {
                    return;
                }
            }
        }
        self.connect_later(one, other);
    }

    /// A node dials another, at whose address it expects a certain member. Returns true if both accept.
    fn greet(&mut self, dialler: usize, acceptor: usize, expected: NodeId) -> bool {
        let (asks, answers) = (&self.nodes[dialler], &self.nodes[acceptor]);
        let (Some(hello), Some(welcome)) = (asks.hello(expected), answers.hello(asks.id)) else {
            return false;
        };
        // The dialler's previous connection ended with its process.
        let known = answers.known_run(&hello);
        if let Err(denial) =
            judge_claim(&welcome, &answers.member_list(), known, None, None, &hello)
        {
            self.denied(acceptor, dialler, &welcome, denial);
            return false;
        }
        let asks = &self.nodes[dialler];
        let known = asks.known_run(&welcome);
        let judged = judge_welcome(&hello, &asks.member_list(), known, expected, &welcome);
        if let Err(denial) = judged.and_then(|run| self.remember(dialler, run)) {
            self.denied(dialler, acceptor, &hello, denial);
            return false;
        }
        true
    }

    /// Stores a peer's run before the node admits the peer.
    fn remember(&mut self, node: usize, run: Option<PeerRun>) -> Result<(), Denial> {
        let (Some(run), Some(process)) = (run, &mut self.nodes[node].process) else {
            return Ok(());
        };
        let known = process.known_peers.run(run.node);
        let recorded = process.known_peers.record(run);
        if let Some(known) = known {
            self.see(&Fact::Readmitted {
                node: self.nodes[node].id,
                peer: NodeId(run.node),
                known_directory: known.directory,
                directory: run.directory,
            });
        }
        if recorded.is_err() && self.nodes[node].vfs.halted_in().is_some() {
            let how = self.power_failure(node);
            self.crash(node, how, "the power failed");
            self.restart_later(node);
        }
        recorded.map_err(|error| {
            Denial::Refuse(Refused {
                reason: RefusalReason::NotRecorded,
                text: error.to_string(),
            })
        })
    }

    /// Refuses a peer and notifies it.
    fn denied(&mut self, node: usize, other: usize, ours: &Hello, denial: Denial) {
        self.on_refusal(other, &denial.answer(ours));
        if let Denial::Stop(refused) = denial {
            self.turned_away(node, &refused.text);
        }
    }

    /// A node learns that a member refuses it. Some reasons are final.
    fn on_refusal(&mut self, node: usize, refused: &Refused) {
        match refused.reason {
            reason if reason.rejects_directory() => self.turned_away(node, &refused.text),
            RefusalReason::Removed if self.holds_on(node, |it| it.group().has_two_branches()) => {}
            RefusalReason::Removed => self.retire(node, &refused.text),
            _ => {}
        }
    }

    /// A node learns from a peer that it has lost its history: it stops permanently.
    pub(super) fn turned_away(&mut self, node: usize, text: &str) {
        if let Some(process) = &mut self.nodes[node].process {
            // If even that fails it will be turned away again.
            let _ = process.dir.set_outdated();
        }
        self.crash(node, Crash::Process, text);
        self.refused(node, text.to_owned());
    }

    /// Messages flow from now on.
    fn connected(&mut self, one: usize, other: usize) {
        self.network.pair(one, other).is_connected = true;
        for (node, peer) in [(one, other), (other, one)] {
            let id = self.nodes[peer].id;
            let Some(hello) = self.nodes[peer].hello(id) else {
                continue;
            };
            let info = PeerInfo {
                client_addr: hello.client_addr,
                direct_addr: self.nodes[peer].direct_addr(&self.swarm),
                sentinel_port: hello.sentinel_port,
                version: hello.version,
                incarnation: hello.incarnation,
                // Elsewhere, links follow the ids, and the addresses of swapped directories mean nothing.
                peer_addr: match self.swarm.is_deployed() {
                    true => hello.peer_addr,
                    false => String::new(),
                },
                feature_level: hello.levels.newest,
            };
            self.input(node, |replica, now| replica.peer_connected(now, id, info));
        }
    }
}
