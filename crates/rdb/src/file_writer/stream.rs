//! Writes the streams of a file.
//!
//! Entries are stored in *nodes*, which Redis keeps in memory as they are. So nodes have Redis's
//! default size, and an entry with the same field names as its node's first entry omits them.

use std::ops::Deref;

use super::{FileWriter, KeyHead, encoding};
use crate::element::{ProducerState, StreamId, StreamState};
use crate::packed::{ListpackBuilder, Packed};

const NODE_BYTES_MAX: usize = 4096;
const NODE_ENTRIES_MAX: usize = 100;

/// The most bytes that a listpack adds to a name and its value.
const FRAME_BYTES: usize = 20;

/// The flag of an entry that has the field names of its node.
const HAS_NODES_NAMES: i64 = 2;

/// An id with names and values.
type Entry<T> = (StreamId, Vec<(T, T)>);

/// The names and values of an entry.
type Fields<'e> = Vec<(&'e [u8], &'e [u8])>;

/// A consumer group, without its pending entries and consumers.
#[derive(Clone, Copy, Debug)]
pub struct GroupHead<'a> {
    pub name: &'a [u8],
    pub last_id: StreamId,
    /// The number of entries that the group has read, if known.
    pub entries_read: Option<u64>,
    pub consumer_count: usize,
}

/// A consumer, without its pending entries.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerHead<'a> {
    pub name: &'a [u8],
    /// The time of its last request.
    pub seen_ms: u64,
    /// The time of its last delivery.
    pub active_ms: Option<u64>,
}

/// An entry that was delivered and is not acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct PendingEntry {
    pub id: StreamId,
    pub delivered_ms: u64,
    pub deliveries: u64,
}

impl FileWriter<'_> {
    /// Writes a stream's entries. `group_count` calls of [`FileWriter::group`] must follow.
    ///
    /// `entries` is called twice, because the number of nodes precedes them.
    pub fn stream<'e, I: Iterator<Item = (StreamId, Fields<'e>)>>(
        &mut self,
        key: KeyHead<'_>,
        entries: impl Fn() -> I,
        state: StreamState,
        group_count: usize,
    ) {
        self.stream_of((key, false), entries, state, group_count);
    }

    /// Like [`FileWriter::stream`], with names and values that may be owned.
    ///
    /// A whole stream has the layout of Redis 8.8, which no [`Target`](crate::Target) loads.
    /// [`FileWriter::released`] must end each of its groups, and [`FileWriter::producers`] the stream.
    pub fn stream_of<T: Deref<Target = [u8]>, I: Iterator<Item = Entry<T>>>(
        &mut self,
        (key, is_whole): (KeyHead<'_>, bool),
        entries: impl Fn() -> I,
        state: StreamState,
        group_count: usize,
    ) {
        // A payload has the layout that most releases read.
        let encoding = match self.target.has_active_times() && self.payload_version.is_none() {
            _ if is_whole => encoding::WHOLE_STREAM,
            true => encoding::STREAM_WITH_ACTIVE_TIMES,
            false => encoding::STREAM,
        };
        self.key(key, encoding, nodes(entries()).count());
        let (mut length, mut first_id) = (0, None);
        for node in nodes(entries()) {
            length += node.len() as u64;
            first_id.get_or_insert(node[0].0);
            self.bytes(&node[0].0.to_bytes());
            self.bytes(&pack(&node));
        }
        self.number(length);
        self.id(state.last_id);
        self.id(first_id.unwrap_or_default());
        self.id(state.max_deleted_id);
        self.number(state.entries_added);
        self.number(group_count as u64);
    }

    /// Writes a group and its pending entries. A call of [`FileWriter::consumer`] must follow for each
    /// of its consumers.
    pub fn group(
        &mut self,
        group: GroupHead<'_>,
        pending: impl ExactSizeIterator<Item = PendingEntry>,
    ) {
        self.text(group.name);
        self.id(group.last_id);
        self.number(group.entries_read.unwrap_or(u64::MAX));
        self.number(pending.len() as u64);
        for entry in pending {
            self.extend(&entry.id.to_bytes());
            self.out.extend(entry.delivered_ms.to_le_bytes());
            self.number(entry.deliveries);
        }
        self.number(group.consumer_count as u64);
    }

    /// Writes a consumer and the ids of its pending entries.
    pub fn consumer(
        &mut self,
        consumer: ConsumerHead<'_>,
        pending: impl ExactSizeIterator<Item = StreamId>,
    ) {
        self.text(consumer.name);
        self.out.extend(consumer.seen_ms.to_le_bytes());
        if self.encoding != encoding::STREAM {
            self.optional_time(consumer.active_ms);
        }
        self.number(pending.len() as u64);
        pending.for_each(|id| self.extend(&id.to_bytes()));
    }

    /// Writes the ids of a group's entries that XNACK has released, in the order of their release.
    pub fn released(&mut self, ids: impl ExactSizeIterator<Item = StreamId>) {
        self.number(ids.len() as u64);
        ids.for_each(|id| self.extend(&id.to_bytes()));
    }

    /// Writes the state of `XADD IDMP`. Each producer has a name, a count, and that many pairs of its
    /// own id and an entry's id.
    pub fn producers<'e, I: Iterator<Item = (&'e [u8], StreamId)>>(
        &mut self,
        state: ProducerState,
        count: usize,
        producers: impl Iterator<Item = (&'e [u8], usize, I)>,
    ) {
        self.number(state.duration_seconds);
        self.number(state.count_max);
        self.number(count as u64);
        for (name, count, receipts) in producers {
            self.text(name);
            self.number(count as u64);
            for (own_id, id) in receipts {
                self.text(own_id);
                self.id(id);
            }
        }
        self.number(state.added);
        self.number(state.duplicates);
    }

    fn id(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.sequence);
    }
}

