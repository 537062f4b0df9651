//! Answers the clients whose changes of the [common state](shards::common) have ended.

use kv::routing::{self, Need};

use crate::commands::apply_local_config;
use crate::connection::blocked::{Awaited, Blocked};
use crate::duties::QUORATE_SET;
use crate::node::Node;

/// The start of the error of a [sequel](crate::connection::blocked::Sequel).
const KEYS_ARE_GONE: &[u8] =
    b"UNCERTAIN all shards have deleted the keys, but a search index may remain; see \
    FT._LIST. Dropping it has failed with: ";

impl Node<'_> {
    /// Takes a [`shards::Output::Reply`].
    pub(super) fn answer_change(&mut self, token: u64, reply: &[u8], has_effect: bool) {
        let Some(client) = self.gateway.sharded.askers.remove(&token) else {
            return;
        };
        let connection = self.gateway.connections.find(client);
        let blocked = connection.and_then(|connection| connection.wait.blocked.as_ref());
        let Some(Blocked::Deferred(deferred, Awaited::Shards)) = blocked else {
            return;
        };
        let is_sequel = routing::need(deferred.spec, 0, &deferred.args()) == Ok(Need::Flush);
        if has_effect && deferred.spec.id == QUORATE_SET {
            apply_local_config(self, client);
        }
        self.gateway
            .answer_blocked(client, |out| match reply.strip_prefix(b"-") {
                Some(error) if is_sequel => {
                    out.error([KEYS_ARE_GONE, error.trim_ascii_end()].concat())
                }
                _ => out.raw(reply),
            });
        // The change has deleted the client's own user.
        let connection = self.gateway.connections.find(client);
        if connection.is_some_and(|it| !it.is_authenticated()) {
            self.gateway.connections.close(client);
        }
    }
}
