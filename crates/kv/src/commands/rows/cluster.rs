//! The subcommands of CLUSTER that read keys.

use crate::commands::slots;
use crate::runtime::row::flag::STALE;
use crate::runtime::row::{container, subcommand};
use crate::runtime::{CommandSpec, Group, ShardRule};

/// Begins the row of a subcommand of CLUSTER.
const fn cluster_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "cluster", name, arity)
        .in_group(Group::Cluster, since)
        .flags(&[STALE])
}

/// The rows of this family, numbers 700 to 749.
pub(crate) static ROWS: &[CommandSpec] = &[container(700, "cluster", "Inspects the cluster.")
    .in_group(Group::Cluster, "3.0.0")
    .subcommands(&[
        cluster_row(705, "countkeysinslot", 3, "3.0.0")
            .docs(
                "Counts the keys of a hash slot.",
                "O(log N), N being the number of keys",
                "slot",
            )
            .shards(ShardRule::OwnSlots)
            .reads(slots::countkeysinslot),
        cluster_row(711, "getkeysinslot", 4, "3.0.0")
            .tips(&["nondeterministic_output"])
            .docs(
                "Lists keys of a hash slot.",
                "O(log N + M), M being the number of keys replied",
                "slot count",
            )
            .shards(ShardRule::OwnSlots)
            .reads(slots::getkeysinslot),
    ])];
