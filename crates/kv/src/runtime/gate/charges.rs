//! Bounds the reads and the memory that one command or script needs for values that can be cold.
//!
//! Replicas differ in their reads, so a script pays for all that any replica might read. These steps have an
//! account of their own, because most take no time and must not shorten a turn.

use std::collections::BTreeSet;

use super::{Call, opens_value, visit_keys};
use crate::data::tree::BACKLOG_BYTES_MIN;
use crate::data::{Value, ValueRef, rolling};
use crate::runtime::facts::Reach;
use crate::runtime::{Budget, CommandSpec, Group, State};
use crate::spill::{READ_BYTES_PER_STEP, READ_STEPS};
use crate::system::{SCRIPT_STEPS_MAX, SPILL};
use crate::work::meter;

/// The values that a cache holds for certain. A script that has opened more pays for each again.
const PAID_BYTES_MAX: usize = 4 << 20;

/// A small value takes the room of its whole bale there.
const VALUE_BYTES_MIN: usize = 16 << 10;

/// The reads of one script.
#[derive(Debug, Default)]
pub(crate) struct DiskCharges {
    steps: u64,
    /// The hashes of the keys whose values it has paid for.
    paid: BTreeSet<u64>,
    paid_bytes: usize,
}

impl DiskCharges {
    /// Charges for a command that is about to run. Returns false if the script must stop.
    pub(crate) fn charge_call(&mut self, state: &State, (spec, database, args): Call<'_>) -> bool {
        if state.setting(&SPILL) == 0 {
            return true;
        }
        visit_keys(spec, args, |at, flags| {
            let key = args[at];
            match state.database(database).raw(key).map(|it| it.value) {
                Some(ValueRef::Whole(value @ (Value::List(_) | Value::Stream(_)))) => {
                    let reads =
                        spec.reach() == Reach::Anywhere && value.data_bytes() > BACKLOG_BYTES_MIN;
                    self.steps += u64::from(reads) * READ_STEPS;
                }
                Some(value) if value.is_eligible() && opens_value(spec, flags, args) => {
                    self.charge_value(rolling::of_bytes(database.into(), key), value.data_bytes());
                }
                _ => {}
            }
        });
        self.steps
            <= state
                .setting(&SCRIPT_STEPS_MAX)
                .max(SCRIPT_STEPS_MAX.default)
    }

    /// Charges for the elements that a command has replied.
    pub(crate) fn charge_reply(&mut self, spec: &CommandSpec, reply: &[u8]) {
        if matches!(spec.group, Group::List | Group::Stream) {
            self.steps += (reply.len() / READ_BYTES_PER_STEP) as u64;
        }
    }

    fn charge_value(&mut self, key_hash: u64, bytes: usize) {
        if !self.paid.insert(key_hash) {
            return;
        }
        self.steps += READ_STEPS.max((bytes / READ_BYTES_PER_STEP) as u64);
        let room_bytes = bytes.max(VALUE_BYTES_MIN);
        self.paid_bytes += room_bytes;
        if self.paid_bytes > PAID_BYTES_MAX {
            (self.paid, self.paid_bytes) = (BTreeSet::from([key_hash]), room_bytes);
        }
    }
}

/// Charges for the copy that a context holds if a value is cold, so that no command opens more than fits.
#[inline]
pub(crate) fn charge_opening(state: &State, budget: Option<&Budget>, value: ValueRef<'_>) {
    if !matches!(value, ValueRef::Packed(_))
        && state.setting(&SPILL) != 0
        && value.is_eligible()
        && let Some(budget) = budget
    {
        budget.charge_passing(value.data_bytes());
    }
}

/// Charges for the read of a key that no argument names. The estimate of a command misses those.
pub(crate) fn charge_unnamed(state: &State, value: &Value) {
    if state.setting(&SPILL) != 0 && value.is_eligible() {
        meter::charge(READ_STEPS as usize);
    }
}
