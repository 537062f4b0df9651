//! CONFIG SET of the cluster's settings, which goes into the log as QUORATE SET.
//!
//! The request may also name parameters of this node. They wait in the connection, and take effect
//! when the write is applied.

use kv::following::is_login;
use kv::{CommandSpec, Setting};

use crate::client::ClientId;
use crate::commands::{COMMANDS, check_config};
use crate::duties::QUORATE_SET;
use crate::node::Node;

use super::{Request, Run, Target};

impl Node<'_> {
    /// Returns the write that a CONFIG SET stands for, or `None` if this node answers the request.
    pub(super) fn settings_write<'a>(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&'a [u8]],
    ) -> Option<(&'static CommandSpec, Request<'a>)> {
        if spec.container != "config" || spec.name != "set" {
            return None;
        }
        let pairs = &args[2..];
        if is_login(pairs) {
            let write = [&[&b"QUORATE"[..], b"SET"], pairs].concat();
            return Some((COMMANDS.by_id(QUORATE_SET)?, write.into()));
        }
        let shared = pairs
            .chunks(2)
            .filter(|pair| Setting::named(pair[0]).is_some());
        let mut write = Request::inline([b"QUORATE", b"SET"]);
        write.extend(shared.flatten().copied());
        if write.len() == 2
            || (write.len() < args.len() && self.connection(client).multi().is_some())
        {
            return None;
        }
        check_config(self, pairs).ok()?;
        Some((COMMANDS.by_id(QUORATE_SET)?, write))
    }

    /// Keeps the node's own parameters of a request that becomes QUORATE SET. Returns false if the
    /// request must wait, because an earlier one may still need the place.
    pub(super) fn keep_local_config(
        &mut self,
        client: ClientId,
        run: &Run,
        args: &[&[u8]],
    ) -> bool {
        let connection = self.connection(client);
        if run.target != Target::Undecided || connection.has_run_in_flight() {
            return false;
        }
        let local = args[2..]
            .chunks(2)
            .filter(|pair| Setting::named(pair[0]).is_none());
        connection.local_config = local.flatten().map(|word| word.to_vec()).collect();
        true
    }
}
