//! Leaves holes in a reply for the answers of searches.

use std::sync::Arc;

use group::Group;
use group::entry::command::Command;
use kv::{CommandSpec, Extent, QueryTicket, ShardRule};
use raft::LogIndex;

use crate::connection::blocked::{Hole, OpenReply};
use crate::stats::slowlog::shortened;

use super::{PartialReply, Point, Runner};

impl Runner<'_> {
    /// Returns the keys of which a relay wants a share. A transaction gets whole replies.
    #[cold]
    pub(super) fn prepare_query(&mut self, spec: &CommandSpec) -> Option<Arc<Extent>> {
        if let Some(transaction) = &mut self.transaction {
            transaction.has_read_cursor |= spec.shard_rule == ShardRule::Cursor;
        }
        let connection = self.connection().filter(|_| self.transaction.is_none());
        connection?.inner()?.wanted_share.clone()
    }

    /// Returns false if a reply has a cursor's page, which a second attempt would skip.
    #[cold]
    pub(super) fn may_start_again(&self, spec: &CommandSpec) -> bool {
        spec.shard_rule != ShardRule::Cursor
            && !self.transaction.is_some_and(|it| it.has_read_cursor)
    }

    /// Replaces the reply at `start` with a hole for the answer to a query.
    pub(super) fn leave_hole(&mut self, ticket: QueryTicket, command: &Command<'_>, start: usize) {
        if !self.is_silent && !self.partial.is_cut {
            self.out.truncate(start);
            self.partial.holes.push(Hole {
                offset: self.partial.bytes.len() + start - self.begun.length,
                command: command.id,
                args: shortened(&command.args, false),
                since_us: self.gateway.now.mono_us,
                ticket,
                answer: None,
            });
        }
    }

    /// Blocks the client until the holes of its reply are filled.
    pub(super) fn wait_for_queries(&mut self, reply: PartialReply, group: &Group) {
        let Some(client) = self.client else { return };
        let applied = LogIndex(group.store().applied());
        let reply = Box::new(OpenReply {
            bytes: reply.bytes,
            holes: reply.holes,
            filled_count: 0,
            filled_bytes: 0,
            logged: (self.point == Point::Log).then_some(applied),
            witness: (self.executed.filter(|_| buggify::ENABLED)).map(|order| (applied, order)),
        });
        let gateway = &mut *self.gateway;
        (gateway.blocked).begin_query_wait(
            &mut gateway.connections,
            gateway.now.mono_us,
            client,
            reply,
        );
    }
}
