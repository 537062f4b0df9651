//! Redirects, holds or refuses the requests that this shard does not serve now.
//!
//! This keeps such requests out of the log, and lets them wait for a range that is arriving. Safety does
//! not depend on it: the store checks each write when it is applied, and each read when it runs.
//!
//! A node applies a read index before it redirects. The source of a move redirects only after the
//! target's log has announced the range, so a client is never sent back to the source.

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::Reader;
use kv::routing::{self, Need, Refusal};
use kv::{Bound, CommandSpec, Rejection, ShardRule};
use shards::{SlotRange, Standing};

use crate::client::{ClientId, ClientPort};
use crate::commands::kinds::{Kind, kind};
use crate::commands::{COMMANDS, unsharded_error};
use crate::dispatch::multi::leaves_queue;
use crate::dispatch::{Run, Taken};
use crate::node::Node;

impl Node<'_> {
    /// Breaks if the request was answered with an error, or must wait.
    #[inline]
    pub(in crate::dispatch) fn route(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken> {
        match self.gateway.sharded.is_expected || self.group.store().shards().is_sharded() {
            false => Continue(()),
            true => self.route_among_shards(client, run, spec, args),
        }
    }

    #[inline(never)]
    fn route_among_shards(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken> {
        let refused = |error: Option<String>| error.map(Rejection::Unserved);
        let verdict = match self.group.store().shards().is_sharded() {
            true if self.changes_merged_feed(client, spec, args) => Continue(None),
            true if self.is_search_of_shards(client, spec, args) => {
                Continue(self.judge_search(client, run, spec, args)?)
            }
            true if self.relays_for(client) => match self.judge_sole(client, run, spec, args)? {
                None => match self.judge_for_cluster(client, spec) {
                    Break(refusal) => Continue(refused(refusal)),
                    Continue(()) => match self.offer_to_relay(client, run, spec, args)? {
                        None => self.judge_on_shard(client, run, spec, args),
                        refusal => Continue(refused(refusal)),
                    },
                },
                refusal => Continue(refused(refusal)),
            },
            true if self.follows_loan(client, spec, args) => {
                Continue(refused(self.offer_to_relay(client, run, spec, args)?))
            }
            true => self.judge_on_shard(client, run, spec, args),
            false => self
                .judge_before_sharding(client, run, spec, args)
                .map_continue(refused),
        };
        match verdict {
            Break(()) => Break(Taken::No),
            Continue(None) => Continue(()),
            Continue(Some(error)) => Break(self.turn_away(client, run, spec, &error)),
        }
    }

    /// Answers a request that is not served here.
    pub(in crate::dispatch) fn turn_away(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        rejection: &Rejection,
    ) -> Taken {
        let error = rejection.to_string();
        let taken = self.reply_error(client, run, error.as_bytes());
        if taken == Taken::Yes {
            if !(self.connection(client).uses_marks() && rejection.is_elsewhere()) {
                let stats = &mut self.gateway.stats;
                stats.count_rejection(spec.id, error.as_bytes());
            }
            self.connection(client).abort_transaction();
        }
        // As in Redis Cluster, a refused EXEC gets the plain error, and ends its transaction.
        match kind(spec.id) {
            Kind::Exec => self.discard_if(taken, client, b"exec"),
            _ => taken,
        }
    }

    /// Returns the error for a request, if any. Breaks if the request must wait.
    pub(super) fn judge_on_shard(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<(), Option<Rejection>> {
        let (is_relayed, store) = (self.connection(client).uses_marks(), self.group.store());
        let is_closed = store.shards().standing() == Standing::Closed;
        let may_relay_later = is_closed && self.connection(client).info.port == ClientPort::Data;
        let store = self.group.store();
        let need = match self.need(client, spec, args) {
            Ok(Need::Slot(slot)) if is_relayed && store.state().loans.touches(slot) => {
                return self.judge_by_keys(client, run, spec, args);
            }
            Err(_) if is_relayed => return self.judge_by_keys(client, run, spec, args),
            Ok(Need::Nothing) if spec.shard_rule == ShardRule::Broadcast => Need::Keyspace,
            Ok(Need::Nothing) if may_relay_later && matches!(spec.bound, Bound::Script) => {
                Need::Keyspace
            }
            Ok(Need::Nothing) if is_closed && self.counts_relayed_writes(client, spec) => {
                Need::Keyspace
            }
            Ok(Need::Nothing) => return Continue(None),
            Ok(need) if is_relayed && store.gives_empty_share(need) => return Continue(None),
            Ok(need) => need,
            // A node that lags may find that its shard has opened.
            Err(_) if may_relay_later => Need::Keyspace,
            Err(refusal) => return Continue(Some(Rejection::Refused(refusal))),
        };
        let connection = self.connection(client);
        if connection.multi().is_some() && !connection.watches().is_empty() {
            // EXEC answers null if the slot is not here: see `group::misrouted_for`.
            return Continue(None);
        }
        let store = self.group.store();
        let arriving = store.shards().incoming().filter(|it| it.is_due);
        match (need, arriving.map(|it| it.range)) {
            (Need::Slot(slot), Some(range)) if range.contains(slot) => {
                return self.hold(client, range);
            }
            // The source may already have flushed without these keys.
            (Need::Flush, Some(range)) => return self.hold(client, range),
            _ => {}
        }
        let mut error = store.need_error(need);
        if error.is_some() || need == Need::Flush {
            error = self
                .catch_up(client, run)?
                .map(Rejection::Unserved)
                .or(error);
        }
        self.connection(client).input.held_since_us = None;
        Continue(error)
    }

    /// Judges a relay's request that uses several slots, or one with loans.
    fn judge_by_keys(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<(), Option<Rejection>> {
        // A joint read has many keys, and the store checks them when it runs.
        if !spec.is_write()
            && relay::is_split(spec, args)
            && self.connection(client).multi().is_none()
        {
            return Continue(None);
        }
        let (database, store) = (self.connection(client).queued_db(), self.group.store());
        // EXEC is judged when it runs.
        match store.route_error_for(true, spec, database, args) {
            None => Continue(None),
            error => Continue(
                self.catch_up(client, run)?
                    .map(Rejection::Unserved)
                    .or(error),
            ),
        }
    }

    /// Keeps keys away from a group that may lack the slots that its client expects.
    fn judge_before_sharding(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<(), Option<String>> {
        let error = unsharded_error(self, client);
        // A node that replays its log may find that it must relay the request.
        // One that lags would create a feed for its own shard alone.
        let (rule, is_catching_up) = (spec.shard_rule, self.is_catching_up());
        let is_in_doubt = error.is_some() || is_catching_up || rule == ShardRule::Feeds;
        let may_span_shards = rule.needs_all_shards()
            || matches!(
                rule,
                ShardRule::EachSum
                    | ShardRule::EachUnion
                    | ShardRule::ShardChannels
                    | ShardRule::Clients
            );
        // A script without keys may use any.
        let is_script = matches!(spec.bound, Bound::Script);
        match is_in_doubt && (is_script || self.need(client, spec, args) != Ok(Need::Nothing)) {
            true => Continue(self.catch_up(client, run)?.or(error)),
            false if is_catching_up && may_span_shards => self.catch_up(client, run),
            false => Continue(None),
        }
    }

    /// Returns the need of a request. That of EXEC is the need of its whole transaction.
    pub(in crate::dispatch) fn need(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Result<Need, Refusal> {
        let Some(connection) = self.gateway.connections.find(client) else {
            return Ok(Need::Nothing);
        };
        let Some(multi) = connection.multi() else {
            return routing::need(spec, connection.db(), args);
        };
        match kind(spec.id) {
            Kind::Exec if !multi.aborted => {
                let watched = connection.watches().iter().map(|it| (it.db, &it.key[..]));
                let mut reader = Reader::new(&multi.commands);
                // On the ordinary port, any shard takes a subscription.
                let skips_channels = multi.changes_connection && self.relays_for(client);
                let rule_of = |id| COMMANDS.by_id(id).map(|it| it.shard_rule);
                let commands = std::iter::from_fn(|| reader.command().ok()).filter(|it| {
                    !(skips_channels && rule_of(it.id) == Some(ShardRule::ShardChannels))
                });
                group::transaction_need(self.group.store(), watched, commands)
            }
            kind if matches!(kind, Kind::Watch) || leaves_queue(spec, kind) => Ok(Need::Nothing),
            _ => Need::Nothing.with(spec, connection.queued_db(), args),
        }
    }

    /// Leaves a request in the input until the shard's state changes, or fails it at its deadline.
    fn hold(&mut self, client: ClientId, range: SlotRange) -> ControlFlow<(), Option<Rejection>> {
        let now_us = self.gateway.now.mono_us;
        let input = &mut self.connection(client).input;
        let waited_us = now_us - *input.held_since_us.get_or_insert(now_us);
        if waited_us < self.gateway.timeout_us() {
            self.gateway.sharded.held_at_version = Some(self.group.store().shards().version());
            self.gateway.connections.stall(client);
            return Break(());
        }
        Continue(Some(Rejection::Unserved(format!(
            "CLUSTERDOWN slots {range} are moving to this shard and did not arrive within {} ms, nothing \
             was read or written; try again, or see \"quorate status\"",
            waited_us / 1000
        ))))
    }

    /// Wakes the held requests if the shard's state has changed. Call it after each entry.
    #[inline]
    pub(crate) fn wake_held(&mut self) {
        let is_outdated = |held: &mut u64| *held != self.group.store().shards().version();
        if self
            .gateway
            .sharded
            .held_at_version
            .take_if(is_outdated)
            .is_some()
        {
            self.gateway.connections.wake_stalled();
        }
    }
}
