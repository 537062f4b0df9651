//! A node: its disk and clock, which last, and its process, which does not.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use gateway::ClientId;
use group::founding::{Founding, LISTEN_US, must_listen};
use group::{ClusterSetting, Config, DrainTimes, Membership, Now, Write, storage};
use raft::{ClusterId, EntryId, GroupId, LogIndex, NodeId, ReadEntries, Role, Term};
use replica::{Output, Replica, Startup};
use vfs::{Crash, MemVfs};
use wal::data_dir::DataDir;
use wal::known_peers::PeerRun;
use wal::{DataDirError, KnownPeers, OpenError, Options, Record, Space, Wal, WalError};

use crate::features::HELD_LEVEL;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::founding::Command;
use crate::world::memory::SPARE_BYTES;
use crate::world::repairs::Repairs;
use crate::world::snapshots::{Opened, Snapshots};
use crate::world::spill::Spilling;
use crate::world::swarm::{Level, Swarm};
use crate::world::wrong_directory::{OldDisk, WrongDirectory};

/// The cluster and the group of every run.
pub(super) const CLUSTER: u64 = 7;
pub(super) const GROUP: u64 = 1;
pub(super) const DATA_DIR: &str = "/data";

/// The wall clock when a run begins.
const WALL_START_MS: u64 = 1_700_000_000_000;

/// A node's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// The drift from true time, in parts per million. Positive is faster.
    pub(super) drift_ppm: i64,
    /// How far the wall clock is off.
    pub(super) offset_ms: i64,
    /// The wall clock stands still at this time.
    pub(super) frozen_ms: Option<u64>,
}

impl Clock {
    /// Returns the clock readings at a true time.
    pub(super) fn at(&self, now_us: u64) -> Now {
        let rate = 1_000_000_i64 + self.drift_ppm;
        let mono_us = 1_000_000 + (now_us as i128 * rate as i128 / 1_000_000) as u64;
        let wall_ms = WALL_START_MS + mono_us / 1000;
        Now {
            wall_ms: self
                .frozen_ms
                .unwrap_or(wall_ms)
                .saturating_add_signed(self.offset_ms),
            mono_us,
        }
    }

    /// Converts a local duration to true time.
    pub(super) fn true_us(&self, local_us: u64) -> u64 {
        let rate = 1_000_000_i64 + self.drift_ppm;
        (local_us as i128 * 1_000_000 / rate as i128) as u64
    }
}

/// The reason why a node is not running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Down {
    /// It runs.
    No,
    /// It will be started again.
    Restarts,
    /// It refuses to run on its disk, or its peers refuse it: it stays down.
    Refused,
    /// The liveness phase froze it.
    Frozen,
    /// Its machine is off, and no healing starts it.
    Off,
    /// It has no machine yet.
    NoMachine,
    /// It was removed, knows it, and has marked its data directory.
    Removed,
}

