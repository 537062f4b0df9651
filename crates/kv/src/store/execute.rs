//! Executes commands: gives each handler its context, and reports how the command ended.

use resp::Encoder;

use crate::command::{CommandSpec, Handler};
use crate::context::{Effects, ReadContext, ReadEnv, ReadOutcome, WriteContext, WriteOutcome};
use crate::error_text;
use crate::errors;
use crate::memory::OUT_OF_MEMORY;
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
        if !self.admit_write(spec) {
            out.error(OUT_OF_MEMORY);
            return WriteOutcome::Done;
        }
        let version = self.current_version();
        self.work.extend_turn(args.len());
        handler(
            &mut WriteContext::new(self, database, version, effects).pausable(),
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
        let context = ReadContext::new(self, database, env).pausable();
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
    }

    /// Counts the work of a transaction, after each of its commands. Returns true if the remaining commands must
    /// wait for the next turn. Short transactions never pause.
    pub fn pauses_transaction(&self, commands_left: u32) -> bool {
        const COMMANDS_AT_ONCE: u32 = 128;
        if commands_left == 0 || !commands_left.is_multiple_of(COMMANDS_AT_ONCE) {
            return false;
        }
        self.work.spend(u64::from(COMMANDS_AT_ONCE) * steps::CHANGE);
        self.work.steps_left() == 0
    }

    /// Returns true if a command is paused: see [`WriteOutcome::Paused`].
    pub fn is_paused(&self) -> bool {
        self.work.is_paused()
    }
}
