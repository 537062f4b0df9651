//! The names that a file of rows and handlers needs.

pub(super) use kv::facts::{AuditKind, AuditedWords, UNAUDITED, audited, audited_by};
pub(super) use kv::row::flag::*;
pub(super) use kv::row::{
    Equivalent, GeneratedHelp, category, command, data_row, help_row, subcommand,
};
pub(super) use kv::{CommandSpec, Group};
pub(super) use resp::Encoder;

pub(super) use crate::client::ClientId;
pub(super) use crate::connection::blocked::Deferred;
pub(super) use crate::node::Node;

pub(super) use super::reply::*;
pub(super) use super::{
    COMMANDS, EACH_NODE_TIPS, EACH_SHARD_TIPS, NO_EFFECT, after_copies, after_election, alone,
    deferred, in_place, push, read_alone, reporting,
};
