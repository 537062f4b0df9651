//! CLIENT KILL: disconnects other clients, or this one.
//!
//! It covers all nodes, unless LOCAL precedes the filters. The other nodes first name their fitting clients, which is a
//! question that may be repeated. They then disconnect the clients that a second request names by id.

use std::collections::{BTreeMap, BTreeSet};

use group::entry::command::Reader;

use crate::client::NOBODY;
use crate::commands::prelude::*;
use crate::connection::blocked::{Inquiry, Peer};
use crate::connection::ids::IdRange;
use crate::resumption::Notice;

use super::client_filter::{Filter, Purpose};
use super::other_nodes;

const AMBIGUOUS: &str = "ERR several clients of the cluster have this address, none was disconnected; use CLIENT KILL ID";

const TOO_LARGE: &str = "ERR the request does not fit into a message to the other nodes, no client was \
    disconnected; select fewer clients";

/// Returns the clients of this node that a filter selects, each once and with its id.
fn select(node: &Node, filter: &Filter<'_>, caller: ClientId) -> Vec<(ClientId, u64)> {
    let open = filter
        .select(node, caller)
        .into_iter()
        .filter(|(_, it)| !it.is_closing() || (it.has_quit() && !it.output.is_empty()));
    let by_id = BTreeMap::from_iter(open.map(|(client, it)| (it.id, client)));
    by_id.into_iter().map(|(id, client)| (client, id)).collect()
}

/// Disconnects the clients of this node that a filter selects, and returns them.
fn disconnect(node: &mut Node, filter: &Filter<'_>, caller: ClientId) -> Vec<(ClientId, u64)> {
    let fitting = select(node, filter, caller);
    for &(client, _) in &fitting {
        let connection = node.connection(client);
        let has_sidecar = connection.has_sidecar || connection.attachment.is_some();
        match client == caller {
            true => node.gateway.connections.quit(client),
            false if has_sidecar => node.gateway.connections.close_with(client, &Notice::Killed),
            false => node.gateway.connections.close(client),
        }
    }
    fitting
}

/// `CLIENT KILL addr`, or `CLIENT KILL [LOCAL] <option value> …`, in a transaction. It cannot wait for other nodes.
pub(super) fn kill(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let filter = match parse(node, args) {
        Ok(filter) => filter,
        Err(error) => return out.error(error),
    };
    let count = disconnect(node, &filter, client).len();
    let has_found_all =
        count >= filter.id_count().max(1) && (filter.has_ids() || filter.has_addr());
    match is_local(args) || has_found_all || !other_nodes::exist(node, client) {
        true => reply(args, count, out),
        false => out.error(other_nodes::ONLY_HERE),
    }
}

/// Begins CLIENT KILL outside a transaction.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    let filter = match parse(node, &args) {
        Ok(filter) => filter,
        Err(error) => return node.gateway.answer(request, |out| out.error(error)),
    };
    if is_local(&args) {
        return end(node, request, 0, None);
    }
    if !other_nodes::fits(node, &args) {
        return node.gateway.answer(request, |out| out.error(TOO_LARGE));
    }
    let own = encode(&select(node, &filter, request.client));
    let may_hold = |range| filter.may_select_in(range);
    let inquiry = other_nodes::ask(node, &request, &args, own, may_hold);
    match filter.has_ids() {
        true => wait_for_kill(node, request, inquiry),
        false if inquiry.unanswered.is_empty() => finish(node, request, &inquiry),
        false => other_nodes::wait(node, request, inquiry),
    }
}

/// Returns the ids of the fitting clients to another node. Disconnects only clients that are named by
/// their ids, because clients of other nodes may have the same address.
pub(super) fn answer_peer(node: &mut Node, args: &[&[u8]]) -> Vec<u8> {
    let Ok(filter) = parse(node, args) else {
        return Vec::new();
    };
    encode(&match filter.has_ids() {
        true => disconnect(node, &filter, NOBODY),
        false => select(node, &filter, NOBODY),
    })
}

