//! The time that a script sees.
//!
//! Rate limiters name each request by the reply to TIME, so two runs must not share a microsecond.
//! Many runs share the millisecond of an entry. So each takes the microsecond after the last one
//! that a run has used, and the system database keeps that time.

use crate::budget::BUDGET_LEVEL;
use crate::context::WriteContext;
use crate::database::Expiry;
use crate::events::KeyEvent;
use crate::store::{SYSTEM_DATABASE, Store};
use crate::types::{StringValue, Variant as _};

const KEY: &[u8] = b"script-time";

/// Returns the time for a run that every replica applies.
pub(super) fn applied_time_us(store: &Store) -> u64 {
    later_than(store.time_ms(), last_time_us(store), store)
}

/// Returns the time for a read-only run at this node, whose clock shows `now_ms`.
pub(super) fn served_time_us(store: &Store, now_ms: u64) -> u64 {
    let last_us = last_time_us(store).max(store.served_time_us.get());
    store.served_time_us.set(later_than(now_ms, last_us, store));
    store.served_time_us.get()
}

/// Stores the time of an applied run that has ended.
pub(super) fn keep(context: &mut WriteContext<'_>, time_us: u64) {
    if context.feature_level() >= BUDGET_LEVEL {
        let time = StringValue::from_integer(time_us.cast_signed());
        let mut system = context.in_database(SYSTEM_DATABASE);
        system.set(KeyEvent::SET, KEY, time, Expiry::Clear);
    }
}

fn later_than(now_ms: u64, last_us: u64, store: &Store) -> u64 {
    let now_us = now_ms.saturating_mul(1_000);
    match store.feature_level() {
        BUDGET_LEVEL.. => now_us.max(last_us.saturating_add(1)),
        _ => now_us,
    }
}

fn last_time_us(store: &Store) -> u64 {
    let entry = store.database(SYSTEM_DATABASE).raw(KEY);
    let time = entry.and_then(|entry| StringValue::of(&entry.value)?.as_integer());
    time.map_or(0, i64::cast_unsigned)
}
