//! Runs a transaction whose *sole* command is a flush or a count as that command.
//!
//! Clients such as redis-py wrap each pipeline in MULTI. One command is as atomic alone as within a transaction, and
//! the relay can then send it to all shards.

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::Reader;
use kv::{CommandSpec, ShardRule as Rule};

use crate::client::ClientId;
use crate::commands::kinds::{Kind, kind};
use crate::commands::{COMMANDS, is_only_shard};
use crate::dispatch::multi::leaves_queue;
use crate::dispatch::{Run, Taken};
use crate::node::Node;

const AFTER_FLUSH: &str = "ERR a flush concerns all shards, so it must be the only command of its transaction, \
    nothing was done; send it alone";

impl Node<'_> {
    /// Breaks if it has queued or started a sole command, or if that must wait. Otherwise returns the request's
    /// refusal, if it has one.
    #[inline]
    pub(super) fn judge_sole(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<String>> {
        let connection = self.connection(client);
        let is_short = connection
            .multi()
            .is_some_and(|it| it.count <= 1 && !it.aborted);
        if !is_short || !connection.watches().is_empty() {
            return Continue(None);
        }
        let (database, kind) = (connection.db(), kind(spec.id));
        let first = connection
            .multi()
            .and_then(|it| Reader::new(&it.commands).command().ok());
        let first = first.and_then(|it| COMMANDS.by_id(it.id));
        let is_flush = |it: &CommandSpec| match it.shard_rule {
            Rule::FlushAll => true,
            Rule::FlushDatabase => database == 0,
            Rule::FlushScripts => !is_only_shard(self),
            _ => false,
        };
        let is_count = |it: &CommandSpec| {
            database == 0 && matches!(it.shard_rule, Rule::KeyCount | Rule::RandomKey)
        };
        match (first, kind) {
            (None, _) if is_flush(spec) => match self.is_paused(client, spec, args) {
                true => Break(Taken::No),
                false => Break(self.queue(client, run, spec, kind, args)),
            },
            (Some(first), Kind::Exec) if is_flush(first) || is_count(first) => {
                self.start_sole(client, run, first)
            }
            (_, Kind::Watch) => Continue(None),
            (Some(first), _) if is_flush(first) && !leaves_queue(spec, kind) => {
                Continue(Some(AFTER_FLUSH.to_owned()))
            }
            _ => Continue(None),
        }
    }

    #[cold]
    fn start_sole(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
    ) -> ControlFlow<Taken, Option<String>> {
        if !self.is_alone(client, run) {
            return Break(Taken::No);
        }
        let (multi, _) = self.connection(client).end_transaction();
        let verdict = {
            let command = Reader::new(&multi.commands).command();
            let command = command.expect("this gateway encoded the queue");
            self.offer_to_relay(client, run, spec, &command.args)
        };
        match verdict {
            Break(Taken::Yes) => self.connection(client).relayed_mut().is_sole_command = true,
            _ => self.connection(client).resume_transaction(multi),
        }
        verdict
    }
}
