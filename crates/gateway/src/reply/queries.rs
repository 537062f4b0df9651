//! Leaves holes in a reply for the answers of searches.

use group::Group;
use group::entry::command::Command;
use kv::{ReadOutcome, Store};
use raft::LogIndex;

use crate::session::blocked::{Hole, OpenReply};
use crate::stats::slowlog::shortened;

use super::{PartialReply, Point, Runner};

impl Runner<'_> {
    /// Tells the store whether a relay wants a share of the next query. A transaction gets whole replies.
    #[cold]
    pub(super) fn pass_wanted_share(&self, store: &Store) {
        let session = self.session().filter(|_| self.transaction.is_none());
        store.want_share(session.and_then(|it| it.wanted_share.clone()));
    }

    /// Replaces the reply at `start` with a hole, if its read has left a query.
    #[cold]
    pub(super) fn leave_hole(
        &mut self,
        store: &Store,
        (command, outcome): (&Command<'_>, ReadOutcome),
        start: usize,
    ) {
        // The index drops a query that no client waits for.
        let Some(ticket) = store.take_query() else {
            return;
        };
        if outcome == ReadOutcome::Done && !self.is_silent && !self.partial.is_cut {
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
            &mut gateway.sessions,
            gateway.now.mono_us,
            client,
            reply,
        );
    }
}
