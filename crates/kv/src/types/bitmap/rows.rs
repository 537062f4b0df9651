//! The rows of the command table for bitmaps.

use super::{combine, commands, field};
use crate::runtime::row::flag::{DENYOOM, FAST, WRITE};
use crate::runtime::row::{access, category, key, keys, noted};
use crate::runtime::{Bound, CommandSpec, Group, Propagation};

/// Begins the row of a command on bitmaps, which came with level 2.
const fn command(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    crate::runtime::row::command(id, name, arity)
        .level(2)
        .in_group(Group::Bitmap, since)
        .categories(&[category::BITMAP])
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    command(1400, "setbit", 4, "2.2.0")
        .flags(&[DENYOOM])
        .docs(
            "Sets or clears a bit of the string at a key, and replies what it was.",
            "O(1)",
            "key offset value",
        )
        .bound(Bound::Length(commands::setbit_length))
        .writes_key(key::MODIFY, Propagation::Request, commands::setbit),
    command(1401, "getbit", 3, "2.2.0")
        .flags(&[FAST])
        .docs(
            "Replies a bit of the string at a key.",
            "O(1)",
            "key offset",
        )
        .reads_key(commands::getbit),
    command(1402, "bitcount", -2, "2.6.0")
        .docs(
            "Counts the bits that are set in the string at a key, or in a part of it.",
            "O(N), N being the length of the part",
            "key [start end [BYTE | BIT]]",
        )
        .reads_key(commands::bitcount),
    command(1403, "bitpos", -3, "2.8.7")
        .docs(
            "Finds the first bit that is set, or the first that is not, in the string at a key.",
            "O(N), N being the length of the part that is searched",
            "key bit [start [end [BYTE | BIT]]]",
        )
        .reads_key(commands::bitpos),
    command(1404, "bitop", -4, "2.6.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[
            keys(2, 0, 1, access::OVERWRITE),
            keys(3, -1, 1, access::READ),
        ])
        .docs(
            "Combines the strings at several keys bit by bit, and keeps the result.",
            "O(N), N being the length of all strings",
            "<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]",
        )
        .propagates(Propagation::Request)
        .newer_arguments(combine::bitop_level)
        .writes(combine::bitop),
    command(1405, "bitfield", -2, "3.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[noted(
            keys(1, 0, 1, access::SET),
            "This command allows both access and modification of the key",
        )])
        .docs(
            "Reads, sets and counts integers of any width in the string at a key.",
            "O(1) for each integer",
            "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset \
             value | INCRBY encoding offset increment> [GET encoding offset | [OVERFLOW <WRAP | \
             SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset increment> ...]]",
        )
        .bound(Bound::Length(field::length))
        .propagates(Propagation::Request)
        .writes(field::bitfield),
    command(1406, "bitfield_ro", -2, "6.0.0")
        .flags(&[FAST])
        .docs(
            "Reads integers of any width in the string at a key.",
            "O(1) for each integer",
            "key [GET encoding offset [GET encoding offset ...]]",
        )
        .reads_key(field::bitfield_ro),
];
