//! Derives the entries that each change feed must hold, and compares every read of a feed with them.
//!
//! The model divides the log into units, and knows each key's state at the end of each. The replicas'
//! key events, which also drive keyspace notifications, give the names and the order of the changes.
//! They are not trusted: each key that the model changes must have an event, and no other key than
//! those it writes. Nothing here comes from the code of feeds.
//!
//! So a unit's entries name all keys that it changed, and each key's last entry has the model's value.
//! A mirror that applies the entries therefore equals the model at the end of every unit.

mod feed;
mod readings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use kv::KeyEvent;

use crate::clients::feeds::PREFIX;
use crate::judges::Violation;
use crate::judges::model::size::Size;
use crate::judges::witness::feeds::feed::{Change, Feed, States};
use crate::judges::witness::keyspace::{Flush, Image, Keyspace, Name, Unit, Value};
use crate::judges::witness::ledger::{Event, Record};
use crate::judges::witness::violation;

/// The name of the property.
pub(super) const PROPERTY: &str = "feed";

/// The feeds that the log has created.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    feeds: Vec<Feed>,
    /// The state of each key after its last change.
    known: BTreeMap<Name, Rc<Image>>,
    /// The size of a unit's entries beyond which they omit old values. No unit reaches the default.
    pub(super) old_values_bytes_max: Option<u64>,
    /// The skews in the log, by the index of their entries. A feed shows expiries as wall times.
    pub(super) skews: BTreeMap<u64, kv::Skew>,
}

impl Feeds {
    /// Takes a record that has been replayed, with the clients that it has served.
    pub(super) fn record(
        &mut self,
        index: u64,
        record: &Record<'_>,
        model: &mut Keyspace,
    ) -> Result<(), Violation> {
        let mut events = record.report.events.clone();
        let mut units = model.take_units();
        let call = record.calls.first().filter(|_| record.calls.len() == 1);
        match call.map(|call| (call.name, &call.args[..])) {
            // The time to live of a SET is no change of its own.
            Some(("SET", _)) => events.retain(|(event, ..)| event.name() != "expire"),
            Some(("EVAL", _)) if !self.feeds.is_empty() => units.push(opaque_unit(&events, model)),
            Some(("QUORATE", [b"FEED", b"CREATE", name, options @ ..])) => {
                let is_new = !self.feeds.iter().any(|feed| feed.is_named(name));
                // A full store may refuse it.
                if is_new && record.report.has_events() {
                    let feed = Feed::new(name, options);
                    let unknown = || violation("model", "a feed has unknown options".to_owned());
                    self.feeds.push(feed.ok_or_else(unknown)?);
                    model.record_changes();
                }
            }
            Some(("XACK", [name, group, .., last])) if record.report.skipped.is_none() => {
                let named = self.feeds.iter_mut().filter(|feed| feed.is_named(name));
                named.for_each(|feed| feed.acknowledge(group, last));
            }
            Some(("XGROUP", [_, name, group, _])) => {
                let named = self.feeds.iter_mut().filter(|feed| feed.is_named(name));
                named.for_each(|feed| feed.acknowledge(group, b"0-0"));
            }
            _ => {}
        }
        self.append_units(index, model.time_ms(), units, &events)
    }

