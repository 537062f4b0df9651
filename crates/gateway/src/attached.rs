//! The Redis replicas that are attached to this node: the master's side of Redis's replication.
//!
//! Such a replica is a client, not a member of the group. It gets a *copy* of the state as an RDB
//! file, and then the *stream* of all later changes. Both are cut at the same boundary between two
//! entries, so no change is missing or repeated. `redis-cli --rdb` takes only the copy.
//!
//! Every replica begins with a copy, because no stream is kept after its last replica has left.
//! No write waits for a replica: one that falls too far behind is disconnected. WAIT counts its
//! acknowledgements.
//!
//! On the ordinary port of a sharded cluster, a copy holds [all shards](crate::sharded::all_shards). No stream has the
//! changes of all shards, so a replica is refused there.

mod copy;
mod handshake;
mod origin;
mod stream;

use std::collections::BTreeMap;

use group::Now;
use kv::export::Target;
use kv::{ChangePart, ChangesLost, Store};
use raft::Random;
use resp::{Encoder, Protocol};
use shards::{SLOT_COUNT, Standing};
use tracing::{info, warn};

use crate::client::{ClientId, ClientPort};
use crate::connection::Connections;
use crate::connection::output_limits::{Backlog, OutputLimits};
use crate::sharded::all_shards::AllShards;

use self::copy::Format;
pub use self::copy::FullCopy;
pub(crate) use self::handshake::Handshake;
use self::origin::Origin;
use self::stream::Stream;

/// The unwritten output below which a replica gets more. The rest waits in the stream, or in the
/// thread of its copy.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// The most copies at a time. Each needs a thread, and keeps old values alive or fills a file.
const COPIES_MAX: usize = 4;

/// The pieces that the thread of a copy holds: one in its writer, and two on their way.
const COPY_BYTES: usize = 3 * (256 << 10);

/// The time after which a replica that neither reads nor speaks is dropped: Redis's `repl-timeout`.
const TIMEOUT_US: u64 = 60_000_000;

/// The time without an acknowledgement after which a replica no longer counts as connected: Redis's
/// `min-replicas-max-lag`.
const LAG_US_MAX: u64 = 10_000_000;

/// The interval of the empty lines that keep a replica waiting for its copy.
const NEWLINE_INTERVAL_US: u64 = 1_000_000;

/// The time after a refused copy in which no replica gets one. A refused replica asks again at once.
const REFUSAL_PAUSE_US: u64 = 3_000_000;

const MIXED_RELEASES: &str = "ERR the other replicas of this node get the expiries of hash fields, \
    which this one cannot hold; attach it to another node";

const ONE_SHARD: &str = "ERR a replica of this node would get only one shard, no copy was sent; use \
    \"quorate export\", or attach one replica to the direct port of each shard";

const MODULE_WRITTEN: &str = "a JSON document or a Bloom filter was written, and the replica may lack \
    that module; CONFIG SET rdb-target if all replicas of this node have it";

/// The attached replicas, and the stream that they share.
#[derive(Debug, Default)]
pub(crate) struct AttachedReplicas {
    /// The options of clients that have sent REPLCONF, but not yet SYNC or PSYNC.
    handshakes: BTreeMap<ClientId, Handshake>,
    replicas: BTreeMap<ClientId, Attached>,
    stream: Stream,
    /// The end of the pause after a refused copy.
    paused_until_us: u64,
    /// The shard's epoch and its number of slots, at the end of the stream.
    slots: (u64, u16),
    /// The number of search indexes there.
    index_count: usize,
}

#[derive(Debug)]
struct Attached {
    handshake: Handshake,
    /// The client's address, for the log.
    address: String,
    /// True after PSYNC. A replica that has sent SYNC knows no offsets.
    reports_offset: bool,
    /// It is taken to have the modules for JSON and Bloom filters.
    has_modules: bool,
    phase: Phase,
    /// The time of the last step of its copy.
    progress_us: u64,
    /// The offset of its next byte of the stream. It is set when its copy begins, if changes follow.
    next_offset: Option<u64>,
    acknowledged: Option<Acknowledged>,
    /// The time at which its unsent bytes exceeded the soft limit.
    soft_since_us: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The copy waits for the end of an entry, or for the end of other copies.
    Waiting,
    /// The shell has the state, and has produced no byte yet.
    Preparing,
    Copying,
    /// The whole copy is in the output. A replica finds a copy's end mark only at the end of a read,
    /// so the stream waits for its first acknowledgement.
    Copied,
    Online,
}

