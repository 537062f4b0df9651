//! Search indexes: replicated definitions, and contents that each node derives from its keys.
//!
//! A write only notes the names of its keys. Their entries then join the index's *queue*, and so does each query. One
//! [`SearchJob`] takes the index and the front of that queue to a thread, where each query gets an immutable view. The
//! query then runs as a job of its own. So it sees exactly the writes before it, and holds up neither writes nor queries.
//!
//! | module | job |
//! |---|---|
//! | `catalogue` | the definitions and aliases |
//! | `workers`, `routes` | all indexes of the node; those that cover a key |
//! | `worker`, `changes` | the queue of one index; the changed keys in it |
//! | `job`, `upkeep`, `answer` | the work on a thread: changes of an index; one query |
//! | `grants`, `tally` | divides the node's account among the queries; counts the bytes in the queues |
//! | `room` | unloads an index that the node's memory cannot hold |
//! | `share`, `join` | the part of one shard in an answer; the reply that the client's node makes of all |
//! | `document` | reads an entry for an index |

mod answer;
mod catalogue;
mod changes;
mod document;
mod grants;
mod job;
mod join;
mod room;
mod routes;
mod share;
mod tally;
mod upkeep;
mod worker;
mod workers;

pub(crate) use self::answer::{Query, write_figures};
pub(crate) use self::catalogue::{Catalogue, IndexName, encode_definition};
pub(crate) use self::document::{covers, is_path};
pub use self::job::{QueryTicket, SearchJob, SearchJobKind};
pub(crate) use self::room::UNLOADED;
pub(crate) use self::share::Portion;
pub use self::share::{Extent, Share};
pub use self::worker::IndexStatus;
pub(crate) use self::workers::Asked;
pub use self::workers::{INDEX_BACKLOG_BYTES, IndexTotals, Workers};

/// The replicated part of the indexes. Their contents are in [`Local`](super::Local).
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    /// A cache of the system tables.
    pub(crate) catalogue: Catalogue,
}
