//! Judges the health that nodes report. A healed cluster gets one lasting fault, whose right verdicts are known.

use buggify::Point;
use gateway::{ClientId, ClientInfo};
use raft::NodeId;
use replica::Replica;

use crate::judges::Violation;
use crate::judges::shadow::is_quorum;
use crate::world::World;

const PROPERTY: &str = "readiness";

impl World {
    /// Its requests are in no history, so only phases without clients may follow.
    pub(super) fn demand_readiness(&mut self, core: &[usize]) {
        if !self.leaders_stay() || self.swarm.points.contains(&Point::ForwardRefusedFull) {
            return;
        }
        self.phase("the nodes report their health");
        self.demand_all_ready(core);
        let Some((leader, _, follower)) = self.current_leader(core) else {
            return;
        };
        let leader = leader.0 as usize - 1;
        let followers = Vec::from_iter(core.iter().copied().filter(|it| *it != leader));
        match self.options.seed % 4 {
            0 => self.hang_disks(core, leader, &[follower]),
            1 => self.hang_disks(core, leader, &followers),
            2 => self.strand_subscriber(follower),
            _ => self.replace_leader(leader, &followers),
        }
        self.demand_all_ready(core);
    }

    pub(super) fn demand_all_ready(&mut self, core: &[usize]) {
        self.demand(4 * self.overdue_us(), |world| {
            let is_well = |replica: &Replica| {
                let group = replica.group();
                let mut ids = core.iter().map(|it| world.nodes[*it].id);
                replica.metrics().ready
                    && group.request_delay_us() < group.patience_us() / 2
                    && ids.all(|id| group.serves(id) && group.takes_part(id))
            };
            let ill = core.iter().find(|it| !world.holds_on(**it, is_well));
            let ill = ill.map(|node| format!("n{} is not ready, or doubts another node", node + 1));
            ill.or_else(|| world.missing_leader(core))
        });
    }

    /// Nodes with hung disks neither serve nor count. The others are ready if they can commit. Each node that has
    /// the committed entries answers reads.
    fn hang_disks(&mut self, core: &[usize], leader: usize, hung: &[usize]) {
        let overdue_us = self.overdue_us();
        for &node in hung {
            self.nodes[node].hung_until_us = self.now_us + overdue_us + 1;
        }
        let until_us = self.now_us + overdue_us;
        self.visit(hung[0], &["DEL", "readiness"]);
        let rest = Vec::from_iter(core.iter().copied().filter(|it| !hung.contains(it)));
        let commits = self.form_quorum(&rest);
        // If the others commit, flow control soon leaves a hung node without committed entries.
        self.demand_reads(if commits { &rest } else { core });
        self.wait_for(until_us.saturating_sub(self.now_us), |_| false);
        for &node in core {
            let (id, is_hung) = (self.nodes[node].id, hung.contains(&node));
            let is_ready = commits && !is_hung;
            self.expect(node, "is ready", is_ready, |it| it.metrics().ready);
            self.expect(leader, &format!("counts {id}"), !is_hung, |it| {
                it.group().takes_part(id)
            });
            for &other in core {
                self.expect(other, &format!("offers {id}"), is_ready, |it| {
                    it.group().serves(id)
                });
            }
        }
    }

    /// Reads a key at each node, once the leader has synced its deletion, which may be under way.
    fn demand_reads(&mut self, core: &[usize]) {
        self.wait_for(self.swarm.election_timeout_max_us(), |_| false);
        let readers = core
            .iter()
            .map(|it| (*it, self.visit(*it, &["GET", "readiness"])));
        let readers = Vec::from_iter(readers);
        self.demand(self.swarm.request_timeout_ms * 1_000, |world| {
            let is_answered = |(node, client): &&(usize, Option<ClientId>)| {
                let reply = |it: &Replica| {
                    client.is_some_and(|id| it.gateway.client_output(id) == b"$-1\r\n")
                };
                world.holds_on(*node, reply)
            };
            let (node, _) = readers.iter().find(|it| !is_answered(it))?;
            Some(format!("a read at n{} waits for a disk", node + 1))
        });
    }

    /// A node that stays cut off is not ready, and sends its subscriber away.
    fn strand_subscriber(&mut self, node: usize) {
        let subscriber = self.visit(node, &["SUBSCRIBE", "readiness"]);
        self.wait_for(self.overdue_us() / 2, |_| false);
        self.cut_off(node, true);
        self.wait_for(2 * self.overdue_us() + 1_000_000, |_| false);
        self.expect(node, "is ready", false, |it| it.metrics().ready);
        let process = self.nodes[node].process.as_mut().zip(subscriber);
        let is_kept =
            process.is_some_and(|(it, client)| it.replica.gateway.client_wants_input(client));
        self.expect(node, "keeps its subscriber", false, |_| is_kept);
        self.cut_off(node, false);
    }

    /// An ordinary election takes no node out of a load balancer.
    fn replace_leader(&mut self, leader: usize, others: &[usize]) {
        if !self.form_quorum(others) {
            return;
        }
        self.cut_off(leader, true);
        let until_us = self.now_us + 2 * self.swarm.election_timeout_max_us();
        while self.failure.is_none() && self.now_us < until_us {
            self.run_until(self.now_us + 1_000);
            for &node in others {
                self.expect(node, "is ready", true, |it| it.group().is_ready());
            }
        }
        self.cut_off(leader, false);
    }

    /// Sends a request on a connection that no simulated client owns. The reply stays in the session.
    pub(super) fn visit(&mut self, node: usize, request: &[&str]) -> Option<ClientId> {
        let (mut bytes, mut session) = (Vec::new(), None);
        resp::encode_request(&mut bytes, request);
        let info = ClientInfo {
            peer_addr: "127.0.0.1:19999".to_owned(),
            ..ClientInfo::default()
        };
        self.input(node, |replica, now| {
            session = replica.client_connected(now, info);
            if let Some(session) = session {
                replica.client_received(now, session, &bytes);
            }
        });
        session
    }

    /// Returns the time after which a fault must show, with room for the pause of a probe and for slow clocks.
    fn overdue_us(&self) -> u64 {
        let election_us = self.swarm.election_timeout_max_us();
        (self.swarm.request_timeout_ms * 1_000).max(5 * election_us) * 5 / 4 + 2 * election_us
    }

    fn form_quorum(&self, nodes: &[usize]) -> bool {
        let (_, conf) = self.shadow.conf_committed();
        is_quorum(conf, |id: NodeId| nodes.contains(&(id.0 as usize - 1)))
    }

    pub(super) fn holds_on(&self, node: usize, test: impl Fn(&Replica) -> bool) -> bool {
        self.nodes[node]
            .process
            .as_ref()
            .is_some_and(|it| test(&it.replica))
    }

    fn expect(
        &mut self,
        node: usize,
        claim: &str,
        is_right: bool,
        test: impl Fn(&Replica) -> bool,
    ) {
        if self.holds_on(node, test) != is_right {
            let detail = format!("it must be {is_right} that n{} {claim}", node + 1);
            self.fail(Violation {
                property: PROPERTY,
                detail,
            });
        }
    }
}