/// Groups entries into nodes. No node is empty.
fn nodes<T: Deref<Target = [u8]>>(
    entries: impl Iterator<Item = Entry<T>>,
) -> impl Iterator<Item = Vec<Entry<T>>> {
    let size = |fields: &[(T, T)]| -> usize {
        let sizes = fields.iter().map(|(name, value)| name.len() + value.len());
        sizes.sum()
    };
    let mut entries = entries.peekable();
    std::iter::from_fn(move || {
        let first = entries.next()?;
        let (first_ms, mut bytes) = (first.0.ms, size(&first.1));
        let mut node = vec![first];
        while node.len() < NODE_ENTRIES_MAX
            && let Some(entry) = entries.next_if(|(id, fields)| {
                // A node stores signed differences.
                bytes + size(fields) <= NODE_BYTES_MAX && i64::try_from(id.ms - first_ms).is_ok()
            })
        {
            bytes += size(&entry.1);
            node.push(entry);
        }
        Some(node)
    })
}

/// Encodes a node as a listpack.
fn pack<T: Deref<Target = [u8]>>(node: &[Entry<T>]) -> Vec<u8> {
    let (first_id, first_fields) = &node[0];
    let names = || first_fields.iter().map(|(name, _)| &**name);
    let fields = node.iter().flat_map(|(_, fields)| fields);
    let bytes: usize = fields.map(|it| it.0.len() + it.1.len() + FRAME_BYTES).sum();
    let mut out = ListpackBuilder::with_capacity(bytes + NODE_BYTES_MAX);
    // The counts of live entries, deleted entries and shared names, then the names and a zero.
    for count in [node.len(), 0, first_fields.len()] {
        out.push(Packed::Integer(count as i64));
    }
    names().for_each(|name| out.push(Packed::Bytes(name)));
    out.push(Packed::Integer(0));
    for (id, fields) in node {
        let shares_names = fields.iter().map(|(name, _)| &**name).eq(names());
        let count = fields.len() as i64;
        let head = [
            if shares_names { HAS_NODES_NAMES } else { 0 },
            id.ms.wrapping_sub(first_id.ms) as i64,
            id.sequence.wrapping_sub(first_id.sequence) as i64,
        ];
        head.into_iter()
            .chain((!shares_names).then_some(count))
            .for_each(|integer| out.push(Packed::Integer(integer)));
        for (name, value) in fields {
            if !shares_names {
                out.push(Packed::Bytes(name));
            }
            out.push(Packed::Bytes(value));
        }
        // The number of the entry's elements, by which Redis walks backwards.
        let own_count = if shares_names { count } else { 2 * count + 1 };
        out.push(Packed::Integer(head.len() as i64 + own_count));
    }
    out.finish_behind(ListpackBuilder::default())
}
