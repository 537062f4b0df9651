//! CLIENT LIST and CLIENT INFO: one line per connection.
//!
//! The list covers the whole cluster, because job queues find their workers in it.

use std::collections::BTreeMap;

use group::Now;
use resp::Protocol;

use crate::session::blocked::Inquiry;
use crate::session::tracker::{Mode, Tracker};
use crate::session::{Session, Sessions};

use super::other_nodes;
use super::prelude::*;

/// The number of equal requests under way from which a new one shares their answers.
const SHARED_FROM: usize = 4;

/// The client types of CLIENT LIST and CLIENT KILL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientType {
    /// A client that sends commands.
    Normal,
    /// A client with subscriptions.
    PubSub,
    /// A Redis master. There is none: nodes talk on other connections.
    Master,
    /// A Redis replica, or a tool that has asked for a copy.
    Replica,
}

impl ClientType {
    pub(super) fn parse(name: &[u8]) -> Option<Self> {
        Some(match name {
            name if is(name, "normal") => ClientType::Normal,
            name if is(name, "pubsub") => ClientType::PubSub,
            name if is(name, "master") => ClientType::Master,
            name if is(name, "replica") || is(name, "slave") => ClientType::Replica,
            _ => return None,
        })
    }

    pub(super) fn of(session: &Session) -> Self {
        match session.subscription_count() + session.shard_channels.len() {
            _ if session.is_attached => ClientType::Replica,
            0 => ClientType::Normal,
            _ => ClientType::PubSub,
        }
    }
}

/// `CLIENT INFO`
pub(super) fn info(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let now = node.gateway.now;
    let line = line(node.session(client), now);
    text(out, format!("{line}\n").as_bytes());
}

/// The clients that a CLIENT LIST asks for.
enum Selection {
    All,
    Type(ClientType),
    Ids(Vec<u64>),
}

impl Selection {
    /// Parses `CLIENT LIST [LOCAL] [TYPE type] [ID client-id [client-id ...]]`. The error is the reply.
    fn parse(args: &[&[u8]]) -> Result<Selection, Vec<u8>> {
        match args[2 + usize::from(is_local(args))..] {
            [] => Ok(Selection::All),
            [option, name] if is(option, "type") => ClientType::parse(name)
                .map(Selection::Type)
                .ok_or_else(|| [&b"ERR Unknown client type '"[..], name, b"'"].concat()),
            [option, ref ids @ ..] if is(option, "id") && !ids.is_empty() => {
                // No client has the id 0.
                let id = |id: &&[u8]| integer(id).map(|id| u64::try_from(id).unwrap_or(0));
                let ids: Option<Vec<u64>> = ids.iter().map(id).collect();
                ids.map(Selection::Ids)
                    .ok_or_else(|| "ERR Invalid client ID".into())
            }
            _ => Err(SYNTAX.into()),
        }
    }

    /// Returns the lines of this node's selected clients.
    fn lines(&self, node: &Node) -> Vec<u8> {
        let sessions = node.gateway.sessions.iter();
        let by_id: BTreeMap<u64, &Session> = sessions.map(|(_, it)| (it.id, it)).collect();
        let selected: Vec<&Session> = match self {
            Selection::All => by_id.into_values().collect(),
            Selection::Type(wanted) => {
                let sessions = by_id.into_values();
                sessions
                    .filter(|it| ClientType::of(it) == *wanted)
                    .collect()
            }
            Selection::Ids(ids) => ids.iter().filter_map(|id| by_id.get(id).copied()).collect(),
        };
        let mut lines = Vec::new();
        for session in selected {
            lines.extend(line(session, node.gateway.now).bytes());
            lines.push(b'\n');
        }
        lines
    }
}

fn is_local(args: &[&[u8]]) -> bool {
    args.get(2).is_some_and(|option| is(option, "local"))
}

/// CLIENT LIST in a transaction, which cannot wait for other nodes.
pub(super) fn list(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match Selection::parse(args) {
        Ok(selection) => text(out, &selection.lines(node)),
        Err(error) => out.error(error),
    }
}

