//! Connects the path of a command with the clients that watch it: monitors and client-side caches.
//!
//! Each hook first checks whether anybody watches, so other clients pay only for that check.

use std::collections::BTreeSet;

use kv::{CommandFlags, CommandId, CommandSpec, KeyEvent, Store, Trace};

use crate::COMMANDS;
use crate::config::ClientId;
use crate::gateway::Gateway;
use crate::monitor::Source;
use crate::session::SessionWait;
use crate::tracking::{Tracker, Tracking};
use crate::waits::NOBODY;

/// A node empties its clients' caches if it has not been confirmed up to date for this long.
const UNCONFIRMED_US_MAX: u64 = 1_000_000;

/// The interval at which a node without reads asks for that confirmation.
const PROBE_INTERVAL_US: u64 = UNCONFIRMED_US_MAX / 4;

/// Keys dropped from the tracking table in one turn, after its limit was lowered.
const DROPPED_PER_TURN_MAX: usize = 1_000;

/// The clients of this node that watch commands or keys.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    pub(crate) tracking: Tracking,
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
    #[inline]
    pub(crate) fn is_in_use(&self) -> bool {
        self.tracking.is_in_use() || !self.monitors.is_empty()
    }

    /// Notes that the node has applied the read index of reads that arrived at this time.
    pub(crate) fn note_confirmed(&mut self, arrived_us: u64) {
        self.fresh_us = self.fresh_us.max(arrived_us);
    }
}

impl Gateway {
    pub(crate) fn start_tracking(&mut self, client: ClientId, tracker: Tracker) {
        if !self.watchers.tracking.is_in_use() {
            self.watchers.fresh_us = self.now.mono_us;
        }
        self.watchers.tracking.add_client(client, &tracker);
        self.session(client).tracker = Some(Box::new(tracker));
    }

    pub(crate) fn stop_tracking(&mut self, client: ClientId) {
        if let Some(tracker) = self
            .sessions
            .find_mut(client)
            .and_then(|it| it.tracker.take())
        {
            self.watchers.tracking.remove_client(client, &tracker);
        }
    }

    /// Ends tracking and monitoring for a client that leaves or sends RESET.
    pub(crate) fn stop_watching(&mut self, client: ClientId) {
        self.stop_tracking(client);
        if self.watchers.monitors.remove(&client) {
            self.session(client).is_monitor = false;
        }
    }

    /// Prepares for a client's read or write.
    #[inline]
    pub(crate) fn before_command(&mut self, client: Option<ClientId>, store: &Store) {
        if self.watchers.is_in_use() || store.notifications().selects(KeyEvent::Miss) {
            store.begin_trace();
            self.note_writer(client);
        }
    }

    /// Names the client whose changes the next events report, for NOLOOP.
    pub(crate) fn note_writer(&mut self, client: Option<ClientId>) {
        let has_no_loop = |client: &ClientId| self.tracker(*client).is_some_and(|it| it.no_loop);
        self.watchers.tracking.quiet_writer = client.filter(has_no_loop);
    }

    /// Follows [`Gateway::before_command`]. `client` is `None` if the command made no reply.
    #[inline]
    pub(crate) fn after_command(
        &mut self,
        client: Option<ClientId>,
        args: &[&[u8]],
        store: &Store,
    ) {
        self.watchers.tracking.quiet_writer = None;
        if !store.is_paused()
            && let (Some(trace), Some(client)) = (store.take_trace(), client)
        {
            self.watch_script(client, args, &trace);
            self.publish_misses(&trace, store);
            self.end_caching(client);
        }
    }

    /// Shows a finished command to the monitors, and remembers the keys that it has read.
    pub(crate) fn watch_call(&mut self, client: ClientId, id: CommandId, args: &[&[u8]]) {
        let Some(spec) = COMMANDS.by_id(id) else {
            return;
        };
        if !spec.flags.contains(CommandFlags::ADMIN) {
            self.show_monitors(client, Source::Client, args);
        }
        if reads_keys(spec) {
            self.remember_keys(client, spec, args);
        }
        if matches!(spec.handler, kv::Handler::Session) && spec.container != "client" {
            self.end_caching(client);
        }
    }

    /// Notes the start of EXEC. Monitors see MULTI only now, so that it precedes its commands.
    pub(crate) fn watch_transaction(&mut self, client: ClientId) {
        self.watchers.in_transaction = Some(client);
        self.show_monitors(client, Source::Client, &[b"multi"]);
    }

    pub(crate) fn watch_transaction_end(&mut self, client: ClientId) {
        self.watchers.in_transaction = None;
        self.show_monitors(client, Source::Client, &[b"exec"]);
        self.end_caching(client);
    }

    /// Notes a transaction that `command` has ended without running it.
    pub(crate) fn watch_discard(&mut self, client: ClientId, command: &[u8]) {
        self.show_monitors(client, Source::Client, &[b"multi"]);
        self.show_monitors(client, Source::Client, &[command]);
        // Earlier reads of a pipeline may still need a CLIENT CACHING YES.
        if self
            .tracker(client)
            .is_some_and(|tracker| !tracker.remembers())
        {
            self.end_caching(client);
        }
    }

