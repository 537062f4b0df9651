//! A single-threaded test cluster with a controllable network, disks and clocks.

#![allow(unreachable_pub, reason = "nothing of a test is public")]

mod recorder;
pub mod spill_disk;
mod timed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use gateway::{ClientId, ClientInfo, Witness};
use group::entry::features::FeatureLevels;
use group::{
    Config, Disconnect, GAVE_WAY, LoadedSnapshot, Now, PeerInfo, PeerMessage, Snapshot,
    SnapshotLoader, StartError, Write, storage,
};
use kv::Spill;
use raft::{ClusterId, EntryId, GroupId, NodeId, SendSnapshot, SnapshotMeta};
use replica::{Output, Replica, Startup};
use resp::{ReplyBuffer, Value};
use vfs::{Crash, MemVfs};
use wal::data_dir::DataDir;
use wal::{Options, Wal};

use timed::Syncs;

pub const TICK_MS: u64 = 10;
const GROUP: u64 = 1;

pub struct World {
    /// The size of the log's segments, which limits the size of an entry.
    segment_bytes: u64,
    pub nodes: Vec<Node>,
    /// The number of founding nodes. Later nodes have joined.
    pub first: u64,
    /// The feature levels that the program of a new node knows.
    levels: FeatureLevels,
    pub now: Now,
    /// Messages in flight.
    pub network: VecDeque<Packet>,
    /// Directed links that lose everything.
    pub cut: BTreeSet<(u64, u64)>,
    /// How long a message travels.
    pub latency_ms: u64,
    /// Added to `latency_ms`. Only [`World::advance_to`] moves the clock by less than a tick.
    pub latency_us: u64,
    /// The estimated size of all messages that were sent to running nodes.
    pub sent_bytes: u64,
    /// Nodes that have had input since their last turn in [`World::run_woken`].
    pub woken: BTreeSet<u64>,
    /// Decides what becomes of each message when it is sent.
    pub fate: Judge,
    pub config: fn(&mut Config),
    /// Returns the setting `region` of a node.
    pub region: fn(u64) -> &'static str,
    /// Requested snapshot transfers, with their senders.
    pub transfers: VecDeque<(u64, SendSnapshot)>,
    /// Suspends all transfers.
    pub transfers_stalled: bool,
    /// Nodes that take no turns.
    pub frozen: BTreeSet<u64>,
    /// The number of this group among several, from 1. It is the last byte of its nodes' addresses.
    pub host: u8,
    /// Messages to other shards that no test has taken: the sender, a peer address and the bytes.
    pub links: Vec<(u64, String, Vec<u8>)>,
}

/// A snapshot on a disk.
#[derive(Clone)]
pub struct Stored {
    pub meta: SnapshotMeta,
    pub head: bytes::Bytes,
    pub blocks: Vec<Vec<u8>>,
}

impl Stored {
    fn write(snapshot: Snapshot) -> Stored {
        Stored {
            meta: snapshot.meta,
            head: snapshot.head,
            blocks: snapshot.frozen.blocks().map(Result::unwrap).collect(),
        }
    }

    pub fn bytes(&self) -> u64 {
        let blocks: usize = self.blocks.iter().map(Vec::len).sum();
        (self.head.len() + blocks) as u64
    }

    pub fn load(&self) -> LoadedSnapshot {
        self.load_with(Spill::in_memory())
    }

    fn load_with(&self, spill: Arc<Spill>) -> LoadedSnapshot {
        let mut loader = SnapshotLoader::new(&self.head, spill).expect("a head");
        assert_eq!(*loader.meta(), self.meta);
        for block in &self.blocks {
            loader.block(block).expect("a block");
        }
        loader.finish().expect("a whole snapshot")
    }
}