pub(super) struct Node {
    pub(super) id: NodeId,
    /// The number of its machine, which keeps its addresses when the id changes.
    pub(super) index: usize,
    /// The last byte of its addresses. Each shard has its own.
    pub(super) host: u8,
    pub(super) vfs: MemVfs,
    /// The last receipt, with the id of its directory. It outlives a kill, but not a power failure.
    pub(super) receipt: Option<(u64, Vec<u8>)>,
    pub(super) clock: Clock,
    pub(super) process: Option<Process>,
    /// Counts the runs of its process.
    pub(super) life: u32,
    pub(super) down: Down,
    pub(super) peer_addr: String,
    /// The members and addresses that the node received when it joined. `None` for first members.
    pub(super) join_members: Option<BTreeMap<NodeId, String>>,
    /// It has no data, and asks the others before it serves anybody.
    pub(super) asking: Option<Founding>,
    /// It runs on a data directory that is not the cluster's.
    pub(super) wrong_directory: Option<WrongDirectory>,
    /// The member list in its own data directory, while that directory is mislaid.
    pub(super) unmounted_join_members: Option<BTreeMap<NodeId, String>>,
    /// It was told that it was removed. The mark in its data directory may be there even if setting it
    /// failed.
    pub(super) is_retired: bool,
    /// It runs on an old copy of its disk, and peers have seen this start of it.
    pub(super) rolled_back: Option<u64>,
    /// The disk has lost or changed durable data, so the atlas counts this node.
    pub(super) is_damaged: bool,
    /// The log is damaged only before this segment and offset. No start may find a shorter log.
    pub(super) proven_end: Option<(u64, u64)>,
    /// The bytes that the seals of its log may take. Compaction does not count them.
    pub(super) seal_bytes: u64,
    /// The segments that repairs have ended early. If a process ends during its repair, such a segment stays.
    pub(super) left_segment_count: u64,
    /// A bound on the last entry of the snapshot that its process has started from or installed.
    pub(super) loaded_index: LogIndex,
    /// The process is paused until this time.
    pub(super) paused_until_us: u64,
    /// Nothing becomes durable until then.
    pub(super) hung_until_us: u64,
    /// Added to each disk operation.
    pub(super) slow_disk_us: u64,
    /// Added to each sync of the log. Healing does not end it.
    pub(super) slow_sync_us: u64,
    /// The memory of its machine, in a deployment.
    pub(super) memory_bytes: Option<u64>,
    pub(super) has_full_spill_disk: bool,
    /// Its free memory beyond the reserve.
    pub(super) spare_bytes: u64,
    /// The process crashes after this many more outputs.
    pub(super) crash_at_output: Option<u32>,
    /// The power fails after this many disk operations when the next snapshot gets its name.
    pub(super) crash_in_snapshot: Option<u64>,
    /// The clients connected here, by the slot of their session.
    pub(super) sessions: Vec<Option<(ClientId, usize)>>,
    /// The role and term last written to the trace.
    pub(super) shown_role: Option<(Role, Term)>,
    /// A copy of its disk as it was some time ago.
    pub(super) old_disk: Option<OldDisk>,
}

/// A running process.
pub(super) struct Process {
    pub(super) replica: Replica,
    pub(super) output: Output,
    /// The membership that the replica last reported.
    pub(super) membership: Membership,
    pub(super) dir: DataDir,
    pub(super) known_peers: KnownPeers,
    /// The run that the process announces to its peers.
    pub(super) run: PeerRun,
    pub(super) wal: Wal,
    pub(super) repairs: Repairs,
    pub(super) snapshots: Snapshots,
    pub(super) spilling: Option<Spilling>,
    /// Its configured value of `read-lease`.
    pub(super) lease: Option<ClusterSetting>,
    /// Writes that the disk has not started.
    pub(super) writes: VecDeque<Write>,
    pub(super) reads: Vec<ReadEntries>,
    /// Writes that the disk has started, and whether they need a sync.
    pub(super) under_way: Option<UnderWay>,
    /// The disk was told to begin.
    pub(super) disk_scheduled: bool,
    pub(super) turn_scheduled: bool,
    pub(super) turn_count: u64,
    /// The clock as a turn has read it before a pause. That turn's inputs come with this time.
    pub(super) early_now: Option<Now>,
    /// The replica's own deadline for which an event is queued, by the node's clock.
    pub(super) deadline_us: Option<u64>,
    pub(super) disk_is_low: bool,
    /// The log's end at the last two syncs, the older first. Damage is placed before it.
    pub(super) synced: Vec<(u64, u64)>,
    /// The log ends with a seal.
    pub(super) is_sealed: bool,
    /// Writes are held back for lack of space.
    pub(super) is_held: bool,
    /// Something was written since the log was last prepared.
    pub(super) is_to_prepare: bool,
    /// The local time of the next tick.
    pub(super) next_tick_us: u64,
    /// The time of the next tick. Ticks scheduled for other times are ignored.
    pub(super) tick_due_us: u64,
    /// The process serves no client before this time.
    pub(super) serves_from_us: u64,
    /// The deadline of a requested stop.
    pub(super) stops_at_us: Option<u64>,
    /// Its replica knows the log's time.
    pub(super) knows_time: bool,
}

/// The disk's current work.
#[derive(Debug)]
pub(super) struct UnderWay {
    pub(super) last: Option<raft::WriteId>,
    pub(super) sync: bool,
}

/// The state recovered from disk at startup.
pub(super) struct Found {
    pub(super) records: Vec<Record>,
    /// The last entry of the snapshot loaded at startup.
    pub(super) snapshot: Option<EntryId>,
    /// The hash of that snapshot's state.
    pub(super) state: Option<(LogIndex, u64)>,
    /// True if the log has damage that the snapshot covers.
    pub(super) is_healed: bool,
}

/// A process did not start.
#[derive(Debug)]
pub(super) enum StartFailure {
    /// The disk failed: it may work at the next attempt.
    Disk(String),
    /// The node refuses to run, because its data is damaged, missing or another node's.
    Refused(String),
}

