//! ROLE and INFO replication, in Redis's words.
//!
//! The leader is a master, and the others are its slaves, which accept writes. Offsets are indexes of
//! the log, and the backlog is the log. If the cluster follows other servers, every node describes
//! itself as a replica of the first source.
//!
//! Clients such as Redisson pass `connected_slaves` to WAIT. So it counts only the members and Redis
//! replicas that can confirm a write now, in any shard that the write may reach. The lines of the others follow theirs.

use group::Member;
use kv::following::{Link, Phase, Source};

use crate::commands::facts::{
    confirming_member_count_max, confirming_replica_count, is_leader, is_plain, is_standalone,
    peers, shard_name,
};
use crate::commands::prelude::*;

use super::sentinel::reports;

/// `ROLE`
pub(crate) fn role(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    if node.connection(client).is_sentinel_client() {
        return reports::role(node, out);
    }
    let is_direct = node.connection(client).is_direct();
    let consensus = node.group.consensus();
    let ((host, port), (state, offset)) = match node.group.store().sources().first() {
        Some(source) => ((source.host.as_str(), source.port), link_state(source)),
        None if is_plain(node, is_direct) => return master_role(node, &[], out),
        None if is_leader(node) => return master_role(node, &connected_followers(node), out),
        None => {
            let connected = ("connected", consensus.applied.0 as i64);
            let state = consensus.leader.map_or(("connect", -1), |_| connected);
            (host_and_port(node.group.last_leader_addr()), state)
        }
    };
    out.array(5);
    out.bulk(b"slave");
    out.bulk(host.as_bytes());
    out.integer(port.into());
    out.bulk(state.as_bytes());
    out.integer(offset);
}

/// Returns the state and the offset that ROLE shows for the link to a source.
fn link_state(source: &Source) -> (&'static str, i64) {
    match (&source.progress.link, source.progress.phase) {
        (Link::Up, phase @ Phase::Streaming(_)) => ("connected", phase.offset()),
        (Link::Up, _) => ("sync", -1),
        (Link::Connecting, _) => ("connecting", -1),
        (Link::Down(_) | Link::Stopped(_), _) => ("connect", -1),
    }
}

/// Lists the followers, and then the Redis replicas.
fn master_role(node: &Node, followers: &[&Member], out: &mut Encoder<'_>) {
    out.array(3);
    out.bulk(b"master");
    out.integer(node.group.consensus().commit.0 as i64);
    out.array(followers.len() + replica_count(node));
    let mut list = |(host, port): (&str, u16), offset: u64| {
        out.array(3);
        out.bulk(host.as_bytes());
        out.bulk_i64(port.into());
        out.bulk_i64(offset as i64);
    };
    for it in followers {
        list(host_and_port(&it.client_addr), replica_offset(node, it));
    }
    for it in node.gateway.attached.reports(node.gateway.now) {
        list((it.host, it.port), it.index);
    }
}

/// Writes the section `replication` of INFO.
pub(crate) fn info(node: &Node, fields: &mut Fields) {
    let (consensus, sources) = (node.group.consensus(), node.group.store().sources());
    let mut followers = None;
    if let Some(first) = sources.first() {
        link_to_source(node, first, fields);
    } else if is_standalone(node, fields.is_direct) {
        fields.add("role", "master");
    } else if is_leader(node) {
        fields.add("role", "master");
        followers = Some(connected_followers(node));
    } else {
        link_to_leader(node, fields);
    }
    slaves(node, followers.as_deref(), fields);
    for (index, source) in sources.iter().enumerate() {
        let (phase, link) = (source.progress.phase, source.progress.link.name());
        let (address, name, offset) = (source.address(), phase.name(), phase.offset());
        fields.add(
            format_args!("source{index}"),
            format_args!("address={address},phase={name},link={link},offset={offset}"),
        );
    }
    fields.add("master_failover_state", "no-failover");
    fields.add("master_replid", shard_name(node));
    fields.add("master_replid2", "0".repeat(40));
    fields.add("master_repl_offset", consensus.commit.0);
    fields.add("second_repl_offset", -1);
    let entries = consensus.last.next().0 - consensus.first.0;
    fields.add("repl_backlog_active", 1);
    fields.add("repl_backlog_size", entries);
    fields.add("repl_backlog_first_byte_offset", consensus.first.0);
    fields.add("repl_backlog_histlen", entries);
}

/// Returns true if Redis replicas raise `connected_slaves` above the number of other members that serve.
pub(crate) fn counts_more_than_members(node: &Node, is_direct: bool) -> bool {
    let lists_followers = is_leader(node) && !is_standalone(node, is_direct);
    let unlisted = peers(node).filter(|(id, _)| !lists_followers && node.group.stays(*id));
    confirming_replica_count(node, is_direct) > unlisted.count()
}

