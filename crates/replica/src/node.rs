//! A node as dispatch and session commands see it.

use crate::config::ClientId;
use crate::gateway::Gateway;
use crate::group::Group;
use crate::session::Session;

/// The gateway, with a read-only view of its group. Code that serves one client cannot change
/// replicated state by mistake: only applying an entry does that.
#[derive(Debug)]
pub(crate) struct Node<'a> {
    pub(crate) gateway: &'a mut Gateway,
    pub(crate) group: &'a Group,
}

impl<'a> Node<'a> {
    pub(crate) fn new(gateway: &'a mut Gateway, group: &'a Group) -> Self {
        Node { gateway, group }
    }

    /// Returns the session of a connected client: see [`Gateway::session`].
    pub(crate) fn session(&mut self, client: ClientId) -> &mut Session {
        self.gateway.session(client)
    }
}
