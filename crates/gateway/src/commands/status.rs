//! The `status` section of INFO, and the report that a node sends to its peers.
//!
//! `quorate status` reads INFO, and the status page reads reports. Both have the same fields, so
//! one parser serves both.

use crate::node::Node;

use super::info::{self, Fields};
use super::quorate::describe_intent;

impl Node<'_> {
    /// Returns the fields of `INFO server raft status`.
    pub fn status_report(&self) -> String {
        let mut fields = Fields::default();
        for write in [info::server, info::raft, section] {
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
