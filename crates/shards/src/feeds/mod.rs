//! *Merged feeds*: one stream that has the changes of all shards.
//!
//! The definitions belong to the [common state](crate::common), so every shard records its own changes.
//! The shard that serves the stream's key is the feed's *collector*. Each other shard numbers its entries in an
//! *outbox*, and its leader sends them as [`Shipment`]s. The collector's log takes each number once and in
//! order. Its [`Collector`] record travels with the stream's slot.
//!
//! # Order
//!
//! A range arrives with *marks*: the last number of its source, and the marks that the source still waits for.
//! The collector takes the target's later entries only after those numbers. So the changes of a key keep
//! their order, and no move waits for the collector. The range also brings its source's [`Definitions`], because
//! its target may not have copied them yet. So a feed that has one change of a key has all later ones.
//! Lent and returned keys bring the same marks.
//!
//! # Gaps
//!
//! A full outbox drops its oldest entries. A replaced shard may have lost changes, or undone them. In both cases
//! the stream gets an entry that tells its readers to scan. That entry follows all older entries, because
//! they would overwrite the result of the scan.

mod collector;

use std::collections::BTreeMap;
use std::ops::Range;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;
use crate::state::{Route, Standing, State, Transfer};

pub use self::collector::{Collector, Taken};

/// The identity of a feed: the version of the common state that first had it.
pub type FeedId = u64;

/// The feeds of a shard, as its agent reads them.
pub trait Stored {
    fn progress(&self) -> &Progress;

    /// Returns true if the key of a stream is [lent](crate::loans), so that its home cannot create it yet.
    fn is_lent(&self, _place: &Place) -> bool {
        false
    }

    /// Returns the feeds that this shard knows, each with the place of its stream.
    fn places(&self) -> Vec<(FeedId, &Place)>;

    /// Returns the numbers of the entries in an outbox. The first entry ever has number 1.
    fn numbers(&self, feed: FeedId) -> Range<u64>;

    /// Returns the entries of an outbox from a number on. One above `bytes_max` is shortened, and says so.
    fn items(
        &self,
        feed: FeedId,
        first: u64,
        bytes_max: usize,
    ) -> Box<dyn Iterator<Item = Item> + '_>;
}

/// The key of a feed's stream.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Place {
    pub database: u8,
    pub name: Vec<u8>,
    pub slot: u16,
}

impl Place {
    /// Returns true if the key is in a database of this shard.
    pub fn is_held(&self, state: &State) -> bool {
        match self.database {
            0 => state.slots().contains(self.slot),
            _ => state.is_first(),
        }
    }

    pub fn is_served(&self, state: &State) -> bool {
        state.standing() == Standing::Open && self.is_held(state)
    }

    /// Returns true if the key has departed, and this shard still has it.
    pub fn has_departed(&self, state: &State) -> bool {
        let departed = state.transfer().and_then(Transfer::departed);
        self.database == 0 && departed.is_some_and(|range| range.contains(self.slot))
    }

    /// Returns the shard that serves the key, as far as this one knows.
    pub(crate) fn owner(&self, state: &State) -> Option<ShardId> {
        match state.route(self.slot) {
            _ if self.database != 0 => Some(ShardId::FIRST),
            Route::Here => state.number(),
            Route::Arriving(owner) | Route::Elsewhere(owner) => Some(owner),
            Route::Nowhere => None,
        }
    }
}

/// An entry of a shard's log that concerns merged feeds. A repeated or outdated one has no effect.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Entry {
    /// Appends another shard's entries to the stream.
    Collect(Shipment),
    /// Moves entries from the collector's own outbox to the stream.
    Drain(FeedId),
    /// Drops the entries that the collector has taken.
    Confirm(Receipt),
}

impl Entry {
    /// Returns `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Entry> {
        borsh::from_slice(bytes).ok()
    }
}

/// Consecutive entries of one outbox.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Shipment {
    pub feed: FeedId,
    pub from: ShardId,
    pub(crate) life: u64,
    /// The oldest number that the outbox still has.
    pub(crate) oldest: u64,
    /// The number of the first item.
    pub(crate) first: u64,
    /// The entries of other shards that must come first.
    pub(crate) after: Vec<Mark>,
    pub(crate) items: Vec<Item>,
}

impl Shipment {
    /// Returns the number after that of the last item.
    pub(crate) fn end(&self) -> u64 {
        self.first.saturating_add(self.items.len() as u64)
    }

    pub(crate) fn ends_unit(&self) -> bool {
        self.items.last().is_none_or(|item| item.ends_unit)
    }
}

