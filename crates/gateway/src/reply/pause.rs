//! Saves and restores the place of a plan whose command outlasts a turn.

use crate::client::ClientId;
use crate::errors;

use crate::connection::blocked::Hole;

use super::transaction::Transaction;
use super::{Begun, Point, Runner};

/// A plan that is paused within a command, or between two.
#[derive(Debug)]
pub struct PausedPlan {
    step: usize,
    byte: usize,
    released: usize,
    client: Option<ClientId>,
    is_silent: bool,
    records: u32,
    executed: Option<u32>,
    begun: Begun,
    is_in_reply: bool,
    transaction: Option<Transaction>,
    reply: PartialReply,
}

/// The part of a reply that earlier turns have produced. The client gets it when it is complete.
#[derive(Debug, Default)]
pub(super) struct PartialReply {
    pub(super) bytes: Vec<u8>,
    /// The number of bytes at its end that the paused command wrote. Those before belong to its transaction.
    pub(super) command_bytes: usize,
    /// True if the reply is too large. An error replaces it when its commands have run.
    pub(super) is_cut: bool,
    /// The places of the searches in the whole reply.
    pub(super) holes: Vec<Hole>,
}

impl PartialReply {
    /// Returns true if the reply is complete as this turn has written it.
    #[inline]
    pub(super) fn is_plain(&self) -> bool {
        self.bytes.is_empty() && !self.is_cut && self.holes.is_empty()
    }

    /// Takes the bytes of `out` from `start` on. Frees all bytes if the reply is too large.
    fn append(&mut self, out: &mut Vec<u8>, start: usize) {
        self.is_cut = self.is_cut || self.bytes.try_reserve(out.len() - start).is_err();
        match self.is_cut {
            false => self.bytes.extend(out.drain(start..)),
            true => {
                (self.bytes, self.command_bytes) = (Vec::new(), 0);
                out.truncate(start);
                out.shrink_to_fit();
            }
        }
    }
}

impl Runner<'_> {
    /// Saves the position for the next turn. The client gets the complete replies.
    pub fn pause(mut self) -> PausedPlan {
        if self.is_in_reply {
            self.partial.is_cut |= self.out.len() > self.out_bytes_max();
            let start = self.begun.length.min(self.out.len());
            self.partial.append(&mut self.out, start);
        }
        let client = self.client;
        self.leave();
        PausedPlan {
            step: self.step,
            byte: self.byte,
            released: self.released,
            client,
            is_silent: self.is_silent,
            records: self.records,
            executed: self.executed,
            begun: self.begun,
            is_in_reply: self.is_in_reply,
            transaction: self.transaction,
            reply: self.partial,
        }
    }

    /// Restores a paused plan's position.
    pub(super) fn resume(&mut self, paused: PausedPlan) {
        if let Some(client) = paused.client {
            self.enter(client);
        }
        (self.step, self.byte, self.released) = (paused.step, paused.byte, paused.released);
        (self.records, self.executed) = (paused.records, paused.executed);
        (self.is_in_reply, self.is_silent) = (paused.is_in_reply, paused.is_silent);
        self.transaction = paused.transaction;
        self.begun = Begun {
            length: self.out.len(),
            ..paused.begun
        };
        if self.client.is_some() {
            self.partial = paused.reply;
        }
        if matches!(self.point, Point::Failed(_)) {
            // An error replaces the reply of the paused command.
            self.drop_command_reply(self.out.len());
        }
    }

    /// Drops the reply of the current command, whose part of this turn begins at `start`.
    pub(super) fn drop_command_reply(&mut self, start: usize) {
        self.out.truncate(start);
        let command_bytes = std::mem::take(&mut self.partial.command_bytes);
        let kept = self.partial.bytes.len().saturating_sub(command_bytes);
        self.partial.bytes.truncate(kept);
        // A transaction whose earlier replies are lost stays too large.
        self.partial.is_cut &= self.transaction.is_some();
    }

    /// Puts the parts of earlier turns in front of the last part, or replaces a reply that is too large.
    pub(super) fn complete_reply(&mut self, group: &group::Group) {
        let mut reply = std::mem::take(&mut self.partial);
        reply.append(&mut self.out, self.begun.length);
        if !reply.is_cut && !reply.holes.is_empty() {
            self.wait_for_queries(reply, group);
        } else if !reply.is_cut && self.out.is_empty() {
            self.out = reply.bytes;
        } else if !reply.is_cut && self.out.try_reserve(reply.bytes.len()).is_ok() {
            self.out.append(&mut reply.bytes);
        } else {
            let has_written = self.is_record();
            let error = match self.point {
                Point::Failed(failure) if has_written => failure.of_write(group.cause()),
                // The elements of a blocking pop go back.
                _ if self.gateway.blocked.keys.has_unanswered_pop => {
                    errors::reply_too_large(false).to_owned()
                }
                _ => errors::reply_too_large(has_written).to_owned(),
            };
            self.gateway.stats.count_error(error.as_bytes());
            self.encoder().error(error);
            self.silence(self.begun.length);
        }
    }

    /// Returns the length of `out` above which the current reply is too large.
    #[inline]
    pub(super) fn out_bytes_max(&self) -> usize {
        match self.partial.is_cut {
            false => {
                let bytes_max = self.gateway.reply_bytes_max();
                self.begun.length + bytes_max.saturating_sub(self.partial.bytes.len())
            }
            true => 0,
        }
    }
}
