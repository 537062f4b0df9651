//! Elements that were taken from a key for a client, and are not handed out yet.

use resp::Encoder;

use super::fields::{Fields, push_bytes};
use crate::data::values::{list, zset};
use crate::work::meter;

/// The elements, by the type of their key.
#[derive(Debug)]
pub(crate) enum Parcel {
    List(Popped),
    SortedSet(PoppedMembers),
    Moved(Moved),
}

/// The bytes that an element of a parcel takes, apart from its text.
const ELEMENT_BYTES: usize = 48;

/// The size from which a parcel's first such element is charged no bytes.
const LONG_BYTES_MIN: usize = 1 << 20;

/// The type tags in a record. Never change or reuse one.
const LIST: u8 = 1;
const SORTED_SET: u8 = 2;
const MOVED: u8 = 3;

impl Parcel {
    /// Charges the copy of an element that follows those of the `earlier` lengths. Nodes keep
    /// [room](crate::data::longest) for one long element, which could otherwise block its queue on a full node.
    #[inline]
    pub(crate) fn charge_element(
        level: u32,
        bytes: usize,
        mut earlier: impl Iterator<Item = usize>,
    ) {
        let has_room = bytes >= LONG_BYTES_MIN
            && level >= levels::LONG_ELEMENTS
            && earlier.all(|it| it < LONG_BYTES_MIN);
        match has_room {
            true => meter::charge(bytes / meter::STORED_BYTES_PER_STEP),
            false => meter::charge_stored(ELEMENT_BYTES + bytes),
        }
    }

    /// Writes the elements as a reply.
    pub(crate) fn reply(&self, out: &mut Encoder<'_>) {
        match self {
            Parcel::List(popped) => popped.reply(out),
            Parcel::Moved(moved) => moved.reply(out),
            Parcel::SortedSet(popped) => popped.reply(out),
        }
    }

    /// Returns the key that the elements came from, and the key that they went to or else the same one.
    pub(crate) fn keys(&self) -> [&[u8]; 2] {
        match self {
            Parcel::List(popped) => [&popped.key; 2],
            Parcel::Moved(moved) => [&moved.source.0, &moved.destination.0],
            Parcel::SortedSet(popped) => [&popped.key; 2],
        }
    }

    /// Splits off the half of the elements that was taken last. Returns `None` for a single element.
    pub(crate) fn split_off_half(&mut self) -> Option<Parcel> {
        match self {
            Parcel::List(popped) => popped.split_off_half().map(Parcel::List),
            Parcel::SortedSet(popped) => popped.split_off_half().map(Parcel::SortedSet),
            Parcel::Moved(_) => None,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Parcel::List(popped) => {
                out.push(LIST);
                popped.encode(out);
            }
            Parcel::Moved(moved) => {
                out.push(MOVED);
                moved.encode(out);
            }
            Parcel::SortedSet(popped) => {
                out.push(SORTED_SET);
                popped.encode(out);
            }
        }
    }

    pub(super) fn decode(fields: &mut Fields<'_>) -> Option<Parcel> {
        match fields.u8()? {
            LIST => Popped::decode(fields).map(Parcel::List),
            SORTED_SET => PoppedMembers::decode(fields).map(Parcel::SortedSet),
            MOVED => Moved::decode(fields).map(Parcel::Moved),
            _ => None,
        }
    }
}

/// Elements that were taken from an end of a list.
#[derive(Debug)]
pub(crate) struct Popped {
    pub(crate) key: Vec<u8>,
    pub(crate) end: list::End,
    /// They are replied as an array, because the command may take several.
    pub(crate) is_array: bool,
    /// In the order in which they were taken.
    pub(crate) elements: Vec<Vec<u8>>,
}

impl Popped {
    fn reply(&self, out: &mut Encoder<'_>) {
        out.array(2);
        out.bulk(&self.key);
        if self.is_array {
            out.array(self.elements.len());
        }
        for element in &self.elements {
            out.bulk(element);
        }
    }

