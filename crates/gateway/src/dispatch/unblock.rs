//! CLIENT UNBLOCK of a client that waits for a key. The log decides whether it comes before an element.

use group::entry::command::{encoded_length, push_command};
use kv::{CommandSpec, UnblockReply, WAIT_NOTE, WaitNote};

use crate::client::ClientId;
use crate::commands;
use crate::connection::blocked::Blocked;
use crate::node::Node;
use crate::sharded::place;

use super::{Run, Taken};

impl Node<'_> {
    /// Starts a CLIENT UNBLOCK as a write. Returns `None` for other commands, and if the client does not wait for a
    /// key.
    pub(super) fn start_unblock(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Option<Taken> {
        if spec.name != "unblock" {
            return None;
        }
        let (blocked, reply) = commands::unblocked_client(self, args)?;
        let connection = self.gateway.connections.find(blocked)?;
        let Some(Blocked::Keys(wait)) = connection.wait.blocked else {
            return self.start_relayed_unblock(client, run, blocked, reply);
        };
        let args = WaitNote::Unblock(wait, reply).to_args();
        let args = args.iter().map(Vec::as_slice);
        let size = super::Size {
            bytes: encoded_length(args.clone()),
            count: args.len(),
        };
        if let Some(taken) = self.refuse_write(client, run, None, size) {
            return Some(taken);
        }
        self.target_log(run);
        let gathering = self.gateway.outbox.gathering();
        gathering.plan.write(client);
        push_command(gathering.records(), WAIT_NOTE, 0, args);
        Some(Taken::Yes)
    }

    fn start_relayed_unblock(
        &mut self,
        client: ClientId,
        run: &Run,
        blocked: ClientId,
        reply: UnblockReply,
    ) -> Option<Taken> {
        (self.gateway.sharded.relaying.as_ref()).filter(|it| it.relay.has_wait(blocked))?;
        let Some(context) = self.context(client).filter(|_| self.is_alone(client, run)) else {
            return Some(Taken::No);
        };
        let place = place(self.group, self.gateway.now);
        let connection = self.connection(client);
        connection.begin_relayed(true, false);
        let asker = (client, context, !connection.watches().is_empty());
        (self.gateway.relay()).start_unblock(&place, asker, blocked, reply);
        Some(Taken::Yes)
    }
}
