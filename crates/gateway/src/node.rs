//! The state of a gateway, and the view of a node that dispatch, replies and commands get.
//!
//! A gateway never changes its group. It produces values for it: batches, read tokens, messages and
//! [`GroupRequest`]s. The replica passes them on.

use std::collections::BTreeMap;

use bytes::Bytes;
use group::{Applied, Config, Group, MarkStep, MemberChange, MemorySample, Now, PeerMessage};
use kv::{CommandFlags, CommandId, CommandTable, PausedCommand};
use raft::{NodeId, Random};
use resp::Encoder;

use crate::all_shards::AllShards;
use crate::attached::AttachedReplicas;
use crate::audit::Audit;
use crate::blocked::{BlockedClients, Blocking};
use crate::client::{BackupRequest, ClientId, ClientPort, HostStats, Shutdown};
use crate::defrag::Defragmenter;
use crate::dismissal::Dismissal;
use crate::drain::{Drain, DrainTimes};
use crate::errors::{BUSY_FUNCTION, BUSY_SCRIPT};
use crate::eviction::{VictimWriter, report_reads};
use crate::migration::{MigrateRequest, Migrations};
use crate::outbox::Outbox;
use crate::outbox::reads::Reads;
use crate::region_step::RegionStep;
use crate::relayed_replies::{Draft, RelayedReplies};
use crate::relaying::{FOR_AGENT, Relaying};
use crate::resumption::kept::KeptReplies;
use crate::session::blocked::{Deferred, Sequel};
use crate::session::ids::UNNUMBERED;
use crate::session::output_limits::{OutputLimits, OutputRoom};
use crate::session::{Multi, Orders, Session, Sessions};
use crate::settings::{ClusterSetting, Settings, ShareHistory};
use crate::sharding::Sharding;
use crate::stats::Stats;
use crate::stats::slowlog::{Call, CommandLogs, shortened};
use crate::stats::timing::Timing;
use crate::users::Access;
use crate::watch::Watchers;

/// Gateways hold new requests once a script has run this long. Earlier requests enter the log behind
/// it.
const HELD_AFTER_US: u64 = 50_000;

/// The relay's messages wait this long for a receipt. Links may lose messages, so the relay repeats them.
const LINKS_KEPT_US: u64 = 1_000_000;

/// The time in which a client must authenticate, if a password is required.
const AUTHENTICATION_DEADLINE_US: u64 = 10_000_000;

/// This node's clients and their requests. None of it is replicated.
///
/// The crate sees plain values, and the components that guard their own fields, so that borrows can
/// split.
#[derive(Debug)]
pub struct Gateway {
    pub(crate) config: Config,
    pub(crate) commands: &'static CommandTable,
    /// The parameters that CONFIG SET changes on this node.
    pub(crate) settings: Settings,
    pub(crate) output_limits: OutputLimits,
    pub(crate) output_room: OutputRoom,
    /// The size above which one reply is given up. It follows that room.
    reply_bytes_max: usize,
    /// The time of the input that is being handled.
    pub(crate) now: Now,
    pub(crate) started: Now,
    pub(crate) access: Access,
    pub(crate) audit: Audit,
    /// The session of a lane, and the origin of its record that is being applied.
    pub(crate) record_origin: (Option<ClientId>, Vec<u8>),
    pub(crate) sessions: Sessions,
    pub(crate) watchers: Watchers,
    pub(crate) attached: AttachedReplicas,
    pub(crate) all_shards: AllShards,
    /// The values that this node's configuration gives for settings of the cluster.
    pub(crate) cluster_settings: Vec<ClusterSetting>,
    pub(crate) share_history: ShareHistory,
    pub(crate) source_passwords: crate::source_password::SourcePasswords,
    /// The connections to peers, for CLUSTER LINKS.
    links: BTreeMap<NodeId, Link>,

    /// Writes on their way into the log.
    pub(crate) outbox: Outbox,
    /// Reads that wait for a read index.
    pub(crate) reads: Reads,
    /// Other requests for the group.
    requests: Vec<GroupRequest>,
    pub(crate) region_steps: Vec<(RegionStep, Deferred)>,