/// Starts a replica as the server does.
fn open(
    mut config: Config,
    region: &str,
    log: Option<&wal::GroupLog>,
    stored: Option<&Stored>,
    spill: Arc<Spill>,
    now: Now,
) -> Result<Replica, StartError> {
    region.clone_into(&mut config.region);
    // As in the program, only the default limit rises.
    if config.entry_bytes_max == 16 << 20 {
        config.large_write_bytes_max = 160 << 20;
    }
    Replica::open(Startup {
        config,
        now,
        snapshot: stored.map(|it| it.load_with(Arc::clone(&spill))),
        spill,
        recovered: storage::RecoveredLog::of(log).expect("readable"),
        upgraded_ms: None,
    })
}

/// Decides the fate of a message: from, to, what.
pub type Judge = Box<dyn FnMut(u64, u64, &PeerMessage) -> Fate>;

pub struct Packet {
    pub from: u64,
    pub to: u64,
    pub message: PeerMessage,
    pub due_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Arrives,
    IsLost,
    ArrivesTwice,
    /// Arrives with an extra delay.
    IsLate {
        ms: u64,
    },
}

/// One node: its process, if it runs, and its disk.
pub struct Node {
    pub id: u64,
    pub replica: Option<Replica>,
    pub incarnation: u64,
    /// The feature levels that its program knows.
    pub levels: FeatureLevels,
    /// Its disk, which outlives the process.
    pub vfs: MemVfs,
    /// The spill disk of its next process, whose bales are then small.
    pub spill_disk: Option<Arc<spill_disk::Disk>>,
    /// Its log, while it runs.
    log: Option<(DataDir, Wal)>,
    /// Writes that have not reached the log.
    pub pending: VecDeque<Write>,
    /// Nothing becomes durable while set.
    pub disk_stalled: bool,
    /// This many of the next reads of the log fail.
    pub failing_read_count: u32,
    pub syncs: Syncs,
    /// Its newest snapshot, which outlives the process.
    pub stored: Option<Stored>,
    /// Its last receipt, which outlives a kill but not a power loss.
    pub receipt: Option<Vec<u8>>,
    /// The snapshot being written.
    pub writing: Option<Snapshot>,
    /// The copies for Redis replicas that no test has written yet.
    pub copies: Vec<gateway::FullCopy>,
    /// The jobs of search indexes that have not run, and the number that may still run.
    searches: Vec<kv::SearchJob>,
    pub search_jobs_left: usize,
    /// The turns since the last check of the invariants.
    unchecked_turns: usize,
    /// No snapshot becomes durable while set.
    pub snapshots_stalled: bool,
    /// How many snapshots became durable, and how many of others were installed.
    pub snapshots_taken: u32,
    pub snapshots_installed: u32,
    /// Added to the world's wall clock, in ms.
    pub clock_offset_ms: i64,
    output: Output,
    pub replies: BTreeMap<ClientId, ReplyBuffer>,
    pub closed: BTreeSet<ClientId>,
    /// How many bytes a client's socket takes in a turn.
    pub socket_bytes_max: usize,
    /// Clients whose sockets are not writable.
    pub full_sockets: BTreeSet<ClientId>,
    /// Clients whose sockets have not taken all of their output.
    unwritten: BTreeSet<ClientId>,
    /// The bytes sent to each client since the process started.
    pub sent: BTreeMap<ClientId, Vec<u8>>,
    /// The log positions of all replies since the process started.
    pub witnesses: Vec<Witness>,
    /// The replica's fatal error. It fails the test unless `may_fail` is set.
    pub fatal: Option<String>,
    pub may_fail: bool,
    /// The requests for the archive that no test has taken.
    pub archive: Vec<archive::Request>,
    /// The requests of MIGRATE that no test has taken.
    pub migrations: Vec<gateway::MigrateRequest>,
    /// Clients that the replica said may be read again.
    pub resumed: BTreeSet<ClientId>,
}

/// A client of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    pub node: u64,
    pub id: ClientId,
}

impl World {
    pub fn new(count: u64) -> World {
        World::with(count, |_| {})
    }

