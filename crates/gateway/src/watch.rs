//! Connects the path of a command with the clients that watch it: subscribers, monitors and client-side caches.
//!
//! Every node applies every write, so it sends events and invalidations to its own clients. Each hook
//! first checks whether anybody watches, so other clients pay only for that check.

pub(crate) mod backlog;
pub(crate) mod far;
mod monitor;
pub(crate) mod pubsub;
pub(crate) mod reported;
pub(crate) mod sentinel;
mod subscribing;
pub(crate) mod tracking;

use std::collections::{BTreeMap, BTreeSet};

use group::Now;
use kv::{CommandFlags, CommandId, CommandSpec, CommandTable, KeyEvent, Store, Trace};

use crate::client::{ClientId, NOBODY};
use crate::connection::Connections;
use crate::connection::blocked::Blocked;
use crate::connection::holdings::name_bytes;
use crate::connection::tracker::Tracker;
use crate::outbox::reads::Reads;

use self::monitor::Source;
use self::pubsub::PubSub;
use self::sentinel::Masters;
use self::tracking::Tracking;

/// A node empties its clients' caches if it has not been confirmed up to date for this long.
const UNCONFIRMED_US_MAX: u64 = 1_000_000;

/// The interval at which a node without reads asks for that confirmation.
const PROBE_INTERVAL_US: u64 = UNCONFIRMED_US_MAX / 4;

/// Keys dropped from the tracking table in one turn, after its limit was lowered.
const DROPPED_PER_TURN_MAX: usize = 1_000;

/// The clients of this node that watch commands or keys.
#[derive(Debug)]
pub(crate) struct Watchers {
    commands: &'static CommandTable,
    /// `tracking-table-max-keys`
    pub(crate) keys_max: usize,
    pub(crate) pubsub: PubSub,
    pub(crate) masters: Masters,
    pub(crate) tracking: Tracking,
    /// The newest connection with each [`quiet_id`](crate::connection::Connection::quiet_id).
    quiet_sessions: BTreeMap<u64, ClientId>,
    /// The clients that have sent MONITOR.
    pub(crate) monitors: BTreeSet<ClientId>,
    /// The client whose transaction is running.
    in_transaction: Option<ClientId>,
    /// All writes that were acknowledged before this time have caused their invalidations.
    fresh_us: u64,
    /// The time of the last request for a confirmation.
    probed_us: u64,
}

impl Watchers {
    pub(crate) fn new(commands: &'static CommandTable, keys_max: usize) -> Self {
        Watchers {
            commands,
            keys_max,
            pubsub: PubSub::default(),
            masters: Masters::default(),
            tracking: Tracking::default(),
            quiet_sessions: BTreeMap::new(),
            monitors: BTreeSet::new(),
            in_transaction: None,
            fresh_us: 0,
            probed_us: 0,
        }
    }

    #[inline]
    pub(crate) fn is_in_use(&self) -> bool {
        self.tracking.is_in_use() || !self.monitors.is_empty()
    }

    /// Notes that the node has applied the read index of reads that arrived at this time.
    pub(crate) fn note_confirmed(&mut self, arrived_us: u64) {
        self.fresh_us = self.fresh_us.max(arrived_us);
    }

    pub(crate) fn start_tracking(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
        tracker: Tracker,
    ) {
        if !self.tracking.is_in_use() {
            self.fresh_us = now.mono_us;
        }
        self.tracking.add_client(client, &tracker);
        if let Some(connection) = connections.find_mut(client) {
            connection.holdings.prefix_bytes =
                tracker.prefixes.iter().map(|it| name_bytes(it)).sum();
            connection.tracker = Some(Box::new(tracker));
        }
    }

    pub(crate) fn stop_tracking(&mut self, connections: &mut Connections, client: ClientId) {
        if let Some(tracker) = connections
            .find_mut(client)
            .and_then(|it| it.tracker.take())
        {
            self.tracking.remove_client(client, &tracker);
            self.set_quiet_id(connections, client, None);
        }
    }

    /// Makes the relayed writes of the client with this id cause no invalidation in a tracking connection.
    pub(crate) fn set_quiet_id(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        id: Option<u64>,
    ) {
        let Some(connection) = connections.find_mut(client).filter(|it| it.quiet_id != id) else {
            return;
        };
        if let Some(old) = std::mem::replace(&mut connection.quiet_id, id)
            && self.quiet_sessions.get(&old) == Some(&client)
        {
            self.quiet_sessions.remove(&old);
        }
        self.quiet_sessions.extend(id.map(|id| (id, client)));
    }