    /// Messages to peers.
    messages: Vec<(NodeId, PeerMessage)>,
    pub(crate) blocked: BlockedClients,
    /// True if the shell stores no receipt in this turn.
    pub(crate) is_receipt_delayed: bool,
    /// The time since which that holds output back.
    pub(crate) receipt_awaited_us: Option<u64>,
    /// Requests for the shell to read a snapshot file.
    backups: Vec<BackupRequest>,
    pub(crate) migrations: Migrations,
    pub(crate) sharding: Sharding,
    pub(crate) relaying: Option<Box<Relaying>>,
    /// The replies and events that this replica keeps for the relays of all shards.
    pub(crate) reports: relay::Reports,
    pub(crate) relayed_replies: RelayedReplies,
    /// The replies that this replica keeps for the sessions of sidecars.
    pub(crate) kept: KeptReplies,
    pub(crate) draft: Draft,
    /// The relayed transactions whose session commands have yet to run, each with the reply of its shard.
    pub(crate) relayed_execs: Vec<(ClientId, Box<Multi>, Vec<u8>)>,
    /// The sequels that have yet to begin, each with the reply of the relay.
    pub(crate) sequels: Vec<(ClientId, Sequel, Vec<u8>)>,
    /// The number of the last batch that carries the members' free memory.
    pub(crate) room_sequence: u64,
    /// The number of the last batch that carries a change of the lines.
    pub(crate) lines_sequence: u64,
    victim_writer: VictimWriter,
    pub(crate) defrag: Defragmenter,
    pub(crate) drain: Drain,
    pub(crate) drain_times: DrainTimes,
    pub(crate) dismissal: Dismissal,
    /// The first client library that has taken this node for a Redis Cluster, although its users rarely want that.
    pub(crate) misled_library: Option<&'static str>,
    /// True once the log has named the configured settings that wait for a higher feature level.
    pub(crate) has_logged_waiting_settings: bool,
    /// The value of `feature-level-hold`, before any CONFIG SET.
    pub(crate) started_with_hold: bool,
    /// The wall-clock time since which this node has run this release, if the shell knows it.
    pub(crate) upgraded_ms: Option<u64>,
    /// The remedies for refused configured values that the log has named.
    pub(crate) logged_refusals: Vec<&'static str>,
    /// True while the node stops: it takes no more input from clients.
    is_stopping: bool,
    /// The paused script, with the time at which it first paused.
    busy: Option<(PausedCommand, u64)>,
    /// The time since which that script has not waited for the spill disk. `None` while it waits.
    script_runs_since_us: Option<u64>,
    pause: Option<Pause>,
    /// True if the node has a direct port, or is meant to be part of a new shard.
    pub(crate) expects_shards: bool,
    /// The version of the shard's state at which requests were held, until they are woken.
    pub(crate) held_at_version: Option<u64>,

    /// Set by SHUTDOWN.
    shutdown: Option<Shutdown>,
    /// The steps that this turn has applied, for the simulator.
    pub(crate) applied: Vec<Applied>,

    /// Counters for INFO and metrics.
    pub(crate) stats: Stats,
    pub(crate) command_logs: CommandLogs,
    pub(crate) timing: Timing,
    host: HostStats,
    /// Random numbers that may differ between replicas.
    pub(crate) random: Random,
}

/// A request to the group that is neither a write nor a read.
#[derive(Debug)]
pub enum GroupRequest {
    /// Takes a snapshot. SAVE waits for it, BGSAVE does not.
    Snapshot(Option<Deferred>),
    /// Takes a step of a backup of all shards.
    Mark(MarkStep, Deferred),
    /// Changes the members or the leader.
    Members(MemberChange, Deferred),
    /// Makes this member the leader, also at a follower's request.
    Failover(NodeId, Deferred),
}

