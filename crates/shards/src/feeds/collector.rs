//! Decides which entries of the shards' outboxes the stream takes next.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;
use crate::state::State;

use super::{FeedId, Item, Mark, Place, Receipt, Shipment};

/// The record beside the stream of a merged feed.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Collector {
    pub place: Place,
    cursors: BTreeMap<ShardId, Cursor>,
    /// The shard and its life, while the stream ends within one of its units. The other shards wait.
    open: Option<(ShardId, u64)>,
}

/// The entries that the stream has taken from one life of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Cursor {
    life: u64,
    number: u64,
    /// True if entries were dropped before their marks were reached. The gap must then show again.
    owes_gap: bool,
}

/// The additions to the stream that a shipment makes.
#[derive(Debug, Default)]
#[must_use]
pub struct Taken<'a> {
    /// True if a gap comes before the items.
    pub has_gap: bool,
    pub items: &'a [Item],
}

impl Collector {
    pub fn new(place: Place) -> Self {
        Collector {
            place,
            cursors: BTreeMap::new(),
            open: None,
        }
    }

    /// Applies an [`Entry::Collect`](super::Entry::Collect).
    pub fn take<'a>(&mut self, state: &State, shipment: &'a Shipment) -> Taken<'a> {
        let (from, life) = (shipment.from, shipment.life);
        if !self.place.is_served(state) || !state.roster().is_current(from, life) {
            return Taken::default();
        }
        let mut cursor = self.cursor(from, life);
        let mut has_gap = self.misses_entries(shipment);
        if has_gap {
            // This cannot wait for the marks: two shards may wait for each other's dropped entries.
            (cursor.number, cursor.owes_gap) = (shipment.oldest - 1, true);
            self.open.take_if(|(shard, _)| *shard == from);
        }
        let items = match self.allows(state, from, &shipment.after) {
            true => items_after(shipment, cursor.number),
            false => &[],
        };
        if let Some(last) = items.last() {
            has_gap |= std::mem::take(&mut cursor.owes_gap);
            cursor.number = shipment.end() - 1;
            self.open = (!last.ends_unit).then_some((from, life));
        }
        self.cursors.insert(from, cursor);
        Taken { has_gap, items }
    }

    /// Returns the receipt for the sender of a shipment.
    pub fn receipt_for(&self, shipment: &Shipment) -> Receipt {
        self.receipt(shipment.feed, shipment.from, shipment.life)
    }

    pub(crate) fn receipt(&self, feed: FeedId, shard: ShardId, life: u64) -> Receipt {
        let number = self.cursor(shard, life).number;
        Receipt { feed, life, number }
    }

    /// Returns true if [`Collector::take`] has an effect.
    pub(crate) fn gains_from(&self, state: &State, shipment: &Shipment) -> bool {
        let number = self.cursor(shipment.from, shipment.life).number;
        self.misses_entries(shipment)
            || (!items_after(shipment, number).is_empty()
                && self.allows(state, shipment.from, &shipment.after))
    }

    /// Returns true if the stream has all entries that must come before the next ones of a shard.
    pub(crate) fn allows(&self, state: &State, from: ShardId, marks: &[Mark]) -> bool {
        // A removed shard has sent everything, and a replaced one sends nothing more.
        let is_over = |shard, life| {
            let listed = state.roster().get(shard);
            listed.is_some_and(|it| it.life >= life) && !state.roster().is_current(shard, life)
        };
        let is_reached = |it: &Mark| self.cursor(it.shard, it.life).number >= it.number;
        self.open
            .is_none_or(|(shard, life)| shard == from || is_over(shard, life))
            && (marks.iter()).all(|it| is_reached(it) || is_over(it.shard, it.life))
    }

    fn misses_entries(&self, shipment: &Shipment) -> bool {
        self.cursor(shipment.from, shipment.life).number < shipment.oldest.saturating_sub(1)
    }

    fn cursor(&self, shard: ShardId, life: u64) -> Cursor {
        let known = self.cursors.get(&shard).filter(|it| it.life == life);
        known.copied().unwrap_or(Cursor {
            life,
            ..Cursor::default()
        })
    }
}

/// Returns the items that follow a number, unless some are missing in between.
fn items_after(shipment: &Shipment, number: u64) -> &[Item] {
    let known_count = number.saturating_add(1).checked_sub(shipment.first);
    let items = known_count.and_then(|count| shipment.items.get(usize::try_from(count).ok()?..));
    items.unwrap_or_default()
}
