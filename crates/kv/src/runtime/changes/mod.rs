//! Records each write as commands for a replica that runs Redis 7.0 or later.
//!
//! Such a replica shares no log time, random numbers, scripts or waits with this node. So it gets
//! the *changes* of a write: plain commands that lead to the same data anywhere. A command's row
//! chooses their form: see [`Propagation`].
//!
//! The replica never removes a key or a field by itself. Expiry and eviction reach it as DEL and HDEL.
//!
//! Recording is not state, and only some nodes do it. It must therefore change no data, reply,
//! charge or pause. All of its code runs without a meter, and only reads the databases.

mod buffer;
mod large;
mod writer;

use resp::Encoder;

use self::buffer::Buffer;
use super::command::{CommandSpec, Propagation, WriteHandler, command_keys};
use super::context::WriteContext;
use super::state::State;
use super::{feeds, loans};
use crate::system::{SYSTEM_DATABASE, source_of, tables};
use crate::work::meter;

pub use self::buffer::{CHANGES_BYTES_MAX, ChangePart, ChangesLost};
pub use self::large::LargeChange;
pub(crate) use self::writer::ChangeWriter;

/// The recorded changes, and the command that is making more.
#[derive(Debug, Default)]
pub struct Changes {
    is_recording: bool,
    /// The replicas can store the expiry of a hash field.
    has_field_times: bool,
    buffer: Buffer,
    /// The form that the running command has chosen.
    propagation: Propagation,
    /// The running command has changed something, in this turn or an earlier one.
    is_changed: bool,
}

/// The part of a key that has changed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// The key has a new value, or is gone.
    Value,
    Expiry,
}

impl Changes {
    /// Starts or stops recording every write as commands for Redis. Call it between entries.
    ///
    /// The commands begin with SELECT. Stopping drops the commands that were not taken.
    pub fn set_recording(&mut self, is_recording: bool) {
        if is_recording != self.is_recording {
            (self.is_recording, self.propagation) = (is_recording, Propagation::Results);
            self.buffer.clear();
        }
    }

    /// Includes the expiries of hash fields, which need Redis 7.4 or Valkey 9. Without them, a
    /// replica keeps a field until its HDEL arrives.
    pub fn set_field_times(&mut self, has_field_times: bool) {
        self.has_field_times = has_field_times;
    }

    /// Returns the first hash whose expiries this recording has left out.
    pub fn omitted_times(&self) -> Option<&[u8]> {
        self.buffer.omitted_times()
    }

    /// Returns true if only a replica with modules can apply the changes that were taken last.
    pub fn has_taken_module(&self) -> bool {
        self.buffer.has_taken_module()
    }

    /// Limits the changes that are not taken yet. The default is
    /// [`CHANGES_BYTES_MAX`](crate::CHANGES_BYTES_MAX).
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.buffer.set_bytes_max(bytes_max);
    }

    /// Makes the commands of the next write begin with SELECT, for a replica that joins here. Take
    /// the earlier commands first.
    pub fn restart(&mut self) {
        self.buffer.forget_selection();
    }

    pub(crate) fn take(&mut self) -> Result<Vec<ChangePart>, ChangesLost> {
        self.buffer.take()
    }

    /// Marks the place to which [`Changes::undo`] returns.
    pub(super) fn begin_journal(&mut self) {
        self.buffer.mark();
    }

    pub(super) fn undo(&mut self) {
        self.buffer.roll_back();
        self.propagation = Propagation::Results;
    }
}

