//! Finds the writes in a sequence of log entries, without applying them.
//!
//! One entry is not enough for that. A batch may repeat an earlier one, a write may travel in
//! parts, and a caller is a number that the users in the state give a name.

use std::collections::BTreeMap;

use gateway::COMMANDS;
use group::SnapshotError;
use group::entry::batch::{BatchHeader, BatchReader, HEADER_LENGTH};
use group::entry::parts::Part;
use group::entry::relayed::Relayed;
use kv::users::{CHANGE, Caller, DEFAULT_NAME, Proof};
use kv::{Effects, PARTS_KEPT_MS, RequestId, SHARD_COMMON, Store};
use raft::{Entry, EntryKind, NodeId};
use resp::{Encoder, Protocol};
use snapshot::{Load, Meta, Unloadable};

use super::BatchRecord;

/// Decodes the entries of a log in order. The log may begin anywhere, and may have gaps.
#[derive(Debug)]
pub struct LogDecoder {
    /// The system database of a snapshot, with the later changes of users.
    system: Store,
    /// False once a change of users may have been missed. Later users then get no name.
    follows_users: bool,
    /// The names of present and deleted users, by id.
    names: BTreeMap<u64, String>,
    next_index: u64,
    batches: BTreeMap<NodeId, KnownBatches>,
    parts: BTreeMap<NodeId, Parts>,
    /// The latest generation of each session that has been resumed.
    generations: BTreeMap<u64, u32>,
    /// The write that the last entry completed.
    joined: Vec<u8>,
}

/// The content of a Batch entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedBatch<'a> {
    /// The node that holds the clients, or that has logged the batch of their relay.
    pub gateway: NodeId,
    pub writes: Vec<DecodedWrite<'a>>,
    /// The reason why the writes have no effect or are incomplete, if there is one.
    pub remark: Option<Remark>,
}

/// A write or a transaction, and its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedWrite<'a> {
    /// The user's escaped name, or `#` and its id if the name is unknown. `None` if the node sent
    /// the write by itself.
    pub user: Option<String>,
    /// The user's id, if the name is unknown.
    pub unnamed_user: Option<u64>,
    pub record: BatchRecord<'a>,
}

/// A peculiarity of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark {
    /// Replicas skip the batch, because it repeats another or arrives out of order.
    Skipped,
    /// The batch holds a part of a write. The write belongs to the entry of its last part.
    Part,
    /// The batch holds the last part of a write whose earlier parts are missing or have expired.
    PartsMissing,
    /// The bytes after the decoded writes are malformed.
    Malformed,
}

/// The batches of a gateway's incarnation that have taken effect in the decoded entries.
#[derive(Clone, Copy, Debug)]
struct KnownBatches {
    incarnation: u64,
    first: u64,
    last: u64,
}

#[derive(Debug)]
struct Parts {
    bytes: Vec<u8>,
    expiry_ms: u64,
}

impl Default for LogDecoder {
    /// Creates a decoder without a snapshot. It names users only in a log that begins at entry 1.
    fn default() -> Self {
        LogDecoder::new(Store::new())
    }
}

impl LogDecoder {
    fn new(system: Store) -> Self {
        let mut decoder = LogDecoder {
            system: system.with_commands(&COMMANDS),
            follows_users: true,
            names: BTreeMap::from([(0, DEFAULT_NAME.escape_ascii().to_string())]),
            next_index: 0,
            batches: BTreeMap::new(),
            parts: BTreeMap::new(),
            generations: BTreeMap::new(),
            joined: Vec::new(),
        };
        note_names(&decoder.system, &mut decoder.names);
        decoder
    }

    /// Returns a store that has only the system database, such as the settings and the feeds' definitions.
    pub fn system(&self) -> &Store {
        &self.system
    }

    /// Returns the state of the shard in the snapshot with which the decoder began.
    pub fn shards(&self) -> &shards::State {
        self.system.shards()
    }

