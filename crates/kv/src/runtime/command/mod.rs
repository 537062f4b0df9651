//! The description of commands: a row for each, and the table that indexes the rows.

mod equivalent;
pub mod error_text;
pub(crate) mod facts;
mod footprint;
mod request_keys;
pub(crate) mod row;
mod shard_rule;
mod spec;
mod table;

pub use self::footprint::Footprint;
pub(crate) use self::footprint::possible_keys;
pub(crate) use self::request_keys::actual_flags;
pub use self::request_keys::{KeysError, command_keys, command_keys_and_flags};
pub use self::shard_rule::ShardRule;
pub use self::spec::{
    AclCategories, ArgumentsLevel, Bound, CommandFlags, CommandId, CommandSpec, Deprecation, Group,
    Handler, Propagation, ReadHandler, WriteHandler,
};
pub use self::table::CommandTable;
