//! A cluster of real processes, for tests that kill, freeze and partition nodes.
//!
//! Each node is a child running `quorate serve`, with a temporary directory and free ports.
//! Dropping the cluster kills the nodes. If the test itself is killed, they stop when its pipe
//! closes.

use std::{path::PathBuf, thread};

use tempfile::TempDir;

use crate::{Info, Network, Node, free_ports, poll};

/// Attempts to start a cluster. Another process may take a free port before a node binds it.
const START_ATTEMPTS_MAX: usize = 5;

/// The configuration of a test cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    pub nodes: usize,
    /// If true, peer traffic passes through a [`Network`].
    pub is_proxied: bool,
    /// If true, each node runs on a [`Machine`](crate::Machine).
    pub has_machines: bool,
    /// The memory of each machine. 0 sets no limit.
    pub memory_bytes: u64,
    /// Extra settings for all nodes.
    pub settings: Vec<(&'static str, String)>,
    /// Environment variables for all nodes.
    pub variables: Vec<(String, String)>,
    /// The program to run instead of the current build.
    pub program: Option<PathBuf>,
}

impl Plan {
    pub fn of(nodes: usize) -> Plan {
        Plan {
            nodes,
            is_proxied: false,
            has_machines: false,
            memory_bytes: 0,
            settings: Vec::new(),
            variables: Vec::new(),
            program: None,
        }
    }

    pub fn proxied(mut self) -> Plan {
        self.is_proxied = true;
        self
    }

    /// Puts the nodes' links, disks and memory under the test's control. The test first asks for
    /// [`Need::Bed`](crate::Need::Bed).
    pub fn on_bed(mut self) -> Plan {
        self.has_machines = true;
        self.proxied()
    }

    /// Starts the nodes on the bed, with this much memory each.
    pub fn with_memory(mut self, bytes: u64) -> Plan {
        self.memory_bytes = bytes;
        self.on_bed()
    }

    /// Gives the nodes a limit of 16 MiB on the size of a write, instead of a small log.
    pub fn for_large_writes(self) -> Plan {
        self.set("max-entry-size", "16MiB")
            .set("wal-segment-size", "18MiB")
    }

    pub fn set(mut self, key: &'static str, value: &str) -> Plan {
        self.settings.retain(|(other, _)| *other != key);
        self.settings.push((key, value.to_owned()));
        self
    }
}

/// Nodes 1 to N, in this order.
pub struct Cluster {
    pub nodes: Vec<Node>,
    network: Option<Network>,
    directory: TempDir,
}

impl Cluster {
    /// Starts three nodes and waits for a leader.
    pub fn of_three() -> Cluster {
        Cluster::start(&Plan::of(3))
    }

    /// Starts the nodes and waits until they have a leader and answer.
    pub fn start(plan: &Plan) -> Cluster {
        Cluster::start_one_of(|| {
            let network = plan.is_proxied.then(|| Network::before(&[]));
            let mut cluster = Cluster::new(plan, network.as_ref(), false);
            cluster.network = network;
            cluster
        })
    }

    /// Starts the clusters that `create` makes, until one finds all its ports free.
    pub(crate) fn start_one_of(create: impl Fn() -> Cluster) -> Cluster {
        for _ in 0..START_ATTEMPTS_MAX {
            let mut cluster = create();
            cluster.nodes.iter_mut().for_each(Node::start);
            if cluster.await_start() {
                return cluster;
            }
            eprintln!("a port is in use, trying other ports");
        }
        panic!("no free ports");
    }

    /// Creates the nodes without starting them. Those of a shard always have a peer port and a direct port.
    pub(crate) fn new(plan: &Plan, network: Option<&Network>, is_shard: bool) -> Cluster {
        let directory = tempfile::Builder::new()
            .prefix("quorate-test-")
            .tempdir()
            .expect("a temporary directory");
        let count = plan.nodes;
        let ports = free_ports(2 * count);
        let (clients, peers) = ports.split_at(count);
        let reached_at: Vec<u16> = peers
            .iter()
            .map(|port| network.map_or(*port, |network| network.add(*port)))
            .collect();
        let members: Vec<String> = (1..=count)
            .map(|id| format!("{id}=127.0.0.1:{}", reached_at[id - 1]))
            .collect();
        let nodes = (1..=count).map(|id| {
            let mut settings = plan.settings.clone();
            settings.push(("node-id", id.to_string()));
            if count > 1 || is_shard {
                settings.push(("cluster", members.join(",")));
                settings.push(("peer-bind", format!("127.0.0.1:{}", peers[id - 1])));
                settings.push((
                    "advertise-peer",
                    format!("127.0.0.1:{}", reached_at[id - 1]),
                ));
            }
            if is_shard {
                settings.push(("direct-bind", format!("127.0.0.1:{}", free_ports(1)[0])));
            }
            let mut node = Node::new(id, clients[id - 1], directory.path(), settings);
            node.set_variables(&plan.variables);
            if plan.has_machines {
                node.put_on_machine().limit_memory(plan.memory_bytes);
            }
            if let Some(program) = &plan.program {
                node.set_program(program);
            }
            node
        });
        Cluster {
            nodes: nodes.collect(),
            network: None,
            directory,
        }
    }