/// A replica's last REPLCONF ACK.
#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    offset: u64,
    at_us: u64,
    /// A log index whose changes the replica has applied.
    index: u64,
    /// The end of the changes at this acknowledgement, and their index. A later one may reach it.
    goal: (u64, u64),
    /// True if a GETACK follows the goal in the stream.
    is_asked: bool,
}

impl Acknowledged {
    /// Raises the index as far as the offset proves. `newest` is the end of the changes, and their index.
    fn advance(&mut self, newest: (u64, u64)) {
        if self.offset >= self.goal.0 {
            let reached = if self.offset >= newest.0 {
                newest
            } else {
                self.goal
            };
            (self.index, self.goal, self.is_asked) = (reached.1, newest, false);
        }
    }
}

/// The changes that the store must record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recording {
    /// True if the replicas can hold the expiries of hash fields.
    pub has_field_times: bool,
}

/// A replica as INFO and ROLE show it.
#[derive(Debug)]
pub(crate) struct ReplicaReport<'a> {
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    /// The phase, in Redis's words.
    pub(crate) state: &'static str,
    /// True if it follows the stream and acknowledges it, so that WAIT can count it.
    pub(crate) can_confirm: bool,
    /// A log index whose changes it has applied.
    pub(crate) index: u64,
    /// The time since its last acknowledgement.
    pub(crate) lag_seconds: u64,
    /// The bytes of changes that it has not acknowledged.
    pub(crate) pending_bytes: u64,
}

impl AttachedReplicas {
    /// Returns the options of a client, for REPLCONF to change.
    pub(crate) fn handshake(&mut self, client: ClientId) -> &mut Handshake {
        self.handshakes.entry(client).or_default()
    }

    /// Queues a client for a copy.
    pub(crate) fn attach(&mut self, client: ClientId, address: &str, is_psync: bool, now: Now) {
        let handshake = self.handshakes.remove(&client).unwrap_or_default();
        self.replicas.entry(client).or_insert(Attached {
            handshake,
            address: address.to_owned(),
            reports_offset: is_psync,
            has_modules: false,
            phase: Phase::Waiting,
            progress_us: now.mono_us,
            next_offset: None,
            acknowledged: None,
            soft_since_us: None,
        });
    }

    /// Forgets a client that has left.
    pub(crate) fn remove(&mut self, client: ClientId) {
        self.handshakes.remove(&client);
        if let Some(replica) = self.replicas.remove(&client)
            && replica.next_offset.is_some()
        {
            info!(replica = replica.address, "a Redis replica has left");
        }
    }

    /// Appends the changes up to the store's last entry to the stream.
    pub(crate) fn add_changes(
        &mut self,
        connections: &mut Connections,
        changes: Result<Vec<ChangePart>, ChangesLost>,
        store: &Store,
    ) {
        if let Some(key) = store.state().changes.omitted_times() {
            self.stream.report_omitted_times(key);
        }
        if store.state().changes.has_taken_module() {
            // A replica without the module would skip the write, and differ from then on.
            self.drop_where(connections, |_, replica| {
                (replica.next_offset.is_some() && !replica.has_modules).then_some(MODULE_WRITTEN)
            });
        }
        if std::mem::replace(&mut self.index_count, store.index_count()) < store.index_count() {
            warn!("Redis replicas get the keys of search indexes, but not their definitions");
        }
        // A move records no changes. An arrival raises the epoch, and a departure lowers the count.
        let slots = (store.shards().epoch(), store.shards().slots().count());
        if std::mem::replace(&mut self.slots, slots) != slots {
            self.end_stream(connections, "the slots of this shard have changed");
        }
        match changes {
            Ok(parts) => self.stream.add_changes(parts, store.applied()),
            Err(_) => self.end_stream(connections, "the changes of one turn were too large"),
        }
        self.stream.encode_changes(self.wants_changes());
        if self.replicas.values().all(|it| it.next_offset.is_none()) {
            self.stream.close();
        }
    }

