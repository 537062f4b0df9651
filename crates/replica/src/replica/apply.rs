//! Applies committed entries. Every replica makes the same changes, and the client's node also
//! replies.

use raft::{Entry, EntryKind};

use crate::batch::BatchReader;
use crate::bootstrap::Bootstrap;
use crate::effects;
use crate::execute::{self, PausedBatch, PausedPlan};
use crate::machine::Admission;
use crate::outbox::OwnBatch;
use crate::plan::Plan;

use super::Replica;
use super::unfinished::Unfinished;

/// The error of a replica that finds its own batch numbers already used. Its disk is an old copy,
/// which has also forgotten acknowledged entries.
pub(super) const NUMBERS_USED: &str = "this node has been started under its present incarnation before: its \
     data directory is an old copy. Restore no copies; replace the node by `quorate serve --join HOST:PORT --replace ID` with another \
     --data-dir";

impl Replica {
    /// Applies one committed entry. Only the entry and the state before it decide what happens;
    /// the plan of an own batch adds replies.
    pub(super) fn apply(&mut self, entry: &Entry) {
        if self.group.fatal.is_some() {
            return;
        }
        self.group
            .machine
            .begin_entry(entry.id.index, entry.time_ms);
        effects::notify_expired(&mut self.gateway, &mut self.group);
        effects::end_due_waits(&mut self.gateway, &mut self.group);
        self.gateway.stats.entries_applied += 1;
        self.group.compaction.note_applied(entry.id.index);
        match entry.kind {
            EntryKind::Noop | EntryKind::ScriptVerdict => {}
            EntryKind::Membership => {
                self.group.apply_membership(&entry.payload);
                self.change_applied(entry.id);
            }
            EntryKind::Bootstrap => match Bootstrap::decode(&entry.payload) {
                Ok(record) => self.group.apply_bootstrap(record),
                Err(error) => self.group.fatal = Some(error.to_string()),
            },
            EntryKind::Batch => self.apply_batch(entry),
            EntryKind::FeatureLevel => self.group.apply_feature_level(&entry.payload),
        }
    }

    fn apply_batch(&mut self, entry: &Entry) {
        let Ok((header, _)) = BatchReader::open(&entry.payload) else {
            tracing::error!("skipped a batch without a header, as every replica does");
            return;
        };
        let config = &self.gateway.config;
        let is_own = header.gateway == config.node && header.incarnation == config.incarnation;
        let admission = self.group.machine.admit(&header);
        if admission == Admission::Apply {
            effects::begin_batch(&mut self.gateway, &mut self.group, &header);
        }
        match admission {
            Admission::Seen if is_own && self.gateway.outbox.is_unapplied(header.sequence) => {
                self.group.fatal = Some(NUMBERS_USED.to_owned());
            }
            Admission::Seen => {}
            Admission::Gap if is_own => self.gateway.outbox.gap(),
            Admission::Gap => {}
            Admission::Apply if is_own => {
                self.gateway.stats.batches_applied += 1;
                match self
                    .gateway
                    .outbox
                    .applied(header.sequence, self.gateway.now.mono_us)
                {
                    OwnBatch::Next(Some(plan)) => self.apply_own(entry, plan, None),
                    OwnBatch::Next(None) | OwnBatch::Unknown => self.apply_silently(entry, None),
                }
            }
            Admission::Apply => self.apply_silently(entry, None),
        }
    }

    /// Answers batches that were refused, as soon as those before them are answered.
    pub(super) fn answer_refused(&mut self) {
        if matches!(self.unfinished, Some(Unfinished::OwnBatch(..))) {
            return;
        }
        while let Some((plan, failure)) = self.gateway.outbox.take_refused() {
            execute::fail(&mut self.gateway, &mut self.group, &plan, failure);
        }
    }

    /// Applies a batch of this gateway, or goes on with it.
    pub(super) fn apply_own(&mut self, entry: &Entry, plan: Plan, paused: Option<PausedPlan>) {
        let Ok((_, batch)) = BatchReader::open(&entry.payload) else {
            return;
        };
        let paused =
            execute::apply_with_plan(&mut self.gateway, &mut self.group, batch, &plan, paused);
        if let Some(paused) = paused {
            self.unfinished = Some(Unfinished::OwnBatch(entry.clone(), plan, paused));
        }
    }

    /// Applies a batch that nobody here waits for, or goes on with it.
    pub(super) fn apply_silently(&mut self, entry: &Entry, paused: Option<PausedBatch>) {
        let Ok((_, batch)) = BatchReader::open(&entry.payload) else {
            return;
        };
        match execute::apply(&mut self.gateway, &mut self.group, batch, paused) {
            Ok(None) => {}
            Ok(Some(paused)) => self.unfinished = Some(Unfinished::Batch(entry.clone(), paused)),
            Err(error) => {
                tracing::error!(%error, "cut a malformed batch short, as every replica does");
            }
        }
    }
}
