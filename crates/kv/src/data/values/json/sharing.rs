//! Restores the sharing of documents while a snapshot loads.
//!
//! A write on many matches stores one value in all of them, and a copy of a chunk shares its
//! children. So parts of any size may have many owners, and the loader looks up every part. Its
//! tables hold only a pointer for each.
//!
//! Children are shared before their parents. So equal children have one address, and a parent's key
//! can use it. Addresses choose only places in the tables, never a result.

use std::sync::Arc;

use hashbrown::HashTable;

use super::node::Json;
use super::object::{IndexEntry, Member, Object};
use super::sequence::Sequence;
use super::text::Long;
use crate::data::rolling::{SEEDS, mix};

/// The parts of the documents that were loaded so far.
pub(crate) struct KnownParts {
    pub(super) texts: Table<Arc<Long>>,
    pub(super) objects: Table<Object>,
    pub(super) elements: Table<Sequence<Json>>,
    pub(super) members: Table<Sequence<Member>>,
    pub(super) entries: Table<Sequence<IndexEntry>>,
}

impl KnownParts {
    pub(crate) fn new(seed: u64) -> KnownParts {
        KnownParts {
            texts: Table::new(seed),
            objects: Table::new(seed),
            elements: Table::new(seed),
            members: Table::new(seed),
            entries: Table::new(seed),
        }
    }
}

/// Parts of one type. Only the first part with a hash is kept, so collisions cost no time.
pub(crate) struct Table<T> {
    /// Keeps clients from choosing the places in the table.
    seed: u64,
    parts: HashTable<T>,
}

impl<T: Clone + Eq> Table<T> {
    fn new(seed: u64) -> Self {
        let parts = HashTable::new();
        Table { seed, parts }
    }

    /// Replaces `part` with an equal known one, or keeps it.
    pub(super) fn share(&mut self, part: &mut T, hash: impl Fn(&T) -> u64) {
        let seed = self.seed;
        let key_of = |part: &T| mix(hash(part) ^ seed, SEEDS[1]);
        let key = key_of(part);
        let entry = self.parts.entry(key, |it| key_of(it) == key, key_of);
        let known = entry.or_insert_with(|| part.clone()).into_mut();
        if known == part {
            part.clone_from(known);
        }
    }
}
