//! KEEPREF, DELREF and ACKED: what a removal does about the groups that still refer to an entry.

use super::ahead::read_places_ahead;
use super::changes;
use super::trim::Trim;
use crate::data::values::stream::StreamId;
use crate::data::{KeyEvent, Stream};
use crate::runtime::{ChangeWriter, WriteContext};
use crate::work::{Task, steps};

/// The longest stream that a Redis replica gets anew, to keep its counters equal.
const RESENT_ENTRIES_MAX: usize = 100;

/// The treatment of groups when an entry is removed.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum References {
    /// KEEPREF: the entry stays pending.
    #[default]
    Kept,
    /// DELREF: the entry is acknowledged in all groups.
    Deleted,
    /// ACKED: the entry stays until all groups have read and acknowledged it.
    Awaited,
}

impl References {
    pub(super) fn named(option: &[u8]) -> Option<References> {
        match () {
            () if option.eq_ignore_ascii_case(b"keepref") => Some(References::Kept),
            () if option.eq_ignore_ascii_case(b"delref") => Some(References::Deleted),
            () if option.eq_ignore_ascii_case(b"acked") => Some(References::Awaited),
            () => None,
        }
    }

    /// Estimates the steps of removing one entry.
    pub(super) fn steps_each(self, stream: &Stream) -> u64 {
        let group_count = match self {
            References::Kept => 0,
            References::Deleted | References::Awaited => stream.groups().len() as u64,
        };
        steps::CHANGE + group_count * steps::LOOKUP
    }

    /// Prepares the removal of an entry. Returns false if the entry must stay.
    pub(super) fn settle(self, stream: &mut Stream, id: StreamId, removed: &mut Removed) -> bool {
        match self {
            References::Kept => true,
            References::Awaited => !stream.groups().await_entry(id),
            References::Deleted => {
                let groups = stream.groups();
                let numbers = groups.iter_from(0).map(|(_, it)| it.number).enumerate();
                let holders = numbers.filter(|(_, group)| groups.delivery(*group, id).is_some());
                for (place, group) in Vec::from_iter(holders) {
                    stream.groups_mut().acknowledge(group, id);
                    removed.pending.push((place, id));
                }
                true
            }
        }
    }
}

/// The removals of one part of a command, for replicas that run Redis.
#[derive(Default)]
pub(super) struct Removed {
    pub(super) entries: Vec<StreamId>,
    /// The pending entries that DELREF has removed, each with the place of its group.
    pending: Vec<(usize, StreamId)>,
}

impl Removed {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.pending.is_empty()
    }

    /// Sends the removals as XACK and XDEL.
    pub(super) fn propagate(mut self, it: &mut ChangeWriter<'_>, key: &[u8]) {
        let Some(stream) = it.stream(key) else {
            return;
        };
        self.pending.sort_unstable();
        for run in self.pending.chunk_by(|left, right| left.0 == right.0) {
            if let Some((group, _)) = stream.groups().iter_from(run[0].0).next() {
                let ids = run.iter().map(|(_, id)| id.to_string());
                it.command_with(&[b"XACK", key, group], ids);
            }
        }
        it.command_with(
            &[b"XDEL", key],
            self.entries.iter().map(StreamId::to_string),
        );
    }

    /// Sends the removals of a trim. Unlike XDEL, a trim leaves the greatest deleted id alone.
    fn propagate_trim(mut self, it: &mut ChangeWriter<'_>, key: &[u8]) {
        let Some(stream) = it.stream(key) else {
            return;
        };
        let first = stream.first_id().unwrap_or(StreamId::MAX);
        self.entries.retain(|id| *id > first);
        let has_gaps = !self.entries.is_empty();
        // XSETID cannot set that id back to 0-0. A long stream keeps the id of XDEL then.
        let can_reset = stream.counters().last_deleted > StreamId::MIN;
        if has_gaps && !can_reset && stream.len() <= RESENT_ENTRIES_MAX {
            return it.value(key);
        }
        self.propagate(it, key);
        changes::trim(it, key);
        if has_gaps && can_reset {
            changes::counters(it, key);
        }
    }
}

/// The progress of a trim with DELREF or ACKED, which visits one entry after the other.
#[derive(Default)]
pub(super) struct Trimming {
    /// The id of the last visited entry.
    visited: StreamId,
    /// The greatest id that may be removed.
    last: StreamId,
    pub(super) count: usize,
}

impl Trimming {
    /// Trims a stream, as loops of a task.
    pub(super) fn run(
        &mut self,
        context: &mut WriteContext<'_>,
        task: &mut Task,
        key: &[u8],
        (trim, references): (&Trim, References),
    ) {
        // Of the visited entries, only the kept ones are still before the next.
        read_places_ahead(context, task, (key, usize::MAX), |_, visited_count| {
            Some(visited_count - self.count)
        });
        task.repeat_until(0..usize::MAX, steps::CHANGE, |part| {
            let mut removed = Removed::default();
            let is_done = context.try_update(key, |stream: &mut Stream| {
                if part.start == 0 {
                    // ACKED keeps all entries that the slowest group has not read.
                    let groups = stream.groups().iter_from(0);
                    let awaiting = groups.take_while(|_| references == References::Awaited);
                    let slowest = awaiting.map(|(_, group)| group.last_id).min();
                    self.last = slowest.unwrap_or(StreamId::MAX);
                }
                let is_done = !part
                    .into_iter()
                    .all(|_| self.visit(stream, (trim, references), &mut removed));
                (is_done, (!removed.is_empty()).then_some(KeyEvent::Hidden))
            });
            if !removed.is_empty() {
                context.propagate(|it| removed.propagate_trim(it, key));
            }
            is_done != Some(false)
        });
        task.once(|| {
            if self.count > 0 {
                context.try_update(key, |_: &mut Stream| ((), Some(KeyEvent::Stream("xtrim"))));
            }
        });
    }

    /// Removes or passes the next entry. Returns false if the trim is complete.
    fn visit(
        &mut self,
        stream: &mut Stream,
        (trim, references): (&Trim, References),
        removed: &mut Removed,
    ) -> bool {
        let places = self
            .visited
            .next()
            .map(|first| stream.places(first, self.last));
        let next = stream
            .range(places.unwrap_or_default())
            .next()
            .map(|(id, _)| id);
        let Some(id) = next.filter(|id| trim.reaches(stream, *id, self.count)) else {
            return false;
        };
        self.visited = id;
        if references.settle(stream, id, removed) {
            stream.trim_entry(id);
            removed.entries.push(id);
            self.count += 1;
        }
        true
    }
}