/// Continues CLIENT KILL with the answers of the other nodes.
pub(super) fn finish(node: &mut Node, request: Deferred, inquiry: &Inquiry) {
    let answers = inquiry.answers.values().flatten();
    let ids = answers.flat_map(|answer| answer.as_chunks::<8>().0);
    let ids: Vec<u64> = ids.map(|id| u64::from_le_bytes(*id)).collect();
    let asked = Reader::new(&inquiry.ask.command).command();
    let has_killed = asked.is_ok_and(|it| parse(node, &it.args).is_ok_and(|it| it.has_ids()));
    let has_addr = parse(node, &request.args()).is_ok_and(|it| it.has_addr());
    match (&ids[..], inquiry.silent_shard()) {
        _ if has_killed => end(node, request, ids.len(), inquiry.absent_in_words()),
        ([], _) if has_addr && !inquiry.own.is_empty() => end(node, request, 0, None),
        ([], Some(shard)) if has_addr => node.gateway.answer(request, |out| {
            out.error(format!(
                "CLUSTERDOWN no node of shard {shard} has answered, and no other has such a client, so none \
                 was disconnected; try again, or see \"quorate status\""
            ));
        }),
        ([], _) => end(node, request, 0, inquiry.absent_in_words()),
        _ if !has_addr => kill_elsewhere(node, request, &ids, inquiry.absent()),
        ([_], _) if inquiry.own.is_empty() => kill_elsewhere(node, request, &ids, BTreeSet::new()),
        _ => node.gateway.answer(request, |out| out.error(AMBIGUOUS)),
    }
}

/// Asks other nodes to disconnect the clients that they have named. The `absent` nodes have not said if they have any.
fn kill_elsewhere(node: &mut Node, request: Deferred, ids: &[u64], absent: BTreeSet<Peer>) {
    let digits = Vec::from_iter(ids.iter().map(u64::to_string));
    let mut args: Vec<&[u8]> = vec![b"CLIENT", b"KILL", b"ID"];
    args.extend(digits.iter().map(String::as_bytes));
    if !other_nodes::fits(node, &args) {
        return node.gateway.answer(request, |out| out.error(TOO_LARGE));
    }
    let holds = |range: IdRange| ids.iter().any(|id| range.contains(*id));
    let mut inquiry = other_nodes::ask(node, &request, &args, Vec::new(), holds);
    inquiry.unreached.extend(absent);
    wait_for_kill(node, request, inquiry);
}

/// Waits for the nodes that disconnect clients. They are asked once, because a second answer would count none.
fn wait_for_kill(node: &mut Node, request: Deferred, mut inquiry: Inquiry) {
    inquiry.unanswered.stop_asking();
    match inquiry.unanswered.is_empty() {
        true => end(node, request, 0, inquiry.absent_in_words()),
        false => other_nodes::wait(node, request, inquiry),
    }
}

/// Disconnects this node's clients, and replies. The other nodes, apart from the `absent`, have disconnected `count`.
fn end(node: &mut Node, request: Deferred, mut count: usize, absent: Option<String>) {
    if let Ok(filter) = parse(node, &request.args()) {
        count += disconnect(node, &filter, request.client).len();
    }
    node.gateway.answer_with_args(request, |args, out| match absent {
        None => reply(args, count, out),
        Some(nodes) => out.error(format!(
            "UNCERTAIN no answer has come from {nodes}, whose clients may still be connected; the other nodes \
             have disconnected {count}; repeat the command once all nodes answer"
        )),
    });
}

/// Writes the number of killed clients. The form without options replies OK instead.
fn reply(args: &[&[u8]], count: usize, out: &mut Encoder<'_>) {
    match (args.len(), count) {
        (3, 0) => out.error("ERR No such client"),
        (3, _) => out.ok(),
        _ => out.integer(count as i64),
    }
}

/// Encodes the ids of clients as little-endian `u64`s.
fn encode(clients: &[(ClientId, u64)]) -> Vec<u8> {
    let ids = clients.iter().map(|(_, id)| id.to_le_bytes());
    ids.flatten().collect()
}

fn parse<'a>(node: &Node, args: &[&'a [u8]]) -> Result<Filter<'a>, Vec<u8>> {
    match *args {
        [_, _, addr] => Ok(Filter::of_addr(addr)),
        _ => Filter::parse(
            node,
            &args[2 + usize::from(is_local(args))..],
            Purpose::Kill,
        ),
    }
}

fn is_local(args: &[&[u8]]) -> bool {
    args.len() > 3 && is(args[2], "local")
}
