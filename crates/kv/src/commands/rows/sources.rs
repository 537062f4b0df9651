//! The rows of the commands that make the cluster follow other servers.

use crate::commands::sources;
use crate::runtime::facts::{AuditKind, Facts, UNAUDITED, audited};
use crate::runtime::row::flag::{ADMIN, LOADING, NO_ASYNC_LOADING, NOSCRIPT, STALE, WRITE};
use crate::runtime::row::{Equivalent, command, subcommand};
use crate::runtime::{Bound, CommandSpec, Group, ShardRule};

/// Rows of the server's family.
pub(crate) static ROWS: &[CommandSpec] = &[
    replicaof(466, "replicaof", "5.0.0"),
    replicaof(467, "slaveof", "1.0.0").deprecated("5.0.0", "REPLICAOF"),
];

pub(super) const FOLLOW: CommandSpec = subcommand(781, "quorate", "follow", -3)
    .in_group(Group::Cluster, "7.0.0")
    .flags(&[WRITE, ADMIN, NOSCRIPT, STALE])
    .docs(
        "Follows the masters of a Redis Cluster. ABORT ends following, even during a full copy.",
        "O(N), N being the number of masters",
        "<ABORT | host port slots [host port slots ...]>",
    )
    .level(levels::FOLLOWING)
    .bound(Bound::Exempt)
    .like(Equivalent::ReplicaOf)
    .shards(ShardRule::Follow)
    .facts(&audited(AuditKind::Members))
    .writes(sources::follow);

pub(super) const SOURCES: CommandSpec = subcommand(782, "quorate", "sources", 2)
    .in_group(Group::Cluster, "7.0.0")
    .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
    .docs(
        "Lists the servers that the cluster follows, with their links and offsets.",
        "O(N), N being the number of sources",
        "",
    )
    .level(levels::FOLLOWING)
    .like(Equivalent::Role)
    .facts(&UNAUDITED)
    .reads(sources::list);

/// The first command of a step, and the commands of a full copy that Redis lacks. No client can
/// send it, because it has only a number.
///
/// | arguments | effect |
/// |---|---|
/// | [`advance_args`](sources::advance_args) | begins the step, or stops its transaction |
/// | `"" CLEAR ""` | deletes some old keys of the source; the last one begins [`Phase::Copying`](crate::following::Phase) |
/// | `"" EXTEND key payload` | adds the elements of a DUMP payload to a key |
/// | [`json_version_args`](sources::json_version_args) | chooses the rules for the step's JSON commands |
pub static STEP: CommandSpec = subcommand(783, "source", "step", -3)
    .flags(&[WRITE, ADMIN, NOSCRIPT])
    .level(levels::FOLLOWING)
    .writes(sources::step);

/// A step without writes. It needs no transaction, and no memory limit refuses it.
pub static REPORT: CommandSpec = subcommand(784, "source", "report", 5)
    .flags(&[WRITE, ADMIN, NOSCRIPT])
    .level(levels::FOLLOWING)
    .bound(Bound::Exempt)
    .writes(sources::report);

const fn replicaof(id: u16, name: &'static str, since: &'static str) -> CommandSpec {
    const FACTS: Facts = audited(AuditKind::Members);
    command(id, name, 3)
        .in_group(Group::Server, since)
        .flags(&[ADMIN, NOSCRIPT, STALE, NO_ASYNC_LOADING])
        .docs(
            "Makes the whole cluster a read-only copy of a Redis or Valkey, or ends that.",
            "O(1)",
            "<host port | NO ONE>",
        )
        .level(levels::FOLLOWING)
        .bound(Bound::Exempt)
        .shards(ShardRule::ReplicaOf)
        .facts(&FACTS)
        .writes(sources::replicaof)
}