/// Begins CLIENT LIST. A cluster client that asks replicas also asks the primary, which answers for all
/// nodes. So its replica connections get only their own node's clients.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    let selection = match Selection::parse(&args) {
        Ok(selection) => selection,
        Err(error) => return node.gateway.answer(request, |out| out.error(error)),
    };
    let own = selection.lines(node);
    if is_local(&args) || node.session(request.client).is_replica_connection {
        return node.gateway.answer(request, |out| text(out, &own));
    }
    if !other_nodes::fits(&args) {
        let error = "ERR the ids take more than 8 MiB: ask CLIENT LIST for fewer";
        return node.gateway.answer(request, |out| out.error(error));
    }
    let may_hold = |peer| match &selection {
        Selection::Ids(ids) => ids.iter().any(|id| Sessions::is_id_of(peer, *id)),
        Selection::All | Selection::Type(_) => true,
    };
    let inquiry = match other_nodes::find_shared(node, &request, SHARED_FROM) {
        Some(shared) => Inquiry {
            own: own.into(),
            ..shared
        },
        None => other_nodes::ask(node, request.spec, &args, own, may_hold),
    };
    other_nodes::wait(node, request, inquiry);
}

/// Returns this node's lines to another node.
pub(super) fn answer_peer(node: &Node, args: &[&[u8]]) -> Vec<u8> {
    Selection::parse(args).map_or(Vec::new(), |selection| selection.lines(node))
}

/// Replies with this node's lines, followed by those of the other nodes.
pub(super) fn finish(node: &mut Node, request: Deferred, inquiry: &Inquiry) {
    node.gateway.answer(request, |out| {
        let mut lines = inquiry.own.to_vec();
        for (peer, answer) in &inquiry.answers {
            let Some(answer) = answer else {
                return out.error(format!(
                    "ERR the list of node {} takes more than 8 MiB: send CLIENT LIST LOCAL to each node",
                    peer.0
                ));
            };
            lines.extend_from_slice(answer);
        }
        text(out, &lines);
    });
}

/// A connection in the format of Redis 7.2. `fd` is the shell's and not known here.
pub(super) fn line(session: &Session, now: Now) -> String {
    let seconds_since = |us: u64| now.mono_us.saturating_sub(us) / 1_000_000;
    let multi_bytes = session.queued_bytes();
    let queued = session.multi().map_or(-1, |multi| i64::from(multi.count));
    let input = session.input.taken_bytes + session.input.pending().len();
    let output = session.output.pending().len();
    let total_bytes = size_of::<Session>()
        + session.input.buffer.capacity()
        + session.output.buffer.capacity()
        + multi_bytes;
    let user = String::from_utf8_lossy(session.login.name());
    let redirect = Tracker::redirect_id(session.tracker.as_deref());
    let last_command = session
        .last_command
        .map_or("NULL".into(), CommandSpec::full_name);
    format!(
        "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} \
         multi={queued} qbuf={input} qbuf-free={} argv-mem=0 multi-mem={multi_bytes} rbs={} rbp=0 \
         obl={output} oll=0 omem={output} tot-mem={total_bytes} events=r cmd={} user={user} \
         redir={redirect} resp={} lib-name={} lib-ver={}",
        session.id,
        session.info.peer_addr,
        session.info.local_addr,
        String::from_utf8_lossy(session.name.bytes()),
        seconds_since(session.connected_us),
        seconds_since(session.active_us),
        flags(session),
        session.db(),
        session.channels.len(),
        session.patterns.len(),
        session.shard_channels.len(),
        session.input.buffer.capacity() - session.input.buffer.len(),
        session.output.buffer.capacity(),
        last_command,
        match session.protocol {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        },
        String::from_utf8_lossy(session.client_library_name.bytes()),
        String::from_utf8_lossy(session.client_library_version.bytes()),
    )
}

/// One letter per fact, in the order of Redis; N for none.
fn flags(session: &Session) -> String {
    let tracker = session.tracker.as_deref();
    let facts = [
        (session.is_monitor, 'O'),
        (session.is_attached, 'S'),
        (ClientType::of(session) == ClientType::PubSub, 'P'),
        (session.multi().is_some(), 'x'),
        (session.is_blocked(), 'b'),
        (tracker.is_some(), 't'),
        (tracker.is_some_and(|it| it.is_redirect_broken), 'R'),
        (tracker.is_some_and(|it| it.mode == Mode::Broadcast), 'B'),
        (session.is_closing(), 'c'),
        (session.no_evict, 'e'),
        (session.no_touch, 'T'),
    ];
    let letters: String = facts
        .iter()
        .filter(|(is_so, _)| *is_so)
        .map(|(_, letter)| *letter)
        .collect();
    if letters.is_empty() {
        "N".to_owned()
    } else {
        letters
    }
}
