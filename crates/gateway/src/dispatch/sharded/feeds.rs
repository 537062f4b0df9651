//! Decides whether `QUORATE FEED` concerns a [merged feed](shards::feeds), or only this shard's own stream.
//!
//! On the ordinary port, it acts on the whole cluster. On a direct port, it acts on that shard. Both ports
//! reach an existing feed of the other kind, if no feed of their own kind has the name.

use std::ops::ControlFlow::{self, Continue};

use kv::{CommandSpec, ShardRule};
use shards::common::Change;
use shards::feeds::{LEVEL, Place};

use crate::client::{ClientId, ClientPort};
use crate::dispatch::Run;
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
        let (is_merged, is_own) = (store.has_merged_feed(name), store.has_own_feed(name));
        let connection = self.gateway.connections.find(client);
        match connection.is_some_and(|it| it.info.port == ClientPort::Data) {
            false => is_merged && !is_own,
            true if is_merged => true,
            // Below the level, only a new feed is refused.
            true if self.lagging_shard().is_some() => creates && !is_own,
            true => creates || !is_own,
        }
    }

    /// Returns the error for such a request, if any. Breaks if it must wait.
    pub(super) fn judge_merged_feed(
        &mut self,
        client: ClientId,
        run: &mut Run,
    ) -> ControlFlow<(), Option<String>> {
        let Some(shard) = self.lagging_shard() else {
            return Continue(None);
        };
        Continue(self.catch_up(client, run)?.or(Some(format!(
            "ERR one feed for all shards needs feature level {LEVEL}, and shard {shard} is below it, so \
             no feed was changed; upgrade it, or send the command to the direct port of each shard"
        ))))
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

    /// Returns a shard that is known to lack the level of merged feeds and search indexes.
    pub(super) fn lagging_shard(&self) -> Option<shards::ShardId> {
        let own = self.group.store().shards().number();
        let views = self.gateway.shards_overview().into_iter();
        let others = views
            .flat_map(|it| &it.shards)
            .filter(|it| Some(it.number) != own);
        let own = own.map(|number| (number, self.group.machine().feature_level()));
        let mut levels = own
            .into_iter()
            .chain(others.map(|it| (it.number, it.level)));
        levels.find(|(_, level)| *level < LEVEL).map(|it| it.0)
    }
}

/// Returns true for `QUORATE FEED LIST`. Each shard lists the streams that it has, and the relay joins them.
pub(super) fn lists_feeds(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    has_verb(spec, args, "list")
}

fn has_verb(spec: &CommandSpec, args: &[&[u8]], verb: &str) -> bool {
    let is_verb = |word: &&[u8]| word.eq_ignore_ascii_case(verb.as_bytes());
    spec.shard_rule() == ShardRule::Feeds && args.get(2).is_some_and(is_verb)
}
