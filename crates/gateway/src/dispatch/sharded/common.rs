//! Passes changes of the [common state](shards::common) to the first shard, and guards a shard that lacks it.

use std::ops::ControlFlow;

use group::entry::command::encoded_length;
use kv::facts::ServedEarly;
use kv::users::CHANGE;
use kv::{CommandFlags, CommandSpec, Handler, ShardRule};
use shards::common::Change;
use shards::{ShardId, Standing, State};

use crate::client::ClientId;
use crate::commands::COMMANDS;
use crate::common_state::{is_shard, lacks_users};
use crate::connection::blocked::Awaited;
use crate::dispatch::{Run, Taken};
use crate::node::Node;

/// The most changes that one node has on their way. Later ones wait in their clients' input.
const OPEN_MAX: usize = 32;

/// Room in an entry for its header, the ticket and the caller.
const WRAPPING_BYTES: usize = 256;

/// The commands that a shard needs its users for. Those with keys need slots, and slots come after the users.
const GUARDED: CommandFlags = CommandFlags::ADMIN
    .union(CommandFlags::NOSCRIPT)
    .union(CommandFlags::PUBSUB);

const IN_TRANSACTION: &str = "ERR a transaction cannot change users, functions or settings in a sharded \
    cluster, because it cannot wait for the other shards; send the command alone";

const NOT_OPEN: &str = "CLUSTERDOWN this shard is closed or removed, nothing was changed; send the command to \
    another shard";

impl Node<'_> {
    /// Starts or refuses a request that concerns the common state. Returns `None` for any other.
    #[inline]
    pub(in crate::dispatch) fn start_common(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> Option<Taken> {
        match spec.flags.intersects(GUARDED) && is_shard(self.group) {
            true => self.start_on_shard(client, run, spec, args),
            false => None,
        }
    }

    /// Returns true if no user and no password decides what a client may do.
    pub(crate) fn is_unguarded(&self) -> bool {
        lacks_users(self.group) && self.gateway.requirepass().is_none()
    }

    fn start_on_shard(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> Option<Taken> {
        // A shard with slots has the users. This spares every script a lookup.
        let state = self.group.store().shards();
        let is_refused = state.slots().is_empty()
            && self.is_unguarded()
            && !is_harmless(spec, args)
            && !ends_failover(state, args);
        let is_feed = self.changes_merged_feed(client, spec, args);
        if !is_refused && !is_feed && !kv::changes_common_state(spec, args) {
            return None;
        }
        let refusal = match () {
            () if is_refused => Some(crate::errors::SHARD_LACKS_USERS.to_owned()),
            () if self.connection(client).multi().is_some() => Some(IN_TRANSACTION.to_owned()),
            () if state.standing() != Standing::Open => Some(NOT_OPEN.to_owned()),
            () => self.size_error(encoded_length(args.iter().copied()) + WRAPPING_BYTES),
        };
        let sent = (spec.id == CHANGE.id).then(|| COMMANDS.lookup_request(args));
        let sent = sent.flatten().unwrap_or(spec);
        Some(match refusal {
            _ if !self.is_alone(client, run) => Taken::No,
            Some(text) => self.reject(client, run, sent, args, text.into()),
            None => self.start_change((client, run), (spec, sent), args, is_feed),
        })
    }

    /// Returns true if SCRIPT FLUSH on the ordinary port is such a change. Otherwise the relay takes it to each shard.
    pub(super) fn counts_script_flushes(&self) -> bool {
        self.group.store().shards().standing() == Standing::Open
    }

    #[cold]
    pub(super) fn start_script_flush(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Taken {
        let spec = COMMANDS.by_id(spec.id).expect("a row of the table");
        // Any other arguments get the same error, and these might not fit into an entry.
        let is_short = args.len() <= 3 && args.iter().all(|it| it.len() <= "SCRIPT".len());
        let wrong: [&[u8]; 3] = [args[0], args[1], b""];
        let args = if is_short { args } else { &wrong[..] };
        match self.is_alone(client, run) {
            true => self.start_change((client, run), (spec, spec), args, false),
            false => Taken::No,
        }
    }

    /// Sends a change to the first shard. `sent` is the command as the client has named it.
    fn start_change(
        &mut self,
        (client, run): (ClientId, &mut Run),
        (spec, sent): (&CommandSpec, &'static CommandSpec),
        args: &[&[u8]],
        is_feed: bool,
    ) -> Taken {
        if self.gateway.sharded.askers.len() >= OPEN_MAX {
            self.gateway.connections.stall(client);
            return Taken::No;
        }
        if let ControlFlow::Break(taken) = self.mark_request(client, run) {
            return taken;
        }
        let mut change = Change {
            command: spec.id.0,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            caller: self.gateway.caller(client),
        };
        if matches!(
            spec.shard_rule,
            ShardRule::IndexChange | ShardRule::IndexRemoval
        ) {
            let database = self.connection(client).db();
            change.args.push(database.to_string().into_bytes());
        }
        let times_us = (self.gateway.now.mono_us, self.gateway.timeout_us());
        match is_feed {
            true => self.start_feed_change(client, change),
            false => _ = self.gateway.sharded.change(client, change, times_us),
        }
        let gateway = &mut *self.gateway;
        let deferred = gateway.defer(client, sent, args);
        gateway.wait_for(deferred, Awaited::Shards, None);
        Taken::Yes
    }
}

/// Returns true if a request only concerns its connection, shows how far the shard is, or adds a node to it.
fn is_harmless(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    let flags = CommandFlags::ADMIN | CommandFlags::PUBSUB;
    match spec.shard_rule {
        ShardRule::Status => args.len() == 2 || args[2].eq_ignore_ascii_case(b"status"),
        // Standbys join before slots arrive. A member gets data only through the peer port.
        // They must also fail over if they have missed the shard's enrolment.
        _ if spec.facts.served_early != ServedEarly::Never => true,
        _ => matches!(spec.handler, Handler::Session) && !spec.flags.intersects(flags),
    }
}

/// Returns true for a request that ends another shard's failover, and that a shard without users may be the only one
/// left to take. Its agent then admits no group but that shard's own standbys.
fn ends_failover(state: &State, args: &[&[u8]]) -> bool {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let [command, subcommand, add, _, replace, number] = *args else {
        return false;
    };
    let is_its_turn = match state.standing() {
        Standing::Open => number == b"1",
        Standing::Closed => state.number() == Some(ShardId::FIRST),
        _ => false,
    };
    is_its_turn
        && is(command, "quorate")
        && is(subcommand, "shard")
        && is(add, "add")
        && is(replace, "replace")
}
