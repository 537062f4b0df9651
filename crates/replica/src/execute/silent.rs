//! Applies a batch for which no client of this node waits.

use kv::WriteOutcome;
use resp::{Encoder, Protocol};

use crate::batch::{BatchReader, Record};
use crate::effects::end_transaction;
use crate::encoding::MalformedCommand;
use crate::gateway::Gateway;
use crate::group::Group;
use crate::transaction::exceeds_memory;

use super::transaction::watches_hold;
use super::{access, write};

/// The command of a batch at which its application is paused.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PausedBatch {
    /// The place of the command in the batch.
    at: usize,
    /// The number of remaining writes in its transaction, including this one; 0 outside a
    /// transaction.
    writes_left: u32,
}

/// Applies a batch without local clients, discarding the replies. Returns the position at which to
/// resume if a command outlasts this turn.
///
/// Fails on malformed bytes. All replicas then stop at the same record.
pub(crate) fn apply(
    gateway: &mut Gateway,
    group: &mut Group,
    batch: BatchReader<'_>,
    paused: Option<PausedBatch>,
) -> Result<Option<PausedBatch>, MalformedCommand> {
    let mut batch = batch;
    let mut out = Encoder::discard(Protocol::Resp2);
    let mut writes_left = 0;
    if let Some(paused) = paused {
        batch.go_to(paused.at);
        writes_left = paused.writes_left;
    }
    loop {
        let at = batch.position();
        let command = match writes_left {
            0 => match batch.next()? {
                None => return Ok(None),
                Some(Record::Command(command)) => {
                    group.machine.store.begin_record(batch.caller());
                    command
                }
                Some(Record::Transaction { watches, writes }) => {
                    group.machine.store.begin_record(batch.caller());
                    if !exceeds_memory(group, &mut batch, writes) && watches_hold(group, &watches) {
                        writes_left = writes;
                        if writes > 0 {
                            group.machine.store.begin_transaction();
                        }
                    } else {
                        for _ in 0..writes {
                            batch.next_command()?;
                        }
                    }
                    continue;
                }
            },
            _ => batch.next_command()?,
        };
        let is_allowed = access::authorize_write(&group.machine.store, &command).is_ok();
        if is_allowed && write(gateway, group, &command, &mut out) == WriteOutcome::Paused {
            return Ok(Some(PausedBatch { at, writes_left }));
        }
        gateway.note_began(None, false);
        if writes_left == 1 {
            end_transaction(gateway, group);
        }
        writes_left = writes_left.saturating_sub(1);
        if group.machine.store.pauses_transaction(writes_left) {
            let at = batch.position();
            return Ok(Some(PausedBatch { at, writes_left }));
        }
    }
}
