//! A replica's configuration, and the facts that come with each input.

use std::collections::BTreeMap;

use raft::{ClusterId, GroupId, NodeId};

use crate::ClusterSetting;
use crate::entry::features::FeatureLevels;

/// The time of an input, read by the shell and passed in: this crate sees no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Unix time in milliseconds. It may jump either way, and only steers the log's time slowly.
    pub wall_ms: u64,
    /// Microseconds since an arbitrary start. Never goes back; deadlines are kept in it.
    pub mono_us: u64,
}

impl Now {
    /// Returns the microseconds since an earlier value of [`Now::mono_us`].
    #[inline]
    pub fn since_us(self, earlier_us: u64) -> u64 {
        self.mono_us.saturating_sub(earlier_us)
    }
}

/// The identity and the settings of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster this node belongs to; every message and record names it.
    pub cluster: ClusterId,
    /// This replica's Raft group.
    pub group: GroupId,
    /// This node. Its id is never reused after removal.
    pub node: NodeId,
    /// The node's start count, which identifies its gateway's session.
    pub incarnation: u64,
    /// Initial peer addresses, including this node's: the founders, or the members at the time of
    /// joining. The log overrides them; they fill in addresses that it does not have yet.
    pub members: BTreeMap<NodeId, String>,
    /// The feature levels that this program knows: [`FeatureLevels::OF_THIS_RELEASE`], except in tests.
    pub feature_levels: FeatureLevels,
    /// The highest feature level to which this node raises the cluster while it leads. 0 means no
    /// limit.
    pub feature_level_max: u32,
    /// The value of `feature-level-hold`.
    pub holds_feature_level: bool,
    /// True if this node joined an existing cluster. It has no configuration until its log provides
    /// one.
    pub is_joined: bool,
    /// True if other nodes can reach this one at its address in [`members`](Self::members).
    pub serves_peers: bool,
    pub placement: Placement,
    /// Empty if the node has no region.
    pub region: String,
    /// The period at which the shell calls `Replica::tick`, in milliseconds.
    pub tick_ms: u64,
    /// The least time without a leader before an election, in milliseconds; the most is twice that.
    pub election_timeout_ms: u64,
    /// The period of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// The longest time for which the leader's notice of a commit waits for the next append. The shell
    /// must heed [`Group::next_message_us`](crate::Group::next_message_us).
    pub notice_delay_us: u64,
    /// Seeds every random choice of this replica that need not agree with the other replicas'.
    pub seed: u64,
    /// The cluster secret this node offers if it becomes the first leader of a new cluster.
    pub cluster_secret: [u8; 16],
    /// The longest wait of a command for a quorum, in milliseconds.
    pub request_timeout_ms: u64,
    /// The largest entry, hence the largest command, in bytes (`max-entry-size`).
    pub entry_bytes_max: usize,
    /// The limit on a write, if it exceeds `entry_bytes_max`.
    pub large_write_bytes_max: usize,
    /// A batch is closed when it reaches this many bytes.
    pub batch_bytes_max: usize,
    /// Batches not yet applied may hold this many bytes; beyond it client sockets are not read.
    pub unapplied_bytes_max: usize,
    /// No snapshot is taken while the log since the last one holds fewer bytes.
    pub snapshot_log_bytes_min: u64,
    /// A snapshot is due when the log since the last one exceeds this size, however large the state
    /// is.
    pub snapshot_log_bytes_max: u64,
    /// A snapshot is also due when the writes since the last one have taken this many steps, unless
    /// loading it would take longer.
    pub snapshot_steps_min: u64,
    /// Between those limits, a snapshot is due when the log exceeds this percentage of the last
    /// snapshot's size.
    pub snapshot_state_percent: u64,
    /// Bytes of log kept after a compaction, so that a slightly lagging follower needs no snapshot.
    pub log_tail_bytes: u64,
    /// The number of entries between comparisons of the members' states. 0 disables them.
    pub state_check_entries: u64,
    /// The settings of the continuous archive, if this node has one.
    pub archive: Option<archive::Config>,
    /// The most client connections at once.
    pub clients_max: usize,
    /// The limit on a subscriber's unread messages, above which it is disconnected. Any client may
    /// have eight times as much in replies before its requests are paused, because clients often
    /// send a whole pipeline before reading.
    pub output_bytes_max: usize,
    /// The unread output that a client may exceed only for `output_soft_us`.
    pub output_soft_bytes_max: usize,
    pub output_soft_us: u64,
    pub drain_times: DrainTimes,
    /// The value of `unready-client-timeout`, or 0.
    pub unready_client_timeout_us: u64,
    /// Valid names and values of the parameters that CONFIG SET changes on one node. They override the fields above.
    pub parameters: Vec<(String, String)>,
    /// The values that this node's configuration gives for settings of the cluster.
    pub cluster_settings: Vec<ClusterSetting>,
    /// The shell's protection of the client ports.
    pub protection: shards::Protection,
    /// The password of the default user, if one is required.
    pub requirepass: Option<String>,
    /// The address at which clients reach this node, told to clients and peers.
    pub client_addr: String,
    /// The address of this node's direct port, or empty if it has none.
    pub direct_addr: String,
    /// A peer address of the cluster that this group is a shard of. An empty group with it serves nothing
    /// until it is enrolled.
    pub shard_of: Option<String>,
    pub shard_limits: shards::Limits,
    pub sentinel: SentinelConfig,
    /// Facts about the process, for INFO and similar commands.
    pub info: NodeInfo,
}

