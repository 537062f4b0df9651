//! Judges what no reply shows: the use of pages, needless reads, and a node's conduct while its spill disk hangs.
//!
//! The requests are in no history, so only phases without clients may follow.

use buggify::Point;
use replica::Replica;

use crate::judges::Violation;
use crate::report::FaultClass;
use crate::world::World;
use crate::world::memory::SPARE_BYTES;

/// The size of a string that can become cold.
const VALUE_BYTES: usize = 400;

/// A list of these jobs needs two leaves, so it can have bales.
const JOB_BYTES: usize = 700;
const JOB_COUNT: usize = 4;

/// More than the time between two samples of the memory.
const SAMPLE_US: u64 = 1_500_000;

/// The fault of a demand, which lasts until it is healed.
const HANG: Option<(FaultClass, u64)> = Some((FaultClass::SpillHung, u64::MAX));

impl World {
    /// A feed outlasts a flush, and reads deleted values. So these demands are for runs without one.
    pub(in crate::world) fn demand_spilling(&mut self, core: &[usize]) {
        let may_refuse = self.swarm.points.contains(&Point::ForwardRefusedFull);
        if !self.leaders_stay() || may_refuse || self.clients.has_feeds() || self.failure.is_some()
        {
            return;
        }
        let spills_all = |node: &usize| {
            self.spilling(*node)
                .is_some_and(|it| it.resident_bytes_max == Some(0))
        };
        let leads = |node: &usize| self.holds_on(*node, |it| it.raft().is_leader());
        let Some(node) = core.iter().copied().filter(spills_all).max_by_key(leads) else {
            return;
        };
        self.configure_spilling(true);
        self.demand_reply(node, "liveness", &["FLUSHALL"], "+OK");
        for &node in core {
            self.demand_of(node, "spill pages", "free all pages after a flush", |it| {
                let figures = it.store().spill().figures();
                figures.disk_bytes + figures.memory_bytes == 0
            });
        }
        if self.demands_backlog() {
            self.demand_of_backlog(node);
        } else {
            self.demand_of_values(node);
        }
        self.heal_spill(node);
        self.demand_equality(self.election_patience_us(), core);
        self.demand_all_ready(core);
    }

    fn demands_backlog(&self) -> bool {
        self.options.seed % 3 == 2
    }

    fn demand_of_values(&mut self, node: usize) {
        let value = "v".repeat(VALUE_BYTES);
        self.demand_reply(
            node,
            "liveness",
            &["MSET", "one", &value, "two", &value],
            "+OK",
        );
        self.demand_of(node, "liveness", "spill two values", |it| {
            it.store().spilled_bytes() >= 2 * VALUE_BYTES as u64
                && it.store().spill().figures().memory_bytes == 0
        });
        self.hang_spill_disk(node);
        self.demand_reply(node, "spill reads", &["DEL", "one"], ":1");
        match self.options.seed % 3 {
            0 => self.demand_stall_report(node),
            _ => self.demand_paused_apply(node, &value),
        }
    }

    /// A reader keeps no bale open, and a blocked pop waits for the disk like any other write.
    fn demand_of_backlog(&mut self, node: usize) {
        self.demand_of(node, "liveness", "turn spilling on", |it| {
            it.store().setting(&kv::SPILL) != 0
        });
        let job = "j".repeat(JOB_BYTES);
        for length in 1..=JOB_COUNT {
            self.demand_reply(
                node,
                "liveness",
                &["RPUSH", "jobs", &job],
                &format!(":{length}"),
            );
        }
        let is_on_disk = |it: &Replica| {
            it.store().spilled_bytes() > 0 && it.store().spill().figures().memory_bytes == 0
        };

        self.demand_of(node, "liveness", "spill a list", is_on_disk);
        self.demand_reply(
            node,
            "liveness",
            &["LINDEX", "jobs", "1"],
            &format!("${JOB_BYTES}\r\n{job}"),
        );

        self.demand_of(
            node,
            "spill memory",
            "close a bale after its use",
            is_on_disk,
        );
        self.hang_spill_disk(node);
        self.visit(node, &["BRPOPLPUSH", "ready", "taken", "0"]);
        self.visit(node, &["RENAME", "jobs", "ready"]);
        self.demand_of(node, "spill reads", "pause a blocked pop", |it| {
            it.store().awaits_bales()
        });
    }

    /// Returns the time until which a snapshot must wait, or 0. Its reads take no time, so they would get a
    /// paused pop its bale from the disk that hangs. The demands of values need the snapshot to end.
    pub(in crate::world) fn demanded_hang_us(&self, node: usize) -> u64 {
        match self
            .spilling(node)
            .is_some_and(|it| self.demands_backlog() && it.disk.state().fault == HANG)
        {
            true => self.now_us + super::POLL_US,
            false => 0,
        }
    }

    fn hang_spill_disk(&mut self, node: usize) {
        self.spilling(node)
            .inspect(|it| it.disk.state().fault = HANG);
        self.phase(&format!("the spill disk of n{} hangs", node + 1));
    }

    /// A write that waits for the disk is no long command. The server hands its office over by this figure.
    fn demand_stall_report(&mut self, node: usize) {
        self.visit(node, &["APPEND", "two", "v"]);
        self.demand_of(node, "spill health", "report its stall", |it| {
            it.group().stall_us() >= it.group().patience_us()
        });
    }

    /// A node without free memory applies nothing while bales wait for its writer.
    fn demand_paused_apply(&mut self, node: usize, value: &str) {
        self.demand_reply(node, "liveness", &["SET", "one", value], "+OK");
        self.demand_of(node, "liveness", "bale a value", |it| {
            it.store().spill().has_excess()
        });
        self.nodes[node].spare_bytes = 0;
        self.wait_for(SAMPLE_US, |_| false);
        self.visit(node, &["DEL", "two"]);
        self.wait_for(SAMPLE_US, |_| false);
        self.demand_of(node, "spill memory", "wait for its writer", |it| {
            it.store().key_count(0) == 2
        });
        self.nodes[node].spare_bytes = SPARE_BYTES;
    }

    fn demand_reply(&mut self, node: usize, property: &'static str, request: &[&str], reply: &str) {
        let client = self.visit(node, request);
        self.demand_of(
            node,
            property,
            &format!("answer {} with {reply}", request[0]),
            |it| {
                client.is_some_and(|id| {
                    it.gateway.client_output(id).trim_ascii_end() == reply.as_bytes()
                })
            },
        );
    }

    fn demand_of(
        &mut self,
        node: usize,
        property: &'static str,
        duty: &str,
        test: impl Fn(&Replica) -> bool,
    ) {
        self.wait_for(super::PATIENCE_US, |world| world.holds_on(node, &test));
        if !self.holds_on(node, test) {
            let mut detail = format!("n{} does not {duty}", node + 1);
            if let Some(store) = self.nodes[node]
                .process
                .as_ref()
                .map(|it| it.replica.store())
            {
                let (data, baled) = (store.data_bytes(), store.baled_bytes());
                detail += &format!(
                    "; {baled} of {data} bytes are baled, {:?}",
                    store.spill().figures()
                );
            }
            self.fail(Violation { property, detail });
        }
    }
}
