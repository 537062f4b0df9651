//! The subcommands of CLUSTER that read keys.

use crate::commands::slots;
use crate::runtime::row::flag::STALE;
use crate::runtime::row::{command, subcommand};
use crate::runtime::{CommandSpec, Group};

/// The rows of this family, numbers 700 to 749.
pub(crate) static ROWS: &[CommandSpec] = &[command(700, "cluster", -2)
    .in_group(Group::Cluster, "3.0.0")
    .docs("Inspects the cluster.", "Depends on the subcommand", "")
    .subcommands(&[
        subcommand(705, "cluster", "countkeysinslot", 3)
            .in_group(Group::Cluster, "3.0.0")
            .flags(&[STALE])
            .docs(
                "Counts the keys of a hash slot.",
                "O(log N), N being the number of keys",
                "slot",
            )
            .reads(slots::countkeysinslot),
        subcommand(711, "cluster", "getkeysinslot", 4)
            .in_group(Group::Cluster, "3.0.0")
            .flags(&[STALE])
            .tips(&["nondeterministic_output"])
            .docs(
                "Lists keys of a hash slot.",
                "O(log N + M), M being the number of keys replied",
                "slot count",
            )
            .reads(slots::getkeysinslot),
    ])];