impl Config {
    /// The default [`snapshot_log_bytes_min`](Self::snapshot_log_bytes_min).
    pub const SNAPSHOT_LOG_BYTES_MIN: u64 = 64 << 20;
    /// The default [`snapshot_log_bytes_max`](Self::snapshot_log_bytes_max).
    pub const SNAPSHOT_LOG_BYTES_MAX: u64 = 16 << 30;
    /// The default [`snapshot_state_percent`](Self::snapshot_state_percent).
    pub const SNAPSHOT_STATE_PERCENT: u64 = 100;
    /// The default [`log_tail_bytes`](Self::log_tail_bytes).
    pub const LOG_TAIL_BYTES: u64 = 32 << 20;

    /// The default [`state_check_entries`](Self::state_check_entries).
    pub const STATE_CHECK_ENTRIES: u64 = 1024;

    /// Returns the configuration of a founder at its first start, with the usual limits and no password.
    pub fn new(
        cluster: ClusterId,
        node: NodeId,
        members: BTreeMap<NodeId, String>,
        cluster_secret: [u8; 16],
    ) -> Config {
        Config {
            cluster,
            node,
            members,
            cluster_secret,
            group: GroupId(1),
            incarnation: 1,
            feature_levels: FeatureLevels::OF_THIS_RELEASE,
            feature_level_max: 0,
            holds_feature_level: false,
            is_joined: false,
            serves_peers: true,
            placement: Placement::default(),
            region: String::new(),
            tick_ms: 10,
            election_timeout_ms: 150,
            heartbeat_ms: 30,
            notice_delay_us: 0,
            seed: node.0,
            request_timeout_ms: 5_000,
            entry_bytes_max: 16 << 20,
            large_write_bytes_max: 0,
            batch_bytes_max: 1 << 20,
            unapplied_bytes_max: 64 << 20,
            snapshot_log_bytes_min: Config::SNAPSHOT_LOG_BYTES_MIN,
            snapshot_log_bytes_max: Config::SNAPSHOT_LOG_BYTES_MAX,
            // About three seconds. That leaves time for the writes during the next snapshot.
            snapshot_steps_min: 100_000_000,
            snapshot_state_percent: Config::SNAPSHOT_STATE_PERCENT,
            log_tail_bytes: Config::LOG_TAIL_BYTES,
            state_check_entries: Config::STATE_CHECK_ENTRIES,
            archive: None,
            clients_max: 10_000,
            output_bytes_max: 64 << 20,
            output_soft_bytes_max: usize::MAX,
            output_soft_us: u64::MAX,
            drain_times: DrainTimes::default(),
            unready_client_timeout_us: 0,
            parameters: Vec::new(),
            cluster_settings: Vec::new(),
            protection: shards::Protection::None,
            requirepass: None,
            client_addr: String::new(),
            direct_addr: String::new(),
            shard_of: None,
            shard_limits: shards::Limits::default(),
            sentinel: SentinelConfig::default(),
            info: NodeInfo::default(),
        }
    }
}

/// The requests that a draining node holds back until their client is quiet, because more of their pipeline may follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Held {
    Nothing,
    /// The requests of a client that has just sent one before it had the reply to another.
    Pipelines,
    #[default]
    All,
}

