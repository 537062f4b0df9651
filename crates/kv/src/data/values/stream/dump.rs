//! Streams as DUMP writes them and RESTORE reads them.

use rdb::{Element, Kind, ProducerState, StreamState, Writer};

use super::groups::{Consumer, Delivery, Group, Groups};
use super::id::StreamId;
use super::producers::{Limits, Producers, Receipt};
use super::value::{Counters, Stream};
use crate::data::Skew;
use crate::work::{Task, meter, steps};

/// Writes a stream, in the layout of Redis 7.0 if that holds all of it.
pub(super) fn dump(stream: &Stream, task: &mut Task, skew: Skew, writer: &mut Writer) {
    task.once(|| {
        // The loop over the groups pays for this look at them.
        *writer = match meter::free(|| stream.needs_redis_8()) {
            true => Writer::stream_with_active_times(),
            false => Writer::new(Kind::Stream),
        };
    });
    if let Some(backlog) = stream.backlog() {
        backlog.read_ahead(task, 0..stream.len(), false);
    }
    task.repeat(0..stream.len(), steps::LOOKUP, |part| {
        for (id, fields) in stream.for_reader().range(part) {
            let fields: Vec<&[u8]> = fields
                .iter()
                .flat_map(|(name, value)| [name, value])
                .collect();
            writer.push(Element::Entry {
                id: id.to_rdb(),
                fields: &fields,
            });
        }
    });
    dump_groups(stream, task, skew, writer);
    if let Some(producers) = stream.producers() {
        dump_producers(producers, task, writer);
    }
}

fn dump_producers(producers: &Producers, task: &mut Task, writer: &mut Writer) {
    task.repeat(0..producers.len(), steps::LOOKUP, |part| {
        for receipt in producers.iter_from(part.start).take(part.len()) {
            writer.push(Element::Receipt {
                producer: receipt.producer,
                own_id: receipt.own_id,
                id: receipt.id.to_rdb(),
            });
        }
    });
    task.once(|| {
        writer.push(Element::Producers(ProducerState {
            duration_seconds: producers.limits.duration_seconds,
            count_max: producers.limits.count_max,
            added: producers.added,
            duplicates: producers.duplicates,
        }));
    });
}

/// Writes the counters and the groups, which follow the entries.
fn dump_groups(stream: &Stream, task: &mut Task, skew: Skew, writer: &mut Writer) {
    let counters = stream.counters();
    task.once(|| {
        writer.push(Element::Stream(StreamState {
            last_id: counters.last_id.to_rdb(),
            max_deleted_id: counters.last_deleted.to_rdb(),
            entries_added: counters.entries_added,
        }));
    });
    let groups = stream.groups();
    for (name, group) in groups.iter_from(0) {
        task.once(|| {
            writer.push(Element::Group {
                name,
                last_id: group.last_id.to_rdb(),
                entries_read: group.entries_read,
            });
        });
        dump_consumers(groups, name, group.number, task, skew, writer);
        task.once(|| {
            if meter::free(|| groups.released_count(group.number)) == 0 {
                return;
            }
            for (id, delivery) in groups.released(group.number) {
                writer.push(Element::Released {
                    group: name,
                    id: id.to_rdb(),
                    deliveries: delivery.count,
                });
            }
        });
    }
}

/// Writes a group's consumers and their pending entries.
fn dump_consumers(
    groups: &Groups,
    group: &[u8],
    number: u64,
    task: &mut Task,
    skew: Skew,
    writer: &mut Writer,
) {
    for (_, name, consumer) in groups.consumers(groups.consumer_places(number)) {
        if task.has_paused() {
            return;
        }
        task.once(|| {
            writer.push(Element::Consumer {
                group,
                name,
                seen_ms: skew.to_wall(consumer.seen_ms),
                active_ms: consumer.active_ms.map(|it| skew.to_wall(it)),
            });
        });
        let owned = groups.owned_places(number, consumer.number, StreamId::MIN);
        task.each(
            owned,
            steps::LOOKUP,
            |part| groups.owned(part),
            |id| {
                if let Some(delivery) = groups.delivery(number, id) {
                    writer.push(Element::Pending {
                        group,
                        consumer: name,
                        id: id.to_rdb(),
                        delivered_ms: skew.to_wall(delivery.time_ms),
                        deliveries: delivery.count,
                    });
                }
            },
        );
    }
}

/// Adds an element. Returns false if it is invalid or a duplicate.
pub(super) fn restore(stream: &mut Stream, element: Element<'_>) -> bool {
    match element {
        Element::Entry { id, fields } => {
            let id = from_rdb(id);
            let is_next = id > stream.counters().last_id && !fields.is_empty();
            if is_next {
                stream.push(id, fields);
            }
            is_next
        }
        Element::Stream(state) => {
            stream.set_counters(Counters {
                last_id: from_rdb(state.last_id),
                entries_added: state.entries_added,
                last_deleted: from_rdb(state.max_deleted_id),
            });
            true
        }
        Element::Group {
            name,
            last_id,
            entries_read,
        } => {
            let is_new = stream.groups().get(name).is_none();
            if is_new {
                let groups = stream.groups_mut();
                let group = Group {
                    number: groups.new_number(),
                    last_id: from_rdb(last_id),
                    entries_read,
                };
                groups.set(name, group);
            }
            is_new
        }
        Element::Consumer { group, .. }
        | Element::Pending { group, .. }
        | Element::Released { group, .. } => {
            let group = stream.groups().get(group).map(|group| group.number);
            group.is_some_and(|group| restore_into(stream.groups_mut(), group, element))
        }
        Element::Receipt {
            producer,
            own_id,
            id,
        } => {
            let id = from_rdb(id);
            stream.producers_mut(Limits::default()).insert(Receipt {
                producer,
                own_id,
                id,
            })
        }
        Element::Producers(state) => {
            let limits = Limits {
                duration_seconds: state.duration_seconds,
                count_max: state.count_max,
            };
            if limits.are_valid() {
                let producers = stream.producers_mut(limits);
                producers.limits = limits;
                (producers.added, producers.duplicates) = (state.added, state.duplicates);
            }
            limits.are_valid()
        }
        _ => false,
    }
}

/// Adds a consumer, or a pending entry.
fn restore_into(groups: &mut Groups, group: u64, element: Element<'_>) -> bool {
    match element {
        Element::Consumer {
            name,
            seen_ms,
            active_ms,
            ..
        } if groups.consumer(group, name).is_none() => {
            let consumer = Consumer {
                number: groups.new_number(),
                seen_ms,
                active_ms,
            };
            groups.set_consumer(group, name, consumer);
            true
        }
        Element::Pending {
            consumer,
            id,
            delivered_ms,
            deliveries,
            ..
        } => {
            let id = from_rdb(id);
            let consumer = groups.consumer(group, consumer);
            let consumer = consumer.filter(|_| groups.delivery(group, id).is_none());
            if let Some(consumer) = consumer {
                let delivery = Delivery {
                    consumer: consumer.number,
                    time_ms: delivered_ms,
                    count: deliveries,
                };
                groups.set_delivery(group, id, delivery);
            }
            consumer.is_some()
        }
        Element::Released { id, deliveries, .. }
            if groups.delivery(group, from_rdb(id)).is_none() =>
        {
            groups.release(group, from_rdb(id), deliveries);
            true
        }
        _ => false,
    }
}

fn from_rdb(id: rdb::StreamId) -> StreamId {
    StreamId::new(id.ms, id.sequence)
}
