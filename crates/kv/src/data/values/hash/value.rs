//! The value of a hash.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rdb::{Element, Kind, Writer};

use super::encoding::{self, HashDecoder};
use super::expiry::Expiring;
use crate::data::cache::prefetch_shared;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::{Defrag, Mover};
use crate::data::tree::{Fields, Pairs, Spot, Strip, StripRange, Tree, TreeIter};
use crate::data::values::DataType;
use crate::data::values::member::{charge_hash, is_same_member, member_hash};
use crate::data::values::piece::Output;
use crate::data::{Garbage, Pool, Skew};
use crate::work::{Task, meter, steps};

/// The limits of a small hash, which are Redis's defaults. A larger hash is a tree.
pub(super) const SMALL_FIELDS_MAX: usize = 512;
pub(super) const SMALL_BYTES_MAX: usize = 64;

/// Fields with their values: in the order of insertion while the hash is small, in the order of their hashes
/// after that.
#[derive(Clone, Debug)]
pub(crate) struct HashValue(pub(super) Repr);

#[derive(Clone, Debug)]
pub(super) enum Repr {
    Small(Strip<Pairs>),
    Large(Arc<Large>),
}

#[derive(Clone, Debug)]
pub(super) enum Large {
    Fields(Tree<Fields>),
    Expiring(Expiring),
}

/// These methods ignore expiry. [`HashValue::at`] returns a view without expired fields.
impl HashValue {
    /// A large hash of these fields.
    pub(super) fn of_tree(tree: Tree<Fields>) -> HashValue {
        HashValue(Repr::Large(Arc::new(Large::Fields(tree))))
    }

    pub(in crate::data::values) fn of_strip(strip: Strip<Pairs>) -> HashValue {
        HashValue(Repr::Small(strip))
    }

    /// Returns the strip of a small hash without times.
    pub(in crate::data::values) fn strip(&self) -> Option<&Strip<Pairs>> {
        match &self.0 {
            Repr::Small(strip) => Some(strip),
            Repr::Large(_) => None,
        }
    }

    /// Returns true if a field expires.
    pub(crate) fn has_times(&self) -> bool {
        self.expiring().is_some()
    }

    pub(super) fn expiring(&self) -> Option<&Expiring> {
        match &self.0 {
            Repr::Large(large) => match &**large {
                Large::Expiring(expiring) => Some(expiring),
                Large::Fields(_) => None,
            },
            Repr::Small(_) => None,
        }
    }

    pub(super) fn expiring_mut(&mut self) -> Option<&mut Expiring> {
        self.expiring()?;
        match &mut self.0 {
            Repr::Large(large) => match Arc::make_mut(large) {
                Large::Expiring(expiring) => Some(expiring),
                Large::Fields(_) => None,
            },
            Repr::Small(_) => None,
        }
    }

    pub(super) fn untimed_len(&self) -> usize {
        match self.kept() {
            Kept::Small(strip) => strip.len(),
            Kept::Large(tree) => tree.len(),
        }
    }

    pub(super) fn get_untimed(&self, field: &[u8]) -> Option<&[u8]> {
        match self.kept() {
            Kept::Small(strip) => find(strip, field).map(|(_, value)| value),
            Kept::Large(tree) => {
                let found = tree.get((member_hash(field), field));
                found.map(|(_, value)| value)
            }
        }
    }

    /// Sets a field. Returns true if it is new.
    pub(super) fn set_untimed(&mut self, field: &[u8], value: &[u8]) -> bool {
        if let Some(expiring) = self.expiring_mut() {
            return expiring.fields.set_untimed(field, value);
        }
        if let Repr::Small(strip) = &mut self.0 {
            let place = find(strip, field).map(|(place, _)| place);
            let is_small = field.len().max(value.len()) <= SMALL_BYTES_MAX
                && (place.is_some() || strip.len() < SMALL_FIELDS_MAX);
            if is_small {
                match place {
                    Some(place) => strip.replace(place, (field, value)),
                    None => strip.push((field, value)),
                }
                return place.is_none();
            }
            self.grow();
        }
        let tree = self.tree_mut().expect("the hash has become a tree");
        tree.insert(((member_hash(field), field), value))
    }

