//! A relay must leave a node of another shard that still answers it, but makes no progress.

use crate::judges::Violation;
use crate::world::shards::Cluster;

/// A shorter `request-timeout` may end before anybody can notice the fault.
const TIMEOUT_MS_MIN: u64 = 3_000;

impl Cluster {
    /// Cuts each follower of one shard off from its peers in turn, and demands that relayed reads succeed.
    pub(super) fn demand_reads_beside_stalled_node(&mut self) {
        let mut patient = self.listed();
        patient.retain(|it| self.groups[*it].world.swarm.request_timeout_ms >= TIMEOUT_MS_MIN);
        let tag_of = |group: usize| {
            self.plan
                .tags
                .iter()
                .find(|it| self.owners.served(group).contains(it.1))
        };
        let mut of_three = patient
            .iter()
            .filter(|it| self.groups[**it].world.living().len() == 3);
        let found = of_three.find_map(|&far| {
            let near = *patient.iter().find(|it| **it != far)?;
            Some((near, far, format!("{}absent", tag_of(far)?.0)))
        });
        let is_calm = !self.plan.has_group_faults && self.plan.points.is_empty();
        let Some((near, far, key)) = found.filter(|_| is_calm) else {
            return;
        };
        self.phase("followers stall");
        for node in self.groups[far].world.living() {
            let process = self.groups[far].world.nodes[node].process.as_ref();
            if process.is_some_and(|it| !it.replica.raft().is_leader()) {
                self.with_world(far, |world| world.cut_off(node, true));
                self.demand_read(near, &key);
                self.with_world(far, |world| world.cut_off(node, false));
                self.demand(Cluster::missing_quiet);
            }
        }
    }

    fn demand_read(&mut self, near: usize, key: &str) {
        let (node, mut session) = (self.groups[near].world.living()[0], None);
        self.with_world(near, |world| session = world.visit(node, &["GET", key]));
        let reply = |cluster: &Cluster| {
            let process = cluster.groups[near].world.nodes[node].process.as_ref()?;
            let bytes = process.replica.gateway.client_output(session?);
            (!bytes.is_empty()).then(|| bytes.escape_ascii().to_string())
        };
        self.demand(|it| reply(it).is_none().then(|| "a relayed read".to_owned()));
        if let Some(error) = reply(self).filter(|it| it.starts_with('-')) {
            let detail = format!("one follower of another shard stalls, and a read gets {error}");
            self.fail(Violation {
                property: "readiness",
                detail,
            });
        }
    }
}
