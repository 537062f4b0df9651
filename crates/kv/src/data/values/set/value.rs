//! The value of a set.

use std::borrow::Cow;
use std::hash::Hasher;
use std::sync::Arc;

use rdb::{Element, Kind, Writer};

use super::encoding::{self, SetDecoder};
use crate::data::cache::prefetch_shared;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::{Defrag, Mover};
use crate::data::pool::SHARED_BYTES_MIN;
use crate::data::tree::{Items, Members, Strip, Tree};
use crate::data::values::member::{is_same_member, member_hash};
use crate::data::values::piece::Output;
use crate::data::values::{DataType, capacity};
use crate::data::{Garbage, Pool, Skew, rolling};
use crate::syntax::parse_integer;
use crate::work::{Task, steps};

/// The limits of a small set, which are Redis's defaults.
pub(super) const INTEGERS_MAX: usize = 512;
pub(super) const SMALL_MEMBERS_MAX: usize = 128;
pub(super) const SMALL_BYTES_MAX: usize = 64;

/// A set. Integers are in numeric order. Other members are in the order of insertion while the set
/// is small, and of their hashes when it is large.
#[derive(Clone, Debug)]
pub(crate) struct SetValue(pub(super) Repr);

#[derive(Clone, Debug)]
pub(super) enum Repr {
    Small(Strip<Items>),
    Shared(Arc<Shared>),
}

#[derive(Clone, Debug)]
pub(super) enum Shared {
    /// Ascending. The second is the sum of their hashes.
    Integers(Vec<i64>, u64),
    Large(Tree<Members>),
}

fn integer_hash(integer: i64) -> u64 {
    rolling::of_bytes(rolling::SEEDS[2], &integer.to_le_bytes())
}

impl SetValue {
    /// A set of ascending integers. `sum` is the sum of their hashes.
    pub(in crate::data::values) fn of_integers(integers: Vec<i64>, sum: u64) -> SetValue {
        SetValue(Repr::Shared(Arc::new(Shared::Integers(integers, sum))))
    }

    pub(in crate::data::values) fn of_strip(strip: Strip<Items>) -> SetValue {
        SetValue(Repr::Small(strip))
    }

    /// Returns the strip of a small set that is no set of integers.
    pub(in crate::data::values) fn strip(&self) -> Option<&Strip<Items>> {
        match &self.0 {
            Repr::Small(strip) => Some(strip),
            Repr::Shared(_) => None,
        }
    }

