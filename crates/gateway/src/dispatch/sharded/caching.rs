//! Client-side caching for the clients of the relay. Their far sessions track the keys: see `relay::Tracking`.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::{Command, Reader};
use kv::{Bound, CommandSpec};
use relay::{Changes, TrackedKeys, Tracking};
use resp::{Encoder, Protocol};

use crate::client::ClientId;
use crate::commands::{COMMANDS, run_session_command};
use crate::connection::tracker::{Mode, Tracker};
use crate::dispatch::{Run, Taken};
use crate::node::Node;
use crate::sharded::place;

impl Node<'_> {
    /// Tells the relay of a CLIENT TRACKING OFF before the next CLIENT TRACKING runs. Otherwise the relay would take
    /// the two for a change of options, and empty the client's new cache.
    pub(super) fn pass_end_of_tracking(
        &mut self,
        client: ClientId,
        run: &Run,
    ) -> ControlFlow<Taken> {
        let connection = self.connection(client);
        if !connection.is_tracked_by_relay() || connection.multi().is_some() {
            return Continue(());
        }
        if !self.is_alone(client, run) {
            return Break(Taken::No);
        }
        if self.connection(client).tracker.is_none() {
            self.pass_tracking(client);
        }
        Continue(())
    }

    /// Takes a CLIENT TRACKING with BCAST. It is answered when all shards report their changes.
    pub(super) fn start_listening(
        &mut self,
        client: ClientId,
        run: &Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken> {
        let has = |word: &[u8]| args[2..].iter().any(|it| it.eq_ignore_ascii_case(word));
        if !(has(b"on") && has(b"bcast")) || self.connection(client).multi().is_some() {
            return Continue(());
        }
        let Some(context) = self.context(client).filter(|_| self.is_alone(client, run)) else {
            return Break(Taken::No);
        };
        let command = Command {
            id: spec.id,
            db: 0,
            args: args.iter().copied().collect(),
        };
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
        run_session_command(self, client, &command, out);
        if reply.starts_with(b"-") {
            // It has changed nothing, and fails again in the usual way.
            return Continue(());
        }
        self.pass_tracking(client);
        let place = place(self.group, self.gateway.now);
        let connection = self.connection(client);
        connection.begin_relayed(true, false);
        let has_watches = !connection.watches().is_empty();
        (self.gateway.relay()).start_listening(&place, client, context, has_watches);
        Break(Taken::Yes)
    }

    /// Connects the clients with prefixes that are older than the shards, or that a transaction has turned on.
    pub(crate) fn keep_listening(&mut self) {
        for client in self.gateway.watchers.tracking.listeners() {
            if self.relays_for(client)
                && let Some(context) = self.context(client)
            {
                self.pass_tracking(client);
                let has_watches = !self.connection(client).watches().is_empty();
                self.gateway.relay().listen(client, context, has_watches);
            }
        }
    }

    /// Gives the relay the options of a client that has no request in flight.
    pub(super) fn pass_tracking(&mut self, client: ClientId) {
        let gateway = &mut *self.gateway;
        (gateway.watchers).send_invalidations_to(&mut gateway.connections, client);
        let connection = gateway.connection(client);
        let tracker = connection.tracker.as_deref();
        let (tracking, is_reversed) = (
            tracker.map(|it| options(it, connection.id)),
            tracker.is_some_and(|it| it.is_reversed),
        );
        connection.relayed_mut().is_tracked = tracking.is_some();
        // No inner session tracks the prefixes of the client's own shard.
        let own = (tracking.as_ref()).filter(|it| matches!(it.keys, TrackedKeys::Broadcast(_)));
        let quiet_id = own.and_then(|it| it.quiet_id);
        (gateway.watchers).set_quiet_id(&mut gateway.connections, client, quiet_id);
        gateway.connections.schedule_audit(client);
        gateway.relay().set_tracking(client, tracking, is_reversed);
    }

    /// Follows a request of a tracking client that the relay has taken.
    ///
    /// A script or transaction that writes runs in the log, where no connection tracks its reads. So its keys are
    /// invalidated right after its reply.
    pub(super) fn note_tracked_request(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) {
        let connection = self.connection(client);
        let mut changes = Changes::default();
        let mut add = |spec: &CommandSpec, args: &[&[u8]]| {
            let places = kv::command_keys(spec, args).unwrap_or_default();
            if !spec.is_write() || matches!(spec.bound, Bound::Script) {
                changes
                    .keys
                    .extend(places.into_iter().map(|at| args[at].to_vec()));
            }
        };
        match connection.multi() {
            _ if !connection.tracker.as_ref().is_some_and(|it| it.remembers()) => {}
            Some(multi) if multi.write_count > 0 || !connection.watches().is_empty() => {
                let mut reader = Reader::new(&multi.commands);
                while let Ok(command) = reader.command() {
                    COMMANDS
                        .by_id(command.id)
                        .into_iter()
                        .for_each(|it| add(it, &command.args));
                }
            }
            None if spec.is_write() => add(spec, args),
            _ => {}
        }
        connection
            .tracker
            .iter_mut()
            .for_each(|it| it.is_reversed = false);
        let gateway = &mut *self.gateway;
        (gateway.watchers.tracking).queue_changes(client, changes, &BTreeSet::new());
    }
}

fn options(tracker: &Tracker, client_id: u64) -> Tracking {
    let keys = match tracker.mode {
        Mode::Reads => TrackedKeys::Reads,
        Mode::OptIn => TrackedKeys::OptIn,
        Mode::OptOut => TrackedKeys::OptOut,
        Mode::Broadcast => {
            TrackedKeys::Broadcast(tracker.prefixes.iter().map(|it| it.to_vec()).collect())
        }
    };
    let quiet_id = tracker.no_loop.then_some(client_id);
    Tracking { keys, quiet_id }
}