    /// Disconnects the replicas that have begun to follow the stream, because it has a gap.
    pub(crate) fn end_stream(&mut self, connections: &mut Connections, reason: &str) {
        self.drop_where(connections, |_, replica| {
            replica.next_offset.map(|_| reason)
        });
        self.stream.close();
    }

    /// Freezes the state for waiting replicas. The stream must hold all changes up to this state.
    /// `chosen` is the setting `rdb-target`.
    pub(crate) fn begin_copies(
        &mut self,
        connections: &mut Connections,
        (store, all_shards): (&Store, &mut AllShards),
        (chosen, now): (Option<Target>, Now),
        random: &mut Random,
        copies: &mut Vec<FullCopy>,
    ) {
        let room = COPIES_MAX - self.replicas.values().filter(|it| it.is_copying()).count();
        let replicas = self.replicas.iter_mut();
        // The offset of this state is unknown while changes are queued.
        let is_paused = now.mono_us < self.paused_until_us || self.stream.has_queue();
        let waiting = replicas.filter(|(_, it)| {
            it.phase == Phase::Waiting && (it.handshake.is_copy_only || !is_paused)
        });
        for (&client, replica) in waiting.take(room) {
            let port = connections.find(client).map(|it| it.info.port);
            let needs_shards = port == Some(ClientPort::Data)
                && replica.handshake.contents().has_keys
                && !has_all_keys(store);
            let cut = match needs_shards {
                false => None,
                true if !replica.handshake.is_copy_only => Some(Err(ONE_SHARD.to_owned())),
                true if store.shards().standing() == Standing::Closed => {
                    Some(Err(store.state().down_error()))
                }
                true => match all_shards.cut_for(client, random, now.mono_us) {
                    Some(cut) => Some(cut.map_err(|reason| copy::incomplete(&reason))),
                    None => continue,
                },
            };
            let cut = match cut.transpose() {
                Ok(cut) => cut,
                Err(error) => {
                    replica.refuse(connections, client, &error);
                    self.paused_until_us = now.mono_us + REFUSAL_PAUSE_US;
                    continue;
                }
            };
            let mut format = Format::choose(&replica.handshake, chosen);
            if !replica.handshake.is_copy_only {
                let recording = self
                    .stream
                    .open(format.recording(), store.applied(), random);
                if !format.follow(recording) {
                    replica.refuse(connections, client, MIXED_RELEASES);
                    self.paused_until_us = now.mono_us + REFUSAL_PAUSE_US;
                    continue;
                }
                replica.next_offset = Some(self.stream.end());
            }
            if replica.reports_offset {
                let reply = format!("+FULLRESYNC {} {}\r\n", self.stream.id(), self.stream.end());
                send(connections, client, |out| out.raw(reply.as_bytes()));
            }
            (replica.phase, replica.has_modules) = (Phase::Preparing, format.has_modules());
            copies.push(FullCopy {
                client,
                address: replica.address.clone(),
                origin: match cut {
                    Some(cut) => Origin::Shards(cut, store.spill().clone()),
                    None => Origin::Own(store.freeze()),
                },
                contents: replica.handshake.contents(),
                format,
                end_mark: replica.handshake.has_eof.then(|| stream::new_id(random)),
            });
        }
    }

    /// Appends a piece of a copy to its client's output.
    pub(crate) fn add_piece(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        piece: &[u8],
        now: Now,
    ) {
        if let Some(replica) = self.replicas.get_mut(&client)
            && !piece.is_empty()
        {
            (replica.phase, replica.progress_us) = (Phase::Copying, now.mono_us);
            send(connections, client, |out| out.raw(piece));
        }
    }

    /// Ends a copy. A client whose copy is incomplete is disconnected.
    pub(crate) fn end_copy(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        is_whole: bool,
        now: Now,
    ) {
        match self.replicas.get_mut(&client) {
            Some(replica) if is_whole => replica.phase = Phase::Copied,
            _ => {
                self.replicas.remove(&client);
                connections.close(client);
                self.paused_until_us = now.mono_us + REFUSAL_PAUSE_US;
            }
        }
    }

