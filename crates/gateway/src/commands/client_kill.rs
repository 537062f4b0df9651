//! CLIENT KILL: disconnects other clients, or this one.

use crate::session::Session;

use super::client_list::ClientType;
use super::prelude::*;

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

/// `CLIENT KILL addr`, or `CLIENT KILL <option value> …`, which replies how many it killed.
pub(super) fn kill(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if let [_, _, addr] = *args {
        let filter = Filter {
            addr: Some(addr),
            with_self: true,
            ..Filter::default()
        };
        return match kill_matching(node, client, &filter) {
            0 => out.error("ERR No such client"),
            _ => out.ok(),
        };
    }
    match parse(node, &args[2..]) {
        Ok(filter) => out.integer(kill_matching(node, client, &filter)),
        Err(error) => out.error(error),
    }
}

fn kill_matching(node: &mut Node, caller: ClientId, filter: &Filter<'_>) -> i64 {
    let fitting: Vec<ClientId> = node
        .gateway
        .sessions
        .iter()
        .filter(|(client, session)| {
            !session.is_closing() && filter.fits(session) && (filter.with_self || *client != caller)
        })
        .map(|(client, _)| client)
        .collect();
    for &client in &fitting {
        node.gateway.sessions.close(client);
    }
    fitting.len() as i64
}

fn parse<'a>(node: &Node, args: &[&'a [u8]]) -> Result<Filter<'a>, Vec<u8>> {
    let mut filter = Filter::default();
    for option in args.chunks(2) {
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
