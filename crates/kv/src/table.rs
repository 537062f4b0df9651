//! The command table.
//!
//! The session layer validates requests against this table, and the log stores its command numbers.
//! COMMAND, the ACL categories, the prompt's hints and `docs/commands.md` are generated from it.
//! Clients rely on arity, flags, key positions and categories, so a test compares these with
//! redis-server 7.0.15.
//!
//! # Numbers
//!
//! The log and the peer protocol identify a command by number. Never change or reuse a number. A
//! new command takes the next free number in its family's range. `tests/table.rs` pins all assigned
//! numbers.
//!
//! | numbers | family |
//! | --- | --- |
//! | 100–199 | strings |
//! | 200–299 | keys of every type |
//! | 300–399 | connections |
//! | 400–499 | the server |
//! | 500–599 | publish/subscribe |
//! | 600–699 | transactions |
//! | 700–749 | the cluster |
//! | 750–799 | `QUORATE` |
//! | 800–899 | scripts and functions |
//! | 900–999 | lists |
//! | 1000–1099 | hashes |
//! | 1100–1199 | sets |
//! | 1200–1299 | sorted sets |
//! | 1300–1399 | streams |
//! | 1400–1499 | bitmaps |
//! | 1500–1599 | HyperLogLogs |
//! | 1600–1699 | geospatial indexes |

mod cluster;
mod connection;
mod keys;
mod pubsub;
mod quorate;
pub(crate) mod row;
mod scripting;
mod server;
mod transactions;

use crate::command::{CommandId, CommandSpec};
use crate::types::{bitmap, geo, hash, hyperloglog, list, set, stream, string, zset};

/// Each family's first number, last number and rows, in ascending order.
static FAMILIES: &[(u16, u16, &[CommandSpec])] = &[
    (100, 199, string::ROWS),
    (200, 299, keys::ROWS),
    (300, 399, connection::ROWS),
    (400, 499, server::ROWS),
    (500, 599, pubsub::ROWS),
    (600, 699, transactions::ROWS),
    (700, 749, cluster::ROWS),
    (750, 799, quorate::ROWS),
    (800, 899, scripting::ROWS),
    (900, 999, list::ROWS),
    (1000, 1099, hash::ROWS),
    (1100, 1199, set::ROWS),
    (1200, 1299, zset::ROWS),
    (1300, 1399, stream::ROWS),
    (1400, 1499, bitmap::ROWS),
    (1500, 1599, hyperloglog::ROWS),
    (1600, 1699, geo::ROWS),
];

/// The number of commands, excluding subcommands.
const COMMAND_COUNT: usize = count_commands();
/// One more than the largest number in use.
const ID_LIMIT: usize = 1_700;
/// The size of the hash table: a power of two, large enough to keep probes short.
const SLOT_COUNT: usize = 1024;
/// The length of the longest name: nothing longer needs to be hashed.
const NAME_BYTES_MAX: usize = longest_name();
/// A slot without a command.
const VACANT: u16 = u16::MAX;

/// The commands in the order of their names.
static SORTED: [&CommandSpec; COMMAND_COUNT] = sort_commands();
/// Commands and subcommands by number.
static BY_ID: [Option<&CommandSpec>; ID_LIMIT] = index_by_id();
/// An open-addressing hash table from lower-case names to indexes into [`SORTED`].
static BY_NAME: [u16; SLOT_COUNT] = index_by_name();

/// Finds a command by name, ignoring case.
#[must_use]
pub fn lookup(name: &[u8]) -> Option<&'static CommandSpec> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let mut slot = hash_name(name) % SLOT_COUNT;
    loop {
        let place = BY_NAME[slot];
        if place == VACANT {
            return None;
        }
        let spec = SORTED[usize::from(place)];
        if spec.name.as_bytes().eq_ignore_ascii_case(name) {
            return Some(spec);
        }
        slot = (slot + 1) % SLOT_COUNT;
    }
}

/// Finds a subcommand of `container` by name, ignoring case.
#[must_use]
pub fn lookup_subcommand(container: &CommandSpec, name: &[u8]) -> Option<&'static CommandSpec> {
    container
        .subcommands
        .iter()
        .find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Finds the command of a request. For a container, finds the subcommand named by the second
/// argument.
#[must_use]
pub fn lookup_request(args: &[&[u8]]) -> Option<&'static CommandSpec> {
    let command = lookup(args.first()?)?;
    match args.get(1) {
        Some(name) if !command.subcommands.is_empty() => lookup_subcommand(command, name),
        _ => Some(command),
    }
}

