//! Decides how a sharded cluster runs the `FT.*` commands, and the flushes that drop indexes.
//!
//! A definition is [common state](shards::common). A query on database 0 takes the relay on both ports, because cluster
//! clients send it to any one node. Some requests have a [`Sequel`] at this node, once the relay has their reply.

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::Reader;
use kv::routing::{Need, deletes_documents};
use kv::{CommandSpec, Rejection, ShardRule as Rule};
use shards::Standing;

use crate::client::{ClientId, ClientPort};
use crate::commands::COMMANDS;
use crate::connection::Connection;
use crate::connection::blocked::Sequel;
use crate::dispatch::{Run, Taken};
use crate::node::Node;

const CHANGE_IN_TRANSACTION: &str = "ERR a transaction cannot change a search index in a sharded cluster, \
    because it cannot wait for the other shards, nothing was done; send the command outside of MULTI";

const QUERY_IN_TRANSACTION: &str = "ERR a transaction runs in one shard, and a search of database 0 needs all, \
    nothing was done; send the command outside of MULTI";

pub(super) const UNRELAYABLE: &str = "ERR a relayed transaction cannot have a search together with WATCH, SELECT, \
    a script or a cursor, nothing was done; send the search outside of MULTI";

impl Node<'_> {
    /// Returns true if [`Node::judge_search`] decides about a request.
    #[inline]
    pub(super) fn is_search_of_shards(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> bool {
        let connection = || self.gateway.connections.find(client);
        let needs_all = match spec.shard_rule {
            Rule::Query => connection().is_some_and(|it| it.queued_db() == 0),
            Rule::IndexChange => true,
            // The first shard deletes the documents of the other databases, and drops their index in the same entry.
            Rule::IndexRemoval => connection().is_some_and(|it| {
                it.multi().is_some() || it.db() == 0 || !deletes_documents(spec, args)
            }),
            _ => false,
        };
        needs_all && !self.lacks_level(spec, args)
    }

    /// Breaks if the request is the relay's, or must wait. Otherwise returns its refusal, if it has one.
    pub(super) fn judge_search(
        &mut self,
        client: ClientId,
        run: &mut Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Option<Rejection>> {
        let (is_query, store) = (spec.shard_rule == Rule::Query, self.group.store());
        let connection = self.gateway.connection(client);
        let may_relay = matches!(connection.info.port, ClientPort::Data | ClientPort::Direct);
        match store.shards().standing() {
            _ if connection.multi().is_some() => Continue(Some(match is_query {
                true => Rejection::Unserved(QUERY_IN_TRANSACTION.to_owned()),
                false => Rejection::Unserved(CHANGE_IN_TRANSACTION.to_owned()),
            })),
            _ if !is_query && !deletes_documents(spec, args) => Continue(None),
            standing @ (Standing::Open | Standing::Retired)
                if may_relay && (is_query || standing == Standing::Open) =>
            {
                Continue(
                    self.offer_to_relay(client, run, spec, args)?
                        .map(Rejection::Unserved),
                )
            }
            _ => self
                .judge_on_shard(client, run, spec, args)
                .map_break(|()| Taken::No),
        }
    }

    /// Holds a request that deletes keys on all shards until this node knows the indexes that must go with them.
    /// Returns the error if it cannot learn them.
    pub(super) fn await_definitions(
        &mut self,
        client: ClientId,
        run: &mut Run,
    ) -> ControlFlow<Taken, Option<String>> {
        if self.group.store().shards().standing() != Standing::Open {
            return Continue(None);
        }
        match self.catch_up(client, run) {
            Continue(error) => Continue(error),
            Break(()) => Break(Taken::No),
        }
    }

    /// Returns the sequel of a command that the relay takes, if it has one.
    #[inline]
    pub(super) fn sequel_of(
        &self,
        (spec, need): (&CommandSpec, Option<Need>),
        args: &[&[u8]],
    ) -> Option<Box<Sequel>> {
        let store = self.group.store();
        let has_sequel = match (spec.shard_rule, need) {
            (Rule::Query, _) => true,
            (Rule::IndexRemoval, Some(Need::Flush)) => true,
            (rule, Some(Need::Flush)) => {
                store.shards().standing() == Standing::Open
                    && store.has_index_in(|database| database == 0 || rule == Rule::FlushAll)
            }
            _ => false,
        };
        let spec = has_sequel.then(|| COMMANDS.by_id(spec.id))??;
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        Some(Box::new(Sequel { spec, args }))
    }
}

/// Returns true if the relay cannot take a connection's transaction. With a query it needs an inner connection, which has
/// no watches, one database, no loans, and no cursor of this node.
pub(super) fn is_unrelayable(connection: &Connection, crosses: bool) -> bool {
    let Some(multi) = connection.multi().filter(|it| it.has_search) else {
        return false;
    };
    let (mut has_query, mut needs_lane) = (false, crosses || !connection.watches().is_empty());
    let mut reader = Reader::new(&multi.commands);
    while let Ok(command) = reader.command() {
        let opens_cursor =
            || (command.args.iter()).any(|it| it.eq_ignore_ascii_case(b"withcursor"));
        match COMMANDS.by_id(command.id).map(|it| it.shard_rule) {
            Some(Rule::Cursor) => return true,
            Some(Rule::Query) if opens_cursor() => return true,
            rule => has_query |= rule == Some(Rule::Query),
        }
        needs_lane |= command.db != connection.db();
    }
    has_query && needs_lane
}
