//! CLIENT KILL: disconnects other clients, or this one.
//!
//! An id or an address comes from CLIENT LIST, so it may name a client of another node. Without
//! either, the filters select only clients of this node.

use group::entry::command::Reader;

use crate::client::NOBODY;
use crate::session::blocked::Inquiry;
use crate::session::{Session, Sessions};

use super::client_list::ClientType;
use super::other_nodes;
use super::prelude::*;

const AMBIGUOUS: &str = "ERR several clients of the cluster have this address, none was disconnected; use CLIENT KILL ID";

const UNANSWERED: &str =
    "UNCERTAIN the client's node did not answer, the client may or may not be disconnected";

/// The conditions that a client must all meet to be killed.
#[derive(Default)]
struct Filter<'a> {
    id: Option<u64>,
    user: Option<kv::users::UserId>,
    addr: Option<&'a [u8]>,
    local_addr: Option<&'a [u8]>,
    client_type: Option<ClientType>,
    /// True if the caller may be killed too.
    with_self: bool,
}

impl Filter<'_> {
    /// Returns the clients of this node that meet the conditions, with their ids.
    fn select(&self, sessions: &Sessions, caller: ClientId) -> Vec<(ClientId, u64)> {
        let fitting = sessions.iter().filter(|(client, session)| {
            !session.is_closing() && self.fits(session) && (self.with_self || *client != caller)
        });
        fitting.map(|(client, it)| (client, it.id)).collect()
    }

    fn fits(&self, session: &Session) -> bool {
        self.id.is_none_or(|id| id == session.id)
            && self.user.is_none_or(|user| user == session.login.user())
            && self
                .addr
                .is_none_or(|addr| addr == session.info.peer_addr.as_bytes())
            && self
                .local_addr
                .is_none_or(|addr| addr == session.info.local_addr.as_bytes())
            && self
                .client_type
                .is_none_or(|wanted| wanted == ClientType::of(session))
    }
}

/// `CLIENT KILL addr`, or `CLIENT KILL <option value> …`, among the clients of this node.
pub(super) fn kill(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let fitting = match parse(node, args) {
        Ok(filter) => filter.select(&node.gateway.sessions, client),
        Err(error) => return out.error(error),
    };
    for &(client, _) in &fitting {
        node.gateway.sessions.close(client);
    }
    reply(args, fitting.len(), out);
}

/// Begins CLIENT KILL outside a transaction.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    let filter = parse(node, &args).unwrap_or_default();
    if !other_nodes::fits(&args) || (filter.id.is_none() && filter.addr.is_none()) {
        return kill_here(node, request);
    }
    let own = encode(&filter.select(&node.gateway.sessions, request.client));
    let may_hold = |peer| filter.id.is_none_or(|id| Sessions::is_id_of(peer, id));
    let inquiry = other_nodes::ask(node, request.spec, &args, own, may_hold);
    match inquiry.unanswered.is_empty() {
        true => kill_here(node, request),
        false => other_nodes::wait(node, request, inquiry),
    }
}

/// Returns the ids of the fitting clients to another node. Disconnects only a client that is named by
/// its id, because clients of other nodes may have the same address.
pub(super) fn answer_peer(node: &mut Node, args: &[&[u8]]) -> Vec<u8> {
    let Ok(filter) = parse(node, args) else {
        return Vec::new();
    };
    let fitting = filter.select(&node.gateway.sessions, NOBODY);
    if let (Some(_), [(client, _)]) = (filter.id, &fitting[..]) {
        node.gateway.sessions.close(*client);
    }
    encode(&fitting)
}

/// Continues CLIENT KILL with the answers of the other nodes.
pub(super) fn finish(node: &mut Node, request: Deferred, inquiry: &Inquiry) {
    let answers = inquiry.answers.values().flatten();
    let ids = answers.flat_map(|answer| answer.as_chunks::<8>().0);
    let ids: Vec<u64> = ids.map(|id| u64::from_le_bytes(*id)).collect();
    let asked = Reader::new(&inquiry.command).command();
    let is_by_id = asked.is_ok_and(|it| parse(node, &it.args).is_ok_and(|it| it.id.is_some()));
    match ids[..] {
        _ if is_by_id => node.gateway.answer_with_args(request, |args, out| {
            match inquiry.unanswered.is_empty() {
                true => reply(args, ids.len(), out),
                false => out.error(UNANSWERED),
            }
        }),
        [] => kill_here(node, request),
        [id] if inquiry.own.is_empty() => {
            let digits = id.to_string();
            let args: [&[u8]; 4] = [b"CLIENT", b"KILL", b"ID", digits.as_bytes()];
            let holds = |peer| Sessions::is_id_of(peer, id);
            let inquiry = other_nodes::ask(node, request.spec, &args, Vec::new(), holds);
            other_nodes::wait(node, request, inquiry);
        }
        _ => node.gateway.answer(request, |out| out.error(AMBIGUOUS)),
    }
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
    let mut filter = Filter::default();
    if let [_, _, addr] = *args {
        (filter.addr, filter.with_self) = (Some(addr), true);
        return Ok(filter);
    }
    for option in args[2..].chunks(2) {
        let [name, value] = *option else {
            return Err(SYNTAX.into());
        };
        let unknown = |text: &[u8]| [text, value, b"'"].concat();
        match name {
            name if is(name, "id") => {
                let id = integer(value).filter(|&id| id > 0);
                filter.id = Some(id.ok_or("ERR client-id should be greater than 0")? as u64);
            }
            name if is(name, "type") => {
                let parsed = ClientType::parse(value);
                filter.client_type = Some(parsed.ok_or(unknown(b"ERR Unknown client type '"))?);
            }
            name if is(name, "addr") => filter.addr = Some(value),
            name if is(name, "laddr") => filter.local_addr = Some(value),
            name if is(name, "user") => {
                let user = node.user(value).ok_or(unknown(b"ERR No such user '"))?;
                filter.user = Some(user.id());
            }
            name if is(name, "skipme") => {
                filter.with_self = switch(value, "no", "yes").ok_or(SYNTAX)?
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    Ok(filter)
}
