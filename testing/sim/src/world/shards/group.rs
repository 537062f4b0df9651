//! One world as a shard: its start and stop, and its connection to the cluster.

use std::net::SocketAddrV4;

use group::LoadedSnapshot;
use raft::NodeId;
use shards::{Limits, ShardId, State};
use vfs::Crash;

use crate::judges::Violation;
use crate::judges::shards::NODES_PER_GROUP;
use crate::profile::Profile;
use crate::report::{FaultClass, TraceKind};
use crate::tape::{Site, SiteKind, Tape};
use crate::world::node::{Down, first_address};
use crate::world::shards::plan::Plan;
use crate::world::shards::{Cluster, faults};
use crate::world::swarm::Swarm;
use crate::world::{World, queue, tape_of};

/// The most that a skewed shard's clocks are ahead. No range moves above 250 ms.
const SKEW_MS_MAX: u64 = 150;

/// The first members of a group that has several.
const FOUNDERS: usize = 3;

pub(super) struct Group {
    pub(super) world: World,
    pub(super) stage: Stage,
    /// The time at which the operator first saw that it may stop.
    pub(super) done_us: Option<u64>,
    /// The last time at which it was no full member of a sharded cluster.
    pub(super) outside_us: u64,
    pub(super) are_regions_apart: bool,
}

/// The operator's view of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It runs, and is not meant to be a shard yet.
    Spare,
    /// The operator adds it, perhaps in the place of a lost shard.
    Joining(Option<ShardId>),
    Listed(ShardId),
    /// It was removed or lost, and its nodes have stopped for good.
    Gone,
}

/// A node of a group, both by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) group: usize,
    pub(super) node: usize,
}

/// The settings of a world that is a shard.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct ShardOptions {
    /// The last byte of its nodes' addresses.
    pub(in crate::world) host: u8,
    /// `None` for the group that becomes the first shard.
    pub(in crate::world) shard_of: Option<SocketAddrV4>,
    pub(in crate::world) limits: Limits,
    /// True if its log begins at a snapshot, which the judges of single steps cannot follow.
    pub(in crate::world) is_restored: bool,
    /// True once it has served as a shard.
    pub(super) has_opened: bool,
}

/// Something that leaves a world.
#[derive(Debug)]
pub(in crate::world) enum Outside {
    /// A node sends a message to a peer address.
    Message {
        node: usize,
        address: String,
        bytes: Vec<u8>,
    },
    Connected {
        client: usize,
    },
    Replies {
        client: usize,
        bytes: Vec<u8>,
    },
    /// These replies were on their way when their client left.
    Unread {
        bytes: Vec<u8>,
    },
    Disconnected {
        client: usize,
    },
}

impl Place {
    /// Finds the node of a client address. Of a peer address, only the group is certain.
    pub(super) fn of(address: &str) -> Option<Place> {
        let (host, port) = address.strip_prefix("127.0.0.")?.split_once(':')?;
        Some(Place {
            group: host.parse::<usize>().ok()?.checked_sub(1)?,
            node: (port.parse::<usize>().ok()? % 1_000).checked_sub(1)?,
        })
    }

    /// Returns the node's number in histories and traces.
    pub(super) fn lane(self) -> NodeId {
        NodeId((self.group * NODES_PER_GROUP + self.node + 1) as u64)
    }
}

impl World {
    pub(in crate::world) fn send_to_shards(&mut self, node: usize, links: Vec<(String, Vec<u8>)>) {
        for (address, bytes) in links {
            self.note(0x300 | node as u64, bytes.len() as u64);
            self.outside.push(Outside::Message {
                node,
                address,
                bytes,
            });
        }
    }

    /// Kills all nodes, and keeps them down.
    pub(super) fn stop_all(&mut self, why: &str) {
        for node in 0..self.nodes.len() {
            self.crash(node, Crash::Process, why);
            if self.nodes[node].down == Down::Restarts {
                self.nodes[node].down = Down::Frozen;
            }
        }
    }