/// The output of a turn, apart from replies. The caller must empty the lists.
#[derive(Debug)]
pub struct TurnOutput<'a> {
    pub orders: &'a mut Orders,
    /// Requests for snapshot files.
    pub backups: &'a mut Vec<BackupRequest>,
    /// Keys to send to other servers.
    pub migrations: &'a mut Vec<MigrateRequest>,
    /// The steps that this turn has applied, for the simulator.
    pub applied: &'a mut Vec<Applied>,
    /// Messages to other shards, each with a peer address.
    pub links: &'a mut Vec<(String, Vec<u8>)>,
    pub shutdown: Option<Shutdown>,
    /// The reason why the node must stop, if it must.
    pub fatal: Option<String>,
}

/// CLIENT PAUSE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    /// The end of the pause, in [`Now::mono_us`].
    pub(crate) until_us: u64,
    /// True if only writes wait (CLIENT PAUSE … WRITE).
    pub(crate) writes_only: bool,
}

impl Gateway {
    /// Creates the gateway of a group.
    pub fn new(group: &Group, now: Now) -> Self {
        let (config, commands) = (group.config().clone(), group.store().commands());
        let settings = Settings::new(&config);
        let patience_us = (config.election_timeout_ms * 4).max(1000) * 1000;
        let unnumbered = config.shard_of.as_ref().map(|_| UNNUMBERED);
        let shard = group.store().shards().number().or(unnumbered);
        Gateway {
            commands,
            expects_shards: config.shard_of.is_some() || !config.direct_addr.is_empty(),
            held_at_version: None,
            output_limits: OutputLimits::new(config.output_bytes_max),
            now,
            started: now,
            access: Access::default(),
            audit: Audit::default(),
            record_origin: (None, Vec::new()),
            sessions: Sessions::new(shard, config.node, config.incarnation),
            watchers: Watchers::new(commands, settings.tracked_keys_max),
            attached: AttachedReplicas::default(),
            all_shards: AllShards::default(),
            cluster_settings: Vec::new(),
            share_history: ShareHistory::default(),
            source_passwords: Default::default(),
            links: BTreeMap::new(),
            outbox: Outbox::new(config.node, config.incarnation, patience_us),
            reply_bytes_max: OutputRoom::default().one_reply_bytes_max(0),
            output_room: OutputRoom::default(),
            reads: Reads::default(),
            requests: Vec::new(),
            region_steps: Vec::new(),
            messages: Vec::new(),
            blocked: BlockedClients::new(&config),
            is_receipt_delayed: false,
            receipt_awaited_us: None,
            backups: Vec::new(),
            migrations: Migrations::default(),
            sharding: Sharding::new(&config),
            defrag: Defragmenter::default(),
            relaying: None,
            reports: relay::Reports::new(group.consensus().applied.0),
            relayed_replies: RelayedReplies::default(),
            kept: KeptReplies::default(),
            draft: Draft::default(),
            relayed_execs: Vec::new(),
            sequels: Vec::new(),
            room_sequence: 0,
            lines_sequence: 0,
            victim_writer: VictimWriter::default(),
            drain: Drain::default(),
            drain_times: DrainTimes::default(),
            dismissal: Dismissal::default(),
            misled_library: None,
            has_logged_waiting_settings: false,
            started_with_hold: false,
            upgraded_ms: None,
            logged_refusals: Vec::new(),
            is_stopping: false,
            busy: None,
            script_runs_since_us: None,
            pause: None,
            shutdown: None,
            applied: Vec::new(),
            stats: Stats::new(group.consensus().applied.0),
            command_logs: CommandLogs::default(),
            timing: Timing::default(),
            host: HostStats::default(),
            random: Random::new(config.seed),
            settings,
            config,
        }
    }

    /// Returns the relay, and starts it if needed.
    pub(crate) fn relay(&mut self) -> &mut relay::Relay<ClientId> {
        let config = &self.config;
        &mut (self.relaying.get_or_insert_with(|| Relaying::new(config))).relay
    }

    /// Queues a request for the group.
    pub(crate) fn ask_group(&mut self, request: GroupRequest) {
        self.requests.push(request);
    }

