//! Redirects or holds back the requests that reach a node while it [drains](crate::drain).

use std::ops::ControlFlow::{self, Break, Continue};

use kv::routing::Need;
use kv::{CommandSpec, Rejection};

use crate::client::{ClientId, ClientPort};
use crate::commands::{current_master, same_port};
use crate::connection::input::STALLED_BYTES_MAX;
use crate::drain::{self, Phase};
use crate::node::Node;

use super::{Run, Taken};

const RECONNECT: &str = "WRONGPASS this node is stopping, nothing was done; connect again";

impl Node<'_> {
    /// Breaks if the request does not run on this node.
    #[cold]
    pub(super) fn send_on(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken> {
        if self.connection(client).info.port == ClientPort::Relayed {
            return Continue(());
        }
        let now = self.gateway.now;
        if self.gateway.drain.phase(now) == Some(Phase::ClosingAll) {
            self.gateway.connections.stall(client);
            return Break(Taken::No);
        }
        let is_alone = self.is_alone(client, run);
        if !(is_alone && run.is_last) {
            drain::note_pipeline(self.connection(client), spec);
        }
        // The rest of a pipeline must run, or the client would repeat its start too.
        let is_first = run.is_first && is_alone;
        let (drain, connection) = (
            &self.gateway.drain,
            self.gateway.connections.connected(client),
        );
        let awaits_quiet = drain.awaits_quiet(connection, spec, now);
        if is_first && drain.closes_at(connection, spec, now) {
            self.gateway.connections.quit(client);
            return Break(Taken::Yes);
        }
        if is_first && run.is_last && drain.asks_to_reconnect(connection, spec, now) {
            let rejection = Rejection::Unserved(RECONNECT.to_owned());
            return Break(self.turn_away(client, run, spec, &rejection));
        }
        if let Some(error) = self.redirection(client, spec, args) {
            return Break(self.turn_away(client, run, spec, &error));
        }
        // The shell stops reading a client with more input, which would then seem quiet.
        if run.input_bytes < STALLED_BYTES_MAX && awaits_quiet {
            self.gateway.connections.stall(client);
            return Break(Taken::No);
        }
        Continue(())
    }

    /// Returns the error that sends a request to the master, if its client understands one.
    fn redirection(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Option<Rejection> {
        // A transaction runs here. Some clients would fail it, or repeat it at the new node without its WATCH.
        let connection = self.gateway.connections.find(client);
        let connection = connection.filter(|it| !it.is_in_transaction())?;
        if !connection.is_direct() && !connection.can_redirect {
            return None;
        }
        let Ok(Need::Slot(slot)) = self.need(client, spec, args) else {
            return None;
        };
        let shards = self.group.store().shards();
        if connection.is_direct()
            && shards.is_sharded()
            && self.group.store().need_error(Need::Slot(slot)).is_some()
        {
            // The slot is not here, and routing knows more.
            return None;
        }
        let (host, port) = same_port(self, client, current_master(self)?);
        (!host.is_empty()).then(|| match connection.is_direct() {
            true => Rejection::Moved {
                slot,
                address: format!("{host}:{port}"),
            },
            false => Rejection::Unserved(format!("REDIRECT {host}:{port}")),
        })
    }
}
