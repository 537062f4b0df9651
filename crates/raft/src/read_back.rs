//! Reads evicted entries back from disk, for a lagging follower or to apply them after a restart.
//!
//! The log may be truncated, or the leader deposed, while a read is pending. Each result is
//! therefore checked against the current log.

use buggify::Point;

use crate::log::Log;
use crate::raft::{Raft, State};
use crate::ready::ReadEntries;
use crate::types::{Entry, LogIndex, NodeId, ReadRequestId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    Apply,
    Replicate(NodeId),
}

/// Pending disk reads.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ReadBack {
    last_request: u64,
    /// At most one read for the state machine, and a few for each follower.
    under_way: Vec<(ReadEntries, Purpose)>,
    /// Requests for the next drain.
    pub(crate) unsent: Vec<ReadEntries>,
    /// Committed entries that have come back.
    to_apply: Vec<Entry>,
    /// The last read for the state machine failed. It is retried after the next tick.
    apply_failed: bool,
    /// See [`Raft::set_read_ahead`].
    reads_ahead: bool,
}

impl ReadBack {
    /// Asks for entries from `first` to at most `last`.
    pub(crate) fn request(
        &mut self,
        purpose: Purpose,
        first: LogIndex,
        last: LogIndex,
        bytes_max: usize,
    ) -> ReadRequestId {
        self.last_request += 1;
        let request = ReadRequestId(self.last_request);
        let read = ReadEntries {
            request,
            first,
            last,
            bytes_max,
        };
        self.under_way.push((read, purpose));
        self.unsent.push(read);
        request
    }

    pub(crate) fn tick(&mut self) {
        self.apply_failed = false;
    }

    /// Normalizes request ids for a fingerprint, if no read is pending.
    pub(crate) fn rename(&mut self) {
        if self.under_way.is_empty() {
            self.last_request = 0;
        }
    }

    /// Cancels reads of entries up to the new `base`. Returns the affected followers.
    pub(crate) fn cancel_up_to(&mut self, base: LogIndex) -> Vec<NodeId> {
        let is_gone = |read: &ReadEntries| read.first <= base;
        self.unsent.retain(|read| !is_gone(read));
        self.to_apply.retain(|entry| entry.id.index > base);
        let mut followers = Vec::new();
        self.under_way.retain(|(read, purpose)| {
            if let Purpose::Replicate(node) = *purpose
                && is_gone(read)
            {
                followers.push(node);
            }
            !is_gone(read)
        });
        followers
    }

    fn take(&mut self, request: ReadRequestId) -> Option<(ReadEntries, Purpose)> {
        let position = self
            .under_way
            .iter()
            .position(|(read, _)| read.request == request)?;
        Some(self.under_way.swap_remove(position))
    }

    fn reads_to_apply(&self) -> bool {
        self.under_way
            .iter()
            .any(|(_, purpose)| *purpose == Purpose::Apply)
    }
}

/// Returns the prefix of `entries` that matches both the request and the current log, or `None` if
/// it is empty.
fn matching_prefix(log: &Log, read: &ReadEntries, mut entries: Vec<Entry>) -> Option<Vec<Entry>> {
    let fits = |(index, entry): (u64, &Entry)| {
        entry.id.index.0 == index && entry.id.index <= read.last && log.contains(entry.id)
    };
    let count = (read.first.0..)
        .zip(&entries)
        .take_while(|&pair| fits(pair))
        .count();
    entries.truncate(count);
    Some(entries).filter(|entries| !entries.is_empty())
}

impl Raft {
    /// Allows one more list of committed entries to be handed out before the earlier ones are applied. A state
    /// machine needs this if a later entry decides how the current one ends.
    pub fn set_read_ahead(&mut self, reads_ahead: bool) {
        self.read_back.reads_ahead = reads_ahead;
    }

