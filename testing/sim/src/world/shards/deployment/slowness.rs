//! The profile `slow-shards`: a large value travels between two shards in a move, a reply, a loan and a lane.
//! It must cross each link about once, and depose nobody.

use shards::Limits;

use super::{Cluster, Deployment};
use crate::tape::{Site, SiteKind};
use crate::world::shards::plan::Plan;
use crate::world::slowness::check_copies;

const VALUE_BYTES: usize = 900_000;

/// The balancer takes the high slots first. So the first key stays, and the second moves.
const NEAR_KEY: &str = "b";
const FAR_KEY: &str = "a";

/// With this time for a byte, a shard replicates the value more slowly than a lane doubts a node.
const NARROWEST_BYTE_NS: u64 = 1_400;

/// The time in which needless copies show, and lent keys go home.
const AFTERMATH_US: u64 = 4_000_000;

impl Plan {
    /// Ends all faults, and gives each group three nodes and the product's limits.
    pub(super) fn fit_slowness(&mut self) {
        self.fit_many_shards();
        (self.single_percent, self.has_short_loans) = (0, false);
        (self.limits, self.feed_us) = (Limits::default(), None);
    }
}

impl Deployment<'_> {
    /// Runs all phases.
    pub(super) fn live_slowly(&mut self) {
        let (cluster, site) = (&mut self.cluster, Site::new(SiteKind::Liveness, 1));
        let byte_ns = cluster.tape.between(site, 150, 350);
        let sync_us = cluster.tape.between(site, 10_000, 80_000);
        let node = cluster.tape.below(site, 3) as usize;
        let value = "v".repeat(VALUE_BYTES);
        for _ in 0..2 {
            let group = cluster.start_group(None);
            cluster.demand(|it| it.groups[group].world.missing_equality(&[0, 1, 2]));
        }
        cluster.demand_result(node, &["SET", NEAR_KEY, &value]);
        cluster.demand_result(node, &["SET", FAR_KEY, &value]);
        cluster.slow_down(byte_ns, sync_us);
        self.demand_single_copy("a move", |deployment| {
            let slot = kv::key_slot(FAR_KEY.as_bytes());
            deployment.reshard_until(Some(2), |it| match it.owners.served(1).contains(slot) {
                true => it.missing_rest(),
                false => Some("the key has not moved".to_owned()),
            });
        });
        let mut ask = |way, byte_ns, args: &[&str]| {
            self.cluster.slow_down(byte_ns, sync_us);
            self.demand_single_copy(way, |it| it.cluster.demand_result(node, args));
        };
        ask("a loan", byte_ns, &["RENAME", FAR_KEY, NEAR_KEY]);
        ask("a lane", NARROWEST_BYTE_NS, &["SET", FAR_KEY, &value]);
        ask("a reply", NARROWEST_BYTE_NS, &["GET", FAR_KEY]);
    }

    fn demand_single_copy(&mut self, way: &str, send: impl FnOnce(&mut Self)) {
        self.cluster.phase(way);
        let offices = [0, 1].map(|group| self.world(group).office());
        self.cluster.take_busiest_bytes();
        send(self);
        let cluster = &mut self.cluster;
        cluster.run_until(cluster.now_us + AFTERMATH_US);
        for (group, office) in offices.into_iter().enumerate() {
            cluster.with_world(group, |world| world.demand_office(office));
        }
        if let Err(mut violation) = check_copies(cluster.take_busiest_bytes(), VALUE_BYTES) {
            violation.detail = format!("in {way}, {}", violation.detail);
            cluster.fail(violation);
        }
    }
}

impl Cluster {
    fn slow_down(&mut self, byte_ns: u64, sync_us: u64) {
        for group in 0..2 {
            self.links.wire(group, 1 - group).byte_ns = byte_ns;
            self.with_world(group, |world| world.slow_down(byte_ns, sync_us));
        }
    }

    /// Returns the bytes on the busiest link, within a shard or between them, since the last call.
    fn take_busiest_bytes(&mut self) -> u64 {
        let [one, other] = [0, 1].map(|group| {
            let between = std::mem::take(&mut self.links.wire(group, 1 - group).carried_bytes);
            between.max(self.groups[group].world.take_busiest_bytes())
        });
        one.max(other)
    }

    /// Asks a node of the first shard.
    fn demand_result(&mut self, node: usize, args: &[&str]) {
        let mut session = None;
        self.with_world(0, |world| session = world.visit(node, args));
        self.demand(|it| it.groups[0].world.missing_result(node, session));
    }
}
