//! Closes a recovered shard. Its state may own slots that the old group has given away since.
//!
//! A recovery copies the log without applying it, so the new log ends with [`Step::Close`]. The node applies
//! that entry before it first leads, and so before it serves a client or reports to another shard.

use std::ops::ControlFlow;

use bytes::Bytes;
use kv::SHARD_STEP;
use raft::{EntryKind, NodeId};
use replica::inspect::{Batch, BatchRecord, DecoderLoader, LoggedCommand};
use shards::{Facts, Step};
use snapshot::Reader;

use super::{Kept, RecoverError, SurvivingData};

impl SurvivingData {
    /// Returns the standing, number and roster that the kept data has as a shard. Its slots may be outdated.
    pub fn shard_in(&self, kept: &Kept) -> Result<shards::State, RecoverError> {
        let (mut state, mut first) = (shards::State::default(), 1);
        if let Some(found) = &kept.snapshot {
            let (meta, reader) = Reader::open(self.vfs.as_ref(), &found.path)?;
            let (decoder, _) = reader.load::<DecoderLoader>(meta, &mut |_, _| true)?;
            (state, first) = (decoder.shards().clone(), found.meta.index + 1);
        }
        self.read_entries(first..=kept.last.0, &mut |records| {
            let batches = records.iter().filter(|it| it.tag == EntryKind::Batch as u8);
            let batches = batches.filter_map(|record| Batch::decode(&record.body).ok());
            let commands = batches.flat_map(|it| it.records).flat_map(|it| it.commands);
            let steps = commands.filter(|command| command.id == SHARD_STEP.id);
            for step in steps.filter_map(|command| Step::decode(command.args.last()?)) {
                // A piece needs the keys, and concerns only slots.
                if !matches!(step, Step::Piece(_)) {
                    let _ = state.apply(kv::FEATURE_LEVEL, step, &Facts::default());
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(state)
    }
}

/// Returns the batch that closes a shard. No node has the id of its gateway, and `term` exceeds that of any
/// earlier recovery. A second batch tells the shard that it lacks the end of its log.
pub(super) fn closing_batch(term: u64, sequence: u64) -> Bytes {
    let step = Step::Close.encode();
    let command = LoggedCommand {
        id: SHARD_STEP.id,
        db: 0,
        args: vec![b"", &step],
    };
    let batch = Batch {
        gateway: NodeId(0),
        incarnation: term,
        sequence,
        records: vec![BatchRecord {
            watches: None,
            commands: vec![command],
        }],
    };
    batch.encode().into()
}
