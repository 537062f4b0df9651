//! Writes streams, in the layout of Redis 7.0, 7.2 or 8.8.
//!
//! The layout of 8.8 extends that of 7.2. A stream gets it when it has an element that needs it.

use std::collections::BTreeMap;

use crate::element::{Element, ProducerState, StreamId, StreamState};
use crate::packed::{ListpackBuilder, Packed};
use crate::writer::{push_count, push_length, push_text, set_count};

/// Bytes and entries that are written together.
const NODE_BYTES_MAX: usize = 4096;
const NODE_ENTRIES_MAX: i64 = 100;

/// The parts of a stream that are not written yet.
#[derive(Debug, Default)]
pub(crate) struct StreamWriter {
    /// True for the layout of Redis 7.2, which has the time of each consumer's last delivery.
    has_active_times: bool,
    node: Option<Node>,
    node_count: u32,
    length: u64,
    first_id: StreamId,
    /// The offset and current value of the group count.
    groups: Option<(usize, u32)>,
    group: Option<Group>,
    /// The offset of each finished group's end, and its released entries.
    group_ends: Vec<(usize, Vec<StreamId>)>,
    /// `None` unless the stream needs the layout of Redis 8.8.
    producers: Option<Producers>,
}

/// The encoded state of `XADD IDMP`.
#[derive(Debug, Default)]
struct Producers {
    state: Option<ProducerState>,
    count: u64,
    bytes: Vec<u8>,
    /// The last producer's name, and the offset and current value of its count of ids.
    last: Option<(Vec<u8>, usize, u32)>,
}

/// Entries that are written together.
#[derive(Debug)]
struct Node {
    first_id: StreamId,
    entry_count: i64,
    entries: ListpackBuilder,
}

/// The encoded parts of a group. Pending entries precede the consumers.
#[derive(Debug, Default)]
struct Group {
    pending: BTreeMap<StreamId, (u64, u64)>,
    consumers: Vec<u8>,
    consumer_count: u32,
    /// The offset and current value of the last consumer's entry count.
    own: Option<(usize, u32)>,
    released: Vec<StreamId>,
}

impl StreamWriter {
    pub(crate) fn with_active_times() -> Self {
        StreamWriter {
            has_active_times: true,
            ..StreamWriter::default()
        }
    }

    pub(crate) fn has_active_times(&self) -> bool {
        self.has_active_times
    }

    pub(crate) fn needs_redis_8(&self) -> bool {
        self.producers.is_some()
    }

    /// Returns the bytes of the producers, which [`StreamWriter::finish`] writes.
    pub(crate) fn producer_bytes(&self) -> usize {
        self.producers.as_ref().map_or(0, |it| it.bytes.len())
    }

    pub(crate) fn push(&mut self, element: Element<'_>, out: &mut Vec<u8>) {
        match element {
            Element::Entry { id, fields } => self.entry(id, fields, out),
            Element::Stream(state) => self.state(state, out),
            Element::Group {
                name,
                last_id,
                entries_read,
            } => {
                self.end_group(out);
                push_text(name, out);
                push_id(last_id, out);
                push_length(entries_read.unwrap_or(u64::MAX), out);
                self.group = Some(Group::default());
                if let Some((_, count)) = &mut self.groups {
                    *count += 1;
                }
            }
            Element::Consumer {
                name,
                seen_ms,
                active_ms,
                ..
            } => {
                if let Some(group) = &mut self.group {
                    group.end_consumer();
                    push_text(name, &mut group.consumers);
                    group.consumers.extend(seen_ms.to_le_bytes());
                    if self.has_active_times {
                        let active_ms = active_ms.unwrap_or(u64::MAX);
                        group.consumers.extend(active_ms.to_le_bytes());
                    }
                    group.own = Some((push_count(&mut group.consumers), 0));
                    group.consumer_count += 1;
                }
            }
            Element::Pending {
                id,
                delivered_ms,
                deliveries,
                ..
            } => {
                if let Some(group) = &mut self.group
                    && let Some((_, count)) = &mut group.own
                {
                    *count += 1;
                    group.pending.insert(id, (delivered_ms, deliveries));
                    group.consumers.extend(id.to_bytes());
                }
            }
            other if self.has_active_times => self.push_of_redis_8(other),
            _ => {}
        }
    }

    fn push_of_redis_8(&mut self, element: Element<'_>) {
        match (element, &mut self.group) {
            (Element::Released { id, deliveries, .. }, Some(group)) => {
                group.pending.insert(id, (0, deliveries));
                group.released.push(id);
                self.producers.get_or_insert_default();
            }
            (
                Element::Receipt {
                    producer,
                    own_id,
                    id,
                },
                _,
            ) => {
                self.producers
                    .get_or_insert_default()
                    .push(producer, own_id, id);
            }
            (Element::Producers(state), _) => {
                self.producers.get_or_insert_default().state = Some(state);
            }
            _ => {}
        }
    }

