//! Exchanges the messages of PUBLISH and SPUBLISH with the other shards: see [`shards::Broadcast`].

use shards::{Broadcast, Published};

use crate::node::Node;
use crate::sharding::Sharding;

/// The two streams of messages. That of SPUBLISH is `true`.
const STREAMS: [bool; 2] = [false, true];

impl Node<'_> {
    /// Delivers the messages of other shards, and sends this shard's. No command may be paused.
    #[inline]
    pub fn run_broadcast(&mut self) {
        if self.group.store().shards().is_sharded() {
            let gateway = &mut *self.gateway;
            let oldest_us = gateway.now.mono_us.saturating_sub(gateway.timeout_us());
            let held_us =
                (gateway.watchers.pubsub.subscribing).since_us(&gateway.sessions, oldest_us);
            for sharded in STREAMS {
                broadcast(&mut self.gateway.sharding, sharded).hold(held_us);
                self.exchange_messages(sharded);
            }
            self.gateway.sharding.send_broadcast(self.group);
        }
    }

    /// Keeps the messages of a complete entry of a sharded cluster for the other shards.
    pub(super) fn keep_published(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let (pubsub, now_us) = (&mut gateway.watchers.pubsub, gateway.now.mono_us);
        if pubsub.published[0].is_none() && pubsub.reported.counts().next().is_some() {
            // These subscribers are older than the shards.
            (gateway.all_shards.announcer).note(None, &mut gateway.random, now_us);
        }
        for sharded in STREAMS {
            let broadcast = broadcast(&mut gateway.sharding, sharded);
            let published = pubsub.published[usize::from(sharded)].replace(Published::default());
            if published.is_none() && pubsub.has_listeners(sharded) {
                broadcast.inherit_subscribers();
            }
            broadcast.end_entry(store.shards(), store.applied(), published, now_us);
        }
    }

    /// Follows a snapshot, which has skipped messages.
    pub(super) fn skip_published(&mut self) {
        let gateway = &mut *self.gateway;
        let pubsub = &mut gateway.watchers.pubsub;
        pubsub.published = [None, None];
        for sharded in STREAMS {
            pubsub.disconnect_listeners(&mut gateway.sessions, sharded);
            broadcast(&mut gateway.sharding, sharded).stop_listening();
        }
    }

    /// Returns true while confirmations must wait, because a message of another shard could still be missed.
    pub(super) fn awaits_other_shards(&mut self) -> bool {
        let gateway = &mut *self.gateway;
        let awaits = |sharded| {
            gateway.watchers.pubsub.has_listeners(sharded)
                && !broadcast(&mut gateway.sharding, sharded).is_listening(gateway.now.mono_us)
        };
        self.group.store().shards().is_sharded() && STREAMS.into_iter().any(awaits)
    }

    fn exchange_messages(&mut self, sharded: bool) {
        let (gateway, state) = (&mut *self.gateway, self.group.store().shards());
        let (pubsub, sessions) = (&mut gateway.watchers.pubsub, &mut gateway.sessions);
        let (broadcast, now_us) = (
            broadcast(&mut gateway.sharding, sharded),
            gateway.now.mono_us,
        );
        broadcast.serve(
            state,
            self.group.is_current() && self.group.keeps_up(),
            now_us,
        );
        let deliver = |channel: &[u8], message: &[u8]| {
            pubsub.pass_on(sessions, sharded, channel, message);
        };
        if !pubsub.has_listeners(sharded) {
            broadcast.stop_listening();
        } else if !broadcast.listen(state, now_us, deliver) {
            pubsub.disconnect_listeners(sessions, sharded);
        }
    }
}

fn broadcast(sharding: &mut Sharding, sharded: bool) -> &mut Broadcast {
    match sharded {
        true => sharding.agent.shard_broadcast(),
        false => sharding.agent.broadcast(),
    }
}
