//! The commands that belong to no single type, and the table of all commands of this crate.
//!
//! [`crate::types`] has the commands of each type, and shows how to write a handler. A handler gets
//! the arguments as they were typed, with the name in front and the arity checked. It encodes
//! exactly one reply. The rows of the handlers in this folder are in [`rows`].
//!
//! Crate `replica` adds the session commands at compile time. It gives the whole table to each
//! store, because scripts and ACL rules can name any command.
//!
//! # Numbers
//!
//! The log and the peer protocol identify a command by number. Never change or reuse a number. A
//! new command takes the next free number in its family's range. A test in crate `replica` pins all
//! assigned numbers.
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
//! | 1700–1749 | `SENTINEL` |
//! | 1800–1849 | JSON |
//! | 1850–1869 | streams of Redis 8 |
//! | 1870–1899 | digests of strings, and `COMMANDLOG` |
//! | 1900–1959 | search |
//! | 1960–1979 | Bloom filters |

mod common;
mod dump;
mod early_refusal;
mod expire;
mod feeds;
mod functions;
mod keys;
mod migrate;
mod rows;
pub(crate) mod scan;
mod scripts;
mod search;
mod server_data;
mod settings;
mod slots;
mod sort;
mod sources;
mod turn;

#[cfg(test)]
mod tests;

use crate::runtime::{CommandId, CommandSpec, CommandTable, WriteHandler};
use crate::types::{bitmap, bloom, geo, hash, hyperloglog, json, list, set, stream, string, zset};

pub use self::common::{SHARD_COMMON, changes_common_state};
pub use self::early_refusal::early_refusal;
pub use self::feeds::SHARD_FEED;
pub(crate) use self::feeds::adopt_feeds;
pub use self::migrate::{MIGRATE_DELETE, MIGRATE_READ};
pub use self::rows::quorate::{SHARD_LOAN, SHARD_STEP};
pub use self::rows::sources::{REPORT, STEP};
pub use self::scan::cursor;
pub use self::search::{check_definition, index_request};
pub use self::sources::{LOGIN_SETTINGS, advance_args, is_login, json_version_args};

/// Returns the handler with which every replica runs a read that computes its keys.
pub(crate) fn applied_form(spec: &CommandSpec) -> Option<WriteHandler> {
    Some(match spec.name {
        "eval_ro" => scripts::apply_eval_read_only,
        "evalsha_ro" => scripts::apply_evalsha_read_only,
        "fcall_ro" => functions::apply_call_read_only,
        "sort_ro" => sort::apply_sort_read_only,
        _ => return None,
    })
}

/// Each family's first number, last number and rows, in ascending order.
static FAMILIES: &[(u16, u16, &[CommandSpec])] = &[
    (100, 199, string::ROWS),
    (200, 299, rows::keys::ROWS),
    (400, 499, rows::server::ROWS),
    (400, 499, rows::sources::ROWS),
    (500, 599, rows::pubsub::ROWS),
    (700, 749, rows::cluster::ROWS),
    (750, 799, rows::quorate::ROWS),
    (800, 899, rows::scripting::ROWS),
    (900, 999, list::ROWS),
    (1000, 1099, hash::ROWS),
    (1100, 1199, set::ROWS),
    (1200, 1299, zset::ROWS),
    (1300, 1399, stream::ROWS),
    (1400, 1499, bitmap::ROWS),
    (1500, 1599, hyperloglog::ROWS),
    (1600, 1699, geo::ROWS),
    (1800, 1849, json::ROWS),
    (1850, 1869, stream::REDIS_8_ROWS),
    (1870, 1899, string::DIGEST_ROWS),
    (1900, 1959, search::ROWS),
    (1960, 1979, bloom::ROWS),
];

/// The commands that this crate executes.
pub static DATA_COMMANDS: CommandTable = CommandTable::of_families(FAMILIES).with_unnamed(&[
    &STEP,
    &REPORT,
    &SHARD_STEP,
    &SHARD_COMMON,
    &SHARD_FEED,
    &SHARD_LOAN,
    &MIGRATE_READ,
    &MIGRATE_DELETE,
]);

/// Finds one of the [`DATA_COMMANDS`] by name.
#[must_use]
pub fn lookup(name: &[u8]) -> Option<&'static CommandSpec> {
    DATA_COMMANDS.lookup(name)
}

/// Finds a request's command among the [`DATA_COMMANDS`].
#[must_use]
pub fn lookup_request(args: &[&[u8]]) -> Option<&'static CommandSpec> {
    DATA_COMMANDS.lookup_request(args)
}

/// Finds one of the [`DATA_COMMANDS`] by number.
#[must_use]
pub fn by_id(id: CommandId) -> Option<&'static CommandSpec> {
    DATA_COMMANDS.by_id(id)
}

/// Copies a row of [`DATA_COMMANDS`], for a container that also has session subcommands.
/// `container` is empty for the container's own row.
///
/// # Panics
/// If the row does not exist.
pub const fn data_row(container: &str, name: &str) -> CommandSpec {
    let top = if container.is_empty() {
        name
    } else {
        container
    };
    let top = DATA_COMMANDS.find(top.as_bytes()).expect("a data command");
    let row = match container.is_empty() {
        true => top,
        false => top.subcommand(name.as_bytes()).expect("a data subcommand"),
    };
    CommandSpec { ..*row }
}