impl Node {
    pub(super) fn new(index: usize, swarm: &Swarm, tape: &mut Tape) -> Node {
        let seed = tape.below(Site::new(SiteKind::Seed, index), u64::MAX);
        Node {
            id: NodeId(index as u64 + 1),
            index,
            host: swarm.host(),
            memory_bytes: swarm.memory_bytes,
            has_full_spill_disk: false,
            vfs: MemVfs::new(seed),
            receipt: None,
            clock: Clock::default(),
            process: None,
            life: 0,
            down: if index < swarm.nodes {
                Down::Restarts
            } else {
                Down::NoMachine
            },
            peer_addr: first_address(swarm.host(), NodeId(index as u64 + 1)),
            join_members: None,
            asking: None,
            wrong_directory: None,
            unmounted_join_members: None,
            is_retired: false,
            rolled_back: None,
            is_damaged: false,
            proven_end: None,
            seal_bytes: 0,
            left_segment_count: 0,
            loaded_index: LogIndex(0),
            paused_until_us: 0,
            hung_until_us: 0,
            slow_disk_us: 0,
            slow_sync_us: 0,
            spare_bytes: SPARE_BYTES,
            crash_at_output: None,
            crash_in_snapshot: None,
            sessions: Vec::new(),
            shown_role: None,
            old_disk: None,
        }
    }

    /// Starts a process from the disk. Returns the process and the recovered data.
    pub(super) fn start(
        &mut self,
        swarm: &Swarm,
        now_us: u64,
        tape: &mut Tape,
    ) -> Result<Found, StartFailure> {
        let now = self.clock.at(now_us);
        let vfs: Arc<dyn vfs::Vfs> = Arc::new(self.vfs.clone());
        let id = self.process_id();
        let mut dir = DataDir::open(vfs, Path::new(DATA_DIR), CLUSTER, id.0)?;
        let options = Options {
            segment_bytes: swarm.segment_bytes,
            keep_tags: storage::KEPT_TAGS,
            ..Options::default()
        };
        let (mut wal, recovery) = match dir.open_wal(options.clone()) {
            Err(OpenError::Damaged { .. }) => {
                let last = Snapshots::newest(Arc::new(self.vfs.clone()))?;
                let snapshot = last.map(|last| storage::snapshot_end(GroupId(GROUP), last));
                dir.open_wal(Options {
                    snapshot,
                    ..options
                })?
            }
            opened => opened?,
        };
        let group = recovery.groups.get(&GROUP);
        let recovered = storage::RecoveredLog::of(group).map_err(refused)?;
        let mut records = Vec::new();
        if let Some(group) = group {
            if group.base.1 > 0 {
                let (term, index) = group.base;
                records.push(Record::base(GROUP, term, index, 0));
            }
            records.extend(group.state.clone().map(|state| Record::state(GROUP, state)));
            // A read may return fewer entries than requested.
            let mut next = group.first;
            while next <= group.last.1 {
                let read = wal.read(GROUP, next, group.last.1, usize::MAX)?;
                next += read.len() as u64;
                if read.is_empty() {
                    break;
                }
                records.extend(read);
            }
        }
        let seed = Site::new(SiteKind::Seed, 1 + self.index);
        let run = PeerRun {
            node: id.0,
            incarnation: dir.incarnation(),
            process: (self.id.0 << 32) | u64::from(self.life),
            directory: dir.directory_id(1 + tape.below(seed, u64::MAX - 1))?,
        };
        let known_peers = dir.take_known_peers().ok_or_else(|| {
            StartFailure::Refused("the list of known peers was already taken".to_owned())
        })?;
        let mut config = self.config(swarm, run.incarnation, tape);
        let membership = Membership {
            members: config.members.clone(),
            ..Membership::default()
        };
        let vfs: Arc<dyn vfs::Vfs> = Arc::new(self.vfs.clone());
        let (base, log_last) = group.map_or(((0, 0), 0), |group| (group.base, group.last.1));
        let spilling = Spilling::draw(self.index, swarm, tape);
        let spill = Spilling::spill_of(spilling.as_ref());
        let Opened { snapshots, loaded } =
            Snapshots::open(vfs, &spill, self.is_damaged, base, log_last)?;
        let snapshot = loaded.as_ref().map(|loaded| loaded.meta.last);
        let lease = super::leases::draw(config.node.0, swarm, tape);
        config.cluster_settings = super::spill::cluster_settings(swarm, lease.as_ref());
        let startup = Startup {
            config,
            now,
            spill,
            snapshot: loaded,
            recovered,
            upgraded_ms: None,
        };
        let mut replica = Replica::open(startup).map_err(refused)?;
        self.receipt
            .take_if(|(directory, _)| *directory != run.directory);
        if let Some((_, receipt)) = &self.receipt {
            replica.gateway.receipt_recovered(receipt);
        }
        let disk_is_low = wal.space() == Space::Low;
        replica.at(now).group_mut().set_disk_full(disk_is_low);
        let is_listening = must_listen(replica.raft().conf(), id, true);
        let state = snapshot.map(|last| (last.index, replica.group().machine().state_hash()));
        self.process = Some(Process {
            replica,
            output: Output::default(),
            membership,
            dir,
            known_peers,
            run,
            wal,
            repairs: Repairs::default(),
            snapshots,
            spilling,
            lease,
            writes: VecDeque::new(),
            reads: Vec::new(),
            under_way: None,
            disk_scheduled: false,
            turn_scheduled: false,
            turn_count: 0,
            early_now: None,
            deadline_us: None,
            disk_is_low,
            is_held: false,
            synced: Vec::with_capacity(2),
            is_sealed: false,
            is_to_prepare: true,
            next_tick_us: now.mono_us + swarm.tick_ms * 1000,
            tick_due_us: 0,
            serves_from_us: match is_listening {
                true => now_us + LISTEN_US,
                false => 0,
            },
            stops_at_us: None,
            knows_time: false,
        });
        self.loaded_index = snapshot.map_or(LogIndex(0), |it| it.index);
        Ok(Found {
            records,
            snapshot,
            state,
            is_healed: recovery.healed.is_some(),
        })
    }