    /// Flushes the rest. Returns the node count, which precedes the nodes.
    pub(crate) fn finish(mut self, out: &mut Vec<u8>) -> u32 {
        if self.groups.is_none() {
            self.state(StreamState::default(), out);
        }
        self.end_group(out);
        if let Some((at, count)) = self.groups {
            set_count(at, count, out);
        }
        if let Some(producers) = self.producers {
            insert_released(&self.group_ends, out);
            producers.finish(out);
        }
        self.node_count
    }

    fn entry(&mut self, id: StreamId, fields: &[&[u8]], out: &mut Vec<u8>) {
        let is_full = self.node.as_ref().is_some_and(|node| {
            node.entry_count >= NODE_ENTRIES_MAX
                || node.entries.byte_count() >= NODE_BYTES_MAX
                // Differences are signed.
                || i64::try_from(id.ms.wrapping_sub(node.first_id.ms)).is_err()
        });
        if is_full {
            self.end_node(out);
        }
        if self.length == 0 {
            self.first_id = id;
        }
        self.length += 1;
        let node = self.node.get_or_insert_with(|| Node {
            first_id: id,
            entry_count: 0,
            entries: ListpackBuilder::default(),
        });
        node.entry_count += 1;
        let field_count = (fields.len() / 2) as i64;
        let head = [
            // No flag: the entry has fields of its own.
            0,
            id.ms.wrapping_sub(node.first_id.ms) as i64,
            id.sequence.wrapping_sub(node.first_id.sequence) as i64,
            field_count,
        ];
        for integer in head {
            node.entries.push(Packed::Integer(integer));
        }
        for text in fields {
            node.entries.push(Packed::Bytes(text));
        }
        let element_count = head.len() as i64 + 2 * field_count;
        node.entries.push(Packed::Integer(element_count));
    }

    fn end_node(&mut self, out: &mut Vec<u8>) {
        let Some(node) = self.node.take() else {
            return;
        };
        self.node_count += 1;
        // The master entry: live count, deleted count, shared fields, terminator.
        let mut master = ListpackBuilder::default();
        for integer in [node.entry_count, 0, 0, 0] {
            master.push(Packed::Integer(integer));
        }
        push_bytes(&node.first_id.to_bytes(), out);
        push_bytes(&node.entries.finish_behind(master), out);
    }

    fn state(&mut self, state: StreamState, out: &mut Vec<u8>) {
        self.end_node(out);
        push_length(self.length, out);
        push_id(state.last_id, out);
        push_id(self.first_id, out);
        push_id(state.max_deleted_id, out);
        push_length(state.entries_added, out);
        self.groups = Some((push_count(out), 0));
    }

    fn end_group(&mut self, out: &mut Vec<u8>) {
        let Some(mut group) = self.group.take() else {
            return;
        };
        group.end_consumer();
        push_length(group.pending.len() as u64, out);
        for (id, (delivered_ms, deliveries)) in &group.pending {
            out.extend(id.to_bytes());
            out.extend(delivered_ms.to_le_bytes());
            push_length(*deliveries, out);
        }
        push_length(u64::from(group.consumer_count), out);
        out.extend(group.consumers);
        self.group_ends.push((out.len(), group.released));
    }
}

/// Inserts the list of released entries at the end of each group. The last group ends `out`.
fn insert_released(group_ends: &[(usize, Vec<StreamId>)], out: &mut Vec<u8>) {
    let Some(&(first, _)) = group_ends.first() else {
        return;
    };
    let (rest, mut start) = (out.split_off(first), first);
    for (end, released) in group_ends {
        out.extend_from_slice(&rest[start - first..end - first]);
        push_length(released.len() as u64, out);
        out.extend(released.iter().flat_map(|id| id.to_bytes()));
        start = *end;
    }
}

impl Producers {
    fn push(&mut self, producer: &[u8], own_id: &[u8], id: StreamId) {
        self.last.take_if(|(name, ..)| name != producer);
        let (_, at, count) = self.last.get_or_insert_with(|| {
            self.count += 1;
            push_text(producer, &mut self.bytes);
            (producer.to_vec(), push_count(&mut self.bytes), 0)
        });
        *count += 1;
        set_count(*at, *count, &mut self.bytes);
        push_text(own_id, &mut self.bytes);
        push_id(id, &mut self.bytes);
    }

    fn finish(self, out: &mut Vec<u8>) {
        let state = self.state.unwrap_or(ProducerState::DEFAULT);
        for number in [state.duration_seconds, state.count_max, self.count] {
            push_length(number, out);
        }
        out.extend(self.bytes);
        push_length(state.added, out);
        push_length(state.duplicates, out);
    }
}

impl Group {
    fn end_consumer(&mut self) {
        if let Some((at, count)) = self.own.take() {
            set_count(at, count, &mut self.consumers);
        }
    }
}

fn push_id(id: StreamId, out: &mut Vec<u8>) {
    push_length(id.ms, out);
    push_length(id.sequence, out);
}

fn push_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    push_length(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}
