//! The contents of one index, and the way from a query to its documents.
//!
//! Each document has a number, which a later document reuses. The structures hold only these numbers. The index keeps the
//! document, and reads it again to remove it, to check a phrase, or to return its fields.
//!
//! | module | job |
//! |---|---|
//! | `contents` | reads the values of a document's fields |
//! | `words` | splits a text into words, and stems them |
//! | `terms` | maps words or tags to documents |
//! | `column` | orders numbers and places |
//! | `places` | turns places and circles into a column's keys |
//! | `fields` | keeps the structures of all fields |
//! | `figures` | reports sizes and failures |
//! | `patterns` | finds the terms of a prefix, a wildcard or a fuzzy word |
//! | `plan` | looks up the terms of a query |
//! | `positions` | checks phrases and slop |
//! | `select` | finds the documents of a plan |
//! | `scores` | scores them |
//! | `matches` | joins these steps with the nearest neighbours |
//! | `load` | reads the values of a match |
//! | `top` | sorts the matches of FT.SEARCH, and makes its rows |

mod column;
mod contents;
mod fields;
mod figures;
mod load;
mod matches;
mod patterns;
mod places;
mod plan;
mod positions;
mod scores;
mod select;
mod terms;
mod top;
mod words;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use self::contents::Contents;
use self::fields::{Fields, Lengths};
use self::figures::{bitmap_bytes, grow, shrink, tree_bytes};
use self::matches::{Match, Matches};
use self::terms::{Name, name_bytes};
use crate::budget::heap_bytes;
use crate::document::Locked;
use crate::{Budget, Definition, Document, Error, SharedDocument};

pub use self::figures::{Failure, FieldFigures, Figures};
pub use self::matches::{Scope, Visible};

/// [`Index::tend`] renumbers documents while more than one in so many numbers is free.
const FREE_SHARE: u64 = 16;

/// The documents of one definition on one node.
#[derive(Debug)]
pub struct Index {
    definition: Arc<Definition>,
    /// All covered documents by their numbers, also the failed ones.
    slots: Vec<Option<Slot>>,
    numbers: BTreeMap<Name, u32>,
    /// The numbers of the empty slots.
    free: RoaringBitmap,
    /// The numbers of the documents that are in `fields`.
    indexed: RoaringBitmap,
    fields: Fields,
    /// The next time at which each document loses a field or its key.
    expiries: BTreeSet<(u64, u32)>,
    /// The errors of the failed documents, by version and key.
    failures: BTreeMap<(u64, Name), Box<str>>,
    /// The sum of the documents' lengths.
    length_total: u64,
    /// The memory of documents, keys and errors.
    held_bytes: usize,
    /// The limit of bytes that a document has exceeded since [`Index::take_exceeded_bytes`].
    exceeded_bytes: Option<u64>,
}

#[derive(Debug)]
struct Slot {
    document: SharedDocument,
    /// The time at which the document was read. A read at that time gives the same values again.
    time_ms: u64,
    version: u64,
    /// The factor in the document's scores.
    score: f32,
    lengths: Lengths,
}

/// The values and lengths of a document that is being replaced.
type Old = (Contents, Lengths);

impl Index {
    pub fn new(definition: Arc<Definition>) -> Index {
        Index {
            fields: Fields::new(&definition),
            definition,
            slots: Vec::new(),
            numbers: BTreeMap::new(),
            free: RoaringBitmap::new(),
            indexed: RoaringBitmap::new(),
            expiries: BTreeSet::new(),
            failures: BTreeMap::new(),
            length_total: 0,
            held_bytes: 0,
            exceeded_bytes: None,
        }
    }

    /// Calls [`Index::set`] for a document that is not `Sync`. Each read of it takes a lock.
    pub fn put(
        &mut self,
        key: &[u8],
        document: Option<Box<dyn Document>>,
        time_ms: u64,
        budget: &mut Budget,
    ) {
        self.set(key, document.map(Locked::share), time_ms, budget);
    }

