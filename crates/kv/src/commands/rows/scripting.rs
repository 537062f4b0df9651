//! Scripts and functions.

use crate::commands::{functions, scripts};
use crate::runtime::facts::{AuditKind, AuditedWords, UNAUDITED, audited, audited_by};
use crate::runtime::row::flag::{
    DENYOOM, MOVABLEKEYS, NO_MANDATORY_KEYS, NOSCRIPT, READONLY, SKIP_MONITOR, STALE, WRITE,
};
use crate::runtime::row::{access, category, command, container, counted_keys, noted, subcommand};
use crate::runtime::{Bound, CommandSpec, Group, Propagation, ShardRule};

/// Begins the row of a subcommand of FUNCTION.
const fn function_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "function", name, arity)
        .in_group(Group::Scripting, since)
        .categories(&[category::SCRIPTING])
}

/// Begins the row of a subcommand of SCRIPT.
const fn script_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "script", name, arity)
        .in_group(Group::Scripting, since)
        .categories(&[category::SCRIPTING])
}

/// Begins the row of a command that runs a script or function.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Scripting, since)
        .categories(&[category::SCRIPTING])
        .flags(&[NOSCRIPT, STALE, SKIP_MONITOR])
        .flags(&[NO_MANDATORY_KEYS, MOVABLEKEYS])
        .bound(Bound::Script)
        .level(2)
}