    /// Starts the nodes that [`World::stop_all`] has stopped.
    pub(in crate::world) fn start_all(&mut self) {
        for (node, place) in self.nodes.iter_mut().enumerate() {
            if place.down == Down::Frozen {
                place.down = Down::Restarts;
                let life = place.life;
                self.queue
                    .push(self.now_us, queue::Event::Start { node, life });
            }
        }
    }
}

impl Cluster {
    /// Starts a group, on empty disks or with a restored state. Returns its index.
    pub(super) fn start_group(&mut self, restored: Option<(usize, LoadedSnapshot)>) -> usize {
        self.start_fitted_group(restored, |_| {})
    }

    /// Like [`Cluster::start_group`], and lets the caller change the drawn options.
    pub(super) fn start_fitted_group(
        &mut self,
        restored: Option<(usize, LoadedSnapshot)>,
        fit: impl FnOnce(&mut Swarm),
    ) -> usize {
        let group = self.groups.len();
        let host = group as u8 + 1;
        let mut tape = tape_of(&self.options).of_shard(host);
        let drawn = Swarm::draw(self.options.profile, &mut tape);
        let mut swarm = self.plan.swarm(drawn, restored.is_some(), &mut tape);
        if self.options.profile == Profile::ManyShards {
            // One entry holds the roster and the map.
            (swarm.segment_bytes, swarm.snapshot_log_bytes) = (256 << 10, (1 << 20, 1 << 20));
        }
        if self.options.profile == Profile::SlowShards {
            swarm.fit_slowness();
            // Each entry then reaches each follower as an entry.
            swarm.snapshot_log_bytes = (64 << 20, 64 << 20);
        }
        fit(&mut swarm);
        let first = first_address(self.first as u8 + 1, NodeId(1));
        swarm.shard = Some(ShardOptions {
            host,
            shard_of: first.parse().ok().filter(|_| group > 0),
            limits: self.plan.limits,
            is_restored: restored.is_some(),
            has_opened: false,
        });
        let mut world = World::new(self.options.clone(), swarm, tape);
        if let Some(mut dice) = self.strikes(FaultClass::ShardSkewed) {
            let skew_ms = dice.below(SKEW_MS_MAX) as i64;
            (world.nodes.iter_mut()).for_each(|node| node.clock.offset_ms = skew_ms);
            self.struck(FaultClass::ShardSkewed, || {
                format!("group {group} by {skew_ms} ms")
            });
        }
        let snapshot =
            restored.map(|(from, state)| world.restore_from(&self.groups[from].world, state));
        self.owners.add(snapshot);
        let stage = match group {
            0 => Stage::Listed(ShardId::FIRST),
            _ => Stage::Spare,
        };
        self.groups.push(Group {
            done_us: None,
            are_regions_apart: false,
            outside_us: self.now_us,
            world,
            stage,
        });
        self.with_world(group, World::begin);
        group
    }

    /// Stops a group for good.
    pub(super) fn stop_group(&mut self, group: usize, why: &str) {
        self.groups[group].stage = Stage::Gone;
        self.with_world(group, |world| {
            (world.is_healing, world.archive) = (true, None);
            world.stop_all(why);
        });
    }

    /// Lets a world act at the present time, judges what it has committed, and carries out what leaves it.
    pub(super) fn with_world(&mut self, group: usize, act: impl FnOnce(&mut World)) {
        let world = &mut self.groups[group].world;
        (world.now_us, world.step) = (self.now_us, self.step);
        act(world);
        for mut event in world.trace.drain(..) {
            move_to_lanes(&mut event.kind, group, &world.machines);
            self.report.trace.push(event);
        }
        let outside = std::mem::take(&mut world.outside);
        if let Some(failure) = world.failure.take() {
            let detail = format!("group {group}: {}", failure.violation.detail);
            return self.fail(Violation {
                detail,
                ..failure.violation
            });
        }
        self.follow(group);
        for outside in outside {
            match outside {
                Outside::Message {
                    node,
                    address,
                    bytes,
                } => {
                    self.send(Place { group, node }, &address, bytes);
                }
                Outside::Connected { client }
                | Outside::Replies { client, .. }
                | Outside::Disconnected { client }
                    if client >= self.clients.len() =>
                {
                    self.arrivals.push(outside);
                }
                Outside::Connected { client } => self.connected(client),
                Outside::Replies { client, bytes } => self.received(client, &bytes),
                Outside::Unread { bytes } => self.records.note_unread(&bytes),
                Outside::Disconnected { client } => self.disconnected(client),
            }
        }
    }