    /// Replaces or removes the document of a key. One that exceeds the budget counts as failed.
    ///
    /// Only the fields whose values differ are indexed again. The budget then shows the work that was done.
    ///
    /// # Panics
    /// If the document has another key.
    pub fn set(
        &mut self,
        key: &[u8],
        document: Option<SharedDocument>,
        time_ms: u64,
        budget: &mut Budget,
    ) {
        assert!(document.as_ref().is_none_or(|it| it.key() == key));
        let known = self.numbers.get(key).copied();
        let mut work = 0;
        let document = document.filter(|it| !it.is_expired(time_ms));
        match (known, document) {
            (None, None) => {}
            (None, Some(new)) => {
                let number = self.allot(key);
                work += self.occupy(number, None, new, time_ms, *budget);
            }
            (Some(number), new) => {
                let (slot, old) = self.vacate(number, &mut work);
                work += match new {
                    Some(new) => self.occupy(number, old, new, time_ms, *budget),
                    None => self.release(number, old, slot.document.key()),
                };
            }
        }
        // The limit has been checked for the new document alone, so that the old one cannot fail it.
        let _ = budget.charge(work);
    }

    /// Drops the documents and fields that have expired. `budget` is the limit for each document.
    pub fn expire(&mut self, time_ms: u64, budget: Budget) {
        while let Some(&(due_ms, number)) = self.expiries.first()
            && due_ms <= time_ms
        {
            let (slot, old) = self.vacate(number, &mut 0);
            match slot.document.is_expired(time_ms) {
                true => self.release(number, old, slot.document.key()),
                false => self.occupy(number, old, slot.document, time_ms, budget),
            };
        }
    }

    /// Does about `steps` of the work that only makes the index faster or smaller. Returns true if more remains.
    pub fn tend(&mut self, steps: u64) -> bool {
        let is_sparse = |it: &Index| it.free.len() * FREE_SHARE > it.slots.len() as u64;
        let mut left = steps;
        while is_sparse(self) && left > 0 {
            left = left.saturating_sub(self.drop_last_slot() as u64);
        }
        shrink(&mut self.slots);
        self.fields.tend(self.slots.len(), left) || is_sparse(self)
    }

    /// Returns the limit of bytes for which a document has failed since the last call.
    pub fn take_exceeded_bytes(&mut self) -> Option<u64> {
        self.exceeded_bytes.take()
    }

    /// Takes time in proportion to the fields, not to the documents.
    pub fn figures(&self) -> Figures {
        let fields = self.fields.figures();
        let own_bytes = self.held_bytes
            + self.slots.capacity() * size_of::<Option<Slot>>()
            + tree_bytes::<(Name, u32)>(self.numbers.len())
            + tree_bytes::<(u64, u32)>(self.expiries.len())
            + tree_bytes::<(u64, Name, Box<str>)>(self.failures.len())
            + bitmap_bytes(&self.free)
            + bitmap_bytes(&self.indexed);
        let last = self.failures.last_key_value();
        Figures {
            document_count: self.indexed.len(),
            failure_count: self.failures.len() as u64,
            last_failure: last.map(|((version, key), error)| Failure {
                version: *version,
                key: key.to_vec(),
                error: error.to_string(),
            }),
            bytes: own_bytes as u64 + fields.iter().map(|it| it.bytes).sum::<u64>(),
            fields,
        }
    }

    /// Gives a new key the lowest free number.
    fn allot(&mut self, key: &[u8]) -> u32 {
        let number = self.free.min().unwrap_or_else(|| {
            let count = self.slots.len();
            grow(&mut self.slots, count + 1, || None);
            u32::try_from(count).expect("memory ends before the numbers do")
        });
        self.free.remove(number);
        self.numbers.insert(Name::from_slice(key), number);
        self.held_bytes += name_bytes(key);
        number
    }

    /// Takes a document out of its slot. Returns it with the values that `fields` still holds for it.
    fn vacate(&mut self, number: u32, work: &mut usize) -> (Slot, Option<Old>) {
        let slot = self.slots[number as usize].take().expect("a used number");
        let document = &*slot.document;
        if let Some(due_ms) = document.next_expiry(slot.time_ms) {
            self.expiries.remove(&(due_ms, number));
        }
        self.held_bytes -= document.own_bytes();
        self.length_total -= u64::from(slot.lengths.total);
        if !self.indexed.contains(number) {
            let name = (slot.version, Name::from_slice(document.key()));
            let error = self.failures.remove(&name).expect("a failed document");
            self.held_bytes -= name_bytes(&name.1) + heap_bytes(error.len());
            return (slot, None);
        }
        let old = (slot.read_again(&self.definition, work), slot.lengths);
        (slot, Some(old))
    }

