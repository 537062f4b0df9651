//! The QUORATE command, which shows and changes the cluster's members.

use crate::command::{CommandSpec, Group};
use crate::commands::dump;
use crate::settings;
use crate::table::row::flag::{
    ADMIN, ALLOW_BUSY, DENYOOM, LOADING, NO_MULTI, NOSCRIPT, STALE, WRITE,
};
use crate::table::row::{access, category, command, keys, subcommand};

/// The rows of this family, numbers 750 to 799.
pub(super) static ROWS: &[CommandSpec] = &[command(750, "quorate", -2)
    .in_group(Group::Cluster, "7.0.0")
    .docs(
        "Looks at the members of the cluster, and changes them.",
        "Depends on the subcommand",
        "",
    )
    .subcommands(&[
        subcommand(751, "quorate", "add-node", -3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Adds a node, which votes as soon as it has caught up; replies its id.",
                "O(N), N being the number of nodes",
                "peer-address [ID id] [LEARNER]",
            ),
        subcommand(770, "quorate", "backup", -3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Hands out the node's newest snapshot, piece by piece: see \"quorate backup\".",
                "O(N), N being the number of bytes",
                "BEGIN | READ offset count",
            ),
        subcommand(752, "quorate", "demote", -3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Takes a member's vote; it goes on receiving the log.",
                "O(N), N being the number of nodes",
                "id [FORCE]",
            ),
        subcommand(753, "quorate", "help", 2)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[LOADING, STALE])
            .docs(
                "Describes the subcommands.",
                "O(N), N being the number of nodes",
                "",
            ),
        subcommand(754, "quorate", "join", -4)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Asks for an id as a new node; sent by a node that joins.",
                "O(N), N being the number of nodes",
                "peer-address token [REPLACE id] [LEARNER] [LEVELS least newest]",
            ),
        subcommand(755, "quorate", "members", 2)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
            .docs(
                "Lists the members, what each may do, and how far it is.",
                "O(N), N being the number of nodes",
                "",
            ),
        subcommand(756, "quorate", "promote", 3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Gives a learner that has caught up a vote.",
                "O(N), N being the number of nodes",
                "id",
            ),
        subcommand(757, "quorate", "remove-node", -3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Removes a member for good; its id is never used again.",
                "O(N), N being the number of nodes",
                "id [FORCE]",
            ),
        subcommand(758, "quorate", "replace", -4)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Adds a node in the place of one that does not come back.",
                "O(N), N being the number of nodes",
                "id peer-address",
            ),
        subcommand(760, "quorate", "set", -4)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[WRITE, ADMIN, NOSCRIPT, STALE])
            .docs(
                "Sets parameters of the whole cluster, as CONFIG SET does.",
                "O(N), N being the number of parameters",
                "parameter value [parameter value ...]",
            )
            .level(2)
            .writes(settings::set),
        subcommand(759, "quorate", "transfer", 3)
            .in_group(Group::Cluster, "7.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
            .docs(
                "Hands the leadership to a member.",
                "O(N), N being the number of nodes",
                "id",
            ),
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
            .writes(dump::upload),
    ])];
