//! The value of a sorted set.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rdb::{Element, Kind, Writer};

use super::encoding::{self, ZSetDecoder};
use crate::data::cache::prefetch_shared;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::{Defrag, Mover, defrag_fields};
use crate::data::tree::{
    Builder, MemberScores, OutOfOrder, Scores, Spot, Strip, StripRange, Tree, TreeIter,
};
use crate::data::values::DataType;
use crate::data::values::member::{charge_hash, is_same_member, member_hash};
use crate::data::values::piece::Output;
use crate::data::{Garbage, Pool, Skew};
use crate::work::{Meter, Task};

/// The limits of a small sorted set, which are Redis's defaults. A larger one is two trees.
pub(super) const SMALL_MEMBERS_MAX: usize = 128;
pub(super) const SMALL_BYTES_MAX: usize = 64;

/// Members ordered by (score, member). Callers must not insert NaN. A score of -0 becomes 0, as in
/// Redis's small sets.
#[derive(Clone, Debug)]
pub(crate) struct ZSetValue(pub(super) Repr);

#[derive(Clone, Debug)]
pub(super) enum Repr {
    Small(Strip<Scores>),
    Large(Arc<Trees>),
}

/// The same members in two orders.
#[derive(Clone, Debug)]
pub(super) struct Trees {
    pub(super) by_score: Tree<Scores>,
    pub(super) by_member: Tree<MemberScores>,
}

/// An end of a sorted set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// The least score.
    Min,
    /// The greatest score.
    Max,
}

