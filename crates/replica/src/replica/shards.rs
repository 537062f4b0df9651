//! The shell's calls for the links to other shards.

use group::Now;
use shards::{Overview, State};

use super::Replica;

impl Replica {
    /// Takes a message from [`Output::links`](crate::Output::links) of a node of any shard.
    pub fn link_message(&mut self, now: Now, bytes: Vec<u8>) {
        self.set_now(now);
        self.gateway.link_message(bytes);
    }

    /// Returns this shard's replicated state.
    #[inline]
    pub fn shards(&self) -> &State {
        self.group.store().shards()
    }

    /// Returns the state of all shards, unless this shard's leader has been silent.
    pub fn shards_overview(&self) -> Option<&Overview> {
        self.gateway.shards_overview()
    }

    /// Returns the peer addresses of the new shards that have told this node that they wait.
    pub fn shards_waiting(&self) -> impl Iterator<Item = &str> {
        self.gateway.shards_waiting()
    }
}
