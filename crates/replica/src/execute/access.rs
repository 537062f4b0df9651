//! Checks each command by the users at its position in the log.

use kv::users::{CHANGE, Context, Denial, NodeChange};
use kv::{CommandFlags, Store};
use raft::LogIndex;

use crate::COMMANDS;
use crate::commands::log_denial;
use crate::encoding::Command;
use crate::node::Node;

use super::Runner;

/// Checks a write by the caller of its record. A paused command was checked when it began.
#[inline]
pub(super) fn authorize_write(store: &Store, command: &Command<'_>) -> Result<(), Denial> {
    match COMMANDS.by_id(command.id) {
        Some(spec) if !store.is_paused() => store.authorize_write(spec, &command.args),
        _ => Ok(()),
    }
}

/// Acts on a change of users that was just applied.
pub(super) fn note_change(node: &mut Node<'_>, command: &Command<'_>) {
    let index = node.group.machine.store.applied();
    if NodeChange::is_reset(&command.args) {
        tracing::warn!(index, "the default user was reset by a file RESET-PASSWORD");
    }
    // A login from before this entry is not judged by its passwords. The first acl-file judges all.
    if node.gateway.access.rounds.has_caught_up() {
        node.confirm_logins(LogIndex(index - 1));
    }
    node.users_changed();
    node.gateway.access.has_changed = true;
}

/// The command under which a call is counted: for a change of users, the one that the client sent.
pub(super) fn counted_id(command: &Command<'_>) -> kv::CommandId {
    let sent = (command.id == CHANGE.id).then(|| COMMANDS.lookup_request(&command.args));
    sent.flatten().map_or(command.id, |spec| spec.id)
}

impl Runner<'_> {
    /// Returns true if the write that was just read from the batch may run. Otherwise it has its reply.
    #[inline]
    pub(super) fn may_write(&mut self, command: &Command<'_>) -> bool {
        if self.context == Context::Request {
            self.begin_record();
        }
        let verdict = authorize_write(&self.group.machine.store, command);
        verdict
            .map_err(|denial| self.refuse(command, &denial))
            .is_ok()
    }

    /// Returns true if the client may run this read or session command. Otherwise writes the
    /// refusal.
    #[inline]
    pub(super) fn may_run(&mut self, command: &Command<'_>) -> bool {
        let store = &self.group.machine.store;
        let session = self
            .client
            .and_then(|client| self.gateway.sessions.find(client));
        let (Some(session), Some(spec)) = (session, COMMANDS.by_id(command.id)) else {
            return true;
        };
        if store.is_paused() || spec.flags.contains(CommandFlags::NO_AUTH) {
            return true;
        }
        let user = session.authenticated.then_some(session.login.user);
        let verdict = store.authorize(user, spec, &command.args);
        verdict
            .map_err(|denial| self.refuse(command, &denial))
            .is_ok()
    }

    /// Tells the store the caller of the record that was just read from the batch.
    pub(super) fn begin_record(&mut self) {
        if let Some(batch) = &self.batch {
            self.group.machine.store.begin_record(batch.caller());
        }
    }

    #[cold]
    fn refuse(&mut self, command: &Command<'_>, denial: &Denial) {
        let error = denial.error(self.context);
        self.encoder().error(&error);
        if let Some(client) = self.client {
            self.gateway
                .stats
                .count_rejection(counted_id(command), error.as_bytes());
            log_denial(self.gateway, client, denial, self.context);
        }
    }
}