    /// Handles REPLCONF ACK.
    pub(crate) fn acknowledge(&mut self, client: ClientId, offset: u64, now: Now) {
        let Some(replica) = self.replicas.get_mut(&client) else {
            return;
        };
        let (Some(next_offset), Phase::Copying | Phase::Copied | Phase::Online) =
            (replica.next_offset, replica.phase)
        else {
            return;
        };
        let (offset, newest) = (offset.min(next_offset), self.stream.last_change());
        let acknowledged = replica.acknowledged.get_or_insert(Acknowledged {
            offset,
            at_us: now.mono_us,
            index: 0,
            goal: newest,
            is_asked: false,
        });
        (acknowledged.offset, acknowledged.at_us) = (offset, now.mono_us);
        acknowledged.advance(newest);
    }

    /// Asks for acknowledgements if a replica has not confirmed the entry `wanted`, and has no open question.
    pub(crate) fn ask_for_index(&mut self, wanted: u64) {
        let (newest, mut asks) = (self.stream.last_change(), false);
        for it in self
            .replicas
            .values_mut()
            .filter_map(|it| it.acknowledged.as_mut())
        {
            it.advance(newest);
            // With a queue, the stream may end within a transaction.
            if it.index < wanted.min(newest.1) && !it.is_asked && !self.stream.has_queue() {
                (it.goal, it.is_asked, asks) = (newest, true, true);
            }
        }
        if asks {
            self.stream.ask_for_offsets();
        }
    }

    /// Asks the replicas to acknowledge at once. Returns the offset that covers all changes so far.
    pub(crate) fn ask_for_offsets(&mut self) -> u64 {
        self.stream.ask_for_offsets();
        self.stream.last_change().0
    }

    /// Moves the stream into the outputs that have room, and drops replicas that are too slow.
    /// `is_current` is false while this node may lack committed entries.
    pub(crate) fn feed(
        &mut self,
        connections: &mut Connections,
        limits: OutputLimits,
        now: Now,
        is_current: bool,
    ) {
        // Without pings, a replica finds out that this node is cut off.
        if is_current {
            self.stream.ping(now);
        }
        let is_open =
            |client: &ClientId| connections.find(*client).is_some_and(|it| !it.is_closing());
        self.replicas.retain(|client, _| is_open(client));
        self.stream.encode_changes(self.wants_changes());
        for (&client, replica) in &mut self.replicas {
            replica.advance(connections, client, &self.stream, now);
        }
        let (end, queued_bytes) = (self.stream.end(), self.stream.queued_bytes() as u64);
        self.drop_where(connections, |(unwritten_bytes, active_us), replica| {
            let unsent_bytes = replica
                .next_offset
                .map_or(0, |offset| end - offset + queued_bytes);
            let unsent_bytes = unsent_bytes as usize + unwritten_bytes;
            (replica.judge_backlog(unsent_bytes, limits, now)).or(replica.judge_silence(
                unwritten_bytes,
                active_us,
                now,
            ))
        });
        let offsets = self.replicas.values().filter_map(|it| it.next_offset);
        let oldest = offsets.min().unwrap_or(end);
        self.stream.release(oldest);
        // The replicas share the stream, so it counts once: for the replica that keeps most of it.
        let mut stream_bytes = self.stream.byte_count();
        for (&client, replica) in &self.replicas {
            let mut bytes = usize::from(replica.is_copying()) * COPY_BYTES;
            if replica.next_offset == Some(oldest) {
                bytes += std::mem::take(&mut stream_bytes);
            }
            connections.set_bytes_elsewhere(client, bytes);
        }
    }

    /// Returns true if a turn has anything to do here.
    #[inline]
    pub(crate) fn is_in_use(&self) -> bool {
        !self.replicas.is_empty() || self.stream.recording().is_some()
    }