/// One entry of a feed, on its way.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Item {
    /// Each name, followed by its value.
    pub fields: Vec<Vec<u8>>,
    /// True for the last entry of a command, transaction or script.
    pub ends_unit: bool,
}

impl Item {
    /// Returns the encoded size.
    pub fn bytes(&self) -> usize {
        5 + self.fields.iter().map(|it| 4 + it.len()).sum::<usize>()
    }
}

/// The last number that a collector has taken from one life of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Receipt {
    pub feed: FeedId,
    pub(crate) life: u64,
    pub(crate) number: u64,
}

/// An entry of another shard's outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Mark {
    shard: ShardId,
    life: u64,
    number: u64,
}

/// The treatment of a shard's own changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Role {
    /// They go to the outbox, and from there to another shard.
    #[default]
    Sends,
    /// The stream is here, but they wait in the outbox behind earlier entries.
    Queues,
    /// They go straight to the stream.
    Appends,
    /// A client's key has the stream's name, so the feed records nothing. Its creator deletes it.
    Void,
}

/// The record beside the entries of an outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outbox {
    pub role: Role,
    /// The life of this shard that has numbered the entries.
    life: u64,
    /// The epoch of the last grant that has caused a gap.
    grant_epoch: u64,
    /// Each mark, behind the first own number that must follow it. Those numbers ascend.
    waits: Vec<(u64, Mark)>,
}

impl Outbox {
    /// Returns true if the shard has begun a new life. The caller then drops the entries, and their numbers.
    pub fn follow_life(&mut self, state: &State) -> bool {
        let is_new = self.life != state.life();
        if is_new {
            (self.life, self.grant_epoch, self.waits) = (state.life(), 0, Vec::new());
        }
        is_new
    }

    /// Returns true if a lost shard has been replaced since the last call. The caller then adds a gap.
    pub fn follow_grant(&mut self, state: &State) -> bool {
        let is_new = state.standing() == Standing::Open && self.grant_epoch < grant_epoch(state);
        if is_new {
            self.grant_epoch = grant_epoch(state);
        }
        is_new
    }

    /// Makes all later entries wait for some marks. Keeps one mark for each shard and own number.
    fn wait_for(&mut self, marks: impl Iterator<Item = Mark>, numbers: &Range<u64>) {
        let mut latest = BTreeMap::new();
        let new = marks.map(|mark| (numbers.end, mark));
        for (from, mark) in self.waits.drain(..).chain(new) {
            let known = latest.entry((from.max(numbers.start), mark.shard));
            let known: &mut Mark = known.or_insert(mark);
            if (mark.life, mark.number) > (known.life, known.number) {
                *known = mark;
            }
        }
        self.waits = Vec::from_iter(latest.into_iter().map(|((from, _), mark)| (from, mark)));
    }

    fn marks_before(&self, number: u64) -> Vec<Mark> {
        let waits = self.waits.iter().filter(|(from, _)| *from <= number);
        waits.map(|(_, mark)| *mark).collect()
    }
}

/// A shard's replicated state of all merged feeds, apart from their definitions and entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Progress {
    pub outboxes: BTreeMap<FeedId, Outbox>,
    pub collectors: BTreeMap<FeedId, Collector>,
    /// The definitions that a range has brought. They hold until this shard's common state is as new.
    pub early: Option<Definitions>,
}

/// The encoded definitions of all feeds in one version of the common state.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Definitions {
    pub version: u64,
    pub bytes: Vec<u8>,
}

/// The part of a source's [`Progress`] that goes with a departed range.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
struct Handover {
    marks: BTreeMap<FeedId, Vec<Mark>>,
    collectors: BTreeMap<FeedId, Collector>,
    definitions: Definitions,
}

