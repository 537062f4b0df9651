//! Passes the messages between shards to the agent, the relay, or the questions to all shards.

use group::{Config, Group};

use super::all_shards::FOR_ALL_SHARDS;
use super::{Sharded, is_displaced};

/// The last byte of a message on a link names its receiver.
const FOR_AGENT: u8 = 0;
pub(super) const FOR_RELAY: u8 = 1;

/// The most bytes of messages that wait for the end of a long command. Later ones are lost.
const INBOX_BYTES_MAX: usize = 64 << 20;

/// The relay's messages wait this long for a receipt. Links may lose messages, so the relay repeats them.
const LINKS_KEPT_US: u64 = 1_000_000;

impl Sharded {
    /// Takes a message of another shard.
    pub(crate) fn receive(&mut self, config: &Config, mut bytes: Vec<u8>) {
        match bytes.pop() {
            Some(FOR_AGENT) if self.inbox_bytes < INBOX_BYTES_MAX => {
                self.inbox_bytes += bytes.len();
                self.inbox.push_back(bytes);
            }
            Some(FOR_ALL_SHARDS) => self.all_shards.receive(&bytes),
            Some(FOR_RELAY) => (self.relaying(config).inbox).extend(relay::Packet::decode(&bytes)),
            _ => {}
        }
    }

    /// Notes that bytes of an unfinished message have come from a peer address.
    pub(crate) fn link_sending(&mut self, address: &str, now_us: u64) {
        if let Some(relaying) = &mut self.relaying {
            relaying.relay.link_sending(address, now_us);
            relaying.endpoint.link_sending(address, now_us);
        }
    }

    /// Notes that the link to a peer address has broken. `is_gone` is true if the connection was refused, so that
    /// no process listens there. Without this call, the relay notices a dead node only by its silence.
    pub fn link_broken(&mut self, address: String, is_gone: bool) {
        if let Some(relaying) = &mut self.relaying {
            relaying.broken.push((address, is_gone));
        }
    }

    /// Takes the messages of a turn. Those of the relay stay while it has been waiting for a receipt.
    #[inline]
    pub(crate) fn take_links(
        &mut self,
        group: &Group,
        receipt_wait_us: Option<u64>,
        out: &mut Vec<(String, Vec<u8>)>,
    ) {
        // The requests of a group that may be a copy would outdate the original's.
        let relayed = self.relaying.as_mut().map(|it| &mut it.links);
        for links in relayed.into_iter().chain([&mut self.all_shards.links]) {
            if !links.is_empty() && is_displaced(group) {
                links.clear();
            }
        }
        for (_, message) in &mut self.links {
            message.push(FOR_AGENT);
        }
        out.append(&mut self.links);
        if let Some(relaying) = &mut self.relaying {
            match receipt_wait_us {
                None => out.append(&mut relaying.links),
                Some(wait_us) if wait_us > LINKS_KEPT_US => relaying.links.clear(),
                Some(_) => {}
            }
        }
        out.append(&mut self.all_shards.links);
    }
}