    /// A cluster that has a leader and has applied its bootstrap record everywhere.
    pub fn ready_with(count: u64, config: fn(&mut Config)) -> World {
        let mut world = World::with(count, config);
        world.await_ready();
        world
    }

    pub fn await_ready(&mut self) {
        self.run_until("every node is ready", |world| {
            world
                .nodes
                .iter()
                .all(|node| node.replica.as_ref().is_some_and(Replica::is_ready))
        });
    }

    pub fn with(count: u64, config: fn(&mut Config)) -> World {
        World::of_release(FeatureLevels::OF_THIS_RELEASE, count, config)
    }

    /// A cluster of nodes whose program knows these feature levels.
    pub fn of_release(levels: FeatureLevels, count: u64, config: fn(&mut Config)) -> World {
        World::on_host(1, levels, count, config)
    }

    pub fn on_host(host: u8, levels: FeatureLevels, count: u64, config: fn(&mut Config)) -> World {
        let mut world = World::stopped(host, levels, count, config);
        for id in 1..=count {
            world.start(id);
        }
        world
    }

    fn stopped(host: u8, levels: FeatureLevels, count: u64, config: fn(&mut Config)) -> World {
        World {
            host,
            links: Vec::new(),
            nodes: (1..=count).map(|id| Node::new(id, levels)).collect(),
            first: count,
            levels,
            now: Now {
                wall_ms: 1_700_000_000_000,
                mono_us: 1_000_000,
            },
            network: VecDeque::new(),
            cut: BTreeSet::new(),
            latency_ms: 0,
            latency_us: 0,
            sent_bytes: 0,
            woken: BTreeSet::new(),
            fate: Box::new(|_, _, _| Fate::Arrives),
            config,
            region: |_| "",
            transfers: VecDeque::new(),
            segment_bytes: 256 << 10,
            transfers_stalled: false,
            frozen: BTreeSet::new(),
        }
    }

    /// A cluster that has a leader and has applied its bootstrap record everywhere.
    pub fn ready(count: u64) -> World {
        World::ready_with(count, |_| {})
    }

    /// Sets `redis-mode cluster`, so that the ordinary port answers CLUSTER and shows the roles.
    pub fn set_cluster_mode(&mut self) {
        let leader = self.leader();
        let admin = self.client(leader);
        let reply = self.show(admin, &["CONFIG", "SET", "redis-mode", "cluster"]);
        assert_eq!(reply, "OK");
        self.run_ms(2 * TICK_MS);
    }

