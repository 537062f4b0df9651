//! A sharded cluster of real processes.
//!
//! A *group* is a [`Cluster`] whose nodes have direct ports. Groups are numbered from 1, so they get
//! the same numbers as shards if they are added in order. A node is named by its group and its id.

use resp::Value;

use crate::{Cluster, Network, Node, Plan, SlotClient, poll, text, wait_until};

/// Groups 1 to N, in this order. Group 1 is the first shard.
pub struct Shards {
    pub groups: Vec<Cluster>,
    plan: Plan,
    network: Option<Network>,
}

impl Shards {
    /// Starts `count` groups by one plan, adds them, and waits until their slots rest and each knows the others.
    pub fn of(count: usize, plan: &Plan) -> Shards {
        assert!(count > 1, "only a second shard switches sharding on");
        let mut shards = Shards::start(plan);
        for _ in 1..count {
            let group = shards.start_group();
            shards.add(group);
        }
        shards.await_rest();
        // The first shard can come to rest before another has refreshed its status.
        wait_until("each shard reports on all", || {
            (1..=count).all(|group| {
                let reply = shards
                    .node((group, 1))
                    .connect()
                    .ask(&["INFO", "everything"]);
                reply.is_ok_and(|it| text(&it).contains("shards_resting:"))
            })
        });
        shards
    }

    /// Starts group 1, which is not sharded until another is added.
    pub fn start(plan: &Plan) -> Shards {
        let network = plan.is_proxied.then(Network::of_shards);
        let first = Cluster::start_one_of(|| Cluster::new(plan, network.as_ref(), true));
        Shards {
            groups: vec![first],
            plan: plan.clone(),
            network,
        }
    }

    /// Takes a running cluster as group 1. `plan` is for the groups that follow, and has no proxies.
    pub fn around(first: Cluster, plan: &Plan) -> Shards {
        Shards {
            groups: vec![first],
            plan: plan.clone(),
            network: None,
        }
    }

    /// Starts a group with `shard-of`, and returns its number. It waits to be added.
    pub fn start_group(&mut self) -> usize {
        let plan = self.plan.clone().set("shard-of", &self.peer_address(1));
        let group = Cluster::start_one_of(|| Cluster::new(&plan, self.network.as_ref(), true));
        self.groups.push(group);
        self.groups.len()
    }

    /// Creates a group without starting it, and returns its number. See [`Cluster::start_all`].
    pub fn new_group(&mut self, plan: &Plan) -> usize {
        let group = Cluster::new(plan, self.network.as_ref(), true);
        self.groups.push(group);
        self.groups.len()
    }

    /// Enrols a group, and returns its number as a shard. Its slots move afterwards.
    pub fn add(&self, group: usize) -> u32 {
        self.change(&["QUORATE", "SHARD", "ADD", &self.peer_address(group)])
    }

    /// Tells a shard to leave. Its slots move afterwards.
    pub fn remove(&self, shard: u32) {
        self.change(&["QUORATE", "SHARD", "REMOVE", &shard.to_string()]);
    }

    /// Waits until no slot has to move, and no shard is pending or leaving.
    pub fn await_rest(&self) {
        wait_until("the slots rest", || self.is_resting());
    }

    /// Returns true if the first shard has nothing to do.
    pub fn is_resting(&self) -> bool {
        self.ask_first(&["QUORATE", "SHARD", "STATUS"])
            .is_some_and(|status| is_resting(&status))
    }

    pub fn group(&self, group: usize) -> &Cluster {
        &self.groups[group - 1]
    }

    pub fn group_mut(&mut self, group: usize) -> &mut Cluster {
        &mut self.groups[group - 1]
    }

    pub fn node(&self, (group, id): (usize, usize)) -> &Node {
        self.group(group).node(id)
    }

    pub fn node_mut(&mut self, (group, id): (usize, usize)) -> &mut Node {
        self.group_mut(group).node_mut(id)
    }

