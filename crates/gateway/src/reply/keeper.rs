//! Keeps the replies to the requests of sessions. Every replica does that, so that any of them can
//! answer a repeated request.

use group::entry::batch::Numbered;
use group::entry::command::Command;
use group::{Group, Sink, Start};
use kv::users::{Context, Denial};
use kv::{ClientSession, CommandSpec, Read, ReadEnv, ReadOutcome, Sequel, WriteOutcome};
use raft::Entry;
use resp::Encoder;

use super::Runner;
use crate::errors::refused_exec;
use crate::node::Gateway;
use crate::relayed_replies::RelayedReplies;
use crate::sidecars::Draft;

/// A sink that can stand within a [`Keeper`].
pub trait Answerer: Sink<Observer = Gateway> {
    /// Returns the reply that the current write has made in this turn, if a client gets it.
    fn written(&self) -> Option<&[u8]> {
        None
    }

    /// Returns true if the next write's reply goes to a client.
    fn has_client(&self) -> bool {
        false
    }

    /// Does the work of [`Sink::read`] if a client gets the reply, and copies this turn's part of it.
    fn answer_read(&mut self, _group: &Group, _copy: &mut RelayedReplies) -> Option<bool> {
        None
    }
}

/// The sink of a batch in a cluster with sessions. It passes all writes on to the sink within.
pub struct Keeper<'a, S> {
    inner: &'a mut S,
    draft: Draft,
    skips_reads: bool,
}

impl<'a, S: Answerer> Keeper<'a, S> {
    /// Applies the records of a batch, as [`Group::apply_batch`] does.
    #[inline]
    pub fn apply(
        group: &mut Group,
        entry: &Entry,
        cursor: Option<group::Cursor>,
        inner: &'a mut S,
    ) -> Option<group::Cursor> {
        if group.store().session_count() == 0 {
            return group.apply_batch(&entry.payload, cursor, inner);
        }
        let sidecars = &mut inner.observer().sidecars;
        let (draft, skips_reads) = (std::mem::take(&mut sidecars.draft), sidecars.is_old(entry));
        let mut keeper = Keeper {
            inner,
            draft,
            skips_reads,
        };
        let cursor = group.apply_batch(&entry.payload, cursor, &mut keeper);
        if cursor.is_none() {
            keeper.draft.request = None;
        }
        keeper.inner.observer().sidecars.draft = keeper.draft;
        cursor
    }

    /// Returns the reply that is being made, if the current record belongs to a session.
    #[inline]
    fn reply(&mut self) -> Option<&mut RelayedReplies> {
        self.draft.request.map(|_| &mut self.draft.reply)
    }

    fn end_command(&mut self) {
        let reply = &mut self.draft.reply;
        match &mut reply.transaction {
            Some((count, _)) => {
                *count += 1;
                reply.command_start = reply.out.len();
            }
            None => self.end_record(),
        }
    }

    fn end_record(&mut self) {
        let (gateway, reply) = (self.inner.observer(), &mut self.draft.reply);
        if let Some((numbered, user)) = self.draft.request.take() {
            let is_whole = numbered.is_kept && !reply.is_cut;
            // A command that waits has no reply yet.
            if !(is_whole && reply.out.is_empty()) {
                let kept = &mut gateway.sidecars.kept;
                kept.keep(numbered.id, user, is_whole.then_some(&reply.out));
                kept.trim(gateway.connections.account.kept_bytes_max());
            }
        }
        reply.clear();
    }
}

