//! SYNC, PSYNC and REPLCONF, by which a Redis attaches itself as a replica, and QUORATE DRAIN, which
//! waits until such a replica lacks nothing.

use crate::commands::prelude::*;
use crate::connection::blocked::{Awaited, Drain};

pub(crate) static ROWS: &[CommandSpec] = &[
    command(468, "sync", 1)
        .in_group(Group::Server, "1.0.0")
        .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING, NO_MULTI])
        .docs(
            "Sends the data as an RDB file, and then every change.",
            "O(N), N being the size of the data",
            "",
        )
        .shards(kv::ShardRule::FullCopy)
        .facts(&audited(AuditKind::Copy))
        .session(&read_alone(sync)),
    command(469, "psync", -3)
        .in_group(Group::Server, "2.8.0")
        .flags(&[ADMIN, NOSCRIPT, NO_ASYNC_LOADING, NO_MULTI])
        .docs(
            "Sends the data and every change to a replica that reports its offset.",
            "O(N), N being the size of the data",
            "replicationid offset",
        )
        .shards(kv::ShardRule::FullCopy)
        .facts(&audited(AuditKind::Copy))
        .session(&read_alone(sync)),
    command(479, "replconf", -1)
        .in_group(Group::Server, "3.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE, ALLOW_BUSY])
        .docs(
            "Sets the options of a replica, or reports its offset.",
            "O(1)",
            "[option value [option value ...]]",
        )
        .facts(&UNAUDITED)
        .session(&alone(replconf)),
];

/// The row of QUORATE DRAIN.
pub(crate) const DRAIN: CommandSpec = subcommand(480, "quorate", "drain", 3)
    .in_group(Group::Cluster, "7.0.0")
    .flags(&[ADMIN, NOSCRIPT, NO_MULTI])
    .docs(
        "Waits until this node's writes are applied, and its Redis replicas have all writes.",
        "O(N), N being the number of blocked clients",
        "timeout",
    )
    .facts(&UNAUDITED)
    .session(&read_alone(drain));

/// `SYNC` and `PSYNC replicationid offset`. They run at a read index, so the copy has every write that
/// was acknowledged before. The end of the turn answers.
fn sync(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if node.group.store().state().is_loading() {
        return out.error("LOADING the cluster is copying the data of its source; try again later");
    }
    let gateway = &mut *node.gateway;
    let is_psync = args.len() > 1;
    let connection = gateway.connection(client);
    if connection.is_attached {
        return;
    } else if args.get(3).is_some_and(|option| is(option, "failover")) {
        return out.error("ERR PSYNC FAILOVER can't be sent to a master.");
    } else if connection.is_listener() || connection.tracker.is_some() {
        return out.error("ERR a connection that receives messages cannot become a replica");
    }
    let address = connection.info.peer_addr.clone();
    // Redis falls back to SYNC after any error, such as NOQUORUM. It would then never report an offset.
    if !is_psync && gateway.attached.handshake(client).has_psync {
        return out.error("ERR this replica supports PSYNC; connect again and send that");
    }
    (gateway.attached).attach(client, &address, is_psync, gateway.now);
    gateway.stats.full_syncs += 1;
    gateway.stats.refused_resumptions += u64::from(is_psync && args[1] != b"?");
    let connection = gateway.connection(client);
    connection.is_attached = true;
    // A reply would become part of the stream.
    connection.reply_mode.switch(false);
}

/// `REPLCONF [option value …]`. ACK and GETACK have no reply.
fn replconf(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (options, []) = args[1..].as_chunks() else {
        return out.error(SYNTAX);
    };
    let gateway = &mut *node.gateway;
    for &[name, value] in options {
        if is(name, "ack") {
            if let Some(offset) = integer(value).and_then(|offset| u64::try_from(offset).ok()) {
                gateway.attached.acknowledge(client, offset, gateway.now);
            }
            return;
        } else if is(name, "getack") {
            return;
        } else if let Err(text) = gateway.attached.handshake(client).set(name, value) {
            return out.error(text);
        }
    }
    out.ok();
}

/// `QUORATE DRAIN timeout`, in milliseconds, or 0 for none. It runs at a read index, so this node has
/// applied the writes of every node that was drained before.
fn drain(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(timeout_ms) = integer(args[2]).and_then(|ms| u32::try_from(ms).ok()) else {
        return out.error("ERR timeout is not an integer or out of range");
    };
    let gateway = &mut *node.gateway;
    let deferred = gateway.defer(client, &DRAIN, args);
    // One more batch may be open.
    let sequence = gateway.outbox.last_applied() + gateway.outbox.unapplied_count() as u64 + 1;
    let awaited = Awaited::Drain(Drain::Writes(sequence));
    let timeout_us = (timeout_ms > 0).then_some(u64::from(timeout_ms) * 1_000);
    gateway.wait_for(deferred, awaited, timeout_us);
}

/// Answers QUORATE DRAIN with the number of replicas, once they have everything.
pub(crate) fn poll_drain(
    node: &mut Node,
    client: ClientId,
    drain: Drain,
    is_overdue: bool,
    out: &mut Encoder<'_>,
) {
    let missing = match drain {
        Drain::Writes(sequence) => match unsettled(node, sequence) {
            Some(missing) => missing,
            None => {
                let next = Drain::Replicas(node.gateway.attached.ask_for_offsets());
                if let Some(awaited) = node.gateway.awaited(client) {
                    *awaited = Awaited::Drain(next);
                }
                return poll_drain(node, client, next, is_overdue, out);
            }
        },
        Drain::Replicas(offset) => match node.gateway.attached.count_at(offset) {
            (count, 0) => return out.integer(count as i64),
            _ => "a replica has not confirmed all writes; see INFO replication",
        },
    };
    if is_overdue {
        out.error(format!("ERR timed out, promote no replica yet: {missing}"));
    }
}

/// Returns the reason why more changes may reach the stream although no client writes.
fn unsettled(node: &Node, sequence: u64) -> Option<&'static str> {
    let (gateway, store) = (&*node.gateway, node.group.store());
    let has_parcel = |node| store.waits_of(node).any(|(_, is_set_aside)| is_set_aside);
    if gateway.outbox.last_applied() < sequence && gateway.outbox.unapplied_bytes() > 0 {
        Some("a write of this node is not applied")
    } else if !gateway.attached.has_changes_until(store.applied()) {
        Some("a long command is running")
    } else if store.waiting_gateways().any(has_parcel) {
        Some("an element is set aside for a blocked client, and may go back to its key")
    } else {
        None
    }
}