    fn split_off_half(&mut self) -> Option<Self> {
        let half = self.elements.len() / 2;
        (half > 0).then(|| Self {
            key: self.key.clone(),
            elements: self.elements.split_off(half),
            ..*self
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        push_bytes(out, &self.key);
        out.push(u8::from(self.end == list::End::Right));
        out.push(u8::from(self.is_array));
        out.extend_from_slice(&(self.elements.len() as u32).to_le_bytes());
        for element in &self.elements {
            push_bytes(out, element);
        }
    }

    fn decode(fields: &mut Fields<'_>) -> Option<Popped> {
        let key = fields.bytes()?.to_vec();
        let end = list_end(fields)?;
        let is_array = fields.u8()? != 0;
        let mut elements = Vec::new();
        for _ in 0..fields.u32()? {
            elements.push(fields.bytes()?.to_vec());
        }
        Some(Popped {
            key,
            end,
            is_array,
            elements,
        })
    }
}

/// An element that was moved for a client that does not know it yet.
#[derive(Debug)]
pub(crate) struct Moved {
    pub(crate) source: (Vec<u8>, list::End),
    pub(crate) destination: (Vec<u8>, list::End),
    pub(crate) element: Vec<u8>,
}

impl Moved {
    fn reply(&self, out: &mut Encoder<'_>) {
        out.bulk(&self.element);
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for (key, end) in [&self.source, &self.destination] {
            push_bytes(out, key);
            out.push(u8::from(*end == list::End::Right));
        }
        push_bytes(out, &self.element);
    }

    fn decode(fields: &mut Fields<'_>) -> Option<Moved> {
        let mut place = || {
            let key = fields.bytes()?.to_vec();
            Some((key, list_end(fields)?))
        };
        Some(Moved {
            source: place()?,
            destination: place()?,
            element: fields.bytes()?.to_vec(),
        })
    }
}

/// Members that were taken from an end of a sorted set.
#[derive(Debug)]
pub(crate) struct PoppedMembers {
    pub(crate) key: Vec<u8>,
    pub(crate) end: zset::End,
    /// They are replied as an array of pairs, because the command may take several.
    pub(crate) has_pairs: bool,
    pub(crate) members: Vec<(Vec<u8>, f64)>,
}

impl PoppedMembers {
    fn reply(&self, out: &mut Encoder<'_>) {
        out.array(if self.has_pairs { 2 } else { 3 });
        out.bulk(&self.key);
        if self.has_pairs {
            out.array(self.members.len());
        }
        for (member, score) in &self.members {
            if self.has_pairs {
                out.array(2);
            }
            out.bulk(member);
            out.double(*score);
        }
    }

    fn split_off_half(&mut self) -> Option<Self> {
        let half = self.members.len() / 2;
        (half > 0).then(|| Self {
            key: self.key.clone(),
            members: self.members.split_off(half),
            ..*self
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        push_bytes(out, &self.key);
        out.push(u8::from(self.end == zset::End::Max));
        out.push(u8::from(self.has_pairs));
        out.extend_from_slice(&(self.members.len() as u32).to_le_bytes());
        for (member, score) in &self.members {
            push_bytes(out, member);
            out.extend_from_slice(&score.to_bits().to_le_bytes());
        }
    }

    fn decode(fields: &mut Fields<'_>) -> Option<PoppedMembers> {
        let key = fields.bytes()?.to_vec();
        let end = match fields.u8()? {
            0 => zset::End::Min,
            _ => zset::End::Max,
        };
        let has_pairs = fields.u8()? != 0;
        let mut members = Vec::new();
        for _ in 0..fields.u32()? {
            let member = fields.bytes()?.to_vec();
            let score = f64::from_bits(fields.u64()?);
            if score.is_nan() {
                return None;
            }
            members.push((member, score));
        }
        Some(PoppedMembers {
            key,
            end,
            has_pairs,
            members,
        })
    }
}

fn list_end(fields: &mut Fields<'_>) -> Option<list::End> {
    Some(match fields.u8()? {
        0 => list::End::Left,
        _ => list::End::Right,
    })
}
