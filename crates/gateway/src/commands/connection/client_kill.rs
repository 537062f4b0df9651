//! CLIENT KILL: disconnects other clients, or this one.
//!
//! An id or an address comes from CLIENT LIST, so it may name a client of another node. Without
//! either, the filters select only clients of this node.

use std::collections::BTreeMap;

use group::entry::command::Reader;

use crate::client::NOBODY;
use crate::commands::prelude::*;
use crate::resumption::Notice;
use crate::session::blocked::Inquiry;
use crate::session::ids::IdRange;

use super::client_filter::{Filter, Purpose};
use super::other_nodes;

const AMBIGUOUS: &str = "ERR several clients of the cluster have this address, none was disconnected; use CLIENT KILL ID";

const TOO_LARGE: &str = "ERR the request does not fit into a message to the other nodes, no client was \
    disconnected; name fewer ids";

const UNANSWERED: &str =
    "UNCERTAIN the client's node did not answer, the client may or may not be disconnected";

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
        let has_sidecar = node.session(client).attachment.is_some();
        match client == caller {
            true => node.gateway.sessions.quit(client),
            false if has_sidecar => node.gateway.sessions.close_with(client, &Notice::Killed),
            false => node.gateway.sessions.close(client),
        }
    }
    fitting
}

/// `CLIENT KILL addr`, or `CLIENT KILL <option value> …`, among the clients of this node.
pub(super) fn kill(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match parse(node, args) {
        Ok(filter) => reply(args, disconnect(node, &filter, client).len(), out),
        Err(error) => out.error(error),
    }
}

/// Begins CLIENT KILL outside a transaction.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    let filter = parse(node, &args).unwrap_or_default();
    if !(filter.has_ids() || filter.has_addr()) {
        return kill_here(node, request);
    }
    if !other_nodes::fits(node, &args) {
        return node.gateway.answer(request, |out| out.error(TOO_LARGE));
    }
    let own = encode(&select(node, &filter, request.client));
    let may_hold = |range| filter.may_select_in(range);
    let inquiry = other_nodes::ask(node, &request, &args, own, may_hold);
    match inquiry.unanswered.is_empty() {
        true => kill_here(node, request),
        false if filter.has_ids() => wait_for_kill(node, request, inquiry),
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
    let filter = asked.ok().and_then(|it| parse(node, &it.args).ok());
    if let Some(filter) = filter.filter(Filter::has_ids) {
        let count = ids.len() + disconnect(node, &filter, request.client).len();
        return node.gateway.answer_with_args(request, |args, out| {
            match inquiry.unanswered.is_empty() {
                true => reply(args, count, out),
                false => out.error(UNANSWERED),
            }
        });
    }
    match (&ids[..], inquiry.silent_shard()) {
        ([], Some(shard)) if inquiry.own.is_empty() => node.gateway.answer(request, |out| {
            out.error(format!(
                "CLUSTERDOWN no node of shard {shard} has answered, and no other has such a client, so none \
                 was disconnected; try again, or see \"quorate status\""
            ));
        }),
        ([], _) => kill_here(node, request),
        (&[id], _) if inquiry.own.is_empty() => {
            let digits = id.to_string();
            let args: [&[u8]; 4] = [b"CLIENT", b"KILL", b"ID", digits.as_bytes()];
            let holds = |range: IdRange| range.contains(id);
            let inquiry = other_nodes::ask(node, &request, &args, Vec::new(), holds);
            wait_for_kill(node, request, inquiry);
        }
        _ => node.gateway.answer(request, |out| out.error(AMBIGUOUS)),
    }
}

/// Waits for the nodes that disconnect clients. They are asked once, because a second answer would count none.
fn wait_for_kill(node: &mut Node, request: Deferred, mut inquiry: Inquiry) {
    inquiry.unanswered.stop_asking();
    other_nodes::wait(node, request, inquiry);
}

fn kill_here(node: &mut Node, request: Deferred) {
    let mut reply = Vec::new();
    let out = &mut Encoder::new(&mut reply, node.session(request.client).protocol);
    kill(node, request.client, &request.args(), out);
    node.gateway.answer(request, |out| out.raw(&reply));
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
        _ => Filter::parse(node, &args[2..], Purpose::Kill),
    }
}
