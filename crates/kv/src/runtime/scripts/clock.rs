//! The time that a script sees. It is a wall time.
//!
//! Rate limiters name each request by the reply to TIME, so two runs must not share a microsecond.
//! Many runs share the millisecond of an entry. So each takes the microsecond after the last one
//! that a run has used, and the system database keeps that time.
//!
//! The first shard can *reserve* a time for all further attempts of a script, which may then use a key of
//! any shard. So with shards, reserved times are odd, and all others even.

use crate::runtime::{State, WriteContext};
use crate::system::tables;
use crate::work::meter;

/// The longest that the time of scripts waits for clocks that were set back.
const WAIT_US_MAX: u64 = 1_000_000;

/// Lets the time of scripts go back with the clocks. It would otherwise stand still until they have caught up.
pub(in crate::runtime) fn follow_skew(state: &mut State) {
    let now_us = state.skew().to_wall(state.time_ms()).saturating_mul(1_000);
    let is_ahead = |time_us: u64| time_us.saturating_sub(now_us) > WAIT_US_MAX;
    if is_ahead(last_time_us(state)) {
        state.set_record(&tables::SCRIPT_TIME, &(), None);
    }
    if (tables::RESERVED_TIME.get(state.system(), &())).is_some_and(is_ahead) {
        state.set_record(&tables::RESERVED_TIME, &(), None);
    }
    if is_ahead(state.served_time_us.get()) {
        state.served_time_us.set(0);
    }
}

/// Returns the time for a run that every replica applies.
pub(super) fn applied_time_us(state: &State) -> u64 {
    let time_us = later_than(state.time_ms(), last_time_us(state), state);
    match state.shards().is_sharded() && state.feature_level() >= levels::DRAWS {
        true => time_us.saturating_add(time_us % 2),
        false => time_us,
    }
}

/// Returns a time that no other run in any shard gets, if this is the first shard. No journal undoes this.
pub(super) fn reserve_time_us(state: &mut State) -> Option<u64> {
    if !state.shards().is_first() {
        return None;
    }
    let last_us = tables::RESERVED_TIME.get(state.system(), &()).unwrap_or(0);
    let time_us = applied_time_us(state).max(last_us.saturating_add(1)) | 1;
    state.set_record(&tables::RESERVED_TIME, &(), Some(&time_us));
    Some(time_us)
}

/// Returns the time for a read-only run at this node, whose clock shows `now_ms`.
pub(super) fn served_time_us(state: &State, now_ms: u64) -> u64 {
    let last_us = last_time_us(state).max(state.served_time_us.get());
    state.served_time_us.set(later_than(now_ms, last_us, state));
    state.served_time_us.get()
}

/// Stores the time of an applied run that has ended.
pub(super) fn keep(context: &mut WriteContext<'_>, time_us: u64) {
    if context.feature_level() >= levels::BUDGET {
        // Other runs may have passed a reserved time.
        let time_us = time_us.max(meter::free(|| last_time_us(context.state())));
        context.put(&tables::SCRIPT_TIME, &(), &time_us.cast_signed());
    }
}

fn later_than(now_ms: u64, last_us: u64, state: &State) -> u64 {
    let now_us = state.skew().to_wall(now_ms).saturating_mul(1_000);
    match state.feature_level() {
        levels::BUDGET.. => now_us.max(last_us.saturating_add(1)),
        _ => now_us,
    }
}

fn last_time_us(state: &State) -> u64 {
    let time = tables::SCRIPT_TIME.get(state.system(), &());
    time.map_or(0, i64::cast_unsigned)
}
