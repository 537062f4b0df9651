//! A node's description of itself: the sections `server`, `raft` and `status` of INFO.
//!
//! `quorate status` reads INFO, and the status page reads the reports that nodes send to their peers.
//! Both have these records.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::roster::Intent;
use group::{Group, Member};
use kv::following::Link;
use raft::{NodeId, Role};

use super::activity::{AttachedReport, FeedReport, FlushReport, PauseReport, SourceReport};
use crate::accounts::MemoryReport;
use crate::commands::facts::{REDIS_VERSION, client_addr, is_plain, mode, uptime_seconds};
use crate::commands::reply::Fields;
use crate::commands::{RegionReport, StandbyReport};
use crate::node::{Gateway, Node};
use crate::record;
use crate::report::{numbered, written};

/// The most followed servers, and the most Redis replicas, that a report lists.
const SERVERS_MAX: usize = 32;

/// A report names the members that get entries at least this late.
const LATE_MS: u64 = 3_000;

record! {
    /// The section `server` of INFO. Its private fields exist only for Redis's tools.
    #[derive(Default)]
    pub struct ServerReport;
    fn of(node: &Node, info: &group::NodeInfo, is_direct: bool);
    "redis_version" redis_version: String = REDIS_VERSION.into();
    "server_name" server_name: String = "quorate".into();
    "quorate_version" pub version: String = info.version.clone();
    /// The commit that the program is built from; empty if it reports none.
    "quorate_commit" pub commit: String = info.commit.clone();
    "redis_git_sha1" git_sha1: String = "00000000".into();
    "redis_git_dirty" is_git_dirty: bool = false;
    "redis_build_id" build_id: u64 = 0;
    "redis_mode" mode: String = mode(node, is_direct).into();
    "os" pub os: String = info.os.clone();
    "arch_bits" arch_bits: u64 = usize::BITS.into();
    "process_id" pub process_id: u64 = info.process_id.into();
    "process_supervised" supervised: String = info.parameters.get("supervised").map_or("no", String::as_str).into();
    /// A random name of the process.
    "run_id" pub run_id: String = info.run_id.clone();
    "tcp_port" pub tcp_port: u64 = info.tcp_port.into();
    "server_time_usec" pub wall_us: u64 = node.gateway.now.wall_ms.saturating_mul(1_000);
    "uptime_in_seconds" pub uptime_seconds: u64 = uptime_seconds(node.gateway);
    "uptime_in_days" uptime_days: u64 = uptime_seconds(node.gateway) / 86_400;
    "hz" hz: u64 = 1_000 / node.gateway.config.tick_ms.max(1);
    "configured_hz" configured_hz: u64 = 1_000 / node.gateway.config.tick_ms.max(1);
    "executable" pub executable: String = info.executable.clone();
    "config_file" pub config_file: String = info.config_file.clone();
    /// The parameters that CONFIG SET has accepted, although they have no effect.
    "config_without_effect" pub hints: Vec<String> =
        node.gateway.settings.hints.keys().map(|name| name.to_string()).collect();
    "data_dir" pub data_dir: String = info.data_dir.clone();
    "io_threads_active" has_io_threads: bool =
        info.parameters.get("io-threads").is_some_and(|count| count != "1");
    /// The node's zone; empty if it has none.
    "availability_zone" pub zone: String = node.group.zone(node.gateway.config.node).into();
}

