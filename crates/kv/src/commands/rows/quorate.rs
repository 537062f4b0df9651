//! The subcommands of QUORATE that go through the log.

use crate::commands::{dump, settings};
use crate::runtime::row::flag::{ADMIN, DENYOOM, NOSCRIPT, STALE, WRITE};
use crate::runtime::row::{access, category, command, keys, subcommand};
use crate::runtime::{Bound, CommandSpec, Group, Propagation};

/// The rows of this family, numbers 750 to 799.
pub(crate) static ROWS: &[CommandSpec] = &[command(750, "quorate", -2)
    .in_group(Group::Cluster, "7.0.0")
    .docs(
        "Inspects and changes the members of the cluster.",
        "Depends on the subcommand",
        "",
    )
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
            .propagates(Propagation::Stated)
            .writes(dump::upload),
        super::sources::FOLLOW,
        super::sources::SOURCES,
    ])];