    /// Applies a crash to the data that is not synced.
    pub(super) fn crash_disk(&mut self, how: Crash) {
        self.vfs.crash(how);
        if how != Crash::Process {
            self.receipt = None;
        }
    }

    /// Stores the receipt for a client's output, or for the turn if there is no client.
    pub(super) fn store_receipt(&mut self, client: Option<ClientId>) {
        let Some(process) = &mut self.process else {
            return;
        };
        let receipt = match client {
            Some(client) => process.replica.gateway.receipt_for_output(client),
            None => process.replica.gateway.receipt_for_turn(),
        };
        if let Some(receipt) = receipt {
            self.receipt = Some((process.run.directory, receipt.to_vec()));
        }
    }

    /// Returns the id of the process. It differs from the node's id if the node was started under
    /// another identity.
    fn process_id(&self) -> NodeId {
        let wrong_directory = self
            .wrong_directory
            .as_ref()
            .filter(|_| self.join_members.is_none());
        wrong_directory.map_or(self.id, |wrong_directory| wrong_directory.plan.node)
    }

    fn config(&self, swarm: &Swarm, incarnation: u64, tape: &mut Tape) -> Config {
        let site = Site::new(SiteKind::Seed, 65 + self.index);
        let seed = tape.below(site, u64::MAX) ^ (self.id.0 << 32) ^ incarnation;
        let members = match (&self.join_members, &self.wrong_directory) {
            (Some(join_members), _) => join_members.clone(),
            (None, Some(wrong_directory)) => wrong_directory.plan.founders.clone(),
            (None, None) => self.plan(Command::Usual, swarm.nodes).founders,
        };
        let mut config = Config {
            group: GroupId(GROUP),
            incarnation,
            is_joined: self.join_members.is_some(),
            tick_ms: swarm.tick_ms,
            election_timeout_ms: swarm.election_timeout_ms,
            heartbeat_ms: swarm.heartbeat_ms,
            notice_delay_us: swarm.notice_delay_us,
            seed,
            request_timeout_ms: swarm.request_timeout_ms,
            entry_bytes_max: 1 << 20,
            batch_bytes_max: swarm.batch_bytes_max,
            unapplied_bytes_max: swarm.unapplied_bytes_max,
            snapshot_log_bytes_min: swarm.snapshot_log_bytes.0,
            snapshot_log_bytes_max: swarm.snapshot_log_bytes.1,
            snapshot_state_percent: swarm.snapshot_state_percent,
            log_tail_bytes: swarm.log_tail_bytes,
            state_check_entries: 16,
            archive: swarm.archive.map(|archive| archive.config),
            clients_max: 100,
            feature_level_max: HELD_LEVEL * u32::from(swarm.level == Level::Previous),
            output_bytes_max: 1 << 20,
            placement: swarm.placement(self.process_id()),
            region: swarm.region(self.index).to_owned(),
            drain_times: match (self.process_id().0 + incarnation).is_multiple_of(2) {
                true => super::process::DRAIN_TIMES,
                false => DrainTimes::default(),
            },
            unready_client_timeout_us: swarm.unready_client_timeout_us,
            holds_feature_level: swarm.level == Level::Held,
            client_addr: self.client_addr(),
            direct_addr: self.direct_addr(swarm),
            ..Config::new(
                ClusterId(CLUSTER),
                self.process_id(),
                members,
                [(self.id.0 + 4 * u64::from(self.host - 1)) as u8; 16],
            )
        };
        if let Some(shard) = swarm.shard {
            config.shard_limits = shard.limits;
            config.shard_of = shard.shard_of.map(|address| address.to_string());
        }
        config
    }

