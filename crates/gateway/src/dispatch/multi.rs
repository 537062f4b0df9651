//! Queues commands after MULTI, and turns them into a run at EXEC.

use std::ops::ControlFlow::{Break, Continue};

use group::entry::command::encoded_length;
use kv::{CommandFlags, CommandSpec};

use super::large::Size;
use super::{Run, Taken, Target};
use crate::client::ClientId;
use crate::commands::kinds::Kind;
use crate::commands::{Schedule, transaction};
use crate::errors::refused_exec;
use crate::node::Node;

/// A large transaction is judged again whenever it has grown by this much.
const JUDGED_BYTES: usize = 1 << 20;

impl Node<'_> {
    /// Marks the open transaction as failed after a refused command, or ends it if that command is
    /// EXEC. Returns the reply. It is idempotent, so the request may be retried.
    pub(super) fn fail_transaction(
        &mut self,
        client: ClientId,
        name: &[u8],
        refusal: Vec<u8>,
    ) -> Vec<u8> {
        let connection = self.connection(client);
        if name.eq_ignore_ascii_case(b"exec") {
            connection.end_transaction();
            return refused_exec(&refusal);
        }
        match refusal.starts_with(b"NOPERM") {
            true => connection.deny_transaction(),
            false => connection.abort_transaction(),
        }
        refusal
    }

    pub(super) fn start_multi(&mut self, client: ClientId, run: &mut Run) -> Taken {
        if self.connection(client).multi().is_some() {
            return self.reply_error(client, run, transaction::NESTED_MULTI.as_bytes());
        }
        let taken = self.acknowledge(client, run, b"+OK\r\n");
        if taken == Taken::Yes {
            self.connection(client).begin_transaction();
        }
        taken
    }

    /// Queues a command of a transaction.
    pub(super) fn queue(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        kind: Kind,
        args: &[&[u8]],
    ) -> Taken {
        let bytes = encoded_length(args.iter().copied());
        let queued = self.connection(client).queued_bytes();
        let size = Size {
            bytes: queued + bytes,
            count: args.len() + self.connection(client).queued_count(),
        };
        let refused = match kind {
            Kind::Watch => Some(transaction::WATCH_INSIDE_MULTI.to_owned()),
            Kind::Unsupported => Some(super::unsupported(spec)),
            Kind::Session(_) if spec.name == "migrate" => Some(
                "ERR MIGRATE is not allowed inside a transaction, which cannot wait for another server".to_owned(),
            ),
            _ if spec.flags.contains(CommandFlags::NO_MULTI) => {
                Some("ERR Command not allowed inside a transaction".to_owned())
            }
            _ if self.exceeds_limit(size.bytes) => {
                return self.refuse_queue(client, run, &self.too_large(size.bytes));
            }
            _ if size.is_large() && size.bytes / JUDGED_BYTES > queued / JUDGED_BYTES => {
                match self.refuse_large(client, run, size) {
                    Some(Some(error)) => return self.refuse_queue(client, run, &error),
                    Some(None) => return Taken::No,
                    None => None,
                }
            }
            _ => None,
        };
        if let Some(text) = refused {
            let taken = self.reply_error(client, run, text.as_bytes());
            if taken == Taken::Yes && !matches!(kind, Kind::Watch) {
                self.connection(client).abort_transaction();
            }
            return taken;
        }
        let taken = self.acknowledge(client, run, b"+QUEUED\r\n");
        if taken == Taken::Yes {
            let is_session = matches!(kind, Kind::Session(_));
            let is_solo = matches!(kind, Kind::Session(it) if it.schedule != Schedule::InPlace);
            self.connection(client)
                .enqueue(spec, args, is_session, is_solo);
        }
        taken
    }

    /// Refuses a command that makes its transaction too large, and frees the queue.
    #[cold]
    fn refuse_queue(&mut self, client: ClientId, run: &mut Run, error: &str) -> Taken {
        let taken = self.reply_error(client, run, error.as_bytes());
        if taken == Taken::Yes {
            self.connection(client).drop_transaction();
        }
        taken
    }

    pub(super) fn start_discard(&mut self, client: ClientId, run: &mut Run) -> Taken {
        if self.connection(client).multi().is_none() {
            return self.reply_error(client, run, transaction::DISCARD_WITHOUT_MULTI.as_bytes());
        }
        let taken = self.reply_literal(client, run, b"+OK\r\n");
        self.discard_if(taken, client, b"discard")
    }

    /// Ends a transaction without running it, if the request of `command` was taken.
    pub(super) fn discard_if(&mut self, taken: Taken, client: ClientId, command: &[u8]) -> Taken {
        if taken == Taken::Yes {
            let (watchers, connections) =
                (&mut self.gateway.watchers, &mut self.gateway.connections);
            watchers.watch_discard(connections, self.gateway.now, client, command);
            self.connection(client).end_transaction();
        }
        taken
    }

    pub(super) fn start_exec(&mut self, client: ClientId, run: &mut Run) -> Taken {
        let level = self.group.store().feature_level();
        let Some(multi) = self.connection(client).multi() else {
            return self.reply_error(client, run, transaction::EXEC_WITHOUT_MULTI.as_bytes());
        };
        if multi.aborted {
            let taken = self.reply_error(client, run, transaction::ABORTED.as_bytes());
            return self.discard_if(taken, client, b"exec");
        }
        let (has_write, is_portable, solo) =
            (multi.write_count > 0, multi.is_portable(level), multi.solo);
        if let Some(error) = self.group.refusal() {
            let taken = self.reply_error(client, run, error.as_bytes());
            return self.discard_if(taken, client, b"exec");
        }
        if solo && !self.is_alone(client, run) {
            return Taken::No;
        }
        let taken = match has_write || (is_portable && self.is_numbered(client)) {
            true => self.start_logged_exec(client, run),
            false => self.start_read_exec(client, run),
        };
        if taken == Taken::Yes && solo && run.target != Target::Undecided {
            self.connection(client).run_alone();
        }
        taken
    }

    /// EXEC without a write: runs at a confirmed point, or in its place in a run that has writes.
    fn start_read_exec(&mut self, client: ClientId, run: &mut Run) -> Taken {
        if !self.may_join(client, run) {
            return Taken::No;
        }
        let (multi, watches) = self.connection(client).end_transaction();
        if multi.has_read && multi.has_session {
            // A read that finds a possibly expired key is repeated in the log, with its whole
            // transaction. Commands that must not run twice therefore go to the log directly.
            self.target_log(run);
        } else {
            self.target_reads(run);
        }
        let plan = self.plan(run);
        plan.read_exec(client, multi.count, &watches);
        transaction::push_steps(plan, client, &multi, false);
        Taken::Yes
    }

    /// EXEC with a write: one record of the batch, with the versions that WATCH saw.
    fn start_logged_exec(&mut self, client: ClientId, run: &mut Run) -> Taken {
        let size = Size {
            bytes: self.connection(client).transaction_bytes(),
            count: self.connection(client).queued_count(),
        };
        let admitted = (self.forecast(client, None)).map(|it| self.admit_pop(client, run, it));
        let (refused, promised_bytes) = match admitted.unwrap_or(Continue(0)) {
            Continue(bytes) => (self.refuse_write(client, run, None, size), bytes),
            Break(taken) => (Some(taken), 0),
        };
        if refused == Some(Taken::No) {
            return Taken::No;
        }
        let (multi, watches) = self.connection(client).end_transaction();
        if refused.is_some() {
            return Taken::Yes;
        }
        self.target_log(run);
        let level = self.group.store().feature_level();
        let is_kept = multi.is_portable(level) && self.is_numbered(client);
        self.name_request(client, is_kept);
        self.gateway.promise(promised_bytes);
        let gathering = self.gateway.outbox.gathering();
        gathering.plan.logged_exec(client, multi.count);
        transaction::push_steps(&mut gathering.plan, client, &multi, is_kept);
        match is_kept {
            true => transaction::push_all(gathering.records(), &multi, &watches),
            false => transaction::push_writes(gathering.records(), &multi, &watches),
        }
        Taken::Yes
    }
}

/// Returns true if the command runs at once inside MULTI, instead of being queued.
pub(super) fn leaves_queue(spec: &CommandSpec, kind: Kind) -> bool {
    matches!(kind, Kind::Exec | Kind::Discard | Kind::Multi)
        || matches!((spec.container, spec.name), ("", "quit" | "reset"))
}