/// Finds a command by its full name, such as `get` or `config|set`, ignoring case.
#[must_use]
pub fn lookup_full_name(full_name: &[u8]) -> Option<&'static CommandSpec> {
    match full_name.iter().position(|&byte| byte == b'|') {
        Some(bar) => lookup_subcommand(lookup(&full_name[..bar])?, &full_name[bar + 1..]),
        None => lookup(full_name),
    }
}

/// Finds a command or subcommand by number.
#[must_use]
pub fn by_id(id: CommandId) -> Option<&'static CommandSpec> {
    BY_ID.get(usize::from(id.0)).copied().flatten()
}

/// All commands in the order of their names, without the subcommands.
pub fn all() -> impl ExactSizeIterator<Item = &'static CommandSpec> {
    SORTED.iter().copied()
}

/// FNV-1a over the lower-case name.
const fn hash_name(name: &[u8]) -> usize {
    let mut hash: u32 = 0x811c_9dc5;
    let mut at = 0;
    while at < name.len() {
        hash = (hash ^ name[at].to_ascii_lowercase() as u32).wrapping_mul(0x0100_0193);
        at += 1;
    }
    (hash ^ (hash >> 16)) as usize
}

const fn count_commands() -> usize {
    let mut count = 0;
    let mut family = 0;
    while family < FAMILIES.len() {
        count += FAMILIES[family].2.len();
        family += 1;
    }
    count
}

const fn longest_name() -> usize {
    let mut longest = 0;
    let mut place = 0;
    while place < COMMAND_COUNT {
        if SORTED[place].name.len() > longest {
            longest = SORTED[place].name.len();
        }
        place += 1;
    }
    longest
}

const fn sort_commands() -> [&'static CommandSpec; COMMAND_COUNT] {
    let mut sorted = [&FAMILIES[0].2[0]; COMMAND_COUNT];
    let mut count = 0;
    let mut family = 0;
    while family < FAMILIES.len() {
        let (first, last, rows) = FAMILIES[family];
        let mut row = 0;
        while row < rows.len() {
            let spec = &rows[row];
            check_numbers(spec, first, last);
            let mut place = count;
            while place > 0 && is_before(spec.name, sorted[place - 1].name) {
                sorted[place] = sorted[place - 1];
                place -= 1;
            }
            sorted[place] = spec;
            count += 1;
            row += 1;
        }
        family += 1;
    }
    sorted
}

const fn check_numbers(spec: &CommandSpec, first: u16, last: u16) {
    let is_mine = first <= spec.id.0 && spec.id.0 <= last;
    assert!(is_mine, "a command has a number of another family");
    let mut sub = 0;
    while sub < spec.subcommands.len() {
        check_numbers(&spec.subcommands[sub], first, last);
        sub += 1;
    }
}

const fn is_before(left: &str, right: &str) -> bool {
    let (left, right) = (left.as_bytes(), right.as_bytes());
    let mut at = 0;
    while at < left.len() && at < right.len() {
        if left[at] != right[at] {
            return left[at] < right[at];
        }
        at += 1;
    }
    left.len() < right.len()
}

const fn index_by_id() -> [Option<&'static CommandSpec>; ID_LIMIT] {
    let mut index = [None; ID_LIMIT];
    enter(&mut index, &crate::users::CHANGE);
    let mut place = 0;
    while place < SORTED.len() {
        let spec = SORTED[place];
        enter(&mut index, spec);
        let mut sub = 0;
        while sub < spec.subcommands.len() {
            enter(&mut index, &spec.subcommands[sub]);
            sub += 1;
        }
        place += 1;
    }
    index
}

const fn enter(index: &mut [Option<&'static CommandSpec>; ID_LIMIT], spec: &'static CommandSpec) {
    let id = spec.id.0 as usize;
    assert!(index[id].is_none(), "two commands have one number");
    index[id] = Some(spec);
}

const fn index_by_name() -> [u16; SLOT_COUNT] {
    let mut index = [VACANT; SLOT_COUNT];
    let mut place = 0;
    while place < SORTED.len() {
        let mut slot = hash_name(SORTED[place].name.as_bytes()) % SLOT_COUNT;
        while index[slot] != VACANT {
            slot = (slot + 1) % SLOT_COUNT;
        }
        index[slot] = place as u16;
        place += 1;
    }
    index
}
