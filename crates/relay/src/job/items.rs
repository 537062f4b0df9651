//! Divides an operation that treats each of its keys separately.
//!
//! An *item* is one key of a command such as MGET or MSET, with its value, or one command of a transaction.

use std::collections::BTreeMap;
use std::ops::Range;

use kv::routing::Reach;
use kv::{Bound, CommandSpec, ShardRule as Rule, key_slot};
use resp::{Encoder, Protocol, encode_request};
use smallvec::SmallVec;

use super::{Job, Join, Kind, Operation, Part, Target, is_split};

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// The room for the head of an array, or for the frame of a bulk string.
const FRAME_BYTES: usize = 32;

#[derive(Debug)]
pub(crate) struct Items {
    /// The rule of a command, and its number of arguments for each key. `None` for a transaction.
    command: Option<(Rule, usize)>,
    is_write: bool,
    /// The encoded name of a command, and then the encoded items.
    bytes: Vec<u8>,
    name_length: usize,
    items: Vec<Item>,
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
    let computes_keys = matches!(spec.bound, Bound::Script) || spec.shard_rule() == Rule::Sort;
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
            name_length: 0,
            items: Vec::new(),
        };
        match *operation {
            Operation::Command(spec, args) => items.add_arguments(spec, args),
            Operation::Transaction(commands) => {
                (commands.iter()).for_each(|(spec, args)| items.add_command(spec, args));
            }
        }
        items
    }

    pub(super) fn is_transaction(&self) -> bool {
        self.command.is_none()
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
    ) -> (Vec<usize>, SmallVec<[Part; 1]>) {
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
        let mut parts = SmallVec::<[Part; 1]>::from_iter(parts);
        for (item, index) in self.items.iter().zip(&order) {
            (parts[*index].request).extend_from_slice(&self.bytes[item.encoded.clone()]);
        }
        if self.is_transaction() {
            (parts.iter_mut()).for_each(|part| part.request.extend_from_slice(EXEC));
        }
        (order, parts)
    }

    /// Returns the join of the parts that [`Items::divide`] has made with this order.
    pub(super) fn join(&self, order: Vec<usize>) -> Join {
        match self.command {
            Some((Rule::SplitValues, _)) => Join::Values(order),
            Some(_) => Join::Sum,
            None => Join::Transactions(order),
        }
    }

    fn add_arguments(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        let step = spec.key_step as usize;
        self.command = Some((spec.shard_rule(), step));
        let bytes = args.iter().map(|arg| arg.len() + 12);
        self.bytes.reserve(FRAME_BYTES + bytes.sum::<usize>());
        self.items.reserve(args.len() / step);
        self.name_length = self.add_bulk(args[0]);
        for item in args[1..].chunks(step) {
            let (start, key_end) = (self.bytes.len(), self.add_bulk(item[0]) - 2);
            item[1..].iter().for_each(|value| _ = self.add_bulk(value));
            self.items.push(Item {
                encoded: start..self.bytes.len(),
                key: key_end - item[0].len()..key_end,
                slot: key_slot(item[0]),
            });
        }
    }

    /// Returns the end of the added string.
    #[inline]
    fn add_bulk(&mut self, bytes: &[u8]) -> usize {
        Encoder::new(&mut self.bytes, Protocol::Resp2).bulk(bytes);
        self.bytes.len()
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
        let request = Vec::with_capacity(FRAME_BYTES + self.name_length + bytes);
        let mut part = Part::of_request(target, request);
        match self.command {
            Some((_, step)) => {
                let out = &mut Encoder::new(&mut part.request, Protocol::Resp2);
                out.array(1 + count * step);
                out.raw(&self.bytes[..self.name_length]);
            }
            None => {
                part.request.extend_from_slice(MULTI);
                part.reply_count = count as u32 + 2;
            }
        }
        part
    }
}
