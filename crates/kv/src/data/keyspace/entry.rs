//! An entry of the keyspace: owned, borrowed, or about to be stored.

use std::num::NonZeroU64;

use super::key::Key;
use super::record::Record;
use crate::data::count::SMALL_KEY_BYTES_MAX;
use crate::data::defrag::{Defrag, Mover};
use crate::data::rolling::{SEEDS, mix, of_bytes};
use crate::data::values::{Buffer, NewValue, Packed, StoredValue, Value, ValueRef};

/// A key with its value, version and expiry. An `Entry<Value>` is never cold.
#[derive(Clone, Debug)]
pub(crate) struct Entry<V = StoredValue> {
    pub(crate) key: Key,
    pub(crate) value: V,
    /// The log position of the last change, never 0.
    pub(crate) version: u64,
    /// The expiry in log time, in milliseconds since the epoch.
    pub(crate) expire_at: Option<NonZeroU64>,
}

impl Entry {
    /// The placeholder in unused slots of a page.
    pub(super) const EMPTY: Entry = Entry {
        key: Key::EMPTY,
        value: StoredValue::Resident(Value::EMPTY),
        version: 0,
        expire_at: None,
    };

    /// Opens a cold value, which may wait for the disk.
    pub(crate) fn into_open(self) -> Entry<Value> {
        Entry {
            key: self.key,
            value: self.value.into_open(),
            version: self.version,
            expire_at: self.expire_at,
        }
    }

    #[inline]
    pub(crate) fn view(&self) -> EntryRef<'_> {
        EntryRef {
            key: &self.key,
            value: self.value.view(),
            version: self.version,
            expire_at: self.expire_at,
        }
    }

    /// Returns the entry's record, if it [is small](EntryRef::is_small).
    #[inline]
    pub(super) fn pack<'a>(&'a self, buffer: &'a mut Buffer) -> Option<Record<'a>> {
        (self.key.len() <= SMALL_KEY_BYTES_MAX).then_some(())?;
        let StoredValue::Resident(value) = &self.value else {
            return None;
        };
        Some(Record {
            key: &self.key,
            value: Packed::of_value(value, buffer)?,
            version: self.version,
            expire_at: self.expire_at,
        })
    }
}

impl Entry<Value> {
    pub(crate) fn as_entry_ref(&self) -> EntryRef<'_> {
        EntryRef {
            key: &self.key,
            value: ValueRef::Whole(&self.value),
            version: self.version,
            expire_at: self.expire_at,
        }
    }
}

/// A borrowed [`Entry`], however the keyspace stores it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryRef<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: ValueRef<'a>,
    pub(crate) version: u64,
    pub(crate) expire_at: Option<NonZeroU64>,
}

impl EntryRef<'_> {
    /// Returns a copy that shares a large value, and is not cold.
    pub(crate) fn to_entry(self) -> Entry {
        let mut entry = self.to_stored();
        entry.value.warm();
        entry
    }

    /// Like [`EntryRef::to_entry`], but leaves a cold value in its bale.
    pub(crate) fn to_stored(self) -> Entry {
        Entry {
            key: Key::new(self.key),
            value: match self.value {
                ValueRef::Packed(packed) => packed.unpack().into(),
                ValueRef::Whole(value) => value.clone().into(),
                ValueRef::Cold(cold) => StoredValue::Cold(cold.clone()),
            },
            version: self.version,
            expire_at: self.expire_at,
        }
    }

    #[inline]
    pub(crate) fn expire_at(self) -> Option<u64> {
        self.expire_at.map(NonZeroU64::get)
    }

    /// Returns true if the key is expired at a time. Expiry is inclusive: a key that expires at `t`
    /// is gone at `t`. So is one whose value has nothing left.
    #[inline]
    pub(crate) fn is_expired(self, time_ms: u64) -> bool {
        self.expire_at
            .is_some_and(|expire_at| expire_at.get() <= time_ms)
            || self.value.is_expired(time_ms)
    }

    /// Returns true if a database of clients stores the entry as a record.
    #[inline]
    pub(crate) fn is_small(self) -> bool {
        self.key.len() <= SMALL_KEY_BYTES_MAX && self.value.is_small()
    }

    /// The hash of one entry, never dependent on how key or value are kept.
    #[inline]
    pub(crate) fn rolling_hash(self) -> u64 {
        self.rolling_hash_at(self.version)
    }

    /// Returns the hash that the entry would have with another version.
    #[inline(always)]
    pub(crate) fn rolling_hash_at(self, version: u64) -> u64 {
        let expire_at = self.expire_at().unwrap_or(0);
        let key = of_bytes(self.value.rolling_hash() ^ version, self.key);
        mix(key ^ SEEDS[2], expire_at ^ SEEDS[3])
    }
}

