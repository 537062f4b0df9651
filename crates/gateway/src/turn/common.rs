//! Answers the clients whose changes of the [common state](shards::common) have ended.

use crate::commands::apply_local_config;
use crate::node::Node;
use crate::session::blocked::{Awaited, Blocked};
use crate::settings::QUORATE_SET;

impl Node<'_> {
    /// Takes a [`shards::Output::Reply`].
    pub(super) fn answer_change(&mut self, token: u64, reply: &[u8], has_effect: bool) {
        let Some(client) = self.gateway.sharding.askers.remove(&token) else {
            return;
        };
        let session = self.gateway.sessions.find(client);
        let blocked = session.and_then(|session| session.blocked.as_ref());
        let Some(Blocked::Deferred(deferred, Awaited::Shards)) = blocked else {
            return;
        };
        if has_effect && deferred.spec.id == QUORATE_SET {
            apply_local_config(self, client);
        }
        self.gateway.answer_blocked(client, |out| out.raw(reply));
        // The change has deleted the client's own user.
        let session = self.gateway.sessions.find(client);
        if session.is_some_and(|it| !it.is_authenticated()) {
            self.gateway.sessions.close(client);
        }
    }
}
