//! Membership changes: dialling members, starting new machines, and stopping removed nodes.
//!
//! A node dials the members that it knows, at the addresses that it knows. A node that learns that it was
//! removed, from its own log or from a member that refuses it, marks its data directory and stops permanently.

use std::collections::BTreeMap;

use group::{Disconnect, Membership};
use raft::{ConfState, LogIndex, NodeId};
use vfs::Crash;

use crate::judges::Fact;
use crate::world::World;
use crate::world::node::{Down, Node};
use crate::world::queue::Event;

impl Node {
    /// Returns true if the node has a machine and may run again.
    pub(super) fn is_present(&self) -> bool {
        !matches!(self.down, Down::NoMachine | Down::Removed)
    }

    /// Returns the membership last reported to the process.
    fn membership(&self) -> Option<&Membership> {
        self.process.as_ref().map(|process| &process.membership)
    }
}

impl World {
    /// Returns true if a node dials another.
    pub(super) fn dials(&self, node: usize, peer: usize) -> bool {
        self.nodes[node]
            .expects_at(&self.nodes[peer])
            .next()
            .is_some()
    }

    /// A replica tells its shell who belongs to the cluster.
    pub(super) fn on_membership(&mut self, node: usize, membership: &Membership) {
        if let Some(process) = &mut self.nodes[node].process {
            process.membership.clone_from(membership);
        }
        self.operator.ids_used_below = self.operator.ids_used_below.max(membership.ids_used_below);
        if membership.history != 0 {
            let (node, history) = (self.nodes[node].id, membership.history);
            self.see(&Fact::History { node, history });
        }
        for peer in (0..self.nodes.len()).filter(|&peer| peer != node) {
            let id = self.nodes[peer].id;
            if membership.members.contains_key(&id) {
                self.connect_later(node, peer);
            } else if id.0 < membership.ids_used_below {
                // This end knows why; the other sees the end of the stream.
                self.break_connection_with(node, peer, [Disconnect::Lost, Disconnect::Reset]);
            }
        }
    }

    /// A node has learnt that it was removed: it stops, and its data directory is not used again.
    pub(super) fn retire(&mut self, node: usize, text: &str) {
        if self.nodes[node].wrong_directory.is_some() {
            self.crash(node, Crash::Process, text);
            self.nodes[node].down = Down::Refused;
            return;
        }
        let id = self.nodes[node].id;
        self.see(&Fact::Retired { node: id });
        self.nodes[node].is_retired = true;
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let is_marked = process.dir.set_removed().is_ok();
        let how = match self.nodes[node].vfs.halted_in() {
            Some(_) => self.power_failure(node),
            None => Crash::Process,
        };
        self.crash(node, how, text);
        match is_marked {
            true => self.nodes[node].down = Down::Removed,
            // It will be told again.
            false => self.restart_later(node),
        }
    }

    /// Returns true if a member has no machine yet.
    pub(super) fn lacks_machine(&self) -> bool {
        let members = self.shadow.conf_committed().1.members();
        (self.nodes.iter()).any(|it| it.down == Down::NoMachine && members.contains(&it.id))
    }

    /// Starts machines for members that have none yet, with a certain chance each.
    pub(super) fn start_new_machines(&mut self, mut is_now: impl FnMut(&mut World) -> bool) {
        let members = self.shadow.conf_committed().1.members();
        for node in 0..self.nodes.len() {
            let place = &self.nodes[node];
            if place.down != Down::NoMachine || !members.contains(&place.id) || !is_now(self) {
                continue;
            }
            let Some(join_members) = self.join_members_of(node) else {
                continue;
            };
            let place = &mut self.nodes[node];
            place.peer_addr = join_members.get(&place.id).cloned().unwrap_or_default();
            place.join_members = Some(join_members);
            place.down = Down::Restarts;
            let life = place.life;
            self.phase(&format!("n{} gets a machine", node + 1));
            self.queue.push(self.now_us, Event::Start { node, life });
        }
    }

    /// Returns the member list of a joining node: the members and their addresses, its own included.
    fn join_members_of(&self, node: usize) -> Option<BTreeMap<NodeId, String>> {
        let id = self.nodes[node].id;
        let known = self.nodes.iter().filter_map(Node::membership);
        let mut telling =
            known.filter(|known| known.members.get(&id).is_some_and(|at| !at.is_empty()));
        telling.next().map(|known| known.members.clone())
    }

    /// Returns the configurations that may be in effect: the latest committed one, and later ones
    /// in any log.
    pub(super) fn confs_in_effect(&self) -> Vec<&ConfState> {
        let (index, committed) = self.shadow.conf_committed();
        let mut confs = vec![committed];
        for (_, node) in self.shadow.nodes() {
            let later = node.confs.iter().rev();
            let later = later.take_while(|(at, _): &(LogIndex, _)| *at > index);
            confs.extend(later.map(|(_, conf)| conf));
        }
        confs
    }
}
