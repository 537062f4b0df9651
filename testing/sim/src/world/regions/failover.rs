//! Cuts the regions apart while clients write to both, and lets operators fail over to the west.
//!
//! An operator runs the procedure of `quorate failover`. At each step it may lose a request or a reply, die, or be
//! overtaken by a second operator.

use std::collections::BTreeMap;

use gateway::RegionReport;
use group::RegionRole;
use raft::{EntryId, NodeId};
use replica::{Region, fail_over, parse_report};
use resp::Value;
use vfs::Crash;

use super::{Call, STANDBY_COUNT};
use crate::judges::Violation;
use crate::world::World;
use crate::world::memory::SPARE_BYTES;

/// The time between two writes, and of an operator's pause.
const ROUND_US: u64 = 50_000;

/// The time in which a member's lack of memory would reach the log.
const REPORT_US: u64 = 3_000_000;

const OPEN_WRITES_MAX: usize = 60;

/// The writes that wait for their replies, with their numbers.
#[derive(Default)]
struct Writers {
    open: Vec<(Call, u64)>,
    count: u64,
}

struct Operator<'a> {
    world: &'a mut World,
    writers: &'a mut Writers,
    /// A node that it cannot reach.
    unreached: Option<u64>,
    /// The requests and pauses until it dies.
    steps_left: usize,
    is_second: bool,
    /// The nodes that have granted its seal, and their committed entries once they are synced.
    sealed: BTreeMap<u64, (RegionReport, Option<EntryId>)>,
}

impl World {
    pub(super) fn lose_east(&mut self) {
        let (writers, west) = (&mut Writers::default(), self.swarm.nodes..self.nodes.len());
        // The standbys are full from their start, when the leader does not know their region yet.
        self.nodes[west.clone()]
            .iter_mut()
            .for_each(|it| it.spare_bytes = 0);
        self.add_standbys();
        self.branches = Some(Box::default());
        self.demand_unhindered_east();
        self.resume_faults();
        self.write_for(writers, 40);
        if self.choose(4) == 0 {
            self.ask_for_switchover();
        }
        let first = self.choose(STANDBY_COUNT);
        for node in west.clone().cycle().skip(first).take(STANDBY_COUNT) {
            self.cut_from_east(node);
            self.write_for(writers, 8);
        }
        let end_us = self.now_us + self.options.duration_us;
        let copies = &mut Vec::new();
        while self.failure.is_none() && self.now_us < end_us {
            self.drill(copies);
            let _ = fail_over(&mut Operator::new(self, writers, false));
            if self.choose(6) == 0 {
                let node = west.start + self.choose(STANDBY_COUNT);
                (
                    self.network.link(0, node).cuts,
                    self.network.link(node, 0).cuts,
                ) = (0, 0);
            }
            self.write_for(writers, 40);
        }
        self.phase("healing");
        self.heal();
        (0..self.nodes.len()).for_each(|node| self.restart_later(node));
        west.for_each(|node| self.cut_from_east(node));
        self.demand_failover(writers);
        self.phase("the regions meet again");
        self.network.heal();
        self.demand_one_region(writers);
        self.demand_archive_of_last_era();
    }

    fn demand_unhindered_east(&mut self) {
        let first = self.swarm.nodes;

        self.wait_for(REPORT_US, |_| false);
        self.check_standby_leases();
        self.nodes[first..]
            .iter_mut()
            .for_each(|it| it.hung_until_us = self.now_us + super::REPLY_US);
        let reply = self.call(0, "SET unhindered 1");
        if reply.as_ref().is_none_or(|it| it.as_error().is_some()) {
            let detail = format!("beside full and hung standbys, a write got {reply:?}");
            self.fail(Violation {
                property: "standby",
                detail,
            });
        }
        self.nodes[first..]
            .iter_mut()
            .for_each(|it| it.spare_bytes = SPARE_BYTES);
        self.wait_for(super::REPLY_US, |_| false);
    }

