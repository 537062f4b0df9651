//! The profile `slow`: links stay narrow and disks stay slow, also in the liveness phase.
//!
//! It judges *progress*: there is no election without a failure, elections end, a leader with a hung disk gives way,
//! and a large value crosses each link about once.

use gateway::ClientId;
use raft::Term;
use vfs::Crash;

use crate::judges::Violation;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::swarm::Swarm;

/// On the narrowest link, such a value takes longer than an election timeout and the least resend timeout.
const VALUE_BYTES: usize = 400_000;

/// The longest sync during the liveness phase, whose requests must not time out.
const LASTING_SYNC_US: u64 = 100_000;

impl Swarm {
    /// Makes room for large values, and leaves slowness as the only cause of delays and elections.
    pub(super) fn fit_slowness(&mut self) {
        self.nodes = self.nodes.max(3);
        (self.places, self.priorities) = (self.nodes, 0);
        (self.segment_bytes, self.unapplied_bytes_max) = (2 << 20, 8 << 20);
        (self.request_timeout_ms, self.chunk_bytes) = (5_000, 64 << 10);
        (self.jitter_us, self.archive) = (self.jitter_us.min(1_000), None);
    }
}

impl World {
    /// Runs all phases.
    pub(super) fn live_slowly(&mut self) {
        let timeout_us = self.swarm.election_timeout_max_us();
        let byte_ns = self.pick_slowness(&[2_500, 1_000, 2_500]);
        let sync_us = self.pick_slowness(&[21, 7, 14, 25]) * timeout_us / 10;
        self.demand_all_equal();
        self.slow_down(byte_ns, sync_us);
        self.with_clients(|clients, scene| clients.begin(scene));
        let office = self.office();
        self.run_until(self.now_us + self.options.duration_us);
        self.demand_office(office);
        self.demand_successor();
        self.slow_down(byte_ns, LASTING_SYNC_US);
        let phases = [
            World::end_safely,
            World::send_large_values,
            World::hang_leader,
        ];
        for phase in phases {
            if self.failure.is_none() {
                phase(self);
            }
        }
    }

    pub(super) fn slow_down(&mut self, byte_ns: u64, sync_us: u64) {
        self.phase(&format!(
            "a byte takes {byte_ns} ns, and a sync {sync_us} us"
        ));
        self.network.wires().for_each(|it| it.byte_ns = byte_ns);
        (self.nodes.iter_mut()).for_each(|it| it.slow_sync_us = sync_us);
    }

    /// Returns the leader of the latest term.
    pub(super) fn office(&self) -> Option<(Term, usize)> {
        let offices = self.nodes.iter().enumerate().filter_map(|(node, it)| {
            let raft = it.process.as_ref()?.replica.raft();
            raft.is_leader().then(|| (raft.term(), node))
        });
        offices.max()
    }

    pub(super) fn demand_office(&mut self, before: Option<(Term, usize)>) {
        if let Some((term, node)) = before.filter(|_| self.office() != before) {
            let id = self.nodes[node].id;
            self.fail(no_progress(format!(
                "{id} led in {term}, and slowness has deposed it"
            )));
        }
    }

    /// Returns the bytes on the busiest link since the last call.
    pub(super) fn take_busiest_bytes(&mut self) -> u64 {
        let carried = self
            .network
            .wires()
            .map(|it| std::mem::take(&mut it.carried_bytes));
        carried.max().unwrap_or(0)
    }

    /// Describes the reply to a [visit](World::visit), unless it has come and is no error.
    pub(super) fn missing_result(&self, node: usize, session: Option<ClientId>) -> Option<String> {
        let both = self.nodes[node].process.as_ref().zip(session);
        let reply = both.map_or(&[][..], |(it, session)| {
            it.replica.gateway.client_output(session)
        });
        matches!(reply, [] | [b'-', ..])
            .then(|| format!("n{} has answered \"{}\"", node + 1, reply.escape_ascii()))
    }