impl<S: Answerer> Sink for Keeper<'_, S> {
    type Observer = Gateway;

    #[inline]
    fn observer(&mut self) -> &mut Gateway {
        self.inner.observer()
    }

    #[inline]
    fn advance(&mut self, group: &Group) -> bool {
        self.inner.advance(group)
    }

    fn begin_request(&mut self, numbered: &Numbered, session: &ClientSession) {
        let (gateway, reply) = (self.inner.observer(), &mut self.draft.reply);
        gateway.sidecars.kept.begin(numbered, session);
        reply.clear();
        reply.style.protocol = numbered.id.protocol;
        reply.bytes_max = gateway.connections.account.kept_bytes_max() / 2;
        self.draft.request = Some((*numbered, session.user));
    }

    fn refuse_request(&mut self, group: &Group) {
        self.inner.refuse_request(group);
    }

    fn begin_transaction(&mut self, start: Start) {
        if let Some(reply) = self.reply() {
            match &start {
                Start::Runs => reply.transaction = Some((0, 0)),
                Start::Overtaken => reply.encoder().null_array(),
                Start::OutOfMemory(reason) => reply.fail_record(&refused_exec(reason.as_bytes())),
                Start::Refused(error) => reply.fail_record(error.as_bytes()),
            }
            if start != Start::Runs {
                self.end_record();
            }
        }
        self.inner.begin_transaction(start);
    }

    fn end_transaction(&mut self, group: &Group) {
        if let Some(reply) = self.reply() {
            let mut head = Vec::new();
            let count = reply.transaction.map_or(0, |it| it.0);
            Encoder::new(&mut head, reply.style.protocol).array(count);
            reply.out.splice(0..0, head);
            self.end_record();
        }
        self.inner.end_transaction(group);
    }

    fn deny(&mut self, group: &Group, command: &Command<'_>, denial: &Denial) {
        if let Some(reply) = self.reply() {
            let context = match reply.transaction {
                Some(_) => Context::Transaction,
                None => Context::Request,
            };
            reply.fail_command(denial.error(context).as_bytes());
            self.end_command();
        }
        self.inner.deny(group, command, denial);
    }

    fn read(&mut self, group: &Group, spec: &CommandSpec, command: &Command<'_>) -> bool {
        if self.draft.request.is_none() {
            return self.inner.read(group, spec, command);
        }
        let (store, reply) = (group.store(), &mut self.draft.reply);
        if let Some(is_done) = self.inner.answer_read(group, reply) {
            if is_done {
                self.end_command();
            }
            return is_done;
        }
        if self.skips_reads && !store.is_paused() {
            reply.is_cut = true;
            self.end_command();
            return self.inner.read(group, spec, command);
        }
        let env = ReadEnv {
            wall_ms: store.time_ms(),
            seed: self.inner.observer().random.next_u64(),
        };
        let mut read = Read::new(spec, command.db, &command.args, env);
        read.is_no_touch = true;
        let mut steps = reply.transaction.map_or(0, |(_, steps)| steps);
        let out = &mut reply.encoder();
        let result = store.answer(&read, &mut steps, out);
        reply.is_cut |= out.is_cut();
        reply.transaction.iter_mut().for_each(|it| it.1 = steps);
        if result.outcome == ReadOutcome::Paused {
            return false;
        }
        if let Some(Sequel::Error(error)) = result.sequel.as_deref() {
            reply.fail_command(error.as_bytes());
        }
        // Only the client's node reports them.
        store.take_script_denials();
        self.end_command();
        self.inner.read(group, spec, command)
    }

    #[inline]
    fn begin_write(&mut self, group: &Group) -> (&mut Gateway, Encoder<'_>) {
        if self.draft.request.is_none() || self.inner.has_client() {
            return self.inner.begin_write(group);
        }
        (self.inner.begin_write(group).0, self.draft.reply.encoder())
    }

    #[inline]
    fn end_write(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        outcome: WriteOutcome,
        mut is_cut: bool,
    ) {
        if self.draft.request.is_some() {
            let reply = &mut self.draft.reply;
            reply.is_cut |= is_cut;
            match self.inner.written() {
                Some(bytes) => reply.extend(bytes),
                None => is_cut = false,
            }
            match outcome {
                WriteOutcome::Paused => {}
                WriteOutcome::Done => self.end_command(),
                WriteOutcome::Stopped => {
                    let error = group.store().stop_error().into_bytes();
                    match reply.transaction.take() {
                        Some(_) => reply.fail_record(&refused_exec(&error)),
                        None => reply.fail_record(&error),
                    }
                    self.end_record();
                }
            }
        }
        self.inner.end_write(group, command, outcome, is_cut);
    }
}

impl Answerer for Gateway {}

impl Answerer for Runner<'_> {
    fn written(&self) -> Option<&[u8]> {
        self.client.map(|_| &self.out[self.write_start..])
    }

    fn has_client(&self) -> bool {
        self.client.is_some()
    }

    fn answer_read(&mut self, group: &Group, copy: &mut RelayedReplies) -> Option<bool> {
        if self.client.is_none() || self.is_silent {
            return None;
        }
        let (start, earlier_bytes) = (self.out.len(), self.partial.command_bytes);
        let outcome = self.read(group, self.plan.steps[self.step]);
        if self.partial.command_bytes < earlier_bytes {
            // An error has replaced the parts of earlier turns.
            copy.drop_command();
        }
        copy.is_cut |= self.partial.is_cut;
        copy.extend(&self.out[start..]);
        match outcome {
            ReadOutcome::Paused => self.partial.command_bytes += self.out.len() - start,
            _ => self.end_command(group),
        }
        Some(outcome != ReadOutcome::Paused)
    }
}
