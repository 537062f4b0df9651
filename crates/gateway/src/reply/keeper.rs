//! Keeps the replies to the requests of sessions. Every replica does that, so that any of them can
//! answer a repeated request.

use group::entry::batch::Numbered;
use group::entry::command::Command;
use group::entry::relayed::Style;
use group::{Group, Sink, Start};
use kv::users::Denial;
use kv::{ClientSession, CommandSpec, ReadOutcome, WriteOutcome};
use raft::Entry;
use resp::Encoder;

use super::Runner;
use crate::node::Gateway;
use crate::recorder::{Owner, Recorder};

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
    fn answer_read(&mut self, _group: &Group, _copy: &mut Recorder) -> Option<bool> {
        None
    }
}

/// The sink of a batch in a cluster with sessions. It passes all writes on to the sink within.
pub struct Keeper<'a, S> {
    inner: &'a mut S,
    recorder: Recorder,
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
        let mut keeper = Keeper {
            recorder: std::mem::take(&mut sidecars.recorder),
            skips_reads: sidecars.is_old(entry),
            inner,
        };
        let cursor = group.apply_batch(&entry.payload, cursor, &mut keeper);
        if cursor.is_none() {
            keeper.recorder.clear();
        }
        keeper.inner.observer().sidecars.recorder = keeper.recorder;
        cursor
    }

    /// Returns true if the current record belongs to a session.
    #[inline]
    fn is_recording(&self) -> bool {
        matches!(self.recorder.owner, Owner::Session(..))
    }

    fn end_command(&mut self) {
        if self.recorder.end_command() {
            self.end_record();
        }
    }

    fn end_record(&mut self) {
        let (gateway, recorder) = (self.inner.observer(), &mut self.recorder);
        if let Owner::Session(numbered, user) = recorder.owner {
            let is_whole = numbered.is_kept && !recorder.is_cut;
            // A command that waits has no reply yet.
            if !(is_whole && recorder.out.is_empty()) {
                let kept = &mut gateway.sidecars.kept;
                kept.keep((numbered.id, None), user, is_whole.then_some(&recorder.out));
                kept.trim(gateway.connections.account.sessions_bytes_max());
            }
            recorder.clear();
        }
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
        let gateway = self.inner.observer();
        gateway.sidecars.kept.begin(numbered, session);
        let style = Style {
            protocol: numbered.id.protocol,
            ..Style::default()
        };
        let bytes_max = gateway.connections.account.kept_bytes_max() / 2;
        (self.recorder).begin(Owner::Session(*numbered, session.user), style, bytes_max);
    }

    fn refuse_request(&mut self, group: &Group) {
        self.inner.refuse_request(group);
    }

    fn begin_transaction(&mut self, start: Start, count: u32) {
        if self.is_recording() && self.recorder.begin_transaction(&start, count) {
            self.end_record();
        }
        self.inner.begin_transaction(start, count);
    }

    fn end_transaction(&mut self, group: &Group) {
        self.end_record();
        self.inner.end_transaction(group);
    }

    fn deny(&mut self, group: &Group, command: &Command<'_>, denial: &Denial) {
        if self.is_recording() {
            self.recorder.deny(denial);
            self.end_command();
        }
        self.inner.deny(group, command, denial);
    }

    fn read(&mut self, group: &Group, spec: &CommandSpec, command: &Command<'_>) -> bool {
        if !self.is_recording() {
            return self.inner.read(group, spec, command);
        }
        if let Some(is_done) = self.inner.answer_read(group, &mut self.recorder) {
            if is_done {
                self.end_command();
            }
            return is_done;
        }
        let store = group.store();
        if self.skips_reads && !store.is_paused() {
            self.recorder.is_cut = true;
        } else {
            let seed = self.observer().random.next_u64();
            if self.recorder.read(store, (spec, command), seed).0 == ReadOutcome::Paused {
                return false;
            }
            // Only the client's node reports them.
            store.state().take_script_denials();
        }
        self.end_command();
        self.inner.read(group, spec, command)
    }

    #[inline]
    fn begin_write(&mut self, group: &Group) -> (&mut Gateway, Encoder<'_>) {
        if !self.is_recording() || self.inner.has_client() {
            return self.inner.begin_write(group);
        }
        (self.inner.begin_write(group).0, self.recorder.encoder())
    }

    #[inline]
    fn end_write(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        outcome: &WriteOutcome,
        mut is_cut: bool,
    ) {
        if self.is_recording() {
            self.recorder.is_cut |= is_cut;
            match self.inner.written() {
                Some(bytes) => self.recorder.extend(bytes),
                None => is_cut = false,
            }

            if let WriteOutcome::Stopped(rejection) = outcome {
                self.recorder.fail_command(rejection.to_string().as_bytes());
                self.recorder.stop_transaction(rejection);
            }
            if !outcome.is_paused() {
                self.end_command();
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

    fn answer_read(&mut self, group: &Group, copy: &mut Recorder) -> Option<bool> {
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
