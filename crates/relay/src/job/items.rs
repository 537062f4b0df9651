//! Divides an operation that treats each of its keys separately.
//!
//! An *item* is one key of a command such as MGET or MSET, with its value or id, or one command of a transaction.

use std::collections::BTreeMap;
use std::ops::Range;

use kv::routing::Reach;
use kv::{Bound, CommandSpec, ShardRule as Rule, key_slot};
use resp::{Encoder, Protocol, encode_request};
use smallvec::SmallVec;

use super::{Job, Join, Kind, Operation, Part, Target, is_split, streams};

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// The room for the head of an array, or for the frame of a bulk string.
const FRAME_BYTES: usize = 32;

#[derive(Debug)]
pub(crate) struct Items {
    /// `None` for a transaction.
    command: Option<Shape>,
    is_write: bool,
    /// The encoded items, and the bytes that each part has before and after them.
    bytes: Vec<u8>,
    head: Range<usize>,
    tail: Range<usize>,
    items: Vec<Item>,
    /// The encoded id of each item of XREAD. The ids follow all keys.
    ids: Vec<Range<usize>>,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    rule: Rule,
    /// The arguments that each part has, with the name, and those of each item.
    shared_count: usize,
    item_count: usize,
}

#[derive(Debug)]
struct Item {
    encoded: Range<usize>,
    key: Range<usize>,
    slot: u16,
}

impl Operation<'_> {
    /// Returns true if the operation can run in parts that have any choice of its keys.
    pub fn is_divisible(&self) -> bool {
        match *self {
            Operation::Command(spec, args) => is_split(spec, args),
            Operation::Transaction(commands) => {
                !commands.is_empty()
                    && (commands.iter()).all(|(spec, args)| only_key(spec, args).is_some())
            }
        }
    }

    pub fn is_write(&self) -> bool {
        match *self {
            Operation::Command(spec, _) => spec.is_write(),
            Operation::Transaction(commands) => commands.iter().any(|(spec, _)| spec.is_write()),
        }
    }
}

/// Returns the key of a command in database 0, if it can use no other.
fn only_key<'a>(spec: &CommandSpec, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    let mut reach = Reach::default();
    reach.add(spec, 0, args).ok()?;
    let computes_keys = matches!(spec.bound, Bound::Script) || spec.shard_rule == Rule::Sort;
    match reach.keys() {
        [key] if !computes_keys && !reach.needs_first() => Some(key),
        _ => None,
    }
}

impl Items {
    /// The operation must [be divisible](Operation::is_divisible).
    pub(super) fn new(operation: &Operation<'_>) -> Items {
        let mut items = Items {
            command: None,
            is_write: operation.is_write(),
            bytes: Vec::new(),
            head: 0..0,
            tail: 0..0,
            items: Vec::new(),
            ids: Vec::new(),
        };
        match *operation {
            Operation::Command(spec, args) => items.add_arguments(spec, args),
            Operation::Transaction(commands) => {
                items.bytes = [MULTI, EXEC].concat();
                (items.head, items.tail) = (0..MULTI.len(), MULTI.len()..items.bytes.len());
                (commands.iter()).for_each(|(spec, args)| items.add_command(spec, args));
            }
        }
        items
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the key and the slot of each item.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&[u8], u16)> {
        (self.items.iter()).map(|it| (&self.bytes[it.key.clone()], it.slot))
    }

    /// Makes a job with one part for each slot.
    pub(super) fn split(&self) -> Job {
        self.job(self.items.iter().map(|it| Target::Slot(it.slot)))
    }

    /// Makes a job that has the items with the same target in one part.
    pub(super) fn job(&self, targets: impl Iterator<Item = Target>) -> Job {
        let (order, parts) = self.divide(targets);
        let kind = match self.command {
            Some(_) => Kind::Plain,
            None => Kind::Transaction { has_watches: false },
        };
        Job {
            kind,
            is_write: self.is_write,
            is_data: true,
            ..Job::of_parts(self.join(order), parts)
        }
    }

