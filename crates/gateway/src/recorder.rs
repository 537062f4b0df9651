//! Makes the replies that every replica keeps: those to a relayed batch, or that to a session's request.

use group::Start;
use group::entry::batch::Numbered;
use group::entry::command::Command;
use group::entry::relayed::Style;
use kv::users::{Context, Denial};
use kv::{CommandSpec, Read, ReadEnv, ReadOutcome, Rejection, Sequel, Store};
use resp::Encoder;

use crate::client::ClientId;
use crate::connection::account::FREE_BYTES;
use crate::errors::{refused_exec, reply_too_large};

/// The replies to the records that are being applied. They outlast a pause.
#[derive(Debug, Default)]
pub struct Recorder {
    pub(crate) owner: Owner,
    pub(crate) style: Style,
    /// The length above which replies that are not small are given up.
    bytes_max: usize,
    pub(crate) out: Vec<u8>,
    /// The end of each record's reply.
    pub(crate) ends: Vec<u64>,
    /// The offset of the current command's reply.
    pub(crate) command_start: usize,
    /// True if the current record's reply is incomplete, and true if that record has a write.
    pub(crate) is_cut: bool,
    pub(crate) has_write: bool,
    /// True if the current record has had no effect, and its relay will send it again.
    pub(crate) is_void: bool,
    /// The place of the current record of a relayed batch in its session, and the number of that session's user.
    pub(crate) request: Option<(Numbered, u64)>,
    /// The steps of the reads of the open transaction.
    transaction: Option<u64>,
}

/// The receiver of the recorded replies.
#[derive(Debug, Default)]
pub(crate) enum Owner {
    #[default]
    Nobody,
    /// Holds the request, and the number of its user.
    Session(Numbered, u64),
    /// Holds the connection of the batch's lane, and the batch's arrival, if this node has logged it.
    Relay(Option<(ClientId, u64)>),
}

impl Recorder {
    #[inline]
    pub(crate) fn begin(&mut self, owner: Owner, style: Style, bytes_max: usize) {
        self.clear();
        (self.owner, self.style, self.bytes_max) = (owner, style, bytes_max);
    }