    /// Ends tracking and monitoring for a client that leaves or sends RESET.
    pub(crate) fn stop_watching(&mut self, connections: &mut Connections, client: ClientId) {
        self.stop_tracking(connections, client);
        if self.monitors.remove(&client)
            && let Some(connection) = connections.find_mut(client)
        {
            connection.is_monitor = false;
        }
    }

    /// Prepares for a client's read or write.
    #[inline]
    pub(crate) fn before_command(
        &mut self,
        connections: &Connections,
        client: Option<ClientId>,
        store: &Store,
    ) {
        if self.is_in_use() || store.notifications().selects(KeyEvent::Miss) {
            store.begin_trace();
            self.note_writer(connections, client);
        }
    }

    /// Names the client whose changes the next events report, for NOLOOP.
    pub(crate) fn note_writer(&mut self, connections: &Connections, client: Option<ClientId>) {
        let has_no_loop =
            |client: &ClientId| tracker(connections, *client).is_some_and(|it| it.no_loop);
        self.tracking.quiet_writer = client.filter(has_no_loop);
    }

    /// As [`Self::note_writer`], for a relayed batch with this [`quiet_id`](group::entry::relayed::Style::quiet_id).
    #[inline]
    pub(crate) fn note_relayed_writer(&mut self, id: Option<u64>) {
        self.tracking.quiet_writer = id.and_then(|id| self.quiet_sessions.get(&id).copied());
    }

    /// Follows [`Self::before_command`]. `client` is `None` if the command made no reply.
    #[inline(always)]
    pub(crate) fn after_command(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: Option<ClientId>,
        args: &[&[u8]],
        store: &Store,
    ) {
        self.tracking.quiet_writer = None;
        if !store.is_paused()
            && let (Some(trace), Some(client)) = (store.take_trace(), client)
        {
            self.watch_script(connections, now, client, args, &trace);
            self.publish_misses(connections, &trace, store);
            self.end_caching(connections, client);
        }
    }

    /// Shows a finished command to the monitors, and remembers the keys that it has read.
    pub(crate) fn watch_call(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
        id: CommandId,
        args: &[&[u8]],
    ) {
        let Some(spec) = self.commands.by_id(id) else {
            return;
        };
        if !spec.flags.contains(CommandFlags::ADMIN) {
            self.show_monitors(connections, now, client, Source::Client, args);
        }
        if reads_keys(spec) {
            self.remember_keys(connections, client, spec, args);
        }
        if matches!(spec.handler, kv::Handler::Session) && spec.container != "client" {
            self.end_caching(connections, client);
        }
    }

    /// Notes the start of EXEC. Monitors see MULTI only now, so that it precedes its commands.
    pub(crate) fn watch_transaction(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
    ) {
        self.in_transaction = Some(client);
        self.show_monitors(connections, now, client, Source::Client, &[b"multi"]);
    }

    pub(crate) fn watch_transaction_end(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
    ) {
        self.in_transaction = None;
        self.show_monitors(connections, now, client, Source::Client, &[b"exec"]);
        self.end_caching(connections, client);
    }

    /// Notes a transaction that `command` has ended without running it.
    pub(crate) fn watch_discard(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
        command: &[u8],
    ) {
        // A relay sends a refused transaction again.
        if connections.find(client).is_some_and(|it| !it.uses_marks()) {
            self.show_monitors(connections, now, client, Source::Client, &[b"multi"]);
            self.show_monitors(connections, now, client, Source::Client, &[command]);
        }
        // Earlier reads of a pipeline may still need a CLIENT CACHING YES.
        if tracker(connections, client).is_some_and(|tracker| !tracker.remembers()) {
            self.end_caching(connections, client);
        }
    }

    /// Notes a reply. A refused command also uses up CLIENT CACHING.
    #[inline]
    pub(crate) fn watch_reply(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        reply: &[u8],
    ) {
        if self.tracking.is_in_use() && reply.starts_with(b"-") {
            self.end_caching(connections, client);
        }
    }

