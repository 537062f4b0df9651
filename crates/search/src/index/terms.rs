//! An ordered map from words or tags to the documents that have them.

use std::collections::BTreeMap;
use std::ops::Bound;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::figures::{bitmap_bytes, tree_bytes};
use crate::budget::heap_bytes;

/// A term of more documents has a bitmap.
const FEW_MAX: usize = 64;

/// A term or a key. A short one needs no allocation.
pub(super) type Name = SmallVec<[u8; 16]>;

/// Returns the memory of a [`Name`] outside its map.
pub(super) fn name_bytes(name: &[u8]) -> usize {
    usize::from(name.len() > 16) * heap_bytes(name.len())
}

#[derive(Debug, Default)]
pub(super) struct Terms {
    map: BTreeMap<Name, Postings>,
    posting_count: usize,
    /// The memory of names and postings outside the map.
    held_bytes: usize,
}

/// The documents of one term. The form depends only on their number.
#[derive(Debug)]
pub(super) enum Postings {
    One([Posting; 1]),
    /// Ordered by number.
    Few(Box<[Posting]>),
    Many(Box<Many>),
}

/// A document's number, and how often the document has the term.
type Posting = (u32, u32);

#[derive(Debug, Default)]
pub(super) struct Many {
    documents: RoaringBitmap,
    /// The counts above 1.
    repeats: BTreeMap<u32, u32>,
    count: usize,
    /// The greatest `count` since the bitmap was last copied.
    count_peak: usize,
    /// Measured now and then, because that passes all parts of the bitmap.
    bitmap_bytes: usize,
}

impl Terms {
    /// Adds a document that does not have the term yet.
    pub(super) fn insert(&mut self, term: &[u8], number: u32, count: u32) {
        self.posting_count += 1;
        let Some(postings) = self.map.get_mut(term) else {
            self.held_bytes += name_bytes(term);
            let postings = Postings::One([(number, count)]);
            self.map.insert(Name::from_slice(term), postings);
            return;
        };
        self.held_bytes -= postings.bytes();
        postings.insert((number, count));
        self.held_bytes += postings.bytes();
    }

    /// Removes a document that has the term.
    pub(super) fn remove(&mut self, term: &[u8], number: u32) {
        self.posting_count -= 1;
        let postings = self.map.get_mut(term).expect("an indexed term");
        if let Postings::One([(only, _)]) = postings {
            assert_eq!(*only, number);
            self.held_bytes -= name_bytes(term);
            self.map.remove(term);
            return;
        }
        self.held_bytes -= postings.bytes();
        postings.remove(number);
        self.held_bytes += postings.bytes();
    }

    pub(super) fn find(&self, term: &[u8]) -> Option<&Postings> {
        self.map.get(term)
    }

    pub(super) fn starting_with<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = &'a [u8]> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let terms = self.map.range::<[u8], _>(from).map(|it| &it.0[..]);
        terms.take_while(move |it| it.starts_with(prefix))
    }

    pub(super) fn term_count(&self) -> usize {
        self.map.len()
    }

    pub(super) fn posting_count(&self) -> usize {
        self.posting_count
    }

    pub(super) fn bytes(&self) -> usize {
        self.held_bytes + tree_bytes::<(Name, Postings)>(self.map.len())
    }
}

impl Postings {
    pub(super) fn len(&self) -> usize {
        match self {
            Postings::Many(many) => many.count,
            _ => self.listed().len(),
        }
    }

    /// Returns the postings of a term that has no bitmap.
    pub(super) fn listed(&self) -> &[Posting] {
        match self {
            Postings::One(one) => one,
            Postings::Few(few) => few,
            Postings::Many(_) => &[],
        }
    }

    pub(super) fn bitmap(&self) -> Option<&RoaringBitmap> {
        match self {
            Postings::Many(many) => Some(&many.documents),
            _ => None,
        }
    }

    /// Visits the documents that are in `within`, in the order of their numbers, each with its count.
    pub(super) fn visit(&self, within: &RoaringBitmap, mut visit: impl FnMut(u32, u32)) {
        let Postings::Many(many) = self else {
            let kept = self.listed().iter().filter(|it| within.contains(it.0));
            return kept.for_each(|it| visit(it.0, it.1));
        };
        for number in &many.documents & within {
            visit(number, many.repeats.get(&number).copied().unwrap_or(1));
        }
    }

    fn insert(&mut self, posting: Posting) {
        if let Postings::Many(many) = self {
            return many.insert(posting);
        }
        let old = self.listed();
        let (before, behind) = old.split_at(old.partition_point(|it| it.0 < posting.0));
        assert!(behind.first().is_none_or(|it| it.0 != posting.0));
        *self = Postings::of([before, &[posting], behind].concat());
    }

    fn remove(&mut self, number: u32) {
        if let Postings::Many(many) = self {
            many.remove(number);
            if many.count <= FEW_MAX {
                let count = |number| many.repeats.get(&number).copied().unwrap_or(1);
                *self = Postings::of(many.documents.iter().map(|it| (it, count(it))).collect());
            }
            return;
        }
        let old = self.listed();
        let position = old.binary_search_by_key(&number, |it| it.0);
        let position = position.expect("an indexed document");
        *self = Postings::of([&old[..position], &old[position + 1..]].concat());
    }

    fn of(postings: Vec<Posting>) -> Postings {
        match postings.len() {
            1 => Postings::One([postings[0]]),
            ..=FEW_MAX => Postings::Few(postings.into()),
            _ => {
                let mut many = Box::<Many>::default();
                postings.into_iter().for_each(|it| many.insert(it));
                Postings::Many(many)
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Postings::One(_) => 0,
            Postings::Few(few) => heap_bytes(size_of_val(&**few)),
            Postings::Many(many) => {
                size_of::<Many>() + many.bitmap_bytes + tree_bytes::<Posting>(many.repeats.len())
            }
        }
    }
}

impl Many {
    fn insert(&mut self, (number, count): Posting) {
        assert!(self.documents.insert(number), "{number} is indexed twice");
        if count > 1 {
            self.repeats.insert(number, count);
        }
        self.count += 1;
        self.count_peak = self.count_peak.max(self.count);
        self.measure();
    }

    fn remove(&mut self, number: u32) {
        assert!(self.documents.remove(number), "{number} is not indexed");
        self.repeats.remove(&number);
        self.count -= 1;
        if self.count < self.count_peak / 2 {
            // A bitmap never returns memory, but its copy has none to spare.
            (self.documents, self.count_peak) = (self.documents.clone(), self.count);
        }
        self.measure();
    }

    fn measure(&mut self) {
        if self.count.is_multiple_of(16) {
            self.bitmap_bytes = bitmap_bytes(&self.documents);
        }
    }
}
