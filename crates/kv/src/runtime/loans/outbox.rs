//! The pieces that wait for another shard's confirmation, the bundle that is arriving, and a home's recalls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shards::loans::{Kept, PIECE_BYTES_MAX, Piece, Recall};
use shards::{ShardId, SlotSet};

use super::{Item, Loans, Packer, change_pair, decode, encode};
use crate::runtime::State;
use crate::system::{System, tables};

/// The time for which recalled slots stay at home: for a command that counts or lists their keys, and for a move or
/// a flush. The latter two end the recall themselves.
pub(crate) const COUNT_GRACE_MS: u64 = 50;
pub(crate) const LONG_GRACE_MS: u64 = 1_000;

/// While counts follow each other, the log's time alternates between turns of this length for loans and for counts.
const TURN_MS: u64 = 250;

/// The index of the pieces for one shard.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// The number and the size of each piece, and true if it ends its bundle.
    pieces: VecDeque<(u64, usize, bool)>,
    bytes: usize,
    /// The number up to which the pieces are set aside, or 0, and their part of the bytes.
    aside: u64,
    aside_bytes: usize,
}

impl Outbox {
    pub(super) fn all_of(system: System<'_>) -> BTreeMap<ShardId, Outbox> {
        let mut outboxes = BTreeMap::<ShardId, Outbox>::new();
        for (name, entry) in tables::LOAN_PIECES.entries(system) {
            if let Some(((peer, _), piece)) =
                (borsh::from_slice::<(ShardId, u64)>(name).ok()).zip(decode(entry))
            {
                outboxes.entry(peer).or_default().push(&piece);
            }
        }
        for (peer, outbox) in &mut outboxes {
            outbox.pieces.make_contiguous().sort_unstable();
            let aside = tables::LOAN_ASIDE.entry(system, &encode(peer));
            outbox.set_aside(aside.and_then(decode).unwrap_or(0));
        }
        outboxes
    }

    /// Counts the pieces up to a number.
    fn count_to(&self, number: u64) -> usize {
        self.pieces.partition_point(|it| it.0 <= number)
    }

    fn set_aside(&mut self, number: u64) {
        let pieces = self.pieces.range(..self.count_to(number));
        (self.aside, self.aside_bytes) = (number, pieces.map(|it| it.1).sum());
    }

    fn push(&mut self, piece: &Piece) {
        self.bytes += piece.bytes.len();
        self.pieces
            .push_back((piece.number, piece.bytes.len(), piece.ends_bundle));
    }
}

impl Loans {
    /// Returns the numbers of the unconfirmed pieces for a shard that are above `after`.
    pub(crate) fn numbers(&self, peer: ShardId, after: u64) -> impl Iterator<Item = u64> {
        self.outboxes.get(&peer).into_iter().flat_map(move |it| {
            it.pieces
                .range(it.count_to(after)..)
                .map(|(number, ..)| *number)
        })
    }

    pub(crate) fn unconfirmed_bytes(&self, peer: ShardId) -> usize {
        self.outboxes.get(&peer).map_or(0, |it| it.bytes)
    }

    pub(crate) fn kept(&self, peer: ShardId) -> Kept {
        self.outboxes.get(&peer).map_or(Kept::default(), |it| Kept {
            aside: it.aside,
            oldest: self.numbers(peer, it.aside).next(),
            bytes: it.bytes - it.aside_bytes,
        })
    }

    /// Returns the slots that this home must not lend now.
    pub(crate) fn recalled_slots(&self, time_ms: u64) -> Option<&SlotSet> {
        let recall = &self.pairs.get(&ShardId::FIRST)?.recall;
        let is_in_force = time_ms < recall.since_ms.saturating_add(recall.grace_ms)
            || self.lends_any(&recall.slots);
        is_in_force.then_some(&recall.slots)
    }
}

pub(crate) fn piece(system: System<'_>, peer: ShardId, number: u64) -> Option<Piece> {
    decode(tables::LOAN_PIECES.entry(system, &encode(&(peer, number)))?)
}

/// Turns the encoded bytes of a bundle into pieces. It keeps the last one back until the bundle is done.
pub(crate) fn store_pieces(state: &mut State, peer: ShardId, packer: &mut Packer) {
    let end = match packer.is_done() {
        true => packer.bytes.len(),
        false => packer.bytes.len().saturating_sub(1) / PIECE_BYTES_MAX * PIECE_BYTES_MAX,
    };
    let time_ms = state.time_ms().min(packer.time_ms.unwrap_or(u64::MAX));
    for start in (0..end).step_by(PIECE_BYTES_MAX) {
        let bytes = packer.bytes[start..end.min(start + PIECE_BYTES_MAX)].to_vec();
        let is_first = !std::mem::replace(&mut packer.has_begun, true);
        let place = (is_first, start + bytes.len() == packer.bytes.len());
        let piece = change_pair(state, peer, |it, shards| {
            it.piece(shards, time_ms, place, bytes)
        });
        let name = encode(&(peer, piece.number));
        state.set_record(&tables::LOAN_PIECES, &name, Some(&encode(&piece)));
        state.loans.outboxes.entry(peer).or_default().push(&piece);
    }
    packer.bytes.drain(..end);
}