/// The rows of this family, numbers 800 to 899.
pub(crate) static ROWS: &[CommandSpec] = &[
    container(800, "function", "Loads and manages libraries of functions.")
        .in_group(Group::Scripting, "7.0.0")
        .subcommands(&[
            function_row(801, "flush", -2, "7.0.0")
                .flags(&[WRITE, NOSCRIPT])
                .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
                .docs(
                    "Deletes all libraries.",
                    "O(N), N being the number of functions",
                    "[ASYNC | SYNC]",
                )
                .counted_from(2)
                .shards(ShardRule::Common)
                .facts(&audited(AuditKind::Flush))
                .writes(functions::flush),
            function_row(803, "list", -2, "7.0.0")
                .flags(&[NOSCRIPT])
                .tips(&["nondeterministic_output_order"])
                .docs(
                    "Lists the libraries and their functions.",
                    "O(N), N being the number of functions",
                    "[LIBRARYNAME library-name-pattern] [WITHCODE]",
                )
                .reads(functions::list),
            function_row(817, "load", -3, "7.0.0")
                .flags(&[WRITE, DENYOOM, NOSCRIPT])
                .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
                .docs(
                    "Loads a library of functions.",
                    "O(1), and what the library does when it is loaded",
                    "[REPLACE] function-code",
                )
                .level(2)
                .shards(ShardRule::Common)
                .facts(&audited(AuditKind::Definitions).showing(AuditedWords::Library))
                .writes(functions::load),
            function_row(818, "delete", 3, "7.0.0")
                .flags(&[WRITE, NOSCRIPT])
                .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
                .docs(
                    "Deletes a library and its functions.",
                    "O(1)",
                    "library-name",
                )
                .level(2)
                .shards(ShardRule::CommonRemoval)
                .facts(&audited(AuditKind::Definitions))
                .writes(functions::delete),
            function_row(820, "dump", 2, "7.0.0")
                .flags(&[NOSCRIPT])
                .docs(
                    "Returns all libraries in a form that FUNCTION RESTORE reads.",
                    "O(N), N being the number of functions",
                    "",
                )
                .level(2)
                .reads(functions::dump),
            function_row(821, "restore", -3, "7.0.0")
                .flags(&[WRITE, DENYOOM, NOSCRIPT])
                .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
                .docs(
                    "Loads the libraries that FUNCTION DUMP has returned.",
                    "O(N), N being the number of functions",
                    "serialized-value [FLUSH | APPEND | REPLACE]",
                )
                .level(2)
                .propagates(Propagation::Stated)
                .shards(ShardRule::Common)
                .facts(&audited_by(kind_of_restore).showing(AuditedWords::First(0)))
                .writes(functions::restore),
        ]),
    container(805, "script", "Manages stored scripts.")
        .in_group(Group::Scripting, "2.6.0")
        .subcommands(&[
            script_row(806, "exists", -3, "2.6.0")
                .flags(&[NOSCRIPT])
                .tips(&[
                    "request_policy:all_shards",
                    "response_policy:agg_logical_and",
                ])
                .docs(
                    "Checks which scripts are stored.",
                    "O(N), N being the number of digests",
                    "sha1 [sha1 ...]",
                )
                .shards(ShardRule::EachLeast)
                .reads(scripts::exists),
            script_row(822, "show", 3, "8.0.0")
                .level(5)
                .flags(&[NOSCRIPT, STALE])
                .docs("Returns the source of a stored script.", "O(1)", "sha1")
                .shards(ShardRule::EachAny)
                .reads(scripts::show),
            script_row(807, "flush", -2, "2.6.0")
                .flags(&[NOSCRIPT])
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs(
                    "Removes all scripts.",
                    "O(N), N being the number of scripts",
                    "[ASYNC | SYNC]",
                )
                .counted_from(2)
                .shards(ShardRule::FlushScripts)
                .facts(&audited(AuditKind::Definitions))
                .writes(scripts::flush),
            script_row(813, "load", 3, "2.6.0")
                .flags(&[NOSCRIPT, STALE])
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs(
                    "Stores a script without running it.",
                    "O(N), N being the length of the script",
                    "script",
                )
                .level(2)
                .shards(ShardRule::LoadScript)
                .facts(&UNAUDITED)
                .writes(scripts::load),
        ]),
    row(809, "eval", -3, "2.6.0")
        .keys(&[noted(counted_keys(2, 1, access::MODIFY), ANY_WRITE)])
        .docs(
            "Runs a Lua script.",
            COMPLEXITY,
            "script numkeys [key [key ...]] [arg [arg ...]]",
        )
        .shards(ShardRule::ScriptSource)
        .writes(scripts::eval),
    row(810, "evalsha", -3, "2.6.0")
        .keys(&[counted_keys(2, 1, access::MODIFY)])
        .docs(
            "Runs a stored Lua script.",
            COMPLEXITY,
            "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        )
        .shards(ShardRule::ScriptDigest)
        .writes(scripts::evalsha),
    row(811, "eval_ro", -3, "7.0.0")
        .flags(&[READONLY])
        .keys(&[noted(counted_keys(2, 1, access::READ), ANY_READ)])
        .docs(
            "Runs a Lua script that only reads.",
            COMPLEXITY,
            "script numkeys [key [key ...]] [arg [arg ...]]",
        )
        .shards(ShardRule::ScriptSource)
        .reads(scripts::eval_read_only),
    row(812, "evalsha_ro", -3, "7.0.0")
        .flags(&[READONLY])
        .keys(&[counted_keys(2, 1, access::READ)])
        .docs(
            "Runs a stored read-only Lua script.",
            COMPLEXITY,
            "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        )
        .shards(ShardRule::ScriptDigest)
        .reads(scripts::evalsha_read_only),
    row(815, "fcall", -3, "7.0.0")
        .keys(&[noted(counted_keys(2, 1, access::MODIFY), ANY_WRITE)])
        .docs(
            "Calls a function.",
            "Depends on the function",
            "function numkeys [key [key ...]] [arg [arg ...]]",
        )
        .writes(functions::call),
    row(816, "fcall_ro", -3, "7.0.0")
        .flags(&[READONLY])
        .keys(&[noted(counted_keys(2, 1, access::READ), ANY_READ)])
        .docs(
            "Calls a function that only reads.",
            "Depends on the function",
            "function numkeys [key [key ...]] [arg [arg ...]]",
        )
        .reads(functions::call_read_only),
];

/// FUNCTION RESTORE with FLUSH first deletes all libraries.
fn kind_of_restore(args: &[&[u8]]) -> Option<AuditKind> {
    Some(match args.get(3) {
        Some(policy) if policy.eq_ignore_ascii_case(b"flush") => AuditKind::Flush,
        _ => AuditKind::Definitions,
    })
}

const COMPLEXITY: &str = "Depends on the script";
const ANY_WRITE: &str =
    "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE";
const ANY_READ: &str =
    "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS";
