//! The end of a run with shards: all faults end, the cluster must come to rest, and the history is judged.

use std::collections::BTreeSet;

use replica::Replica;
use shards::{SLOT_COUNT, Status};

use crate::clients::dice::Dice;

use crate::judges::linearizable::{self, Limits, Verdict};
use crate::judges::{Violation, shards as judges};
use crate::report::TraceKind;
use crate::world::World;
use crate::world::shards::Cluster;
use crate::world::shards::clients::{BORROWER, Role};
use crate::world::shards::group::Stage;

/// The time in which an awaited condition must come about. The balancer takes a declined order as given
/// for 30 seconds.
pub(super) const PATIENCE_US: u64 = 60_000_000;

const LOOK_US: u64 = 5_000;

/// The client that makes the last requests.
const READER: usize = 0;

/// The requests that show all keys of a tag.
#[rustfmt::skip]
const LAST_READS: &[&str] = &[
    "MGET @r @n", "GET @w", "GET @t", "LRANGE @L 0 -1", "HGETALL @H", "SMEMBERS @S",
    "ZRANGE @Z 0 -1 WITHSCORES", "LRANGE @q 0 -1", "LRANGE @p 0 -1", "LRANGE @j 0 -1", "LRANGE @k 0 -1",
];

impl Cluster {
    /// Makes the last demands and judges the history. Call it once the operator has finished.
    pub(super) fn end_safely(&mut self, healed_us: u64) {
        self.release_consumers();
        self.demand(Cluster::missing_answers);
        self.demand(Cluster::missing_messages);
        self.demand_travelling_waits();
        self.hold_contest(healed_us);
        self.demand_loans();
        self.demand_harmless_loans();
        self.demand(Cluster::missing_quiet);
        self.demand(Cluster::missing_rest);
        self.demand(|it| it.missing_rest().or_else(|| it.missing_entries()));
        self.judge_feed();
        self.demand_archives();
        self.judge_replicas();
        let sheltered = self.sheltered_pops();
        for tag in 0..self.plan.tags.len() {
            self.insist(READER, tag, LAST_READS);
        }
        if self.plan.has_searchers {
            self.insist(READER, 0, &[judges::searches::QUERY]);
        }
        self.demand_reads_beside_stalled_node();
        let flushes = self.plan.ends_with_flush && self.plan.crossing_percent > 0;
        if !flushes {
            self.demand_service_without_first();
        }
        if self.report.failure.is_none()
            && let Err(violation) = self.judge_history(&sheltered)
        {
            self.fail(violation);
        }
        if flushes && self.report.failure.is_none() {
            self.demand_flush();
        }
    }

    pub(super) fn heal(&mut self) {
        if self.report.failure.is_some() {
            return;
        }
        self.phase("healing");
        self.is_healing = true;
        self.links.heal();
        for group in 0..self.groups.len() {
            match self.groups[group].stage {
                Stage::Gone => {}
                Stage::Spare => self.stop_group(group, "it is not needed"),
                Stage::Joining(_) | Stage::Listed(_) => self.with_world(group, |world| {
                    world.heal();
                    world.give_up_damaged();
                    world.start_all();
                }),
            }
        }
    }

    /// Describes the slots that no shard serves.
    pub(super) fn missing_owner(&self) -> Option<String> {
        let listed = self.listed().into_iter();
        let served_count: u16 = listed.map(|it| self.owners.served(it).count()).sum();
        let is_sharded = self.owners.state(self.first).is_sharded();
        (is_sharded && served_count < SLOT_COUNT)
            .then(|| format!("{} slots have no owner", SLOT_COUNT - served_count))
    }

    /// Demands that each shard's archive catches up, and restores from it.
    fn demand_archives(&mut self) {
        for group in self.listed() {
            if self.groups[group].world.archive.is_none() {
                continue;
            }
            self.with_world(group, World::land_late_requests);
            let end = self.groups[group].world.shadow.ledger().last();
            self.demand(|cluster| {
                let world = &cluster.groups[group].world;
                let missing = world.missing_archive(&world.living(), end)?;
                Some(format!("group {group}: {missing}"))
            });
            if self.report.failure.is_none() {
                self.with_world(group, World::audit_finally);
            }
        }
    }

