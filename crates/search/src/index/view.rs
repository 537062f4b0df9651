//! The documents of an index at one moment. Queries read nothing else.

use std::cmp::Ordering;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::fields::Fields;
use super::numbers::Numbers;
use crate::paged::Paged;
use crate::{Definition, SharedDocument};

/// An immutable state of an [`Index`](super::Index). It shares nearly all its memory with that index and its other views.
#[derive(Debug)]
pub struct View {
    pub(super) definition: Arc<Definition>,
    /// All covered documents by their numbers, also the failed ones.
    pub(super) slots: Paged<Option<Slot>>,
    /// The version of each document, and the weighted count of its words. A query reads them for each match, so they
    /// are apart from the slots.
    pub(super) versions: Paged<u64>,
    pub(super) lengths: Paged<u32>,
    pub(super) numbers: Numbers,
    /// The numbers of the documents that are in `fields`.
    pub(super) indexed: Arc<RoaringBitmap>,
    pub(super) fields: Fields,
    /// The sum of the documents' lengths.
    pub(super) length_total: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) document: SharedDocument,
    /// The time at which the document was read. A read at that time gives the same values again.
    pub(super) time_ms: u64,
    /// The weighted count of its most frequent word.
    pub(super) frequency_max: u32,
    /// The factor in its scores.
    pub(super) score: f32,
}

impl View {
    pub(super) fn new(definition: Arc<Definition>, secret: u64) -> View {
        View {
            fields: Fields::new(&definition),
            definition,
            slots: Paged::new(None),
            versions: Paged::new(0),
            lengths: Paged::new(0),
            numbers: Numbers::new(secret),
            indexed: Arc::default(),
            length_total: 0,
        }
    }

    /// Returns a view for the queries of a definition that has added fields to this one's.
    ///
    /// It can run a request for which [`Request::needs_only`](crate::Request::needs_only) is true.
    pub fn extended(&self, definition: Arc<Definition>) -> View {
        View {
            definition,
            ..self.share()
        }
    }

    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    pub(super) fn share(&self) -> View {
        View {
            definition: Arc::clone(&self.definition),
            slots: self.slots.clone(),
            versions: self.versions.clone(),
            lengths: self.lengths.clone(),
            numbers: self.numbers.clone(),
            indexed: Arc::clone(&self.indexed),
            fields: self.fields.share(),
            length_total: self.length_total,
        }
    }

    pub(super) fn number(&self, key: &[u8]) -> Option<u32> {
        (self.numbers.candidates(key)).find(|it| self.slot(*it).document.key() == key)
    }

    pub(super) fn slot(&self, number: u32) -> &Slot {
        self.slots.at(number).as_ref().expect("a used number")
    }

    /// Orders documents that are otherwise equal: by version, and then by key.
    pub(super) fn cmp_age(&self, left: u32, right: u32) -> Ordering {
        let key = |number| self.slot(number).document.key();
        (self.versions.at(left).cmp(self.versions.at(right)))
            .then_with(|| key(left).cmp(key(right)))
    }
}