    /// A ready cluster whose logs take entries of megabytes.
    pub fn ready_for_large_entries(count: u64) -> World {
        let mut world = World::new(count);
        world.segment_bytes = 4 << 20;
        for id in 1..=count {
            world.crash(id);
            world.start(id);
        }
        world.await_ready();
        world
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    pub fn replica(&mut self, id: u64) -> &mut Replica {
        self.node(id).replica.as_mut().expect("the node runs")
    }

    pub fn start(&mut self, id: u64) {
        self.try_start(id).expect("valid");
    }

    /// Starts a node, or returns its reason for refusing to start.
    pub fn try_start(&mut self, id: u64) -> Result<(), StartError> {
        let count = self.nodes.len() as u64;
        let (first, host) = (self.first, self.host);
        let other = u64::from(host - 1);
        let now = self.now;
        let (change, segment_bytes) = (self.config, self.segment_bytes);
        let region = (self.region)(id);
        let node = self.node(id);
        let vfs: Arc<dyn vfs::Vfs> = Arc::new(node.vfs.clone());
        let mut dir = DataDir::open(vfs, Path::new("/data"), 7, id).expect("its own directory");
        let options = Options {
            segment_bytes,
            keep_tags: storage::KEPT_TAGS,
            ..Options::default()
        };
        let (log, recovery) = dir.open_wal(options).expect("an intact log");
        node.incarnation = dir.incarnation();
        node.log = Some((dir, log));
        let members = (1..=first)
            .chain([id])
            .map(|id| (NodeId(id), format!("127.0.0.{host}:{}", 8000 + id)))
            .collect();
        let mut config = Config {
            group: GroupId(GROUP),
            incarnation: node.incarnation,
            feature_levels: node.levels,
            is_joined: id > first,
            tick_ms: TICK_MS,
            seed: id * 31 + node.incarnation + other * 1_000,
            state_check_entries: 16,
            client_addr: format!("127.0.0.{host}:{}", 7000 + id),
            direct_addr: format!("127.0.0.{host}:{}", 9000 + id),
            shard_of: (host > 1).then(|| "127.0.0.1:8001".to_owned()),
            ..Config::new(
                ClusterId(7 + other),
                NodeId(id),
                members,
                [(id + 16 * other) as u8; 16],
            )
        };
        change(&mut config);
        recorder::limit_levels(&mut config);
        let mut replica = match open(
            config,
            region,
            recovery.groups.get(&GROUP),
            node.stored.as_ref(),
            (node.spill_disk.clone())
                .map_or_else(Spill::in_memory, |it| Spill::with_ends(Some(it), 256)),
            now,
        ) {
            Ok(replica) => replica,
            Err(error) => {
                node.log = None;
                return Err(error);
            }
        };
        if let Some(receipt) = &node.receipt {
            replica.gateway.receipt_recovered(receipt);
        }
        node.replica = Some(replica);
        for peer in 1..=count {
            if peer != id && self.node(peer).replica.is_some() {
                self.connect(id, peer);
                self.connect(peer, id);
            }
        }
        Ok(())
    }

    /// Starts a node that joins, under the next id.
    pub fn join(&mut self) -> u64 {
        let id = self.nodes.len() as u64 + 1;
        self.join_as(id);
        id
    }

    /// Starts a node that joins under a new id. The nodes of skipped ids never run.
    pub fn join_as(&mut self, id: u64) {
        let new_ids = self.nodes.len() as u64 + 1..=id;
        self.nodes
            .extend(new_ids.map(|id| Node::new(id, self.levels)));
        self.start(id);
    }

    /// A node that was removed is told so, and stops for good.
    pub fn retire(&mut self, id: u64) {
        self.crash(id);
    }

    fn connect(&mut self, id: u64, peer: u64) {
        let info = PeerInfo {
            client_addr: format!("127.0.0.{}:{}", self.host, 7000 + peer),
            direct_addr: format!("127.0.0.{}:{}", self.host, 9000 + peer),
            sentinel_port: 26_000 + peer as u16,
            version: "test".into(),
            incarnation: self.node(peer).incarnation,
            feature_level: self.node(peer).levels.newest,
            peer_addr: String::new(),
        };
        let now = self.now;
        self.replica(id).peer_connected(now, NodeId(peer), info);
    }

    /// Like [`World::crash`], but the receipt survives.
    pub fn kill(&mut self, id: u64) {
        let receipt = self.node(id).receipt.take();
        self.crash(id);
        self.node(id).receipt = receipt;
    }

    /// Simulates a power loss, which discards all unsynced data.
    pub fn crash(&mut self, id: u64) {
        let node = self.node(id);
        node.replica = None;
        node.log = None;
        node.receipt = None;
        node.pending.clear();
        node.syncs.abort();
        node.writing = None;
        node.searches.clear();
        node.archive.clear();
        node.vfs.crash(Crash::LoseUnsynced);
        node.replies.clear();
        node.full_sockets.clear();
        node.unwritten.clear();
        node.sent.clear();
        node.witnesses.clear();
        self.network
            .retain(|packet| packet.from != id && packet.to != id);
        self.transfers.retain(|(from, _)| *from != id);
        let now = self.now;
        for node in &mut self.nodes {
            if let Some(replica) = &mut node.replica {
                replica
                    .at(now)
                    .group_mut()
                    .peer_disconnected(NodeId(id), Disconnect::Reset);
            }
        }
    }

    /// Cuts a node off from all others, both ways.
    pub fn isolate(&mut self, id: u64) {
        for peer in 1..=self.nodes.len() as u64 {
            self.cut.insert((id, peer));
            self.cut.insert((peer, id));
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
        let count = self.nodes.len() as u64;
        for id in 1..=count {
            for peer in 1..=count {
                if id != peer
                    && self.node(id).replica.is_some()
                    && self.node(peer).replica.is_some()
                {
                    self.connect(id, peer);
                }
            }
        }
    }

    /// Runs until the cluster is idle, without advancing time.
    pub fn settle(&mut self) {
        for _ in 0..10_000 {
            let mut quiet = true;
            for index in 0..self.nodes.len() {
                quiet &= !self.turn(index);
            }
            quiet &= !self.transfer();
            if quiet
                && self
                    .network
                    .iter()
                    .all(|packet| packet.due_us > self.now.mono_us)
            {
                return;
            }
            self.deliver();
        }
        panic!("the cluster does not settle");
    }

    /// Completes one snapshot transfer. Returns false if there was none.
    fn transfer(&mut self) -> bool {
        if self.transfers_stalled {
            return false;
        }
        let Some((from, request)) = self.transfers.pop_front() else {
            return false;
        };
        let (now, to) = (self.now, request.to.0);
        let is_cut = self.cut.contains(&(from, to)) || self.cut.contains(&(to, from));
        let stored = self.node(from).stored.clone();
        let stored = stored.filter(|stored| stored.meta.last.index >= request.least);
        let last = stored
            .as_ref()
            .map_or(EntryId::ZERO, |stored| stored.meta.last);
        let is_installed = match (stored, is_cut || self.node(to).replica.is_none()) {
            (Some(stored), false) => {
                let now = self.local_now(to);
                if self.replica(to).begin_install(now, last).is_some() {
                    self.install(to, stored);
                }
                true
            }
            _ => false,
        };
        self.replica(from)
            .at(now)
            .group_mut()
            .snapshot_sent(request.to, last, is_installed);
        true
    }

    /// A node receives a snapshot, keeps and installs it.
    pub fn install(&mut self, id: u64, stored: Stored) {
        let now = self.local_now(id);
        let loaded = stored.load_with(Arc::clone(self.replica(id).group().store().spill()));
        let node = self.node(id);
        let held = node.stored.as_ref().map(|held| held.meta.last.index);
        if held.is_none_or(|held| held < stored.meta.last.index) {
            node.stored = Some(stored);
        }
        node.snapshots_installed += 1;
        self.replica(id).install(now, loaded);
    }

    /// Delivers the messages that are due.
    pub fn deliver(&mut self) {
        for packet in std::mem::take(&mut self.network) {
            if packet.due_us > self.now.mono_us {
                self.network.push_back(packet);
            } else if !self.cut.contains(&(packet.from, packet.to)) {
                let now = self.local_now(packet.to);
                if let Some(replica) = &mut self.node(packet.to).replica {
                    replica.peer_message(now, NodeId(packet.from), packet.message);
                }
            }
        }
    }

    fn post(&mut self, from: u64, to: u64, message: PeerMessage) {
        if to > self.nodes.len() as u64 {
            // The recipient is a member that has not started yet.
            return;
        }
        let (copies, late_ms) = match (self.fate)(from, to, &message) {
            Fate::Arrives => (1, 0),
            Fate::IsLost => (0, 0),
            Fate::ArrivesTwice => (2, 0),
            Fate::IsLate { ms } => (1, ms),
        };
        if self.node(to).replica.is_some() {
            self.sent_bytes += timed::estimated_bytes(&message);
        }
        let due_us = self.now.mono_us + (self.latency_ms + late_ms) * 1000 + self.latency_us;
        for _ in 0..copies {
            let message = message.clone();
            self.network.push_back(Packet {
                from,
                to,
                message,
                due_us,
            });
        }
    }

    pub fn local_now(&mut self, id: u64) -> Now {
        let mut now = self.now;
        now.wall_ms = now
            .wall_ms
            .wrapping_add_signed(self.node(id).clock_offset_ms);
        now
    }

    /// Drains one node and runs its disk. Returns true if anything happened.
    fn turn(&mut self, index: usize) -> bool {
        if self.frozen.contains(&(index as u64 + 1)) {
            return false;
        }
        let now = self.local_now(index as u64 + 1);
        let node = &mut self.nodes[index];
        let id = node.id;
        let Some(replica) = &mut node.replica else {
            return false;
        };
        let mut output = std::mem::take(&mut node.output);
        replica.drain(now, &mut output);
        // A check visits all clients, so a node with more of them gets fewer checks.
        node.unchecked_turns += 1;
        if node.unchecked_turns >= 16 + node.replies.len() {
            node.unchecked_turns = 0;
            replica.check_invariants();
        }
        node.searches.append(&mut output.searches);
        let count = node.searches.len().min(node.search_jobs_left);
        node.search_jobs_left -= count;
        for mut job in node.searches.drain(..count) {
            job.run();
            replica.at(now).node().end_search_job(job);
        }
        if node.may_fail && output.fatal.is_some() {
            node.fatal = output.fatal.take();
            self.crash(id);
            return true;
        }
        assert_eq!(output.fatal, None, "node {} cannot go on", node.id);
        if let Some(receipt) = replica.gateway.receipt_for_turn() {
            node.receipt = Some(receipt.to_vec());
        }
        let mut busy = count > 0 || !output.messages.is_empty() || !output.writes.is_empty();
        let messages = std::mem::take(&mut output.messages);
        busy |= output.snapshot.is_some() || !output.send_snapshots.is_empty();
        if let Some(snapshot) = output.snapshot.take() {
            assert!(node.writing.is_none(), "two snapshots at a time");
            node.writing = Some(snapshot);
        }
        let requests = std::mem::take(&mut output.send_snapshots);
        self.transfers
            .extend(requests.into_iter().map(|request| (id, request)));
        let has_given_way = |it: &mut Snapshot| it.frozen.lease().is_revoked();
        if !node.snapshots_stalled && node.writing.take_if(has_given_way).is_some() {
            replica.at(now).group_mut().snapshot_failed(GAVE_WAY);
        }
        if !node.snapshots_stalled
            && let Some(snapshot) = node.writing.take()
        {
            let stored = Stored::write(snapshot);
            let (meta, bytes) = (stored.meta.clone(), stored.bytes());
            node.stored = Some(stored);
            node.snapshots_taken += 1;
            replica.snapshot_written(now, meta, bytes);
            busy = true;
        }
        node.copies.append(&mut output.copies);
        node.witnesses.append(&mut output.witnesses);
        node.unwritten.extend(output.flush.drain(..));
        for client in std::mem::take(&mut node.unwritten) {
            if node.full_sockets.contains(&client) {
                node.unwritten.insert(client);
                continue;
            }
            if let Some(receipt) = replica.gateway.receipt_for_output(client) {
                node.receipt = Some(receipt.to_vec());
            }
            let waiting = replica.gateway.client_output(client);
            let bytes = waiting[..waiting.len().min(node.socket_bytes_max)].to_vec();
            if bytes.len() < waiting.len() {
                node.unwritten.insert(client);
            }
            replica.gateway.client_written(client, bytes.len());
            node.replies.entry(client).or_default().feed(&bytes);
            node.sent
                .entry(client)
                .or_default()
                .extend_from_slice(&bytes);
            busy = true;
        }
        for client in output.close.drain(..) {
            replica.gateway.client_disconnected(client);
            node.closed.insert(client);
        }
        let (_, log) = node.log.as_mut().expect("the node runs");
        for request in output.entry_reads.drain(..) {
            let (first, last) = (request.first.0, request.last.0);
            let records = log
                .read(GROUP, first, last, request.bytes_max)
                .expect("intact");
            let entries = records
                .into_iter()
                .filter(|_| node.failing_read_count == 0)
                .map(|record| storage::entry(record).expect("one"));
            replica
                .at(now)
                .group_mut()
                .entries_read(request.request, entries.collect());
            node.failing_read_count = node.failing_read_count.saturating_sub(1);
            busy = true;
        }
        node.archive.append(&mut output.archive);
        node.migrations.append(&mut output.migrations);
        node.resumed.extend(output.resumed.drain(..));
        node.pending.extend(output.writes.drain(..));
        if !node.disk_stalled {
            let count = node.syncs.finished_count(now.mono_us, &node.pending);
            for write in node.pending.drain(..count) {
                log.append(&write.records).expect("room");
                if write.sync {
                    log.sync().expect("a disk that works");
                }
                replica.persisted(now, write.id);
                busy = true;
            }
            log.prepare_next().expect("a disk that works");
        }
        let links = output.links.drain(..);
        self.links.extend(links.map(|(to, bytes)| (id, to, bytes)));
        node.output = output;
        for (to, message) in messages {
            self.post(id, to.0, message);
        }
        busy
    }

    /// Lets time pass.
    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.now.wall_ms += TICK_MS;
            self.now.mono_us += TICK_MS * 1000;
            for id in 1..=self.nodes.len() as u64 {
                let now = self.local_now(id);
                if let Some(replica) = &mut self.node(id).replica {
                    replica.tick(now);
                }
            }
            self.settle();
        }
    }

