//! The snapshot encoding of streams: counters, field names, entries, groups, consumers, pending
//! entries and receipts. Each element starts with a tag byte.

use std::sync::Arc;

use super::fields::NameLists;
use super::groups::{Consumer, Delivery, Group, GroupsBuilder};
use super::id::StreamId;
use super::layouts::Entries;
use super::producers::{Limits, Producers, Receipt};
use super::value::{Counters, Stream};
use crate::data::Pool;
use crate::data::tree::Builder;
use crate::data::values::data_type::Decoder;
use crate::data::values::piece::Output;
use crate::data::values::{MalformedPiece, piece};

/// The byte before each element.
mod tag {
    pub(super) const COUNTERS: u8 = 0;
    pub(super) const NAMES: u8 = 1;
    pub(super) const ENTRY: u8 = 2;
    pub(super) const GROUP: u8 = 3;
    pub(super) const CONSUMER: u8 = 4;
    pub(super) const PENDING: u8 = 5;
    pub(super) const PRODUCERS: u8 = 6;
    pub(super) const RECEIPT: u8 = 7;
}

/// A part of a stream that is not cut.
enum Element<'a> {
    /// The counters, and the last number of a group or consumer.
    Counters(Counters, u64),
    Names(&'a [u8]),
    Entry(StreamId, &'a [u8]),
    Group(&'a [u8], Group),
    /// A consumer, with the number of its group.
    Consumer(u64, &'a [u8], Consumer),
    Pending(u64, StreamId, Delivery),
    /// The limits and counters of the producers.
    Producers([u64; 4]),
    Receipt(Receipt<'a>),
}

/// Appends elements from the place `mark` on.
pub(super) fn encode(
    stream: &Stream,
    mark: u64,
    bytes_max: usize,
    out: &mut impl Output,
) -> Option<u64> {
    let groups = stream.groups();
    let counters = (mark == 0).then(|| Element::Counters(stream.counters(), groups.last_number));
    // The elements of each kind that are left out, because they are in the pieces before.
    let mut skipped = (mark as usize).saturating_sub(1);
    let mut places = |length: usize| {
        let start = skipped.min(length);
        skipped -= start;
        start..length
    };
    let names = stream.names();
    let names = names.iter_from(places(names.len()).start);
    let entries = stream.range(places(stream.len()));
    let entries = entries.map(|(id, fields)| Element::Entry(id, fields.packed));
    let named = groups.iter_from(places(groups.len()).start);
    let named = named.map(|(name, group)| Element::Group(name, group));
    let consumers = groups.consumers(places(groups.consumer_count()));
    let consumers = consumers.map(|(group, name, it)| Element::Consumer(group, name, it));
    let pending = groups.pending(places(groups.pending_count()));
    let pending = pending.map(|(group, id, it)| Element::Pending(group, id, it));
    let producers = stream.producers();
    let has_head = !places(usize::from(producers.is_some())).is_empty();
    let head = producers.filter(|_| has_head).map(Producers::words);
    let receipts = producers.map(|it| it.iter_from(places(it.len()).start));
    let elements = counters.into_iter().chain(names.map(Element::Names));
    let elements = elements
        .chain(entries)
        .chain(named)
        .chain(consumers)
        .chain(pending)
        .chain(head.map(Element::Producers))
        .chain(receipts.into_iter().flatten().map(Element::Receipt));
    piece::put_elements(elements, mark, bytes_max, out, put)
}

fn put(element: Element<'_>, out: &mut impl Output) {
    match element {
        Element::Counters(counters, last_number) => {
            out.push(tag::COUNTERS);
            put_id(counters.last_id, out);
            piece::put_number(counters.entries_added, out);
            put_id(counters.last_deleted, out);
            piece::put_number(last_number, out);
        }
        Element::Names(list) => {
            out.push(tag::NAMES);
            piece::put_bytes(list, out);
        }
        Element::Entry(id, fields) => {
            out.push(tag::ENTRY);
            put_id(id, out);
            piece::put_bytes(fields, out);
        }
        Element::Group(name, group) => {
            out.push(tag::GROUP);
            piece::put_bytes(name, out);
            piece::put_number(group.number, out);
            put_id(group.last_id, out);
            put_option(group.entries_read, out);
        }
        Element::Consumer(group, name, consumer) => {
            out.push(tag::CONSUMER);
            piece::put_number(group, out);
            piece::put_bytes(name, out);
            piece::put_number(consumer.number, out);
            piece::put_number(consumer.seen_ms, out);
            put_option(consumer.active_ms, out);
        }
        Element::Pending(group, id, delivery) => {
            out.push(tag::PENDING);
            piece::put_number(group, out);
            put_id(id, out);
            piece::put_number(delivery.consumer, out);
            piece::put_number(delivery.time_ms, out);
            piece::put_number(delivery.count, out);
        }
        Element::Producers(words) => {
            out.push(tag::PRODUCERS);
            for word in words {
                piece::put_number(word, out);
            }
        }
        Element::Receipt(receipt) => {
            out.push(tag::RECEIPT);
            piece::put_bytes(receipt.producer, out);
            piece::put_bytes(receipt.own_id, out);
            put_id(receipt.id, out);
        }
    }
}

fn put_id(id: StreamId, out: &mut impl Output) {
    piece::put_number(id.time_ms(), out);
    piece::put_number(id.sequence(), out);
}

/// Appends an optional number. `None` and the greatest number are both written as 0.
fn put_option(number: Option<u64>, out: &mut impl Output) {
    piece::put_number(number.map_or(0, |number| number.wrapping_add(1)), out);
}

fn take_option(piece: &mut &[u8]) -> Result<Option<u64>, MalformedPiece> {
    Ok(piece::take_number(piece)?.checked_sub(1))
}

fn take_id(piece: &mut &[u8]) -> Result<StreamId, MalformedPiece> {
    let time_ms = piece::take_number(piece)?;
    Ok(StreamId::new(time_ms, piece::take_number(piece)?))
}

fn take_producers(piece: &mut &[u8]) -> Result<Producers, MalformedPiece> {
    let mut producers = Producers::default();
    producers.limits = Limits {
        duration_seconds: piece::take_number(piece)?,
        count_max: piece::take_number(piece)?,
    };
    producers.added = piece::take_number(piece)?;
    producers.duplicates = piece::take_number(piece)?;
    let is_valid = producers.limits.are_valid();
    is_valid.then_some(producers).ok_or(MalformedPiece)
}

/// Rebuilds a stream from snapshot pieces.
#[derive(Debug, Default)]
pub(crate) struct StreamDecoder {
    counters: Option<Counters>,
    names: NameLists,
    entries: Builder<Entries>,
    /// The id of the last entry so far.
    last_id: StreamId,
    groups: Box<GroupsBuilder>,
    producers: Option<Arc<Producers>>,
}

impl StreamDecoder {
    fn take(&mut self, piece: &mut &[u8]) -> Result<(), MalformedPiece> {
        let (tag, rest) = piece.split_first().ok_or(MalformedPiece)?;
        *piece = rest;
        match *tag {
            tag::COUNTERS if self.counters.is_none() => {
                self.counters = Some(Counters {
                    last_id: take_id(piece)?,
                    entries_added: piece::take_number(piece)?,
                    last_deleted: take_id(piece)?,
                });
                *self.groups = GroupsBuilder::new(piece::take_number(piece)?);
            }
            _ if self.counters.is_none() => return Err(MalformedPiece),
            tag::NAMES => self.names.push(piece::take_bytes(piece)?)?,
            tag::ENTRY => {
                let (id, fields) = (take_id(piece)?, piece::take_bytes(piece)?);
                self.names.check(fields)?;
                let pushed = self.entries.push((id.0, fields));
                pushed.map_err(|_| MalformedPiece)?;
                self.last_id = id;
            }
            tag::GROUP => {
                let name = piece::take_bytes(piece)?;
                let group = Group {
                    number: piece::take_number(piece)?,
                    last_id: take_id(piece)?,
                    entries_read: take_option(piece)?,
                };
                self.groups.group(name, group)?;
            }
            tag::CONSUMER => {
                let group = piece::take_number(piece)?;
                let name = piece::take_bytes(piece)?;
                let consumer = Consumer {
                    number: piece::take_number(piece)?,
                    seen_ms: piece::take_number(piece)?,
                    active_ms: take_option(piece)?,
                };
                self.groups.consumer(group, name, consumer)?;
            }
            tag::PENDING => {
                let (group, id) = (piece::take_number(piece)?, take_id(piece)?);
                let delivery = Delivery {
                    consumer: piece::take_number(piece)?,
                    time_ms: piece::take_number(piece)?,
                    count: piece::take_number(piece)?,
                };
                self.groups.delivery(group, id, delivery)?;
            }
            tag::PRODUCERS if self.producers.is_none() => {
                self.producers = Some(Arc::new(take_producers(piece)?));
            }
            tag::RECEIPT => self.take_receipt(piece)?,
            _ => return Err(MalformedPiece),
        }
        Ok(())
    }

    fn take_receipt(&mut self, piece: &mut &[u8]) -> Result<(), MalformedPiece> {
        let receipt = Receipt {
            producer: piece::take_bytes(piece)?,
            own_id: piece::take_bytes(piece)?,
            id: take_id(piece)?,
        };
        let producers = self.producers.as_mut().ok_or(MalformedPiece)?;
        let is_new = Arc::make_mut(producers).insert(receipt);
        is_new.then_some(()).ok_or(MalformedPiece)
    }
}

impl Decoder for StreamDecoder {
    type Value = Stream;

    fn new(form: u8) -> Option<Self> {
        (form == 0).then(StreamDecoder::default)
    }

    fn piece(&mut self, mut piece: &[u8]) -> Result<(), MalformedPiece> {
        while !piece.is_empty() {
            self.take(&mut piece)?;
        }
        Ok(())
    }

    fn share(&mut self, pool: &mut Pool) {
        self.entries.share(pool);
        self.groups.share(pool);
    }

    fn finish(mut self, last: &[u8], pool: &mut Pool) -> Result<Stream, MalformedPiece> {
        self.piece(last)?;
        let counters = self.counters.ok_or(MalformedPiece)?;
        if self.last_id > counters.last_id {
            return Err(MalformedPiece);
        }
        let groups = self.groups.finish(pool)?;
        Ok(Stream::new(
            self.entries.finish_shared(pool),
            self.names,
            counters,
            groups,
            self.producers,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(stream: &Stream, bytes_max: usize) -> Vec<Vec<u8>> {
        let (mut pieces, mut mark) = (Vec::new(), Some(0));
        while let Some(next) = mark {
            let mut piece = Vec::new();
            mark = encode(stream, next, bytes_max, &mut piece);
            pieces.push(piece);
        }
        pieces
    }

    fn decoded(pieces: &[Vec<u8>]) -> Result<Stream, MalformedPiece> {
        let mut decoder = StreamDecoder::new(0).expect("the only form");
        let (last, others) = pieces.split_last().expect("a piece");
        for piece in others {
            decoder.piece(piece)?;
        }
        decoder.finish(last, &mut Pool::default())
    }

    /// Adds a group with two consumers, one of which has some entries.
    fn add_group(stream: &mut Stream, count: u64) {
        let groups = stream.groups_mut();
        let number = groups.new_number();
        let group = Group {
            number,
            last_id: StreamId::MIN,
            entries_read: None,
        };
        groups.set(b"group", group);
        for name in [b"b", b"a"] {
            let consumer = Consumer {
                number: groups.new_number(),
                seen_ms: 1,
                active_ms: Some(0),
            };
            groups.set_consumer(number, name, consumer);
        }
        for time_ms in 1..=count.min(200) {
            let delivery = Delivery {
                consumer: 2,
                time_ms,
                count: 3,
            };
            groups.set_delivery(number, StreamId::new(time_ms, 5), delivery);
        }
    }

    #[test]
    fn a_stream_is_put_together_from_its_pieces() {
        for count in [0, 1, 50, 5_000] {
            let mut stream = Stream::default();
            for time_ms in 1..=count {
                let value = vec![b'a'; time_ms as usize * 7 % 300];
                stream.push(StreamId::new(time_ms, 5), &[b"field", &value]);
            }
            stream.remove(StreamId::new(count, 5));
            add_group(&mut stream, count);
            for bytes_max in [1, 1_000, usize::MAX] {
                let mut pieces = pieces(&stream, bytes_max);
                assert_eq!(decoded(&pieces), Ok(stream.clone()));
                let last = pieces.last_mut().expect("a piece");
                last.pop();
                assert_eq!(decoded(&pieces), Err(MalformedPiece));
            }
        }
        assert_eq!(decoded(&[Vec::new()]), Err(MalformedPiece));
        let with_last_id = |time_ms| {
            let counters = [0, time_ms, 0, 1, 0, 0, 0];
            let (names, entry) = ([1, 2, 1, b'a'], [2, 5, 0, 2, 1, 0]);
            decoded(&[[&counters[..], &names, &entry].concat()])
        };
        assert_eq!(with_last_id(5).map(|stream| stream.len()), Ok(1));
        assert_eq!(with_last_id(4), Err(MalformedPiece));
    }
}
