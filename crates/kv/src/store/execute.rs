//! Executes commands: gives each handler its context, and reports how the command ended.

use resp::Encoder;

use crate::command::{CommandSpec, Handler};
use crate::context::{Effects, ReadContext, ReadEnv, ReadOutcome, WriteContext, WriteOutcome};
use crate::error_text;
use crate::errors;
use crate::job::Suspended;
use crate::settings::{MAXMEMORY, MAXMEMORY_POLICY};
use crate::task::steps;

use super::{DATABASE_COUNT, FEATURE_LEVEL, Store};

impl Store {
    /// Executes one command of the current entry, then serves clients waiting for the changed keys.
    ///
    /// Replies with an error if the command is not a write or the database does not exist. Such an
    /// entry may come from a node with a newer command table.
    ///
    /// A request above the cluster's feature level also gets an error. The first release skips it,
    /// so this release must skip and count it identically, or key versions would diverge. Only a
    /// gateway of the first release proposes one, because it does not recognise newer arguments.
    pub fn write(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) -> WriteOutcome {
        let Handler::Write(handler) = spec.handler else {
            out.error(format!("ERR '{}' is not a command of the log", spec.name));
            return WriteOutcome::Done;
        };
        if database >= DATABASE_COUNT {
            out.error(errors::DATABASE_OUT_OF_RANGE);
            return WriteOutcome::Done;
        }
        let level = self.feature_level;
        if spec.feature_level > level {
            out.error(error_text::feature_level(spec, args, level));
            return WriteOutcome::Done;
        }
        let before = self.operation;
        self.operation += u64::from(level >= spec.counted_from);
        if level < FEATURE_LEVEL && spec.level_of(args) > level {
            out.error(error_text::feature_level(spec, args, level));
            return WriteOutcome::Done;
        }
        if !self.admit_write(spec, database, args) {
            out.error(self.memory_error());
            return WriteOutcome::Done;
        }
        let version = self.current_version();
        self.work.extend_turn(args.len());
        handler(
            &mut WriteContext::new(self, database, version, effects).pausable(true),
            args,
            out,
        );
        if self.work.is_paused() {
            // It is counted when it is executed again.
            self.operation = before;
            return WriteOutcome::Paused;
        }
        effects.command_done();
        self.begin_wait(spec, database, args, effects);
        self.serve_waits(effects);
        self.evict_after_write(args, effects);
        WriteOutcome::Done
    }

    /// Executes a command that only reads.
    pub fn read(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        env: &ReadEnv,
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        let Handler::Read(handler) = spec.handler else {
            out.error(format!("ERR '{}' is not a command that reads", spec.name));
            return ReadOutcome::Done;
        };
        if database >= DATABASE_COUNT {
            out.error(errors::DATABASE_OUT_OF_RANGE);
            return ReadOutcome::Done;
        }
        let first_env = self.paused_env.get().filter(|_| self.work.has_task());
        let env = first_env.unwrap_or(*env);
        self.work.extend_turn(args.len());
        let context = ReadContext::new(self, database, env, true);
        handler(&context, args, out);
        if context.is_due() {
            // The read starts again in the log.
            self.work.take_task();
        } else if self.work.has_task() {
            self.paused_env.set(Some(env));
        }
        context.outcome()
    }

    /// Starts a turn in which long commands may take `steps` steps. Without this call they never
    /// pause.
    pub fn begin_turn(&mut self, steps: u64) {
        self.work.begin_turn(steps);
        if self.is_paused() {
            // A long command allocates in every turn.
            self.tidy();
        }
    }

    /// Counts the work of a transaction, after each of its commands. Returns true if the remaining commands must
    /// wait for the next turn. Short transactions never pause.
    pub fn pauses_transaction(&self, commands_left: u32) -> bool {
        const COMMANDS_AT_ONCE: u32 = 128;
        if commands_left == 0 || !commands_left.is_multiple_of(COMMANDS_AT_ONCE) {
            return false;
        }
        // Decoding, checking and counting a command cost about as much as its change.
        self.work
            .spend(u64::from(COMMANDS_AT_ONCE) * 2 * steps::CHANGE);
        self.work.steps_left() == 0
    }

    /// Returns true if keys can change only by expiry, or within the [`Footprint`](crate::Footprint) of
    /// the next writes. A paused script, a waiting client and eviction can change other keys.
    pub fn changes_only_named_keys(&self) -> bool {
        const NO_EVICTION: u64 = 0;
        let may_evict =
            self.setting(&MAXMEMORY) != 0 && self.setting(&MAXMEMORY_POLICY) != NO_EVICTION;
        !may_evict && self.work.job().is_none() && self.waiting_gateways().next().is_none()
    }

    /// Sets the paused native command aside, so that reads of other keys can run. Call
    /// [`Store::restore_paused`] before any other command.
    pub fn suspend_paused(&self) -> Suspended {
        Suspended {
            task: self.work.take_task(),
            env: self.paused_env.take(),
            trace: self.trace.take(),
        }
    }

    /// Undoes [`Store::suspend_paused`].
    pub fn restore_paused(&self, suspended: Suspended) {
        assert!(!self.is_paused(), "a second command has paused");
        if let Some(task) = suspended.task {
            self.work.pause_task(task);
        }
        self.paused_env.set(suspended.env);
        self.trace.replace(suspended.trace);
    }

    /// Returns true if a command is paused: see [`WriteOutcome::Paused`].
    pub fn is_paused(&self) -> bool {
        self.work.is_paused()
    }
}
