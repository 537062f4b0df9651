//! The fields of a stream entry.
//!
//! Most entries have the same field names, so a stream stores the first lists of names that it
//! sees. An entry begins with the number of its list, or with 0 and its own list. The values
//! follow. Names and values are length-prefixed.

use std::sync::Arc;

use resp::Encoder;

use super::id::StreamId;
use crate::data::defrag::defrag_fields;
use crate::data::values::{MalformedPiece, piece};
use crate::data::{Pool, rolling};
use crate::work::meter;

/// The limits on the number of a stream's lists of names, and on the bytes of each.
const LISTS_MAX: usize = 15;
const LIST_BYTES_MAX: usize = 1_000;

/// The lists of names that a stream keeps, in the order in which they came.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct NameLists {
    lists: Vec<Arc<[u8]>>,
    /// A hash of all lists.
    hash: u64,
}

impl NameLists {
    /// Writes fields, each followed by its value.
    pub(super) fn pack(&mut self, fields: &[&[u8]]) -> Vec<u8> {
        let bytes: usize = fields.iter().map(|text| text.len() + 2).sum();
        let mut packed = Vec::with_capacity(bytes + 2);
        let (names, values) = (fields.iter().step_by(2), fields.iter().skip(1).step_by(2));
        let is_list = |list: &Arc<[u8]>| {
            let mut list = &**list;
            let mut names = names.clone();
            names.all(|name| piece::take_bytes(&mut list) == Ok(*name)) && list.is_empty()
        };
        match self.lists.iter().position(is_list) {
            Some(place) => piece::put_number(place as u64 + 1, &mut packed),
            None => {
                let mut list = Vec::new();
                names.for_each(|name| piece::put_bytes(name, &mut list));
                if self.push(&list).is_ok() {
                    piece::put_number(self.lists.len() as u64, &mut packed);
                } else {
                    piece::put_number(0, &mut packed);
                    piece::put_bytes(&list, &mut packed);
                }
            }
        }
        values.for_each(|value| piece::put_bytes(value, &mut packed));
        packed
    }

    /// Keeps a list, if there is room.
    pub(crate) fn push(&mut self, list: &[u8]) -> Result<(), MalformedPiece> {
        if self.lists.len() == LISTS_MAX || list.len() > LIST_BYTES_MAX || list.is_empty() {
            return Err(MalformedPiece);
        }
        self.hash = rolling::of_bytes(self.hash, list);
        self.lists.reserve_exact(1);
        self.lists.push(list.into());
        Ok(())
    }

    pub(super) fn share(&mut self, pool: &mut Pool) {
        self.lists.iter_mut().for_each(|it| pool.share_string(it));
    }

    /// The lists from a place on.
    pub(crate) fn iter_from(&self, first: usize) -> impl Iterator<Item = &[u8]> {
        self.lists[first..].iter().map(|list| &**list)
    }

    pub(crate) fn len(&self) -> usize {
        self.lists.len()
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    /// The bytes allocated.
    pub(super) fn heap_bytes(&self) -> usize {
        let lists = self.lists.iter().map(|list| list.len() + 32);
        lists.sum()
    }

    /// Checks that fields from outside are as [`NameLists::pack`] writes them.
    pub(super) fn check(&self, packed: &[u8]) -> Result<(), MalformedPiece> {
        let fields = Fields {
            lists: self,
            packed,
        };
        let (mut names, mut values) = fields.split()?;
        let is_empty = names.is_empty();
        while !names.is_empty() {
            piece::take_bytes(&mut names)?;
            piece::take_bytes(&mut values)?;
        }
        match is_empty || !values.is_empty() {
            true => Err(MalformedPiece),
            false => Ok(()),
        }
    }
}

/// The fields of an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fields<'a> {
    pub(super) lists: &'a NameLists,
    pub(crate) packed: &'a [u8],
}

impl<'a> Fields<'a> {
    /// The names with their values.
    pub(crate) fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let (mut names, mut values) = self.split().unwrap_or_default();
        std::iter::from_fn(move || {
            let name = piece::take_bytes(&mut names).ok()?;
            Some((name, piece::take_bytes(&mut values).ok()?))
        })
    }

    /// The names, and the values.
    fn split(self) -> Result<(&'a [u8], &'a [u8]), MalformedPiece> {
        let mut rest = self.packed;
        let names = match piece::take_number(&mut rest)? {
            0 => piece::take_bytes(&mut rest)?,
            number => {
                let list = self.lists.lists.get(number as usize - 1);
                list.ok_or(MalformedPiece)?
            }
        };
        Ok((names, rest))
    }
}

impl PartialEq for Fields<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// Replies an entry: its id, and its fields with their values.
pub(crate) fn reply_entry(id: StreamId, fields: Fields<'_>, out: &mut Encoder<'_>) {
    reply_entry_with(id, fields, &[], out);
}

/// Replies an entry, with further numbers after its fields.
pub(crate) fn reply_entry_with(
    id: StreamId,
    fields: Fields<'_>,
    numbers: &[u64],
    out: &mut Encoder<'_>,
) {
    let count = fields.iter().count();
    meter::charge(2 + count);
    if out.is_discarding() {
        return;
    }
    out.array(2 + numbers.len());
    id.reply(out);
    out.array(count * 2);
    for (name, value) in fields.iter() {
        out.bulk(name);
        out.bulk(value);
    }
    for number in numbers {
        out.integer(*number as i64);
    }
}

defrag_fields!(NameLists: lists);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_back_whether_their_names_are_kept_or_not() {
        let mut lists = NameLists::default();
        let (long, name) = ([7; 1_100], b"name");
        let mut entries: Vec<Vec<Vec<u8>>> = vec![
            vec![name.to_vec(), b"1".to_vec(), vec![], long.to_vec()],
            vec![long.to_vec(), vec![]],
            vec![vec![], vec![]],
        ];
        entries.extend((0..30_u8).map(|number| vec![vec![number], b"value".to_vec()]));
        let packed: Vec<Vec<u8>> = entries
            .iter()
            .map(|entry| {
                let fields: Vec<&[u8]> = entry.iter().map(Vec::as_slice).collect();
                lists.pack(&fields)
            })
            .collect();
        assert_eq!(lists.len(), LISTS_MAX);
        for (entry, packed) in entries.iter().zip(&packed) {
            let fields = Fields {
                lists: &lists,
                packed,
            };
            let texts = fields.iter().flat_map(|(name, value)| [name, value]);
            assert!(texts.eq(entry.iter().map(Vec::as_slice)), "{entry:?}");
            assert_eq!(lists.check(packed), Ok(()));
        }
        // The names of the first entry are kept, so that the same again takes no more than the values.
        assert_eq!(lists.pack(&[&name[..], b"2", b"", b"3"]), b"\x01\x012\x013");
    }

    #[test]
    fn fields_that_cannot_be_are_refused() {
        let mut lists = NameLists::default();
        lists.pack(&[b"a", b"1"]);
        for wrong in [
            &b""[..],
            b"\0",
            b"\0\0",
            b"\x01",
            b"\x02\x011",
            b"\x01\x011\0",
            b"\x01\x05a",
            b"\0\x02\x01a",
            b"\0\x03\x01a\0\0",
            &[0xff; 9],
        ] {
            assert_eq!(lists.check(wrong), Err(MalformedPiece), "{wrong:?}");
        }
    }
}
