//! Three replicas in one thread, without I/O. Messages arrive and disk writes complete at once.

use std::collections::VecDeque;

use gateway::{ClientId, ClientInfo};
use group::entry::features::FeatureLevels;
use group::{Config, Now, PeerInfo, PeerMessage};
use kv::SearchJob;
use raft::{ClusterId, NodeId, Recovered};
use replica::{Output, Replica, Startup};

const NODES: u64 = 3;

/// Three replicas. The first leads and has the clients.
pub(crate) struct Group {
    replicas: Vec<Replica>,
    output: Output,
    mail: VecDeque<(NodeId, NodeId, PeerMessage)>,
    /// The jobs of search indexes with their replicas: those that wait for [`Group::run_searches`], and those behind it.
    waiting_jobs: Vec<(usize, SearchJob)>,
    done_jobs: Vec<(usize, SearchJob)>,
    clients: Vec<ClientId>,
    now: Now,
    reply_bytes: usize,
}

impl Group {
    /// Returns a group that has a leader and runs at the newest feature level.
    pub(crate) fn new(clients: usize) -> Group {
        let now = Now {
            wall_ms: 1,
            mono_us: 1,
        };
        let start = |id| {
            Replica::open(Startup::plain(
                config(NodeId(id)),
                Recovered::default(),
                None,
                now,
            ))
            .expect("it can start")
        };
        let mut group = Group {
            replicas: (1..=NODES).map(start).collect(),
            output: Output::default(),
            mail: VecDeque::new(),
            waiting_jobs: Vec::new(),
            done_jobs: Vec::new(),
            clients: Vec::new(),
            now,
            reply_bytes: 0,
        };
        for (id, replica) in (1..).zip(&mut group.replicas) {
            for peer in (1..=NODES).filter(|peer| *peer != id) {
                replica.peer_connected(now, NodeId(peer), peer_info());
            }
        }
        while !group.is_ready() {
            assert!(group.now.mono_us < 60_000_000, "the group did not start");
            group.now.mono_us += 10_000;
            // Only the first replica's clock runs, so it wins the election.
            group.replicas[0].tick(group.now);
            group.settle();
        }
        for _ in 0..clients {
            let client = group.replicas[0].client_connected(group.now, ClientInfo::default());
            group.clients.push(client.expect("there is room"));
        }
        group
    }

    fn is_ready(&self) -> bool {
        let first = &self.replicas[0];
        let newest = FeatureLevels::OF_THIS_RELEASE.newest;
        first.raft().is_leader()
            && first.is_ready()
            && first.metrics().feature_level == u64::from(newest)
    }

    /// Sends one request for each client, and returns the total bytes of the replies.
    pub(crate) fn exchange(&mut self, requests: &[Vec<u8>]) -> usize {
        for (index, job) in self.done_jobs.drain(..) {
            self.replicas[index].at(self.now).node().end_search_job(job);
        }
        for (client, request) in self.clients.iter().zip(requests) {
            self.replicas[0].client_received(self.now, *client, request);
        }
        self.settle();
        std::mem::take(&mut self.reply_bytes)
    }

    /// Does the work of the search threads. Returns false if there was none. The next exchange takes the results.
    pub(crate) fn run_searches(&mut self) -> bool {
        self.waiting_jobs.iter_mut().for_each(|(_, job)| job.run());
        self.done_jobs.append(&mut self.waiting_jobs);
        !self.done_jobs.is_empty()
    }

    /// Runs all replicas until no messages remain.
    fn settle(&mut self) {
        loop {
            for index in 0..self.replicas.len() {
                while self.turn(index) {}
            }
            if self.mail.is_empty() {
                return;
            }
            while let Some((from, to, message)) = self.mail.pop_front() {
                self.replicas[to.0 as usize - 1].peer_message(self.now, from, message);
            }
        }
    }

    /// Runs one turn of a replica. Returns true if a completed write requires another.
    fn turn(&mut self, index: usize) -> bool {
        let (replica, output) = (&mut self.replicas[index], &mut self.output);
        replica.drain(self.now, output);
        let from = NodeId(index as u64 + 1);
        let messages = output.messages.drain(..);
        self.mail
            .extend(messages.map(|(to, message)| (from, to, message)));
        (self.waiting_jobs).extend(output.searches.drain(..).map(|job| (index, job)));
        for client in output.flush.drain(..) {
            let bytes = replica.gateway.client_output(client).len();
            self.reply_bytes += bytes;
            replica.gateway.client_written(client, bytes);
        }
        let written = output.writes.pop();
        if let Some(last) = &written {
            replica.persisted(self.now, last.id);
        }
        written.is_some()
    }
}

fn config(node: NodeId) -> Config {
    let address = |id| (NodeId(id), format!("127.0.0.1:{}", 8000 + id));
    let members = (1..=NODES).map(address).collect();
    Config {
        election_timeout_ms: 500,
        heartbeat_ms: 100,
        // No snapshots.
        snapshot_log_bytes_min: u64::MAX,
        snapshot_log_bytes_max: u64::MAX,
        client_addr: format!("127.0.0.1:{}", 7000 + node.0),
        ..Config::new(ClusterId(1), node, members, [1; 16])
    }
}

fn peer_info() -> PeerInfo {
    PeerInfo {
        direct_addr: String::new(),
        client_addr: String::new(),
        sentinel_port: 0,
        version: String::new(),
        incarnation: 1,
        feature_level: FeatureLevels::OF_THIS_RELEASE.newest,
        peer_addr: String::new(),
    }
}
