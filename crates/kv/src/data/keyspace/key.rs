//! Keys, stored inline when they are short.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

use crate::data::defrag::{Defrag, Mover};

/// The longest key that needs no allocation. Chosen so that a [`Key`] is 24 bytes and an entry of
/// the keyspace is 64: one line of the processor's cache.
pub(super) const INLINE_BYTES_MAX: usize = 22;

/// The bytes of a key.
#[derive(Clone)]
pub struct Key(Repr);

#[derive(Clone)]
enum Repr {
    /// Invariant: the bytes after `length` are zeros.
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Heap(Box<[u8]>),
}

impl Key {
    pub(super) const EMPTY: Key = Key(Repr::Inline {
        length: 0,
        bytes: [0; INLINE_BYTES_MAX],
    });

    pub fn new(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE_BYTES_MAX {
            return Key(Repr::Heap(bytes.into()));
        }
        let mut inline = [0; INLINE_BYTES_MAX];
        inline[..bytes.len()].copy_from_slice(bytes);
        Key(Repr::Inline {
            length: bytes.len() as u8,
            bytes: inline,
        })
    }

    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Heap(bytes) => bytes,
        }
    }

    /// The bytes that are allocated outside of the key itself.
    pub fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Inline { .. } => 0,
            Repr::Heap(bytes) => bytes.len(),
        }
    }

    /// Returns an inline key as numbers that have the order of its bytes. The second overlaps the first.
    #[inline]
    fn as_numbers(&self) -> Option<(u128, u64, u8)> {
        let Repr::Inline { length, bytes } = &self.0 else {
            return None;
        };
        let (head, tail) = (bytes.first_chunk()?, bytes.last_chunk()?);
        Some((
            u128::from_be_bytes(*head),
            u64::from_be_bytes(*tail),
            *length,
        ))
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        // A sort compares each key dozens of times, and `memcmp` is a call.
        match (self.as_numbers(), other.as_numbers()) {
            (Some(left), Some(right)) => left.cmp(&right),
            _ => self.as_bytes().cmp(other.as_bytes()),
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "\"{}\"", self.as_bytes().escape_ascii())
    }
}

impl Defrag for Key {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        if let Repr::Heap(bytes) = &mut self.0
            && mover.takes_slice(bytes)
        {
            *bytes = Box::from(&**bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_every_length_keep_their_bytes_and_order() {
        let mut keys: Vec<Vec<u8>> = (0..100).map(|length| vec![b'a'; length]).collect();
        for length in 1..=INLINE_BYTES_MAX {
            for last in [0, b'b', 255] {
                keys.push([vec![b'a'; length - 1], vec![last]].concat());
            }
            keys.push(vec![0; length]);
        }
        keys.push(vec![255; 23]);
        for bytes in &keys {
            let key = Key::new(bytes);
            assert_eq!(key.as_bytes(), &bytes[..]);
            assert_eq!(key.heap_bytes() > 0, bytes.len() > INLINE_BYTES_MAX);
            for other in &keys {
                assert_eq!(key.cmp(&Key::new(other)), bytes.cmp(other));
            }
        }
        assert_eq!(size_of::<Key>(), 24);
    }
}