    /// Kills the leader. Some disks may recover at that moment, so that their nodes are impatient.
    fn demand_successor(&mut self) {
        let Some((_, leader)) = self.office() else {
            return;
        };
        self.crash(leader, Crash::Process, "killed among slow disks");
        let others = self.running();
        for &node in &others {
            self.nodes[node].slow_sync_us *= self.pick_slowness(&[1, 1, 1, 0]);
        }
        // The first campaigns may fail only to lengthen the timeout.
        self.demand(2 * self.election_patience_us(), |world| {
            let mut processes = world.nodes.iter().flat_map(|it| &it.process);
            let has_committed = processes.all(|it| it.replica.raft().has_applied_current_term());
            let missing = world.missing_leader(&others);
            missing
                .or_else(|| (!has_committed).then(|| "the new leader commits nothing".to_owned()))
        });
    }

    /// Writes through the leader and a follower while a minority is down, so that each link counts. The minority then
    /// catches up.
    fn send_large_values(&mut self) {
        self.phase("large values");
        self.demand_all_equal();
        let office @ Some((_, leader)) = self.office() else {
            return;
        };
        let followers = Vec::from_iter((0..self.nodes.len()).filter(|it| *it != leader));
        for (name, value) in [
            ("maxmemory", "0"),
            ("command-steps-max", "10000000"),
            ("command-bytes-max", "100000000"),
        ] {
            self.demand_result(leader, &["CONFIG", "SET", name, value]);
        }
        self.demand_all_equal();
        let (down, up) = followers.split_at(self.swarm.losable());
        for &node in down {
            self.crash(node, Crash::Process, "killed to fall behind");
        }
        self.take_busiest_bytes();
        for node in [leader, up[0]] {
            self.demand_result(node, &["SET", "large", &"v".repeat(VALUE_BYTES)]);
            self.demand_equality(self.election_patience_us(), &self.running());
            self.demand_office(office);
            self.demand_single_copies(VALUE_BYTES);
        }
        self.demand_all_equal();
        self.demand_office(office);
        self.demand_single_copies(2 * VALUE_BYTES);
    }

    fn hang_leader(&mut self) {
        let office @ Some((_, leader)) = self.office() else {
            return;
        };
        self.phase("the leader's disk hangs");
        let patience_us = 3 * self.swarm.election_timeout_max_us() + 8 * LASTING_SYNC_US;
        self.nodes[leader].hung_until_us = self.now_us + 2 * patience_us;
        self.visit(leader, &["SET", "large", "small"]);
        self.wait_for(patience_us, |world| world.office() != office);
        if self.office() == office {
            self.fail(no_progress(format!("n{} leads on a hung disk", leader + 1)));
        }
    }

    fn demand_result(&mut self, node: usize, args: &[&str]) {
        let session = self.visit(node, args);
        self.demand(self.election_patience_us(), |it| {
            it.missing_result(node, session)
        });
    }

    fn demand_single_copies(&mut self, bytes: usize) {
        if let Err(violation) = check_copies(self.take_busiest_bytes(), bytes) {
            self.fail(violation);
        }
    }

    /// Starts the nodes that are down, and waits until all have the whole log.
    fn demand_all_equal(&mut self) {
        self.start_all();
        let all = Vec::from_iter(0..self.nodes.len());
        all.iter().for_each(|&node| self.restart_later(node));
        self.demand_equality(self.election_patience_us(), &all);
    }

    fn running(&self) -> Vec<usize> {
        Vec::from_iter((0..self.nodes.len()).filter(|it| self.nodes[*it].process.is_some()))
    }

    fn pick_slowness(&mut self, choices: &[u64]) -> u64 {
        let site = Site::new(SiteKind::Liveness, 1);
        choices[self.tape.below(site, choices.len() as u64) as usize]
    }
}

/// Checks that values of `bytes` have crossed a link about once.
pub(super) fn check_copies(carried_bytes: u64, bytes: usize) -> Result<(), Violation> {
    match carried_bytes < bytes as u64 * 7 / 5 {
        true => Ok(()),
        false => Err(no_progress(format!(
            "a link has carried {carried_bytes} bytes for values of {bytes}"
        ))),
    }
}

fn no_progress(detail: String) -> Violation {
    let property = "progress";
    Violation { property, detail }
}