    /// Takes the next entry, of any kind. Returns its content if it is a batch with a header.
    pub fn decode<'a>(&'a mut self, entry: &'a Entry) -> Option<DecodedBatch<'a>> {
        let index = entry.id.index.0;
        if std::mem::replace(&mut self.next_index, index.saturating_add(1)) != index {
            self.batches.clear();
            self.parts.clear();
            self.generations.clear();
        }
        let is_after_snapshot = index > self.system.applied();
        if is_after_snapshot {
            self.follows_users &= index - 1 == self.system.applied();
            self.system.begin_entry(index, entry.time_ms);
        }
        if entry.kind != EntryKind::Batch {
            return None;
        }
        let (header, mut reader) = BatchReader::open(&entry.payload).ok()?;
        let mut batch = DecodedBatch {
            gateway: header.gateway,
            writes: Vec::new(),
            remark: (!self.admit(&header)).then_some(Remark::Skipped),
        };
        if let Some(part) = Part::of(&entry.payload) {
            let time_ms = entry.time_ms;
            batch.remark = batch
                .remark
                .or_else(|| self.join(header.gateway, part, time_ms, is_after_snapshot));
            if batch.remark.is_some() {
                return Some(batch);
            }
            reader = BatchReader::at_record(&self.joined);
        } else if let Some(relayed) = Relayed::of(&entry.payload) {
            if batch.remark.is_none() && !self.admit(&relayed.header) {
                batch.remark = Some(Remark::Skipped);
            }
            reader = BatchReader::at_record(&relayed.batch[HEADER_LENGTH..]);
        }
        loop {
            let (caller, mut record) = match BatchRecord::read(&mut reader) {
                Ok(Some(read)) => read,
                Ok(None) => return Some(batch),
                Err(_) => {
                    batch.remark.get_or_insert(Remark::Malformed);
                    return Some(batch);
                }
            };
            if (reader.numbered()).is_some_and(|it| is_fenced(&mut self.generations, it.id)) {
                continue;
            }
            let had_commands = !record.commands.is_empty();
            record.commands.retain(|it| !is_read(it.id));
            if had_commands && record.commands.is_empty() {
                continue;
            }
            // The outcome of such an entry depends on the state of the shard, which is not followed here.
            let is_common = record.commands.iter().any(|it| it.id == SHARD_COMMON.id);
            self.follows_users &= !(is_common && is_after_snapshot);
            let changes_users = record.commands.iter().any(|it| it.id == CHANGE.id);
            if changes_users && is_after_snapshot && batch.remark.is_none() {
                // The outcome of WATCH depends on the keys, which are not here.
                self.follows_users &= record.watches.as_ref().is_none_or(Vec::is_empty);
                if self.follows_users {
                    change_users(&mut self.system, caller, &record);
                    note_names(&self.system, &mut self.names);
                }
            }
            let is_of_node = matches!(&record.commands[..], [only] if only.is_of_node());
            let id = (!is_of_node).then(|| user_id(caller));
            let name = id.and_then(|id| self.names.get(&id).cloned());
            let unnamed_user = id.filter(|_| name.is_none());
            batch.writes.push(DecodedWrite {
                user: name.or_else(|| id.map(|id| format!("#{id}"))),
                unnamed_user,
                record,
            });
        }
    }

