//! Zones and priorities: the settings in a run, and the judge of handovers.

use group::Placement;
use raft::NodeId;

use crate::judges::Violation;
use crate::world::World;
use crate::world::swarm::Swarm;

/// The longest trial of a voter, after many failed handovers.
const TRIAL_US_MAX: u64 = 640_000_000;

/// The time in which the members learn each other's placements.
const ANNOUNCEMENT_US: u64 = 2_000_000;

impl Swarm {
    pub(super) fn placement(&self, node: NodeId) -> Placement {
        let zone = match self.has_zones {
            true => format!("zone-{}", (node.0 + u64::from(self.host())) % 3),
            false => String::new(),
        };
        Placement::new(&zone, self.priority(node)).expect("a zone")
    }

    fn priority(&self, node: NodeId) -> u32 {
        ((self.priorities >> (2 * (node.0 % 4))) & 3) as u32
    }
}

impl World {
    /// Waits until no healed voter has a higher priority than the leader. No handover is due after that.
    pub(super) fn demand_preferred_leader(&mut self, core: &[usize]) {
        if self.swarm.priorities == 0 || !self.leaders_stay() {
            return;
        }
        self.demand(2 * TRIAL_US_MAX, |world| {
            world.missing_equality(core).or_else(|| {
                let (leader, ..) = world.current_leader(core)?;
                let better = world.better_voter(leader, core)?;
                Some(format!(
                    "{leader} leads, but {better} has a higher priority"
                ))
            })
        });
    }

    /// Stops the leader. Its successor must have the highest priority of the others.
    pub(super) fn demand_preferred_successor(&mut self, core: &[usize]) {
        if self.swarm.priorities == 0 || !self.leaders_stay() {
            return;
        }
        self.wait_for(ANNOUNCEMENT_US, |_| false);
        self.demand_preferred_leader(core);
        let Some((old, term, _)) = self.current_leader(core) else {
            return;
        };
        let node = old.0 as usize - 1;
        let others = Vec::from_iter(core.iter().copied().filter(|it| *it != node));
        self.phase("the leader stops");
        self.begin_stop(node);
        let successor = |world: &World| {
            let mut processes = others.iter().flat_map(|it| &world.nodes[*it].process);
            let found = processes.find(|it| it.replica.raft().term() > term);
            let raft = found?.replica.raft();
            Some((raft.leader()?, raft.term()))
        };
        self.wait_for(self.election_patience_us(), |it| successor(it).is_some());
        // A later term comes from an election, which any voter may win.
        if let Some((new, _)) = successor(self).filter(|it| it.1 == term.next())
            && let Some(better) = self.better_voter(new, &others)
        {
            self.fail(Violation {
                property: "priority",
                detail: format!("{old} handed over to {new}, but {better} has a higher priority"),
            });
        }
    }

    fn better_voter(&self, than: NodeId, among: &[usize]) -> Option<NodeId> {
        let (_, conf) = self.shadow.conf_committed();
        let mut ids = among.iter().map(|it| self.nodes[*it].id);
        ids.find(|id| conf.is_voter(*id) && self.swarm.priority(*id) > self.swarm.priority(than))
    }
}
