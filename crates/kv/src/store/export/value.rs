//! Writes the value of each type into a file.

use rdb::{ConsumerHead, FileWriter, GroupHead, KeyHead, PendingEntry, ProducerState, StreamState};

use crate::data::values::list::End;
use crate::data::values::stream::{Group, Groups, Producers, StreamId};
use crate::data::{Skew, Stream, Value};

/// Writes a key, without the hash fields that have expired at the log time `time_ms`. The file gets
/// wall times.
pub(super) fn write(
    file: &mut FileWriter<'_>,
    key: KeyHead<'_>,
    value: &Value,
    time_ms: u64,
    skew: Skew,
) {
    match value {
        Value::String(string) => {
            file.string(key, string.length());
            string.for_each_slice(0..string.length(), |_, slice| file.extend(slice));
        }
        Value::List(list) => {
            file.list(key, list.len(), std::iter::empty());
            list.position(0..list.len(), End::Left, |element| {
                file.item(element);
                file.status().is_break()
            });
        }
        Value::Set(set) => file.set(key, set.len(), set.iter()),
        Value::SortedSet(zset) => file.sorted_set(key, zset.len(), zset.iter().rev()),
        Value::Hash(hash) => {
            let hash = hash.at(time_ms);
            let fields = hash.iter();
            let to_wall = |time_ms: Option<u64>| time_ms.map(|it| skew.to_wall(it));
            let fields = fields.map(|(name, value)| (name, value, to_wall(hash.expiry(name))));
            file.hash(key, hash.len(), to_wall(value.next_expiry(time_ms)), fields);
        }
        Value::Stream(stream) => write_stream(file, key, &stream.for_redis_7(), skew, false),
        Value::Json(json) => file.json_in_parts(key, json.root().text_length(), |file| {
            json.root().write_text(&mut |part| file.extend(part));
        }),
        Value::Bloom(filter) => {
            file.module(key);
            filter.write_rdb(|part| file.extend(part));
        }
    }
}

/// Like [`write`], but a stream keeps the parts that only Redis 8.8 and Quorate hold.
pub(super) fn write_whole(
    file: &mut FileWriter<'_>,
    key: KeyHead<'_>,
    value: &Value,
    time_ms: u64,
    skew: Skew,
) {
    match value {
        Value::Stream(stream) if stream.needs_redis_8() => {
            write_stream(file, key, stream, skew, true)
        }
        _ => write(file, key, value, time_ms, skew),
    }
}

fn write_stream(
    file: &mut FileWriter<'_>,
    key: KeyHead<'_>,
    stream: &Stream,
    skew: Skew,
    is_whole: bool,
) {
    let (counters, groups) = (stream.counters(), stream.groups());
    let entries = || {
        let entries = stream.range(0..stream.len());
        entries.map(|(id, fields)| (id.to_rdb(), fields.iter().collect()))
    };
    let state = StreamState {
        last_id: counters.last_id.to_rdb(),
        max_deleted_id: counters.last_deleted.to_rdb(),
        entries_added: counters.entries_added,
    };
    // A backlog lends only a few entries at a time.
    let copy_part = |places| {
        let reader = stream.for_reader();
        Vec::from_iter(reader.range(places).map(|(id, fields)| {
            let copies = fields
                .iter()
                .map(|(name, value)| (name.to_vec(), value.to_vec()));
            (id.to_rdb(), copies.collect())
        }))
    };
    match stream.backlog() {
        Some(backlog) => file.stream_of(
            (key, is_whole),
            || backlog.parts(0..stream.len(), false).flat_map(copy_part),
            state,
            groups.len(),
        ),
        None => file.stream_of((key, is_whole), entries, state, groups.len()),
    }
    for (name, group) in groups.iter_from(0) {
        write_group(file, groups, name, group, skew);
        if is_whole {
            let released = groups.released(group.number);
            file.released(released.iter().map(|(id, _)| id.to_rdb()));
        }
    }
    if is_whole {
        write_producers(file, stream.producers().unwrap_or(&Producers::default()));
    }
}

fn write_producers(file: &mut FileWriter<'_>, producers: &Producers) {
    let state = ProducerState {
        duration_seconds: producers.limits.duration_seconds,
        count_max: producers.limits.count_max,
        added: producers.added,
        duplicates: producers.duplicates,
    };
    let all = producers.names().map(|(name, places)| {
        let receipts = producers.iter_from(places.start).take(places.len());
        let receipts = receipts.map(|it| (it.own_id, it.id.to_rdb()));
        (name, places.len(), receipts)
    });
    file.producers(state, producers.names().count(), all);
}

fn write_group(file: &mut FileWriter<'_>, groups: &Groups, name: &[u8], group: Group, skew: Skew) {
    let consumers = groups.consumers(groups.consumer_places(group.number));
    let head = GroupHead {
        name,
        last_id: group.last_id.to_rdb(),
        entries_read: group.entries_read,
        consumer_count: consumers.len(),
    };
    let pending = groups.pending(groups.pending_places(group.number, StreamId::MIN, StreamId::MAX));
    let pending = pending.map(|(_, id, delivery)| PendingEntry {
        id: id.to_rdb(),
        delivered_ms: skew.to_wall(delivery.delivered_ms()),
        deliveries: delivery.count,
    });
    file.group(head, pending);
    for (_, name, consumer) in consumers {
        let head = ConsumerHead {
            name,
            seen_ms: skew.to_wall(consumer.seen_ms),
            active_ms: consumer.active_ms.map(|it| skew.to_wall(it)),
        };
        let owned = groups.owned_places(group.number, consumer.number, StreamId::MIN);
        file.consumer(head, groups.owned(owned).map(StreamId::to_rdb));
    }
}
