//! Replays a shard's committed log, one entry at a time.
//!
//! A node applies many entries in one turn, and may be down. The follower shows the state before and after
//! each entry, as soon as any node has committed it.

use std::collections::BTreeSet;

use archive::{Segment, TimelineId};
use gateway::COMMANDS;
use group::{LoadedSnapshot, Replay, ReplayStep};
use raft::{Entry, EntryId, EntryKind, LogIndex};
use replica::inspect::Batch;
use shards::Step;
use shards::loans::{AnyEntry, Directive, Entry as LoanEntry};

use crate::judges::shadow::Ledger;

#[derive(Debug)]
pub(super) struct Follower {
    replay: Replay,
}

/// The facts about an entry that matter to a move or a loan.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) has_depart: bool,
    /// True if it takes pieces of loans.
    pub(super) has_take: bool,
    /// The keys that it should lend or return.
    pub(super) leaving: BTreeSet<Vec<u8>>,
    /// The arguments of the clients' commands. The keys that they change are among them.
    pub(super) arguments: BTreeSet<Vec<u8>>,
}

impl Follower {
    /// Begins at a snapshot, or before the first entry.
    pub(super) fn new(snapshot: Option<LoadedSnapshot>) -> Follower {
        let replay = match snapshot {
            Some(snapshot) => replica::replay(snapshot, archive::Point::Latest),
            None => Ok(Replay::from_start(&COMMANDS)),
        };
        Follower {
            replay: replay.expect("this release has made the snapshot"),
        }
    }

    /// Applies the entry that [`Follower::next`] has returned.
    pub(super) fn apply(&mut self, entry: Entry) {
        let segment = Segment {
            timeline: TimelineId::default(),
            previous: self.replay.position(),
            entries: vec![entry],
            checks: Vec::new(),
        };
        self.replay.push(segment).expect("the ledger has no hole");
        while self.replay.advance().expect("the nodes apply it too") == ReplayStep::Working {}
    }

    /// Returns the next committed entry.
    pub(super) fn next(&self, ledger: &Ledger) -> Option<Entry> {
        let index = self.index().next();
        let held = &ledger.entry(index)?.held;
        Some(Entry {
            id: EntryId::new(held.term.0, index.0),
            kind: held.kind()?,
            time_ms: held.time_ms,
            payload: held.payload.clone(),
        })
    }

    pub(super) fn index(&self) -> LogIndex {
        self.replay.position().index()
    }

    pub(super) fn store(&self) -> &kv::Store {
        self.replay.store()
    }

    pub(super) fn finish(self) -> LoadedSnapshot {
        self.replay.finish()
    }
}

impl Summary {
    pub(super) fn of(entry: &Entry) -> Summary {
        let mut summary = Summary::default();
        let batch = Batch::decode(&entry.payload).ok();
        let batch = batch.filter(|_| entry.kind == EntryKind::Batch);
        let records = batch.into_iter().flat_map(|batch| batch.records);
        for command in records.flat_map(|record| record.commands) {
            if command.id == kv::SHARD_STEP.id {
                let step = command.args.last().and_then(|bytes| Step::decode(bytes));
                summary.has_depart |= matches!(step, Some(Step::Depart { .. }));
            } else if command.id == kv::SHARD_LOAN.id {
                let bytes = command.args.last().copied().unwrap_or_default();
                match AnyEntry::decode(bytes) {
                    Some(AnyEntry::Directive(
                        Directive::Gather(request) | Directive::Insist(request),
                    )) => {
                        (summary.leaving).extend(request.keys.into_iter().map(|(key, _)| key));
                    }
                    Some(
                        AnyEntry::Entry(LoanEntry::Lend { keys, .. } | LoanEntry::Return(keys))
                        | AnyEntry::Directive(Directive::Release(keys)),
                    ) => {
                        summary.leaving.extend(keys);
                    }
                    Some(AnyEntry::Entry(LoanEntry::Take(_))) => summary.has_take = true,
                    _ => {}
                }
            } else {
                let arguments = command.args.into_iter().map(<[u8]>::to_vec);
                summary.arguments.extend(arguments);
            }
        }
        summary
    }
}
