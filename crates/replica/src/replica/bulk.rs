//! Applies the parts of a bulk write, and lets the store run it between other requests.

use buggify::Point;
use bytes::Bytes;
use kv::BulkWrite;
use raft::{Entry, EntryKind, LogIndex};
use resp::Encoder;

use crate::COMMANDS;
use crate::batch::{BatchHeader, BatchReader};
use crate::bulk::{Joined, Part};
use crate::config::ClientId;
use crate::encoding::{Args, Reader};
use crate::errors::Failure;
use crate::execute::{self, watches_hold};
use crate::gateway::Gateway;
use crate::output::Write;
use crate::plan::{Plan, Step};
use crate::pubsub::Topic;
use crate::slowlog;
use crate::witness::Witness;

use super::Replica;

/// The keys that a turn changes in the background. Another client's write takes several turns on
/// each node, so they must be much shorter than the delay that it tolerates.
const KEYS_PER_TURN: usize = 64;

/// The keys of a turn while the log waits for the end of the write.
const KEYS_PER_URGENT_TURN: usize = 4_096;

/// The requests of this node that wait for the end of the store's bulk write.
#[derive(Debug, Default)]
pub(super) struct BulkWaiters {
    writer: Option<Writer>,
    /// Confirmed reads that can see any key, such as SCAN.
    reads: Vec<Plan>,
}

/// The client of the bulk write, and its reply so far.
#[derive(Debug)]
struct Writer {
    client: ClientId,
    plan: Plan,
    index: LogIndex,
    batch: Bytes,
    /// The offset of the first command that has no reply yet.
    at: usize,
    reply: Vec<u8>,
}

impl BulkWaiters {
    pub(super) fn is_empty(&self) -> bool {
        self.writer.is_none() && self.reads.is_empty()
    }
}

impl Replica {
    /// Applies a part. The last one runs the write, and has its plan if a local client waits.
    #[cold]
    pub(super) fn apply_part(
        &mut self,
        entry: &Entry,
        header: &BatchHeader,
        part: Part<'_>,
        mut plan: Option<Plan>,
    ) {
        if let Some(plan) = &mut plan {
            plan.is_of_part = false;
            self.gateway.uploads.part_applied();
        }
        let machine = &mut self.group.machine;
        match machine.assemblies.add(&mut machine.store, header, part) {
            Joined::Incomplete => {}
            Joined::Expired => {
                let (plan, failure) = (plan.unwrap_or_default(), Failure::PartsExpired);
                execute::fail(&mut self.gateway, &mut self.group, &plan, failure);
            }
            Joined::Whole(payload, write) => {
                let entry = Entry { payload, ..*entry };
                if !write.is_some_and(|write| self.begin_lazily(&entry, *write, &mut plan)) {
                    self.apply_records(&entry, plan);
                }
            }
        }
    }

    /// Notices the parts among this turn's writes to the log, ahead of the turns that apply them.
    pub(super) fn note_parts(&mut self, writes: &[Write]) {
        let mut records = writes.iter().flat_map(|write| &write.records);
        if records.any(|record| Part::of(&record.body).is_some()) {
            self.gateway.note_bulk();
        }
    }

    /// Continues the store's bulk write for one turn.
    pub(super) fn advance_bulk(&mut self) {
        let keys_max = match buggify::is_active(Point::WriteInParts) {
            true => usize::from(!buggify::point(Point::WriteInParts)),
            false if self.entry_awaits_bulk() => KEYS_PER_URGENT_TURN,
            false => KEYS_PER_TURN,
        };
        self.gateway.note_bulk();
        let store = &mut self.group.machine.store;
        store.advance_bulk(keys_max, |end, reply| {
            if let Some(writer) = &mut self.bulk_waiters.writer {
                writer.add_reply(&mut self.gateway, end, reply);
            }
        });
        if store.has_bulk() {
            return;
        }
        if let Some(writer) = self.release_bulk_waiters() {
            writer.answer(&mut self.gateway);
        }
        self.is_resting = true;
    }

    /// Returns true if the bulk write needs another turn at once. A simulated one waits for other
    /// events, so that they meet it.
    pub fn has_bulk_work(&self) -> bool {
        self.group.machine.store.has_bulk()
            && (!buggify::is_active(Point::WriteInParts) || self.entry_awaits_bulk())
    }

    /// Returns the last time at which this node received or applied some of a bulk write. Its memory
    /// grows fast then.
    pub fn last_bulk_us(&self) -> Option<u64> {
        self.gateway.bulk_us
    }

    /// Returns true if the next committed entry must wait for the end of the store's bulk write.
    pub(super) fn entry_awaits_bulk(&self) -> bool {
        let store = &self.group.machine.store;
        store.has_bulk()
            && self.unapplied.front().is_some_and(|entry| {
                let is_bulk = entry.kind == EntryKind::Batch
                    && Part::of(&entry.payload).is_some_and(|part| part.is_last());
                is_bulk || store.bulk_expires_by(entry.time_ms)
            })
    }

