//! The rows of the command table for geospatial indexes.

use super::{commands, request, search};
use crate::runtime::row::flag::{DENYOOM, MOVABLEKEYS, WRITE};
use crate::runtime::row::{access, category, command, key, keys, keys_after};
use crate::runtime::{CommandSpec, Group, Propagation, ShardRule};
use crate::syntax::KeySpec;

const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::Geo, since)
        .categories(&[category::GEO])
        .level(2)
}

const SOURCE: KeySpec = keys(1, 0, 1, access::READ);

/// The key after STORE or STOREDIST.
const fn stored(keyword: &'static str, start_from: i32) -> KeySpec {
    keys_after(keyword, start_from, 0, 1, access::OVERWRITE)
}

/// The rows of this family.
pub(crate) static ROWS: &[CommandSpec] = &[
    row(1600, "geoadd", -5, "3.2.0")
        .flags(&[DENYOOM])
        .docs(
            "Adds members at positions, or moves them.",
            "O(log N) for each member",
            "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]",
        )
        .writes_key_bounded(key::ALTER, Propagation::Stated, commands::geoadd),
    row(1601, "geopos", -2, "3.2.0")
        .docs(
            "Replies the positions of members.",
            "O(log N) for each member",
            "key [member [member ...]]",
        )
        .reads_key(commands::geopos),
    row(1602, "geodist", -4, "3.2.0")
        .docs(
            "Replies the distance of two members.",
            "O(log N)",
            "key member1 member2 [M|KM|FT|MI]",
        )
        .reads_key(commands::geodist),
    row(1603, "geohash", -2, "3.2.0")
        .docs(
            "Replies the geohashes of members.",
            "O(log N) for each member",
            "key [member [member ...]]",
        )
        .reads_key(commands::geohash),
    row(1604, "geosearch", -7, "6.2.0")
        .docs(
            "Replies the members in a circle, a rectangle or a polygon.",
            "O(N+log M) with N members near the area and M in all",
            "key <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius M|KM|FT|MI | \
             BYBOX width height M|KM|FT|MI> | BYPOLYGON num-vertices longitude latitude \
             [longitude latitude ...]> [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        )
        .reads_key(search::geosearch),
    row(1605, "geosearchstore", -8, "6.2.0")
        .flags(&[WRITE, DENYOOM])
        .keys(&[keys(1, 0, 1, access::OVERWRITE), keys(2, 0, 1, access::READ)])
        .docs(
            "Stores the members in a circle, a rectangle or a polygon.",
            "O(N+log M) with N members near the area and M in all",
            "destination source <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS \
             radius M|KM|FT|MI | BYBOX width height M|KM|FT|MI> | BYPOLYGON num-vertices longitude latitude \
             [longitude latitude ...]> [ASC|DESC] \
             [COUNT count [ANY]] [STOREDIST]",
        )
        .newer_arguments(request::search_store_level)
        .writes(search::geosearchstore),
    row(1606, "georadius", -6, "3.2.0")
        .flags(&[WRITE, DENYOOM, MOVABLEKEYS])
        .keys(&[SOURCE, stored("STORE", 6), stored("STOREDIST", 6)])
        .docs(
            "Replies or stores the members in a circle.",
            "O(N+log M) with N members near the area and M in all",
            "key longitude latitude radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
             [ASC|DESC] [STORE key | STOREDIST key]",
        )
        .deprecated("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")
        .shards(ShardRule::LastStore)
        .writes(search::georadius),
    row(1607, "georadius_ro", -6, "3.2.10")
        .docs(
            "Replies the members in a circle.",
            "O(N+log M) with N members near the area and M in all",
            "key longitude latitude radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
             [ASC|DESC]",
        )
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
        .reads_key(search::georadius_ro),
    row(1608, "georadiusbymember", -5, "3.2.0")
        .flags(&[WRITE, DENYOOM, MOVABLEKEYS])
        .keys(&[SOURCE, stored("STORE", 5), stored("STOREDIST", 5)])
        .docs(
            "Replies or stores the members in a circle around one.",
            "O(N+log M) with N members near the area and M in all",
            "key member radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC] \
             [STORE key | STOREDIST key]",
        )
        .deprecated("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments")
        .shards(ShardRule::LastStore)
        .writes(search::georadiusbymember),
    row(1609, "georadiusbymember_ro", -5, "3.2.10")
        .docs(
            "Replies the members in a circle around one.",
            "O(N+log M) with N members near the area and M in all",
            "key member radius M|KM|FT|MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC]",
        )
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")
        .reads_key(search::georadiusbymember_ro),
];
