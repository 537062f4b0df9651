//! The profiles `switchover` and `failover`: the first members are in the east, and three standbys join in the west.
//!
//! A switchover keeps one history, so all the usual judges see it.

mod copies;
mod failover;

use gateway::ClientId;
use group::entry::features::FeatureLevels;
use replica::Replica;
use resp::{ReplyBuffer, Value};

use crate::judges::Violation;
use crate::profile::Profile;
use crate::report::FaultClass;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::queue::Event;
use crate::world::swarm::{NEMESIS_PERIOD_US, Swarm};

const STANDBY_COUNT: usize = 3;

/// The time that an operator waits for a reply.
const REPLY_US: u64 = 3_000_000;

impl Swarm {
    pub(super) fn fit_regions(&mut self) {
        self.nodes = self.nodes.min(3);
        self.places = self.nodes + STANDBY_COUNT;
        (self.has_regions, self.churns) = (true, true);
        // The last restore names no timeline, so it must find only one cluster.
        self.rates[FaultClass::StoreShared as usize] = 0;
    }

    /// Returns the region of a machine.
    pub(super) fn region(&self, node: usize) -> &'static str {
        match node < self.nodes {
            _ if !self.has_regions => "",
            true => "east",
            false => "west",
        }
    }
}

impl World {
    /// Runs all phases.
    pub(super) fn live_in_regions(&mut self) {
        if self.options.profile == Profile::Failover {
            return self.lose_east();
        }
        self.add_standbys();
        self.resume_faults();
        self.with_clients(|clients, scene| clients.begin(scene));
        let end_us = self.now_us + self.options.duration_us;
        let copies = &mut Vec::new();
        while self.failure.is_none() && self.now_us < end_us {
            let wait_us = self.choose(1_500_000) as u64;
            self.run_until(self.now_us + wait_us + 1);
            self.check_standby_leases();
            self.drill(copies);
            self.ask_for_switchover();
        }
        if self.failure.is_none() {
            self.end_safely();
        }
    }

    /// Adds the western nodes as any others. Only their region keeps them from voting.
    fn add_standbys(&mut self) {
        self.is_healing = true;
        self.run_until(self.now_us + NEMESIS_PERIOD_US);
        let (first, all) = (self.swarm.nodes, self.nodes.len());
        self.demand_on(0..first, "know its region", |it| {
            !it.group().region(it.config().node).is_empty()
        });
        for node in first..all {
            let (id, address) = (self.nodes[node].id, self.nodes[node].peer_addr.clone());
            let end_us = self.now_us + self.election_patience_us();
            while self.failure.is_none()
                && self.now_us < end_us
                && !self.shadow.conf_committed().1.contains(id)
            {
                if let Some((_, leader)) = self.office() {
                    let FeatureLevels { least, newest } = FeatureLevels::OF_THIS_RELEASE;
                    self.call(
                        leader,
                        &format!("QUORATE JOIN {address} {node} LEVELS {least} {newest}"),
                    );
                }
                self.run_until(self.now_us + NEMESIS_PERIOD_US);
            }
        }
        self.start_new_machines(|_| true);
        self.demand_on(0..all, "know three standbys", |it| {
            it.raft().standbys().len() == STANDBY_COUNT && it.group().is_current()
        });
    }

    fn resume_faults(&mut self) {
        self.is_healing = false;
        self.queue.push(self.now_us, Event::Nemesis);
    }

    fn ask_for_switchover(&mut self) {
        if let Some((_, leader)) = self.office() {
            let target = if leader < self.swarm.nodes {
                "west"
            } else {
                "east"
            };
            self.phase(&format!("a switchover to the {target}"));
            self.call(leader, &format!("QUORATE REGION SWITCHOVER {target}"));
        }
    }

    fn check_standby_leases(&mut self) {
        let holds_lease = |it: &Replica| {
            it.group().is_standby(it.config().node) && it.group().leased_index().is_some()
        };
        let holder = (0..self.nodes.len())
            .find(|node| self.holds_on(*node, |it| holds_lease(it) && !it.raft().is_leader()));
        if let Some(node) = holder {
            let detail = format!("the standby n{} holds a lease", node + 1);
            self.fail(Violation {
                property: "standby",
                detail,
            });
        }
    }

    fn demand_on(
        &mut self,
        nodes: std::ops::Range<usize>,
        duty: &str,
        test: impl Fn(&Replica) -> bool,
    ) {
        self.demand(self.election_patience_us(), |world| {
            let node = nodes.clone().find(|it| !world.holds_on(*it, &test))?;
            Some(format!("n{} does not {duty}", node + 1))
        });
    }

    fn choose(&mut self, bound: usize) -> usize {
        self.tape
            .below(Site::new(SiteKind::Region, 0), bound as u64) as usize
    }

    /// Sends a request on a connection of its own, and waits for the reply.
    fn call(&mut self, node: usize, line: &str) -> Option<Value> {
        let call = self.begin_call(node, line)?;
        self.wait_for(REPLY_US, |world| {
            world.nodes[node].life != call.life || world.reply_to(call).is_some()
        });
        self.end_call(call)
    }

    /// Closes the connection, and returns its reply.
    fn end_call(&mut self, call: Call) -> Option<Value> {
        let reply = self.reply_to(call);
        self.client_left(call.node, call.life, call.session);
        reply
    }

    fn begin_call(&mut self, node: usize, line: &str) -> Option<Call> {
        let life = self.nodes[node]
            .is_awake(self.now_us)
            .then_some(self.nodes[node].life)?;
        let session = self.visit(node, &Vec::from_iter(line.split(' ')))?;
        Some(Call {
            node,
            life,
            session,
        })
    }

    fn reply_to(&self, call: Call) -> Option<Value> {
        let place = Some(&self.nodes[call.node]).filter(|it| it.life == call.life)?;
        let mut buffer = ReplyBuffer::default();
        buffer.feed(
            place
                .process
                .as_ref()?
                .replica
                .gateway
                .client_output(call.session),
        );
        buffer.next_value().expect("a well-formed reply")
    }
}

/// A request that waits for its reply.
#[derive(Clone, Copy)]
struct Call {
    node: usize,
    life: u32,
    session: ClientId,
}
