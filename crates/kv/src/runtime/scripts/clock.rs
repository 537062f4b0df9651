//! The time that a script sees.
//!
//! Rate limiters name each request by the reply to TIME, so two runs must not share a microsecond.
//! Many runs share the millisecond of an entry. So each takes the microsecond after the last one
//! that a run has used, and the system database keeps that time.

use crate::runtime::{State, WriteContext};
use crate::system::{BUDGET_LEVEL, tables};

/// Returns the time for a run that every replica applies.
pub(super) fn applied_time_us(state: &State) -> u64 {
    later_than(state.time_ms(), last_time_us(state), state)
}

/// Returns the time for a read-only run at this node, whose clock shows `now_ms`.
pub(super) fn served_time_us(state: &State, now_ms: u64) -> u64 {
    let last_us = last_time_us(state).max(state.served_time_us.get());
    state.served_time_us.set(later_than(now_ms, last_us, state));
    state.served_time_us.get()
}

/// Stores the time of an applied run that has ended.
pub(super) fn keep(context: &mut WriteContext<'_>, time_us: u64) {
    if context.feature_level() >= BUDGET_LEVEL {
        context.put(&tables::SCRIPT_TIME, &(), &time_us.cast_signed());
    }
}

fn later_than(now_ms: u64, last_us: u64, state: &State) -> u64 {
    let now_us = now_ms.saturating_mul(1_000);
    match state.feature_level() {
        BUDGET_LEVEL.. => now_us.max(last_us.saturating_add(1)),
        _ => now_us,
    }
}

fn last_time_us(state: &State) -> u64 {
    let time = tables::SCRIPT_TIME.get(state.system(), &());
    time.map_or(0, i64::cast_unsigned)
}
