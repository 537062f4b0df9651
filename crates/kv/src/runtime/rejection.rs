//! The reasons why the store does not run a command, or undoes it.
//!
//! The parts of a node decide by the variant, and never by the text, because a script can return any text.

use resp::{Encoder, Protocol};
use thiserror::Error;

use super::routing::{Misses, Refusal};

/// The reason why a command has had no effect.
///
/// The texts are the replies. Relays of the last release read those of a move and a miss, so they must not change.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    /// Another shard serves the slot, and has a node with this direct address.
    #[error("MOVED {slot} {address}")]
    Moved { slot: u16, address: String },
    /// Other shards have some of its keys. Only a relay gets this.
    #[error("{}", .0.encode())]
    Missed(Box<Misses>),
    /// It is a query that its node has accepted before it knew of shards.
    #[error(
        "TRYAGAIN the cluster has just got its second shard, nothing was read; repeat the command"
    )]
    OneShardOnly,
    /// No shard may run it.
    #[error("{0}")]
    Refused(Refusal),
    /// This shard does not serve it now, and knows of none that does.
    #[error("{0}")]
    Unserved(String),
    /// Its script has called a command that a sharded cluster refuses there.
    #[error("{0}")]
    CallRefused(Refusal),
    /// It has exceeded a limit, or has failed in another way that is its own.
    #[error("{0}")]
    Failed(String),
}

impl Rejection {
    /// Returns a miss that names nothing. The relay only sends its request again.
    pub fn empty_miss() -> Rejection {
        Rejection::Missed(Box::default())
    }

    /// Returns true if a relay sends the request again, so that its client never sees this.
    pub fn is_elsewhere(&self) -> bool {
        matches!(self, Rejection::Moved { .. } | Rejection::Missed(_))
    }

    #[cold]
    pub fn write(&self, out: &mut Encoder<'_>) {
        if !out.is_discarding() {
            out.error(self.to_string());
        }
    }

    /// Returns the encoded reply, which is the same in both protocols.
    pub fn reply(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        self.write(&mut Encoder::new(&mut reply, Protocol::Resp2));
        reply
    }
}
