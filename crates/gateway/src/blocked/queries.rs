//! Clients that wait for searches, which threads answer.
//!
//! The reply of a search, or of a transaction with searches, has a *hole* for each. The client gets it when all are filled.

use std::collections::BTreeMap;

use kv::QueryTicket;

use crate::client::ClientId;
use crate::connection::Connections;
use crate::connection::blocked::{Blocked, Deadline, OpenReply};

use super::BlockedClients;

/// The time for which a query waits for the build of its index.
const BUILD_WAIT_US: u64 = 10_000_000;

/// The client of each open hole.
pub(crate) type QueryWaits = BTreeMap<QueryTicket, ClientId>;

impl BlockedClients {
    pub(crate) fn begin_query_wait(
        &mut self,
        connections: &mut Connections,
        now_us: u64,
        client: ClientId,
        reply: Box<OpenReply>,
    ) {
        let deadline = Deadline::Local(now_us + BUILD_WAIT_US);
        let bytes = reply.held_bytes();
        self.block(connections, client, Blocked::Queries(reply), Some(deadline));
        connections.set_open_reply_bytes(client, bytes);
    }
}
