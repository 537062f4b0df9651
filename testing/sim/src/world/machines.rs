//! Machines that outlive their members. After a rejoin or a replacement, the same machine runs a node with a new id.

use group::Disconnect;
use raft::NodeId;
use vfs::Crash;

use crate::world::World;
use crate::world::node::{Down, Node};

impl World {
    /// Returns the machine on which a member runs or has run.
    pub(super) fn machine_of(&self, id: NodeId) -> Option<usize> {
        self.machines.get(id.0 as usize - 1).copied()
    }

    /// Returns the machine of a member, unless another member has taken its place.
    pub(super) fn node_of(&self, id: NodeId) -> Option<usize> {
        self.machine_of(id)
            .filter(|node| self.nodes[*node].id == id)
    }

    /// Starts a new member on an empty data directory. `members` are the others, with their peer addresses.
    pub(super) fn start_member(&mut self, node: usize, id: NodeId, members: Vec<(u64, String)>) {
        self.crash(node, Crash::Process, "it gets a new id");
        self.phase(&format!("machine {} becomes {id}", node + 1));
        let (new, old) = (
            Node::new(node, &self.swarm, &mut self.tape),
            &self.nodes[node],
        );
        let members = members
            .into_iter()
            .map(|(id, address)| (NodeId(id), address));
        self.nodes[node] = Node {
            id,
            join_members: Some(members.chain([(id, old.peer_addr.clone())]).collect()),
            down: Down::Restarts,
            life: old.life + 1,
            clock: old.clock,
            memory_bytes: old.memory_bytes,
            has_full_spill_disk: old.has_full_spill_disk,
            ..new
        };
        // Old packets would count as those of the new member.
        for peer in 0..self.nodes.len() {
            self.network.link(node, peer).old.clear();
            self.network.link(peer, node).old.clear();
        }
        self.machines
            .resize(self.machines.len().max(id.0 as usize), node);
        self.machines[id.0 as usize - 1] = node;
        self.show_begin();
        self.show_clocks();
        self.restart_later(node);
    }

    /// Returns true if all machines are sound members, and two others of this one's region have its role.
    pub(super) fn can_spare(&self, node: usize) -> bool {
        let near = self
            .nodes
            .iter()
            .filter(|it| self.swarm.region(it.index) == self.swarm.region(node));
        let agrees = |place: &Node| {
            let Some(process) = place.process.as_ref().filter(|_| !place.is_damaged) else {
                return false;
            };
            let (conf, group) = (process.replica.raft().conf(), process.replica.group());
            // A new learner is no standby until the log has its region, so a failover would not count it.
            let role = |it: &Node| (conf.is_voter(it.id), group.is_standby(it.id));
            let is_alike = |it: &&Node| conf.contains(it.id) && role(it) == role(&self.nodes[node]);
            !conf.is_joint()
                && !group.has_two_branches()
                && near.clone().filter(is_alike).count() >= 3
        };
        self.nodes
            .iter()
            .filter(|it| it.down != Down::NoMachine)
            .all(agrees)
    }

    /// Switches a machine off or on.
    pub(super) fn set_power(&mut self, node: usize, is_on: bool) {
        match (self.nodes[node].down, is_on) {
            (Down::Off, true) => {
                self.nodes[node].down = Down::Restarts;
                self.restart_later(node);
            }
            (Down::No | Down::Restarts | Down::Frozen, false) => {
                self.crash(node, Crash::LoseUnsynced, "its machine is off");
                self.nodes[node].down = Down::Off;
            }
            _ => {}
        }
    }

    /// Blocks the link between two machines in a way that no healing ends, or opens it again.
    pub(super) fn set_blocked(&mut self, one: usize, other: usize, is_blocked: bool) {
        self.network.link(one, other).is_blocked = is_blocked;
        self.network.link(other, one).is_blocked = is_blocked;
        if is_blocked {
            self.break_connection(one, other, Disconnect::Lost);
        }
    }
}
