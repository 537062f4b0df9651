//! A node's description of itself, parsed from fields of INFO.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::archive_info::ArchiveInfo;
use super::events::Event;
use super::load::Load;
use super::shards::{Membership, ShardTable};
use super::text::duration_text;
use crate::config::Address;

/// A node's description of itself. Fields that an older release lacks are `None` or empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node's id.
    pub id: u64,
    /// One of leader, follower, candidate and learner.
    pub role: String,
    /// The leader that it knows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: u64,
    /// A random name of its process.
    pub run_id: String,
    /// The voters that it knows.
    pub voters: BTreeSet<u64>,
    /// All members that it knows, by id.
    pub members: BTreeMap<u64, MemberInfo>,
    /// True while a change of the members is under way.
    pub is_changing: bool,
    /// The script that holds up its clients.
    pub script: Option<LongScript>,
    /// True if it speaks TLS to other nodes.
    pub has_peer_tls: Option<bool>,
    pub(crate) cluster_name: String,
    /// Wall-clock time of its start.
    pub(crate) started_ms: u64,
    pub(crate) disk_free_bytes: Option<u64>,
    /// The time when a client last fetched a whole backup from this process.
    pub(crate) last_backup_seconds: Option<u64>,
    /// Each kind of file that it reloads, with true while the new files cannot be used.
    pub(crate) failed_reloads: [(&'static str, bool); 3],
    /// `None` if it lacks the setting `archive`.
    pub(crate) archive: Option<ArchiveInfo>,
    /// `None` in an unsharded cluster.
    pub(crate) membership: Option<Membership>,
    /// The node's view of all shards. Reports in pings lack it.
    pub(crate) shard_table: Option<ShardTable>,
    /// The peer addresses of the new shards that wait to be added.
    pub(super) waiting_shards: Vec<String>,
    pub(super) commit: u64,
    pub(super) applied: u64,
    pub(super) uptime_seconds: u64,
    pub(super) version: String,
    /// The commit that its program is built from; empty if it reports none.
    pub(super) build_commit: String,
    /// Tells clusters of one name apart; empty if unknown.
    pub(super) history: String,
    /// The cluster's feature level; 0 if unknown.
    pub(super) level: u64,
    /// The highest feature level that its program knows.
    pub(super) level_known: u64,
    /// Its `feature-level-max`.
    pub(super) level_max: u64,
    /// The lead of its wall clock over the median of all members.
    pub(super) clock_off_ms: Option<i64>,
    /// Nodes with different data, and the entry after which the difference was first seen.
    pub(super) differing: BTreeMap<u64, u64>,
    /// "ready", or the reason why not.
    pub(super) state: Option<String>,
    pub(super) admin_address: Option<Address>,
    pub(super) is_disk_full: bool,
    pub(super) has_snapshot_failed: bool,
    pub(super) damage_count: u64,
    pub(super) memory_bytes: Option<u64>,
    pub(super) is_memory_full: bool,
    pub(super) key_count: Option<u64>,
    pub(super) client_count: Option<u64>,
    pub(super) data_bytes: Option<u64>,
    pub(super) max_memory_bytes: Option<u64>,
    /// True if it has evicted keys and can evict more. Older releases report only the first.
    pub(super) is_evicting: bool,
    /// The earliest expiry of its certificates, in seconds since 1970.
    pub(super) certificate_expiry_seconds: Option<u64>,
    /// True if its executable was replaced after its start, as by a package upgrade.
    pub(super) is_program_replaced: bool,
    /// The server or servers that the cluster follows.
    pub(super) follows: Option<String>,
    /// The failed link to a server that the cluster follows, with the reason.
    pub(super) failed_source: Option<String>,
    /// Newest first.
    pub(super) events: Vec<Event>,
    pub(super) load: Load,
}

/// A script or function that is running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LongScript {
    pub is_function: bool,
    /// The script's digest, or the function's name.
    pub name: String,
    pub seconds: u64,
    /// False once it has written.
    pub is_killable: bool,
}

/// A member as another node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its peer address.
    pub peer_addr: String,
    /// Its client address, once it has been heard from.
    pub address: Option<Address>,
    /// The last index in its log. Only the leader knows it.
    pub matched: u64,
    /// The pending change of its role in words; empty if there is none.
    pub intent: String,
}