    /// Starts the nodes that do not run, and waits until all answer.
    pub fn start_all(&mut self) {
        let stopped = self.nodes.iter_mut().filter(|node| !node.is_running());
        stopped.for_each(Node::start);
        assert!(self.await_start(), "another process has taken a port");
    }

    /// Returns false if a node exited because its port was in use.
    fn await_start(&mut self) -> bool {
        poll("the nodes have started", || {
            for node in &mut self.nodes {
                if let Some(exit) = node.exit() {
                    if exit.stderr.contains("in use") {
                        return Some(false);
                    }
                    panic!("node {} did not start: {exit:?}", node.id);
                }
            }
            self.nodes.iter().all(Node::is_ready).then_some(true)
        })
    }

    /// Starts a node that joins through another one, under the next id.
    pub fn join(&mut self, seed: usize, settings: &[(&'static str, &str)]) -> usize {
        let id = self.nodes.len() + 1;
        let ports = free_ports(2);
        let mut all = vec![
            ("join", format!("127.0.0.1:{}", self.node(seed).port)),
            ("peer-bind", format!("127.0.0.1:{}", ports[1])),
        ];
        all.extend(
            settings
                .iter()
                .map(|(key, value)| (*key, (*value).to_owned())),
        );
        let mut node = Node::new(id, ports[0], self.directory.path(), all);
        node.start();
        self.nodes.push(node);
        id
    }

    pub fn node(&self, id: usize) -> &Node {
        &self.nodes[id - 1]
    }

    pub fn node_mut(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id - 1]
    }

    pub fn ids(&self) -> Vec<usize> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns all ids except `id`.
    pub fn others(&self, id: usize) -> Vec<usize> {
        self.ids()
            .into_iter()
            .filter(|other| *other != id)
            .collect()
    }

    /// Waits until all running nodes agree on a leader.
    pub fn leader(&self) -> usize {
        self.leader_among(&self.ids())
    }

    /// Waits until the running nodes among `ids` agree on a leader.
    pub fn leader_among(&self, ids: &[usize]) -> usize {
        poll("the nodes agree on a leader", || {
            let running = ids
                .iter()
                .map(|id| self.node(*id))
                .filter(|node| node.is_running());
            let infos: Option<Vec<Info>> = running.map(Node::info).collect();
            let infos = infos?;
            let leader = infos.first()?.leader?;
            let agree = infos.iter().all(|info| info.leader == Some(leader));
            let leads = infos
                .iter()
                .any(|info| info.node == leader && info.role == "leader");
            (agree && leads).then_some(leader)
        })
    }

    /// Waits until the given nodes serve reads.
    pub fn await_ready(&self, ids: &[usize]) {
        for id in ids {
            let node = self.node(*id);
            poll("a node serves reads", || node.is_ready().then_some(()));
        }
    }

    /// Sends a command to every node, and checks that the replies are equal.
    pub fn ask_all(&self, command: &[&str]) -> resp::Value {
        let mut answers = self.nodes.iter().map(|node| (node.id, node.ask(command)));
        let (_, first) = answers.next().expect("there are nodes");
        for (id, answer) in answers {
            assert_eq!(answer, first, "node {id} and node 1 differ on {command:?}");
        }
        first
    }

    /// The links between the nodes.
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("the cluster is proxied")
    }

    /// The directory with the nodes' data and logs.
    pub fn directory(&self) -> &std::path::Path {
        self.directory.path()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            node.kill();
            if thread::panicking() {
                node.print_log();
            }
        }
    }
}