    /// Takes the target of each item. Returns the index of each item's part, and the parts.
    pub(super) fn divide(
        &self,
        targets: impl Iterator<Item = Target>,
    ) -> (Vec<usize>, SmallVec<Part, 1>) {
        let (mut indexes, mut sizes) = (BTreeMap::new(), Vec::new());
        let mut order = Vec::with_capacity(self.items.len());
        for (item, target) in self.items.iter().zip(targets) {
            let index = *indexes.entry(target).or_insert_with(|| {
                sizes.push((target, 0, 0));
                sizes.len() - 1
            });
            let (_, count, bytes) = &mut sizes[index];
            (*count, *bytes) = (*count + 1, *bytes + item.encoded.len());
            order.push(index);
        }
        let parts = sizes.into_iter().map(|it| self.begin_part(it));
        let mut parts = SmallVec::<Part, 1>::from_iter(parts);
        for (item, index) in self.items.iter().zip(&order) {
            (parts[*index].request).extend_from_slice(&self.bytes[item.encoded.clone()]);
        }
        for (id, index) in self.ids.iter().zip(&order) {
            (parts[*index].request).extend_from_slice(&self.bytes[id.clone()]);
        }
        for part in &mut parts {
            part.request
                .extend_from_slice(&self.bytes[self.tail.clone()]);
        }
        (order, parts)
    }

    /// Returns the join of the parts that [`Items::divide`] has made with this order.
    pub(super) fn join(&self, order: Vec<usize>) -> Join {
        match self.command.map(|it| it.rule) {
            Some(Rule::SplitValues) => Join::Values(order),
            Some(Rule::StreamRead) => {
                let names = self.keys().map(|(key, _)| key.to_vec());
                Join::Streams(order.into_iter().zip(names).collect())
            }
            Some(_) => Join::Sum,
            None => Join::Transactions(order),
        }
    }

    fn add_arguments(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        let rule = spec.shard_rule;
        let first_stream = (rule == Rule::StreamRead).then(|| streams::first_key(args));
        let (head, rest) = args.split_at(first_stream.flatten().unwrap_or(1));
        // The path of JSON.MGET follows its last key.
        let (step, id_count, tail_count) = match rule {
            Rule::StreamRead => (1, rest.len() / 2, 0),
            _ => (spec.key_step as usize, 0, usize::from(spec.last_key == -2)),
        };
        let (rest, tail) = rest.split_at(rest.len() - tail_count);
        let (items, ids) = rest.split_at(rest.len() - id_count);
        self.command = Some(Shape {
            rule,
            shared_count: head.len() + tail.len(),
            item_count: step + usize::from(id_count > 0),
        });
        let bytes = args.iter().map(|arg| arg.len() + 12);
        self.bytes.reserve(FRAME_BYTES + bytes.sum::<usize>());
        self.items.reserve(items.len() / step);
        (self.head, self.tail) = (self.add_bulks(head), self.add_bulks(tail));
        for item in items.chunks(step) {
            let (key, values) = (self.add_bulks(&item[..1]), self.add_bulks(&item[1..]));
            self.items.push(Item {
                encoded: key.start..values.end,
                key: key.end - 2 - item[0].len()..key.end - 2,
                slot: key_slot(item[0]),
            });
        }
        self.ids = ids.chunks(1).map(|id| self.add_bulks(id)).collect();
    }

    /// Returns the place of the encoded strings.
    #[inline]
    fn add_bulks(&mut self, strings: &[&[u8]]) -> Range<usize> {
        let start = self.bytes.len();
        for string in strings {
            Encoder::new(&mut self.bytes, Protocol::Resp2).bulk(string);
        }
        start..self.bytes.len()
    }

    fn add_command(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        let (key, start) = (only_key(spec, args).unwrap_or_default(), self.bytes.len());
        encode_request(&mut self.bytes, args);
        let end = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.items.push(Item {
            encoded: start..end,
            key: end..self.bytes.len(),
            slot: key_slot(key),
        });
    }

    /// Makes a part that has the head of its request, and room for `count` items of this size.
    fn begin_part(&self, (target, count, bytes): (Target, usize, usize)) -> Part {
        let request = Vec::with_capacity(FRAME_BYTES + self.head.len() + bytes + self.tail.len());
        let mut part = Part::of_request(target, request);
        match self.command {
            Some(shape) => Encoder::new(&mut part.request, Protocol::Resp2)
                .array(shape.shared_count + count * shape.item_count),
            None => part.reply_count = count as u32 + 2,
        }
        part.request
            .extend_from_slice(&self.bytes[self.head.clone()]);
        part
    }
}