record! {
    /// The section `raft` of INFO.
    pub struct RaftReport;
    pub(crate) fn of(gateway: &Gateway, group: &Group);
    "raft_node_id" pub id: u64 = gateway.config.node.0;
    /// One of leader, follower, candidate and learner.
    "raft_role" pub role: String = role(group).into();
    /// The leader that the node knows, or 0.
    "raft_leader_id" pub leader: u64 = group.consensus().leader.map_or(0, |leader| leader.0);
    "raft_leader_addr" pub leader_addr: String = group.leader_addr().unwrap_or_default().into();
    "raft_term" pub term: u64 = group.consensus().term.0;
    "raft_commit_index" pub commit: u64 = group.consensus().commit.0;
    "raft_applied_index" pub applied: u64 = group.consensus().applied.0;
    "raft_first_index" pub first: u64 = group.consensus().first.0;
    "raft_last_index" pub last: u64 = group.consensus().last.0;
    "raft_voters" pub voters: BTreeSet<u64> = group.ids(true).map(|id| id.0).collect();
    "raft_learners" pub learners: BTreeSet<u64> = group.ids(false).map(|id| id.0).collect();
    /// Hexadecimal digits that tell clusters of one name apart; zeros if unknown.
    "cluster_history" pub history: String = format!("{:016x}", group.machine().history());
    /// The cluster's feature level; 0 if unknown.
    "feature_level" pub level: u64 = group.machine().feature_level().into();
    /// The highest feature level that the program knows.
    "feature_level_known" pub level_known: u64 = gateway.config.feature_levels.newest.into();
    /// The setting `feature-level-max`.
    "feature_level_max" pub level_max: u64 = gateway.settings.feature_level_max.into();
    /// The setting `feature-level-hold`.
    "feature_level_hold" pub holds_level: bool = gateway.settings.holds_feature_level;
    /// The time for which the node has known a higher level than the cluster has, or 0.
    "feature_level_held_seconds" pub held_seconds: u64 = gateway.duties.upgrade.held_seconds(group, gateway.now);
    /// The lead of the node's wall clock over the median of the voters.
    "clock_off_ms" pub clock_off_ms: Option<i64> =
        group.log_clock().off_ms(gateway.config.node, &group.ids(true).collect());
    /// The lead of the log's time over the clocks of a majority.
    "log_time_off_ms" pub log_time_off_ms: Option<i64> = group.log_time_off_ms();
    /// The time until they meet, while the log allows for their difference.
    "log_time_meets_ms" pub log_time_meets_ms: Option<u64> =
        group.store().state().skew().end_ms().checked_sub(group.due_ms());
    /// The newest entry after which a majority was found to have this node's data.
    "state_agreed_index" pub agreed: u64 = group.consistency().agreed().0;
    /// Nodes with different data, and the entry after which the difference was first seen.
    "state_differing_nodes" pub differing: Vec<(u64, u64)> =
        group.consistency().differing().iter().map(|(id, index)| (id.0, index.0)).collect();
}

record! {
    /// The gateway's part of the section `status` of INFO. The shell adds its own.
    #[derive(Default)]
    pub struct StatusReport;
    fn of(node: &Node, shows_keys: bool);
    "cluster_name" pub cluster_name: String = node.gateway.config.info.cluster_name.clone();
    /// The wall-clock time of the node's start.
    "started_ms" pub started_ms: u64 = node.gateway.started.wall_ms;
    /// True while a change of the members is under way.
    "members_changing" pub is_changing: bool = node.group.consensus().is_changing;
    "member_" pub members: BTreeMap<u64, MemberReport> =
        node.group.members().iter().map(|(id, it)| (id.0, MemberReport::of(node, *id, it))).collect();
    /// The time that a request would have waited lately, or by now.
    "request_delay_ms" pub request_delay_ms: u64 = node.group.request_delay_us() / 1_000;
    /// The time of a sync, while the node's disk is slow or hangs.
    "slow_sync_ms" pub slow_sync_ms: Option<u64> = node.group.slow_sync_us().map(|it| it / 1_000);
    /// The members that take no part in commits. A follower names only itself, if its disk hangs.
    "members_stalled" pub stalled: BTreeSet<u64> = stalled(node.group);
    /// On the leader, the members whose disks get entries late, with that delay in milliseconds.
    "members_late" pub late: Vec<(u64, u64)> = late(node.group);
    "running_script" pub script: Option<ScriptReport> = running_script(node);
    /// The server or servers that the cluster follows.
    "follows" pub follows: Option<String> = follows(node.group);
    /// The worst failed link to such a server, with the reason.
    "failed_source" pub failed_source: Option<String> = failed_source(node.group);
    "followed_" pub sources: BTreeMap<u64, SourceReport> =
        numbered(node.group.store().sources().iter().take(SERVERS_MAX).map(SourceReport::of));
    "attached_" pub attached: BTreeMap<u64, AttachedReport> = numbered(
        node.gateway.attached.reports(node.gateway.now).take(SERVERS_MAX).map(|it| AttachedReport::of(node.group, &it))
    );
    "client_pause" pub pause: Option<PauseReport> =
        node.gateway.pause_in_force().map(|it| PauseReport::of(it, node.gateway.now.mono_us));
    /// True while writes that add data get OOM, and no eviction can end that.
    "refuses_data" pub refuses_data: bool = node.group.store().stays_full() && !node.group.store().state().needs_eviction();
    "feed_" pub feeds: BTreeMap<u64, FeedReport> =
        numbered(node.group.store().feed_figures().iter().map(|it| FeedReport::of(node.group, it)));
    "search_indexes" pub indexes: Option<IndexesReport> =
        Some(node.group.store().index_totals()).filter(|it| it.count > 0).map(IndexesReport::of);
    /// `None` before release 0.5.0.
    "memory_accounts" pub memory: Option<MemoryReport> = Some(node.memory_report());
    /// A client library that needs `redis-mode plain`, if one has connected and the cluster lacks that mode.
    "needs_plain_mode" pub misled_library: Option<String> =
        node.gateway.stats.misled_library.filter(|_| !is_plain(node, false)).map(Into::into);
    /// True if the default user does not ask for this node's configured password.
    "requirepass_ignored" pub ignores_requirepass: Option<bool> = node.ignores_requirepass().then_some(true);
    /// The reason why a setting of the cluster in this node's configuration cannot take effect.
    "setting_refused" pub refused_setting: Option<String> = node.review().check_configured_settings().map(|it| it.of_configuration());
    /// Sentences about a `maxmemory` that is configured as a share.
    "share_note_" pub share_notes: BTreeMap<u64, String> = numbered(node.gateway.duties.configured.share_notes(node.group, node.gateway.now));
    /// On the leader, a sentence for each value that stays in force although its line is gone.
    "line_note_" pub line_notes: BTreeMap<u64, String> = numbered(node.review().line_notes());
    /// The part of the data that belongs to loans, and so does not count towards `maxmemory`.
    "exempt_bytes" pub exempt_bytes: Option<u64> = Some(node.group.store().exempt_bytes()).filter(|it| *it > 0);
    /// A sentence for each setting of this node that waits for a feature level.
    "setting_waits_" pub waiting_settings: BTreeMap<u64, String> = numbered(node.gateway.duties.configured.waiting(node.group));
    /// True if a certificate without a user gets all rights.
    "certificate_fallback_open" pub has_open_fallback: Option<bool> = node.has_open_fallback().then_some(true);
    /// `None` without regions.
    "region" pub region: Option<RegionReport> =
        node.group.has_regions().then(|| RegionReport::of(node.group, node.gateway.config.node));
    /// Only a leader with standbys has it.
    "standby" pub standby: Option<StandbyReport> = node.group.standby_lag().map(StandbyReport::of);
    /// The latest flushes, oldest first.
    "flush_" pub flushes: BTreeMap<u64, FlushReport> = numbered(node.group.store().flushes().map(FlushReport::of));
    /// The busiest prefixes of borrowed keys. Only a client that may list all keys gets them.
    "loan_prefix_" pub loan_prefixes: BTreeMap<u64, PrefixReport> =
        if shows_keys { busiest_prefixes(node) } else { BTreeMap::new() };
}

