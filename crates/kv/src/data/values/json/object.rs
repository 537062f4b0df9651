//! Objects: members in order, with an index of names once there are many.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::node::Json;
use super::sequence::{Element, Sequence, Sum};
use super::sharing::{KnownParts, Table};
use super::text::Text;
use crate::data::defrag::defrag_fields;
use crate::data::pool::hash_of_parts;
use crate::data::rolling::{SEEDS, mix};
use crate::work::meter;

/// The most members that are searched one by one.
const UNINDEXED_MAX: usize = 32;

/// The bytes counted for a member's name and its place in the index.
pub(super) const MEMBER_BYTES: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Object(Arc<Parts>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Parts {
    members: Sequence<Member>,
    /// All names in ascending order, or none if there are at most [`UNINDEXED_MAX`].
    index: Sequence<IndexEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// Ascends within an object. Unlike a position, it survives the removal of other members.
    pub(super) ordinal: u64,
    pub(super) name: Text,
    pub(super) value: Json,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IndexEntry {
    name: Text,
    ordinal: u64,
}

impl Object {
    /// Replaces the value of a member, or appends the member.
    #[expect(clippy::disallowed_methods, reason = "the names differ")]
    pub(super) fn insert(&mut self, name: &Text, value: Json) {
        let position = self.find(name).map(|it| it.0);
        let Parts { members, index } = Arc::make_mut(&mut self.0);
        if let Some(position) = position {
            members.update(position, &mut |member| member.value = value.clone());
            return;
        }
        let last = members.at(members.len().saturating_sub(1));
        let member = Member {
            ordinal: last.map_or(0, |last| last.ordinal + 1),
            name: name.clone(),
            value,
        };
        if !index.is_empty()
            && let Err(position) = index.search(|it| it.name.cmp(name))
        {
            index.insert(position, member.index_entry());
        }
        members.insert(members.len(), member);
        if members.len() > UNINDEXED_MAX && index.is_empty() {
            let all = (0..members.len()).filter_map(|position| members.at(position));
            let mut entries: Vec<_> = all.map(Member::index_entry).collect();
            entries.sort_unstable_by(|left, right| left.name.cmp(&right.name));
            *index = Sequence::new(entries);
        }
    }

    /// Removes a member. Returns true if it existed. Unless `keeps_order`, the last member takes
    /// its place.
    pub(super) fn remove(&mut self, name: &Text, keeps_order: bool) -> bool {
        let Some((mut position, &Member { ordinal, .. })) = self.find(name) else {
            return false;
        };
        let Parts { members, index } = Arc::make_mut(&mut self.0);
        let last_position = members.len() - 1;
        if !keeps_order && position < last_position {
            let mut last = members.at(last_position).expect("a member").clone();
            last.ordinal = ordinal;
            if let Ok((entry, _)) = index.search(|it| it.name.cmp(&last.name)) {
                index.update(entry, &mut |entry| entry.ordinal = ordinal);
            }
            members.update(position, &mut |member| member.clone_from(&last));
            position = last_position;
        }
        members.remove(position..position + 1);
        if members.len() <= UNINDEXED_MAX {
            *index = Sequence::default();
        } else if let Ok((position, _)) = index.search(|it| it.name.cmp(name)) {
            index.remove(position..position + 1);
        }
        true
    }

    /// Calls `change` on the value of a member, if it exists.
    pub(super) fn update(&mut self, name: &Text, change: &mut dyn FnMut(&mut Json)) {
        if let Some((position, _)) = self.find(name) {
            let members = &mut Arc::make_mut(&mut self.0).members;
            members.update(position, &mut |member| change(&mut member.value));
        }
    }

    pub(super) fn share(&mut self, known: &mut KnownParts) {
        // An object with another owner is known already.
        if let Some(parts) = Arc::get_mut(&mut self.0) {
            parts.members.share(known);
            parts.index.share(known);
            known.objects.share(self, |it| it.members().address());
        }
    }

    /// Returns the members and the index, unless a clone shares them.
    pub(super) fn into_parts(self) -> Option<(Sequence<Member>, Sequence<IndexEntry>)> {
        Arc::into_inner(self.0).map(|parts| (parts.members, parts.index))
    }

    pub(crate) fn get(&self, name: &Text) -> Option<&Json> {
        self.find(name).map(|(_, member)| &member.value)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.members.len()
    }

    pub(super) fn members(&self) -> &Sequence<Member> {
        &self.0.members
    }

    fn find(&self, name: &Text) -> Option<(usize, &Member)> {
        charge_lookup(self.len(), name);
        let Parts { members, index } = &*self.0;
        if index.is_empty() {
            return members.find(&|member| member.name == *name);
        }
        let (_, entry) = index.search(|it| it.name.cmp(name)).ok()?;
        members.search(|it| it.ordinal.cmp(&entry.ordinal)).ok()
    }
}

fn charge_lookup(member_count: usize, name: &Text) {
    let search_steps = match member_count {
        ..=UNINDEXED_MAX => 2,
        _ => 2 * member_count.ilog2() as usize,
    };
    meter::charge(search_steps + name.len() / 16);
}

impl Member {
    fn index_entry(&self) -> IndexEntry {
        IndexEntry {
            name: self.name.clone(),
            ordinal: self.ordinal,
        }
    }
}

impl Element for Member {
    #[inline]
    fn sum(&self) -> Sum {
        let mut sum = self.value.sum();
        sum.bytes += name_bytes(&self.name);
        sum.hash = mix(sum.hash ^ SEEDS[3], self.name.hash() | 1);
        sum
    }

    fn share(&mut self, known: &mut KnownParts) {
        self.name.share(known);
        self.value.share(known);
    }

    fn identity(&self) -> u64 {
        hash_of_parts([self.ordinal, self.name.hash(), self.value.identity()].into_iter())
    }

    fn chunks(known: &mut KnownParts) -> &mut Table<Sequence<Member>> {
        &mut known.members
    }
}

/// Returns the bytes that a member counts apart from its value.
pub(super) fn name_bytes(name: &Text) -> usize {
    MEMBER_BYTES + name.heap_bytes()
}

impl Element for IndexEntry {
    fn sum(&self) -> Sum {
        let hash = mix(self.name.hash() ^ self.ordinal, SEEDS[1]);
        Sum::of_one(MEMBER_BYTES, hash)
    }

    fn share(&mut self, known: &mut KnownParts) {
        self.name.share(known);
    }

    fn identity(&self) -> u64 {
        self.sum().hash
    }

    fn chunks(known: &mut KnownParts) -> &mut Table<Sequence<IndexEntry>> {
        &mut known.entries
    }
}

/// Collects the members of a new object.
#[derive(Debug, Default)]
pub(crate) struct ObjectBuilder {
    pub(super) members: Vec<Member>,
    /// The position of each name, once there are more than [`UNINDEXED_MAX`].
    positions: BTreeMap<Text, usize>,
}

impl ObjectBuilder {
    /// Appends a member. A repeated name replaces the earlier value in its place.
    #[inline]
    pub(crate) fn push(&mut self, name: Text, value: Json) {
        let ordinal = self.members.len() as u64;
        self.push_member(Member {
            ordinal,
            name,
            value,
        });
    }

    /// Returns false if the name is repeated or the ordinal does not ascend.
    #[inline]
    pub(super) fn push_member(&mut self, member: Member) -> bool {
        let (count, members) = (self.members.len(), &mut self.members);
        charge_lookup(count, &member.name);
        let known = match count {
            ..=UNINDEXED_MAX => members.iter().position(|it| it.name == member.name),
            _ => self.positions.get(&member.name).copied(),
        };
        if let Some(position) = known {
            members[position].value = member.value;
            return false;
        }
        let ascends = members.last().is_none_or(|it| it.ordinal < member.ordinal);
        members.push(member);
        if members.len() > UNINDEXED_MAX {
            let new = members.iter().enumerate().skip(self.positions.len());
            let new = new.map(|(position, member)| (member.name.clone(), position));
            self.positions.extend(new);
        }
        ascends
    }

    pub(crate) fn finish(self) -> Object {
        let mut index = Sequence::default();
        if !self.positions.is_empty() {
            let entries = self.positions.into_values();
            let entries = entries.map(|position| self.members[position].index_entry());
            index = Sequence::new(entries.collect());
        }
        let members = Sequence::new(self.members);
        Object(Arc::new(Parts { members, index }))
    }
}

defrag_fields!(Object: 0);
defrag_fields!(Parts: members, index);
defrag_fields!(Member: name, value);
defrag_fields!(IndexEntry: name);