/// Sends one small item to a shard.
pub(crate) fn tell(state: &mut State, peer: ShardId, item: Item) {
    let mut packer = Packer::default();
    packer.push(item);
    packer.step();
    store_pieces(state, peer, &mut packer);
}

/// Sets all pieces for a shard aside, unless some are already.
pub(crate) fn set_aside(state: &mut State, peer: ShardId) {
    if let Some(outbox) = state.loans.outboxes.get_mut(&peer)
        && let Some(&(number, ..)) = outbox.pieces.back()
        && outbox.aside == 0
    {
        outbox.set_aside(number);
        state.set_record(&tables::LOAN_ASIDE, &encode(&peer), Some(&encode(&number)));
    }
}

/// Drops the pieces that are aside, if they end with this number.
pub(crate) fn drop_aside(state: &mut State, peer: ShardId, number: u64) {
    let outbox = state.loans.outboxes.get_mut(&peer);
    if let Some(outbox) = outbox.filter(|it| number != 0 && it.aside == number) {
        outbox.set_aside(0);
        state.set_record(&tables::LOAN_ASIDE, &encode(&peer), None);
        drop_pieces(state, peer, number);
    }
}

/// Drops the whole bundles up to a number, unless they are aside. A restored receiver needs a bundle from its beginning.
pub(crate) fn drop_pieces(state: &mut State, peer: ShardId, number: u64) {
    let Some(outbox) = state.loans.outboxes.get_mut(&peer) else {
        return;
    };
    let first = outbox.count_to(outbox.aside);
    let mut taken = outbox
        .pieces
        .range(first..outbox.count_to(number).max(first));
    let count = taken.rposition(|it| it.2).map_or(0, |it| it + 1);
    let dropped = Vec::from_iter(outbox.pieces.drain(first..first + count));
    outbox.bytes -= dropped.iter().map(|it| it.1).sum::<usize>();
    for (number, ..) in dropped {
        state.set_record(&tables::LOAN_PIECES, &encode(&(peer, number)), None);
    }
}

/// Keeps a piece that this shard has taken. Returns its bundle if that is complete.
pub(crate) fn join_piece(state: &mut State, peer: ShardId, piece: &Piece) -> Option<Vec<u8>> {
    let (table, name) = (&tables::LOAN_ARRIVING, encode(&peer));
    if piece.begins_bundle {
        // The sender may have been restored in the middle of another one.
        state.set_record(table, &name, None);
    }
    if !piece.ends_bundle {
        state.extend_record(table, &name, &piece.bytes);
        return None;
    }
    let mut bundle = table.get(state.system(), &name).unwrap_or_default();
    state.set_record(table, &name, None);
    bundle.extend_from_slice(&piece.bytes);
    Some(bundle)
}

/// Asks for the lent keys of some slots, and keeps those slots at home for a while.
pub(crate) fn recall(state: &mut State, slots: &SlotSet, grace_ms: u64) {
    let (known, time_ms) = (
        state.loans.recalled_slots(state.time_ms()).cloned(),
        state.time_ms(),
    );
    let new = slots.without(known.as_ref().unwrap_or(&SlotSet::default()));
    change_pair(state, ShardId::FIRST, |pair, _| {
        if known.is_none() {
            pair.recall = Recall::default();
        }
        let recall = &mut pair.recall;
        recall.slots.extend(new.ranges().iter().copied());
        (recall.grace_ms, recall.since_ms) = (recall.grace_ms.max(grace_ms), time_ms);
    });
    let loans = state.loans.lent.within(new.ranges());
    for borrower in BTreeSet::from_iter(loans.map(|(_, loan, _)| loan.borrower())) {
        tell(state, borrower, Item::Recall(new.clone()));
    }
}

/// Recalls for a command that counts or lists keys, unless it is the turn of the loans. Its relay then asks again.
///
/// An operation may need the keys of several homes at once. Their clocks agree, so they have the same turns.
pub(crate) fn recall_for_count(state: &mut State, slots: &SlotSet) {
    let last = state.loans.pairs.get(&ShardId::FIRST).map(|it| &it.recall);
    let ended_ms = last.map_or(0, |it| it.since_ms.saturating_add(it.grace_ms));
    let follows_another = state.time_ms().saturating_sub(ended_ms) < TURN_MS;
    if !(follows_another && (state.time_ms() / TURN_MS).is_multiple_of(2)) {
        recall(state, slots, COUNT_GRACE_MS);
    }
}

/// Ends the long grace of a range that has departed. A count would otherwise extend it to all slots.
pub(crate) fn shorten_recall(state: &mut State) {
    if state.feature_level() >= levels::SHORT_RECALLS
        && state.loans.recalled_slots(state.time_ms()).is_some()
    {
        change_pair(state, ShardId::FIRST, |pair, _| {
            pair.recall.grace_ms = COUNT_GRACE_MS
        });
    }
}

/// Lets a home lend again at once, if no key is on its way back.
pub(crate) fn end_recall(state: &mut State) {
    if (state.loans.recalled_slots(state.time_ms()))
        .is_some_and(|slots| !state.loans.lends_any(slots))
    {
        change_pair(state, ShardId::FIRST, |pair, _| {
            pair.recall = Recall::default()
        });
    }
}