impl ZSetValue {
    /// A sorted set of different members, in any order.
    pub(crate) fn of_members<'a>(members: impl Iterator<Item = (&'a [u8], f64)>) -> ZSetValue {
        let mut members: Vec<_> = members
            .map(|(member, score)| (score + 0.0, member))
            .collect();
        members.sort_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(right.1)));
        let is_small = members.len() <= SMALL_MEMBERS_MAX
            && members.iter().all(|it| it.1.len() <= SMALL_BYTES_MAX);
        let mut zset = ZSetValue::default();
        if is_small {
            members.iter().for_each(|it| {
                zset.insert(it.1, it.0);
            });
        } else {
            let mut by_score = Builder::new();
            let pushed = members.into_iter().try_for_each(|it| by_score.push(it));
            let trees =
                pushed.and_then(|()| Trees::of_scores(by_score.finish(), &mut Pool::default()));
            let trees = trees.expect("no member is there twice");
            zset.0 = Repr::Large(Arc::new(trees));
        }
        zset
    }

    /// A large sorted set of members that are in the order of their hashes. No score is -0.
    #[expect(clippy::disallowed_methods, reason = "the members differ")]
    pub(crate) fn of_hashed(by_member: Tree<MemberScores>, pool: &mut Pool) -> ZSetValue {
        let mut members = Vec::from_iter(by_member.iter().map(|it| (it.1, it.0.1)));
        members
            .sort_unstable_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(right.1)));
        let mut by_score = Builder::new();
        for member in members {
            by_score.push(member).expect("each member is there once");
            by_score.share(pool);
        }
        let by_score = by_score.finish_shared(pool);
        ZSetValue(Repr::Large(Arc::new(Trees {
            by_score,
            by_member,
        })))
    }

    pub(in crate::data::values) fn of_strip(strip: Strip<Scores>) -> ZSetValue {
        ZSetValue(Repr::Small(strip))
    }

    /// Returns the strip of a small sorted set.
    pub(in crate::data::values) fn strip(&self) -> Option<&Strip<Scores>> {
        match &self.0 {
            Repr::Small(strip) => Some(strip),
            Repr::Large(_) => None,
        }
    }

    /// The bytes of the members and scores. Equal for a small and a large set with equal contents.
    pub(crate) fn packed_bytes(&self) -> usize {
        match &self.0 {
            Repr::Small(strip) => strip.packed_bytes(),
            Repr::Large(trees) => trees.by_score.packed_bytes(),
        }
    }

    /// Returns true if the members are in trees.
    pub(crate) fn is_large(&self) -> bool {
        matches!(self.0, Repr::Large(_))
    }

    /// The number of members.
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Repr::Small(strip) => strip.len(),
            Repr::Large(trees) => trees.by_score.len(),
        }
    }

    /// The score of a member.
    pub(crate) fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.0 {
            Repr::Small(strip) => find(strip, member).map(|(_, score)| score),
            Repr::Large(trees) => {
                let found = trees.by_member.get((member_hash(member), member));
                found.map(|(_, score)| score)
            }
        }
    }

    /// Inserts a member or changes its score. Returns the score that it had.
    pub(crate) fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        self.upsert(member, |_| Some(score))
    }

    /// Gives a member the score that `decide` derives from its current one, if any. Returns the
    /// previous score.
    pub(crate) fn upsert(
        &mut self,
        member: &[u8],
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) -> Option<f64> {
        let decide = |before: Option<f64>| {
            decide(before)
                .filter(|score| Some(*score) != before)
                .map(|score| score + 0.0)
        };
        let strip = match &mut self.0 {
            Repr::Large(trees) => return Arc::make_mut(trees).upsert(member, decide),
            Repr::Small(strip) => strip,
        };
        let (place, before) = find(strip, member).unzip();
        let Some(score) = decide(before) else {
            return before;
        };
        if let Some(place) = place {
            strip.remove(place);
        }
        if strip.len() < SMALL_MEMBERS_MAX && member.len() <= SMALL_BYTES_MAX {
            let place = strip.search((score, member)).unwrap_or_else(|place| place);
            strip.insert(place, (score, member));
        } else {
            self.grow();
            self.insert(member, score);
        }
        before
    }

    /// Removes a member. Returns its score.
    pub(crate) fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.0 {
            Repr::Small(strip) => {
                let (place, score) = find(strip, member)?;
                // The log fixes the charge of a second search, by score.
                strip.charge_walk();
                strip.remove(place);
                Some(score)
            }
            Repr::Large(trees) => {
                let trees = Arc::make_mut(trees);
                let key = (member_hash(member), member);
                let score = trees.by_member.take(key, |(_, score)| score)?;
                charge_hash(member);
                trees.by_score.remove((score, member));
                Some(score)
            }
        }
    }

    /// Takes out the member at an end.
    pub(crate) fn pop(&mut self, end: End) -> Option<(Vec<u8>, f64)> {
        let last = self.len().checked_sub(1)?;
        let (member, score) = self.at(match end {
            End::Min => 0,
            End::Max => last,
        })?;
        let member = member.to_vec();
        self.remove(&member);
        Some((member, score))
    }

    /// The number of members before a member, and its score.
    pub(crate) fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        if let Repr::Small(strip) = &self.0 {
            let (place, score) = find(strip, member)?;
            // The log fixes the charge of a second search, by score.
            strip.charge_walk();
            return Some((place.index(), score));
        }
        let score = self.score(member)?;
        Some((self.place(score, member).ok()?, score))
    }

    /// Returns the rank of a member with this score, or its insertion point as `Err`.
    pub(crate) fn place(&self, score: f64, member: &[u8]) -> Result<usize, usize> {
        match &self.0 {
            Repr::Small(strip) => {
                let place = strip.search((score, member));
                place.map(Spot::index).map_err(Spot::index)
            }
            Repr::Large(trees) => trees.by_score.rank((score, member)),
        }
    }

    /// Returns the member at `place` and its score.
    pub(crate) fn at(&self, place: usize) -> Option<(&[u8], f64)> {
        let element = match &self.0 {
            Repr::Small(strip) => strip.at(place),
            Repr::Large(trees) => trees.by_score.at(place),
        };
        element.map(|(score, member)| (member, score))
    }

    /// The members at a range of places, which is within the set, with their scores.
    pub(crate) fn range(&self, range: Range<usize>) -> ZSetIter<'_> {
        match &self.0 {
            Repr::Small(strip) => ZSetIter::Small(strip.range(range)),
            Repr::Large(trees) => ZSetIter::Large(trees.by_score.range(range)),
        }
    }

    /// All members with their scores.
    pub(crate) fn iter(&self) -> ZSetIter<'_> {
        self.range(0..self.len())
    }

    /// Removes the members at a range of places, which is within the set.
    pub(crate) fn remove_range(&mut self, range: Range<usize>) -> Garbage {
        if range.len() == self.len() {
            return std::mem::take(self).into_garbage();
        }
        match &mut self.0 {
            Repr::Small(strip) => {
                strip.remove_range(range);
                Garbage::default()
            }
            Repr::Large(trees) => Arc::make_mut(trees).remove_range(range),
        }
    }

    /// The members of a large sorted set in the order of their hashes.
    pub(crate) fn by_member(&self) -> Option<&Tree<MemberScores>> {
        match &self.0 {
            Repr::Small(_) => None,
            Repr::Large(trees) => Some(&trees.by_member),
        }
    }

    fn grow(&mut self) {
        let mut by_score = Builder::new();
        let pushed = self.iter().try_for_each(|it| by_score.push((it.1, it.0)));
        pushed.expect("a small set is in order");
        let trees = Trees::of_scores(by_score.finish(), &mut Pool::default())
            .expect("each member is there once");
        self.0 = Repr::Large(Arc::new(trees));
    }
}