    pub fn run_until(&mut self, what: &str, mut done: impl FnMut(&mut World) -> bool) {
        for _ in 0..6_000 {
            if done(self) {
                return;
            }
            self.run_ms(TICK_MS);
        }
        panic!("a minute passed, and not: {what}");
    }

    /// The leader that a majority follows.
    pub fn leader(&mut self) -> u64 {
        let mut leader = 0;
        self.run_until("a leader", |world| {
            let running = || world.nodes.iter().filter_map(|node| node.replica.as_ref());
            let mut followers: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
            for replica in running() {
                let metrics = replica.metrics();
                followers
                    .entry((metrics.term, metrics.leader))
                    .or_default()
                    .insert(replica.config().node);
            }
            let found = running().find(|replica| {
                let (term, id) = (replica.raft().term().0, replica.config().node);
                let voters = &replica.raft().conf().voters;
                let followers = followers.get(&(term, id.0));
                let count = followers.map_or(0, |all| all.intersection(voters).count());
                replica.raft().is_leader() && count > voters.len() / 2
            });
            leader = found.map_or(0, |replica| replica.config().node.0);
            leader != 0
        });
        leader
    }

    /// A node that does not lead.
    pub fn follower(&mut self) -> u64 {
        let leader = self.leader();
        (1..)
            .find(|id| *id != leader && self.nodes[*id as usize - 1].replica.is_some())
            .expect("one")
    }

