//! The relay, sans-IO: it lets any node of a sharded cluster serve any key to a plain client.
//!
//! The client's own session still checks each request, queues transactions, and runs the commands without keys.
//! It gives the others to the [`Relay`], which follows `MOVED` and puts the replies in order. The relay has two ways
//! to each shard, its own included:
//!
//! - A *lane* takes the writes of all clients, as numbered batches. Every replica of the shard makes their replies,
//!   and keeps them as [`Reports`].
//! - Each client has an *inner connection* for its reads. At its far end, an [`Endpoint`] feeds an ordinary session.
//!
//! # Promises
//!
//! - **Order.** Replies keep the order of the requests, and effects keep it as the [`PipelineOrder`] says. A command
//!   without keys, a transaction and a blocking command keep their place among all others. A long pipeline borrows
//!   its keys to one shard if that order would take many rounds. They are at home again before the replies leave.
//!   Adjacent reads borrow nothing, and share two rounds instead.
//! - **Any keys.** An operation whose keys are in several shards [borrows](shards::loans) them, and runs on one of them.
//!   A read that treats each key separately asks their shards instead, and then has them confirm their replies.
//! - **Exactly once.** A lane sends a batch again through another node, and the log applies it once. Waits and
//!   watches belong to the relay. So the death of any other node is a pause, while each shard has its majority.
//! - **Sidecars.** Their numbered requests run in a *branch* of their session in each shard. Another node can fence
//!   those, and learns their [`Outcomes`]. So the death of this node is a pause too.
//! - **Bounds.** Each client has a window of requests, and each inner connection one of replies. So a slow client
//!   or shard holds up nobody else. Large replies to reads wait at their shard until the client has read earlier ones.
//!
//! MIGRATE, and a transaction with a search, use inner connections. If the far node dies, such a write gets
//! `UNCERTAIN`. The client is then disconnected, because its next write could overtake that one. If the far node
//! itself answers `UNCERTAIN`, the client's later writes and watches stay on that connection, for the same reason.
//!
//! # What goes where
//!
//! A module uses only those below it in this table.
//!
//! | module | job |
//! |---|---|
//! | `relay`, `request` | the clients of this node, and the events that concern them; one request with the facts of its session |
//! | `client/` | one client's requests in flight: their way, redirects, failures, order |
//! | `job/` | cuts one request into parts for the shards, and joins their replies |
//! | `lanes`, `lane/` | the batches and waits of each shard, and the node that takes them |
//! | `endpoint/` | the far ends of other nodes' inner connections and lanes |
//! | `reports`, `outcomes` | the replies that every replica keeps for relays; those that a resumed session collects |
//! | `gateways` | the channels to other nodes, and the choice of one for reads |
//! | `routes`, `heard`, `lent`, `scripts` | the believed owner of each slot; the shards that answer; the keys that are probably lent or in use; the sources of recent scripts |
//! | `successors` | guesses the next keys of a script that numbers them |
//! | `channel` | a reliable stream of frames over links, which may lose, repeat and reorder packets |
//! | `wire`, `tracking` | the messages of lanes; those of client-side caches |
//! | `replies` | finds the ends of replies without decoding them |
//! | `table` | clients and sessions in an array |

mod channel;
mod client;
mod endpoint;
mod gateways;
mod heard;
mod job;
mod lane;
mod lanes;
mod lent;
mod outcomes;
mod relay;
mod replies;
mod reports;
mod request;
mod routes;
mod scripts;
mod successors;
mod table;
mod tracking;
mod wire;

pub use channel::{Context, Packet, Place};
pub use endpoint::{
    Activity, Endpoint, Log, ReplyRoom, Sessions, Verdict, cover_note, listing_note,
};
pub use job::{
    MIGRATED_KEY_CHANGED, Operation, PipelineOrder, TARGET_REFUSED_KEY, is_split, migrates_keys,
    spans_shards,
};
pub use lane::PopEvent;
pub use outcomes::{Fate, News, Outcome, Outcomes};
pub use relay::{Clients, Counts, Relay};
pub use replies::{NO_BRANCH, SCRIPT_ERROR, split_array};
pub use reports::{FORGOTTEN_US, KEPT_BYTES_MAX, Reports};
pub use request::{Numbering, Pipelining, Request, Session};
pub use tracking::{Changes, TrackedKeys, Tracking};