    /// Drops all replies and their owner, and keeps a small buffer.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.out.clear();
        self.ends.clear();
        if self.out.capacity() > FREE_BYTES {
            self.out = Vec::new();
        }
        (self.owner, self.command_start) = (Owner::Nobody, 0);
        (self.is_cut, self.has_write, self.transaction) = (false, false, None);
        (self.is_void, self.request) = (false, None);
    }

    /// Begins the reply to a transaction of `count` commands. Returns true if that completes the record.
    pub(crate) fn begin_transaction(&mut self, start: &Start, count: u32) -> bool {
        begin_exec_reply(
            &mut Encoder::new(&mut self.out, self.style.protocol),
            start,
            count,
        );
        self.transaction = matches!(start, Start::Runs).then_some(0);
        self.is_void = matches!(start, Start::Refused(it) if it.is_elsewhere());
        self.end_command()
    }

    /// Replaces the reply to a transaction that a limit or a miss has stopped. Returns false if there is no transaction.
    pub(crate) fn stop_transaction(&mut self, rejection: &Rejection) -> bool {
        if self.transaction.take().is_none() {
            return false;
        }
        let error = rejection.to_string();
        match rejection {
            Rejection::Missed(_) => self.fail_record(error.as_bytes()),
            _ => self.fail_record(&refused_exec(error.as_bytes())),
        }
        true
    }

    /// Begins or continues a read. Returns its outcome, its rejection, and the steps that it has added to its budget.
    pub(crate) fn read(
        &mut self,
        store: &Store,
        (spec, command): (&CommandSpec, &Command<'_>),
        seed: u64,
    ) -> (ReadOutcome, Option<Box<Rejection>>, u64) {
        let wall_ms = store.time_ms();
        let mut read = Read::new(spec, command.db, &command.args, ReadEnv { wall_ms, seed });
        // Only one replica counts a read as a use of its key.
        read.is_no_touch = self.style.no_touch || self.lane().is_none();
        read.is_relayed = matches!(self.owner, Owner::Relay(_));
        let steps_before = self.transaction.unwrap_or(0);
        let (mut steps, out) = (steps_before, &mut self.encoder());
        let result = store.answer(&read, &mut steps, out);
        self.is_cut |= out.is_cut();
        self.transaction = self.transaction.and(Some(steps));
        let rejection = match result.sequel.map(|it| *it) {
            Some(Sequel::Error(rejection)) => {
                self.fail_command(rejection.to_string().as_bytes());
                Some(rejection)
            }
            Some(Sequel::Rejected(rejection)) => Some(rejection),
            _ => None,
        };
        (
            result.outcome,
            rejection,
            steps.saturating_sub(steps_before),
        )
    }

    /// Answers a command that its caller may not run.
    pub(crate) fn deny(&mut self, denial: &Denial) {
        self.fail_command(denial.error(self.context()).as_bytes());
    }

    #[inline]
    pub(crate) fn encoder(&mut self) -> Encoder<'_> {
        let bytes_max = match self.is_cut {
            true => 0,
            false => self.bytes_max.max(self.record_start() + FREE_BYTES),
        };
        Encoder::limited(&mut self.out, self.style.protocol, bytes_max)
    }

    /// Adds bytes to the current command's reply, unless they make it too large.
    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        self.is_cut |= self.out.len() + bytes.len() > self.bytes_max.max(FREE_BYTES);
        if !self.is_cut {
            self.out.extend_from_slice(bytes);
        }
    }

    /// Replaces the current command's reply.
    pub(crate) fn fail_command(&mut self, error: &[u8]) {
        self.drop_command();
        Encoder::new(&mut self.out, self.style.protocol).error(error);
    }

    pub(crate) fn drop_command(&mut self) {
        self.out.truncate(self.command_start);
        self.is_cut &= self.is_in_transaction();
    }

    /// Moves past a command that has its reply. Returns true if that completes the record.
    #[inline]
    pub(crate) fn end_command(&mut self) -> bool {
        self.command_start = self.out.len();
        !self.is_in_transaction()
    }

    /// Moves on to the next record of a relayed batch. An error replaces a reply that is too large.
    #[inline]
    pub(crate) fn end_record(&mut self) {
        let has_write = std::mem::take(&mut self.has_write);
        if self.is_cut {
            self.fail_record(reply_too_large(has_write).as_bytes());
        }
        self.ends.push(self.out.len() as u64);
        self.is_void = false;
        (self.command_start, self.transaction) = (self.out.len(), None);
    }

    /// Returns the connection of a relayed batch's lane, and the batch's arrival, if this node has logged it.
    #[inline]
    pub(crate) fn lane(&self) -> Option<(ClientId, u64)> {
        match self.owner {
            Owner::Relay(lane) => lane,
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    pub(crate) fn context(&self) -> Context {
        match self.transaction {
            Some(_) => Context::Transaction,
            None => Context::Request,
        }
    }

    fn fail_record(&mut self, error: &[u8]) {
        (self.command_start, self.is_cut) = (self.record_start(), false);
        self.fail_command(error);
    }

    pub(crate) fn record_start(&self) -> usize {
        self.ends.last().map_or(0, |end| *end as usize)
    }
}

/// Writes the header of the reply to an EXEC of `count` commands, or the reason why they do not run.
pub(crate) fn begin_exec_reply(out: &mut Encoder<'_>, start: &Start, count: u32) {
    match start {
        Start::Runs => out.array(count as usize),
        Start::Overtaken => out.null_array(),
        Start::OutOfMemory(reason) => out.error(refused_exec(reason.as_bytes())),
        Start::Refused(rejection) => rejection.write(out),
    }
}
