//! Exchanges the messages of PUBLISH with the other shards: see [`shards::Broadcast`].

use shards::Published;

use crate::node::Node;

impl Node<'_> {
    /// Delivers the messages of other shards, and sends this shard's. No command may be paused.
    #[inline]
    pub fn run_broadcast(&mut self) {
        if self.group.store().shards().is_sharded() {
            self.exchange_messages();
        }
    }

    /// Keeps the messages of a complete entry of a sharded cluster for the other shards.
    pub(super) fn keep_published(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let (pubsub, broadcast) = (
            &mut gateway.watchers.pubsub,
            gateway.sharding.agent.broadcast(),
        );
        let published = pubsub.published.replace(Published::default());
        if published.is_none() && pubsub.has_listeners() {
            broadcast.inherit_subscribers();
        }
        broadcast.end_entry(
            store.shards(),
            store.applied(),
            published,
            gateway.now.mono_us,
        );
    }

    /// Follows a snapshot, which has skipped messages.
    pub(super) fn skip_published(&mut self) {
        let gateway = &mut *self.gateway;
        gateway.watchers.pubsub.published = None;
        gateway
            .watchers
            .pubsub
            .disconnect_listeners(&mut gateway.sessions);
        gateway.sharding.agent.broadcast().stop_listening();
    }

    /// Returns true while confirmations must wait, because a message of another shard could still be missed.
    pub(super) fn awaits_other_shards(&mut self) -> bool {
        let gateway = &mut *self.gateway;
        self.group.store().shards().is_sharded()
            && gateway.watchers.pubsub.has_listeners()
            && !gateway
                .sharding
                .agent
                .broadcast()
                .is_listening(gateway.now.mono_us)
    }

    fn exchange_messages(&mut self) {
        let (gateway, state) = (&mut *self.gateway, self.group.store().shards());
        let (pubsub, sessions) = (&mut gateway.watchers.pubsub, &mut gateway.sessions);
        let (broadcast, now_us) = (gateway.sharding.agent.broadcast(), gateway.now.mono_us);
        broadcast.serve(state, self.group.is_current(), now_us);
        let deliver = |channel: &[u8], message: &[u8]| {
            pubsub.pass_on(sessions, channel, message);
        };
        if !pubsub.has_listeners() {
            broadcast.stop_listening();
        } else if !broadcast.listen(state, now_us, deliver) {
            pubsub.disconnect_listeners(sessions);
        }
        gateway.sharding.send_broadcast(self.group);
    }
}
