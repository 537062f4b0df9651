//! Lets transactions, messages and joint reads join a client's other requests at the relay.

use group::entry::command::encoded_length;
use kv::routing::names_channels;
use kv::{Bound, CommandSpec, PIPELINE_ORDER, ShardRule, Store};
use relay::Pipelining;
use relay::{Operation, PipelineOrder, Request};
use shards::loans::Stored as _;
use shards::{ShardId, Status};

use crate::client::{ClientId, ClientPort};
use crate::connection::Connection;
use crate::dispatch::{Run, Taken};
use crate::node::Node;

/// The least interval between two looks at all shards.
const SURVEY_US: u64 = 20_000;

/// Pipelines borrow only while each shard has this much room for writes. It is eight windows of a client.
const ROOM_BYTES_MIN: u64 = 8 << 20;

/// A loan waits for the difference of two clocks, so a larger one would cost more than the loan saves.
const CLOCK_OFF_MS_MAX: u64 = 100;

/// A PUBLISH with this much input behind it belongs to a long pipeline. Any other is quicker without the relay.
const LONG_INPUT_BYTES: usize = 1 << 10;

impl Node<'_> {
    /// Finds out what the shards allow pipelines to do, unless that is known from a moment ago.
    #[inline]
    pub(crate) fn survey_shards(&mut self) {
        let (relaying, now_us) = (
            self.gateway.sharded.relaying.as_ref(),
            self.gateway.now.mono_us,
        );
        if relaying.is_none_or(|it| now_us >= it.next_survey_us) {
            self.survey_now();
        }
    }

    #[inline(never)]
    fn survey_now(&mut self) {
        let (store, overview) = (self.group.store(), self.gateway.shards_overview());
        let (roster, own) = (store.shards().roster(), store.shards().number());
        let views = overview.map_or(&[][..], |it| &it.shards);
        let view = |shard: ShardId| {
            let index = views.binary_search_by_key(&shard, |it| it.number);
            index.ok().map(|it| &views[it])
        };
        let is_well = |shard: ShardId| {
            let credit = store.credit(shard);
            !credit.is_suspended()
                && credit.bytes_max.min(credit.growth_bytes_max) >= ROOM_BYTES_MIN
                && view(shard).is_some_and(|it| {
                    it.is_heard()
                        && it.has_room
                        && it.clock_off_ms.unsigned_abs() <= CLOCK_OFF_MS_MAX
                })
        };
        let may_stretch = self.group.raft().leader().is_some()
            && own.is_some_and(|it| roster.status(it) == Some(Status::Active))
            && store.room_for_slots() >= ROOM_BYTES_MIN
            // The changes of a lent key would be in another stream, without an order to its earlier ones.
            && !store.state().feeds.has_any_own()
            && roster.shards().all(|(number, _)| is_well(number));
        self.gateway.relay().let_pipelines_borrow(may_stretch);
        if let Some(relaying) = &mut self.gateway.sharded.relaying {
            relaying.next_survey_us = self.gateway.now.mono_us + SURVEY_US;
        }
    }

    /// Returns true if a PUBLISH should reach this node's shard through the relay, behind the client's requests there.
    pub(super) fn relays_message(&self, client: ClientId, run: &Run, args: &[&[u8]]) -> bool {
        let connection = self.gateway.connections.find(client);
        let Some((connection, relaying)) = connection.zip(self.gateway.sharded.relaying.as_ref())
        else {
            return false;
        };
        let is_long = run.input_bytes >= encoded_length(args.iter().copied()) + LONG_INPUT_BYTES;
        connection.awaits_relayed_reads()
            && connection.multi().is_none()
            && is_plain(connection)
            && (relaying.relay).wants_message(client, is_long, self.gateway.now.mono_us)
    }

    /// Answers MULTI or a queued command. The reply can wait at the relay, so that EXEC joins the requests there.
    pub(in crate::dispatch) fn acknowledge(
        &mut self,
        client: ClientId,
        run: &mut Run,
        reply: &[u8],
    ) -> Taken {
        if let Some(relaying) = &mut self.gateway.sharded.relaying
            && let Some(connection) = self.gateway.connections.find(client)
            && connection.awaits_relayed_reads()
            && is_plain(connection)
            && relaying.relay.append_reply(client, reply)
        {
            return Taken::Yes;
        }
        self.reply_literal(client, run, reply)
    }
}

/// Returns the place of a request among the others of its connection.
#[inline]
pub(super) fn pipelining(
    connection: &Connection,
    request: &Request<'_>,
    store: &Store,
    is_followed: bool,
) -> Pipelining {
    let is_plain = is_plain(connection);
    // No loan covers a channel, or the keys that the patterns of SORT name.
    let is_bound = |it: &CommandSpec| it.shard_rule == ShardRule::Sort || names_channels(it);
    let (has_company, may_move) = match request.operation {
        Operation::Command(spec, args) => (
            request.is_joint_read,
            !is_bound(spec) && !is_tagged_script(spec, args),
        ),
        Operation::Transaction(commands) => {
            // A listing would miss the keys that earlier requests have yet to write.
            let names_keys = |it: &CommandSpec| {
                !it.key_specs.is_empty() || it.shard_rule == ShardRule::Broadcast
            };
            let is_simple = request.need.is_some()
                && request.operation.is_write()
                && connection.watches().is_empty()
                && (connection.multi())
                    .is_some_and(|it| !(it.has_local_commands() || it.has_script || it.solo))
                && commands
                    .iter()
                    .all(|(spec, _)| names_keys(spec) && !is_bound(spec));
            (is_simple, is_simple)
        }
    };
    Pipelining {
        order: match (connection.info.port, store.setting(&PIPELINE_ORDER)) {
            // A node of a Redis Cluster runs a connection's commands in order.
            (ClientPort::Direct, _) | (_, 2) => PipelineOrder::Full,
            (_, 0) => PipelineOrder::Slots,
            _ => PipelineOrder::Wakes,
        },
        runs_alone: !(is_plain && has_company) && request.runs_alone(),
        may_move: is_plain && may_move,
        is_followed,
    }
}

/// Returns true for a script whose first key has a hash tag. It may use undeclared keys of that slot, as BullMQ does.
#[inline]
fn is_tagged_script(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    matches!(spec.bound, Bound::Script) && args.get(3).is_some_and(|key| key.contains(&b'{'))
}

/// Returns true if a connection uses database 0 on the ordinary port, and gets exactly its replies.
#[inline]
pub(super) fn is_plain(connection: &Connection) -> bool {
    connection.info.port == ClientPort::Data
        && connection.db() == 0
        && connection.tracker.is_none()
        && !connection.reply_mode.silences_next()
        && !connection.is_listener()
}
