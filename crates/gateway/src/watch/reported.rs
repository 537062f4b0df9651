//! Reports this node's subscribers to the log, so that PUBLISH can count them at every node.
//!
//! A subscription takes effect here first, and its delivery never depends on the log. Notes then state
//! the new counts. One group of notes is under way at a time, and later changes gather behind it.
//!
//! The client's output is held until its change is applied. So a PUBLISH that follows the confirmation
//! counts the subscriber. If the log cannot take the notes, the client gets its confirmation without them.

use std::collections::{BTreeMap, BTreeSet};

use kv::{COUNTED_NAME_BYTES_MAX, SubscriberCount, Topic, WaitNote};

use crate::client::ClientId;
use crate::connection::{Connection, Connections};

/// The longest time for which a confirmation waits for the log.
const HELD_US_MAX: u64 = 1_000_000;

/// The size of a name's record, without the name.
const RECORD_BYTES: usize = 64;

/// The limits on this node's records of channels, and of patterns. Every PUBLISH tries all patterns.
const CHANNEL_BYTES_MAX: usize = 8 << 20;
const PATTERN_BYTES_MAX: usize = 128 << 10;

/// A note ends at this size, so that every leader accepts it.
const NOTE_BYTES: usize = 8 << 10;

/// The most notes under way.
const NOTES_MAX: usize = 32;

type Name = (Topic, Vec<u8>);

/// The counts that this node has reported, and the clients that wait for a report.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    /// The counts after all notes so far. Invariant: none is zero.
    counts: BTreeMap<Name, u32>,
    /// The size of those records, for channels and for patterns.
    bytes: [usize; 2],
    /// The counts that differ from them now.
    changed: BTreeMap<Name, u32>,
    /// True if the next note must replace all counts of this node.
    starts_over: bool,
    /// Held clients whose changes are not in a note yet.
    waiting: BTreeSet<ClientId>,
    waiting_since_us: Option<u64>,
    /// Held clients whose changes are under way, with the end of their output at that time.
    covered: Vec<(ClientId, u64)>,
    covered_since_us: Option<u64>,
}

impl Reported {
    /// Returns the size of the names that are counted.
    pub(crate) fn memory(&self) -> usize {
        self.bytes.iter().sum()
    }

    /// Takes the present number of subscribers to a name.
    pub(super) fn set(&mut self, topic: Topic, name: &[u8], count: usize) {
        if name.len() <= COUNTED_NAME_BYTES_MAX {
            let (name, count) = ((topic, name.to_vec()), count as u32);
            match self.counts.get(&name).copied().unwrap_or(0) == count {
                true => self.changed.remove(&name),
                false => self.changed.insert(name, count),
            };
        }
    }

    /// Holds a client's output until the changes so far are applied.
    pub(crate) fn hold(&mut self, client: ClientId, connection: &mut Connection, now_us: u64) {
        if !connection.is_closing() && !connection.is_sentinel_client() {
            connection.output.hold();
            self.waiting.insert(client);
            self.waiting_since_us.get_or_insert(now_us);
        }
    }

    /// Returns the next notes. Call it when all earlier ones are applied, with the number of this node's
    /// records in the state.
    pub(crate) fn next_notes(
        &mut self,
        connections: &mut Connections,
        stored_count: usize,
    ) -> Vec<WaitNote> {
        for (client, end) in std::mem::take(&mut self.covered) {
            connections.release_output(client, self.waiting.contains(&client).then_some(end));
        }
        self.covered_since_us = None;
        if stored_count != self.counts.len() {
            // The leader took this node for dead, or the records are those of an earlier run.
            for (name, count) in std::mem::take(&mut self.counts) {
                self.changed.entry(name).or_insert(count);
            }
            (self.bytes, self.starts_over) = ([0; 2], true);
        }
        let notes = Vec::from_iter(std::iter::from_fn(|| self.next_note()).take(NOTES_MAX));
        if notes.is_empty() {
            self.release(connections);
        } else if self.changed.is_empty() {
            let end = |client| Some((client, connections.find(client)?.output.end()));
            let waiting = std::mem::take(&mut self.waiting);
            self.covered = waiting.into_iter().filter_map(end).collect();
            self.covered_since_us = self.waiting_since_us.take();
        }
        notes
    }

    /// Lets all held clients have their output.
    pub(crate) fn release(&mut self, connections: &mut Connections) {
        let covered = self.covered.drain(..).map(|(client, _)| client);
        for client in covered.chain(std::mem::take(&mut self.waiting)) {
            connections.release_output(client, None);
        }
        (self.waiting_since_us, self.covered_since_us) = (None, None);
    }

    /// Returns true if no client is held, and the state's `stored_count` records are all that is due.
    #[inline]
    pub(crate) fn is_settled(&self, stored_count: usize) -> bool {
        self.changed.is_empty()
            && self.waiting.is_empty()
            && self.covered.is_empty()
            && stored_count == self.counts.len()
    }

    /// Returns the counts after all notes so far.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (Topic, &[u8], u32)> {
        let counts = self.counts.iter();
        counts.map(|((topic, name), count)| (*topic, &name[..], *count))
    }

    /// Returns true if a client has been held for too long.
    pub(crate) fn is_overdue(&self, now_us: u64) -> bool {
        let since_us = self.covered_since_us.or(self.waiting_since_us);
        since_us.is_some_and(|since_us| now_us >= since_us + HELD_US_MAX)
    }

    fn next_note(&mut self) -> Option<WaitNote> {
        let (mut counts, mut bytes) = (Vec::new(), 0);
        while bytes < NOTE_BYTES
            && let Some((name, count)) = self.changed.pop_first()
        {
            if self.record(&name, count) {
                let (topic, name) = name;
                bytes += 2 * size_of::<u32>() + 1 + name.len();
                counts.push(SubscriberCount { topic, name, count });
            }
        }
        let replaces = std::mem::take(&mut self.starts_over);
        (replaces || !counts.is_empty()).then_some(WaitNote::Subscribers { replaces, counts })
    }

    /// Records a count as reported. Returns false if it needs no note, or exceeds the limits.
    fn record(&mut self, name: &Name, count: u32) -> bool {
        let (bytes, bytes_max) = match name.0 {
            Topic::Pattern => (&mut self.bytes[1], PATTERN_BYTES_MAX),
            Topic::Channel | Topic::ShardChannel => (&mut self.bytes[0], CHANNEL_BYTES_MAX),
        };
        let size = RECORD_BYTES + name.1.len();
        match (self.counts.contains_key(name), count) {
            (true, 0) => *bytes -= size,
            (true, _) => {}
            (false, 1..) if *bytes + size <= bytes_max => *bytes += size,
            (false, _) => return false,
        }
        match count {
            0 => self.counts.remove(name),
            _ => self.counts.insert(name.clone(), count),
        };
        true
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            self.counts.values().all(|it| *it > 0),
            "a reported name has no subscriber"
        );
    }
}
