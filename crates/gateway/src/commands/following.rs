//! INFO, ROLE and CONFIG GET of a cluster that follows other servers.
//!
//! Every node then describes itself as a replica of the first source, in Redis's words.

use kv::following::{Link, Phase, Source};

use super::info::Fields;
use super::prelude::*;

/// Adds the role and the links to INFO replication. Returns false if the cluster follows nothing.
pub(super) fn replication(node: &Node, fields: &mut Fields) -> bool {
    let store = node.group.store();
    let sources = store.sources();
    let Some(first) = sources.first() else {
        return false;
    };
    let seconds_since = |source: &Source| {
        let now_ms = node.gateway.now.wall_ms;
        (now_ms.saturating_sub(source.changed_ms) / 1_000).cast_signed()
    };
    let down = sources.iter().find(|source| !source.progress.is_up());
    fields.add("role", "slave");
    fields.add("master_host", &first.host);
    fields.add("master_port", first.port);
    fields.add("master_link_status", down.map_or("up", |_| "down"));
    let quiet_seconds = down.map_or(seconds_since(first), |_| -1);
    fields.add("master_last_io_seconds_ago", quiet_seconds);
    fields.add("master_sync_in_progress", u8::from(store.is_loading()));
    let offset = first.progress.phase.offset().max(0);
    fields.add("slave_read_repl_offset", offset);
    fields.add("slave_repl_offset", offset);
    if let Some(down) = down {
        fields.add("master_link_down_since_seconds", seconds_since(down));
    }
    let mut reasons = sources.iter().map(|it| it.progress.link.reason());
    if let Some(reason) = reasons.find(|reason| !reason.is_empty()) {
        fields.add("master_link_error", reason);
    }
    // No Sentinel may promote the cluster.
    fields.add("slave_priority", 0);
    fields.add("slave_read_only", 1);
    fields.add("replica_announced", 0);
    fields.add("connected_slaves", super::replication::replica_count(node));
    super::replication::info_replicas(node, 0, fields);
    for (index, source) in sources.iter().enumerate() {
        let (phase, link) = (source.progress.phase, source.progress.link.name());
        let (address, name, offset) = (source.address(), phase.name(), phase.offset());
        fields.add(
            format_args!("source{index}"),
            format_args!("address={address},phase={name},link={link},offset={offset}"),
        );
    }
    true
}

/// Adds the sources to INFO status, and the worst link if one has failed.
pub(super) fn status(node: &Node, fields: &mut Fields) {
    let sources = node.group.store().sources();
    match sources {
        [] => return,
        [only] => fields.add("follows", only.address()),
        masters => fields.add("follows", format_args!("{} masters", masters.len())),
    }
    let sources = sources.iter();
    let failed = sources.filter(|it| !it.progress.link.reason().is_empty());
    if let Some(source) = failed.max_by_key(|it| matches!(it.progress.link, Link::Stopped(_))) {
        let (address, link) = (source.address(), &source.progress.link);
        let text = format_args!("{address} is {}: {}", link.name(), link.reason());
        fields.add("failed_source", text);
    }
}

/// Replies to ROLE. Returns false, without a reply, if the cluster follows nothing.
pub(super) fn role(node: &Node, out: &mut Encoder<'_>) -> bool {
    let Some(source) = node.group.store().sources().first() else {
        return false;
    };
    let (state, offset) = match (&source.progress.link, source.progress.phase) {
        (Link::Up, phase @ Phase::Streaming(_)) => ("connected", phase.offset()),
        (Link::Up, _) => ("sync", -1),
        (Link::Connecting, _) => ("connecting", -1),
        (Link::Down(_) | Link::Stopped(_), _) => ("connect", -1),
    };
    out.array(5);
    out.bulk(b"slave");
    out.bulk(source.host.as_bytes());
    out.integer(source.port.into());
    out.bulk(state.as_bytes());
    out.integer(offset);
    true
}

/// `CONFIG GET replicaof`
pub(super) fn replicaof(node: &Node) -> Vec<u8> {
    let first = node.group.store().sources().first();
    first.map_or_else(Vec::new, |it| format!("{} {}", it.host, it.port).into())
}

/// `CONFIG GET masteruser`
pub(super) fn masteruser(node: &Node) -> Vec<u8> {
    let user = node.group.store().source_login("masteruser");
    user.unwrap_or_default()
}

/// `CONFIG GET tls-replication`
pub(super) fn tls_replication(node: &Node) -> Vec<u8> {
    let value = node.group.store().source_login("tls-replication");
    value.unwrap_or_else(|| b"no".into())
}