impl WriteContext<'_> {
    /// Runs or continues a command's handler, and records its changes as its row says. Refuses a
    /// command that would change the stream of a feed.
    #[inline(always)]
    pub(crate) fn call(
        &mut self,
        (spec, handler): (&CommandSpec, WriteHandler),
        args: &[&[u8]],
        out: &mut Encoder<'_>,
    ) {
        self.begin_command(spec, args);
        // Both cases are rare, and share one branch.
        match self.is_recording() | !self.state().feeds.is_empty() {
            true => self.call_observed((spec, handler), args, out),
            false => handler(self, args, out),
        }
    }

    /// States changes of a command whose row has [`Propagation::Stated`]. Call it after the change.
    ///
    /// `write` runs only if this node records, and the command has changed something and has not
    /// paused.
    #[inline]
    pub(crate) fn propagate(&mut self, write: impl FnOnce(&mut ChangeWriter<'_>)) {
        if self.is_recording() && self.is_due(Propagation::Stated) {
            let database = self.database_number();
            self.state_mut().record(database, write);
        }
    }

    /// Returns true if this node records changes. Nothing but those changes may depend on it.
    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.state().changes.is_recording
    }

    #[inline(never)]
    fn call_observed(
        &mut self,
        (spec, handler): (&CommandSpec, WriteHandler),
        args: &[&[u8]],
        out: &mut Encoder<'_>,
    ) {
        let database = self.database_number();
        if let Some(error) = feeds::refusal(self.state(), spec, database, args) {
            return out.error(error);
        } else if !self.is_recording() {
            return handler(self, args, out);
        }
        self.state_mut().begin_changes(spec.propagation);
        handler(self, args, out);
        if self.is_due(Propagation::Request) {
            self.state_mut().record(database, |changes| {
                // The replica would still read a key that has expired and is not removed yet.
                if changes.has_expired_keys() {
                    let places = command_keys(spec, args).unwrap_or_default();
                    for place in places {
                        changes.remove_if_expired(args[place]);
                    }
                }
                changes.command(args);
            });
        }
        self.state_mut().end_changes();
    }

    /// Returns true if the running command has changes to record in this form.
    fn is_due(&self, propagation: Propagation) -> bool {
        let changes = &self.state().changes;
        changes.propagation == propagation && changes.is_changed && !self.work().has_task()
    }
}

impl State {
    /// Begins or continues a command, or other code that changes keys. A handler may call this to
    /// overrule its row.
    pub(crate) fn begin_changes(&mut self, propagation: Propagation) {
        self.changes.propagation = propagation;
        self.changes.is_changed &= self.work.has_task();
    }

    /// Ends what [`State::begin_changes`] began.
    pub(crate) fn end_changes(&mut self) {
        self.changes.propagation = Propagation::Results;
        self.release_changes();
    }

    /// Makes the recorded changes final, unless their unit is still running or can be undone, or
    /// its entries are not in the feeds yet.
    pub(crate) fn release_changes(&mut self) {
        if self.changes.is_recording
            && !self.unit.is_open()
            && !self.work.has_task()
            && !self.feeds.has_staged()
        {
            self.changes.buffer.release();
        }
    }

    /// Notes a change that a command has made to a key.
    pub(super) fn record_change(&mut self, database: u8, key: &[u8], change: Change) {
        if database == SYSTEM_DATABASE {
            return self.record_system_change(key);
        }
        self.record_result(database, |changes| match change {
            Change::Value => changes.value(key),
            Change::Expiry => changes.expiry(key),
        });
    }

    /// Notes a change that a command has made. `write` runs if its row has [`Propagation::Results`].
    pub(super) fn record_result(
        &mut self,
        database: u8,
        write: impl FnOnce(&mut ChangeWriter<'_>),
    ) {
        self.changes.is_changed = true;
        if self.changes.propagation == Propagation::Results {
            self.record(database, write);
        }
    }

    /// Records the state of a key of database 0 that a loan has brought, kept or taken away.
    pub(crate) fn record_loan(&mut self, key: &[u8]) {
        if self.changes.is_recording && !loans::has_stub(self, key) {
            self.record(0, |changes| changes.value(key));
        }
    }

    /// Records that a key has expired or was evicted.
    pub(super) fn record_removal(&mut self, database: u8, key: &[u8]) {
        self.record(database, |changes| changes.command(&[b"DEL", key]));
    }

    /// Lets `write` add commands, if this node records. No replica has the system database.
    pub(super) fn record(&mut self, database: u8, write: impl FnOnce(&mut ChangeWriter<'_>)) {
        if self.changes.is_recording && database != SYSTEM_DATABASE {
            let skew = self.skew();
            let writer = &mut ChangeWriter::new(
                &mut self.changes.buffer,
                (database, &self.databases[usize::from(database)]),
                (self.expired_by_ms, skew),
                self.changes.has_field_times,
            );
            meter::free(|| write(writer));
        }
    }

    /// Notes a changed record of the system database. Replicas need only the function libraries.
    fn record_system_change(&mut self, name: &[u8]) {
        let Some(library) = name.strip_prefix(&tables::LIBRARIES.name(b"")[..]) else {
            return;
        };
        let source = meter::free(|| source_of(self.system(), library));
        self.record_result(0, |changes| match source.is_empty() {
            true => changes.command(&[b"FUNCTION", b"DELETE", library]),
            false => changes.command(&[b"FUNCTION", b"LOAD", b"REPLACE", &source]),
        });
    }
}
