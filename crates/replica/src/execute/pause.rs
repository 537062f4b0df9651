//! Saves and restores the place of a plan whose command outlasts a turn.

use crate::batch::BatchReader;
use crate::config::ClientId;

use super::transaction::Transaction;
use super::{Begun, Point, Runner};

/// A plan that is paused within a command.
#[derive(Debug)]
pub(crate) struct PausedPlan {
    step: usize,
    byte: usize,
    client: Option<ClientId>,
    is_silent: bool,
    records: u32,
    executed: Option<u32>,
    /// The place in the batch.
    batch_at: Option<usize>,
    begun: Begun,
    transaction: Option<Transaction>,
    reply: PartialReply,
}

/// The part of a reply that earlier turns have produced. The client gets it when it is complete.
#[derive(Debug, Default)]
pub(super) struct PartialReply {
    pub(super) bytes: Vec<u8>,
    /// The number of bytes at its end that the paused command wrote. Those before belong to its transaction.
    pub(super) command_bytes: usize,
}

impl Runner<'_> {
    /// Saves the position for the next turn. The client gets the complete replies.
    pub(super) fn pause(mut self, begun: Begun) -> PausedPlan {
        let mut reply = std::mem::take(&mut self.partial);
        let start = begun.length.min(self.out.len());
        reply.bytes.extend(self.out.drain(start..));
        let paused = PausedPlan {
            step: self.step,
            byte: self.byte,
            client: self.client,
            is_silent: self.is_silent,
            records: self.records,
            executed: self.executed,
            batch_at: self.batch.as_ref().map(BatchReader::position),
            begun,
            transaction: self.transaction,
            reply,
        };
        self.leave();
        paused
    }

    /// Restores a paused plan's position. Returns the start of the unfinished reply.
    pub(super) fn go_on(&mut self, paused: PausedPlan) -> Begun {
        if let Some(client) = paused.client {
            self.enter(client);
        }
        self.is_silent = paused.is_silent;
        (self.records, self.executed) = (paused.records, paused.executed);
        self.transaction = paused.transaction;
        match (&mut self.batch, paused.batch_at) {
            (Some(batch), Some(at)) => batch.go_to(at),
            (batch, _) => *batch = None,
        }
        // The step of the command that was paused begins again.
        (self.step, self.byte) = (paused.step, paused.byte);
        if self.transaction.is_none() {
            self.step += 1;
        }
        let length = self.out.len();
        if self.client.is_some() {
            self.partial = paused.reply;
        }
        if matches!(self.point, Point::Failed(_)) {
            // An error replaces the reply of the paused command.
            let kept = self.partial.bytes.len() - self.partial.command_bytes;
            self.partial.bytes.truncate(kept);
        }
        Begun {
            length,
            ..paused.begun
        }
    }

    /// Puts the parts of earlier turns in front of the last part, which begins at `start`.
    pub(super) fn complete_reply(&mut self, start: usize) {
        let mut reply = std::mem::take(&mut self.partial).bytes;
        reply.extend(self.out.drain(start..));
        if self.out.is_empty() {
            self.out = reply;
        } else {
            self.out.append(&mut reply);
        }
    }
}
