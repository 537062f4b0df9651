//! The `status` section of INFO, and the report that a node sends to its peers.
//!
//! `quorate status` reads INFO, and the status page reads reports. Both have the same fields, so
//! one parser serves both.

use raft::Role;

use crate::node::Node;

use super::facts::{mode, redis_version};
use super::quorate::describe_intent;
use super::reply::Fields;

impl Node<'_> {
    /// Returns the fields of `INFO server raft status`.
    pub fn status_report(&self) -> String {
        let mut fields = Fields::default();
        for write in [server, raft, section] {
            write(self, &mut fields);
        }
        fields.lines
    }
}

pub(super) fn section(node: &Node, fields: &mut Fields) {
    fields.add("cluster_name", &node.gateway.config.info.cluster_name);
    fields.add("started_ms", node.gateway.started.wall_ms);
    fields.add(
        "members_changing",
        u8::from(node.group.consensus().is_changing),
    );
    for (id, member) in node.group.members() {
        let (client, matched) = match *id == node.gateway.config.node {
            true => (
                &node.gateway.config.client_addr,
                node.group.consensus().last.0,
            ),
            false => (&member.client_addr, member.matched),
        };
        fields.add(
            format_args!("member_{}", id.0),
            format_args!(
                "peer={},client={client},matched={matched},intent={}",
                member.peer_addr,
                describe_intent(member.intent)
            ),
        );
    }
    if let Some((command, duration_ms)) = node.gateway.busy_script()
        && let Some((name, is_killable)) = node.group.store().paused_script()
    {
        fields.add(
            "running_script",
            format_args!(
                "kind={},name={},ms={},killable={}",
                if command.is_function {
                    "function"
                } else {
                    "script"
                },
                name.escape_ascii(),
                duration_ms,
                u8::from(is_killable)
            ),
        );
    }
    super::following::status(node, fields);
    for (name, value) in &node.gateway.stats.status_fields {
        fields.add(name, value);
    }
}

pub(super) fn server(node: &Node, fields: &mut Fields) {
    let gateway = &node.gateway;
    let info = &gateway.config.info;
    let uptime_seconds = gateway.now.since_us(gateway.started.mono_us) / 1_000_000;
    let hz = 1_000 / gateway.config.tick_ms.max(1);
    fields.add("redis_version", redis_version(node));
    fields.add("server_name", "quorate");
    fields.add("quorate_version", &info.version);
    fields.add("quorate_commit", &info.commit);
    fields.add("redis_git_sha1", "00000000");
    fields.add("redis_git_dirty", 0);
    fields.add("redis_build_id", 0);
    fields.add("redis_mode", mode(node, fields.is_direct));
    fields.add("os", &info.os);
    fields.add("arch_bits", usize::BITS);
    fields.add("process_id", info.process_id);
    fields.add("process_supervised", "no");
    fields.add("run_id", &info.run_id);
    fields.add("tcp_port", info.tcp_port);
    fields.add(
        "server_time_usec",
        gateway.now.wall_ms.saturating_mul(1_000),
    );
    fields.add("uptime_in_seconds", uptime_seconds);
    fields.add("uptime_in_days", uptime_seconds / 86_400);
    fields.add("hz", hz);
    fields.add("configured_hz", hz);
    fields.add("executable", &info.executable);
    fields.add("config_file", &info.config_file);
    let hints: Vec<&str> = gateway.settings.hints.keys().copied().collect();
    fields.add("config_without_effect", hints.join(","));
    fields.add("data_dir", &info.data_dir);
    fields.add("io_threads_active", 0);
}

pub(super) fn raft(node: &Node, fields: &mut Fields) {
    let group = node.group;
    let config = &node.gateway.config;
    let consensus = group.consensus();
    let list = |votes| {
        let ids: Vec<String> = group.ids(votes).map(|id| id.0.to_string()).collect();
        ids.join(",")
    };
    fields.add("raft_node_id", config.node.0);
    fields.add(
        "raft_role",
        match consensus.role {
            Role::Leader => "leader",
            Role::Follower if !group.is_voter() => "learner",
            Role::Follower => "follower",
            Role::PreCandidate | Role::Candidate => "candidate",
        },
    );
    fields.add(
        "raft_leader_id",
        consensus.leader.map_or(0, |leader| leader.0),
    );
    fields.add("raft_leader_addr", group.leader_addr().unwrap_or_default());
    fields.add("raft_term", consensus.term.0);
    fields.add("raft_commit_index", consensus.commit.0);
    fields.add("raft_applied_index", consensus.applied.0);
    fields.add("raft_first_index", consensus.first.0);
    fields.add("raft_last_index", consensus.last.0);
    fields.add("raft_voters", list(true));
    fields.add("raft_learners", list(false));
    let history = group.machine().history();
    fields.add("cluster_history", format!("{history:016x}"));
    fields.add("feature_level", group.machine().feature_level());
    fields.add("feature_level_known", config.feature_levels.newest);
    fields.add("feature_level_max", node.gateway.settings.feature_level_max);
    let voters = group.ids(true).collect();
    if let Some(off_ms) = group.log_clock().off_ms(config.node, &voters) {
        fields.add("clock_off_ms", off_ms);
    }
    let differing = group.consistency().differing();
    let differing = differing
        .iter()
        .map(|(id, index)| format!("{}@{index}", id.0));
    fields.add("state_agreed_index", group.consistency().agreed().0);
    fields.add(
        "state_differing_nodes",
        differing.collect::<Vec<_>>().join(","),
    );
}
