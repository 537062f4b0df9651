//! Streams and their consumer groups.

use std::collections::BTreeMap;

use crate::history::Reply;
use crate::model::size::Size;
use crate::model::{count, natural};

/// The id of an entry: a time and a sequence number.
type Id = (usize, usize);

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stream {
    entries: BTreeMap<Id, Vec<Vec<u8>>>,
    last_added: Id,
    groups: BTreeMap<Vec<u8>, Group>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Group {
    last_delivered: Id,
    /// The consumer of each entry that is not acknowledged.
    pending: BTreeMap<Id, Vec<u8>>,
}

impl Stream {
    /// Returns `None` for a form that the model does not know. XREADGROUP has group, consumer and count as its arguments.
    pub(super) fn execute(&mut self, name: &str, args: &[&[u8]]) -> Option<Reply> {
        Some(match (name, args) {
            ("XADD", [b"MAXLEN", most, id, fields @ ..]) => self.add(id, fields, natural(most)?)?,
            ("XADD", [id, fields @ ..]) => self.add(id, fields, usize::MAX)?,
            ("XDEL", [id]) => count(self.entries.remove(&parse_id(id)?).is_some().into()),
            ("XLEN", []) => count(self.len()),
            ("XRANGE", [b"-", b"+"]) => Reply::List(self.entries.iter().flat_map(entry).collect()),
            ("XGROUP", [b"CREATE", group, b"0", b"MKSTREAM"]) => {
                if self.groups.contains_key(*group) {
                    return Some(error("BUSYGROUP"));
                }
                self.groups.insert(group.to_vec(), Group::default());
                Reply::Text(b"OK".to_vec())
            }
            ("XREADGROUP", [group, consumer, most]) => {
                self.deliver(group, consumer, natural(most)?)
            }
            ("XACK", [group, ids @ ..]) => {
                let ids: Vec<Id> = ids.iter().map(|id| parse_id(id)).collect::<Option<_>>()?;
                let group = self.groups.get_mut(*group);
                count(group.map_or(0, |group| {
                    ids.iter().filter_map(|id| group.pending.remove(id)).count()
                }))
            }
            ("XPENDING", [group]) => self
                .groups
                .get(*group)
                .map_or(error("NOGROUP"), Group::summary),
            _ => return None,
        })
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the id, the fields and the values of each entry.
    pub fn entries(&self) -> Vec<Vec<Vec<u8>>> {
        let texts = |it| Reply::List(entry(it)).texts().map(Vec::from).collect();
        self.entries.iter().map(texts).collect()
    }

    /// Returns bounds for its size. Entries may share the names of their fields.
    pub(super) fn size(&self) -> Size {
        let fields = || self.entries.values().flatten();
        let pending: usize = self.groups.values().map(|it| it.pending.len()).sum();
        Size {
            least: Size::of_elements(fields().skip(1).step_by(2)).least,
            // The model forgets idle consumers.
            ..Size::of_elements(fields()) + Size::at_most(pending, 2_048 * self.groups.len())
        }
    }

    /// Adds an entry. The model has no clock, so the id must name its time.
    fn add(&mut self, id: &[u8], fields: &[&[u8]], length_max: usize) -> Option<Reply> {
        let id = match id.strip_suffix(b"-*").and_then(natural) {
            Some(time) if time == self.last_added.0 => (time, self.last_added.1 + 1),
            Some(time) => (time, 0),
            None => parse_id(id)?,
        };
        if id <= self.last_added {
            return Some(error("ERR"));
        }
        self.last_added = id;
        self.entries
            .insert(id, fields.iter().map(|field| field.to_vec()).collect());
        while self.len() > length_max {
            self.entries.pop_first();
        }
        Some(id_reply(&id))
    }

    fn deliver(&mut self, group: &[u8], consumer: &[u8], most: usize) -> Reply {
        let Some(group) = self.groups.get_mut(group) else {
            return error("NOGROUP");
        };
        let (time, sequence) = group.last_delivered;
        let mut items = Vec::new();
        for (id, fields) in self.entries.range((time, sequence + 1)..).take(most) {
            group.last_delivered = *id;
            group.pending.insert(*id, consumer.to_vec());
            items.extend(entry((id, fields)));
        }
        Reply::List(items)
    }
}

impl Group {
    /// Returns the reply to XPENDING.
    fn summary(&self) -> Reply {
        let ends = [self.pending.keys().next(), self.pending.keys().next_back()];
        let mut items = vec![count(self.pending.len())];
        items.extend(ends.map(|id| id.map_or(Reply::Null, id_reply)));
        let mut consumers: BTreeMap<&[u8], usize> = BTreeMap::new();
        for consumer in self.pending.values() {
            *consumers.entry(consumer).or_default() += 1;
        }
        if consumers.is_empty() {
            items.push(Reply::Null);
        }
        for (consumer, count) in consumers {
            items.extend([consumer.to_vec(), count.to_string().into_bytes()].map(Reply::Text));
        }
        Reply::List(items)
    }
}

fn entry((id, fields): (&Id, &Vec<Vec<u8>>)) -> Vec<Reply> {
    let fields = fields.iter().cloned().map(Reply::Text);
    std::iter::once(id_reply(id)).chain(fields).collect()
}

fn id_reply((time, sequence): &Id) -> Reply {
    Reply::Text(format!("{time}-{sequence}").into_bytes())
}

fn parse_id(text: &[u8]) -> Option<Id> {
    let dash = text.iter().position(|byte| *byte == b'-')?;
    natural(&text[..dash]).zip(natural(&text[dash + 1..]))
}

fn error(code: &str) -> Reply {
    Reply::Error(code.to_owned())
}
