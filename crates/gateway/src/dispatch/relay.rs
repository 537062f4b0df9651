//! Gives the requests of a sharded cluster's plain clients to the [`relay`].
//!
//! The requests that a client has at the relay count as one run in flight. So a command without keys waits for
//! them, and they wait for it.

use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use group::entry::batch::Watch;
use group::entry::command::Reader;
use kv::routing::{Need, Refusal};
use kv::{CommandFlags, CommandSpec, ShardRule};
use relay::{Context, Operation, Request};
use resp::Protocol;
use shards::Standing;

use crate::client::{ClientId, ClientPort};
use crate::commands::COMMANDS;
use crate::commands::kinds::{Kind, kind};
use crate::node::Node;
use crate::relaying::Relaying;
use crate::sharding::place;

use super::feeds::lists_feeds;
use super::multi::leaves_queue;
use super::{Run, Taken, Target};

const CHANGES_SESSION: &str = "ERR a relayed transaction cannot change the connection, nothing was written; send \
    SELECT, HELLO and the like outside of MULTI";

impl Node<'_> {
    /// Returns true if this node relays for a client, instead of redirecting it.
    pub(super) fn relays_for(&self, client: ClientId) -> bool {
        let session = self.gateway.sessions.find(client);
        let standing = self.group.store().shards().standing();
        matches!(standing, Standing::Open | Standing::Retired)
            && session.is_some_and(|session| session.info.port == ClientPort::Data)
    }

    /// Breaks if the request is the relay's, or must wait. Otherwise returns its refusal, if it has one.
    pub(super) fn offer_to_relay(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<String>> {
        let state = self.group.store().shards();
        let holds_databases = state.is_first() && state.standing() == Standing::Open;
        let session = self.gateway.session(client);
        let (in_transaction, is_tracking) = (session.multi().is_some(), session.tracker.is_some());
        let rule = spec.shard_rule();
        if rule == ShardRule::Tracking {
            self.start_listening(client, run, spec, args)?;
        }
        let need = match self.need(client, spec, args) {
            Err(Refusal::CrossSlot) if !in_transaction && relay::is_split(spec, args) => None,
            Err(refusal) => return Continue(Some(refusal.to_string())),
            Ok(_) if !in_transaction && lists_feeds(spec, args) => Some(Need::Keyspace),
            Ok(Need::Keyspace) if rule == ShardRule::Feeds => return Continue(None),
            Ok(Need::FirstShard) if holds_databases => return Continue(None),
            Ok(need @ (Need::Slot(_) | Need::FirstShard)) => Some(need),
            Ok(need) if !in_transaction && self.spans_shards(client, spec) => Some(need),
            Ok(_) => return Continue(None),
        };
        // Invalidations wait for the requests in flight, so those must end.
        let holds_invalidations = is_tracking
            && self.session(client).awaits_relayed_reads()
            && self.gateway.watchers.tracking.has_queued(client);
        if holds_invalidations || self.is_paused(client, spec, args) {
            return Break(Taken::No);
        }
        let (kind, session) = (kind(spec.id), self.gateway.session(client));
        session.last_command = COMMANDS.by_id(spec.id);
        match session.multi() {
            Some(_) if !leaves_queue(spec, kind) => {
                Break(self.queue(client, run, spec, kind, args))
            }
            Some(multi) if multi.solo => Continue(Some(CHANGES_SESSION.to_owned())),
            _ if run.target != Target::Undecided || !session.may_relay() => Break(Taken::No),
            _ => Break(self.start_relayed(client, spec, args, need)),
        }
    }

    fn spans_shards(&self, client: ClientId, spec: &CommandSpec) -> bool {
        let relaying = self.gateway.relaying.as_ref();
        let has_relayed = || relaying.is_some_and(|it| it.relay.is_connected(client));
        relay::spans_shards(spec) && (spec.shard_rule() != ShardRule::EachWritten || has_relayed())
    }

    fn start_relayed(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
        need: Option<Need>,
    ) -> Taken {
        let mut context = self.context(client);
        if let Some(context) = context.as_mut().filter(|_| lists_feeds(spec, args)) {
            // The list is the same in all databases, and later shards have only this one.
            context.database = 0;
        }
        let session = self.session(client);
        let is_tracking = session.tracker.is_some();
        if (is_tracking || session.is_tracked_by_relay) && context.is_some() {
            self.pass_tracking(client);
        }
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let place = place(self.group, gateway.now);
        let Some(session) = gateway.sessions.find_mut(client) else {
            return Taken::No;
        };
        let queued = session.multi().map(|multi| {
            let mut reader = Reader::new(&multi.commands);
            // The session commands run here, when the reply has come.
            let commands = std::iter::from_fn(|| reader.command().ok())
                .filter(|it| matches!(kind(it.id), Kind::Read | Kind::Write));
            let commands =
                commands.filter_map(|it| Some((COMMANDS.by_id(it.id)?, it.args.to_vec())));
            commands.collect::<Vec<_>>()
        });
        let request = Request {
            operation: match &queued {
                Some(commands) => Operation::Transaction(commands),
                None => Operation::Command(spec, args),
            },
            need,
            has_watches: !session.watches().is_empty(),
            context,
            source_of: &|digest| store.script_source(digest),
        };
        let relayed_count = queued.as_ref().map_or(0, Vec::len);
        let runs_alone = request.runs_alone();
        let relaying = gateway
            .relaying
            .get_or_insert_with(|| Relaying::new(&gateway.config));
        if !relaying.relay.start(&place, client, request) {
            return Taken::No;
        }
        let may_wait = spec.flags.contains(CommandFlags::BLOCKING);
        session.begin_relayed(runs_alone, may_wait);
        session.may_have_pops |= may_wait && matches!(kind(spec.id), Kind::Write);
        if is_tracking {
            self.note_tracked_request(client, spec, args);
        }
        let session = self.session(client);
        match kind(spec.id) {
            Kind::Exec => {
                let (multi, _) = session.end_transaction();
                session.relayed_exec =
                    (multi.count as usize > relayed_count).then(|| Box::new(multi));
            }
            // The relay has the versions. This session needs the keys to find the transaction's slot.
            Kind::Watch => {
                let (db, version) = (session.db(), 0);
                let keys = args[1..].iter().map(|key| Bytes::copy_from_slice(key));
                session.watch(keys.map(|key| Watch { db, key, version }));
            }
            _ => {}
        }
        Taken::Yes
    }

    /// Returns a session's context, unless its requests in flight have it already.
    pub(super) fn context(&mut self, client: ClientId) -> Option<Context> {
        if self.session(client).has_run_in_flight() {
            return None;
        }
        let (caller, session) = (self.gateway.caller(client), self.session(client));
        Some(Context {
            caller,
            is_resp3: session.protocol == Protocol::Resp3,
            database: session.db(),
            no_touch: session.no_touch,
            address: session.info.peer_addr.clone(),
        })
    }
}
