//! CLIENT UNBLOCK of a client that waits for a key. The log decides whether it comes before an element.

use group::entry::command::{encoded_length, push_command};
use kv::{CommandSpec, WAIT_NOTE, WaitNote};

use crate::client::ClientId;
use crate::commands;
use crate::node::Node;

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
        let (wait, reply) = commands::unblocked_wait(self, args)?;
        let args = WaitNote::Unblock(wait, reply).to_args();
        let args = args.iter().map(Vec::as_slice);
        if let Some(taken) = self.refuse_write(client, run, None, encoded_length(args.clone())) {
            return Some(taken);
        }
        self.target_log(run);
        let gathering = self.gateway.outbox.gathering();
        gathering.plan.write(client);
        push_command(gathering.records(), WAIT_NOTE, 0, args);
        Some(Taken::Yes)
    }
}
