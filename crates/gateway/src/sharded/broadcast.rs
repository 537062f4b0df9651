//! Exchanges the messages of PUBLISH and SPUBLISH with the other shards: see [`shards::Broadcast`].

use group::Group;
use kv::Store;
use raft::Random;
use shards::{Broadcast, Published};

use super::{GroupHost, Sharded};
use crate::connection::Connections;
use crate::watch::Watchers;

/// The two streams of messages. That of SPUBLISH is `true`.
const STREAMS: [bool; 2] = [false, true];

impl Sharded {
    /// Delivers the messages of other shards, and sends this shard's.
    pub(crate) fn run_broadcast(
        &mut self,
        group: &Group,
        (watchers, connections): (&mut Watchers, &mut Connections),
        now_us: u64,
    ) {
        let (pubsub, state) = (&mut watchers.pubsub, group.store().shards());
        let oldest_us = now_us.saturating_sub(group.config().request_timeout_ms * 1_000);
        let held_us = pubsub.subscribing.since_us(connections, oldest_us);
        for sharded in STREAMS {
            let broadcast = self.broadcast(sharded);
            broadcast.hold(held_us);
            broadcast.serve(state, group.is_current() && group.keeps_up(), now_us);
            let deliver = |channel: &[u8], message: &[u8]| {
                pubsub.pass_on(connections, sharded, channel, message);
            };
            if !pubsub.has_listeners(sharded) {
                broadcast.stop_listening();
            } else if !broadcast.listen(state, now_us, deliver) {
                pubsub.disconnect_listeners(connections, sharded);
            }
        }
        (self.links).extend(self.agent.take_broadcast(&GroupHost(group)));
    }

    /// Keeps the messages of a complete entry of a sharded cluster for the other shards.
    pub(crate) fn keep_published(
        &mut self,
        store: &Store,
        watchers: &mut Watchers,
        random: &mut Random,
        now_us: u64,
    ) {
        let pubsub = &mut watchers.pubsub;
        if pubsub.published[0].is_none() && pubsub.reported.counts().next().is_some() {
            // These subscribers are older than the shards.
            self.all_shards.announcer.note(None, random, now_us);
        }
        for sharded in STREAMS {
            let broadcast = self.broadcast(sharded);
            let published = pubsub.published[usize::from(sharded)].replace(Published::default());
            if published.is_none() && pubsub.has_listeners(sharded) {
                broadcast.inherit_subscribers();
            }
            broadcast.end_entry(store.shards(), store.applied(), published, now_us);
        }
    }

    /// Follows a snapshot, which has skipped messages.
    pub(crate) fn skip_published(
        &mut self,
        watchers: &mut Watchers,
        connections: &mut Connections,
    ) {
        watchers.pubsub.published = [None, None];
        for sharded in STREAMS {
            watchers.pubsub.disconnect_listeners(connections, sharded);
            self.broadcast(sharded).stop_listening();
        }
    }

    /// Returns true while confirmations must wait, because a message of another shard could still be missed.
    pub(crate) fn may_miss_messages(
        &mut self,
        store: &Store,
        watchers: &Watchers,
        now_us: u64,
    ) -> bool {
        let awaits = |sharded| {
            watchers.pubsub.has_listeners(sharded) && !self.broadcast(sharded).is_listening(now_us)
        };
        store.shards().is_sharded() && STREAMS.into_iter().any(awaits)
    }

    fn broadcast(&mut self, sharded: bool) -> &mut Broadcast {
        match sharded {
            true => self.agent.shard_broadcast(),
            false => self.agent.broadcast(),
        }
    }
}
