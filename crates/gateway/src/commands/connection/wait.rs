//! WAIT and WAITAOF. A write is on the disks of a majority before it is acknowledged; they wait for more.

use crate::commands::prelude::*;
use crate::connection::blocked::{Blocked, CopyWait, Deadline, WaitEnd};
use crate::errors::UNBLOCKED;

pub(crate) static ROWS: &[CommandSpec] = &[
    command(227, "wait", 3)
        .in_group(Group::Generic, "3.0.0")
        .categories(&[category::CONNECTION])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .docs(
            "Waits until earlier writes are on other nodes, which they always are \
             when they are acknowledged.",
            "O(1)",
            "numreplicas timeout",
        )
        .shards(kv::ShardRule::EachWritten)
        .session(&after_copies(wait)),
    command(228, "waitaof", 4)
        .in_group(Group::Generic, "7.2.0")
        .categories(&[category::CONNECTION])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .docs(
            "Waits until earlier writes are on disks, which they always are when \
             they are acknowledged.",
            "O(1)",
            "numlocal numreplicas timeout",
        )
        .shards(kv::ShardRule::EachWritten)
        .session(&after_copies(waitaof)),
];

/// `WAIT numreplicas timeout`: how many other nodes and Redis replicas have this client's last write.
fn wait(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Some((_, others)) = finish(node, client, args, out) {
        out.integer(others);
    }
}

/// `WAITAOF numlocal numreplicas timeout`, of Redis 7.2: as [`wait`], with this node's disk apart, and without
/// Redis replicas.
fn waitaof(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let Some((local, others)) = finish(node, client, args, out) {
        out.array(2);
        out.integer(local);
        out.integer(others);
    }
}

/// Returns true if the client has to wait. Its command then stays in the input, and is found there again when
/// the wait is over.
pub(crate) fn waits_for_copies(node: &mut Node, client: ClientId, args: &[&[u8]]) -> bool {
    let Ok((wanted, deadline)) = parse(node.gateway.now.mono_us, args) else {
        return false;
    };
    let is_new = node.connection(client).copy_wait().is_none();
    let node = node.blocking();
    if is_new {
        node.blocked
            .block(node.connections, client, Blocked::Copies(wanted), deadline);
    }
    let connection = node.connections.find(client);
    let is_over = connection.is_none_or(|connection| node.wait_is_over(connection));
    if !is_over {
        node.blocked.copies.insert(client);
    }
    !is_over
}

/// Ends the wait. Returns the numbers of copies, unless it has written an error. In a transaction nothing
/// was waited for, as in Redis.
fn finish(
    node: &mut Node,
    client: ClientId,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) -> Option<(i64, i64)> {
    let parsed = parse(node.gateway.now.mono_us, args);
    let (wanted, _) = parsed.inspect_err(|text| out.error(*text)).ok()?;
    let wait = node.connection(client).copy_wait().copied();
    let node = node.blocking();
    let copies = node
        .connections
        .find(client)
        .map(|connection| node.copies_of(connection, wanted.needs_disks));
    if wait.is_some() {
        node.blocked.release(node.connections, client);
    }
    if wait.is_some_and(|wait| wait.end == Some(WaitEnd::Error)) {
        out.error(UNBLOCKED);
        return None;
    }
    copies
}

/// Returns the wait that the arguments ask for, from now on.
fn parse(now_us: u64, args: &[&[u8]]) -> Result<(CopyWait, Option<Deadline>), &'static str> {
    let (local, rest) = match args {
        [_, local, replicas, timeout] => {
            (integer(local).ok_or(NOT_AN_INTEGER)?, [replicas, timeout])
        }
        [_, replicas, timeout] => (0, [replicas, timeout]),
        _ => return Err(NOT_AN_INTEGER),
    };
    let is_waitaof = args.len() == 4;
    if !(0..=1).contains(&local) {
        return Err("ERR value is out of range, value must between 0 and 1");
    }
    let replicas = integer(rest[0]).ok_or(NOT_AN_INTEGER)?;
    if is_waitaof && replicas < 0 {
        return Err("ERR value is out of range, must be positive");
    }
    let timeout_ms = integer(rest[1]).ok_or("ERR timeout is not an integer or out of range")?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| "ERR timeout is negative")?;
    let until_us = now_us.saturating_add(timeout_ms.saturating_mul(1000));
    let wait = CopyWait {
        local,
        replicas,
        needs_disks: is_waitaof,
        since_us: now_us,
        is_told: false,
        end: None,
    };
    Ok((wait, (timeout_ms > 0).then_some(Deadline::Local(until_us))))
}