    /// Queues a message to a peer.
    pub(crate) fn send_to_peer(&mut self, peer: NodeId, message: PeerMessage) {
        self.messages.push((peer, message));
    }

    /// Asks the shell for a step of a backup.
    pub(crate) fn ask_backup(&mut self, request: BackupRequest) {
        self.backups.push(request);
    }

    /// Asks the shell to stop the node at the end of this turn.
    pub(crate) fn ask_shutdown(&mut self, shutdown: Shutdown) {
        self.shutdown = Some(shutdown);
    }

    /// Takes no more input from clients, for good.
    pub(crate) fn stop_input(&mut self) {
        self.is_stopping = true;
    }

    /// Returns the requests for the group that the replica has not taken.
    pub(crate) fn requests(&self) -> &[GroupRequest] {
        &self.requests
    }

    /// Takes the requests that commands have made in this turn.
    pub fn take_requests(&mut self) -> Vec<GroupRequest> {
        std::mem::take(&mut self.requests)
    }

    /// Takes a request for which the released [`GroupRequest`] has no variant.
    #[inline]
    pub fn take_region_step(&mut self) -> Option<(RegionStep, Deferred)> {
        self.region_steps.pop()
    }

    /// Closes the open batch, and proposes or forwards the unsent ones. `clocks` are the log's time and the
    /// leader's clock, if they are known.
    pub fn send_batches(
        &mut self,
        clocks: (Option<u64>, Option<group::PeerClock>),
        propose: impl FnMut(Bytes, u64) -> bool,
    ) {
        let now_us = self.now.mono_us;
        // To keep it open while others are uncommitted saves no measurable processor time, and slows writes between zones.
        self.outbox.close_batch(now_us, self.timeout_us());
        self.outbox
            .withdraw_pops(|it| self.sessions.find(it).is_none());
        if self.waits_for_receipt() {
            return;
        }
        self.stats.batches_resent +=
            self.outbox
                .hand_over(propose, now_us, clocks, &mut self.messages);
    }

    /// Returns the messages to peers. The caller must empty the list.
    #[inline]
    pub fn messages(&mut self) -> &mut Vec<(NodeId, PeerMessage)> {
        &mut self.messages
    }