    pub(super) fn client_addr(&self) -> String {
        format!("127.0.0.{}:{}", self.host, 7001 + self.index)
    }

    /// Returns the address of its direct port, which only the nodes of a shard have.
    pub(super) fn direct_addr(&self, swarm: &Swarm) -> String {
        match swarm.shard {
            Some(_) => format!("127.0.0.{}:{}", self.host, 6001 + self.index),
            None => String::new(),
        }
    }

    /// Returns true if it runs on an old copy of its disk and nobody can tell any more: it counts
    /// more starts than its peers have seen.
    pub(super) fn is_forgotten(&self) -> bool {
        let run = self.process.as_ref().map(|process| process.run.incarnation);
        self.rolled_back.is_some_and(|seen| run > Some(seen))
    }

    /// Returns the time at which it reads its peers again. A turn that a pause has interrupted reads only clients.
    pub(super) fn hears_from_us(&self) -> u64 {
        self.paused_until_us + u64::from(self.paused_until_us > 0)
    }

    /// Reads the clock again, so that no later input has the time from before a pause.
    pub(super) fn read_clock(&mut self, now_us: u64) -> Now {
        self.process.iter_mut().for_each(|it| it.early_now = None);
        self.clock.at(now_us)
    }

    /// Returns true if it runs and is not paused.
    pub(super) fn is_awake(&self, now_us: u64) -> bool {
        self.process.is_some() && self.paused_until_us <= now_us
    }

    /// Returns the client of a session.
    pub(super) fn client_of(&self, session: ClientId) -> Option<usize> {
        match self.sessions.get(session.slot()) {
            Some(&Some((id, client))) if id == session => Some(client),
            _ => None,
        }
    }

    pub(super) fn note_session(&mut self, session: ClientId, client: usize) {
        let slot = session.slot();
        if self.sessions.len() <= slot {
            self.sessions.resize(slot + 1, None);
        }
        self.sessions[slot] = Some((session, client));
    }

    pub(super) fn forget_session(&mut self, session: ClientId) {
        if let Some(place) = self.sessions.get_mut(session.slot())
            && place.is_some_and(|(id, _)| id == session)
        {
            *place = None;
        }
    }
}

/// Returns the peer address of a first member.
pub(super) fn first_address(host: u8, id: NodeId) -> String {
    format!("127.0.0.{host}:{}", 8000 + id.0)
}

fn refused(error: impl std::fmt::Display) -> StartFailure {
    StartFailure::Refused(error.to_string())
}

impl From<DataDirError> for StartFailure {
    fn from(error: DataDirError) -> StartFailure {
        match error {
            DataDirError::Io { .. } => StartFailure::Disk(error.to_string()),
            _ => StartFailure::Refused(error.to_string()),
        }
    }
}

impl From<OpenError> for StartFailure {
    fn from(error: OpenError) -> StartFailure {
        match error {
            OpenError::Io { .. } | OpenError::Full { .. } => StartFailure::Disk(error.to_string()),
            _ => StartFailure::Refused(error.to_string()),
        }
    }
}

impl From<WalError> for StartFailure {
    fn from(error: WalError) -> StartFailure {
        match error {
            WalError::Damaged { .. } => StartFailure::Refused(error.to_string()),
            _ => StartFailure::Disk(error.to_string()),
        }
    }
}