/// The lengths of the phases of a drain. Without a notice, a node does not drain.
#[derive(Clone, Copy, Debug, Default)]
pub struct DrainTimes {
    pub notice_us: u64,
    pub closing_us: u64,
    /// The requests that wait during the first half of the closing time.
    pub held: Held,
}

/// The settings of a node as a Sentinel.
#[derive(Clone, Debug)]
pub struct SentinelConfig {
    /// The name by which clients ask for the cluster.
    pub master_name: String,
    /// The password of Sentinel clients, if they need one.
    pub password: Option<String>,
    /// The Sentinel port, or 0 if the node has none.
    pub port: u16,
}

impl Default for SentinelConfig {
    fn default() -> Self {
        SentinelConfig {
            master_name: "mymaster".to_owned(),
            password: None,
            port: 0,
        }
    }
}

/// Facts about this process that INFO, CONFIG GET and HELLO report.
#[derive(Clone, Debug, Default)]
pub struct NodeInfo {
    /// The operating system's process id.
    pub process_id: u32,
    /// The port clients connect to.
    pub tcp_port: u16,
    /// 40 hexadecimal digits, new at each start, as Redis's `run_id`.
    pub run_id: String,
    /// Quorate's own version.
    pub version: String,
    /// The commit that the program is built from.
    pub commit: String,
    /// Operating system, release and machine.
    pub os: String,
    /// Path of the running program.
    pub executable: String,
    /// Path of the configuration file, empty if none.
    pub config_file: String,
    /// The data directory.
    pub data_dir: String,
    /// When the process started, in milliseconds since the Unix epoch.
    pub started_wall_ms: u64,
    /// The addresses clients may connect to.
    pub bind: String,
    /// True if the node listens on all addresses and no setting names its host.
    pub lacks_client_host: bool,
    pub cluster_name: String,
    /// Values for CONFIG GET that only the shell knows, by Redis's names.
    pub parameters: BTreeMap<&'static str, String>,
}

/// A peer's description of itself, from the handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerInfo {
    /// The peer's client address.
    pub client_addr: String,
    /// The address of its direct port, or empty if it has none.
    pub direct_addr: String,
    /// Its Sentinel port, or 0 if it has none.
    pub sentinel_port: u16,
    /// Its software version.
    pub version: String,
    /// The peer's start count.
    pub incarnation: u64,
    /// The highest feature level that the peer supports, or 0 if it reports none.
    pub feature_level: u32,
    /// The peer address that it reports, or empty.
    pub peer_addr: String,
}

/// The members of the cluster, for the shell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The peer addresses of the members of the latest and the committed configuration, including
    /// this node.
    pub members: BTreeMap<NodeId, String>,
    /// All lower ids were assigned by committed entries. A lower id that is not in `members` was
    /// removed for good. A higher one may be a new member.
    pub ids_used_below: u64,
    /// True if this node was removed, by a committed entry: it has to stop, for good.
    pub is_removed: bool,
    /// True if this node leads and has applied all earlier commits, so it knows every assigned id.
    pub is_leader: bool,
    /// The committed feature level, or 0 if it is not known yet. Peers that do not support it must
    /// be refused.
    pub feature_level: u32,
    /// A random number from the founding, which distinguishes clusters with the same name. 0 if it
    /// is not known yet.
    pub history: u64,
}

/// The reason why a peer's connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disconnect {
    /// Reset, end of stream, or connection refused: its process is gone.
    Reset,
    /// The peer was silent for too long. It may be alive but partitioned.
    Lost,
}

/// The settings that say where a node runs, and whether it should lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// The node's availability zone, or empty.
    pub zone: String,
    /// A leader hands over to a voter with a higher number.
    pub leader_priority: u32,
}

impl Placement {
    /// Returns `None` if the zone is not valid: see [`Placement::ZONE_RULE`].
    pub fn new(zone: &str, leader_priority: u32) -> Option<Placement> {
        let is_allowed = |it: char| it.is_alphanumeric() || "-_./".contains(it);
        (zone.len() <= 128 && zone.chars().all(is_allowed)).then(|| Placement {
            zone: zone.to_owned(),
            leader_priority,
        })
    }

    /// Describes the valid zones. They are safe in INFO, the log and the status.
    pub const ZONE_RULE: &str = "at most 128 letters, digits and the signs - _ . /";
}