    pub fn client(&mut self, node: u64) -> Client {
        self.client_at(node, gateway::ClientPort::Data)
    }

    pub fn client_at(&mut self, node: u64, port: gateway::ClientPort) -> Client {
        let now = self.now;
        let info = ClientInfo {
            peer_addr: "127.0.0.1:5000".into(),
            port,
            ..ClientInfo::default()
        };
        let id = self
            .replica(node)
            .client_connected(now, info)
            .expect("room");
        Client { node, id }
    }

    /// Sends requests without waiting for anything.
    pub fn send(&mut self, client: Client, requests: &[&[&str]]) {
        let mut bytes = Vec::new();
        for request in requests {
            resp::encode_request(&mut bytes, request);
        }
        let now = self.local_now(client.node);
        self.replica(client.node)
            .client_received(now, client.id, &bytes);
    }

    /// Bytes as they come from a socket.
    pub fn receive(&mut self, client: Client, bytes: &[u8]) {
        let now = self.local_now(client.node);
        self.replica(client.node)
            .client_received(now, client.id, bytes);
    }

    /// Asks the replica if it accepts more input, as the server does before each read.
    pub fn wants_input(&mut self, client: Client) -> bool {
        self.node(client.node).resumed.remove(&client.id);
        self.replica(client.node)
            .gateway
            .client_wants_input(client.id)
    }

