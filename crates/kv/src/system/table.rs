//! A typed view of the keys with one prefix in the system database.

use std::marker::PhantomData;

use smallvec::SmallVec;

use super::SYSTEM_DATABASE;
use super::wait::WaitId;
use crate::data::{Database, EntryRef, NewValue, Skew, StringValue, entry_bytes};

/// Records with keys of type `K` and values of type `V`, in the scope `S`.
///
/// Each record is a string, named by the table's prefix and its key. A table with the key `()` has
/// at most one record. [`WriteContext`](crate::WriteContext) has the methods that change records.
pub(crate) struct Table<S, K: ?Sized, V: ?Sized> {
    prefix: &'static str,
    types: PhantomData<fn(S, &K, &V)>,
}

/// The system database. Only tables can read it.
#[derive(Clone, Copy)]
pub(crate) struct System<'a>(&'a Database);

/// The name of a record in the system database.
type Name = SmallVec<u8, 48>;

impl<S, K: TableKey + ?Sized, V: TableValue + ?Sized> Table<S, K, V> {
    pub(super) const fn new(prefix: &'static str) -> Self {
        let types = PhantomData;
        Table { prefix, types }
    }

    pub(crate) fn get(&self, system: System<'_>, key: &K) -> Option<V::Owned> {
        self.decode(self.entry(system, key)?)
    }

    /// Returns a record without decoding it. It may have expired.
    pub(crate) fn entry<'a>(&self, system: System<'a>, key: &K) -> Option<EntryRef<'a>> {
        system.0.raw(&self.name(key))
    }

    /// Returns all records with their encoded keys. This visits the whole system database.
    pub(crate) fn entries<'a>(
        &self,
        system: System<'a>,
    ) -> impl Iterator<Item = (&'a [u8], EntryRef<'a>)> {
        let entries = system.0.keys().entries();
        entries.filter_map(|entry| Some((entry.key.strip_prefix(self.prefix.as_bytes())?, entry)))
    }

    pub(crate) fn decode(&self, entry: EntryRef<'_>) -> Option<V::Owned> {
        V::decode(entry.value.system_record()?)
    }

    /// Returns the encoded key and the value of an entry, if it belongs to this table.
    pub(crate) fn record<'a>(&self, entry: EntryRef<'a>) -> Option<(&'a [u8], V::Owned)> {
        Some((self.key_of(entry)?, self.decode(entry)?))
    }

    /// Returns the encoded key of an entry, if it belongs to this table.
    pub(crate) fn key_of<'a>(&self, entry: EntryRef<'a>) -> Option<&'a [u8]> {
        entry.key.strip_prefix(self.prefix.as_bytes())
    }

    pub(crate) fn name(&self, key: &K) -> Name {
        let mut name = Name::from(self.prefix.as_bytes());
        key.append_to(&mut name);
        name
    }

    /// Returns true if a name of the system database belongs to this table.
    pub(super) fn owns(&self, name: &[u8]) -> bool {
        name.starts_with(self.prefix.as_bytes())
    }
}

impl<'a> System<'a> {
    /// Picks the system database from all databases.
    pub(crate) fn of(databases: &'a [Database]) -> Self {
        System(&databases[usize::from(SYSTEM_DATABASE)])
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0.keys().key_count() == 0
    }

    /// Returns the size of the records that expire: the parts of unfinished writes and copies.
    pub(crate) fn expiring_bytes(self) -> u64 {
        let names = self.0.volatile().iter();
        names
            .filter_map(|(_, name)| self.0.raw(name))
            .map(entry_bytes)
            .sum()
    }
}

pub(crate) trait TableKey {
    fn append_to(&self, name: &mut Name);
}

impl TableKey for () {
    fn append_to(&self, _: &mut Name) {}
}

impl TableKey for [u8] {
    fn append_to(&self, name: &mut Name) {
        name.extend_from_slice_copy(self);
    }
}

impl TableKey for WaitId {
    fn append_to(&self, name: &mut Name) {
        name.extend_from_slice_copy(&self.0.to_be_bytes());
    }
}

/// A node's id or an index, in decimal digits.
impl TableKey for u64 {
    fn append_to(&self, name: &mut Name) {
        name.extend_from_slice_copy(itoa::Buffer::new().format(*self).as_bytes());
    }
}

pub(crate) trait TableValue {
    type Owned;

    fn decode(stored: &StringValue) -> Option<Self::Owned>;

    /// Calls `store` with the stored form.
    fn encode(&self, store: impl FnOnce(NewValue<'_>));
}

impl TableValue for [u8] {
    type Owned = Vec<u8>;

    fn decode(stored: &StringValue) -> Option<Vec<u8>> {
        Some(stored.with_bytes(<[u8]>::to_vec))
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.into());
    }
}

/// Eight bytes, little-endian.
impl TableValue for u64 {
    type Owned = u64;

    fn decode(stored: &StringValue) -> Option<u64> {
        stored.with_bytes(|bytes| bytes.try_into().ok().map(u64::from_le_bytes))
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.to_le_bytes()[..].into());
    }
}

/// A string in the form of an integer.
impl TableValue for i64 {
    type Owned = i64;

    fn decode(stored: &StringValue) -> Option<i64> {
        stored.as_integer()
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(StringValue::from_integer(*self).into());
    }
}

impl TableValue for Skew {
    type Owned = Skew;

    fn decode(stored: &StringValue) -> Option<Skew> {
        stored.with_bytes(Skew::decode)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(Skew::encode(*self)[..].into());
    }
}

/// A number that is stored like an `i64`, but charged by its digits.
pub(crate) struct Decimal(pub(crate) u64);

impl TableValue for Decimal {
    type Owned = u64;

    fn decode(stored: &StringValue) -> Option<u64> {
        stored.as_integer().map(i64::cast_unsigned)
    }

    fn encode(&self, store: impl FnOnce(NewValue<'_>)) {
        store(self.0.to_string().as_bytes().into());
    }
}