    /// Removes a field. Returns true if it existed.
    pub(super) fn remove_untimed(&mut self, field: &[u8]) -> bool {
        if let Some(expiring) = self.expiring_mut() {
            return expiring.fields.remove_untimed(field);
        }
        if let Repr::Small(strip) = &mut self.0 {
            let Some((place, _)) = find(strip, field) else {
                return false;
            };
            strip.remove(place);
            return true;
        }
        let tree = self.tree_mut().expect("a large hash without times");
        let key = (member_hash(field), field);
        tree.take(key, |_| charge_hash(field)).is_some()
    }

    /// The fields at a range of places, with their values.
    pub(super) fn range_untimed(&self, range: Range<usize>) -> HashIter<'_> {
        match self.kept() {
            Kept::Small(strip) => HashIter::Small(strip.range(range)),
            Kept::Large(tree) => HashIter::Large(tree.range(range)),
        }
    }

    pub(super) fn iter_untimed(&self) -> HashIter<'_> {
        self.range_untimed(0..self.untimed_len())
    }

    /// The fields as they are kept, without times.
    pub(super) fn kept(&self) -> Kept<'_> {
        match &self.0 {
            Repr::Small(strip) => Kept::Small(strip),
            Repr::Large(large) => match &**large {
                Large::Fields(tree) => Kept::Large(tree),
                Large::Expiring(expiring) => expiring.fields.kept(),
            },
        }
    }

    /// The tree of a large hash without times.
    fn tree_mut(&mut self) -> Option<&mut Tree<Fields>> {
        match &mut self.0 {
            Repr::Large(large) => match Arc::make_mut(large) {
                Large::Fields(tree) => Some(tree),
                Large::Expiring(_) => None,
            },
            Repr::Small(_) => None,
        }
    }

    fn grow(&mut self) {
        let mut tree = Tree::new();
        for (field, value) in self.iter_untimed() {
            tree.insert(((member_hash(field), field), value));
        }
        *self = HashValue::of_tree(tree);
    }
}

/// Returns the place and the value of a field of a small hash.
fn find<'a>(strip: &'a Strip<Pairs>, field: &[u8]) -> Option<(Spot, &'a [u8])> {
    let found = strip.find(|(name, _)| is_same_member(name, field));
    found.map(|(place, (_, value))| (place, value))
}