    /// Writes a client's invalidations. No reply to that client may be half finished.
    #[inline]
    pub(crate) fn send_invalidations_to(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
    ) {
        if self.tracking.is_in_use()
            && let Some(receiver) = self.tracking.send(client, connections)
        {
            connections.flush(receiver);
        }
    }

    /// Writes the invalidations of all clients. No command may be paused.
    pub(crate) fn send_invalidations(
        &mut self,
        connections: &mut Connections,
        now: Now,
        is_claimed: impl Fn(kv::WaitId) -> bool,
    ) {
        if !self.tracking.is_in_use() {
            return;
        }
        self.tracking.shrink(self.keys_max, DROPPED_PER_TURN_MAX);
        for client in self.tracking.queued_clients() {
            // As in Redis, the reply to a blocking command precedes the invalidations that it causes.
            let blocked = connections
                .find(client)
                .and_then(|it| it.wait.blocked.as_ref());
            let is_served = matches!(blocked, Some(Blocked::Keys(wait)) if is_claimed(*wait));
            if !(is_served && self.tracking.hold(client, now.mono_us)) {
                self.send_invalidations_to(connections, client);
            }
        }
    }

    /// Bounds the age of cached values. A node that is cut off or lags sees no writes, and so
    /// would never invalidate anything. Only a read index proves that the node is up to date.
    pub(crate) fn check_freshness(&mut self, reads: &mut Reads, now_us: u64) {
        if !self.tracking.is_in_use() {
            return;
        }
        if now_us >= self.fresh_us.max(self.probed_us) + PROBE_INTERVAL_US {
            self.probed_us = now_us;
            let plan = reads.gathering();
            plan.end_run(NOBODY);
            plan.arrived_us.get_or_insert(now_us);
        }
        if now_us >= self.fresh_us + UNCONFIRMED_US_MAX {
            self.fresh_us = now_us;
            self.tracking.invalidate_all();
        }
    }

    /// Handles the calls of a script. If it reads at all, both the keys that it read and the keys
    /// that it declares are tracked: clients file a script's result under either.
    fn watch_script(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
        args: &[&[u8]],
        trace: &Trace,
    ) {
        let mut has_read = false;
        for (database, call) in &trace.calls {
            let call: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
            self.show_monitors(connections, now, client, Source::Script(*database), &call);
            if let Some(spec) = self
                .commands
                .lookup_request(&call)
                .filter(|spec| reads_keys(spec))
            {
                self.remember_keys(connections, client, spec, &call);
                has_read = true;
            }
        }
        if has_read && let Some(spec) = self.commands.lookup_request(args) {
            self.remember_keys(connections, client, spec, args);
        }
        if trace.is_truncated() && tracker(connections, client).is_some_and(Tracker::remembers) {
            self.tracking.invalidate_client(client);
        }
    }

    fn publish_misses(&mut self, connections: &mut Connections, trace: &Trace, store: &Store) {
        let notifications = store.notifications();
        if !notifications.selects(KeyEvent::Miss) {
            return;
        }
        for (database, key) in &trace.misses {
            for (channel, message) in notifications.messages(KeyEvent::Miss, *database, key) {
                self.pubsub.publish(connections, false, &channel, &message);
            }
        }
    }

    fn remember_keys(
        &mut self,
        connections: &Connections,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) {
        if tracker(connections, client).is_some_and(Tracker::remembers) {
            for place in kv::command_keys(spec, args).unwrap_or_default() {
                self.tracking.remember(client, args[place]);
                self.tracking.shrink(self.keys_max, 1);
            }
        }
    }

    /// Ends the effect of CLIENT CACHING, unless the client's transaction is still running.
    pub(crate) fn end_caching(&mut self, connections: &mut Connections, client: ClientId) {
        if self.in_transaction != Some(client)
            && let Some(tracker) = connections
                .find_mut(client)
                .and_then(|it| it.tracker.as_mut())
        {
            tracker.is_reversed = false;
        }
    }
}

/// Returns true if a client may cache the command's reply. Scripts are judged by their calls.
fn reads_keys(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::READONLY) && !spec.flags.contains(CommandFlags::NOSCRIPT)
}

fn tracker(connections: &Connections, client: ClientId) -> Option<&Tracker> {
    connections.find(client)?.tracker.as_deref()
}
