//! The shell's calls for the links to other shards.

use std::collections::BTreeMap;

use group::Now;
use shards::{Overview, Protection, ShardId, State};

use super::Replica;

impl Replica {
    /// Gives the agent its turn. Returns true if that calls for another round.
    #[inline]
    pub(super) fn run_agent(&mut self) -> bool {
        let has_written = self.node().run_agent();
        let awaited_ms = self.gateway.sharded.agent.awaited_time_ms();
        awaited_ms.is_some_and(|it| self.group.hasten_time(it)) || has_written
    }

    /// Takes a message from [`Output::links`](crate::Output::links) of a node of any shard.
    pub fn link_message(&mut self, now: Now, bytes: Vec<u8>) {
        self.set_now(now);
        self.gateway.link_message(bytes);
    }

    /// Like [`peer_sending`](Self::peer_sending), for the link from a peer address.
    pub fn link_sending(&mut self, now: Now, address: &str, message_bytes: usize) {
        self.set_now(now);
        self.gateway.link_sending(address, message_bytes);
    }

    /// Reports that the link to a peer address has broken. `is_gone` is true if the connection was refused, so that
    /// no process listens there. Without this call, the relay notices a dead node only by its silence.
    pub fn link_broken(&mut self, now: Now, address: String, is_gone: bool) {
        self.set_now(now);
        self.gateway.sharded.link_broken(address, is_gone);
    }

    /// Reports how the shell protects the client ports. A new shard must protect its own as well.
    pub fn set_protection(&mut self, protection: Protection) {
        self.gateway.sharded.agent.terms_mut().protection = protection;
    }

    /// Returns the shards that promise less than another, each with the name of such a setting. Only a leader
    /// knows them.
    pub fn weak_shards(&self) -> impl Iterator<Item = (ShardId, &'static str)> {
        self.gateway.sharded.agent.weak_shards()
    }

    /// Sends a text about this shard to nodes of other shards, for their status. It may be lost.
    pub fn send_bulletin(&mut self, addresses: &[String], text: &str) {
        self.gateway.send_bulletin(&self.group, addresses, text);
    }

    /// Takes the newest bulletin of each shard that has sent one since the last call.
    pub fn take_bulletins(&mut self) -> BTreeMap<ShardId, String> {
        self.gateway.sharded.take_bulletins()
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