    /// Returns the escaped name of a user that the snapshot or the decoded entries have named.
    pub fn user_name(&self, id: u64) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }

    /// Returns false if the earlier entries show that replicas skip a batch.
    fn admit(&mut self, header: &BatchHeader) -> bool {
        let this = KnownBatches {
            incarnation: header.incarnation,
            first: header.sequence,
            last: header.sequence,
        };
        let Some(known) = self.batches.get_mut(&header.gateway) else {
            self.batches.insert(header.gateway, this);
            return true;
        };
        if this.incarnation == known.incarnation && known.last.checked_add(1) == Some(this.last) {
            known.last = this.last;
            return true;
        }
        // The first known batch may itself have arrived out of order.
        let is_earlier = this.incarnation == known.incarnation && this.first < known.first;
        let is_restarted = this.incarnation > known.incarnation && this.first == 1;
        if is_earlier || is_restarted {
            *known = this;
        }
        is_earlier || is_restarted
    }

    /// Adds a part. Returns `None` if it completes a write, which is then in `joined`.
    fn join(
        &mut self,
        gateway: NodeId,
        part: Part<'_>,
        time_ms: u64,
        is_after_snapshot: bool,
    ) -> Option<Remark> {
        let mut bytes = Vec::new();
        match self.parts.remove(&gateway) {
            _ if part.offset == 0 => {}
            Some(earlier) if time_ms < earlier.expiry_ms => bytes = earlier.bytes,
            None if is_after_snapshot => self.system.copy_parts(gateway.0, 0, &mut bytes),
            _ => {}
        }
        let continues = bytes.len() == part.offset;
        bytes.extend_from_slice(part.bytes);
        match (continues, part.is_last()) {
            (true, true) => {
                self.joined = bytes;
                None
            }
            (true, false) => {
                let expiry_ms = time_ms.saturating_add(PARTS_KEPT_MS);
                self.parts.insert(gateway, Parts { bytes, expiry_ms });
                Some(Remark::Part)
            }
            (false, true) => Some(Remark::PartsMissing),
            (false, false) => Some(Remark::Part),
        }
    }
}

/// Returns true if an earlier record proves that replicas skip this one. A note that resumes a
/// session proves nothing, because its secret may be wrong.
fn is_fenced(generations: &mut BTreeMap<u64, u32>, id: RequestId) -> bool {
    let latest = generations.get(&id.session).copied().unwrap_or(0);
    if id.generation > latest {
        generations.insert(id.session, id.generation);
    }
    id.generation < latest
}

/// Applies the changes of users in a record, as far as its caller may make them.
fn change_users(system: &mut Store, caller: &[u8], record: &BatchRecord<'_>) {
    struct NoSubscribers;
    impl Effects for NoSubscribers {
        fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
            0
        }
    }
    system.state_mut().begin_record(caller);
    for command in &record.commands {
        let is_change = command.id == CHANGE.id && command.args.len() > 2;
        if is_change
            && system
                .state()
                .authorize_write(&CHANGE, 0, &command.args)
                .is_ok()
        {
            let mut out = Encoder::discard(Protocol::Resp2);
            let _ = system.write(&CHANGE, 0, &command.args, &mut NoSubscribers, &mut out);
        }
    }
}

fn note_names(system: &Store, names: &mut BTreeMap<u64, String>) {
    for user in system.users().iter() {
        let caller = Caller {
            user: user.id(),
            proof: Proof::Confirmed,
        };
        let name = user.name().escape_ascii().to_string();
        names.insert(user_id(&caller.encode()), name);
    }
}

/// Returns the user of an encoded [`Caller`].
fn user_id(caller: &[u8]) -> u64 {
    caller.first_chunk().map_or(0, |id| u64::from_le_bytes(*id))
}

/// Creates a [`LogDecoder`] from a snapshot. It skips the clients' keys, and so needs little memory.
#[derive(Debug)]
pub struct DecoderLoader(kv::SnapshotLoader);

impl Load for DecoderLoader {
    type State = LogDecoder;

    fn begin(meta: &Meta) -> Result<Self, Unloadable> {
        Ok(DecoderLoader(group::key_loader(meta)?))
    }

    fn block(&mut self, block: Vec<u8>) -> Result<(), Unloadable> {
        // The system database follows the others.
        if let Some((kv::DATABASE_COUNT, _)) = kv::export::KeyReader::peek(&block) {
            self.0.block(&block).map_err(SnapshotError::from)?;
        }
        Ok(())
    }

    fn finish(self) -> Result<LogDecoder, Unloadable> {
        Ok(LogDecoder::new(self.0.finish()))
    }
}

/// Returns true for the reads that a relayed batch has among its writes.
fn is_read(id: kv::CommandId) -> bool {
    (COMMANDS.by_id(id)).is_some_and(|spec| matches!(spec.handler, kv::Handler::Read(_)))
}

#[cfg(test)]
mod tests;