record! {
    /// A node's search indexes: see [`kv::IndexTotals`].
    #[derive(Copy, Default)]
    pub struct IndexesReport;
    fn of(totals: kv::IndexTotals);
    "count" pub count: u64 = totals.count;
    "bytes" pub bytes: u64 = totals.bytes;
    "building" pub building_count: u64 = totals.building_count;
    "built_percent" pub built_percent: u64 = totals.built_percent;
    "unloaded" pub unloaded_count: u64 = totals.unloaded_count;
}

record! {
    /// The borrowed keys with one prefix.
    pub struct PrefixReport;
    fn of(prefix: &[u8], share: u64);
    /// The prefix and a `*`, in printable ASCII.
    "keys" pub pattern: String = escaped(prefix) + "*";
    /// Their share of the recent uses.
    "percent" pub percent: u64 = share;
}

record! {
    /// A member as one node sees it.
    pub struct MemberReport;
    pub(crate) fn of(node: &Node, id: NodeId, member: &Member);
    "peer" pub peer_addr: String = member.peer_addr.clone();
    /// Empty until the member has been heard.
    "client" pub client_addr: String = client_addr(node, id).into();
    /// The last index in the member's log. Only the leader knows that of the others.
    "matched" pub matched: u64 = match id == node.gateway.config.node {
        true => node.group.consensus().last.0,
        false => member.matched,
    };
    /// The pending change of its role in words; empty if there is none.
    "intent" pub intent: String = describe_intent(member.intent);
    /// `None` if it has no zone, and until it has been heard.
    "zone" pub zone: Option<String> = Some(node.group.zone(id)).filter(|it| !it.is_empty()).map(Into::into);
    "region" pub region: Option<String> = Some(node.group.region(id)).filter(|it| !it.is_empty()).map(Into::into);
    /// `None` if it is 0, and until the member has been heard.
    "priority" pub leader_priority: Option<u64> = Some(node.group.leader_priority(id).into()).filter(|it| *it > 0);
}

record! {
    /// A script or function that holds up the node's clients.
    pub struct ScriptReport;
    fn of(is_function: bool, script: &(Vec<u8>, bool), busy_ms: u64);
    "kind" pub kind: String = if is_function { "function" } else { "script" }.into();
    /// The script's digest, or the function's name.
    "name" pub name: String = script.0.escape_ascii().to_string();
    "ms" pub duration_ms: u64 = busy_ms;
    /// False once it has written.
    "killable" pub is_killable: bool = script.1;
}

