//! Nodes without data, which query their peers before they serve clients.
//!
//! `group::founding` decides, as on a server. This module delivers its questions to the node at
//! each address, if the network allows.

use std::collections::BTreeMap;
use std::path::Path;

use group::admission::Hello;
use group::founding::{Answer, Decision, Founding, KnownCluster, KnownMember, Plan};
use raft::{ClusterId, NodeId};
use wal::data_dir::read_identity;

use crate::report::{FaultClass, TraceKind};
use crate::world::World;
use crate::world::handshake::CLUSTER_NAME;
use crate::world::nemesis::Undo;
use crate::world::node::{CLUSTER, DATA_DIR, Down, Node, first_address};
use crate::world::operator::Request;
use crate::world::queue::Event;

/// The polling interval of a node without data.
const POLL_US: u64 = 50_000;

/// The command by which an operator starts a node that may have no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// The usual command: with the list of the first members, or alone with a peer port.
    Usual,
    /// With `--join`.
    Join,
    /// With `--join` and the list of the first members, as a pod template says it.
    Both,
}

impl Node {
    /// Returns true if its data directory holds no data of a node.
    fn is_empty(&self) -> bool {
        matches!(read_identity(&self.vfs, Path::new(DATA_DIR)), Ok(None))
    }

    /// Returns the plan that a command gives a node without data. `first` is the number of first members.
    pub(super) fn plan(&self, command: Command, first: usize) -> Plan {
        let is_first = self.id.0 <= first as u64;
        // A node that joined was told its id by the cluster. Started alone, it takes itself for node 1.
        let node = if is_first { self.id } else { NodeId(1) };
        let founders: BTreeMap<NodeId, String> = match (command, is_first) {
            (Command::Join, _) => BTreeMap::new(),
            (_, true) if first > 1 => {
                let first = (1..=first as u64).map(NodeId);
                first.map(|id| (id, first_address(self.host, id))).collect()
            }
            _ => BTreeMap::from([(node, self.peer_addr.clone())]),
        };
        Plan {
            node,
            cluster: ClusterId(CLUSTER),
            cluster_name: CLUSTER_NAME.to_owned(),
            founders,
            peer_addr: self.peer_addr.clone(),
            may_join: command != Command::Usual,
            is_forced: false,
        }
    }

    /// Returns this node's answer to a node without data.
    fn answer(&self) -> Option<Answer> {
        if let Some(founding) = &self.asking {
            return Some(founding.answer());
        }
        let process = self.process.as_ref()?;
        let members = process.membership.members.iter().map(|(id, address)| {
            let member = KnownMember {
                peer_addr: address.clone(),
                was_met: *id == self.id || process.known_peers.run(id.0).is_some(),
            };
            (*id, member)
        });
        Some(Answer {
            node: self.id,
            cluster_name: CLUSTER_NAME.to_owned(),
            cluster: Some(KnownCluster {
                id: ClusterId(CLUSTER),
                members: members.collect(),
                ids_used_below: process.membership.ids_used_below,
                client_addr: self.client_addr(),
            }),
        })
    }
}

impl World {
    /// A first member that was never started on data of its own, and that the cluster still counts on.
    pub(super) fn missing_founder(&self) -> Option<String> {
        let members = self.shadow.conf_committed().1.members();
        let is_missing =
            |id: NodeId| members.contains(&id) && self.shadow.node(id).incarnation == 0;
        let mut first = self.nodes.iter().take(self.swarm.nodes);
        let missing = first.find(|place| is_missing(place.id))?;
        Some(format!("{} has not founded the cluster", missing.id))
    }

    /// Returns true if a node that is started has no data, and has to ask first.
    pub(super) fn must_ask(&self, node: usize) -> bool {
        let place = &self.nodes[node];
        let asks = place.wrong_directory.is_some() || self.swarm.founds;
        asks && place.join_members.is_none() && place.is_empty()
    }