    /// Shows the judges the newly committed entries of a group.
    fn follow(&mut self, group: usize) {
        while !self.has_branches {
            self.note_outsider(group);
            self.note_limit(group);
            let state = self.owners.state(group);
            let (version, transfer) = (state.version(), state.transfer().copied());
            let ledger = self.groups[group].world.shadow.ledger();
            match self.owners.follow(group, ledger, self.now_us) {
                Ok(true) if self.owners.state(group).version() == version => {}
                Ok(true) => self.state_changed(group, transfer),
                Ok(false) => return,
                Err(violation) => return self.fail(violation),
            }
            if let Some(key) = self.owners.take_travelled() {
                self.follow_loan(group, &key);
            }
        }
    }

    fn state_changed(&mut self, group: usize, before: Option<shards::Transfer>) {
        let state = self.owners.state(group);
        let (transfer, text) = (
            state.transfer().copied(),
            self.options.trace.then(|| summary(state)),
        );
        self.show(|| TraceKind::Phase {
            text: format!("group {group} {}", text.unwrap_or_default()),
        });
        if let Some(step) = transfer.or(before).filter(|_| transfer != before) {
            self.strike_move(group, step);
            self.aim_at(step);
        }
    }

    /// Returns the groups that the first shard has listed, and that still run.
    pub(super) fn listed(&self) -> Vec<usize> {
        let groups = 0..self.groups.len();
        groups
            .filter(|it| matches!(self.groups[*it].stage, Stage::Listed(_)))
            .collect()
    }

    /// Returns true if the first shard's roster has the address of one of a group's nodes.
    pub(super) fn is_in_roster(&self, group: usize) -> bool {
        let shards = self.owners.state(self.first).roster().shards();
        let mut members = shards.flat_map(|(_, it)| &it.contact.members);
        members.any(|it| Place::of(&it.peer_address).is_some_and(|it| it.group == group))
    }

    /// Describes a group that still runs, and its nodes.
    pub(super) fn describe(&self, group: usize) -> Vec<String> {
        let Group { world, stage, .. } = &self.groups[group];
        if *stage == Stage::Gone {
            return Vec::new();
        }
        let leader = world
            .office()
            .and_then(|it| world.nodes[it.1].process.as_ref());
        let state = leader
            .filter(|_| self.has_branches)
            .map_or(self.owners.state(group), |it| it.replica.store().shards());
        let lane = Place { group, node: 0 }.lane();
        let head = format!(
            "group {group}, {stage:?}, whose n1 is {lane} above, {}",
            summary(state)
        );
        let nodes = world.describe_nodes().into_iter();
        std::iter::once(head)
            .chain(nodes.map(|line| format!("  {line}")))
            .collect()
    }
}