/// The structure that holds the fields of a hash.
pub(super) enum Kept<'a> {
    Small(&'a Strip<Pairs>),
    Large(&'a Tree<Fields>),
}

impl Default for HashValue {
    fn default() -> Self {
        HashValue(Repr::Small(Strip::new()))
    }
}

/// Compares the contents and the representation, because clients can observe both.
impl PartialEq for HashValue {
    fn eq(&self, other: &Self) -> bool {
        self.form() == other.form()
            && self.untimed_len() == other.untimed_len()
            && self.iter_timed().eq(other.iter_timed())
    }
}

impl Eq for HashValue {}

impl DataType for HashValue {
    const NAME: &'static str = "hash";
    const NUMBER: u8 = 4;

    fn encoding(&self) -> &'static str {
        match (self.kept(), self.expiring()) {
            (Kept::Small(_), None) => "listpack",
            // The name since Redis 7.4.
            (Kept::Small(_), Some(_)) => "listpackex",
            (Kept::Large(_), _) => "hashtable",
        }
    }

    fn is_absent(&self) -> bool {
        self.untimed_len() == 0
    }

    fn length(&self) -> usize {
        self.heap_bytes()
    }

    fn steps(&self) -> usize {
        self.untimed_len()
    }

    fn data_bytes(&self) -> usize {
        let fields = match self.kept() {
            Kept::Small(strip) => strip.packed_bytes(),
            Kept::Large(tree) => tree.packed_bytes(),
        };
        let times = self.expiring().map_or(0, |it| it.times.data_bytes());
        COLLECTION_BYTES + fields + times
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Repr::Small(strip) => strip.prefetch_head(),
            Repr::Large(shared) => prefetch_shared(shared),
        }
    }

    fn heap_bytes(&self) -> usize {
        let times = self.expiring().map_or(0, |expiring| {
            size_of::<Expiring>() + expiring.times.heap_bytes()
        });
        times
            + match self.kept() {
                Kept::Small(strip) => strip.heap_bytes(),
                Kept::Large(tree) => size_of::<Large>() + tree.heap_bytes(),
            }
    }

    fn share(&mut self, pool: &mut Pool) {
        match &mut self.0 {
            Repr::Small(strip) => strip.share(pool),
            Repr::Large(large) => match Arc::make_mut(large) {
                Large::Fields(tree) => tree.share(pool),
                Large::Expiring(expiring) => {
                    expiring.fields.share(pool);
                    expiring.times.share(pool);
                }
            },
        }
    }

    fn into_garbage(self) -> Garbage {
        let Repr::Large(large) = self.0 else {
            return Garbage::default();
        };
        // The last owner frees shared contents.
        match Arc::into_inner(large) {
            Some(Large::Fields(tree)) => tree.into_garbage(),
            Some(Large::Expiring(expiring)) => {
                let mut garbage = expiring.fields.into_garbage();
                garbage.append(expiring.times.into_garbage());
                garbage
            }
            None => Garbage::default(),
        }
    }

    fn rolling_hash(&self) -> u64 {
        let times = self.expiring().map_or(0, |expiring| expiring.times.hash());
        times
            ^ match self.kept() {
                Kept::Small(strip) => strip.hash(),
                Kept::Large(tree) => !tree.hash(),
            }
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        hasher.write_u8(self.form());
        hasher.write_u64(self.untimed_len() as u64);
        for (field, value, time) in self.iter_timed() {
            for text in [field, value] {
                hasher.write_u64(text.len() as u64);
                hasher.write(text);
            }
            if let Some(time) = time {
                hasher.write_u64(time);
            }
        }
    }

    fn next_expiry(&self, after_ms: u64) -> Option<u64> {
        let times = &self.expiring()?.times;
        // The keyspace asks at times that differ between replicas.
        meter::free(|| Some(times.at(times.expired_count(after_ms))?.1))
    }

    fn is_expired(&self, time_ms: u64) -> bool {
        self.expiring().is_some_and(|expiring| {
            let (fields, times) = (&expiring.fields, &expiring.times);
            times.len() == fields.untimed_len()
                && meter::free(|| times.expired_count(time_ms)) == times.len()
        })
    }

    fn remove_expired(&mut self, time_ms: u64, count_max: usize) -> usize {
        self.remove_expired_fields(time_ms, count_max)
    }

    type Decoder = HashDecoder;

    fn form(&self) -> u8 {
        match (self.kept(), self.expiring()) {
            (Kept::Small(_), None) => encoding::FORM_SMALL,
            (Kept::Large(_), None) => encoding::FORM_LARGE,
            (Kept::Small(_), Some(_)) => encoding::FORM_SMALL_EXPIRING,
            (Kept::Large(_), Some(_)) => encoding::FORM_LARGE_EXPIRING,
        }
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self, mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        self.untimed_len()
    }

    fn dump(&self, task: &mut Task, skew: Skew, writer: &mut Writer) {
        task.once(|| {
            *writer = self
                .next_expiry(0)
                .map(|it| skew.to_wall(it))
                .map_or_else(|| Writer::new(Kind::Hash), Writer::hash_with_times)
        });
        task.repeat(0..self.untimed_len(), steps::REPLY, |part| {
            for (name, value) in self.range_untimed(part) {
                let expires_at_ms = self.expiring().and_then(|it| it.times.of(name));
                writer.push(Element::Field {
                    name,
                    value,
                    expires_at_ms: expires_at_ms.map(|it| skew.to_wall(it)),
                });
            }
        });
    }

    fn restore(&mut self, element: Element<'_>) -> bool {
        let Element::Field {
            name,
            value,
            expires_at_ms,
        } = element
        else {
            return false;
        };
        let is_new = self.set_untimed(name, value);
        self.set_expiry(name, expires_at_ms);
        is_new
    }
}

/// Fields with their values, in the order of the hash.
pub(crate) enum HashIter<'a> {
    Small(StripRange<'a, Pairs>),
    Large(TreeIter<'a, Fields>),
}

impl<'a> Iterator for HashIter<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            HashIter::Small(pairs) => pairs.next(),
            HashIter::Large(fields) => fields.next().map(|((_, field), value)| (field, value)),
        }
    }
}

impl Defrag for HashValue {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Repr::Small(strip) => strip.defrag(mover),
            Repr::Large(large) => large.defrag(mover),
        }
    }
}

impl Defrag for Large {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match self {
            Large::Fields(tree) => tree.defrag(mover),
            Large::Expiring(Expiring { fields, times }) => mover.parts(&mut [fields, times]),
        }
    }
}