    /// A process has no data: it listens at its peer port, and asks.
    pub(super) fn begin_to_ask(&mut self, node: usize) {
        let first = self.swarm.nodes;
        let place = &mut self.nodes[node];
        place.life += 1;
        let usual = || place.plan(Command::Usual, first);
        let plan = place
            .wrong_directory
            .as_ref()
            .map_or_else(usual, |it| it.plan.clone());
        place.asking = Some(Founding::new(plan, self.now_us));
        let life = place.life;
        self.phase(&format!("n{} has no data, and asks", node + 1));
        self.queue.push(self.now_us, Event::Ask { node, life });
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            self.connect_later(node, peer);
        }
    }

    fn asking(&mut self, node: usize, life: u32) -> Option<&mut Founding> {
        let place = &mut self.nodes[node];
        place.asking.as_mut().filter(|_| place.life == life)
    }

    /// Polls a node without data for its next action.
    pub(super) fn asks(&mut self, node: usize, life: u32) {
        let now_us = self.now_us;
        let Some(founding) = self.asking(node, life) else {
            return;
        };
        let todo = founding.poll(now_us);
        founding.check_invariants();
        self.note_reach(node);
        for address in todo.ask {
            let address = address.into_boxed_str();
            let at_us = now_us + 2 * self.swarm.latency_us;
            self.queue.push(
                at_us,
                Event::Question {
                    node,
                    life,
                    address,
                },
            );
        }
        match todo.decision {
            Some(decision) => self.decided(node, decision),
            None => self.queue.push(now_us + POLL_US, Event::Ask { node, life }),
        }
    }

    /// Handles the arrival or loss of a question from a node without data.
    pub(super) fn question(&mut self, node: usize, life: u32, address: &str) {
        let now_us = self.now_us;
        let listens = |place: &Node| {
            let is_up = place.asking.is_some() || place.is_awake(now_us);
            place.peer_addr == address && is_up
        };
        let listener = self.nodes.iter().position(listens);
        let is_cut = |peer| self.network.is_cut(node, peer) || self.network.is_cut(peer, node);
        let reached = listener.filter(|&peer| peer != node && !is_cut(peer));
        let answer = reached.and_then(|peer| self.nodes[peer].answer());
        if let Some(founding) = self.asking(node, life) {
            match answer {
                Some(answer) => founding.answered(now_us, address, answer),
                None => founding.failed(now_us, address, "no answer"),
            }
        }
    }

    /// A member dials a node without data.
    pub(super) fn looked_for(&mut self, node: usize, hello: &Hello) {
        if let Some(founding) = &mut self.nodes[node].asking {
            founding.heard(hello);
        }
    }

    fn decided(&mut self, node: usize, decision: Decision) {
        self.nodes[node].asking = None;
        self.phase(&format!("n{} decides: {decision:?}", node + 1));
        match decision {
            Decision::Found => {
                // Several founders are there already, or begin together. One alone begins a second cluster.
                let wrong_directory = self.nodes[node].wrong_directory.as_ref();
                match wrong_directory
                    .is_some_and(|wrong_directory| wrong_directory.plan.founders.len() > 1)
                {
                    true => self.enter(node, None),
                    false => self.start_process(node),
                }
            }
            Decision::Enter(place) if place.node == self.nodes[node].id => {
                self.enter(node, Some(place.members));
            }
            // The cluster gave this address another id, which the world simulates as a separate
            // node.
            Decision::Enter(_) => self.nodes[node].down = Down::Refused,
            Decision::Join => {
                self.nodes[node].down = Down::Refused;
                let request = Request::Add {
                    peer_addr: None,
                    is_learner: false,
                    replaces: None,
                    id: None,
                };
                self.undo_later(0, Undo::Ask(FaultClass::NodeAdded, request));
            }
            Decision::Stop(text) | Decision::Removed(text) => {
                let id = self.nodes[node].id;
                self.nodes[node].down = Down::Refused;
                self.show(|| TraceKind::Ended { node: id, text });
            }
        }
    }

    /// A node without data takes its place: no member has ever met it.
    fn enter(&mut self, node: usize, join_members: Option<BTreeMap<NodeId, String>>) {
        let wrong_directory = self.nodes[node].wrong_directory.as_ref();
        let is_mislaid =
            wrong_directory.is_some_and(|wrong_directory| wrong_directory.right.is_some());
        if is_mislaid && !self.may_lose(node) {
            // Its operator notices the mistake first.
            self.nodes[node].down = Down::Refused;
            return;
        }
        self.nodes[node].wrong_directory = None;
        if is_mislaid {
            self.damaged(node);
        }
        self.nodes[node].join_members = join_members;
        self.start_process(node);
    }
}
