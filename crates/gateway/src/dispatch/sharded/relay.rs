//! Gives the requests of a sharded cluster's plain clients to the [`relay`].
//!
//! The requests that a client has at the relay count as one run in flight. So a command without keys waits for
//! them, and they wait for it.

use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use group::entry::batch::Watch;
use group::entry::command::Reader;
use kv::routing::{Need, Reach, Refusal, deletes_documents, names_channels};
use kv::{Bound, CommandFlags, CommandSpec, SPLIT_COMMANDS, ShardRule, Store};
use relay::{Context, Operation, Request};
use resp::Protocol;
use shards::{Route, Standing};

use crate::client::{ClientId, ClientPort};
use crate::commands::COMMANDS;
use crate::commands::kinds::{Kind, kind};
use crate::connection::{Connection, ContextFacts, Multi};
use crate::node::Node;
use crate::sharded::place;

use super::feeds::lists_feeds;
use super::pipelines::{is_plain, pipelining};
use super::search::{UNRELAYABLE, is_unrelayable};
use crate::dispatch::multi::leaves_queue;
use crate::dispatch::{Run, Taken, Target};

const CHANGES_SESSION: &str = "ERR a relayed transaction cannot subscribe or change the protocol, nothing was \
    written; send that command before MULTI";

/// The version that a connection keeps for a watch whose real one the relay has.
const AT_RELAY: u64 = 0;

/// The names of the databases, for the SELECT that a relayed transaction gets.
const DATABASES: [&[u8]; kv::DATABASE_COUNT as usize] = [
    b"0", b"1", b"2", b"3", b"4", b"5", b"6", b"7", b"8", b"9", b"10", b"11", b"12", b"13", b"14",
    b"15",
];

/// The way in which the relay runs a request.
#[derive(Clone, Copy, Debug)]
enum Form {
    Whole(Need),
    /// It runs once for each slot of its keys, because it is MIGRATE, or `split-commands` is on.
    Split,
    /// It may use any keys. It borrows them, unless it is divisible and only reads, or `split-commands` is on.
    Crossing,
}

