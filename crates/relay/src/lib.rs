//! The relay, sans-IO: it lets any node of a sharded cluster serve any key to a plain client.
//!
//! The client's own session still checks each request, queues transactions, and runs the commands without keys.
//! It gives the others to the [`Relay`], which opens an *inner connection* to a node of each shard that the
//! client needs, its own included. There an [`Endpoint`] feeds an ordinary session. The relay follows `MOVED`,
//! and puts the replies in order.
//!
//! # Promises
//!
//! - **Order.** Replies keep the order of the requests, and effects keep it within a slot. A command without
//!   keys waits for all earlier ones, and holds the later ones.
//! - **At most once.** The relay sends a write again only if the far node has said that it did not run. If that
//!   node dies instead, the write gets `UNCERTAIN`. The client is then disconnected, because its next write could
//!   overtake that one. Reads go to another node.
//! - **Pauses, not errors.** The far node is a follower if possible, so it outlives a leader's death. A node that
//!   stops answers its running requests, and hands the others back.
//! - **Bounds.** Each client has a window of requests, and each inner connection one of replies. So a slow client
//!   or shard holds up nobody else. Large replies to reads wait at their shard until the client has read earlier ones.
//!
//! # What goes where
//!
//! A module uses only those below it in this table.
//!
//! | module | job |
//! |---|---|
//! | `relay` | the clients of this node, and the events that concern them |
//! | `endpoint` | the far ends of other nodes' inner connections |
//! | `client/` | one client's requests in flight: sending, redirects, failures, order |
//! | `job/` | cuts one request into parts for the shards, and joins their replies |
//! | `gateways` | chooses the node of each shard, and keeps a channel to it |
//! | `routes`, `scripts` | the believed owner of each slot; the sources of recent scripts |
//! | `channel` | a reliable stream of frames over links, which may lose, repeat and reorder packets |
//! | `replies` | finds the ends of replies without decoding them |

mod channel;
mod client;
mod endpoint;
mod gateways;
mod job;
mod relay;
mod replies;
mod routes;
mod scripts;

pub use channel::{Context, Packet, Place};
pub use endpoint::{Activity, Endpoint, Sessions};
pub use job::{Operation, is_split, spans_shards};
pub use relay::{Clients, Relay, Request};
pub use replies::SCRIPT_ERROR;
