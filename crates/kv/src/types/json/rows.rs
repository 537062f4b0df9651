//! The rows of the command table for JSON.

use super::{arrays, get, read, scalars, set};
use crate::runtime::row::flag::{DENYOOM, READONLY, WRITE};
use crate::runtime::row::{access, category, command, help_row, key, keys, subcommand};
use crate::runtime::{CommandSpec, Group, Propagation, ShardRule};

/// The first Redis that has these commands without a separate module.
const SINCE: &str = "8.0.0";

const PATH: &str = "O(P), P being the cost of the path: O(log N) for each name or index in it";

const fn row(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    of_family(command(id, name, arity))
}

const fn of_family(row: CommandSpec) -> CommandSpec {
    row.in_group(Group::Json, SINCE)
        .categories(&[category::JSON])
        .level(levels::JSON)
}

/// The rows of this family. No write has a `Bound`: a short path can have any number of matches.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1800, "json.set", -4)
        .flags(&[DENYOOM])
        .docs(
            "Sets the JSON values at a path.",
            "O(M + P), M being the size of the value and P the cost of the path",
            "key path value [NX | XX] [FPHA <FP16 | BF16 | FP32 | FP64>]",
        )
        .writes_key(key::ALTER, Propagation::Stated, set::set),
    row(1801, "json.get", -2)
        .docs(
            "Returns the JSON values at paths.",
            "O(M + P), M being the size of the reply and P the cost of the paths",
            "key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]",
        )
        .reads_key(get::get),
    row(1802, "json.mget", -3)
        .flags(&[READONLY])
        .keys(&[keys(1, -2, 1, access::READ)])
        .docs(
            "Returns the JSON values at a path of several keys.",
            "O(M + P) for each key, M being the size of its reply and P the cost of the path",
            "key [key ...] path",
        )
        .shards(ShardRule::SplitValues)
        .reads(get::mget),
    row(1803, "json.mset", -4)
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, -1, 3, access::ALTER)])
        .docs(
            "Sets JSON values in several keys at once.",
            "O(M + P) for each value, M being its size and P the cost of its path",
            "key path value [key path value ...]",
        )
        .propagates(Propagation::Stated)
        .writes(set::mset),
    row(1804, "json.merge", -4)
        .flags(&[DENYOOM])
        .docs(
            "Applies a merge patch to the JSON values at a path.",
            "O(M * P), M being the size of the patch and P the cost of the path",
            "key path value",
        )
        .writes_key(key::ALTER, Propagation::Stated, set::merge),
    row(1805, "json.del", -2)
        .docs("Deletes the JSON values at a path.", PATH, "key [path]")
        .writes_key(key::CUT, Propagation::Stated, set::del),
    row(1806, "json.forget", -2)
        .docs(
            "Deletes the JSON values at a path, as JSON.DEL does.",
            PATH,
            "key [path]",
        )
        .writes_key(key::CUT, Propagation::Stated, set::del),
    row(1807, "json.clear", -2)
        .docs(
            "Empties the arrays and objects at a path, and sets numbers to 0.",
            PATH,
            "key [path]",
        )
        .writes_key(key::ALTER, Propagation::Stated, set::clear),
    row(1808, "json.type", -2)
        .docs(
            "Returns the types of the JSON values at a path.",
            PATH,
            "key [path]",
        )
        .reads_key(read::type_name),
    row(1809, "json.toggle", 3)
        .docs("Inverts the booleans at a path.", PATH, "key path")
        .writes_key(key::MODIFY, Propagation::Stated, scalars::toggle),
    row(1810, "json.numincrby", 4)
        .docs("Adds to the numbers at a path.", PATH, "key path number")
        .writes_key(key::MODIFY, Propagation::Stated, scalars::numincrby),
    row(1811, "json.nummultby", 4)
        .docs("Multiplies the numbers at a path.", PATH, "key path number")
        .writes_key(key::MODIFY, Propagation::Stated, scalars::nummultby),
    row(1812, "json.numpowby", 4)
        .docs(
            "Raises the numbers at a path to a power.",
            PATH,
            "key path number",
        )
        .writes_key(key::MODIFY, Propagation::Stated, scalars::numpowby),
    row(1813, "json.strappend", -3)
        .flags(&[DENYOOM])
        .docs(
            "Appends to the strings at a path.",
            "O(M + P), M being the length of the strings and P the cost of the path",
            "key [path] json-string",
        )
        .writes_key(key::MODIFY, Propagation::Stated, scalars::strappend),
    row(1814, "json.strlen", -2)
        .docs(
            "Returns the lengths of the strings at a path.",
            PATH,
            "key [path]",
        )
        .reads_key(read::strlen),
    row(1815, "json.arrappend", -3)
        .flags(&[DENYOOM])
        .docs(
            "Appends values to the arrays at a path.",
            "O(M + P) for each value, M being its size and P the cost of the path",
            "key path value [value ...]",
        )
        .writes_key(key::MODIFY, Propagation::Stated, arrays::arrappend),
    row(1816, "json.arrindex", -4)
        .docs(
            "Finds a value in the arrays at a path.",
            "O(N + P), N being the size of the arrays and P the cost of the path",
            "key path value [start [stop]]",
        )
        .reads_key(read::arrindex),
    row(1817, "json.arrinsert", -5)
        .flags(&[DENYOOM])
        .docs(
            "Inserts values into the arrays at a path.",
            "O(M + P) for each value, M being its size and P the cost of the path",
            "key path index value [value ...]",
        )
        .writes_key(key::MODIFY, Propagation::Stated, arrays::arrinsert),
    row(1818, "json.arrlen", -2)
        .docs(
            "Returns the lengths of the arrays at a path.",
            PATH,
            "key [path]",
        )
        .reads_key(read::arrlen),
    row(1819, "json.arrpop", -2)
        .docs(
            "Removes and returns an element of each array at a path.",
            "O(M + P), M being the size of the reply and P the cost of the path",
            "key [path [index]]",
        )
        .writes_key(key::TAKE, Propagation::Stated, arrays::arrpop),
    row(1820, "json.arrtrim", 5)
        .docs(
            "Keeps only a range of each array at a path.",
            PATH,
            "key path start stop",
        )
        .writes_key(key::MODIFY, Propagation::Stated, arrays::arrtrim),
    row(1821, "json.objkeys", -2)
        .docs(
            "Returns the names in the objects at a path.",
            "O(M + P), M being the size of the reply and P the cost of the path",
            "key [path]",
        )
        .reads_key(read::objkeys),
    row(1822, "json.objlen", -2)
        .docs(
            "Counts the members of the objects at a path.",
            PATH,
            "key [path]",
        )
        .reads_key(read::objlen),
    row(1823, "json.resp", -2)
        .docs(
            "Returns the JSON values at a path as nested arrays.",
            "O(M + P), M being the size of the reply and P the cost of the path",
            "key [path]",
        )
        .reads_key(read::resp),
    row(1824, "json.debug", -2)
        .docs("Inspects JSON values.", "Depends on the subcommand", "")
        .subcommands(&[
            of_family(help_row(1825, "json.debug", Group::Json, SINCE)),
            of_family(subcommand(1826, "json.debug", "memory", -3))
                .flags(&[READONLY])
                .keys(&[keys(2, 0, 1, access::READ)])
                .docs(
                    "Returns the bytes of the JSON values at a path.",
                    PATH,
                    "key [path]",
                )
                .reads(read::debug_memory),
        ]),
];