    /// Pushes an element for each client that waits without a timeout. None may go on waiting.
    ///
    /// A run with loans pushes while the key is lent, so the wait must follow its key.
    fn release_consumers(&mut self) {
        let (pusher, push) = match self.plan.crossing_percent {
            0 => (READER, "RPUSH @q e%"),
            _ => (BORROWER, "RPUSH @q e%; COPY &z @z"),
        };
        let until_us = self.now_us + PATIENCE_US;
        while self.report.failure.is_none() && self.now_us < until_us {
            // Another push could wake a client that has missed an element.
            self.demand(Cluster::missing_service);
            let mut consumers = self.clients.iter().filter(|it| it.role == Role::Consumer);
            let Some(tag) = consumers.find(|it| !it.is_idle()).and_then(|it| it.tag) else {
                return;
            };
            self.insist(pusher, tag, &[push]);
            self.run_until(self.now_us + 100_000);
        }
    }

    /// Stops the first shard, and demands that the others serve their slots.
    fn demand_service_without_first(&mut self) {
        if self.report.failure.is_some() {
            return;
        }
        self.phase("the first shard stops");
        self.stop_group(self.first, "the others must do without it");
        for tag in 0..self.plan.tags.len() {
            if !self
                .owners
                .served(self.first)
                .contains(self.plan.tags[tag].1)
            {
                self.insist(READER, tag, &["INCR @n", "GET @r"]);
            }
        }
    }

    /// Repeats requests until all of them have a result.
    pub(super) fn insist(&mut self, client: usize, tag: usize, templates: &[&str]) {
        let until_us = self.now_us + PATIENCE_US;
        let mut dice = Dice::new(self.now_us);
        self.demand(|cluster| cluster.clients[client].awaited());
        while self.report.failure.is_none() {
            let requests = templates
                .iter()
                .map(|it| self.request(it, tag, &mut dice))
                .collect();
            self.ask_owner(client, tag, requests, &mut dice);
            self.demand(|cluster| cluster.clients[client].awaited());
            if !self.clients[client].has_failed {
                return;
            }
            if self.now_us > until_us {
                self.stalled(&format!(
                    "no shard serves the slot {}",
                    self.plan.tags[tag].1
                ));
            }
            self.run_until(self.now_us + 100_000);
        }
    }

    /// Waits until nothing is missing. Fails the run after [`PATIENCE_US`].
    pub(super) fn demand(&mut self, missing: impl Fn(&Cluster) -> Option<String>) {
        let until_us = self.now_us + PATIENCE_US;
        while self.report.failure.is_none()
            && let Some(what) = missing(self)
        {
            match self.now_us < until_us {
                true => self.run_until(self.now_us + LOOK_US),
                false => self.stalled(&what),
            }
        }
    }

    pub(super) fn stalled(&mut self, what: &str) {
        self.fail(Violation {
            property: "liveness",
            detail: format!("{PATIENCE_US} us after healing, this still holds or waits: {what}"),
        });
    }

    /// Describes a shard that joins or leaves, a move, a notice, or work of the balancer.
    pub(super) fn missing_rest(&self) -> Option<String> {
        let roster = self.owners.state(self.first).roster();
        for (group, of) in self.groups.iter().enumerate() {
            let state = self.owners.state(group);
            match of.stage {
                Stage::Spare | Stage::Gone => {}
                Stage::Listed(number)
                    if roster
                        .get(number)
                        .is_none_or(|it| it.status == Status::Active) =>
                {
                    if state.transfer().is_some() || state.notice_count() > 0 {
                        return Some(format!("group {group} has a move or a notice"));
                    }
                }
                _ => return Some(format!("group {group} has not finished joining or leaving")),
            }
        }
        let replicas = self.groups[self.first].world.replicas();
        let leader = replicas.into_iter().find(|it| it.raft().is_leader());
        let overview = leader.and_then(|leader| leader.gateway.shards_overview());
        let rests =
            overview.is_some_and(|it| it.is_resting && it.shards.len() == roster.shards().count());
        (!rests && self.owners.state(self.first).is_sharded())
            .then(|| "the balancer does not rest".to_owned())
    }