/// Returns the place and the score of a member of a small set.
fn find(strip: &Strip<Scores>, member: &[u8]) -> Option<(Spot, f64)> {
    let found = strip.find(|(_, other)| is_same_member(other, member));
    found.map(|(place, (score, _))| (place, score))
}

impl Trees {
    /// Trees of the members of one.
    ///
    /// # Errors
    /// If a member occurs twice.
    #[expect(clippy::disallowed_methods, reason = "the members differ")]
    pub(super) fn of_scores(by_score: Tree<Scores>, pool: &mut Pool) -> Result<Trees, OutOfOrder> {
        /// Members that are sorted at once, and into how many parts the members of a larger set are divided for
        /// that: so it takes a small part of the memory of the set.
        const SORTED_MAX: usize = 1 << 20;
        const PART_COUNT: u64 = 16;
        let part_count = if by_score.len() > SORTED_MAX {
            PART_COUNT
        } else {
            1
        };
        let mut builder = Builder::<MemberScores>::new();
        for part in 0..part_count {
            let members = by_score.iter().map(|it| ((member_hash(it.1), it.1), it.0));
            let is_in_part = |hash: u32| (u64::from(hash) * part_count) >> u32::BITS == part;
            let mut members: Vec<_> = members.filter(|it| is_in_part(it.0.0)).collect();
            members.sort_unstable_by_key(|it| it.0);
            for member in members {
                builder.push(member)?;
                builder.share(pool);
            }
        }
        Ok(Trees {
            by_member: builder.finish_shared(pool),
            by_score,
        })
    }

    /// See [`ZSetValue::upsert`].
    fn upsert(
        &mut self,
        member: &[u8],
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) -> Option<f64> {
        let key = (member_hash(member), member);
        let mut before = None;
        self.by_member.upsert(key, |found| {
            before = found.map(|(_, score)| score);
            let score = decide(before)?;
            if let Some(before) = before {
                self.by_score.remove((before, member));
            }
            self.by_score.insert((score, member));
            Some((key, score))
        });
        before
    }

    /// Removes a range of places, not all.
    fn remove_range(&mut self, range: Range<usize>) -> Garbage {
        /// A rebuild costs as much as removing this fraction of the elements one by one.
        const REBUILT_FROM: usize = 8;
        let mut garbage = Garbage::default();
        // No limit would stop a rebuild under a lifted meter, and the kept members may be large.
        if range.len() > self.by_score.len() / REBUILT_FROM && !Meter::current().is_lifted() {
            let last = range.end - 1;
            if let (Some(first), Some(last)) =
                (self.by_score.at(range.start), self.by_score.at(last))
            {
                let mut kept = Builder::<MemberScores>::new();
                for element in &self.by_member {
                    let key = (element.1, element.0.1);
                    if key < first || key > last {
                        let pushed = kept.push(element);
                        pushed.expect("a part of a tree is in its order");
                    }
                }
                let removed = std::mem::replace(&mut self.by_member, kept.finish());
                garbage = removed.into_garbage();
            }
        } else {
            for (_, member) in self.by_score.range(range.clone()) {
                self.by_member.remove((member_hash(member), member));
            }
        }
        garbage.append(self.by_score.remove_range(range));
        garbage
    }
}