    /// Returns the arguments of [`SetValue::of_integers`], if this is such a set.
    pub(in crate::data::values) fn integers(&self) -> Option<(&[i64], u64)> {
        match &self.0 {
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, sum) => Some((integers, *sum)),
                Shared::Large(_) => None,
            },
            Repr::Small(_) => None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Repr::Small(strip) => strip.len(),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) => integers.len(),
                Shared::Large(tree) => tree.len(),
            },
        }
    }

    pub(crate) fn contains(&self, member: &[u8]) -> bool {
        match &self.0 {
            Repr::Small(strip) => strip.iter().any(|it| is_same_member(it, member)),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) => parse_integer(member)
                    .is_some_and(|integer| integers.binary_search(&integer).is_ok()),
                Shared::Large(tree) => tree.get((member_hash(member), member)).is_some(),
            },
        }
    }

    /// Returns [`SetValue::contains`] as a function for many members. It is fastest if they come in
    /// the order of a large set.
    pub(crate) fn tester(&self) -> impl FnMut(&[u8]) -> bool {
        let mut finder = self.tree().map(Tree::finder);
        move |member| match &mut finder {
            Some(finder) => finder.contains((member_hash(member), member)),
            None => self.contains(member),
        }
    }

    /// Adds a member. Returns true if it is new.
    pub(crate) fn insert(&mut self, member: &[u8]) -> bool {
        if let Some(tree) = self.tree_mut() {
            let key = (member_hash(member), member);
            return tree.upsert(key, |found| found.is_none().then_some(key));
        }
        if self.contains(member) {
            return false;
        }
        let integer = parse_integer(member);
        if let (Repr::Small(strip), Some(integer)) = (&self.0, integer)
            && strip.is_empty()
        {
            let first = Shared::Integers(vec![integer], integer_hash(integer));
            self.0 = Repr::Shared(Arc::new(first));
            return true;
        }
        self.make_room(member, integer.is_some());
        match &mut self.0 {
            Repr::Small(strip) => strip.push(member),
            Repr::Shared(shared) => match (Arc::make_mut(shared), integer) {
                (Shared::Integers(integers, sum), Some(integer)) => {
                    let place = integers.partition_point(|other| *other < integer);
                    capacity::reserve(integers, integers.len() + 1);
                    integers.insert(place, integer);
                    *sum = sum.wrapping_add(integer_hash(integer));
                }
                (Shared::Large(tree), _) => {
                    tree.insert((member_hash(member), member));
                }
                (Shared::Integers(..), None) => unreachable!("room was made for any member"),
            },
        }
        true
    }

    /// Adds members. This is fastest if they come in the order of a large set.
    pub(crate) fn extend<'a>(&mut self, mut members: impl Iterator<Item = Cow<'a, [u8]>>) {
        loop {
            if let Some(tree) = self.tree_mut() {
                let hashed = members.map(|member| (member_hash(&member), member));
                return tree.insert_absent(hashed, |(hash, member)| (*hash, member));
            }
            let Some(member) = members.next() else {
                return;
            };
            self.insert(&member);
        }
    }

    fn tree_mut(&mut self) -> Option<&mut Tree<Members>> {
        if let Repr::Shared(shared) = &mut self.0
            && matches!(**shared, Shared::Large(_))
            && let Shared::Large(tree) = Arc::make_mut(shared)
        {
            return Some(tree);
        }
        None
    }

    /// Changes how the set is kept, if one more member asks for it.
    fn make_room(&mut self, member: &[u8], is_integer: bool) {
        let is_short = member.len() <= SMALL_BYTES_MAX;
        let fits_small = is_short && self.len() < SMALL_MEMBERS_MAX;
        let becomes_small = match &self.0 {
            Repr::Small(_) if fits_small => return,
            Repr::Small(_) => false,
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) if is_integer && integers.len() < INTEGERS_MAX => {
                    return;
                }
                Shared::Integers(..) => !is_integer && fits_small,
                Shared::Large(_) => return,
            },
        };
        if becomes_small {
            let mut strip = Strip::new();
            self.iter().for_each(|member| strip.push(&*member));
            self.0 = Repr::Small(strip);
        } else {
            let mut tree = Tree::new();
            for member in self.iter() {
                tree.insert((member_hash(&member), &*member));
            }
            self.0 = Repr::Shared(Arc::new(Shared::Large(tree)));
        }
    }

    /// Removes a member. Returns true if it existed.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        if !self.contains(member) {
            return false;
        }
        match &mut self.0 {
            Repr::Small(strip) => {
                if let Some(place) = strip.iter().position(|it| is_same_member(it, member)) {
                    strip.remove_range(place..place + 1);
                }
            }
            Repr::Shared(shared) => match Arc::make_mut(shared) {
                Shared::Integers(integers, sum) => {
                    let integer = parse_integer(member).unwrap_or_default();
                    if let Ok(place) = integers.binary_search(&integer) {
                        integers.remove(place);
                        capacity::release(integers);
                        *sum = sum.wrapping_sub(integer_hash(integer));
                    }
                }
                Shared::Large(tree) => {
                    tree.remove((member_hash(member), member));
                }
            },
        }
        true
    }

    /// The members from a place on, in the order of the set.
    pub(crate) fn iter_from(&self, first: usize) -> Box<dyn Iterator<Item = Cow<'_, [u8]>> + '_> {
        match &self.0 {
            Repr::Small(strip) => Box::new(strip.iter().skip(first).map(Cow::Borrowed)),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) => {
                    let rest = integers.iter().skip(first);
                    Box::new(rest.map(|integer| Cow::Owned(integer.to_string().into_bytes())))
                }
                Shared::Large(tree) => {
                    let rest = tree.range(first..tree.len());
                    Box::new(rest.map(|(_, member)| Cow::Borrowed(member)))
                }
            },
        }
    }

    pub(crate) fn iter(&self) -> Box<dyn Iterator<Item = Cow<'_, [u8]>> + '_> {
        self.iter_from(0)
    }

    /// The member at a place.
    pub(crate) fn at(&self, place: usize) -> Option<Cow<'_, [u8]>> {
        self.iter_from(place).next()
    }

    /// Returns the place of a member.
    pub(crate) fn rank(&self, member: &[u8]) -> Option<usize> {
        match &self.0 {
            Repr::Small(strip) => strip.iter().position(|it| is_same_member(it, member)),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) => {
                    integers.binary_search(&parse_integer(member)?).ok()
                }
                Shared::Large(tree) => tree.rank((member_hash(member), member)).ok(),
            },
        }
    }

    /// The tree of a large set.
    pub(crate) fn tree(&self) -> Option<&Tree<Members>> {
        match &self.0 {
            Repr::Shared(shared) => match &**shared {
                Shared::Large(tree) => Some(tree),
                Shared::Integers(..) => None,
            },
            Repr::Small(_) => None,
        }
    }
}

