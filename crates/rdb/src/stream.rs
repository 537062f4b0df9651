//! Streams: entries, counters, groups with their consumers and pending entries.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::decoder::{Decoder, Each};
use crate::element::{Element, ProducerState, StreamId, StreamState};
use crate::encoding::Packing;
use crate::input::Input;
use crate::malformed::Malformed;
use crate::packed::{self, Packed};
use crate::text::Text;

const DAMAGED_NODE: Malformed = Malformed::Packed("part of a stream");
const OUT_OF_ORDER: Malformed = Malformed::Elements("entries of a stream are out of order");
const UNKNOWN_PENDING: Malformed =
    Malformed::Elements("a consumer has an entry that its group does not have");

/// Flags of an entry.
const IS_DELETED: i64 = 1;
const HAS_MASTERS_FIELDS: i64 = 2;

/// Reads a stream. Version 2 adds counters, 3 the consumers' active times, 4 idempotent producers,
/// and 5 released entries.
pub(crate) fn read<I: Input, E: From<I::Error>>(
    decoder: &mut Decoder,
    version: u8,
    input: &mut I,
    each: Each<'_, E>,
) -> Result<(), E> {
    let (mut edges, mut length) = (decoder.progress.edges, decoder.progress.entry_count);
    while decoder.next_unit(input)? {
        let Ok(key) = <[u8; 16]>::try_from(decoder.text(0, input)?) else {
            return Err(E::from(input.error(DAMAGED_NODE)));
        };
        let bytes = decoder.text(1, input)?;
        let mut elements = Vec::new();
        packed::for_each::<I, E>(Packing::Listpack, bytes, &*input, |element| {
            elements.push(element);
            Ok(())
        })?;
        let node = Node {
            master: StreamId::from_bytes(key),
            elements: &elements,
        };
        let is_whole = node.entries(&mut |id, fields| {
            if edges.is_some_and(|(_, last)| id <= last) {
                return Err(E::from(input.error(OUT_OF_ORDER)));
            }
            edges = Some((edges.map_or(id, |(first, _)| first), id));
            length += 1;
            each(Element::Entry { id, fields })
        })?;
        if is_whole.is_none() {
            return Err(E::from(input.error(DAMAGED_NODE)));
        }
    }
    if decoder.is_paused() {
        (decoder.progress.edges, decoder.progress.entry_count) = (edges, length);
        return Ok(());
    }
    input.number()?;
    let mut state = StreamState {
        last_id: id(input)?,
        max_deleted_id: StreamId::default(),
        entries_added: length,
    };
    if version >= 2 {
        // The first id is that of the first entry.
        id(input)?;
        state.max_deleted_id = id(input)?;
        state.entries_added = input.number()?.max(length);
    }
    let (first, last) = edges.unwrap_or_default();
    state.last_id = state.last_id.max(last);
    each(Element::Stream(state))?;
    for _ in 0..input.count()? {
        decoder.text(0, input)?;
        let last_id = id(input)?;
        let entries_read = match version {
            1 => entries_read_by(last_id, first, state, length),
            // All bits are set if it is not known.
            _ => Some(input.number()?).filter(|count| *count <= i64::MAX as u64),
        };
        each(Element::Group {
            name: decoder.texts[0].bytes(),
            last_id,
            entries_read,
        })?;
        read_pending(decoder, version, input, each)?;
    }
    match version {
        ..4 => Ok(()),
        _ if decoder.has_old_streams => Ok(skip_producers(input)?),
        _ => read_producers(decoder, input, each),
    }
}

/// Derives a group's read count from its last delivered id, if possible. Version 1 stores neither
/// that count nor deletions.
fn entries_read_by(
    last_read: StreamId,
    first: StreamId,
    state: StreamState,
    length: u64,
) -> Option<u64> {
    match () {
        () if length == 0 || last_read >= state.last_id => Some(length),
        () if last_read < first => Some(0),
        () if last_read == first => Some(1),
        () => None,
    }
}

/// Reads a group's pending entries, then its consumers and their ids. Entries that are neither
/// owned nor released go to an unnamed consumer, from which they can be claimed.
fn read_pending<I: Input, E: From<I::Error>>(
    decoder: &mut Decoder,
    version: u8,
    input: &mut I,
    each: Each<'_, E>,
) -> Result<(), E> {
    let mut pending = BTreeMap::new();
    for _ in 0..input.count()? {
        let id = StreamId::from_bytes(input.array()?);
        let delivered_ms = u64::from_le_bytes(input.array()?);
        pending.insert(id, (delivered_ms, input.number()?));
    }
    for _ in 0..input.count()? {
        decoder.text(1, input)?;
        let seen_ms = u64::from_le_bytes(input.array()?);
        let active_ms = match version {
            3.. => u64::try_from(i64::from_le_bytes(input.array()?)).ok(),
            _ => None,
        };
        let [group, consumer] = decoder.texts.each_ref().map(Text::bytes);
        each(Element::Consumer {
            group,
            name: consumer,
            seen_ms,
            active_ms,
        })?;
        for _ in 0..input.count()? {
            let id = StreamId::from_bytes(input.array()?);
            let Some((delivered_ms, deliveries)) = pending.remove(&id) else {
                return Err(E::from(input.error(UNKNOWN_PENDING)));
            };
            each(Element::Pending {
                group,
                consumer,
                id,
                delivered_ms,
                deliveries,
            })?;
        }
    }
    if version >= 5 && !decoder.has_old_streams {
        for _ in 0..input.count()? {
            let id = StreamId::from_bytes(input.array()?);
            let Some((_, deliveries)) = pending.remove(&id) else {
                return Err(E::from(input.error(UNKNOWN_PENDING)));
            };
            let group = decoder.texts[0].bytes();
            each(Element::Released {
                group,
                id,
                deliveries,
            })?;
        }
    } else if version >= 5 {
        // The ids of entries that a consumer gave back: those that are left.
        let count = input.count()?;
        input.skip(count.saturating_mul(16))?;
    }
    if pending.is_empty() {
        return Ok(());
    }
    let group = decoder.texts[0].bytes();
    each(Element::Consumer {
        group,
        name: b"",
        seen_ms: 0,
        active_ms: None,
    })?;
    pending
        .into_iter()
        .try_for_each(|(id, (delivered_ms, deliveries))| {
            each(Element::Pending {
                group,
                consumer: b"",
                id,
                delivered_ms,
                deliveries,
            })
        })
}