    /// Without faults, one run of the tool must give the west a leader.
    fn demand_failover(&mut self, writers: &mut Writers) {
        self.wait_for(REPORT_US + 2 * self.swarm.election_timeout_max_us(), |_| {
            false
        });
        if let Err(error) = fail_over(&mut Operator::new(self, writers, false)) {
            let detail = format!("after healing, the failover ends with {error:?}");
            self.fail(Violation {
                property: "liveness",
                detail,
            });
        }
    }

    /// After a fork the east must be superseded, also after a restart. All nodes that follow must serve one list.
    fn demand_one_region(&mut self, writers: &mut Writers) {
        let east = 0..self.swarm.nodes;
        if self.office().is_some_and(|(term, _)| term.era() > 0) {
            self.demand_on(east.clone(), "stop", |it| {
                it.group().is_superseded() && it.raft().is_synced()
            });
            self.crash(0, Crash::LoseUnsynced, "superseded");
            self.restart_later(0);
            self.demand_on(east, "stay stopped", |it| it.group().is_superseded());
        }
        self.write_for(writers, 20);
        self.wait_for(REPORT_US, |_| false);
        self.take_replies(writers);
        let follows =
            |node: &usize| self.holds_on(*node, |it| !it.group().region_role().is_stopped());
        let followers = Vec::from_iter((0..self.nodes.len()).filter(follows));
        self.demand_equality(self.election_patience_us(), &followers);
        for node in 0..self.nodes.len() {
            let result = match followers.contains(&node) {
                true => self.judge_list(node),
                false => self.judge_stopped(node),
            };
            self.judged(result);
        }
    }

    fn judge_list(&mut self, node: usize) -> Result<(), Violation> {
        let replies = [
            self.call(node, "DEL unhindered"),
            self.call(node, "LRANGE list 0 -1"),
        ];
        let ([Some(Value::Integer(_)), Some(Value::Array(items))], Some(branches)) =
            (&replies, &self.branches)
        else {
            let detail = format!("n{} follows, but answers {replies:?}", node + 1);
            return Err(Violation {
                property: "service",
                detail,
            });
        };
        let number = |item: &Value| str::from_utf8(item.as_bytes()?).ok()?.parse().ok();
        branches.finish(&Vec::from_iter(items.iter().filter_map(number)))
    }

    fn judge_stopped(&mut self, node: usize) -> Result<(), Violation> {
        match self
            .call(node, "LLEN list")
            .filter(|it| it.as_error().is_none())
        {
            Some(reply) => Err(Violation {
                property: "superseded",
                detail: format!("n{} answers {reply:?}", node + 1),
            }),
            None => Ok(()),
        }
    }

    fn cut_from_east(&mut self, node: usize) {
        self.phase(&format!("n{} is cut off from the east", node + 1));
        for other in 0..self.swarm.nodes {
            self.network.link(node, other).cuts += 1;
            self.network.link(other, node).cuts += 1;
        }
    }

    /// Writes for a random number of rounds below the bound.
    fn write_for(&mut self, writers: &mut Writers, rounds: usize) {
        for _ in 0..self.choose(rounds) {
            self.write_once(writers);
        }
    }

    fn write_once(&mut self, writers: &mut Writers) {
        let node = self.choose(self.nodes.len());
        if writers.open.len() < OPEN_WRITES_MAX {
            writers.count += 1;
            let call = self.begin_call(node, &format!("RPUSH list {}", writers.count));
            writers.open.extend(call.map(|it| (it, writers.count)));
        }
        self.run_until(self.now_us + ROUND_US);
        self.take_replies(writers);
    }

    fn take_replies(&mut self, writers: &mut Writers) {
        writers.open.retain(|&(call, number)| {
            let Some(reply) = self.reply_to(call) else {
                return self.nodes[call.node].life == call.life;
            };
            if let (Some(length), Some(branches), Some(process)) = (
                reply.as_integer(),
                &mut self.branches,
                &self.nodes[call.node].process,
            ) {
                branches.note_write(&process.replica, call.session, number, length as usize);
                self.report.answered += 1;
            }
            self.client_left(call.node, call.life, call.session);
            false
        });
    }
}

