//! The limits on output, which follow the node's free memory.

use group::{Config, MemorySample};

use super::{Gateway, Node};
use crate::client::HostStats;
use crate::connection::output_limits::{OutputLimits, OutputRoom};

#[derive(Debug)]
pub(crate) struct Room {
    pub(crate) limits: OutputLimits,
    pub(crate) free: OutputRoom,
    reply_bytes_max: usize,
}

impl Room {
    pub(super) fn new(config: &Config) -> Self {
        Room {
            limits: OutputLimits::new(config.output_bytes_max),
            free: OutputRoom::default(),
            reply_bytes_max: OutputRoom::default().one_reply_bytes_max(0),
        }
    }
}

impl Gateway {
    /// Returns the size above which one reply is given up.
    #[inline]
    pub(crate) fn reply_bytes_max(&self) -> usize {
        self.room.reply_bytes_max
    }
}

impl Node<'_> {
    /// Takes figures about the host, for INFO and for the limit on a reply.
    pub fn set_host_stats(&mut self, host: HostStats) {
        let gateway = &mut *self.gateway;
        gateway
            .room
            .free
            .set_host(&host, &gateway.connections.account);
        gateway.stats.host = host;
        self.limit_output();
    }

    /// Takes a measurement of the free memory. It counts from the next tick on.
    pub fn set_memory_sample(&mut self, sample: MemorySample) {
        let gateway = &mut *self.gateway;
        gateway
            .room
            .free
            .set_sample(sample, &gateway.connections.account);
    }

    /// Sets the limits that follow the free memory, and makes room for the requests that have waited too long.
    pub(crate) fn limit_output(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let room = gateway.room.free;
        gateway.room.reply_bytes_max = room.one_reply_bytes_max(store.data_bytes());
        let chosen = gateway
            .settings
            .account_limit
            .bytes(store.setting(&kv::MAXMEMORY));
        gateway.connections.account.bytes_max = chosen.unwrap_or(room.account_bytes_max());
        // Kept replies must not keep the account short after its limit has fallen.
        (gateway.sidecars.kept).trim(gateway.connections.account.sessions_bytes_max());
        gateway.connections.account.kept_bytes = gateway.sidecars.kept.bytes();
        let now_us = gateway.now.mono_us;
        let starved_us =
            (gateway.reads.starved_us(now_us)).max(gateway.blocked.held.starved_us(now_us));
        if starved_us > gateway.timeout_us() {
            let reason = "other clients' requests wait for room within maxmemory-clients";
            let bytes_max = gateway.connections.account.short_bytes();
            gateway.connections.evict(bytes_max, reason);
        }
    }
}