/// An entry that is about to be stored. A small one needs no allocation on its way.
#[derive(Debug)]
pub(crate) struct NewEntry<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: NewValue<'a>,
    pub(crate) version: u64,
    pub(crate) expire_at: Option<NonZeroU64>,
}

impl NewEntry<'_> {
    /// See [`Entry::pack`].
    #[inline]
    pub(super) fn pack<'a>(&'a self, buffer: &'a mut Buffer) -> Option<Record<'a>> {
        (self.key.len() <= SMALL_KEY_BYTES_MAX).then_some(())?;
        Some(Record {
            key: self.key,
            value: self.value.pack(buffer)?,
            version: self.version,
            expire_at: self.expire_at,
        })
    }

    pub(super) fn into_entry(self) -> Entry {
        Entry {
            key: Key::new(self.key),
            value: self.value.into_value(),
            version: self.version,
            expire_at: self.expire_at,
        }
    }
}

impl Defrag for Entry {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        // A key has no parts, so only the value descends.
        self.key.defrag(mover);
        match &mut self.value {
            StoredValue::Resident(value @ (Value::Hash(_) | Value::Json(_))) => {
                mover.document(&self.key, value)
            }
            StoredValue::Resident(value) => value.defrag(mover),
            StoredValue::Cold(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::data::StringValue;
    use crate::data::rolling::of_all;

    fn entry(key: &[u8], value: &[u8]) -> Entry {
        Entry {
            key: Key::new(key),
            value: StringValue::from_bytes(value).into(),
            version: 7,
            expire_at: None,
        }
    }

    #[test]
    fn whatever_differs_gives_another_hash() {
        let mut hashes = BTreeSet::new();
        let mut add =
            |entry: &Entry| assert!(hashes.insert(entry.view().rolling_hash()), "{entry:?}");
        for length in 0..600 {
            add(&entry(b"key", &vec![0; length]));
        }
        for length in 0..100 {
            add(&entry(&vec![b'k'; length], b"value"));
        }
        for bit in 0..64 {
            let mut changed = entry(b"key", b"value");
            changed.version ^= 1 << bit;
            add(&changed);
            changed.version = 7;
            changed.expire_at = NonZeroU64::new(1 << bit);
            add(&changed);
        }
        for place in (0..256).chain(1_000 - 256..1_000) {
            let mut value = vec![1; 1_000];
            value[place] = 2;
            add(&entry(b"key", &value));
        }
        for place in 0..512 {
            let mut value = vec![1; 512];
            value[place] = 2;
            add(&entry(b"key", &value));
        }
        // The boundary between key and value matters.
        add(&entry(b"a", b"bc"));
        add(&entry(b"ab", b"c"));
    }

    #[test]
    fn it_is_the_same_for_ever_and_however_a_value_is_kept() {
        assert_eq!(
            entry(b"key", b"value").view().rolling_hash(),
            0x62e7_c045_2c04_8be1
        );
        let mut text = entry(b"key", b"");
        text.value = StringValue::from_text(b"12").into();
        assert_eq!(
            text.view().rolling_hash(),
            entry(b"key", b"12").view().rolling_hash()
        );
        text.value = StringValue::growing(b"12".to_vec()).into();
        assert_eq!(
            text.view().rolling_hash(),
            entry(b"key", b"12").view().rolling_hash()
        );
        assert_ne!(
            of_all([(1, 1), (0, 0)].into_iter()),
            of_all([(0, 0), (1, 1)].into_iter())
        );
    }
}
