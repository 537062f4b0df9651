//! The replies to relayed requests that need more than the far shard's bytes.

use group::entry::command::{Command, Reader};
use kv::users::Context;
use kv::{Bound, Rejection, ShardRule, Store};
use resp::Encoder;

use crate::client::ClientId;
use crate::commands::kinds::{Kind, is_push, kind};
use crate::commands::{COMMANDS, run_session_command};
use crate::connection::Multi;
use crate::node::Node;

use super::Runner;

impl Runner<'_> {
    /// Returns true if a rejection only sends a relay elsewhere. The command counts when it runs there.
    #[cold]
    pub(super) fn hides(&mut self, rejection: &Rejection) -> bool {
        let is_hidden = self.sends_relay_elsewhere(rejection);
        if is_hidden {
            self.end_caching();
        }
        is_hidden
    }

    pub(super) fn sends_relay_elsewhere(&self, rejection: &Rejection) -> bool {
        rejection.is_elsewhere() && self.is_relayed()
    }

    /// Uses up CLIENT CACHING, as any refused command does.
    pub(super) fn end_caching(&mut self) {
        if let Some(client) = self.client {
            (self.gateway.watchers).end_caching(&mut self.gateway.connections, client);
        }
    }

    /// Marks the error at `start` if it is a script's own, and a relay will read it.
    #[cold]
    pub(super) fn mark_script_error(
        &mut self,
        store: &Store,
        command: &Command<'_>,
        start: usize,
        rejection: Option<&Rejection>,
    ) {
        // The relay does not look into the reply to EXEC.
        let is_read = self.transaction.is_none() && self.is_relayed();
        if is_read && is_script_error(store, command, rejection) {
            self.out[start] = relay::SCRIPT_ERROR;
        }
    }
}

impl Node<'_> {
    /// Answers an EXEC that has session commands, from the reply to its others. Another shard has made that reply, or
    /// this node has kept it for a sidecar. The session commands run now.
    pub(crate) fn complete_exec(&mut self, client: ClientId, multi: &Multi, reply: &[u8]) {
        let Some(connection) = self.gateway.connections.find_mut(client) else {
            return;
        };
        connection.reply_mode.begin();
        let (mut output, protocol) = (connection.output.lend(), connection.protocol);
        let start = output.len();
        let replies = relay::split_array(reply);
        if !connection.reply_mode.is_silent() {
            match replies {
                Some(_) => Encoder::new(&mut output, protocol).array(multi.count as usize),
                None => output.extend_from_slice(reply),
            }
        }
        if let Some(replies) = replies {
            self.merge_replies(client, multi, replies, &mut output);
        }
        let gateway = &mut *self.gateway;
        (gateway.watchers).watch_reply(&mut gateway.connections, client, &output[start..]);
        gateway
            .auditor()
            .record_reply(client, Some(&output[start..]));
        if let Some(connection) = gateway.connections.find_mut(client) {
            connection.reply_mode.end();
            connection.output.give_back(output);
            gateway.connections.flush(client);
        }
    }

    /// Runs the session commands of a transaction, and puts their replies among those of its shard.
    fn merge_replies<'a>(
        &mut self,
        client: ClientId,
        multi: &Multi,
        mut replies: impl Iterator<Item = &'a [u8]>,
        output: &mut Vec<u8>,
    ) {
        let mut reader = Reader::new(&multi.commands);
        while let Ok(command) = reader.command()
            && let Some(connection) = self.gateway.connections.find(client)
        {
            let length = output.len();
            let out = &mut Encoder::new(output, connection.protocol);
            if matches!(kind(command.id), Kind::Read | Kind::Write) {
                out.raw(replies.next().unwrap_or_default());
            } else if let Some(error) = self.denial_of(client, &command) {
                out.error(error);
            } else {
                run_session_command(self, client, &command, out);
            }
            // CLIENT REPLY takes effect at once.
            let connection = self.gateway.connections.find(client);
            if connection.is_some_and(|it| it.reply_mode.is_silent()) && !is_push(command.id) {
                output.truncate(length);
            }
        }
    }

    fn denial_of(&mut self, client: ClientId, command: &Command<'_>) -> Option<String> {
        let (store, connection) = (self.group.store(), self.connection(client));
        let user = store.users().by_id(connection.login.user())?;
        let denial =
            store
                .state()
                .check_user(user, COMMANDS.by_id(command.id)?, command.db, &command.args);
        Some(denial.err()?.error(Context::Transaction))
    }
}

/// Returns true if a command's error comes from its script, which can return any text, such as that of `MOVED`.
/// The error needs a mark on its way to a relay, which has only the bytes.
#[cold]
pub(super) fn is_script_error(
    store: &Store,
    command: &Command<'_>,
    rejection: Option<&Rejection>,
) -> bool {
    let spec = COMMANDS.by_id(command.id);
    let Some(spec) = spec.filter(|it| matches!(it.bound, Bound::Script)) else {
        return false;
    };
    let digest = command.args.get(1).map(|it| kv::digest_of(it));
    let lacks_script = spec.shard_rule == ShardRule::ScriptDigest
        && digest.is_none_or(|it| store.script_source(&it).is_none());
    !lacks_script
        && matches!(
            rejection,
            None | Some(Rejection::CallRefused(_) | Rejection::Failed(_))
        )
}