    /// Notes a reply. A refused command uses up a CLIENT CACHING, as one that runs does.
    #[inline]
    pub(crate) fn watch_reply(&mut self, client: ClientId, reply: &[u8]) {
        if self.watchers.tracking.is_in_use() && reply.starts_with(b"-") {
            self.end_caching(client);
        }
    }

    /// Writes a client's invalidations. No reply to that client may be half finished.
    #[inline]
    pub(crate) fn send_invalidations_to(&mut self, client: ClientId) {
        if self.watchers.tracking.is_in_use()
            && let Some(receiver) = self.watchers.tracking.send(client, &mut self.sessions)
        {
            self.flush(receiver);
        }
    }

    /// Writes the invalidations of all clients. No command may be paused.
    pub(crate) fn send_invalidations(&mut self) {
        if !self.watchers.tracking.is_in_use() {
            return;
        }
        self.watchers
            .tracking
            .shrink(self.settings.tracked_keys_max, DROPPED_PER_TURN_MAX);
        for client in self.watchers.tracking.queued_clients() {
            // As in Redis, the reply to a blocking command precedes the invalidations that it causes.
            let wait = self.sessions.find(client).and_then(|it| it.waits.as_ref());
            let is_served =
                matches!(wait, Some(SessionWait::Logged(wait)) if self.waits.is_claimed(*wait));
            if !(is_served && self.watchers.tracking.hold(client, self.now.mono_us)) {
                self.send_invalidations_to(client);
            }
        }
    }

    /// Bounds the age of cached values. A node that is cut off or lags sees no writes, and so
    /// would never invalidate anything. Only a read index proves that the node is up to date.
    pub(crate) fn check_freshness(&mut self) {
        let (watchers, now_us) = (&mut self.watchers, self.now.mono_us);
        if !watchers.tracking.is_in_use() {
            return;
        }
        if now_us >= watchers.fresh_us.max(watchers.probed_us) + PROBE_INTERVAL_US {
            watchers.probed_us = now_us;
            let plan = self.reads.gathering();
            plan.end_run(NOBODY);
            plan.arrived_us.get_or_insert(now_us);
        }
        if now_us >= watchers.fresh_us + UNCONFIRMED_US_MAX {
            watchers.fresh_us = now_us;
            watchers.tracking.invalidate_all();
        }
    }

    /// Handles the calls of a script. If it reads at all, both the keys that it read and the keys
    /// that it declares are tracked: clients file a script's result under either.
    fn watch_script(&mut self, client: ClientId, args: &[&[u8]], trace: &Trace) {
        let mut has_read = false;
        for (database, call) in &trace.calls {
            let call: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
            self.show_monitors(client, Source::Script(*database), &call);
            if let Some(spec) = COMMANDS
                .lookup_request(&call)
                .filter(|spec| reads_keys(spec))
            {
                self.remember_keys(client, spec, &call);
                has_read = true;
            }
        }
        if has_read && let Some(spec) = COMMANDS.lookup_request(args) {
            self.remember_keys(client, spec, args);
        }
        if trace.is_truncated() && self.tracker(client).is_some_and(Tracker::remembers) {
            self.watchers.tracking.invalidate_client(client);
        }
    }

    fn publish_misses(&mut self, trace: &Trace, store: &Store) {
        let notifications = store.notifications();
        if !notifications.selects(KeyEvent::Miss) {
            return;
        }
        for (database, key) in &trace.misses {
            for (channel, message) in notifications.messages(KeyEvent::Miss, *database, key) {
                self.pubsub.publish(
                    &mut self.sessions,
                    &mut self.flush,
                    false,
                    &channel,
                    &message,
                );
            }
        }
    }

    fn remember_keys(&mut self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) {
        if self.tracker(client).is_some_and(Tracker::remembers) {
            for place in kv::command_keys(spec, args).unwrap_or_default() {
                self.watchers.tracking.remember(client, args[place]);
                self.watchers
                    .tracking
                    .shrink(self.settings.tracked_keys_max, 1);
            }
        }
    }

    /// Ends the effect of CLIENT CACHING, unless the client's transaction is still running.
    fn end_caching(&mut self, client: ClientId) {
        if self.watchers.in_transaction != Some(client)
            && let Some(tracker) = self
                .sessions
                .find_mut(client)
                .and_then(|it| it.tracker.as_mut())
        {
            tracker.is_reversed = false;
        }
    }

    fn tracker(&self, client: ClientId) -> Option<&Tracker> {
        self.sessions.find(client)?.tracker.as_deref()
    }
}

/// Returns true if a client may cache the command's reply. Scripts are judged by their calls.
fn reads_keys(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::READONLY) && !spec.flags.contains(CommandFlags::NOSCRIPT)
}