    /// Sets aside the runs that need the whole bulk write, so that they hold up no other client.
    pub(super) fn hold_reads_for_bulk(&mut self, plan: &mut Plan) {
        let store = &self.group.machine.store;
        if !store.has_bulk() {
            return;
        }
        let held = plan.take_runs(|steps, bytes| {
            let mut reader = Reader::new(bytes);
            steps.iter().any(|step| {
                let bytes = reader.take(step.length()).unwrap_or_default();
                matches!(step, Step::Read { .. })
                    && Reader::new(bytes).command().is_ok_and(|command| {
                        let spec = COMMANDS.by_id(command.id);
                        spec.is_some_and(|spec| store.awaits_bulk(spec, &command.args))
                    })
            })
        });
        if !held.is_empty() {
            self.bulk_waiters.reads.push(held);
        }
    }

    /// Ends the waits for the bulk write, because a snapshot replaces the state.
    pub(super) fn give_up_bulk(&mut self) {
        if let Some(writer) = self.release_bulk_waiters() {
            let failure = Failure::ContainedInSnapshot;
            execute::fail(&mut self.gateway, &mut self.group, &writer.plan, failure);
        }
    }

    fn release_bulk_waiters(&mut self) -> Option<Writer> {
        for plan in self.bulk_waiters.reads.drain(..) {
            self.gateway.reads.go_on(plan);
        }
        self.bulk_waiters.writer.take()
    }

    /// Gives a write to the store and takes its plan. Returns false if it must run at once.
    fn begin_lazily(&mut self, entry: &Entry, write: BulkWrite, plan: &mut Option<Plan>) -> bool {
        let Ok((_, mut batch)) = BatchReader::open(&entry.payload) else {
            return false;
        };
        let Ok(head) = batch.next_head() else {
            return false;
        };
        // Only reads and session commands have bytes in a plan. They need the writes before them.
        let has_only_writes = plan.iter().all(|plan| plan.buffer.is_empty());
        let mut watches = head.iter().map(|(watches, _)| watches);
        if !has_only_writes
            || self.is_watched(&write)
            || !watches.all(|watches| watches_hold(&mut self.group, watches))
        {
            return false;
        }
        let client = plan.as_ref().and_then(Plan::first_client);
        let session = client.and_then(|client| self.gateway.sessions.find(client));
        let (protocol, key_count) = (session.map(|it| it.protocol), write.key_count());
        if !self.group.machine.store.begin_bulk(write, protocol) {
            return false;
        }
        self.group.compaction.changes += key_count as u64;
        if let (Some(client), Some(protocol), Some(plan)) = (client, protocol, plan.take()) {
            let mut reply = Vec::new();
            if let Some((_, writes)) = head {
                Encoder::new(&mut reply, protocol).array(writes as usize);
            }
            self.bulk_waiters.writer = Some(Writer {
                client,
                plan,
                index: entry.id.index,
                batch: entry.payload.clone(),
                at: batch.position(),
                reply,
            });
        }
        true
    }

    /// Returns true if a client of this node may have to hear of the write's changes, in log order.
    fn is_watched(&self, write: &BulkWrite) -> bool {
        let gateway = &self.gateway;
        let has_subscribers = [Topic::Channel, Topic::Pattern]
            .into_iter()
            .any(|topic| gateway.pubsub.name_count(topic) > 0);
        gateway.watchers.is_in_use()
            || (has_subscribers && self.group.machine.store.notifies_of_writes())
            || gateway.read_waits.keys().any(|key| write.changes(key))
    }
}

impl Writer {
    /// Adds the reply of the next command, which ends at offset `end`, and counts that command.
    fn add_reply(&mut self, gateway: &mut Gateway, end: usize, reply: &[u8]) {
        self.reply.extend_from_slice(reply);
        let mut reader = Reader::new(&self.batch[std::mem::replace(&mut self.at, end)..end]);
        let Ok((id, _, count)) = reader.head() else {
            return;
        };
        // Read only the arguments that the slow log shows.
        let omission;
        let all = std::iter::from_fn(|| reader.prefixed().ok());
        let mut args = Args::from_iter(all.take(slowlog::ARGUMENTS_MAX));
        if count > args.len() {
            args.pop();
            omission = slowlog::omission(count - args.len());
            args.push(omission.as_bytes());
        }
        let now_us = gateway.now.mono_us;
        let duration_us = now_us.saturating_sub(self.plan.arrived_us.unwrap_or(now_us));
        gateway.count_call(self.client, id, &args, reply, duration_us);
    }

    fn answer(self, gateway: &mut Gateway) {
        let Writer { client, index, .. } = self;
        let Some(session) = gateway.sessions.find_mut(client) else {
            return;
        };
        session.reply_mode.begin();
        if !session.reply_mode.is_silent() {
            if buggify::ENABLED {
                gateway.witnesses.push(Witness {
                    client,
                    offset: session.output.written_bytes + session.output.pending().len() as u64,
                    index,
                    order: 0,
                });
            }
            session.output.push(&self.reply);
        }
        session.reply_mode.end();
        session.last_logged = index;
        session.runs_in_flight -= 1;
        session.solo = false;
        gateway.flush(client);
        gateway.wake(client);
    }
}