    /// Returns true if a replica has room for bytes of the stream, or if queued changes can be encoded.
    #[inline]
    pub(crate) fn has_work(&self, connections: &Connections) -> bool {
        !self.replicas.is_empty()
            && (self.wants_changes()
                || self.replicas.iter().any(|(client, replica)| {
                    replica.phase == Phase::Online
                        && replica.next_offset != Some(self.stream.end())
                        && has_room(connections, *client)
                }))
    }

    /// Returns true if a client has room for a piece of its copy, or `None` if it needs no more.
    pub(crate) fn wants_piece(&self, connections: &Connections, client: ClientId) -> Option<bool> {
        let is_attached = self.replicas.contains_key(&client);
        is_attached.then(|| has_room(connections, client))
    }

    pub(crate) fn recording(&self) -> Option<Recording> {
        self.stream.recording()
    }

    /// Returns true unless the changes of an entry up to `index` are missing from the stream.
    pub(crate) fn has_changes_until(&self, index: u64) -> bool {
        self.stream.recording().is_none() || self.stream.last_change().1 >= index
    }

    /// Counts the replicas that have acknowledged `offset`, and those that can but have not.
    pub(crate) fn count_at(&self, offset: u64) -> (usize, usize) {
        let replicas = self.replicas.values();
        let reporting = replicas.filter(|it| it.reports_offset && !it.handshake.is_copy_only);
        reporting.fold((0, 0), |(there, behind), it| match it.acknowledged {
            Some(acknowledged) if acknowledged.offset >= offset => (there + 1, behind),
            _ => (there, behind + 1),
        })
    }

    /// Describes the replicas that follow the changes.
    pub(crate) fn reports(&self, now: Now) -> impl Iterator<Item = ReplicaReport<'_>> {
        let replicas = self.replicas.values();
        let following = replicas.filter(|replica| !replica.handshake.is_copy_only);
        following.map(move |replica| replica.report(&self.stream, now))
    }

    /// Returns true if a replica is about to need the queued changes, or needs their end for its copy.
    fn wants_changes(&self) -> bool {
        self.stream.has_queue()
            && self.replicas.values().any(|it| match it.next_offset {
                Some(offset) => self.stream.end() - offset < OUTPUT_BYTES_MAX as u64,
                None => !it.handshake.is_copy_only,
            })
    }

    /// Disconnects each replica for which `judge` has a reason. It gets the connection's unwritten bytes
    /// and the time of its last input.
    fn drop_where<'a>(
        &mut self,
        connections: &mut Connections,
        mut judge: impl FnMut((usize, u64), &mut Attached) -> Option<&'a str>,
    ) {
        self.replicas.retain(|&client, replica| {
            let connection = connections.find(client);
            let facts = connection.map_or((0, 0), |it| (it.output.unwritten_bytes(), it.active_us));
            let reason = judge(facts, replica);
            if let Some(reason) = reason {
                warn!(
                    replica = replica.address,
                    "a Redis replica is disconnected, because {reason}; it can ask for a new copy"
                );
                connections.close(client);
            }
            reason.is_none()
        });
    }

    pub(crate) fn check_invariants(&self) {
        self.stream.check_invariants();
    }
}

