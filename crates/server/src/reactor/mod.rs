//! The reactor: the event loop that owns the replica, and all sockets that no I/O thread serves.
//!
//! Each turn has these steps:
//!
//! 1. Wait for events and read from ready sockets.
//! 2. Pass disk completions and ticks to the replica.
//! 3. Collect its output with [`Replica::drain`].
//! 4. Dispatch the output, slowest destination first: disk, peers, clients.
//!
//! Commands need no locks, because one thread runs the reactor. However many
//! commands a turn has, it makes one poll, one read and one write per active connection, and at
//! most one wake-up of the disk thread. One mio loop needs no task for each connection; tokio
//! serves only the admin port.
//!
//! After a long turn, the reactor reads its peers first and makes up for two ticks at most. So a
//! node does not take its own delay for the leader's silence.

mod clients;
mod copies;
mod searches;
mod snapshots;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use gateway::HostStats;
use group::Now;
use mio::{Events, Poll, Waker};
use raft::LogIndex;
use replica::{Output, Replica};
use rustix::io::Errno;
use tracing::{error, info, warn};

pub(crate) use self::clients::{Clients, IoThreads};
pub(crate) use self::copies::Copies;
pub(crate) use self::searches::Searches;
use self::snapshots::SnapshotState;
use crate::archive::{Archive, warn_of_tail};
use crate::audit::AuditLog;
use crate::config::reload::Reload;
use crate::config::user_files::UserFiles;
use crate::disk::{Completion, Disk, OnFailure};
use crate::error::ServeError;
use crate::follow::Links;
use crate::migrate::Migrations;
use crate::net::tokens::Source;
use crate::os::clock::Clock;
use crate::os::exit_timer::{ExitTimer, exit_without_disk};
use crate::os::memory_warning::MemoryWarning;
use crate::os::signals::Signals;
use crate::os::{EXIT_FAILURE, descriptors, host, stderr, supervisor};
use crate::peer::{PeerEvent, Peers};
use crate::ports::listener::{BACKLOG_TURNS, Listener, Origin};
use crate::ports::tls::Renewal;
use crate::snapshots::Snapshots;
use crate::space::Space;
use crate::status::progress::ReplayProgress;
use crate::status::{Observer, Published, Snapshot};

/// Events taken from the system at a time.
const EVENTS_MAX: usize = 1024;

/// The size of the shared read buffer, and thus the most that one connection reads per turn.
const SCRATCH_BYTES: usize = 256 * 1024;

/// The maximum number of missed ticks that a late turn delivers. A process that was paused must
/// read its waiting messages before it concludes that its peers are silent.
const TICKS_PER_TURN_MAX: u64 = 2;

/// The replica may take a tick that is this late for a freeze.
const STALL_US: u64 = 250_000;

/// The time for closing the files, even after `shutdown-timeout` has passed.
const CLOSE_PATIENCE_MIN: Duration = Duration::from_secs(4);

const PUBLISH_INTERVAL_US: u64 = 250_000;

const HOST_STATS_INTERVAL_US: u64 = 1_000_000;

/// Asks a running node to stop, from any thread.
#[derive(Debug, Clone)]
pub struct Stopper {
    wanted: Arc<AtomicBool>,
    waker: Arc<Waker>,
}

impl Stopper {
    pub(crate) fn new(waker: Arc<Waker>) -> Stopper {
        Stopper {
            wanted: Arc::new(AtomicBool::new(false)),
            waker,
        }
    }

    /// Begins the same orderly stop as SIGTERM does.
    ///
    /// # Errors
    /// If the reactor cannot be woken; it then stops at its next turn.
    pub fn stop(&self) -> io::Result<()> {
        self.wanted.store(true, Ordering::SeqCst);
        self.waker.wake()
    }

    pub(crate) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::Relaxed)
    }
}

