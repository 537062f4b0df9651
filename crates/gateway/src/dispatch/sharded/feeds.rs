//! Decides whether `QUORATE FEED` concerns a [merged feed](shards::feeds), or only this shard's own stream.
//!
//! On the ordinary port, it acts on the whole cluster. On a direct port, it acts on that shard. Both ports
//! reach an existing feed of the other kind, if no feed of their own kind has the name.

use kv::{CommandSpec, ShardRule};
use shards::common::Change;
use shards::feeds::Place;

use crate::client::{ClientId, ClientPort};
use crate::node::Node;

impl Node<'_> {
    /// Returns true if a request creates or deletes a merged feed. It then changes the common state.
    pub(super) fn changes_merged_feed(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> bool {
        let (creates, store) = (has_verb(spec, args, "create"), self.group.store());
        let name = args
            .get(3)
            .filter(|_| creates || has_verb(spec, args, "delete"));
        let Some(name) = name.filter(|_| store.shards().is_sharded()) else {
            return false;
        };
        let feeds = &store.state().feeds;
        let (is_merged, is_own) = (feeds.has_merged(name), feeds.has_own(name));
        let connection = self.gateway.connections.find(client);
        match connection.is_some_and(|it| it.info.port == ClientPort::Data) {
            false => is_merged && !is_own,
            true => is_merged || creates || !is_own,
        }
    }

    /// Passes such a request to the agent. The change has the selected database as a further argument.
    pub(super) fn start_feed_change(&mut self, client: ClientId, mut change: Change) {
        let database = self.connection(client).db();
        change.args.push(database.to_string().into_bytes());
        let creation = change.args[2].eq_ignore_ascii_case(b"create").then(|| {
            let (name, mut undo) = (change.args[3].clone(), change.clone());
            undo.args[2] = b"DELETE".to_vec();
            undo.args.drain(4..undo.args.len() - 1);
            let slot = kv::key_slot(&name);
            let place = Place {
                database,
                name,
                slot,
            };
            (place, undo)
        });
        let (now_us, timeout_us) = (self.gateway.now.mono_us, self.gateway.timeout_us());
        let sharding = &mut self.gateway.sharded;
        let token = sharding.change(client, change, (now_us, timeout_us));
        if let Some((place, undo)) = creation {
            (sharding.agent).await_feed(token, place, undo, now_us + timeout_us);
        }
    }
}

/// Returns true for `QUORATE FEED LIST`. Each shard lists the streams that it has, and the relay joins them.
pub(super) fn lists_feeds(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    has_verb(spec, args, "list")
}

fn has_verb(spec: &CommandSpec, args: &[&[u8]], verb: &str) -> bool {
    let is_verb = |word: &&[u8]| word.eq_ignore_ascii_case(verb.as_bytes());
    spec.shard_rule == ShardRule::Feeds && args.get(2).is_some_and(is_verb)
}