impl Default for ZSetValue {
    fn default() -> Self {
        ZSetValue(Repr::Small(Strip::new()))
    }
}

/// Compares the contents and the representation, because clients can observe both.
impl PartialEq for ZSetValue {
    fn eq(&self, other: &Self) -> bool {
        self.form() == other.form() && self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for ZSetValue {}

impl DataType for ZSetValue {
    const NAME: &'static str = "zset";
    const NUMBER: u8 = 3;

    fn encoding(&self) -> &'static str {
        match self.0 {
            Repr::Small(_) => "listpack",
            Repr::Large(_) => "skiplist",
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
        let by_member = match &self.0 {
            Repr::Small(_) => 0,
            Repr::Large(trees) => trees.by_member.packed_bytes(),
        };
        COLLECTION_BYTES + self.packed_bytes() + by_member
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Repr::Small(strip) => strip.prefetch_head(),
            Repr::Large(shared) => prefetch_shared(shared),
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Small(strip) => strip.heap_bytes(),
            Repr::Large(trees) => {
                let contents = trees.by_score.heap_bytes() + trees.by_member.heap_bytes();
                size_of::<([usize; 2], Trees)>() + contents
            }
        }
    }

    fn rolling_hash(&self) -> u64 {
        match &self.0 {
            Repr::Small(strip) => strip.hash(),
            Repr::Large(trees) => !trees.by_score.hash() ^ trees.by_member.hash().rotate_left(32),
        }
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        hasher.write_u8(self.form());
        hasher.write_u64(self.len() as u64);
        for (member, score) in self.iter() {
            hasher.write_u64(score.to_bits());
            hasher.write_u64(member.len() as u64);
            hasher.write(member);
        }
    }

    fn share(&mut self, pool: &mut Pool) {
        match &mut self.0 {
            Repr::Small(strip) => strip.share(pool),
            Repr::Large(trees) => {
                let trees = Arc::make_mut(trees);
                trees.by_score.share(pool);
                trees.by_member.share(pool);
            }
        }
    }

    fn into_garbage(self) -> Garbage {
        match self.0 {
            // The last owner frees shared contents.
            Repr::Large(trees) => Arc::into_inner(trees).map_or_else(Garbage::default, |trees| {
                let mut garbage = trees.by_score.into_garbage();
                garbage.append(trees.by_member.into_garbage());
                garbage
            }),
            Repr::Small(_) => Garbage::default(),
        }
    }

    type Decoder = ZSetDecoder;

    fn form(&self) -> u8 {
        match self.0 {
            Repr::Small(_) => encoding::FORM_SMALL,
            Repr::Large(_) => encoding::FORM_LARGE,
        }
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self, mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        task.once(|| *writer = Writer::new(Kind::SortedSet));
        // Redis writes the greatest member first.
        task.walk(
            0..self.len(),
            true,
            |part| self.range(part),
            |(member, score)| writer.push(Element::Scored(member, score)),
        );
    }

    fn restore(&mut self, element: Element<'_>) -> bool {
        matches!(element, Element::Scored(member, score) if self.insert(member, score).is_none())
    }
}

/// Members with their scores, from both ends.
pub(crate) enum ZSetIter<'a> {
    Small(StripRange<'a, Scores>),
    Large(TreeIter<'a, Scores>),
}

impl<'a> Iterator for ZSetIter<'a> {
    type Item = (&'a [u8], f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let next = match self {
            ZSetIter::Small(elements) => elements.next(),
            ZSetIter::Large(elements) => elements.next(),
        };
        next.map(|(score, member)| (member, score))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            ZSetIter::Small(elements) => elements.size_hint(),
            ZSetIter::Large(elements) => elements.size_hint(),
        }
    }
}

impl DoubleEndedIterator for ZSetIter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let next = match self {
            ZSetIter::Small(elements) => elements.next_back(),
            ZSetIter::Large(elements) => elements.next_back(),
        };
        next.map(|(score, member)| (member, score))
    }
}

impl ExactSizeIterator for ZSetIter<'_> {}

impl Defrag for ZSetValue {
    fn defrag(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Repr::Small(strip) => strip.defrag(mover),
            Repr::Large(trees) => trees.defrag(mover),
        }
    }
}

defrag_fields!(Trees: by_score, by_member);