impl Node<'_> {
    /// Returns true if this node relays for a client, instead of redirecting it.
    pub(in crate::dispatch) fn relays_for(&self, client: ClientId) -> bool {
        let connection = self.gateway.connections.find(client);
        let standing = self.group.store().shards().standing();
        matches!(standing, Standing::Open | Standing::Retired)
            && connection.is_some_and(|connection| connection.info.port == ClientPort::Data)
    }

    /// Returns true if a request of the direct port needs the relay, because its key may be lent. A WAIT needs
    /// the relay once such a request has used it.
    pub(super) fn follows_loan(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> bool {
        let store = self.group.store();
        let connection = self.gateway.connections.find(client);
        let Some(connection) = connection.filter(|it| it.info.port == ClientPort::Direct) else {
            return false;
        };
        if self.counts_relayed_writes(client, spec) {
            return store.shards().standing() != Standing::Closed;
        }
        let is_exec = matches!(kind(spec.id), Kind::Exec);
        let has_watches = is_exec && connection.watches().iter().any(|it| it.version == AT_RELAY);
        (has_watches || store.state().loans.is_in_use())
            && (is_exec || connection.multi().is_none())
            && matches!(self.need(client, spec, args), Ok(Need::Slot(slot))
                if store.shards().route(slot) == Route::Here && (has_watches || store.state().loans.touches(slot)))
            && !names_channels(spec)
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
        let connection = self.gateway.connection(client);
        let (in_transaction, is_tracking) =
            (connection.multi().is_some(), connection.tracker.is_some());
        // A command stays behind the scripts of its pipeline at the relay, instead of waiting for their replies.
        let follows_relayed = connection.awaits_relayed_reads()
            && !in_transaction
            && is_on_data(spec.id)
            && !spec.key_specs.is_empty();
        let rule = spec.shard_rule;
        if rule == ShardRule::Tracking {
            self.pass_end_of_tracking(client, run)?;
            self.start_listening(client, run, spec, args)?;
        }
        let form = match self.need(client, spec, args) {
            Ok(Need::Slot(slot)) if self.reads_here(client, run, spec, slot) => {
                return Continue(None);
            }
            need if self.crosses(client, (spec, args), need) => Form::Crossing,
            Err(Refusal::CrossSlot) if !in_transaction && relay::migrates_keys(spec, args) => {
                Form::Split
            }
            Err(refusal) => return Continue(Some(refusal.to_string())),
            Ok(_) if !in_transaction && lists_feeds(spec, args) => Form::Whole(Need::Keyspace),
            Ok(Need::Keyspace) if rule == ShardRule::Feeds => return Continue(None),
            Ok(Need::FirstShard) if holds_databases && !follows_relayed => return Continue(None),
            Ok(need @ (Need::Slot(_) | Need::FirstShard)) => Form::Whole(need),
            Ok(need) if !in_transaction && self.spans_shards(client, spec) => Form::Whole(need),
            Ok(need) if rule == ShardRule::Broadcast && self.relays_message(client, run, args) => {
                Form::Whole(need)
            }
            Ok(_) => return Continue(None),
        };
        // Invalidations wait for the requests in flight, so those must end.
        let holds_invalidations = is_tracking
            && self.connection(client).awaits_relayed_reads()
            && self.gateway.watchers.tracking.has_queued(client);
        if holds_invalidations || self.is_paused(client, spec, args) {
            return Break(Taken::No);
        }
        let is_common = rule == ShardRule::FlushScripts && self.counts_script_flushes();
        let (kind, connection) = (kind(spec.id), self.gateway.connection(client));
        connection.last_command = COMMANDS.by_id(spec.id);
        match connection.multi() {
            Some(_) if !leaves_queue(spec, kind) => {
                Break(self.queue(client, run, spec, kind, args))
            }
            Some(multi) if multi.changes_connection => Continue(Some(CHANGES_SESSION.to_owned())),
            Some(_) if is_unrelayable(connection, matches!(form, Form::Crossing)) => {
                Continue(Some(UNRELAYABLE.to_owned()))
            }
            _ if run.target != Target::Undecided || !connection.may_relay() => Break(Taken::No),
            _ if is_common => Break(self.start_script_flush(client, run, spec, args)),
            _ if matches!(form, Form::Whole(Need::Flush)) => {
                self.start_deletion(client, run, spec, args)
            }
            _ if spec.may_pop() => self.start_relayed_pop((client, run), spec, args, form),
            _ => Break(self.start_relayed((client, run), spec, args, form)),
        }
    }

    /// Starts a request that may be a pop. The latest replies stand for the keys that other shards have.
    fn start_relayed_pop(
        &mut self,
        (client, run): (ClientId, &mut Run),
        spec: &CommandSpec,
        args: &[&[u8]],
        form: Form,
    ) -> ControlFlow<Taken, Option<String>> {
        let Some(mut forecast) = self.forecast(client, Some((spec, args))) else {
            return Break(self.start_relayed((client, run), spec, args, form));
        };
        if forecast.room_bytes == 0 {
            forecast.room_bytes = self.gateway.blocked.held.relayed_bytes;
        }
        // The report of a blocking pop has its elements twice.
        if spec.flags.contains(CommandFlags::BLOCKING) {
            forecast.room_bytes *= 2;
        }
        let bytes = self.admit_pop(client, run, forecast)?;
        let taken = self.start_relayed((client, run), spec, args, form);
        if taken == Taken::Yes {
            self.connection(client).relayed_mut().has_pops = true;
            (self.gateway.connections).promise_relayed(client, |it| it + bytes);
        }
        Break(taken)
    }

    /// Returns true if a request is a lone read of this shard, which needs no relay. If its key leaves before it runs,
    /// it is [repeated](crate::reply) at the relay.
    ///
    /// Writes always take the lane, which keeps them behind an earlier one that has got `UNCERTAIN`.
    #[inline]
    fn reads_here(&self, client: ClientId, run: &Run, spec: &CommandSpec, slot: u16) -> bool {
        let store = self.group.store();
        let is_free = |it: &Connection| {
            !it.has_run_in_flight()
                && it.multi().is_none()
                && is_plain(it)
                && it.numbering().is_none()
        };
        run.is_last
            && run.target == Target::Undecided
            && matches!(kind(spec.id), Kind::Read)
            && store.shards().route(slot) == Route::Here
            && !store.state().loans.touches(slot)
            && !spec.flags.contains(CommandFlags::BLOCKING)
            && !matches!(spec.bound, Bound::Script)
            && self.gateway.connections.find(client).is_some_and(is_free)
            && self.gateway.busy_script().is_none()
            && relay::Sessions::is_fit(self)
    }

    /// Starts a flush, or an FT.DROPINDEX with DD. Returns its refusal, if it has one.
    #[cold]
    fn start_deletion(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<String>> {
        if let Some(error) = self.await_definitions(client, run)? {
            return Continue(Some(error));
        }
        // An alias may change between two shards.
        let name = deletes_documents(spec, args).then(|| self.group.store().index_name(0, args[1]));
        let (name, mut args) = (name.flatten(), args.to_vec());
        if let Some(name) = &name {
            args[1] = name;
        }
        Break(self.start_relayed((client, run), spec, &args, Form::Whole(Need::Flush)))
    }

    /// Returns true if a request may need keys of several shards.
    #[inline]
    fn crosses(
        &self,
        client: ClientId,
        (spec, args): (&CommandSpec, &[&[u8]]),
        need: Result<Need, Refusal>,
    ) -> bool {
        let connection = || self.gateway.connections.find(client);
        let is_exec = || matches!(kind(spec.id), Kind::Exec);
        match need {
            // A script without keys may use any. So may one of another database, which can select database 0.
            Ok(Need::Nothing | Need::FirstShard) => {
                connection().is_some_and(|it| match it.multi() {
                    Some(multi) => is_exec() && multi.has_script && !multi.aborted,
                    None => matches!(spec.bound, Bound::Script),
                })
            }
            Ok(_) => false,
            // Each of its commands was checked when it was queued.
            Err(_) if is_exec() => true,
            Err(Refusal::CrossSlot) if relay::is_split(spec, args) => true,
            // A misplaced password of MIGRATE looks like a key, and a loan would write it to the log.
            Err(_) if names_channels(spec) || spec.shard_rule == ShardRule::Migrate => false,
            Err(_) => connection()
                .is_some_and(|it| Reach::default().add(spec, it.queued_db(), args).is_ok()),
        }
    }

    fn spans_shards(&self, client: ClientId, spec: &CommandSpec) -> bool {
        match spec.shard_rule {
            ShardRule::EachWritten => self.counts_relayed_writes(client, spec),
            _ => relay::spans_shards(spec),
        }
    }

    /// Returns true for a WAIT that only the relay can answer, because the client may have written through it.
    #[inline]
    pub(super) fn counts_relayed_writes(&self, client: ClientId, spec: &CommandSpec) -> bool {
        let gateway = &*self.gateway;
        spec.shard_rule == ShardRule::EachWritten
            && (gateway.connections.find(client)).is_some_and(|it| it.multi().is_none())
            && (gateway.sharded.relaying.as_ref()).is_some_and(|it| it.relay.is_connected(client))
    }

    fn start_relayed(
        &mut self,
        (client, run): (ClientId, &mut Run),
        spec: &CommandSpec,
        args: &[&[u8]],
        form: Form,
    ) -> Taken {
        if self.is_numbered(client)
            && self.writes_through_session(client, spec, args)
            && let Break(taken) = self.mark_request(client, run)
        {
            return taken;
        }
        // Loading a script again changes nothing. A sequel completes the reply to a flush.
        let is_kept = !matches!(form, Form::Whole(Need::Flush));
        let numbering =
            (spec.shard_rule != ShardRule::LoadScript).then(|| self.numbering(client, is_kept));
        self.survey_shards();
        let mut facts = self.context_facts(client);
        if let Some(facts) = facts.as_mut()
            && lists_feeds(spec, args)
        {
            // The list is the same in all databases, and later shards have only this one.
            facts.database = 0;
        }
        let connection = self.connection(client);
        let new_facts = facts.filter(|it| connection.relayed_mut().context != Some(*it));
        let context = new_facts.map(|it| context_of(connection, it));
        let has_script = matches!(spec.bound, Bound::Script)
            || connection.multi().is_some_and(|it| it.has_script);
        // Only the shard that runs a script sees its flushes and refusals.
        if has_script {
            let origin = self.gateway.auditor().actor(client).origin();
            self.gateway.relay().name_client(client, origin);
        }
        let connection = self.connection(client);
        let is_tracking = connection.tracker.is_some();
        if (is_tracking || connection.is_tracked_by_relay()) && facts.is_some() {
            self.pass_tracking(client);
        }
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let place = place(self.group, gateway.now);
        let Some(connection) = gateway.connections.find_mut(client) else {
            return Taken::No;
        };
        if spec.shard_rule == ShardRule::EachWritten
            && let Some(relaying) = &mut gateway.sharded.relaying
            && let index @ 1.. = std::mem::take(&mut connection.last_logged).0
        {
            relaying.relay.note_local_write(&place, client, index);
        }
        let queued = connection
            .multi()
            .map(|it| data_commands(it, connection.db()));
        let own_watches = queued.is_some().then(|| {
            let watches = connection.watches().iter();
            Vec::from_iter(watches.filter(|it| it.version != AT_RELAY).cloned())
        });
        let operation = match &queued {
            Some(commands) => Operation::Transaction(commands),
            None => Operation::Command(spec, args),
        };
        // Only database 0 has slots, and watches concern a whole transaction.
        let stays_whole =
            connection.db() != 0 || (queued.is_some() && !connection.watches().is_empty());
        let (form, is_joint_read) = refine(form, (&operation, stays_whole), store);
        let request = Request {
            operation,
            is_joint_read,
            need: match form {
                Form::Whole(need) => Some(need),
                Form::Split => None,
                Form::Crossing => Some(Need::FirstShard),
            },
            crosses: matches!(form, Form::Crossing),
            has_watches: connection.watches().iter().any(|it| it.version == AT_RELAY),
            own_watches: own_watches.as_deref().unwrap_or_default(),
            context,
            numbering: numbering.flatten(),
            source_of: &|digest| store.script_source(digest),
        };
        let relaying = gateway.sharded.relaying(&gateway.config);
        relaying.follow_beginning(store);
        if matches!(spec.bound, Bound::Script) || queued.is_some() || spec.container == "script" {
            relaying
                .relay
                .follow_script_flushes(store.state().script_flush_count());
        }
        let pipelining = pipelining(connection, &request, store, !run.is_last);
        let (runs_alone, need) = (pipelining.runs_alone, request.need);
        if !(relaying.relay).start(&place, client, request, pipelining) {
            return Taken::No;
        }
        // An XREAD that runs in parts has no BLOCK.
        let may_wait =
            spec.flags.contains(CommandFlags::BLOCKING) && !is_joint_read && need.is_some();
        connection.begin_relayed(runs_alone, may_wait);
        if new_facts.is_some() {
            connection.relayed_mut().context = new_facts;
        }
        if !may_wait {
            connection.relayed_mut().note_start(place.now_us);
        }
        connection.may_have_pops |= may_wait && matches!(kind(spec.id), Kind::Write);
        if is_tracking {
            self.note_tracked_request(client, spec, args);
        }
        let sequel = self.sequel_of((spec, need), args);
        let connection = self.connection(client);
        connection.relayed_mut().sequel = sequel;
        match kind(spec.id) {
            Kind::Exec => {
                let (multi, _) = connection.end_transaction();
                // The next reply of the relay is completed with these commands, so it must be this one.
                debug_assert!(runs_alone || !multi.has_local_commands());
                connection.relayed_mut().exec = multi.has_local_commands().then(|| Box::new(multi));
            }
            // The relay has the versions. This connection needs the keys to find the transaction's slot.
            Kind::Watch => {
                let (db, version) = (connection.db(), AT_RELAY);
                let keys = args[1..].iter().map(|key| Bytes::copy_from_slice(key));
                connection.watch(keys.map(|key| Watch { db, key, version }));
            }
            _ => {}
        }
        Taken::Yes
    }

    fn writes_through_session(&self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let connection = self.gateway.connections.find(client);
        match connection.and_then(|it| Some((it.multi()?, it.db()))) {
            Some((multi, db)) => {
                Operation::Transaction(&data_commands(multi, db)).writes_through_session()
            }
            None => Operation::Command(spec, args).writes_through_session(),
        }
    }

    /// Returns a connection's context, unless its requests in flight have it already.
    pub(in crate::dispatch) fn context(&mut self, client: ClientId) -> Option<Context> {
        let (facts, connection) = (self.context_facts(client)?, self.connection(client));
        // The caller may not pass it on.
        connection.relayed_mut().context = None;
        Some(context_of(connection, facts))
    }

    #[inline]
    fn context_facts(&self, client: ClientId) -> Option<ContextFacts> {
        let connection = self.gateway.connections.find(client);
        let connection = connection.filter(|it| !it.has_run_in_flight())?;
        Some(ContextFacts {
            caller: self.gateway.caller_of(connection),
            protocol: connection.protocol,
            database: connection.db(),
            no_touch: connection.no_touch,
        })
    }
}

fn context_of(connection: &Connection, facts: ContextFacts) -> Context {
    Context {
        caller: facts.caller.encode().to_vec(),
        is_resp3: facts.protocol == Protocol::Resp3,
        database: facts.database,
        no_touch: facts.no_touch,
        address: connection.info.peer_addr.clone(),
    }
}

/// Returns the final form of an operation, and true if it is a joint read.
#[inline]
fn refine(
    form: Form,
    (operation, stays_whole): (&Operation<'_>, bool),
    store: &Store,
) -> (Form, bool) {
    if !matches!(form, Form::Crossing) || stays_whole || !operation.is_divisible() {
        return (form, false);
    }
    match (store.setting(&SPLIT_COMMANDS), operation) {
        // These are the values `no` and `outside-multi`.
        (0, _) | (2, Operation::Transaction(_)) => (Form::Crossing, !operation.is_write()),
        _ => (Form::Split, false),
    }
}

/// Returns the commands of a transaction that a shard runs, with a SELECT before each change of their database.
/// The session commands run on this node, when the reply has come.
fn data_commands(multi: &Multi, mut database: u8) -> Vec<(&'static CommandSpec, Vec<&[u8]>)> {
    let (mut reader, mut commands) = (Reader::new(&multi.commands), Vec::new());
    for command in std::iter::from_fn(|| reader.command().ok()).filter(|it| is_on_data(it.id)) {
        if std::mem::replace(&mut database, command.db) != command.db {
            let args = vec![b"SELECT", DATABASES[usize::from(database)]];
            commands.extend(COMMANDS.lookup(b"select").map(|spec| (spec, args)));
        }
        commands.extend(
            COMMANDS
                .by_id(command.id)
                .map(|spec| (spec, command.args.to_vec())),
        );
    }
    commands
}

fn is_on_data(id: kv::CommandId) -> bool {
    matches!(kind(id), Kind::Read | Kind::Write)
}
