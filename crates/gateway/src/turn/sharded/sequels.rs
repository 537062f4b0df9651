//! Continues a relayed request at the client's node: see [`Sequel`].

use kv::ShardRule;
use kv::routing::deletes_documents;
use shards::common::Change;

use crate::client::ClientId;
use crate::connection::blocked::{Awaited, Hole, OpenReply, Sequel};
use crate::node::Node;
use crate::stats::slowlog::shortened;

impl Node<'_> {
    /// Begins a sequel with the relay's reply. The client has one run in flight for it.
    pub(super) fn begin_sequel(&mut self, client: ClientId, sequel: Sequel, reply: Vec<u8>) {
        match sequel.spec.shard_rule {
            _ if self.gateway.connections.find(client).is_none() => {}
            ShardRule::Query => self.join_shares(client, sequel, reply),
            _ => self.drop_indexes(client, &sequel),
        }
    }

    /// Lets a search thread make the reply to a query.
    fn join_shares(&mut self, client: ClientId, sequel: Sequel, shares: Vec<u8>) {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let seed = gateway.random.next_u64();
        let connection = gateway.connection(client);
        connection.reply_mode.begin();
        let is_silent = connection.reply_mode.is_silent();
        connection.reply_mode.end();
        if is_silent {
            connection.end_run();
            return gateway.connections.wake(client);
        }
        let asker = (connection.db(), connection.protocol, seed);
        let hole = Hole {
            args: shortened(
                &Vec::from_iter(sequel.args.iter().map(Vec::as_slice)),
                false,
            ),
            since_us: gateway.now.mono_us,
            offset: 0,
            command: sequel.spec.id,
            ticket: store.join_shares(sequel.args, asker, shares),
            answer: None,
        };
        let reply = Box::new(OpenReply {
            bytes: Vec::new(),
            holes: vec![hole],
            filled_count: 0,
            filled_bytes: 0,
            logged: None,
            witness: None,
        });
        let now_us = gateway.now.mono_us;
        (gateway.blocked).begin_query_wait(&mut gateway.connections, now_us, client, reply);
    }

    /// Asks the first shard to drop the indexes whose keys all shards have deleted.
    fn drop_indexes(&mut self, client: ClientId, Sequel { spec, args }: &Sequel) {
        let gateway = &mut *self.gateway;
        let args = Vec::from_iter(args.iter().map(Vec::as_slice));
        // The change has the name of the index, but neither DD nor the mode of a flush.
        let kept_count = 1 + usize::from(spec.shard_rule == ShardRule::IndexRemoval);
        let mut kept = args[..kept_count].to_vec();
        if deletes_documents(spec, &kept) {
            kept.push(b"KEEPDOCS");
        }
        let database: &[u8] = b"0";
        let change = Change {
            command: spec.id.0,
            args: kept.into_iter().chain([database]).map(Vec::from).collect(),
            caller: gateway.caller(client),
        };
        let times_us = (gateway.now.mono_us, gateway.timeout_us());
        gateway.sharded.change(client, change, times_us);
        gateway.connection(client).end_run();
        let deferred = gateway.defer(client, spec, &args);
        gateway.wait_for(deferred, Awaited::Shards, None);
    }
}