impl<'a> Operator<'a> {
    fn new(world: &'a mut World, writers: &'a mut Writers, is_second: bool) -> Operator<'a> {
        let patience = (STANDBY_COUNT + 1) * (world.election_patience_us() / ROUND_US) as usize;
        let (unreached, steps_left) = match world.is_healing {
            true => (None, patience),
            false => {
                let unreached = world.nodes.len() + STANDBY_COUNT - world.choose(2 * STANDBY_COUNT);
                (
                    Some(unreached as u64),
                    [200, 1 + world.choose(16)][world.choose(2)],
                )
            }
        };
        // A run of the tool takes time, even if nobody answers.
        world.write_once(writers);
        Operator {
            world,
            writers,
            unreached,
            steps_left,
            is_second,
            sealed: BTreeMap::new(),
        }
    }

    fn lives(&mut self) -> bool {
        self.steps_left = self.steps_left.saturating_sub(1);
        self.steps_left > 0 && self.world.failure.is_none()
    }

    /// Returns true once in `count` times, while faults strike.
    fn is_unlucky(&mut self, count: usize) -> bool {
        !self.world.is_healing && self.world.choose(count) == count - 1
    }

    /// Follows the seals, and checks that a fork keeps all that the sealed nodes of its era have committed.
    fn witness(&mut self, words: &str, report: &RegionReport) {
        let (id, node) = (report.node, report.node as usize - 1);
        if words.starts_with("SEAL") {
            self.sealed.insert(id, (report.clone(), None));
        } else if words.starts_with("FORK") && report.role != RegionRole::Sealed {
            let era = self.sealed.get(&id).map(|it| it.0.last.term.era());
            let mut committed = self
                .sealed
                .values()
                .filter_map(|it| it.1)
                .filter(|it| Some(it.term.era()) == era);
            let lacks = |entry: &EntryId| {
                self.world.holds_on(node, |it| {
                    it.raft().base() < *entry && !it.raft().contains(*entry)
                })
            };
            if let Some(entry) = committed.find(lacks) {
                let detail =
                    format!("the fork of n{id} lacks {entry}, which a sealed node has committed");
                self.world.fail(Violation {
                    property: "fork",
                    detail,
                });
            }
        } else if let Some((granted, committed)) = self.sealed.get_mut(&id)
            && (granted.incarnation, granted.era) == (report.incarnation, report.era)
            && report.is_synced
        {
            *committed = Some(report.committed);
            self.world
                .branches
                .iter_mut()
                .for_each(|it| it.note_seal(NodeId(id), report.era as u32));
        }
    }
}

impl Region for Operator<'_> {
    fn ids(&self) -> Vec<u64> {
        self.world.nodes[self.world.swarm.nodes..]
            .iter()
            .map(|it| it.id.0)
            .collect()
    }

    fn ask(&mut self, id: u64, words: &str) -> Result<RegionReport, String> {
        let node = id as usize - 1;
        if !self.lives() || self.unreached == Some(id) || self.is_unlucky(60) {
            return Err("the request is lost".to_owned());
        }
        if !self.is_second && self.is_unlucky(25) {
            let _ = fail_over(&mut Operator::new(self.world, self.writers, true));
        }
        if let Some(era) = words.strip_prefix("SEAL ").and_then(|it| it.parse().ok()) {
            self.world
                .branches
                .iter_mut()
                .for_each(|it| it.note_request(NodeId(id), era));
            if self.is_unlucky(5) {
                let place = &mut self.world.nodes[node];
                place.hung_until_us = place.hung_until_us.max(self.world.now_us + 10 * ROUND_US);
            }
        }
        self.world
            .phase(&format!("an operator asks n{id}: {words}"));
        let reply = self.world.call(node, &format!("QUORATE REGION {words}"));
        let report = parse_report(
            &reply
                .filter(|_| !self.is_unlucky(60))
                .ok_or("the reply is lost")?,
        )?;
        self.witness(words, &report);
        if self.is_unlucky(30) {
            self.world.crash(
                node,
                Crash::LoseUnsynced,
                "the power failed during a failover",
            );
            self.world.restart_later(node);
        }
        Ok(report)
    }

    fn pause(&mut self) -> bool {
        self.world.write_once(self.writers);
        self.lives()
    }
}