/// The reactor's components.
#[derive(Debug)]
pub(crate) struct Parts {
    /// Clients wait until this time of the clock, while the node listens for other members.
    pub(crate) serves_clients_from_us: u64,
    pub(crate) poll: Poll,
    pub(crate) clock: Clock,
    pub(crate) user_files: UserFiles,
    pub(crate) audit: Option<AuditLog>,
    pub(crate) replica: Replica,
    pub(crate) clients: Clients,
    pub(crate) client_listeners: Vec<Listener>,
    pub(crate) peers: Peers,
    pub(crate) peer_listeners: Vec<Listener>,
    pub(crate) links: Links,
    pub(crate) disk: Disk,
    pub(crate) space: Arc<Space>,
    pub(crate) snapshots: Snapshots,
    pub(crate) archive: Option<Archive>,
    pub(crate) copies: Copies,
    pub(crate) searches: Searches,
    pub(crate) renewal: Renewal,
    pub(crate) reload: Option<Reload>,
    pub(crate) migrations: Migrations,
    pub(crate) signals: Option<Signals>,
    pub(crate) stopper: Stopper,
    pub(crate) published: Arc<Published>,
    pub(crate) observer: Observer,
    pub(crate) on_failure: OnFailure,
    pub(crate) tick: Duration,
    pub(crate) shutdown_timeout: Duration,
    /// `memory-reserve`, if it is set.
    pub(crate) memory_reserve_bytes: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Reactor {
    parts: Parts,
    output: Output,
    scratch: Vec<u8>,
    completions: Vec<Completion>,
    snapshot_state: SnapshotState,
    next_tick_us: u64,
    next_publish_us: u64,
    next_host_us: u64,
    memory_warning: MemoryWarning,
    replay: ReplayProgress,
    host: HostStats,
    turns: u64,
    /// The shutdown deadline for requests in flight, once a stop has begun.
    stop_by_us: Option<u64>,
    /// The thread that removes the file of the unix socket.
    unlinking: Option<JoinHandle<()>>,
    /// The last published readiness.
    is_ready: bool,
    /// False until the node is ready for the first time. Only then does it wait for its search indexes.
    was_ready: bool,
    /// The availability of the group at the last publication.
    is_available: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Turn {
    Again,
    Stop,
}

/// Explains a failed accept and suggests a remedy.
fn why_refused(error: &io::Error) -> String {
    match error.raw_os_error() == Some(Errno::MFILE.raw_os_error()) {
        true => format!("{error}; raise the limit of open files (LimitNOFILE, ulimit -n)"),
        false => error.to_string(),
    }
}

impl Reactor {
    pub(crate) fn new(mut parts: Parts) -> Reactor {
        let clock = parts.clock;
        parts
            .replica
            .gateway
            .timing
            .set_stopwatch(move || clock.mono_us());
        crate::os::allocator::lend(&mut parts.replica);
        Reactor {
            parts,
            output: Output::default(),
            scratch: vec![0; SCRATCH_BYTES],
            completions: Vec::new(),
            snapshot_state: SnapshotState::default(),
            next_tick_us: 0,
            next_publish_us: 0,
            next_host_us: 0,
            memory_warning: MemoryWarning::default(),
            replay: ReplayProgress::default(),
            host: HostStats {
                system_memory_bytes: platform::machine_bytes(),
                usable_memory_bytes: platform::usable_bytes(),
                ..HostStats::default()
            },
            turns: 0,
            stop_by_us: None,
            unlinking: None,
            is_ready: false,
            was_ready: false,
            is_available: false,
        }
    }

    /// Runs turns until the node stops or fails.
    pub(crate) fn run(mut self) -> Result<(), ServeError> {
        let mut events = Events::with_capacity(EVENTS_MAX);
        loop {
            self.sleep(&mut events)?;
            if self.turn(&events)? == Turn::Stop {
                return self.finish();
            }
        }
    }

    /// Waits for the next event, or the next tick, unless there is work left over.
    fn sleep(&mut self, events: &mut Events) -> Result<(), ServeError> {
        let parts = &mut self.parts;
        let now_us = parts.clock.now().mono_us;
        let clients = match now_us < parts.serves_clients_from_us {
            true => &[],
            false => parts.client_listeners.as_slice(),
        };
        let listeners = || clients.iter().chain(&parts.peer_listeners);
        let is_busy = parts.replica.has_work()
            || parts.clients.has_work()
            || parts.clients.receipts.has_work(&parts.replica)
            || parts.peers.has_work()
            || listeners().any(|listener| listener.is_due(now_us));
        let until = listeners()
            .filter_map(Listener::resume_at_us)
            .chain(parts.replica.group().next_message_us())
            .chain(parts.replica.next_defrag_us())
            .fold(self.next_tick_us, u64::min);
        let timeout = match is_busy || !parts.disk.before_sleep(parts.replica.group().awaits_disk())
        {
            true => Duration::ZERO,
            false => Duration::from_micros(until.saturating_sub(now_us)),
        };
        let polled = parts.poll.poll(events, Some(timeout));
        parts.disk.after_sleep();
        match polled {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                events.clear();
                Ok(())
            }
            other => other.map_err(ServeError::system("wait for events")),
        }
    }

    fn turn(&mut self, events: &Events) -> Result<Turn, ServeError> {
        let now = self.parts.clock.now();
        let began_us = now.mono_us;
        self.turns += 1;
        self.take_events(events, now);
        self.accept(now);
        let now = self.receive(now)?;
        self.complete(now)?;
        self.tick(now);
        self.parts.links.send_steps(now, &mut self.parts.replica);
        // Leases need a time from after the inputs.
        let mono_us = self.parts.clock.mono_us();
        let now = Now { mono_us, ..now };
        self.carry_out(now)?;
        self.parts.links.supervise(now, &mut self.parts.replica);
        self.parts.replica.defrag(now);
        self.parts.replica.gateway.timing.end_turn(began_us);
        self.publish(now);
        Ok(self.poll_stop(now))
    }

    fn take_events(&mut self, events: &Events, now: Now) {
        let parts = &mut self.parts;
        for event in events {
            match Source::from_token(event.token()) {
                Source::Waker => {}
                Source::Signals => {
                    let Some(asked) = parts.signals.as_mut().map(Signals::take) else {
                        continue;
                    };
                    if asked.reload {
                        info!("asked by SIGHUP to read the certificates again");
                        parts.renewal.ask();
                        parts.reload.iter().for_each(Reload::ask);
                    }
                    if asked.stop && !parts.stopper.is_wanted() {
                        info!("asked to stop by a signal; a second one ends the process at once");
                        parts.stopper.wanted.store(true, Ordering::Relaxed);
                    }
                }
                Source::PeerListener => {
                    parts
                        .peer_listeners
                        .iter_mut()
                        .for_each(Listener::set_readable);
                }
                Source::ClientListener(index) => {
                    if let Some(listener) = parts.client_listeners.get_mut(index) {
                        listener.set_readable();
                    }
                }
                source @ (Source::Outbound(_)
                | Source::Inbound(_)
                | Source::DialledLink(_)
                | Source::AcceptedLink(_)) => {
                    parts.peers.set_ready(source, event);
                }
                Source::Client(slot) => {
                    let registry = parts.poll.registry();
                    parts
                        .clients
                        .set_ready(registry, &mut parts.replica, now, slot, event);
                }
            }
        }
    }

    fn accept(&mut self, now: Now) {
        let parts = &mut self.parts;
        let registry = parts.poll.registry();
        let clients_wait = now.mono_us < parts.serves_clients_from_us;
        for listener in parts.client_listeners.iter_mut().filter(|_| !clients_wait) {
            let (clients, replica) = (&mut parts.clients, &mut parts.replica);
            let port = listener.port();
            let failure = listener.accept_all(now.mono_us, |socket, origin| {
                clients.accept(registry, replica, now, socket, &origin, port);
            });
            if let Some(error) = failure {
                warn!("no client can be accepted for now: {}", why_refused(&error));
            }
        }
        for listener in &mut parts.peer_listeners {
            let peers = &mut parts.peers;
            let failure = listener.accept_all(now.mono_us, |socket, origin| {
                if let Origin::Network(address) = origin {
                    peers.accept(socket, address, now.mono_us);
                }
            });
            if let Some(error) = failure {
                warn!("no peer can be accepted for now: {}", why_refused(&error));
            }
        }
    }

    /// Accepts all connections that wait. The replica doubts only those that it knows when it notices a freeze.
    #[cold]
    fn accept_backlog(&mut self, now: Now) {
        (self.parts.client_listeners.iter_mut()).for_each(Listener::set_readable);
        (0..BACKLOG_TURNS).for_each(|_| self.accept(now));
    }

    /// Reads the peers and the clients. Returns the time of those inputs.
    fn receive(&mut self, mut now: Now) -> Result<Now, ServeError> {
        let parts = &mut self.parts;
        let replica = &mut parts.replica;
        let events = parts.peers.receive(now.mono_us, &mut self.scratch);
        if events.len() > 0 {
            // The process may have slept since the turn began. No peer may get a time from before its question.
            now = parts.clock.now();
        }
        for event in events {
            match event {
                PeerEvent::Connected(node, info) => replica.peer_connected(now, node, info),
                PeerEvent::Disconnected(node, reason) => {
                    replica.at(now).group_mut().peer_disconnected(node, reason);
                }
                PeerEvent::Message(node, message) => replica.peer_message(now, node, message),
                PeerEvent::Sending(node, bytes) => {
                    replica.at(now).group_mut().peer_sending(node, bytes)
                }
                PeerEvent::LinkSending(address, bytes) => {
                    replica.at(now).gateway.link_sending(&address, bytes)
                }
                PeerEvent::LinkBroken(address, is_gone) => replica
                    .at(now)
                    .gateway
                    .sharded
                    .link_broken(address, is_gone),
                PeerEvent::Link(message) => replica.at(now).gateway.link_message(message),
                PeerEvent::SnapshotRequest(node, connection) => {
                    parts.snapshots.supply(node, connection, replica.raft());
                }
                PeerEvent::Snapshot(node, connection) => {
                    let applied = LogIndex(replica.metrics().applied_index);
                    parts.snapshots.receive(node, connection, applied);
                }
                PeerEvent::Denied(address, reason) => {
                    replica.gateway.auditor().record_peer(address, &reason)
                }
                // Return at once: no output of this turn may leave the node.
                PeerEvent::Outdated(refused) => return Err(ServeError::Outdated(refused)),
                PeerEvent::Removed(_) if replica.group().has_two_branches() => {}
                PeerEvent::Removed(refused) => return Err(ServeError::Removed(refused.text)),
                PeerEvent::Unfit(refused) => return Err(ServeError::FeatureLevel(refused.text)),
            }
        }
        let registry = parts.poll.registry();
        parts
            .clients
            .read_all(registry, replica, now, &mut self.scratch);
        Ok(now)
    }

    fn complete(&mut self, now: Now) -> Result<(), ServeError> {
        self.parts.migrations.complete(&mut self.parts.replica, now);
        let mut completions = std::mem::take(&mut self.completions);
        self.parts.disk.completions(&mut completions);
        for completion in completions.drain(..) {
            let replica = &mut self.parts.replica;
            match completion {
                Completion::Persisted(write) => replica.persisted(now, write),
                Completion::EntriesRead(request, entries) => {
                    replica.at(now).group_mut().entries_read(request, entries);
                }
                Completion::Space { is_low } => self.disk_space(now, is_low),
                Completion::Room(bytes) => replica.group_mut().set_disk_room(bytes),
                Completion::Repair(state) => replica.at(now).group_mut().log_repair_changed(state),
                Completion::Failed(failure) => return Err(ServeError::Disk(failure)),
            }
        }
        self.completions = completions;
        self.complete_snapshots(now);
        if let Some(archive) = &self.parts.archive {
            archive.complete(&mut self.parts.replica, now);
        }
        self.parts.copies.receive(&mut self.parts.replica, now);
        self.parts.searches.receive(&mut self.parts.replica, now);
        Ok(())
    }

    fn tick(&mut self, now: Now) {
        if now.mono_us < self.next_tick_us {
            return;
        }
        let tick_us = self.parts.tick.as_micros() as u64;
        let late = (now.mono_us - self.next_tick_us) / tick_us;
        if late * tick_us >= STALL_US {
            self.accept_backlog(now);
        }
        let measure = || host::memory_sample(self.parts.memory_reserve_bytes);
        self.parts.replica.sample_memory(now, measure);
        for _ in 0..(late + 1).min(TICKS_PER_TURN_MAX) {
            self.parts.replica.tick(now);
        }
        self.next_tick_us = match late < TICKS_PER_TURN_MAX {
            true => self.next_tick_us + (late + 1) * tick_us,
            false => now.mono_us + tick_us,
        };
        let parts = &mut self.parts;
        if let Some(tls) = parts.renewal.take() {
            parts.clients.set_tls(tls.clients);
            parts.peers.set_tls(tls.peers);
        }
        if let Some(config) = parts.reload.as_ref().and_then(Reload::take) {
            parts.snapshots.set_rates(
                config.snapshot_bytes_per_second.0,
                config.snapshot_send_bytes_per_second.0,
                config.scrub_bytes_per_second.0,
            );
            parts.disk.set_scrub_rate(config.scrub_bytes_per_second.0);
            parts.renewal.allow(&config);
            parts.observer.reload(&config);
        }
        parts.user_files.tick(&mut parts.replica);
        parts
            .peers
            .set_sharded(parts.replica.store().shards().is_sharded());
        let roster = parts.replica.store().shards().roster();
        let shards = roster.shards().chain(roster.removed());
        let members = shards.flat_map(|it| &it.1.contact.members);
        parts.peers.know(members.map(|it| &it.peer_address));
        parts.peers.set_log(parts.replica.raft());
        parts.peers.tick(now.mono_us);
        parts
            .clients
            .tick(parts.poll.registry(), &mut parts.replica, now);
    }

    /// Ends the turn by dispatching the replica's output.
    fn carry_out(&mut self, now: Now) -> Result<(), ServeError> {
        let Parts {
            poll,
            replica,
            clients,
            peers,
            disk,
            audit,
            on_failure,
            ..
        } = &mut self.parts;
        let output = &mut self.output;
        clients.receipts.drain(replica, now, output);
        if let Some(audit) = audit {
            audit.take(replica, now.mono_us);
        }
        if let Some(refused) = output.outdated.take() {
            return Err(ServeError::Outdated(refused));
        }
        if let Some(reason) = output.fatal.take() {
            error!("{reason}; this node stops");
            match on_failure {
                OnFailure::Exit => stderr::flush_and_exit(EXIT_FAILURE),
                OnFailure::Report => return Err(ServeError::Replicated(reason)),
            }
        }
        let membership = output.membership.take();
        if let Some(membership) = &membership {
            peers.set_membership(membership);
            peers.set_forks(replica.group().forks());
        }
        for (node, address) in replica.take_address_hints() {
            peers.try_address(node, &address);
        }
        disk.submit(&mut output.writes, &mut output.entry_reads);
        for (to, message) in output.messages.drain(..) {
            peers.send(to, &message, now.mono_us);
        }
        for (address, message) in output.links.drain(..) {
            peers.send_on_link(&address, message, now.mono_us);
        }
        peers.flush(now.mono_us);
        if membership.is_some_and(|membership| membership.is_removed) {
            let node = replica.config().node.0;
            return Err(ServeError::Removed(format!(
                "node {node} was removed from the cluster and stops; its data directory is not used again"
            )));
        }
        let registry = poll.registry();
        for id in output.flush.drain(..) {
            clients.write(registry, replica, now, id);
        }
        for id in output.close.drain(..) {
            clients.close(registry, replica, now, id);
        }
        for id in output.resumed.drain(..) {
            clients.resume(id);
        }
        clients.post(registry, replica, now);
        if let Some(rejoin) = replica.rejoin() {
            info!(
                node = rejoin.node,
                "rejoining under a new id; the old data is set aside"
            );
            return Err(ServeError::Rejoins(rejoin.clone()));
        }
        for request in output.migrations.drain(..) {
            self.parts.migrations.start(request);
        }
        let shutdown = output.shutdown.take();
        self.carry_out_snapshots(now);
        self.carry_out_archive();
        for job in self.output.searches.drain(..) {
            self.parts.searches.start(job);
        }
        for copy in self.output.copies.drain(..) {
            self.parts.copies.start(copy);
        }
        if let Some(shutdown) = shutdown {
            info!("asked to stop by a SHUTDOWN command");
            let patience = match shutdown.now {
                true => Duration::ZERO,
                false => self.parts.shutdown_timeout,
            };
            self.begin_stop(now, patience);
        }
        Ok(())
    }

    fn carry_out_archive(&mut self) {
        if let Some(archive) = &self.parts.archive {
            for request in self.output.archive.drain(..) {
                archive.start(
                    request,
                    &self.parts.snapshots,
                    self.parts.replica.store().state().skew(),
                );
            }
        }
    }

    /// Publishes state for the admin port and INFO, periodically and as soon as the node becomes
    /// ready or its availability changes. A balancer then sees the same times as the gateway.
    fn publish(&mut self, now: Now) {
        let is_newly_ready =
            !self.was_ready && self.parts.replica.group().is_ready() && !self.awaits_indexes();
        let is_available = self.parts.replica.group().is_available();
        let has_changed = std::mem::replace(&mut self.is_available, is_available) != is_available;
        if now.mono_us < self.next_publish_us && !is_newly_ready && !has_changed {
            return;
        }
        self.next_publish_us = now.mono_us + PUBLISH_INTERVAL_US;
        self.sample_disk();
        self.judge_urgency();
        let mut metrics = self.parts.replica.metrics();
        self.reclaim_space(now, metrics.applied_index);
        self.judge_readiness(now, &mut metrics);
        if now.mono_us >= self.next_host_us {
            self.next_host_us = now.mono_us + HOST_STATS_INTERVAL_US;
            self.host = HostStats {
                system_memory_bytes: self.host.system_memory_bytes,
                usable_memory_bytes: self.host.usable_memory_bytes,
                log_bytes: self.parts.disk.log_bytes(),
                snapshot_bytes: self.parts.snapshots.statistics().disk_bytes,
                net_input_bytes: self.parts.clients.traffic.received_bytes,
                net_output_bytes: self.parts.clients.traffic.sent_bytes,
                threaded_reads: self.parts.clients.traffic.threaded_reads,
                threaded_writes: self.parts.clients.traffic.threaded_writes,
                ..host::stats()
            };
            self.parts.replica.node().set_host_stats(self.host);
            self.parts
                .replica
                .gateway
                .set_clients_possible(descriptors::clients_possible());
            if !self.parts.replica.group().store().uses_bales() {
                self.memory_warning.check(&metrics);
            }
            let links = self.parts.peers.link_statistics();
            self.parts
                .replica
                .gateway
                .set_link_queue(links.queued_bytes);
            for peer in self.parts.peers.statistics() {
                self.parts
                    .replica
                    .gateway
                    .set_peer_queue(raft::NodeId(peer.node), peer.queued_bytes);
            }
        }
        let mut snapshot = Snapshot {
            replica: metrics,
            peers: self.parts.peers.statistics(),
            links: self.parts.peers.link_statistics(),
            snapshots: self.parts.snapshots.statistics(),
            host: self.host,
            turns: self.turns,
            is_stopping: self.parts.replica.gateway.drain.is_leaving(),
            is_available: is_available && self.was_ready,
            unready_cause: (self.parts.replica.group())
                .ask_conditions(|it| (!it.may_be_ready).then_some(it.cause)),
            awaits_indexes: self.awaits_indexes(),
            has_bad_users: self.parts.user_files.has_failed(),
            has_audit_failed: self.parts.audit.iter().any(AuditLog::has_failed),
            has_bad_settings: self.parts.reload.iter().any(Reload::has_failed),
            ..Snapshot::default()
        };
        let parts = &mut self.parts;
        (parts.observer).note_times(now, &mut parts.replica, parts.disk.waits());
        parts
            .observer
            .observe(now, &mut parts.replica, &mut parts.peers, &mut snapshot);
        parts.published.publish(snapshot);
    }

    fn awaits_indexes(&self) -> bool {
        !self.was_ready && self.parts.replica.group().store().are_indexes_behind()
    }

    /// Adds the shell's conditions, which concern only the start, to the replica's readiness.
    fn judge_readiness(&mut self, now: Now, metrics: &mut gateway::Metrics) {
        metrics.ready &= now.mono_us >= self.parts.serves_clients_from_us;
        self.replay.note(metrics);
        metrics.ready &= !self.awaits_indexes();
        self.was_ready |= metrics.ready;
        if metrics.ready && !self.is_ready {
            info!(
                applied = metrics.applied_index,
                keys = metrics.keys,
                "ready"
            );
        } else if !metrics.ready && self.is_ready && !self.parts.replica.gateway.drain.is_leaving()
        {
            warn!(leader = metrics.leader, "not ready: reads and writes wait");
        }
        self.is_ready = metrics.ready;
    }

    fn poll_stop(&mut self, now: Now) -> Turn {
        if self.parts.stopper.is_wanted() && self.stop_by_us.is_none() {
            self.begin_stop(now, self.parts.shutdown_timeout);
        }
        let Some(stop_by_us) = self.stop_by_us else {
            return Turn::Again;
        };
        let is_overdue = now.mono_us >= stop_by_us;
        let accepts_clients = self.parts.replica.accepts_clients() && !is_overdue;
        if !accepts_clients && !self.parts.client_listeners.is_empty() {
            self.unlinking = Listener::close_all(&mut self.parts.client_listeners);
        }
        if self.parts.replica.shutdown_finished() {
            return Turn::Stop;
        }
        if is_overdue {
            warn!("stopping although not everything in flight is finished");
            return Turn::Stop;
        }
        Turn::Again
    }

    /// Transfers leadership, and begins the drain.
    fn begin_stop(&mut self, now: Now, patience: Duration) {
        let by_us = now.mono_us + patience.as_micros() as u64;
        if let Some(stop_by_us) = &mut self.stop_by_us {
            // SHUTDOWN NOW ends a drain.
            *stop_by_us = by_us.min(*stop_by_us);
            return;
        }
        info!("stopping: leadership is handed over");
        supervisor::stopping(patience);
        self.stop_by_us = Some(by_us);
        self.parts.replica.begin_shutdown(now);
        self.next_publish_us = 0;
    }

    fn finish(mut self) -> Result<(), ServeError> {
        let now = self.parts.clock.now();
        // Send the output of the shutdown, such as the message to the next leader.
        self.carry_out(now)?;
        let parts = &mut self.parts;
        parts
            .clients
            .close_all(parts.poll.registry(), &mut parts.replica, now);
        parts.peers.close(now.mono_us);
        if let Some(mut audit) = parts.audit.take() {
            audit.take(&mut parts.replica, u64::MAX);
        }
        warn_of_tail(&parts.replica);
        let has_hung_disk = !parts
            .replica
            .group()
            .takes_part(parts.replica.config().node);
        let may_exit = matches!(parts.on_failure, OnFailure::Exit);
        if has_hung_disk && may_exit {
            exit_without_disk();
        }
        let left_us = self.stop_by_us.unwrap_or(0).saturating_sub(now.mono_us);
        let patience = Duration::from_micros(left_us).max(CLOSE_PATIENCE_MIN);
        let _timer = may_exit.then(|| ExitTimer::start(patience));
        self.parts.snapshots.close();
        self.parts.disk.close();
        let _ = self.unlinking.map(JoinHandle::join);
        info!("stopped");
        Ok(())
    }
}
