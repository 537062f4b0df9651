//! Checks reads and session commands by the users at their position in the log.

use group::Group;
use group::entry::command::Command;
use kv::CommandFlags;
use kv::users::{CHANGE, Context, Denial};

use crate::commands::{COMMANDS, log_denial};

use super::Runner;

/// Returns the command under which a call is counted. A change of users counts as the client's request.
pub(super) fn counted_id(command: &Command<'_>) -> kv::CommandId {
    let sent = (command.id == CHANGE.id).then(|| COMMANDS.lookup_request(&command.args));
    sent.flatten().map_or(command.id, |spec| spec.id)
}

impl Runner<'_> {
    /// Returns true if the client may run this read or session command. Otherwise writes the
    /// refusal.
    #[inline]
    pub(super) fn may_run(&mut self, group: &Group, command: &Command<'_>) -> bool {
        let store = group.store();
        let connection = self.connection();
        let (Some(connection), Some(spec)) = (connection, COMMANDS.by_id(command.id)) else {
            return true;
        };
        if store.is_paused() || spec.flags.contains(CommandFlags::NO_AUTH) {
            return true;
        }
        let user = connection
            .is_authenticated()
            .then_some(connection.login.user());
        if connection.inner().is_some_and(|it| it.stamps_read)
            && matches!(spec.handler, kv::Handler::Read(_))
        {
            self.stamp_read(store);
        }
        let verdict = store
            .state()
            .authorize(user, spec, command.db, &command.args);
        verdict
            .map_err(|denial| self.refuse(command, &denial))
            .is_ok()
    }

    #[cold]
    fn stamp_read(&mut self, store: &kv::Store) {
        if let Some(connection) = self.connection_mut() {
            let inner = connection.inner_mut();
            (inner.stamps_read, inner.read_stamp) = (false, Some(Box::new(store.stamp_read())));
        }
    }

    #[cold]
    pub(super) fn refuse(&mut self, command: &Command<'_>, denial: &Denial) {
        let context = match self.transaction {
            Some(_) => Context::Transaction,
            None => Context::Request,
        };
        let error = denial.error(context);
        self.encoder().error(&error);
        if let Some(client) = self.client {
            self.gateway
                .stats
                .count_rejection(counted_id(command), error.as_bytes());
            log_denial(self.gateway, client, denial, context);
        }
    }
}
