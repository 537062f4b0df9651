//! The contents of one index, and the way from a query to its documents.
//!
//! Each document has a number, which a later document reuses. The structures hold only these numbers. The index keeps the
//! document, and reads it again to compare it with its successor, or to return its fields.
//!
//! One thread changes an [`Index`], and any number of queries read its [`View`]s. Each structure is immutable or copied
//! on write, in small parts. So a view costs microseconds, and needs no lock.
//!
//! | module | job |
//! |---|---|
//! | `view` | holds all that queries read |
//! | `numbers` | finds the number of a key |
//! | `contents` | reads the values of a document's fields |
//! | `words` | splits a text into words, and stems them |
//! | `terms` | maps words, tags and numbers to documents |
//! | `column` | maps documents to numbers and places |
//! | `places` | turns places and circles into a column's keys |
//! | `fields` | keeps the structures of all fields |
//! | `figures` | reports sizes and failures |
//! | `patterns` | finds the terms of a prefix, a wildcard or a fuzzy word |
//! | `fuzzy` | tests the distance of terms from a word |
//! | `plan` | looks up the terms of a query |
//! | `positions` | checks phrases and slop |
//! | `sets` | joins sets of documents |
//! | `select` | finds the documents of a plan |
//! | `scores` | scores them |
//! | `matches` | joins these steps with the nearest neighbours |
//! | `load` | reads the values of a match |
//! | `best` | keeps the first matches without reading their documents |
//! | `top` | sorts the matches of FT.SEARCH, and makes its rows |

mod best;
mod column;
mod contents;
mod fields;
mod figures;
mod fuzzy;
mod load;
mod matches;
mod numbers;
mod patterns;
mod places;
mod plan;
mod positions;
mod scores;
mod select;
mod sets;
mod terms;
mod top;
mod view;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use self::contents::Contents;
use self::fields::Lengths;
use self::figures::{bitmap_bytes, tree_bytes};
use self::matches::{Match, Matches};
use self::view::Slot;
use crate::budget::heap_bytes;
use crate::document::Locked;
use crate::{Budget, Definition, Document, Error, Part, Request, SharedDocument};

pub use self::figures::{Failure, FieldFigures, Figures};
pub use self::matches::{Scope, Visible};
pub use self::view::View;

/// [`Index::tend`] renumbers documents while more than one in so many numbers is free.
const FREE_SHARE: u64 = 16;

/// The steps for finding and filling a slot.
const SLOT_STEPS: usize = 16;

/// The memory of a shared document's counters.
const COUNTER_BYTES: usize = 16;

/// The documents of one definition on one node.
#[derive(Debug)]
pub struct Index {
    /// The latest state. Its buffers need not be sealed.
    state: View,
    /// The numbers of the empty slots.
    free: RoaringBitmap,
    /// The next time at which each document loses a field or its key.
    expiries: BTreeSet<(u64, u32)>,
    /// The errors of the failed documents, by version and key.
    failures: BTreeMap<(u64, Box<[u8]>), Box<str>>,
    /// The memory of documents and errors.
    held_bytes: usize,
    /// The limit of bytes that a document has exceeded since [`Index::take_exceeded_bytes`].
    exceeded_bytes: Option<u64>,
}

impl Index {
    pub fn new(definition: Arc<Definition>) -> Index {
        Index::with_secret(definition, 0)
    }