/// Counts and lists a leader's followers, and the Redis replicas.
fn slaves(node: &Node, followers: Option<&[&Member]>, fields: &mut Fields) {
    let mut lines = Vec::new();
    for member in followers.unwrap_or_default() {
        let (host, port) = host_and_port(&member.client_addr);
        let state = match member.needs_snapshot {
            true => "send_bulk",
            false => "online",
        };
        let (offset, lag) = (replica_offset(node, member), member.quiet_ms / 1_000);
        let line = format!("ip={host},port={port},state={state},offset={offset},lag={lag}");
        let stays = member.is_alive && member.stopping.is_none();
        lines.push((stays && !member.needs_snapshot, line));
    }
    let member_count = lines.iter().filter(|(is_good, _)| *is_good).count();
    let good_count = member_count.min(confirming_member_count_max(node, fields.is_direct))
        + confirming_replica_count(node, fields.is_direct);
    // `pending` is the number of bytes that a Redis replica has not acknowledged.
    for it in node.gateway.attached.reports(node.gateway.now) {
        let line = format!(
            "ip={},port={},state={},offset={},lag={},pending={}",
            it.host, it.port, it.state, it.index, it.lag_seconds, it.pending_bytes
        );
        lines.push((it.can_confirm, line));
    }
    lines.sort_by_key(|(is_good, _)| !is_good);
    fields.add("connected_slaves", good_count);
    if followers.is_some() {
        fields.add("min_slaves_good_slaves", good_count);
    }
    for (place, (_, line)) in lines.iter().enumerate() {
        fields.add(format_args!("slave{place}"), line);
    }
}

fn link_to_leader(node: &Node, fields: &mut Fields) {
    let consensus = node.group.consensus();
    let (host, port) = host_and_port(node.group.last_leader_addr());
    let is_up = consensus.leader.is_some();
    fields.add("role", "slave");
    fields.add("master_host", host);
    fields.add("master_port", port);
    fields.add("master_link_status", if is_up { "up" } else { "down" });
    fields.add("master_last_io_seconds_ago", if is_up { 0 } else { -1 });
    fields.add("master_sync_in_progress", 0);
    fields.add("slave_read_repl_offset", consensus.last.0);
    fields.add("slave_repl_offset", consensus.applied.0);
    if !is_up {
        let since_us = node.gateway.now.since_us(node.group.last_leader_us());
        let seconds = node.group.last_leader().map(|_| since_us / 1_000_000);
        let seconds = seconds.map_or(-1, |seconds| seconds as i64);
        fields.add("master_link_down_since_seconds", seconds);
    }
    fields.add("slave_priority", 100);
    fields.add("slave_read_only", 0);
    fields.add("replica_announced", 1);
}

fn link_to_source(node: &Node, first: &Source, fields: &mut Fields) {
    let store = node.group.store();
    let seconds_since = |source: &Source| {
        let now_ms = node.gateway.now.wall_ms;
        (now_ms.saturating_sub(source.changed_ms) / 1_000).cast_signed()
    };
    let down = store.sources().iter().find(|it| !it.progress.is_up());
    fields.add("role", "slave");
    fields.add("master_host", &first.host);
    fields.add("master_port", first.port);
    fields.add("master_link_status", down.map_or("up", |_| "down"));
    let quiet_seconds = down.map_or(seconds_since(first), |_| -1);
    fields.add("master_last_io_seconds_ago", quiet_seconds);
    fields.add(
        "master_sync_in_progress",
        u8::from(store.state().is_loading()),
    );
    let offset = first.progress.phase.offset().max(0);
    fields.add("slave_read_repl_offset", offset);
    fields.add("slave_repl_offset", offset);
    if let Some(down) = down {
        fields.add("master_link_down_since_seconds", seconds_since(down));
    }
    let mut reasons = store.sources().iter().map(|it| it.progress.link.reason());
    if let Some(reason) = reasons.find(|reason| !reason.is_empty()) {
        fields.add("master_link_error", reason);
    }
    // No Sentinel may promote the cluster.
    fields.add("slave_priority", 0);
    fields.add("slave_read_only", 1);
    fields.add("replica_announced", 0);
}

/// Returns the connected members whose client address is known, other than this node.
fn connected_followers<'a>(node: &'a Node) -> Vec<&'a Member> {
    let members = peers(node).map(|(_, member)| member);
    members
        .filter(|it| it.connected && !it.client_addr.is_empty())
        .collect()
}

/// Returns a follower's replication offset, capped at the commit index like the leader's.
fn replica_offset(node: &Node, member: &Member) -> u64 {
    member.matched.min(node.group.consensus().commit.0)
}

/// Returns the number of Redis replicas that follow this node.
fn replica_count(node: &Node) -> usize {
    node.gateway.attached.reports(node.gateway.now).count()
}