impl Progress {
    /// Returns an empty state if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Progress {
        borsh::from_slice(bytes).unwrap_or_default()
    }

    /// Returns the record of an outbox, and creates it if need be.
    pub fn outbox(&mut self, state: &State, feed: FeedId) -> &mut Outbox {
        self.outboxes.entry(feed).or_insert_with(|| Outbox {
            life: state.life(),
            grant_epoch: grant_epoch(state) * u64::from(state.standing() == Standing::Open),
            ..Outbox::default()
        })
    }

    /// Takes the bytes of [`handover`] when their range opens.
    pub fn take_over(&mut self, state: &State, stored: &dyn Stored, bytes: &[u8]) {
        let handover: Handover = borsh::from_slice(bytes).unwrap_or_default();
        for (feed, marks) in handover.marks {
            let others = marks.into_iter();
            let others = others.filter(|it| Some(it.shard) != state.number());
            self.outbox(state, feed)
                .wait_for(others, &stored.numbers(feed));
        }
        self.collectors.extend(handover.collectors);
        let known = self.early.take().into_iter().chain([handover.definitions]);
        self.early = known.max_by_key(|it| it.version);
    }

    /// Applies an [`Entry::Confirm`] to an outbox with these numbers. Returns the count of entries to drop.
    pub fn confirm(&mut self, receipt: Receipt, numbers: &Range<u64>) -> usize {
        let outbox = self.outboxes.get_mut(&receipt.feed);
        // A lower number may stand for a gap, which the collector takes before its marks.
        let is_new =
            |it: &&mut Outbox| it.life == receipt.life && numbers.contains(&receipt.number);
        outbox.filter(is_new).map_or(0, |outbox| {
            outbox.waits.retain(|(from, _)| *from > receipt.number);
            (receipt.number + 1 - numbers.start) as usize
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        crate::encode(self)
    }

    /// Returns true if the collector is here, and takes this shard's entry with this number next.
    pub fn may_append(&self, state: &State, feed: FeedId, number: u64) -> bool {
        let both = self.collectors.get(&feed).zip(self.outboxes.get(&feed));
        both.zip(state.number())
            .is_some_and(|((collector, outbox), own)| {
                collector.allows(state, own, &outbox.marks_before(number))
            })
    }
}

/// Encodes what the target of a departed range needs to continue the feeds. Returns nothing without feeds.
pub fn handover(state: &State, stored: &dyn Stored, definitions: Definitions) -> Vec<u8> {
    let mut collectors = stored.progress().collectors.clone();
    collectors.retain(|_, it| it.place.has_departed(state));
    encode_handover(state, stored, definitions, collectors)
}

/// Does the same for keys that are [lent](crate::loans) or returned. No stream is among them.
pub fn handover_of_loans(state: &State, stored: &dyn Stored, definitions: Definitions) -> Vec<u8> {
    encode_handover(state, stored, definitions, BTreeMap::new())
}

fn encode_handover(
    state: &State,
    stored: &dyn Stored,
    definitions: Definitions,
    collectors: BTreeMap<FeedId, Collector>,
) -> Vec<u8> {
    let progress = stored.progress();
    let Some(shard) = state.number().filter(|_| *progress != Progress::default()) else {
        return Vec::new();
    };
    let marks = progress.outboxes.iter().map(|(feed, outbox)| {
        let (life, number) = (outbox.life, stored.numbers(*feed).end - 1);
        let mut marks = outbox.marks_before(u64::MAX);
        marks.push(Mark {
            shard,
            life,
            number,
        });
        (*feed, marks)
    });
    crate::encode(&Handover {
        marks: marks.collect(),
        collectors,
        definitions,
    })
}

/// Packs the entries of an outbox from number `first` on. It ends with a whole unit if one fits into `bytes_max`.
pub fn shipment(
    state: &State,
    stored: &dyn Stored,
    (feed, first): (FeedId, u64),
    (bytes_max, item_bytes_max): (usize, usize),
) -> Option<Shipment> {
    let outbox = stored.progress().outboxes.get(&feed)?;
    // The earlier entries must not wait for a later mark, whose entry may wait for them.
    let next_wait = outbox.waits.iter().find(|(from, _)| *from > first);
    let count_max = next_wait.map_or(usize::MAX, |(from, _)| (from - first) as usize);
    let (mut items, mut bytes) = (Vec::new(), 0);
    for item in stored.items(feed, first, item_bytes_max).take(count_max) {
        bytes += item.bytes();
        if bytes > bytes_max && !items.is_empty() {
            break;
        }
        items.push(item);
    }
    if let Some(last) = items.iter().rposition(|item| item.ends_unit) {
        items.truncate(last + 1);
    }
    Some(Shipment {
        feed,
        from: state.number()?,
        life: outbox.life,
        oldest: stored.numbers(feed).start,
        first,
        after: outbox.marks_before(first),
        items,
    })
}

fn grant_epoch(state: &State) -> u64 {
    let listed = state.number().and_then(|own| state.roster().get(own));
    listed.map_or(0, |shard| shard.grant.epoch)
}

/// A message about merged feeds.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Note {
    Shipment(Shipment),
    Receipt(Receipt),
    /// Asks the collector's leader whether the feed has got its stream.
    Ask {
        token: u64,
        place: Place,
    },
    Answer {
        token: u64,
        is_void: bool,
    },
}