    /// Returns the peer address of a group's node 1.
    pub fn peer_address(&self, group: usize) -> String {
        self.node((group, 1)).peer_address().to_owned()
    }

    /// Returns the ordinary client address of a group's node 1.
    pub fn client_address(&self, group: usize) -> String {
        format!("127.0.0.1:{}", self.node((group, 1)).port)
    }

    /// Returns the direct ports of all nodes, running or not.
    pub fn direct_ports(&self) -> Vec<u16> {
        let nodes = self.groups.iter().flat_map(|group| &group.nodes);
        nodes.map(Node::direct_port).collect()
    }

    pub fn client(&self) -> SlotClient {
        SlotClient::new(self.direct_ports())
    }

    /// Drops all bytes between two groups.
    pub fn cut_groups(&self, one: usize, other: usize) {
        for from in self.group(one).ids() {
            for to in self.group(other).ids() {
                self.cut((one, from), (other, to));
                self.cut((other, to), (one, from));
            }
        }
    }

    /// Drops all bytes between a group and the others. Its nodes still reach each other.
    pub fn isolate_group(&self, group: usize) {
        for other in (1..=self.groups.len()).filter(|other| *other != group) {
            self.cut_groups(group, other);
        }
    }

    /// Drops bytes from one node to another, and lets those of the other direction pass.
    pub fn cut(&self, from: (usize, usize), to: (usize, usize)) {
        self.network().cut(self.proxy(from), self.proxy(to));
    }

    /// Drops all bytes between a node and all others, also those of its own group.
    pub fn isolate(&self, node: (usize, usize)) {
        self.network().isolate(self.proxy(node));
    }

    /// Closes every connection between a node and the others.
    pub fn reset(&self, node: (usize, usize)) {
        self.network().reset(self.proxy(node));
    }

    /// Lets everything pass again.
    pub fn heal(&self) {
        self.network().heal();
    }

    /// The links between all nodes. [`Shards::proxy`] numbers their ends.
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("the plan is proxied")
    }

    /// Returns a node's number in the network.
    pub fn proxy(&self, node: (usize, usize)) -> usize {
        self.network().node_at(self.node(node).peer_address())
    }

    /// Repeats a request while its outcome is unknown, which is harmless for those on shards.
    fn change(&self, request: &[&str]) -> u32 {
        poll(&format!("an answer to {request:?}"), || {
            match self.ask_first(request)? {
                Value::Integer(number) => Some(u32::try_from(number).expect("a shard's number")),
                reply => {
                    let is_refusal = text(&reply).starts_with("ERR");
                    assert!(!is_refusal, "{request:?}: {}", text(&reply));
                    None
                }
            }
        })
    }

    /// Asks the leader of group 1. Returns `None` if no node says that it leads, or if it fails.
    fn ask_first(&self, request: &[&str]) -> Option<Value> {
        let running = self.group(1).nodes.iter().filter(|it| it.is_running());
        let infos = running.filter_map(|node| Some((node.info()?, node)));
        let leaders = infos.filter(|(info, _)| info.role == "leader");
        let (_, leader) = leaders.max_by_key(|(info, _)| info.term)?;
        crate::Connection::open(leader.port).ok()?.ask(request).ok()
    }
}

/// Reads the reply of QUORATE SHARD STATUS. Its `resting` may be older than its list of shards.
fn is_resting(status: &Value) -> bool {
    let is_settled = |shard: &Value| {
        field(shard, "status").is_some_and(|it| text(it) == "active")
            && field(shard, "silent-ms").is_some()
    };
    let shards = field(status, "shards").and_then(Value::as_slice);
    field(status, "resting") == Some(&Value::Integer(1))
        && shards.is_some_and(|shards| shards.iter().all(is_settled))
}

fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    let mut pairs = map.as_slice()?.as_chunks::<2>().0.iter();
    Some(&pairs.find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?[1])
}