impl Attached {
    fn is_copying(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Copying)
    }

    /// Sends an error in place of the copy, and disconnects.
    fn refuse(&self, connections: &mut Connections, client: ClientId, error: &str) {
        let reason = error.split_once(' ').map_or(error, |(_, reason)| reason);
        warn!(replica = self.address, "{reason}");
        send(connections, client, |out| out.error(error));
        connections.close(client);
    }

    /// Sends what the phase calls for.
    fn advance(
        &mut self,
        connections: &mut Connections,
        client: ClientId,
        stream: &Stream,
        now: Now,
    ) {
        let may_stream = !self.handshake.has_eof || self.acknowledged.is_some();
        match self.phase {
            Phase::Waiting | Phase::Preparing
                if now.since_us(self.progress_us) >= NEWLINE_INTERVAL_US =>
            {
                self.progress_us = now.mono_us;
                send(connections, client, |out| out.raw(b"\n"));
            }
            Phase::Copied if self.handshake.is_copy_only => {
                let connection = connections.find(client);
                if connection.is_some_and(|connection| connection.output.is_empty()) {
                    connections.close(client);
                }
            }
            Phase::Copied if may_stream => {
                info!(replica = self.address, "a Redis replica follows this node");
                self.phase = Phase::Online;
            }
            _ => {}
        }
        while self.phase == Phase::Online
            && has_room(connections, client)
            && let Some(offset) = self.next_offset.filter(|offset| *offset < stream.end())
        {
            let bytes = stream.bytes_at(offset);
            self.next_offset = Some(offset + bytes.len() as u64);
            send(connections, client, |out| out.raw(bytes));
        }
    }

    /// Returns the reason to drop a replica that has too many unsent bytes.
    fn judge_backlog(
        &mut self,
        unsent_bytes: usize,
        limits: OutputLimits,
        now: Now,
    ) -> Option<&'static str> {
        let is_too_slow = match limits.judge(unsent_bytes, false, true) {
            // A copy enters the output only as fast as it is read.
            _ if self.next_offset.is_none() => false,
            Backlog::TooLarge => true,
            Backlog::Large => {
                limits.is_too_slow(now.since_us(*self.soft_since_us.get_or_insert(now.mono_us)))
            }
            Backlog::Small | Backlog::Shrinking => {
                self.soft_since_us = None;
                false
            }
        };
        is_too_slow.then_some("its unsent changes exceed client-output-buffer-limit")
    }

    /// Returns the reason to drop a replica that seems dead. While a replica loads its copy, it sends
    /// empty lines.
    fn judge_silence(
        &self,
        unwritten_bytes: usize,
        active_us: u64,
        now: Now,
    ) -> Option<&'static str> {
        let (since_us, reason) = match self.phase {
            Phase::Copying if unwritten_bytes > 0 => {
                (self.progress_us, "it does not read its copy")
            }
            Phase::Copied => (self.progress_us.max(active_us), "it has gone silent"),
            Phase::Online if self.reports_offset => {
                (self.progress_us.max(active_us), "it has gone silent")
            }
            _ => return None,
        };
        (now.since_us(since_us) > TIMEOUT_US).then_some(reason)
    }

    fn report(&self, stream: &Stream, now: Now) -> ReplicaReport<'_> {
        let (change_offset, change_index) = stream.last_change();
        let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
        let offset = self.acknowledged.map(|it| it.offset).or(self.next_offset);
        ReplicaReport {
            host: (self.handshake.host.as_deref()).unwrap_or(host.trim_matches(['[', ']'])),
            port: self.handshake.port,
            state: match self.phase {
                Phase::Waiting | Phase::Preparing => "wait_bgsave",
                Phase::Copying | Phase::Copied => "send_bulk",
                Phase::Online => "online",
            },
            can_confirm: self.phase == Phase::Online
                && (self.acknowledged).is_some_and(|it| now.since_us(it.at_us) < LAG_US_MAX),
            index: match self.acknowledged {
                Some(it) if it.offset >= change_offset => change_index,
                Some(it) => it.index,
                None => 0,
            },
            lag_seconds: (self.acknowledged).map_or(0, |it| now.since_us(it.at_us) / 1_000_000),
            pending_bytes: offset.map_or(0, |offset| {
                change_offset.saturating_sub(offset) + stream.queued_bytes() as u64
            }),
        }
    }
}

/// Returns true if no other shard has a key.
fn has_all_keys(store: &Store) -> bool {
    let state = store.shards();
    let is_open_first = state.is_first() && state.standing() == Standing::Open;
    !state.is_sharded() || (is_open_first && state.slots().count() == SLOT_COUNT)
}

fn has_room(connections: &Connections, client: ClientId) -> bool {
    let connection = connections.find(client);
    connection.is_some_and(|it| !it.is_closing() && it.output.unwritten_bytes() < OUTPUT_BYTES_MAX)
}

fn send(connections: &mut Connections, client: ClientId, write: impl FnOnce(&mut Encoder<'_>)) {
    if let Some(connection) = connections.find_mut(client) {
        write(&mut Encoder::new(
            &mut connection.output.buffer,
            Protocol::Resp2,
        ));
        connections.flush(client);
    }
}