    /// Delivers the result of a disk read. Pass an empty list if it failed; it is then requested
    /// again later.
    pub fn entries_read(&mut self, request: ReadRequestId, entries: Vec<Entry>) {
        let Some((read, purpose)) = self.read_back.take(request) else {
            return;
        };
        let entries = matching_prefix(&self.log, &read, entries)
            .filter(|_| !buggify::point(Point::ReadBackFails));
        match (purpose, entries) {
            (Purpose::Apply, Some(entries)) => {
                let last = entries.last().map_or(read.first, |entry| entry.id.index);
                self.log.applying_to(last);
                self.read_back.to_apply = entries;
            }
            (Purpose::Apply, None) => self.read_back.apply_failed = true,
            (Purpose::Replicate(node), entries) => {
                if self.state.is_reading_for(node, request) {
                    self.send_read_back(node, entries);
                }
            }
        }
        self.check();
    }

    /// Frees the cached entries that neither this node nor a responding follower needs.
    pub(crate) fn shrink_cache(&mut self) {
        let mut replicated = self.log.last().index;
        if let State::Leader(leader) = &self.state {
            let patience = self.config.election_timeout_ticks_min;
            // A follower behind the log's base gets a snapshot.
            let base = self.log.base().index;
            let followers = leader.progress.values();
            replicated = followers
                .filter(|peer| peer.quiet_ticks < patience && peer.match_index >= base)
                .fold(replicated, |least, peer| least.min(peer.match_index));
        }
        self.log.shrink_cache(replicated);
    }

    /// Frees the cached entries that only a slow follower needs. It then gets them from the disk.
    pub fn release_cache(&mut self) {
        self.log.shrink_cache(self.log.last().index);
    }

    /// Like [`Raft::release_cache`], but also frees the committed entries that wait for a paused apply.
    pub fn release_unapplied(&mut self) {
        self.log.drop_cached(self.log.commit());
    }

    /// Takes the next committed entries to apply, or requests them from disk.
    pub(crate) fn take_apply(&mut self) -> Vec<Entry> {
        if !self.read_back.to_apply.is_empty() {
            return std::mem::take(&mut self.read_back.to_apply);
        }
        let is_at_end = self.log.applying() == self.log.commit();
        // The state machine may take long for one entry: what it cannot use yet would only take memory.
        let is_applying = self.log.applied() < self.log.applying() && !self.read_back.reads_ahead;
        if is_at_end || is_applying || self.read_back.reads_to_apply() {
            return Vec::new();
        }
        self.read_back.reads_ahead = false;
        let bytes_max = match buggify::point(Point::ApplyOneEntry) {
            false => self.config.apply_bytes_max,
            true => 0,
        };
        if let Some(entries) = self.log.take_committed(bytes_max) {
            return entries;
        }
        if !self.read_back.apply_failed {
            let first = self.log.applying().next();
            let commit = self.log.commit();
            let before_cache = self.log.cache_first().map_or(commit, LogIndex::previous);
            let last = commit.min(before_cache);
            self.read_back
                .request(Purpose::Apply, first, last, bytes_max);
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::config::Recovered;
    use crate::types::{EntryId, EntryKind, Term};

    fn entry(term: u64, index: u64) -> Entry {
        let id = EntryId::new(term, index);
        Entry {
            id,
            kind: EntryKind::Batch,
            time_ms: 0,
            payload: Bytes::new(),
        }
    }

    #[test]
    fn only_what_the_log_still_has_is_believed() {
        // Terms 1, 1, 3, 3.
        let recovered = Recovered {
            term_runs: vec![(LogIndex(1), Term(1)), (LogIndex(3), Term(3))],
            last: EntryId::new(3, 4),
            ..Recovered::default()
        };
        let log = Log::new(&recovered, 0).expect("a sound log");
        let read = ReadEntries {
            request: ReadRequestId(1),
            first: LogIndex(2),
            last: LogIndex(3),
            bytes_max: 100,
        };
        let cases: [(&[(u64, u64)], usize); 6] = [
            (&[(1, 2), (3, 3)], 2),
            (&[(1, 2), (3, 3), (3, 4)], 2),
            (&[(1, 2), (1, 3)], 1),
            (&[(1, 1), (1, 2)], 0),
            (&[(2, 2)], 0),
            (&[], 0),
        ];
        for (came, believed) in cases {
            let entries = came
                .iter()
                .map(|&(term, index)| entry(term, index))
                .collect();
            let count = matching_prefix(&log, &read, entries).map_or(0, |entries| entries.len());
            assert_eq!(count, believed, "{came:?}");
        }
    }
}