impl Default for SetValue {
    fn default() -> Self {
        SetValue(Repr::Small(Strip::new()))
    }
}

/// Compares the contents and the representation, because clients can observe both.
impl PartialEq for SetValue {
    fn eq(&self, other: &Self) -> bool {
        self.form() == other.form() && self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for SetValue {}

impl DataType for SetValue {
    const NAME: &'static str = "set";
    const NUMBER: u8 = 2;

    fn encoding(&self) -> &'static str {
        match self.form() {
            encoding::FORM_SMALL => "listpack",
            encoding::FORM_INTEGERS => "intset",
            _ => "hashtable",
        }
    }

    fn is_absent(&self) -> bool {
        self.len() == 0
    }

    fn length(&self) -> usize {
        self.heap_bytes()
    }

    fn steps(&self) -> usize {
        self.len()
    }

    fn data_bytes(&self) -> usize {
        let members = match &self.0 {
            Repr::Small(strip) => strip.packed_bytes(),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, _) => 8 * integers.len(),
                Shared::Large(tree) => tree.packed_bytes(),
            },
        };
        COLLECTION_BYTES + members
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Repr::Small(strip) => strip.prefetch_head(),
            Repr::Shared(shared) => prefetch_shared(shared),
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Small(strip) => strip.heap_bytes(),
            Repr::Shared(shared) => {
                let contents = match &**shared {
                    Shared::Integers(integers, _) => 8 * integers.len(),
                    Shared::Large(tree) => tree.heap_bytes(),
                };
                size_of::<Shared>() + contents
            }
        }
    }

    fn rolling_hash(&self) -> u64 {
        match &self.0 {
            Repr::Small(strip) => strip.hash(),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, sum) => sum.wrapping_add(integers.len() as u64),
                Shared::Large(tree) => !tree.hash(),
            },
        }
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        hasher.write_u8(self.form());
        hasher.write_u64(self.len() as u64);
        for member in self.iter() {
            hasher.write_u64(member.len() as u64);
            hasher.write(&member);
        }
    }

    fn share(&mut self, pool: &mut Pool) {
        match &mut self.0 {
            Repr::Small(strip) => strip.share(pool),
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(integers, sum)
                    if size_of_val(&integers[..]) >= SHARED_BYTES_MIN =>
                {
                    pool.share(*sum, shared, |known, new| match (known, new) {
                        (Shared::Integers(known, _), Shared::Integers(new, _)) => known == new,
                        _ => false,
                    });
                }
                _ => {
                    if let Shared::Large(tree) = Arc::make_mut(shared) {
                        tree.share(pool);
                    }
                }
            },
        }
    }

    fn into_garbage(self) -> Garbage {
        match self.0 {
            // The last owner frees shared contents.
            Repr::Shared(shared) => match Arc::into_inner(shared) {
                Some(Shared::Large(tree)) => tree.into_garbage(),
                _ => Garbage::default(),
            },
            Repr::Small(_) => Garbage::default(),
        }
    }

    type Decoder = SetDecoder;

    fn form(&self) -> u8 {
        match &self.0 {
            Repr::Small(_) => encoding::FORM_SMALL,
            Repr::Shared(shared) => match &**shared {
                Shared::Integers(..) => encoding::FORM_INTEGERS,
                Shared::Large(_) => encoding::FORM_LARGE,
            },
        }
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self, mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        task.once(|| *writer = Writer::new(Kind::Set));
        task.repeat(0..self.len(), steps::REPLY, |part| {
            for member in self.iter_from(part.start).take(part.len()) {
                writer.push(Element::Member(&member));
            }
        });
    }

    fn restore(&mut self, element: Element<'_>) -> bool {
        matches!(element, Element::Member(member) if self.insert(member))
    }
}

impl Defrag for SetValue {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Repr::Small(strip) => strip.defrag(mover),
            Repr::Shared(shared) => shared.defrag(mover),
        }
    }
}

impl Defrag for Shared {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match self {
            Shared::Large(tree) => tree.defrag(mover),
            Shared::Integers(integers, _) => mover.vector(integers),
        }
    }
}