    /// Puts a document into an empty slot, and indexes it or notes its failure. Returns the steps of that work.
    fn occupy(
        &mut self,
        number: u32,
        old: Option<Old>,
        document: SharedDocument,
        time_ms: u64,
        mut budget: Budget,
    ) -> usize {
        let (start, version) = (budget.steps_taken(), document.version());
        let read = Contents::read(&self.definition, &*document, time_ms, &mut budget);
        let mut work = (budget.steps_taken() - start).min(u32::MAX.into()) as usize;
        let checked = read.and_then(|it| it.charge(&mut budget).map(|()| it));
        let new = checked.as_ref().ok();
        let old = old.as_ref().map(|it| (&it.0, it.1));
        let lengths = (self.fields).replace(&self.definition, number, old, new, &mut work);
        match &checked {
            Ok(_) => self.indexed.insert(number),
            Err(error) => {
                self.note_failure(version, document.key(), error);
                self.indexed.remove(number)
            }
        };
        if let Some(due_ms) = document.next_expiry(time_ms) {
            self.expiries.insert((due_ms, number));
        }
        self.held_bytes += document.own_bytes();
        self.length_total += u64::from(lengths.total);
        self.slots[number as usize] = Some(Slot {
            document,
            time_ms,
            version,
            score: new.map_or(0.0, |it| it.score),
            lengths,
        });
        work
    }

    fn note_failure(&mut self, version: u64, key: &[u8], error: &Error) {
        if let Error::Bytes(limit) = error {
            self.exceeded_bytes = Some(*limit);
        }
        let error = error.to_string();
        self.held_bytes += name_bytes(key) + heap_bytes(error.len());
        let name = (version, Name::from_slice(key));
        self.failures.insert(name, error.into());
    }

    /// Frees the number of an empty slot. Returns the steps of that work.
    fn release(&mut self, number: u32, old: Option<Old>, key: &[u8]) -> usize {
        let (old, mut work) = (old.as_ref().map(|it| (&it.0, it.1)), 1);
        (self.fields).replace(&self.definition, number, old, None, &mut work);
        self.indexed.remove(number);
        self.free.insert(number);
        self.numbers.remove(key);
        self.held_bytes -= name_bytes(key);
        work
    }

    /// Moves the document with the highest number to a free slot. Returns the steps of that work.
    fn drop_last_slot(&mut self) -> usize {
        let (last, mut work) = (self.slots.len() as u32 - 1, 1);
        if !self.free.remove(last) {
            let number = self.free.min().expect("a free number");
            let slot = self.slots[last as usize].take().expect("a used number");
            let document = &*slot.document;
            if self.indexed.remove(last) {
                let contents = slot.read_again(&self.definition, &mut work);
                let old = Some((&contents, slot.lengths));
                (self.fields).replace(&self.definition, last, old, None, &mut work);
                (self.fields).replace(&self.definition, number, None, Some(&contents), &mut work);
                self.indexed.insert(number);
            }
            if let Some(due_ms) = document.next_expiry(slot.time_ms) {
                self.expiries.remove(&(due_ms, last));
                self.expiries.insert((due_ms, number));
            }
            *self.numbers.get_mut(document.key()).expect("a known key") = number;
            self.free.remove(number);
            self.slots[number as usize] = Some(slot);
            work += 30;
        }
        self.slots.pop();
        work
    }

    fn slot(&self, number: u32) -> &Slot {
        self.slots[number as usize].as_ref().expect("a used number")
    }
}

impl Slot {
    /// Orders documents that are otherwise equal: by version, and then by key.
    fn cmp_age(&self, other: &Slot) -> Ordering {
        (self.version.cmp(&other.version))
            .then_with(|| self.document.key().cmp(other.document.key()))
    }

    /// Returns the values of an indexed document, and adds the steps of that to `work`.
    fn read_again(&self, definition: &Definition, work: &mut usize) -> Contents {
        let mut budget = Budget::UNLIMITED;
        let read = Contents::read(definition, &*self.document, self.time_ms, &mut budget);
        *work += budget.steps_taken() as usize;
        read.expect("a document reads as before")
    }
}