    /// Returns true if the node is stopping.
    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Ends a turn.
    pub fn end_turn(&mut self) -> TurnOutput<'_> {
        let waits_for_receipt = self.waits_for_receipt();
        if waits_for_receipt {
            self.receipt_awaited_us.get_or_insert(self.now.mono_us);
        }
        let links = &mut self.sharding.links;
        links
            .iter_mut()
            .for_each(|(_, message)| message.push(FOR_AGENT));
        if let Some(relaying) = &mut self.relaying {
            match waits_for_receipt {
                false => links.append(&mut relaying.links),
                true if self
                    .receipt_awaited_us
                    .is_some_and(|it| self.now.since_us(it) > LINKS_KEPT_US) =>
                {
                    relaying.links.clear()
                }
                true => {}
            }
        }
        links.append(&mut self.all_shards.links);
        TurnOutput {
            orders: self.sessions.orders(),
            backups: &mut self.backups,
            migrations: self.migrations.unsent(),
            applied: &mut self.applied,
            links: &mut self.sharding.links,
            shutdown: self.shutdown.take(),
            fatal: self.sharding.fatal.take(),
        }
    }

    /// Sets the cluster's settings from this node's configuration.
    pub fn configure_cluster(&mut self, settings: Vec<ClusterSetting>) {
        self.cluster_settings = settings;
    }

    /// Returns the value that this node's configuration gives for a setting of the cluster.
    pub(crate) fn configured(&self, setting: &kv::Setting) -> Option<u64> {
        let mut settings = self.cluster_settings.iter();
        let found = settings.find(|it| it.setting.name == setting.name);
        found.map(|it| it.value)
    }

    /// Returns the configured values that have not reached the log.
    pub(crate) fn changed_settings(&self, group: &Group) -> impl Iterator<Item = &ClusterSetting> {
        let settings = self.cluster_settings.iter();
        settings.filter(|it| !it.matches(group.store().configured_setting(it.setting)))
    }

    /// Does a tick's work for an LRU, LFU or LRM policy. CLIENT PAUSE stops the writes, which could evict.
    /// Returns true if the open batch has a write.
    pub fn step_eviction(&mut self, group: &Group, is_busy: bool) -> bool {
        report_reads(group, &mut self.messages);
        let may_write = !is_busy && !self.is_stopping && self.pause_in_force().is_none();
        self.victim_writer.tick(group, &mut self.outbox, may_write);
        self.outbox.gathering().bytes() > 0
    }

    /// Notes the bytes that wait to be sent to a peer.
    #[inline]
    pub fn set_peer_queue(&mut self, peer: NodeId, bytes: u64) {
        self.links.entry(peer).or_default().queued_bytes = bytes;
    }

    /// Notes a new connection to a peer. Batches on the old one may be lost.
    pub fn peer_connected(&mut self, peer: NodeId) {
        self.outbox.connection_restored(peer);
        self.links.entry(peer).or_default().created_ms = self.now.wall_ms;
    }

    /// Returns the figures of the connection to a peer.
    pub(crate) fn link(&self, peer: NodeId) -> Link {
        self.links.get(&peer).copied().unwrap_or_default()
    }

    /// Returns the shell's last figures about the host.
    pub(crate) fn host(&self) -> &HostStats {
        &self.host
    }

    /// Returns the size above which one reply is given up.
    #[inline]
    pub(crate) fn reply_bytes_max(&self) -> usize {
        self.reply_bytes_max
    }

    /// Returns the session of a connected client. Panics if the client is gone, which the caller
    /// must rule out.
    pub(crate) fn session(&mut self, client: ClientId) -> &mut Session {
        self.sessions
            .find_mut(client)
            .expect("a session command runs only for a connected client")
    }

    /// Returns the measurements of requests.
    #[inline]
    pub fn timing(&mut self) -> &mut Timing {
        &mut self.timing
    }

    /// Logs the long command that has just ended, whose client is not here. It has held this node up too.
    #[cold]
    pub(crate) fn note_foreign_call(&mut self, id: CommandId, args: &[&[u8]], node: u64) {
        // The nodes' own commands may have secrets, in a form that the log cannot hide.
        let hidden = CommandFlags::ADMIN | CommandFlags::SKIP_SLOWLOG;
        let spec = args
            .first()
            .and_then(|_| self.commands.lookup_request(args));
        if spec.is_some_and(|spec| spec.id == id && !spec.flags.intersects(hidden)) {
            let client = (format!("node-{node}:0"), Bytes::new());
            let times = (self.now.wall_ms, self.timing.last_us());
            self.command_logs
                .record_slow(&self.settings, client, times, shortened(args, false));
        }
    }

    /// Counts a client's command, and shows it to monitors and caches. `waited_us` ends at the start of this turn.
    #[inline(always)]
    pub(crate) fn note_call(
        &mut self,
        client: ClientId,
        id: CommandId,
        args: &[&[u8]],
        reply: &[u8],
        (waited_us, execution_us): (u64, u64),
    ) {
        if self.watchers.is_in_use() {
            self.watchers
                .watch_call(&mut self.sessions, self.now, client, id, args);
        }
        let (settings, wall_ms) = (&self.settings, self.now.wall_ms);
        let has_failed = reply.first() == Some(&b'-');
        self.stats.count_call(id, reply, has_failed);
        self.stats.count_time(
            self.commands,
            settings,
            id,
            wall_ms,
            waited_us.max(execution_us),
        );
        let call = Call {
            args,
            duration_us: execution_us,
            reply_bytes: reply.len(),
            has_failed,
        };
        if call.may_be_logged(settings)
            && let Some(session) = self.sessions.find(client)
        {
            self.command_logs
                .record(self.commands, settings, session, wall_ms, &call);
        }
    }

    /// Records the paused script. Wakes the clients that a finished one has held back.
    pub(crate) fn note_busy(&mut self, paused: Option<PausedCommand>) {
        if self.busy.map(|(command, _)| command) != paused {
            if self.holds_requests() {
                self.sessions.wake_stalled();
            }
            self.busy = paused.map(|command| (command, self.now.mono_us));
            self.script_runs_since_us = Some(self.now.mono_us);
        }
    }

    /// Records whether the paused script waits for the spill disk. A slow disk is no reason to kill it.
    pub fn note_spill_wait(&mut self, is_waiting: bool) {
        let since_us = self.script_runs_since_us.unwrap_or(self.now.mono_us);
        self.script_runs_since_us = (!is_waiting).then_some(since_us);
    }

    /// Returns the paused script, with the milliseconds since it first paused.
    #[inline]
    pub(crate) fn busy_script(&self) -> Option<(PausedCommand, u64)> {
        let (command, since_us) = self.busy?;
        Some((command, self.now.since_us(since_us) / 1_000))
    }

    /// Returns true if reads and writes have to wait for a long command at their gateway. There
    /// they can still get BUSY. In the log, queued scripts could not be stopped.
    pub(crate) fn holds_requests(&self) -> bool {
        let since_us = self.busy.map(|(_, since_us)| since_us);
        since_us.is_some_and(|since_us| self.now.mono_us - since_us >= HELD_AFTER_US)
    }

    /// Returns the reply to requests while a script takes longer than busy-reply-threshold.
    pub(crate) fn busy_error(&self) -> Option<&'static str> {
        let (command, since_us) = (self.busy?.0, self.script_runs_since_us?);
        let threshold_us = self.settings.busy_reply_threshold_ms.saturating_mul(1_000);
        let is_late = threshold_us > 0 && self.now.mono_us - since_us >= threshold_us;
        is_late.then_some(match command.is_function {
            false => BUSY_SCRIPT,
            true => BUSY_FUNCTION,
        })
    }

    /// Returns `request-timeout` in microseconds.
    pub(crate) fn timeout_us(&self) -> u64 {
        self.config.request_timeout_ms * 1000
    }

    /// Writes the cache invalidations of all clients. No command may be paused.
    pub fn send_invalidations(&mut self) {
        let is_claimed = |wait| self.blocked.keys.is_claimed(wait);
        self.watchers
            .send_invalidations(&mut self.sessions, self.now, is_claimed);
    }

    /// Begins CLIENT PAUSE. A new pause never shortens or weakens the current one.
    pub(crate) fn pause_clients(&mut self, timeout_ms: u64, writes_only: bool) {
        let until_us = self
            .now
            .mono_us
            .saturating_add(timeout_ms.saturating_mul(1_000));
        let current = self.pause_in_force();
        self.pause = Some(Pause {
            until_us: current.map_or(until_us, |pause| pause.until_us.max(until_us)),
            writes_only: writes_only && current.is_none_or(|pause| pause.writes_only),
        });
    }

    /// Ends CLIENT PAUSE, and wakes the clients.
    pub(crate) fn unpause_clients(&mut self) {
        if self.pause.take().is_some() {
            for client in self.sessions.select(|_| true) {
                self.sessions.wake(client);
            }
        }
    }

    /// Ends CLIENT PAUSE if its time is over.
    pub(crate) fn end_overdue_pause(&mut self) {
        if self.pause_in_force().is_none() {
            self.unpause_clients();
        }
    }

    /// Returns the active CLIENT PAUSE, if any.
    pub(crate) fn pause_in_force(&self) -> Option<Pause> {
        self.pause.filter(|pause| pause.until_us > self.now.mono_us)
    }

    pub(crate) fn close_unauthenticated(&mut self) {
        let now_us = self.now.mono_us;
        let late = self.sessions.select(|session| {
            !session.is_authenticated()
                && !session.is_sentinel_client()
                && session.info.port != ClientPort::Relayed
                && !session.is_closing()
                && now_us.saturating_sub(session.connected_us) > AUTHENTICATION_DEADLINE_US
        });
        for client in late {
            if let Some(session) = self.sessions.find_mut(client) {
                Encoder::new(&mut session.output.buffer, session.protocol)
                    .error("NOAUTH Authentication took too long.");
            }
            self.sessions.flush(client);
            self.sessions.close(client);
        }
    }

    /// Asserts the invariants that hold between two turns. It visits all sessions, so only tests call it.
    pub fn check_invariants(&self) {
        self.sessions.check_invariants(|client, session| {
            (session.wait.is_paused && self.pause.is_some()) || self.blocked.copies.contains(client)
        });
        self.outbox.check_invariants();
        self.access.rounds.check_invariants();
        self.watchers.pubsub.check_invariants();
        self.attached.check_invariants();
        self.all_shards.subscribers.check_invariants();
    }
}

