//! Chooses the range that a shard gives away.

use crate::balancer::SLOT_WEIGHT;
use crate::message::Order;
use crate::roster::Status;
use crate::slots::{SLOT_COUNT, SlotRange};
use crate::state::State;

use super::host::{Host, Limits};

/// Returns adjacent slots that weigh no more than the order says, and fit into half of the target's room.
/// The other half is for the writes during the move. A leaving shard gives any one slot that fits into all of it.
pub(super) fn choose(
    host: &impl Host,
    order: &Order,
    room_bytes: u64,
    limits: &Limits,
) -> Option<SlotRange> {
    let state = host.state();
    let is_leaving = state.roster().status(state.number()?) == Some(Status::Leaving);
    let home = state
        .home()
        .filter(|_| state.slots().count() > 1 || !is_leaving);
    let local = host.local();
    let movable_bytes = local.figures.bytes.saturating_sub(local.fixed_bytes);
    let spare_count = spare_slot_count(state, local.fixed_bytes > movable_bytes)?;
    let start = start(state, order, movable_bytes, spare_count)?;
    let above = state.slots().slots().skip_while(|slot| *slot < start);
    let below = state.slots().slots().take_while(|slot| *slot < start);
    let mut range: Option<SlotRange> = None;
    let (mut key_count, mut bytes) = (0, 0);
    for slot in above.chain(below) {
        let slot_count = range.map_or(0, |range| u64::from(range.count())) + 1;
        if slot_count > spare_count.into() {
            break;
        }
        let bytes_max = match (range, order.weight.checked_sub(slot_count * SLOT_WEIGHT)) {
            (None, _) if is_leaving => room_bytes.saturating_sub(1),
            (None, weight) => weight?.min(room_bytes / 2),
            (Some(range), Some(weight)) if range.last() + 1 == slot => {
                weight.min(room_bytes / 2).min(limits.range_bytes)
            }
            (Some(_), _) => break,
        };
        let size = host.measure(slot, bytes_max.saturating_sub(bytes));
        let stays = home == Some(slot) || (size.is_pinned && !is_leaving);
        let has_too_many = range.is_some() && key_count + size.key_count > limits.range_keys;
        if stays || has_too_many || bytes + size.bytes > bytes_max {
            match range {
                Some(_) => break,
                None => continue,
            }
        }
        (key_count, bytes) = (key_count + size.key_count, bytes + size.bytes);
        range = Some(SlotRange::new(range.map_or(slot, SlotRange::first), slot));
    }
    range
}

/// Returns the number of slots that a shard may give away, if it may give any. If most of its data belongs to no slot,
/// it keeps half of an even share. Giving all would relieve it of little, and leave all their load to the others.
fn spare_slot_count(state: &State, is_mostly_fixed: bool) -> Option<u16> {
    let staying = state
        .roster()
        .shards()
        .filter(|it| it.1.status != Status::Leaving);
    let kept_count =
        usize::from(is_mostly_fixed) * usize::from(SLOT_COUNT) / (2 * staying.count().max(1));
    (state.slots().count().checked_sub(kept_count as u16)).filter(|it| *it > 0)
}

/// Returns the slot from which the search goes upwards.
///
/// An order can take many moves. The first starts so far below the end of a range that the later ones
/// reach that end. So the target gets one long range, even if the source serves several targets in turn.
fn start(state: &State, order: &Order, bytes: u64, count_max: u16) -> Option<u16> {
    let is_targets = |slot: u16| slot < SLOT_COUNT && state.map().owner(slot) == order.to;
    let ranges = || state.slots().ranges().iter();
    if let Some(range) = ranges().find(|it| it.first() > 0 && is_targets(it.first() - 1)) {
        return Some(range.first());
    }
    let range = ranges().max_by_key(|it| (is_targets(it.last() + 1), it.count()))?;
    let slot_weight = SLOT_WEIGHT + bytes / u64::from(state.slots().count());
    let count = (order.weight / slot_weight).clamp(1, range.count().min(count_max).into()) as u16;
    Some(range.last() + 1 - count)
}