impl Plan {
    /// Narrows the options of a single cluster to those in which many moves are cheap.
    fn swarm(&self, drawn: Swarm, is_restored: bool, tape: &mut Tape) -> Swarm {
        let is_single = tape.below(Site::new(SiteKind::Shards, 0), 100) < self.single_percent;
        let nodes = if is_single { 1 } else { FOUNDERS };
        // The judges of members and of the archive need a log from its beginning.
        let churns = drawn.churns && self.has_group_faults && !is_restored;
        let archive = drawn.archive.zip(self.archive).filter(|_| !is_restored);
        let mut swarm = Swarm {
            nodes,
            churns,
            places: if churns { FOUNDERS + 2 } else { nodes },
            archive: archive.map(|(mut archive, terms)| {
                (archive.config.lag_ms, archive.config.keep_ms) = terms;
                archive
            }),
            latency_us: self.latency_us,
            jitter_us: drawn.jitter_us.min(self.latency_us),
            client_latency_us: drawn.client_latency_us.min(self.latency_us),
            disk_us: drawn.disk_us.min(2 * self.latency_us),
            disk_jitter_us: drawn.disk_jitter_us.min(2 * self.latency_us),
            turn_us: drawn.turn_us.min(200),
            tick_ms: 50,
            heartbeat_ms: 100,
            election_timeout_ms: 300,
            restart_us: drawn.restart_us.min(300_000),
            // The record of the shards alone takes some kilobytes.
            snapshot_log_bytes: (
                drawn.snapshot_log_bytes.0.max(15_000),
                drawn.snapshot_log_bytes.1.max(15_000),
            ),
            points: self.points.clone(),
            ..drawn
        };
        if self.spills {
            swarm.draw_spilling(tape);
            // One entry can hold a long pipeline of long values.
            swarm.segment_bytes = 256 << 10;
        }
        if self.has_large_keys {
            // One large value would otherwise cause a snapshot, of hundreds of chunks.
            (swarm.segment_bytes, swarm.chunk_bytes) = (256 << 10, 64 << 10);
            let (least, most) = swarm.snapshot_log_bytes;
            swarm.snapshot_log_bytes = (least.max(300_000), most.max(300_000));
        }
        for &class in FaultClass::ALL {
            let is_off = !self.has_group_faults
                || (faults::is_lasting(class) && is_restored)
                || (faults::OF_CLOCKS.contains(&class) && !self.has_clock_faults)
                || (class.is_of_store() && swarm.archive.is_none());
            swarm.rates[class as usize] *= u64::from(!is_off);
        }
        if !self.has_group_faults {
            swarm.fates.clear();
        }
        swarm
    }
}

fn summary(state: &State) -> String {
    let (standing, slots) = (state.standing(), state.slots());
    let step = match (state.outgoing(), state.incoming()) {
        (Some(it), _) if it.departed_ms.is_some() => {
            format!(", has given {} to shard {}", it.range, it.to)
        }
        (Some(it), _) => format!(", copies {} to shard {}", it.range, it.to),
        (_, Some(it)) if it.is_due => format!(", awaits {} of shard {}", it.range, it.attempt.from),
        (_, Some(it)) => format!(", copies {} from shard {}", it.range, it.attempt.from),
        (None, None) => String::new(),
    };
    let number = state.number().map_or(0, |number| number.0);
    format!(
        "is shard {number}, {standing:?}{step}; {} notices; slots {slots}",
        state.notice_count()
    )
}

/// Gives the nodes of a group's event their numbers in the cluster's trace.
fn move_to_lanes(kind: &mut TraceKind, group: usize, machines: &[usize]) {
    let shift = |id: &mut NodeId| {
        *id = Place {
            group,
            node: machines[id.0 as usize - 1],
        }
        .lane()
    };
    match kind {
        TraceKind::Sent { from, to, .. } | TraceKind::Arrived { from, to, .. } => {
            shift(from);
            shift(to);
        }
        TraceKind::Role { node, .. }
        | TraceKind::Started { node, .. }
        | TraceKind::Ended { node, .. }
        | TraceKind::Persisted { node, .. }
        | TraceKind::Client { node, .. } => shift(node),
        TraceKind::Fault { nodes, .. } => nodes.iter_mut().for_each(shift),
        TraceKind::Phase { .. } => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_meet_the_faults_of_a_single_cluster() {
        let swarms = Vec::from_iter((1..=500).map(|seed| {
            let mut tape = Tape::new(seed);
            let plan = Plan::draw(Profile::Shards, &mut tape);
            plan.swarm(Swarm::draw(Profile::Shards, &mut tape), false, &mut tape)
        }));
        for class in [
            FaultClass::BitFlip,
            FaultClass::WipedDisk,
            FaultClass::MemberReplaced,
            FaultClass::ClockJump,
            FaultClass::MemoryShort,
            FaultClass::StoreAbsent,
        ] {
            assert!(swarms.iter().any(|it| it.is_on(class)), "{class:?}");
        }
    }
}