/// The figures of the connection to a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    /// The wall time at which the connection was established.
    pub(crate) created_ms: u64,
    /// The bytes that wait to be sent, as of the last second.
    pub(crate) queued_bytes: u64,
}

/// The gateway, with a read-only view of its group. Code that serves one client cannot change
/// replicated state by mistake: only applying an entry does that.
#[derive(Debug)]
pub struct Node<'a> {
    pub(crate) gateway: &'a mut Gateway,
    pub(crate) group: &'a Group,
}

impl<'a> Node<'a> {
    #[inline]
    pub fn new(gateway: &'a mut Gateway, group: &'a Group) -> Self {
        Node { gateway, group }
    }

    /// Takes figures about the host.
    pub fn set_host_stats(&mut self, host: HostStats) {
        let gateway = &mut *self.gateway;
        gateway
            .output_room
            .set_host(&host, &gateway.sessions.account);
        gateway.host = host;
        self.limit_output();
    }

    /// Takes a measurement of the free memory. It counts from the next tick on.
    pub fn set_memory_sample(&mut self, sample: MemorySample) {
        let gateway = &mut *self.gateway;
        gateway
            .output_room
            .set_sample(sample, &gateway.sessions.account);
    }

    /// Sets the limits that follow the free memory, and makes room for the requests that have waited too long.
    pub(crate) fn limit_output(&mut self) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let room = gateway.output_room;
        gateway.reply_bytes_max = room.one_reply_bytes_max(store.data_bytes());
        let chosen = gateway
            .settings
            .account_limit
            .bytes(store.setting(&kv::MAXMEMORY));
        gateway.sessions.account.bytes_max = chosen.unwrap_or(room.account_bytes_max());
        // Kept replies must not keep the account short after its limit has fallen.
        gateway.kept.trim(gateway.kept_bytes_max());
        gateway.sessions.account.kept_bytes = gateway.kept.bytes();
        let now_us = gateway.now.mono_us;
        let starved_us =
            (gateway.reads.starved_us(now_us)).max(gateway.blocked.held.starved_us(now_us));
        if starved_us > gateway.timeout_us() {
            let reason = "other clients' requests wait for room within maxmemory-clients";
            let bytes_max = gateway.sessions.account.short_bytes();
            gateway.sessions.evict(bytes_max, reason);
        }
    }

    /// Returns the session of a connected client: see [`Gateway::session`].
    pub(crate) fn session(&mut self, client: ClientId) -> &mut Session {
        self.gateway.session(client)
    }

    /// Borrows the parts that ending a wait needs.
    pub(crate) fn blocking(&mut self) -> Blocking<'_> {
        let gateway = &mut *self.gateway;
        Blocking {
            attached: &gateway.attached,
            blocked: &mut gateway.blocked,
            sessions: &mut gateway.sessions,
            outbox: &mut gateway.outbox,
            reports: &mut gateway.reports,
            stats: &mut gateway.stats,
            messages: &mut gateway.messages,
            config: &gateway.config,
            now: gateway.now,
            group: self.group,
        }
    }

    /// Returns true if the group is current and the node is not stopping.
    pub(crate) fn is_ready(&self) -> bool {
        !self.gateway.is_stopping && self.group.is_current()
    }
}
