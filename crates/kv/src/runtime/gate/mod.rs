//! The *gate*, at which a command pauses until the bales that it will open have been read.
//!
//! The gate only saves time, so no result depends on it. A command that opens another bale stalls the reactor for
//! that read. Loops that read more than one fetch holds use [`Task::read_ahead`] or [`Quantum::wait_for`].

mod backlogs;
mod charges;
mod uses;

use std::cell::RefCell;
use std::sync::Arc;

pub(crate) use self::backlogs::{Needs, Prefetch};
pub(crate) use self::charges::charge_unnamed;
pub(super) use self::charges::{DiskCharges, charge_opening};
use self::uses::Uses;
use super::command::{CommandSpec, Group, actual_flags};
use super::facts::Opens;
use super::state::State;
use crate::data::{Database, ValueRef};
use crate::spill::{Bale, Fetch};
use crate::syntax::KeyFlags;
use crate::work::{Quantum, Task, fetch_each, meter};

/// A command with its database and its arguments.
pub(crate) type Call<'a> = (&'a CommandSpec, u8, &'a [&'a [u8]]);

/// This node's part of the gate. It exists while the node has or makes bales.
#[derive(Debug, Default)]
pub(crate) struct BaleGate(RefCell<Uses>);

impl BaleGate {
    pub(crate) fn uses(&mut self) -> &mut Uses {
        self.0.get_mut()
    }
}

/// Returns false if the command must pause. It has done nothing then, and must come back in the next turn.
#[inline]
pub(crate) fn admits(state: &State, call: Call<'_>) -> bool {
    (state.bale_gate.as_ref()).is_none_or(|gate| check(gate, state, call))
}

#[inline(never)]
fn check(gate: &BaleGate, state: &State, call @ (spec, database, args): Call<'_>) -> bool {
    // Each command of a script passes the gate by itself, and keeps its bales through a pause.
    if spec.group == Group::Scripting {
        return true;
    }
    let fetch = request(state, call);
    let is_cold_read = fetch.bytes() > 0 && !spec.is_write();
    if !state
        .work()
        .hold(fetch, spec.is_write() || state.is_in_script())
    {
        return false;
    }
    if !state.work().has_task() {
        let mut uses = gate.0.borrow_mut();
        visit_keys(spec, args, |at, _| {
            uses.note(database, args[at], is_cold_read)
        });
    }
    true
}

/// Requests the bales that a command would open now. Its database and its arguments need not be valid.
pub(crate) fn request(state: &State, (spec, number, args): Call<'_>) -> Fetch {
    let mut fetch = Fetch::default();
    let database = state.numbered().get(usize::from(number));
    let Some(database) = database.filter(|it| it.keys().count().baled_bytes > 0) else {
        return fetch;
    };
    // These commands read all their keys in each turn. The budget keeps those within the room.
    if matches!(spec.group, Group::Bitmap | Group::HyperLogLog) {
        fetch.enlarge(state.memory_room().unwrap_or(0) as usize / 2);
    }
    visit_keys(spec, args, |at, flags| {
        let key = args[at];
        match database.raw(key).map(|entry| entry.value) {
            Some(ValueRef::Cold(cold)) => {
                // Feeds and indexes read the values of changed keys.
                let is_followed = || !state.feeds.is_empty() || database.noted().covers(key);
                if opens_value(spec, flags, args) || (spec.is_write() && is_followed()) {
                    fetch.add(cold.bale());
                }
            }
            Some(ValueRef::Whole(value)) if value.has_bales() => {
                meter::free(|| backlogs::request(value, (spec, at, args), &mut fetch));
            }
            _ => {}
        }
    });
    fetch
}

/// Requests the cold values that feeds will show as they expire. Expiry cannot pause, but its reads then overlap.
pub(super) fn request_expiring(state: &State, count_max: usize) -> Fetch {
    let mut fetch = Fetch::default();
    if shows_removed_values(state) {
        for database in state
            .numbered()
            .iter()
            .skip(state.first_expiring_database())
        {
            let due = database
                .volatile()
                .iter()
                .take(count_max)
                .take_while(|it| it.0 <= state.time_ms());
            for cold in due.filter_map(|(_, key)| database.raw(key)?.value.cold()) {
                fetch.add(cold.bale());
            }
        }
    }
    fetch
}

/// Makes the task's next loop wait for the cold values of its keys.
#[inline]
pub(crate) fn read_values_ahead(task: &mut Task, database: &Database, keys: &[&[u8]]) {
    if database.keys().count().baled_bytes > 0 {
        task.read_each_ahead(keys.len(), |at| cold_bale(database, keys[at]));
    }
}

/// Makes the task's next loop wait for the cold values that feeds will show as it removes their keys.
#[inline]
pub(crate) fn read_removed_ahead(task: &mut Task, state: &State, database: u8, keys: &[&[u8]]) {
    if shows_removed_values(state) {
        read_values_ahead(task, state.database(database), keys);
    }
}

/// Returns true if the work must pause, because it would wait for the first of its next `count` keys. The reads of
/// the following ones then overlap with that one.
#[inline]
pub(crate) fn waits_for_values<'a>(
    quantum: &Quantum,
    database: &Database,
    count: usize,
    key_at: impl Fn(usize) -> &'a [u8],
) -> bool {
    let bale_of = |at| cold_bale(database, key_at(at));
    database.keys().count().baled_bytes > 0
        && bale_of(0).is_some_and(|bale| !bale.is_ready())
        && quantum.wait_for(|fetch| _ = fetch_each(0..1, count, fetch, bale_of))
}

/// Returns the bale of a key's value, if that is cold. This charges nothing.
pub(crate) fn cold_bale(database: &Database, key: &[u8]) -> Option<Arc<Bale>> {
    Some(Arc::clone(database.raw(key)?.value.cold()?.bale()))
}

#[inline]
fn shows_removed_values(state: &State) -> bool {
    let mut feeds = state.feeds.all().iter();
    state.bale_gate.is_some() && feeds.any(|it| it.definition().value_bytes_max > 0)
}

/// Visits the place of each key among the arguments.
fn visit_keys(spec: &CommandSpec, args: &[&[u8]], mut visit: impl FnMut(usize, KeyFlags)) {
    if spec.accepts_argument_count(args.len()) {
        for key_spec in spec.key_specs {
            let places = key_spec.places(args).into_iter().flatten();
            (places.filter(|at| *at < args.len())).for_each(|at| visit(at, key_spec.flags));
        }
    }
}

/// Returns false if a command needs no more of a value than its cold form has.
fn opens_value(spec: &CommandSpec, flags: KeyFlags, args: &[&[u8]]) -> bool {
    match spec.facts.opens {
        Opens::Never => false,
        Opens::ByAccess if matches!(spec.group, Group::Generic | Group::String) => {
            let flags = actual_flags(spec, flags, args);
            flags.contains(KeyFlags::ACCESS) || !flags.intersects(KeyFlags::OW | KeyFlags::RM)
        }
        Opens::ByAccess | Opens::Always => true,
    }
}