    /// Takes all replies that have arrived.
    pub fn replies(&mut self, client: Client) -> Vec<String> {
        std::iter::from_fn(|| self.reply(client))
            .map(|reply| show(&reply))
            .collect()
    }

    /// Takes the next reply, if one has arrived.
    pub fn reply(&mut self, client: Client) -> Option<Value> {
        let buffer = self.node(client.node).replies.get_mut(&client.id)?;
        buffer.next_value().expect("well-formed replies")
    }

    /// Sends requests and waits for all replies.
    pub fn pipeline(&mut self, client: Client, requests: &[&[&str]]) -> Vec<Value> {
        self.send(client, requests);
        let mut replies = Vec::new();
        self.run_until("replies", |world| {
            world.settle();
            while let Some(reply) = world.reply(client) {
                replies.push(reply);
            }
            replies.len() >= requests.len()
        });
        assert_eq!(replies.len(), requests.len(), "{replies:?}");
        replies
    }

    pub fn call(&mut self, client: Client, request: &[&str]) -> Value {
        self.pipeline(client, &[request]).remove(0)
    }

    /// Sends a request and formats its reply.
    pub fn show(&mut self, client: Client, request: &[&str]) -> String {
        show(&self.call(client, request))
    }
}

/// Formats a reply compactly.
pub fn show(value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        _ if value.is_null() => "nil".into(),
        _ => match (value.as_slice(), value.as_error(), value.as_bytes()) {
            (Some(items), ..) => {
                format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
            }
            (_, Some(error), _) => format!("-{}", String::from_utf8_lossy(error)),
            (.., Some(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            _ => format!("{value:?}"),
        },
    }
}

impl Node {
    /// Returns its log, while it runs.
    pub fn wal(&mut self) -> &mut Wal {
        &mut self.log.as_mut().expect("the node runs").1
    }

    fn new(id: u64, levels: FeatureLevels) -> Node {
        Node {
            id,
            replica: None,
            incarnation: 0,
            levels,
            vfs: MemVfs::new(id),
            spill_disk: None,
            log: None,
            pending: VecDeque::new(),
            disk_stalled: false,
            failing_read_count: 0,
            syncs: Syncs::default(),
            stored: None,
            receipt: None,
            writing: None,
            copies: Vec::new(),
            searches: Vec::new(),
            search_jobs_left: usize::MAX,
            unchecked_turns: 0,
            snapshots_stalled: false,
            snapshots_taken: 0,
            snapshots_installed: 0,
            clock_offset_ms: 0,
            output: Output::default(),
            replies: BTreeMap::new(),
            closed: BTreeSet::new(),
            socket_bytes_max: usize::MAX,
            full_sockets: BTreeSet::new(),
            unwritten: BTreeSet::new(),
            sent: BTreeMap::new(),
            witnesses: Vec::new(),
            fatal: None,
            may_fail: false,
            archive: Vec::new(),
            migrations: Vec::new(),
            resumed: BTreeSet::new(),
        }
    }
}

impl World {
    /// Gives each node one turn and delivers messages once.
    pub fn settle_once(&mut self) {
        for index in 0..self.nodes.len() {
            self.turn(index);
        }
        self.deliver();
    }

    /// Waits for the replies to earlier requests.
    pub fn pipeline_rest(&mut self, client: Client, count: usize) -> Vec<Value> {
        let mut replies = Vec::new();
        self.run_until("replies", |world| {
            world.settle();
            while let Some(reply) = world.reply(client) {
                replies.push(reply);
            }
            replies.len() >= count
        });
        replies
    }
}