    /// Takes the model's new units, which have caused these events.
    pub(super) fn append(
        &mut self,
        index: u64,
        events: &[Event<'_>],
        model: &mut Keyspace,
    ) -> Result<(), Violation> {
        self.append_units(index, model.time_ms(), model.take_units(), events)
    }

    /// Notes the entries that reads find before record `order` of an entry.
    pub(super) fn note_moment(&mut self, index: u64, order: u32) {
        for feed in &mut self.feeds {
            feed.note_moment(index, order);
        }
    }

    /// Returns bounds for the size of all feeds.
    pub(super) fn size(&self) -> Size {
        self.feeds.iter().map(Feed::size).sum()
    }

    /// Returns the VALUES of each feed.
    pub(super) fn values_bytes(&self) -> Vec<u64> {
        self.feeds.iter().map(Feed::values_bytes).collect()
    }

    fn append_units(
        &mut self,
        index: u64,
        time_ms: u64,
        units: Vec<Unit>,
        events: &[Event<'_>],
    ) -> Result<(), Violation> {
        if self.feeds.is_empty() {
            return Ok(());
        }
        let wrong = |what| violation(PROPERTY, format!("entry {index} {what}"));
        let events: Vec<Event<'_>> = events.iter().copied().filter(is_change).collect();
        for (unit, events) in units.iter().zip(divide(&units, &events).map_err(wrong)?) {
            let mut changes = changes(unit, events).map_err(wrong)?;
            let mut unit_bytes = 0;
            for change in &mut changes {
                let feeds = self.feeds.iter();
                unit_bytes += feeds.map(|it| it.entry_bytes_most(change)).sum::<u64>();
                match change {
                    Change::Key(event, name, states) => {
                        let is_large = self.old_values_bytes_max.is_some_and(|it| unit_bytes > it);
                        states.may_omit_before = is_large || *event == KeyEvent::Evicted;
                        states.before = self.known.remove(name);
                        (self.known).extend(states.after.clone().map(|it| (name.clone(), it)));
                    }
                    Change::Flush(_) => self.known.clear(),
                }
            }
            for feed in &mut self.feeds {
                feed.append(index, time_ms, &changes);
            }
        }
        Ok(())
    }
}

/// Returns true if feeds report this event.
fn is_change(&(event, _, key): &Event<'_>) -> bool {
    let is_silent = matches!(event, KeyEvent::New | KeyEvent::Miss | KeyEvent::Hidden);
    !is_silent && event.name() != "xgroup-createconsumer" && !key.starts_with(PREFIX.as_bytes())
}

/// Returns the unit of the script that the model does not run. It restores the register that it
/// writes, and sets the key `turns`, which the model lacks.
fn opaque_unit(events: &[Event<'_>], model: &Keyspace) -> Unit {
    let outcome = |&(_, db, key): &Event<'_>| {
        let image = match key {
            b"turns" => Image {
                value: Value::Unknown,
                ..Image::default()
            },
            _ => model.image(db, key),
        };
        ((db, key.to_vec()), (Rc::new(image), false))
    };
    Unit {
        keys: events.iter().map(outcome).collect(),
        ..Unit::default()
    }
}

/// Returns the events of each unit. Only the first unit may lack a count, so this begins at the end.
fn divide<'e, 'a>(
    units: &[Unit],
    mut events: &'e [Event<'a>],
) -> Result<Vec<&'e [Event<'a>]>, String> {
    let mut parts = Vec::with_capacity(units.len());
    for unit in units.iter().rev() {
        let mut counted = (0..events.len()).filter(|&at| events[at].0.name() != "del");
        let start = match unit.change_count {
            None => 0,
            Some(0) => events.len(),
            Some(count) => counted.nth_back(count - 1).ok_or_else(|| {
                let keys = unit.keys.keys().map(|(_, key)| key.escape_ascii());
                let keys: Vec<String> = keys.map(|key| key.to_string()).collect();
                format!("changes {} without a key event", keys.join(" and "))
            })?,
        };
        parts.push(&events[start..]);
        events = &events[..start];
    }
    parts.reverse();
    match events.first() {
        Some(event) => Err(unexplained(event)),
        None => Ok(parts),
    }
}

/// Checks a unit's events against the model, and returns its changes.
fn changes(unit: &Unit, events: &[Event<'_>]) -> Result<Vec<Change>, String> {
    let (mut flushes, mut seen) = (unit.flushes.iter(), BTreeSet::new());
    let mut changes = Vec::with_capacity(events.len());
    // Going backwards, a key's first event is the one that must show its final state.
    for this @ &(event, db, key) in events.iter().rev() {
        if event == KeyEvent::Databases {
            let flush: &Flush = flushes.next_back().ok_or_else(|| unexplained(this))?;
            changes.push(Change::Flush(*flush));
            continue;
        }
        let name = (db, key.to_vec());
        let (image, _) = unit.keys.get(&name).ok_or_else(|| unexplained(this))?;
        let is_last = flushes.len() == unit.flushes.len() && seen.insert(name.clone());
        let states = States {
            after: is_last.then(|| Rc::clone(image)),
            ..States::default()
        };
        changes.push(Change::Key(event, name, states));
    }
    let mut changed = unit
        .keys
        .iter()
        .filter(|(_, (_, has_changed))| *has_changed);
    if let Some(((_, key), _)) = changed.find(|(name, _)| !seen.contains(*name)) {
        return Err(format!(
            "changes {} without a key event",
            key.escape_ascii()
        ));
    }
    if let Some(flush) = flushes.next() {
        return Err(format!("has no key event for {flush:?}"));
    }
    changes.reverse();
    Ok(changes)
}

fn unexplained((event, db, key): &Event<'_>) -> String {
    let key = key.escape_ascii();
    format!("has the event {event:?} on {key} of database {db}, but the model has no such write")
}