/// Reads the state of `XADD IDMP`. A stream that never used it yields no element.
fn read_producers<I: Input, E: From<I::Error>>(
    decoder: &mut Decoder,
    input: &mut I,
    each: Each<'_, E>,
) -> Result<(), E> {
    let (duration_seconds, count_max) = (input.number()?, input.number()?);
    let producer_count = input.count()?;
    for _ in 0..producer_count {
        decoder.text(0, input)?;
        for _ in 0..input.count()? {
            decoder.text(1, input)?;
            let [producer, own_id] = decoder.texts.each_ref().map(Text::bytes);
            each(Element::Receipt {
                producer,
                own_id,
                id: id(input)?,
            })?;
        }
    }
    let state = ProducerState {
        duration_seconds,
        count_max,
        added: input.number()?,
        duplicates: input.number()?,
    };
    match producer_count > 0 || state != ProducerState::DEFAULT {
        true => each(Element::Producers(state)),
        false => Ok(()),
    }
}

/// Skips the state of idempotent XADD: its limits, the ids of each producer, and two counters.
fn skip_producers<I: Input>(input: &mut I) -> Result<(), I::Error> {
    input.skip_numbers(2)?;
    for _ in 0..input.count()? {
        input.skip_text()?;
        for _ in 0..input.count()? {
            input.skip_text()?;
            input.skip_numbers(2)?;
        }
    }
    input.skip_numbers(2)
}

fn id<I: Input>(input: &mut I) -> Result<StreamId, I::Error> {
    Ok(StreamId {
        ms: input.number()?,
        sequence: input.number()?,
    })
}

/// A block of entries. Its *master entry* holds the counts of live and deleted entries, and the
/// shared field names. Ids are relative to the master's.
struct Node<'a> {
    master: StreamId,
    elements: &'a [Packed<'a>],
}

/// A callback for each entry's id and its alternating fields and values.
type EachEntry<'s, E> = &'s mut dyn FnMut(StreamId, &[&[u8]]) -> Result<(), E>;

impl Node<'_> {
    /// Calls `each` with the entries that are not deleted. Returns `None` if the node is damaged.
    fn entries<E>(&self, each: EachEntry<'_, E>) -> Result<Option<()>, E> {
        let mut rest = self.elements.iter().copied();
        let integer = |rest: &mut dyn Iterator<Item = Packed<'_>>| rest.next()?.integer();
        let header = (|| {
            let count = integer(&mut rest)?.checked_add(integer(&mut rest)?)?;
            Some((count, usize::try_from(integer(&mut rest)?).ok()?))
        })();
        let Some((count, field_count)) = header else {
            return Ok(None);
        };
        let masters: Vec<Packed<'_>> = rest.by_ref().take(field_count).collect();
        if masters.len() != field_count || integer(&mut rest) != Some(0) {
            return Ok(None);
        }
        for _ in 0..count {
            let Some(entry) = self.entry(&masters, &mut rest) else {
                return Ok(None);
            };
            if !entry.is_deleted {
                let texts = entry.fields.iter().map(|field| match field {
                    Packed::Bytes(bytes) => Cow::Borrowed(*bytes),
                    Packed::Integer(integer) => Cow::Owned(integer.to_string().into_bytes()),
                });
                let texts: Vec<Cow<'_, [u8]>> = texts.collect();
                let fields: Vec<&[u8]> = texts.iter().map(|text| &**text).collect();
                each(entry.id, &fields)?;
            }
        }
        Ok(rest.next().is_none().then_some(()))
    }

    fn entry<'p>(
        &self,
        masters: &[Packed<'p>],
        rest: &mut impl Iterator<Item = Packed<'p>>,
    ) -> Option<Entry<'p>> {
        let flags = rest.next()?.integer()?;
        let (ms, sequence) = (rest.next()?.integer()?, rest.next()?.integer()?);
        let mut fields = Vec::new();
        if flags & HAS_MASTERS_FIELDS != 0 {
            for name in masters {
                fields.extend([*name, rest.next()?]);
            }
        } else {
            for _ in 0..rest.next()?.integer()? {
                fields.extend([rest.next()?, rest.next()?]);
            }
        }
        // The number of elements of this entry, for walking backwards.
        rest.next()?.integer()?;
        Some(Entry {
            id: StreamId {
                ms: self.master.ms.wrapping_add(ms as u64),
                sequence: self.master.sequence.wrapping_add(sequence as u64),
            },
            is_deleted: flags & IS_DELETED != 0,
            fields,
        })
    }
}

struct Entry<'a> {
    id: StreamId,
    is_deleted: bool,
    /// Names and values, in turn.
    fields: Vec<Packed<'a>>,
}