    /// The `secret` seeds the hashes of keys, so that clients cannot choose keys that collide. No answer depends on it.
    pub fn with_secret(definition: Arc<Definition>, secret: u64) -> Index {
        Index {
            state: View::new(definition, secret),
            free: RoaringBitmap::new(),
            expiries: BTreeSet::new(),
            failures: BTreeMap::new(),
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
        let work = match (
            self.state.number(key),
            document.filter(|it| !it.is_expired(time_ms)),
        ) {
            (None, None) => 0,
            (None, Some(new)) => {
                let number = self.allot(key);
                self.occupy(number, new, time_ms, *budget)
            }
            (Some(number), Some(new)) => self.occupy(number, new, time_ms, *budget),
            (Some(number), None) => self.release(number),
        };
        // The limit has been checked for the new document alone, so that the old one cannot fail it.
        let _ = budget.charge(SLOT_STEPS + work);
    }

    /// Drops the documents and fields that have expired. `budget` is the limit for each document.
    pub fn expire(&mut self, time_ms: u64, budget: Budget) {
        while let Some(&(due_ms, number)) = self.expiries.first()
            && due_ms <= time_ms
        {
            let document = Arc::clone(&self.state.slot(number).document);
            match document.is_expired(time_ms) {
                true => self.release(number),
                false => self.occupy(number, document, time_ms, budget),
            };
        }
    }

    /// Returns the first time at which [`Index::expire`] changes the index.
    pub fn next_expiry(&self) -> Option<u64> {
        self.expiries.first().map(|it| it.0)
    }

    /// Returns the documents as they are now. Later changes do not show in the view.
    ///
    /// The budget then shows the work that was done.
    pub fn view(&mut self, budget: &mut Budget) -> View {
        let _ = budget.charge(self.state.fields.seal());
        self.state.share()
    }

    /// Runs a query, like [`View::run`]. It is slower while there are changes that no [`Index::view`] has seen.
    ///
    /// # Errors
    /// Fails like [`View::run`].
    pub fn run(
        &self,
        request: &Request,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Part, Error> {
        self.state.share().run(request, scope, budget)
    }

    /// Does about `steps` of the work that only makes the index faster or smaller. Returns true if more remains.
    pub fn tend(&mut self, steps: u64) -> bool {
        self.tend_while(steps, false)
    }

    /// Like [`Index::tend`]. `is_loading` says that many documents will follow at once. Partitions
    /// of vectors then wait, because each doubling of a field would replace them.
    pub fn tend_while(&mut self, steps: u64, is_loading: bool) -> bool {
        let slot_count = |it: &Index| it.state.numbers.slot_count();
        let is_sparse = |it: &Index| it.free.len() * FREE_SHARE > slot_count(it).into();
        let mut left = steps;
        // Renumbering makes work for merges, so it leaves them half of the steps.
        while is_sparse(self) && left > steps / 2 {
            left = left.saturating_sub(self.drop_last_slot() as u64);
        }
        let count = slot_count(self) as usize;
        self.state.slots.truncate(count);
        self.state.versions.truncate(count);
        self.state.lengths.truncate(count);
        (self.state.fields).tend(count, left.max(steps / 2), is_loading) || is_sparse(self)
    }

    /// Returns true if a large `HNSW` field waits for its first partitions. Its queries are exact but slow until then.
    pub fn lacks_partitions(&self) -> bool {
        self.state.fields.lacks_partitions()
    }

    /// Returns the limit of bytes for which a document has failed since the last call.
    pub fn take_exceeded_bytes(&mut self) -> Option<u64> {
        self.exceeded_bytes.take()
    }

    /// Takes time in proportion to the fields, not to the documents. It counts terms as of the last [`Index::view`] or later.
    pub fn figures(&self) -> Figures {
        let (state, fields) = (&self.state, self.state.fields.figures());
        let own_bytes = self.held_bytes
            + state.slots.bytes()
            + state.versions.bytes()
            + state.lengths.bytes()
            + state.numbers.bytes()
            + tree_bytes::<(u64, u32)>(self.expiries.len())
            + tree_bytes::<(u64, Box<[u8]>, Box<str>)>(self.failures.len())
            + bitmap_bytes(&self.free)
            + bitmap_bytes(&state.indexed);
        let last = self.failures.last_key_value();
        Figures {
            document_count: state.indexed.len(),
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
        let numbers = &mut self.state.numbers;
        let number = self.free.min().unwrap_or_else(|| {
            numbers.push_slot();
            numbers.slot_count() - 1
        });
        self.free.remove(number);
        numbers.insert(key, number);
        number
    }

    /// Puts a document into a slot, and indexes it or notes its failure. Returns the steps of that work.
    fn occupy(
        &mut self,
        number: u32,
        document: SharedDocument,
        time_ms: u64,
        mut budget: Budget,
    ) -> usize {
        let (definition, start) = (Arc::clone(&self.state.definition), budget.steps_taken());
        let read = Contents::read(&definition, &*document, time_ms, &mut budget);
        let mut work = (budget.steps_taken() - start).min(u32::MAX.into()) as usize;
        let checked = read.and_then(|it| it.charge(&mut budget).map(|()| it));
        let old = self
            .vacate(number)
            .filter(|_| self.state.indexed.contains(number));
        let (lengths, score) = match &checked {
            Ok(new) => {
                let old =
                    old.map(|(slot, lengths)| (read_again(&slot, &definition, &mut work), lengths));
                let old = old.as_ref().map(|it| (&it.0, it.1));
                let fields = &mut self.state.fields;
                (
                    fields.replace(&definition, number, old, new, &mut work),
                    new.score,
                )
            }
            Err(error) => {
                self.state.fields.remove(number, &mut work);
                self.note_failure(&*document, error);
                (Lengths::default(), 0.0)
            }
        };
        self.set_indexed(number, checked.is_ok());
        if let Some(due_ms) = document.next_expiry(time_ms) {
            self.expiries.insert((due_ms, number));
        }
        self.held_bytes += COUNTER_BYTES + document.own_bytes();
        self.state.length_total += u64::from(lengths.total);
        *self.state.versions.at_mut(number) = document.version();
        *self.state.lengths.at_mut(number) = lengths.total;
        *self.state.slots.at_mut(number) = Some(Slot {
            document,
            time_ms,
            frequency_max: lengths.frequency_max,
            score,
        });
        work
    }

    /// Takes a document out of its slot, if there is one. The fields keep its values.
    fn vacate(&mut self, number: u32) -> Option<(Slot, Lengths)> {
        let slot = self.state.slots.at_mut(number).take()?;
        let (document, total) = (&*slot.document, *self.state.lengths.at(number));
        if let Some(due_ms) = document.next_expiry(slot.time_ms) {
            self.expiries.remove(&(due_ms, number));
        }
        self.held_bytes -= COUNTER_BYTES + document.own_bytes();
        self.state.length_total -= u64::from(total);
        if !self.state.indexed.contains(number) {
            let name = (document.version(), document.key().into());
            let error = self.failures.remove(&name).expect("a failed document");
            self.held_bytes -= heap_bytes(name.1.len()) + heap_bytes(error.len());
        }
        let lengths = Lengths {
            total,
            frequency_max: slot.frequency_max,
        };
        Some((slot, lengths))
    }

    fn note_failure(&mut self, document: &dyn Document, error: &Error) {
        if let Error::Bytes(limit) = error {
            self.exceeded_bytes = Some(*limit);
        }
        let (key, error) = (document.key(), error.to_string());
        self.held_bytes += heap_bytes(key.len()) + heap_bytes(error.len());
        (self.failures).insert((document.version(), key.into()), error.into());
    }

    fn set_indexed(&mut self, number: u32, is_indexed: bool) {
        match (self.state.indexed.contains(number), is_indexed) {
            (false, true) => Arc::make_mut(&mut self.state.indexed).insert(number),
            (true, false) => Arc::make_mut(&mut self.state.indexed).remove(number),
            _ => false,
        };
    }

    /// Removes a document, and frees its number. Returns the steps of that work.
    fn release(&mut self, number: u32) -> usize {
        let mut work = 0;
        self.vacate(number);
        self.state.fields.remove(number, &mut work);
        self.set_indexed(number, false);
        self.state.numbers.remove(number);
        self.free.insert(number);
        work
    }

    /// Moves the document with the highest number to a free slot. Returns the steps of that work.
    fn drop_last_slot(&mut self) -> usize {
        let (last, mut work) = (self.state.numbers.slot_count() - 1, 4);
        if let Some(slot) = self.state.slots.at(last).clone() {
            let number = self.allot(slot.document.key());
            if self.state.indexed.contains(last) {
                work += SLOT_STEPS + self.release(last);
                work += self.occupy(number, slot.document, slot.time_ms, Budget::UNLIMITED);
            } else {
                // It may have failed for its budget, so it is not read again.
                if let Some(due_ms) = slot.document.next_expiry(slot.time_ms) {
                    self.expiries.remove(&(due_ms, last));
                    self.expiries.insert((due_ms, number));
                }
                *self.state.lengths.at_mut(number) = 0;
                *self.state.slots.at_mut(number) = self.state.slots.at_mut(last).take();
                self.state.numbers.remove(last);
            }
        }
        self.free.remove(last);
        self.state.numbers.pop_slot();
        work
    }
}

/// Returns the values of an indexed document, and adds the steps of that to `work`.
fn read_again(slot: &Slot, definition: &Definition, work: &mut usize) -> Contents {
    let mut budget = Budget::UNLIMITED;
    let read = Contents::read(definition, &*slot.document, slot.time_ms, &mut budget);
    *work += budget.steps_taken() as usize;
    read.expect("a document reads as before")
}
