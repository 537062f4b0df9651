//! The judges of a cluster with several shards.
//!
//! Each shard keeps the judges of a single cluster for its Raft and its replicas. The judges here compare
//! the shards with each other, and the clients' replies with the shards. A *group* is one Raft group of
//! the run, by its index. A shard that was replaced has had several.
//!
//! | module | property | when |
//! |---|---|---|
//! | `owners` | one owner of a slot, one server of a key, hand-over, stranded wait | every committed entry |
//! | `pauses` | a fault explains each error | every relayed reply |
//! | `keyspace` | whole keyspace, watch | end of the run |
//! | `queues`, `deliveries`, `users`, `feed`, `bank`, `replacement`, `searches` | the same names | end of the run |
//! | `follower`, `contents` | none: they replay a shard's committed log, and read its keys | |

pub mod bank;
mod contents;
pub mod deliveries;
pub mod feed;
mod follower;
pub mod keyspace;
mod owners;
pub mod pauses;
pub mod queues;
pub mod replacement;
pub mod searches;
pub mod users;

use crate::history::{History, Operation, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::evidence::describe;

pub use self::owners::Owners;

/// The node numbers that each group has in histories and traces. Some are for members that join.
pub const NODES_PER_GROUP: usize = 6;

/// Returns the group that an operation was sent to.
fn group_of(operation: &Operation) -> usize {
    (operation.node as usize - 1) / NODES_PER_GROUP
}

/// Returns the operations whose first command has this name, each with its number.
fn named<'a>(history: &'a History, name: &'a str) -> impl Iterator<Item = (usize, &'a Operation)> {
    let operations = history.operations.iter().enumerate();
    operations.filter(move |(_, it)| it.commands[0][0] == name.as_bytes())
}

/// Returns the last reply of an operation that was executed without an error, and the time of that reply.
fn success(operation: &Operation) -> Option<(&Reply, u64)> {
    let Outcome::Done(replies) = &operation.outcome else {
        return None;
    };
    let reply = replies.last().filter(|it| !matches!(it, Reply::Error(_)));
    reply.zip(operation.completed_us)
}

/// Returns true if a shard was lost between two times.
fn spans_loss(lost_us: Option<u64>, from_us: u64, to_us: u64) -> bool {
    lost_us.is_some_and(|it| (from_us..=to_us).contains(&it))
}

fn broken(property: &'static str, what: &str, history: &History, op: usize) -> Violation {
    let detail = format!("{what}: {}", describe(history, op));
    Violation { property, detail }
}