impl Node<'_> {
    /// Returns the fields of `INFO server raft status`.
    pub fn status_report(&self) -> String {
        let (server, raft, status) = self.status_records();
        let mut fields = Fields::default();
        fields.extend(&[written(&server), written(&raft), written(&status)].concat());
        add_shell_fields(self, &mut fields);
        fields.lines
    }

    /// Returns the records of [`Node::status_report`], without the shell's fields.
    pub fn status_records(&self) -> (ServerReport, RaftReport, StatusReport) {
        (
            ServerReport::of(self, &self.gateway.config.info, false),
            RaftReport::of(self.gateway, self.group),
            StatusReport::of(self, false),
        )
    }
}

pub(super) fn server(node: &Node, fields: &mut Fields) {
    let report = ServerReport::of(node, &node.gateway.config.info, fields.is_direct);
    fields.extend(&written(&report));
}

pub(super) fn raft(node: &Node, fields: &mut Fields) {
    fields.extend(&written(&RaftReport::of(node.gateway, node.group)));
}

pub(super) fn section(node: &Node, fields: &mut Fields) {
    fields.extend(&written(&StatusReport::of(node, fields.shows_keys)));
    add_shell_fields(node, fields);
}

fn add_shell_fields(node: &Node, fields: &mut Fields) {
    if let Some(pairs) = &node.gateway.stats.status_fields {
        for (name, value) in pairs.iter() {
            // The last part of a stopped script's record is the name of a key.
            let hides_key = !fields.shows_keys && name.contains("stopped_script_");
            let parts = value.split_once(",first_key=").filter(|_| hides_key);
            fields.add(name, parts.map_or(value.as_str(), |(rest, _)| rest));
        }
    }
}

fn role(group: &Group) -> &'static str {
    match group.consensus().role {
        Role::Leader => "leader",
        Role::Follower if !group.is_voter() => "learner",
        Role::Follower => "follower",
        Role::PreCandidate | Role::Candidate => "candidate",
    }
}

fn stalled(group: &Group) -> BTreeSet<u64> {
    let is_known = |id: &&NodeId| group.raft().is_leader() || **id == group.config().node;
    let known = group.members().keys().filter(is_known);
    known
        .filter(|id| !group.takes_part(**id))
        .map(|id| id.0)
        .collect()
}

fn late(group: &Group) -> Vec<(u64, u64)> {
    let connected = group
        .members()
        .iter()
        .filter(|(id, it)| it.connected && !group.is_left_behind(**id));
    let delays = connected.map(|(id, _)| (id.0, group.copy_delay_us(*id) / 1_000));
    delays.filter(|(_, ms)| *ms >= LATE_MS).collect()
}

fn running_script(node: &Node) -> Option<ScriptReport> {
    let (command, busy_ms) = node.gateway.busy_script()?;
    let script = node.group.store().state().paused_script.describe()?;
    Some(ScriptReport::of(command.is_function, &script, busy_ms))
}

fn busiest_prefixes(node: &Node) -> BTreeMap<u64, PrefixReport> {
    let loans = &node.group.store().state().loans;
    let prefixes = loans.busiest_prefixes(node.gateway.now.wall_ms);
    numbered(
        prefixes
            .iter()
            .map(|(it, share)| PrefixReport::of(it, *share)),
    )
}

/// Escapes the bytes that mean something to a terminal or to a reader of INFO.
fn escaped(name: &[u8]) -> String {
    let escape = |byte: &u8| match byte.is_ascii_graphic() && !br"\,=".contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("\\x{byte:02x}"),
    };
    name.iter().map(escape).collect()
}

fn follows(group: &Group) -> Option<String> {
    match group.store().sources() {
        [] => None,
        [only] => Some(only.address()),
        masters => Some(format!("{} masters", masters.len())),
    }
}

fn failed_source(group: &Group) -> Option<String> {
    let sources = group.store().sources().iter();
    let failed = sources.filter(|it| !it.progress.link.reason().is_empty());
    let source = failed.max_by_key(|it| matches!(it.progress.link, Link::Stopped(_)))?;
    let (address, link) = (source.address(), &source.progress.link);
    Some(format!("{address} is {}: {}", link.name(), link.reason()))
}

/// Describes the pending change of a member.
fn describe_intent(intent: Intent) -> String {
    match intent {
        Intent::Stay => String::new(),
        Intent::Vote => "votes when it has caught up".to_owned(),
        Intent::Replace(old) => format!("replaces node {} when it has caught up", old.0),
        Intent::Leave => "is being removed".to_owned(),
    }
}
