//! The rows of the command table for Bloom filters.

use super::{add, chunks, read};
use crate::runtime::row::flag::{DENYOOM, FAST};
use crate::runtime::row::{category, command, key};
use crate::runtime::{CommandSpec, Group, Propagation};

const EACH_ITEM: &str = "O(K) for each item, K being the number of hashes of all layers";
const LAYERS: &str = "O(L), L being the number of layers";
const CHUNK: &str = "O(N), N being the size of the chunk";

/// Redis has these commands without a separate module from 8.0 on.
const fn row(id: u16, name: &'static str, arity: i32) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Bloom, "8.0.0")
        .categories(&[category::BLOOM])
        .level(levels::BLOOM)
}

/// The rows of this family. No write has a `Bound`: one short item can add a large layer.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1960, "bf.reserve", -4)
        .flags(&[DENYOOM, FAST])
        .docs(
            "Creates an empty Bloom filter.",
            "O(N), N being the capacity",
            "key error_rate capacity [EXPANSION expansion] [NONSCALING]",
        )
        .writes_key(key::EXTEND, Propagation::Stated, add::reserve),
    row(1961, "bf.add", 3)
        .flags(&[DENYOOM])
        .docs("Adds an item to a Bloom filter.", EACH_ITEM, "key item")
        .writes_key(key::EXTEND, Propagation::Stated, add::add),
    row(1962, "bf.madd", -3)
        .flags(&[DENYOOM])
        .docs(
            "Adds items to a Bloom filter.",
            EACH_ITEM,
            "key item [item ...]",
        )
        .writes_key(key::EXTEND, Propagation::Stated, add::madd),
    row(1963, "bf.insert", -4)
        .flags(&[DENYOOM])
        .docs(
            "Adds items to a Bloom filter, and chooses the size of a new one.",
            EACH_ITEM,
            "key [CAPACITY capacity] [ERROR error_rate] [EXPANSION expansion] [NOCREATE] \
             [NONSCALING] ITEMS item [item ...]",
        )
        .writes_key(key::EXTEND, Propagation::Stated, add::insert),
    row(1964, "bf.exists", 3)
        .docs(
            "Tells whether a Bloom filter may have an item.",
            EACH_ITEM,
            "key item",
        )
        .reads_key(read::exists),
    row(1965, "bf.mexists", -3)
        .docs(
            "Tells for several items whether a Bloom filter may have them.",
            EACH_ITEM,
            "key item [item ...]",
        )
        .reads_key(read::mexists),
    row(1966, "bf.info", -2)
        .flags(&[FAST])
        .docs(
            "Describes a Bloom filter.",
            LAYERS,
            "key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]",
        )
        .reads_key(read::info),
    row(1967, "bf.card", 2)
        .flags(&[FAST])
        .docs(
            "Returns the number of items that were new to a Bloom filter.",
            LAYERS,
            "key",
        )
        .reads_key(read::card),
    row(1968, "bf.scandump", 3)
        .docs(
            "Returns the next chunk of a Bloom filter.",
            CHUNK,
            "key iterator",
        )
        .reads_key(chunks::scandump),
    row(1969, "bf.loadchunk", 4)
        .flags(&[DENYOOM])
        .docs(
            "Stores a chunk that BF.SCANDUMP has returned.",
            CHUNK,
            "key iterator data",
        )
        .writes_key(key::ALTER, Propagation::Request, chunks::loadchunk),
    row(1970, "bf.debug", 2)
        .docs("Describes the layers of a Bloom filter.", LAYERS, "key")
        .reads_key(read::debug),
];