impl NodeInfo {
    /// Parses the text of INFO. Returns `None` if it is not that of a Quorate node.
    pub fn parse(info: &str) -> Option<NodeInfo> {
        let lines = || {
            info.lines()
                .filter_map(|line| line.trim_end().split_once(':'))
        };
        let fields: BTreeMap<&str, &str> = lines().collect();
        let text = |key: &str| fields.get(key).copied().unwrap_or_default();
        let number = |key: &str| text(key).parse::<u64>().ok();
        let numbers = |key: &str| text(key).split(',').filter_map(|it| it.parse::<u64>().ok());
        let numbered = |prefix: &'static str| {
            lines().filter_map(move |(key, value)| {
                Some((key.strip_prefix(prefix)?.parse::<u64>().ok()?, value))
            })
        };
        let script = script(text("running_script"));
        let state = match fields.get("node_state").copied() {
            Some("ready" | "catching up") if script.is_some() => Some("running a script"),
            state => state,
        };
        Some(NodeInfo {
            id: number("raft_node_id")?,
            role: (*fields.get("raft_role")?).to_owned(),
            leader: number("raft_leader_id").filter(|id| *id != 0),
            term: number("raft_term")?,
            run_id: text("run_id").to_owned(),
            voters: numbers("raft_voters").collect(),
            members: numbered("member_")
                .map(|(id, value)| (id, member(value)))
                .collect(),
            is_changing: text("members_changing") == "1",
            script,
            has_peer_tls: number("node_peer_tls").map(|flag| flag == 1),
            cluster_name: text("cluster_name").to_owned(),
            started_ms: number("started_ms").unwrap_or(0),
            disk_free_bytes: number("node_disk_free_bytes"),
            last_backup_seconds: number("node_last_backup"),
            failed_reloads: ["certificates", "users", "settings"]
                .map(|kind| (kind, text(&format!("node_reload_failed_{kind}")) == "1")),
            archive: ArchiveInfo::parse(&fields),
            membership: Membership::parse(&fields),
            shard_table: ShardTable::parse(&fields),
            waiting_shards: Vec::from_iter(
                text("shards_waiting").split_whitespace().map(Into::into),
            ),
            commit: number("raft_commit_index")?,
            applied: number("raft_applied_index")?,
            uptime_seconds: number("uptime_in_seconds").unwrap_or(0),
            version: text("quorate_version").to_owned(),
            build_commit: text("quorate_commit").to_owned(),
            history: text("cluster_history").trim_start_matches('0').to_owned(),
            level: number("feature_level").unwrap_or(0),
            level_known: number("feature_level_known").unwrap_or(0),
            level_max: number("feature_level_max").unwrap_or(0),
            clock_off_ms: text("clock_off_ms").parse().ok(),
            differing: text("state_differing_nodes")
                .split(',')
                .filter_map(pair)
                .collect(),
            state: state.map(str::to_owned),
            admin_address: text("node_admin_address").parse().ok(),
            is_disk_full: text("node_disk_full") == "1",
            has_snapshot_failed: text("node_snapshot_failed") == "1",
            damage_count: number("node_damage_found").unwrap_or(0),
            memory_bytes: number("node_memory_bytes"),
            is_memory_full: text("node_memory_full") == "1",
            key_count: number("node_keys"),
            client_count: number("node_clients"),
            data_bytes: number("node_data_bytes"),
            max_memory_bytes: number("node_max_memory_bytes").filter(|bytes| *bytes != 0),
            is_evicting: number("node_keys_evicted").unwrap_or(0) > 0
                && text("node_can_evict") != "0",
            certificate_expiry_seconds: number("node_certificate_expiry"),
            follows: fields.get("follows").map(|it| (*it).to_owned()),
            failed_source: fields.get("failed_source").map(|it| (*it).to_owned()),
            is_program_replaced: text("node_program_replaced") == "1",
            events: numbered("event_")
                .filter_map(|(_, value)| Event::parse(value))
                .collect(),
            load: Load {
                commands: numbers("load_commands").collect(),
                errors: numbers("load_errors").collect(),
                p99_us: numbers("load_p99_us").collect(),
            },
        })
    }

    /// Returns true if the node claims to lead.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }
}

impl fmt::Display for LongScript {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_function {
            "function"
        } else {
            "script"
        };
        let (name, time) = (&self.name, duration_text(self.seconds));
        write!(formatter, "{kind} {name} has run for {time}")
    }
}

/// Parses `peer=HOST:PORT,client=HOST:PORT,matched=7,intent=`.
fn member(value: &str) -> MemberInfo {
    let part = |prefix| part(value, prefix);
    MemberInfo {
        peer_addr: part("peer=").to_owned(),
        address: part("client=").parse().ok(),
        matched: part("matched=").parse().unwrap_or(0),
        intent: part("intent=").to_owned(),
    }
}

/// Parses `kind=script,name=DIGEST,ms=7000,killable=1`. A script of less than a second is ordinary.
fn script(value: &str) -> Option<LongScript> {
    let seconds = part(value, "ms=").parse::<u64>().ok()? / 1_000;
    (seconds > 0).then(|| LongScript {
        is_function: part(value, "kind=") == "function",
        name: part(value, "name=").to_owned(),
        seconds,
        is_killable: part(value, "killable=") == "1",
    })
}

pub(super) fn part<'a>(value: &'a str, prefix: &str) -> &'a str {
    let mut parts = value.split(',');
    parts
        .find_map(|it| it.strip_prefix(prefix))
        .unwrap_or_default()
}

/// Parses `2@4096`.
fn pair(text: &str) -> Option<(u64, u64)> {
    let (id, index) = text.split_once('@')?;
    Some((id.parse().ok()?, index.parse().ok()?))
}
