//! The subcommands of QUORATE that go through the log.

use crate::commands::{dump, feeds, settings, turn};
use crate::runtime::facts::{AuditKind, AuditedWords, audited, audited_by};
use crate::runtime::row::flag::{
    ADMIN, DENYOOM, NO_MANDATORY_KEYS, NO_MULTI, NOSCRIPT, SKIP_MONITOR, STALE, WRITE,
};
use crate::runtime::row::{Equivalent, access, category, container, keys, subcommand};
use crate::runtime::{Bound, CommandSpec, FEED_COMMAND, Group, Propagation, ShardRule};

/// Applies the encoded [`shards::Step`] in its last argument. No client can send it, because it has only a
/// number. It has no handler, because it needs the whole [`Store`](crate::Store).
pub static SHARD_STEP: CommandSpec = subcommand(786, "shard", "step", 2)
    .flags(&[WRITE, ADMIN, NOSCRIPT])
    .level(levels::SHARDS)
    .bound(Bound::Exempt);

/// Applies the encoded [`shards::loans::Entry`] in its last argument, in the same way.
pub static SHARD_LOAN: CommandSpec = subcommand(798, "shard", "loan", 2)
    .flags(&[WRITE, ADMIN, NOSCRIPT, SKIP_MONITOR])
    .level(levels::LOANS)
    .bound(Bound::Exempt)
    .shards(ShardRule::Local);

const SUMMARY: &str = "Inspects and changes the members of the cluster.";

/// The rows of this family, numbers 750 to 799.
pub(crate) static ROWS: &[CommandSpec] = &[container(750, "quorate", SUMMARY)
    .in_group(Group::Cluster, "7.0.0")
    .subcommands(&[
        subcommand(760, "quorate", "set", -4)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[WRITE, ADMIN, NOSCRIPT, STALE])
            .docs(
                "Sets parameters of the whole cluster, as CONFIG SET does.",
                "O(N), N being the number of parameters",
                "parameter value [parameter value ...]",
            )
            .level(2)
            .bound(Bound::Exempt)
            .like(Equivalent::ConfigSet)
            .shards(ShardRule::CommonSettings)
            .facts(&audited(AuditKind::Settings).showing(AuditedWords::Parameters))
            .writes(settings::set),
        subcommand(771, "quorate", "upload", 5)
            .level(2)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[WRITE, DENYOOM])
            .categories(&[category::DANGEROUS, category::KEYSPACE])
            .keys(&[keys(2, 0, 1, access::EXTEND)])
            .docs(
                "Adds elements to a temporary key, which \"quorate import\" then gives its name.",
                "O(N), N being the number of elements",
                "key count serialized-value",
            )
            .like(Equivalent::Restore)
            .propagates(Propagation::Stated)
            .writes(dump::upload),
        subcommand(FEED_COMMAND.0, "quorate", "feed", -3)
            .level(5)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[WRITE, NOSCRIPT, NO_MULTI, NO_MANDATORY_KEYS])
            .categories(&[category::DANGEROUS, category::KEYSPACE])
            .keys(&[keys(3, 0, 1, access::ALTER)])
            .docs(
                "Manages change feeds: streams that get an entry for each change of a key.",
                "O(N), N being the number of feeds",
                "<CREATE key [MATCH pattern [MATCH pattern ...]] [EVENTS letters] [MAXLEN count] [MAXAGE seconds] [MAXBYTES size] [VALUES size] [REPLACE] | DELETE key | LIST | HELP>",
            )
            .bound(Bound::Exempt)
            .shards(ShardRule::Feeds)
            .facts(&audited_by(feeds::audit_kind).showing(AuditedWords::First(usize::MAX)))
            .writes(feeds::feed),
        subcommand(762, "quorate", "turn", 4)
            .level(levels::RESTART_TURNS)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[WRITE, ADMIN, NOSCRIPT, NO_MULTI])
            .docs(
                "Gives a node the turn to restart, unless another has it; sent by \"quorate join\".",
                "O(1)",
                "node seconds",
            )
            .bound(Bound::Exempt)
            .like(Equivalent::Failover)
            .shards(ShardRule::Local)
            .facts(&audited(AuditKind::Members))
            .writes(turn::turn),
        super::sources::FOLLOW,
        super::sources::SOURCES,
    ])];