    /// Describes a client that waits although its key has an element.
    fn missing_service(&self) -> Option<String> {
        let has_data = |key: &Vec<u8>| {
            let mut stores = self.listed().into_iter().map(|it| self.owners.store(it));
            stores.any(|it| it.version(0, key) != 0)
        };
        let mut clients = self.clients.iter();
        let client = clients.find(|it| it.awaited_queues().iter().any(has_data))?;
        Some(format!("{}, whose key has data", client.awaited()?))
    }

    pub(super) fn missing_answers(&self) -> Option<String> {
        self.clients.iter().find_map(|client| client.awaited())
    }

    fn missing_messages(&self) -> Option<String> {
        let mut connections = self.clients.iter().flat_map(|it| &it.connection);
        connections.find_map(|it| judges::deliveries::missing(&self.records.others, it.process))
    }

    pub(super) fn missing_quiet(&self) -> Option<String> {
        self.listed().into_iter().find_map(|group| {
            let world = &self.groups[group].world;
            let all = world.living();
            let missing = world
                .missing_calm(&all)
                .or_else(|| world.missing_equality(&all));
            let missing = missing.or_else(|| world.missing_quiet(&all))?;
            Some(format!("group {group}: {missing}"))
        })
    }

    /// Gives the verdicts of each group's own judges.
    fn judge_replicas(&mut self) {
        self.demand(Cluster::missing_quiet);
        for group in 0..self.groups.len() {
            let is_listed = matches!(self.groups[group].stage, Stage::Listed(_));
            self.with_world(group, |world| {
                if let Err(violation) = world.verdict(is_listed) {
                    world.fail(violation);
                }
            });
        }
    }

    /// Returns the pops that lose no element, because their nodes had the time to return it.
    fn sheltered_pops(&self) -> BTreeSet<usize> {
        if self.plan.spares_nodes() {
            return (0..self.records.others.operations.len()).collect();
        }
        let abandoned = self.records.abandoned.iter().filter(|(_, place, life)| {
            let world = &self.groups[place.group].world;
            world.nodes[place.node].life == *life && world.report.installs == 0
        });
        abandoned.map(|(op, ..)| *op).collect()
    }

    fn judge_history(&mut self, sheltered: &BTreeSet<usize>) -> Result<(), Violation> {
        let (records, owners) = (&self.records, &self.owners);
        judges::keyspace::check(&records.others, owners, &records.plain)?;
        judges::keyspace::check_relayed(
            &records.others,
            &records.modelled,
            &records.plain,
            self.lost_us,
        )?;
        for &(op, watched_us) in &records.watches {
            let groups = 0..self.groups.len();
            judges::keyspace::check_watch(&records.modelled, op, watched_us, (owners, groups))?;
        }
        judges::deliveries::check(&records.others)?;
        self.report.searches = judges::searches::check(&records.others, self.has_lost_shard())?;
        if let Some(lost_us) = self.lost_us {
            judges::replacement::check(&records.modelled, lost_us)?;
        }
        judges::queues::check(&records.others, &records.unread, sheltered, self.lost_us)?;
        judges::users::check(&records.others, self.lost_us)?;
        self.judge_bank()?;
        match linearizable::check(&self.kept_history(), Limits::default()) {
            Verdict::Violation { violation, .. } => return Err(violation),
            Verdict::Inconclusive { partitions, .. } => self.report.inconclusive += partitions,
            Verdict::Linearizable(_) => {}
        }
        Ok(())
    }

    pub(super) fn phase(&mut self, text: &str) {
        self.show(|| TraceKind::Phase {
            text: text.to_owned(),
        });
    }
}

impl World {
    fn replicas(&self) -> Vec<&Replica> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(|process| &process.replica).collect()
    }

    fn verdict(&mut self, is_quiet: bool) -> Result<(), Violation> {
        self.outcomes.agreed()?;
        if !is_quiet || !self.is_judged() {
            return Ok(());
        }
        let mut judges = std::mem::take(&mut self.judges);
        let verdict = judges.finish(&self.replicas(), &self.shadow);
        self.judges = judges;
        verdict
    }
}
