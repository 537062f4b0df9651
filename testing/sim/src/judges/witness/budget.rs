//! Decides which units must be stopped, and which must not.
//!
//! The model does not know the product's charges. It has a floor that any charge must reach, and a
//! ceiling that no sensible charge does. Between the two, the replicas decide.

use std::collections::BTreeSet;

use crate::judges::model::integer;
use crate::judges::model::size::{OPAQUE_BYTES_MAX, Size};
use crate::judges::witness::keyspace::{Call, Keyspace, Kind};
use crate::judges::witness::ledger::Record;

/// The name of the property.
pub(super) const PROPERTY: &str = "budget";

/// More than an argument costs, apart from its bytes.
const ARGUMENT: Cost = Cost {
    steps: 40,
    bytes: 256,
};

/// More than a script needs to call a command, or to start.
const SCRIPT_CALL: Cost = Cost {
    steps: 150,
    bytes: 512,
};

/// More than an entry of a feed costs, apart from its value.
const FEED_ENTRY: Cost = Cost {
    steps: 100,
    bytes: 400,
};

/// More than the steps of visiting an element, and of a turn of a script's loop.
const ELEMENT_STEPS: u64 = 12;
const TURN_STEPS: u64 = 2;

/// Fewer than the bytes that a step handles.
const BYTES_PER_STEP: u64 = 8;

#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    steps: u64,
    bytes: u64,
}

/// The settings at one point of the log.
#[derive(Debug)]
pub(super) struct Budget {
    steps: u64,
    bytes: u64,
    /// `None` while scripts have the limit of commands.
    script_steps: Option<u64>,
}

impl Default for Budget {
    /// Returns no limits. No client comes near the product's defaults.
    fn default() -> Budget {
        Budget {
            steps: u64::MAX,
            bytes: u64::MAX,
            script_steps: None,
        }
    }
}

impl Budget {
    /// Takes a setting of CONFIG SET.
    pub(super) fn set(&mut self, name: &[u8], value: u64) {
        match name {
            b"command-steps-max" => self.steps = value,
            b"command-bytes-max" => self.bytes = value,
            b"script-steps-max" => self.script_steps = Some(value),
            _ => {}
        }
    }

    /// Returns the size of a unit's entries in feeds, beyond which they omit old values.
    pub(super) fn old_values_bytes_max(&self) -> u64 {
        self.steps.min(self.bytes) / 2
    }

    /// Returns true if these calls may exceed the budget. `turns` is set if a script makes them.
    /// `feeds` has the VALUES of each feed.
    pub(super) fn may_stop<'a>(
        &self,
        calls: impl IntoIterator<Item = &'a Call<'a>>,
        turns: Option<u64>,
        feeds: &[u64],
        model: &Keyspace,
    ) -> bool {
        let overhead = turns.map_or(Cost::default(), |_| SCRIPT_CALL);
        let mut steps = overhead.steps + turns.unwrap_or(0) * TURN_STEPS;
        let mut bytes = overhead.bytes;
        for call in calls {
            let (words, keys) = (call.args.len() as u64 + 1, named_size([call], model));
            let touched = keys.most + added_bytes(call);
            steps += overhead.steps + words * ARGUMENT.steps;
            steps += keys.elements * ELEMENT_STEPS + touched / BYTES_PER_STEP;
            bytes += overhead.bytes + words * ARGUMENT.bytes + 2 * touched;
            for values_bytes in feeds.iter().filter(|_| call.kind == Kind::Write) {
                // A write has at most one event for each of its words.
                let value_bytes = touched.min(*values_bytes);
                steps += words * (FEED_ENTRY.steps + value_bytes);
                bytes += words * (FEED_ENTRY.bytes + 2 * value_bytes);
            }
        }
        steps > self.steps_max(turns) || bytes > self.bytes
    }

    /// Describes the excess of a record that has run. Each argument and each turn of a loop takes
    /// a step. A write may add its budget and the size of its keys, which was `before`.
    pub(super) fn excess(&self, record: &Record<'_>, before: Size, after: Size) -> Option<String> {
        let arguments: usize = record.calls.iter().map(|call| call.args.len()).sum();
        let steps = arguments as u64 + record.script_turns.unwrap_or(0);
        let steps_max = self.steps_max(record.script_turns);
        let bytes = after.least.saturating_sub(before.most);
        if steps > steps_max {
            Some(format!("took at least {steps} steps of {steps_max}"))
        } else if bytes > self.bytes.saturating_add(before.most) {
            Some(format!("added at least {bytes} bytes of {}", self.bytes))
        } else {
            None
        }
    }

    /// Returns the size of a record's keys, if [`Budget::excess`] needs it.
    pub(super) fn size_of(&self, record: &Record<'_>, model: &Keyspace) -> Size {
        match self.bytes {
            u64::MAX => Size::default(),
            _ => named_size(record.calls.iter().chain(&record.script_reads), model),
        }
    }

    fn steps_max(&self, turns: Option<u64>) -> u64 {
        turns.and(self.script_steps).unwrap_or(self.steps)
    }
}

/// Returns the size of the distinct keys among the arguments. No value of the clients is the name of a key.
fn named_size<'a>(calls: impl IntoIterator<Item = &'a Call<'a>>, model: &Keyspace) -> Size {
    let named = |call: &'a Call<'a>| call.args.iter().map(|arg| (call.db, *arg));
    let keys: BTreeSet<_> = calls.into_iter().flat_map(named).collect();
    keys.iter().map(|(db, key)| model.size_of(*db, key)).sum()
}

/// Returns more than the bytes that a call can add. PFCOUNT builds its registers even for an absent key.
fn added_bytes(call: &Call<'_>) -> u64 {
    let unwritten = match (call.name, &call.args[..]) {
        ("SETBIT", [_, offset, _]) => integer(offset).unwrap_or(0) as usize / 8,
        ("PFADD" | "PFCOUNT", _) => OPAQUE_BYTES_MAX,
        _ => 0,
    };
    (unwritten + call.args.iter().map(|arg| arg.len()).sum::<usize>()) as u64
}
