//! The filters that CLIENT LIST and CLIENT KILL share: those of Redis and of Valkey.

use std::collections::{BTreeMap, BTreeSet};

use group::Now;
use kv::users::UserId;

use crate::commands::prelude::*;
use crate::connection::ids::IdRange;
use crate::connection::tracker::Mode;
use crate::connection::{Connection, Label};

/// The flags that a filter may name. No client of Quorate has some of them.
const FLAG_LETTERS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

/// The conditions that a client must all meet.
#[derive(Default)]
pub(super) struct Filter<'a> {
    /// The wanted ids, in the order of the request. Empty: any id.
    ids: Vec<u64>,
    excluded_ids: BTreeSet<u64>,
    /// Each test with its wanted result, by the name of its option. So the last repetition counts.
    tests: BTreeMap<Vec<u8>, (Test<'a>, bool)>,
    /// True if the caller may be selected too.
    with_self: bool,
}

/// A property of a client.
enum Test<'a> {
    Type(ClientType),
    User(UserId),
    Addr(&'a [u8]),
    LocalAddr(&'a [u8]),
    Ip(&'a [u8]),
    Name(&'a [u8]),
    LibraryName(&'a [u8]),
    LibraryVersion(&'a [u8]),
    Database(u8),
    /// It has all these flags.
    Flags(BTreeSet<u8>),
    /// It has all these capabilities. There is only one.
    Capabilities(&'a [u8]),
    /// It connected at least this many seconds ago.
    Age(u64),
    /// It has sent nothing for at least this many seconds.
    Idle(u64),
}

/// The command that uses a filter. They differ in one default and in their errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    List,
    Kill,
}

impl<'a> Filter<'a> {
    /// Returns the filter of `CLIENT KILL addr`.
    pub(super) fn of_addr(addr: &'a [u8]) -> Filter<'a> {
        Filter {
            tests: [(b"addr".into(), (Test::Addr(addr), true))].into(),
            with_self: true,
            ..Filter::default()
        }
    }

    /// Parses options with their values. The error is the reply.
    pub(super) fn parse(
        node: &Node,
        mut options: &[&'a [u8]],
        purpose: Purpose,
    ) -> Result<Filter<'a>, Vec<u8>> {
        let mut filter = Filter {
            with_self: purpose == Purpose::List,
            ..Filter::default()
        };
        while let [name, value, rest @ ..] = options {
            let name = name.to_ascii_lowercase();
            options = match &name[..] {
                b"id" => parse_ids(&options[1..], purpose, &mut filter.ids)?,
                b"not-id" => parse_ids(&options[1..], Purpose::Kill, &mut filter.excluded_ids)?,
                b"skipme" => {
                    filter.with_self = switch(value, "no", "yes").ok_or(SYNTAX)?;
                    rest
                }
                _ => {
                    let test = Test::parse(node, &name, value)?;
                    let wanted = !name.starts_with(b"not-");
                    filter.tests.insert(name, (test, wanted));
                    rest
                }
            };
        }
        match options {
            [] => Ok(filter),
            _ => Err(SYNTAX.into()),
        }
    }

    /// Returns the selected clients of this node, in the order of the wanted ids, or else of their own.
    pub(super) fn select<'n>(
        &self,
        node: &'n Node,
        caller: ClientId,
    ) -> Vec<(ClientId, &'n Connection)> {
        let fitting = node
            .gateway
            .connections
            .clients()
            .filter(|(client, connection)| {
                let mut tests = self.tests.values();
                (self.with_self || *client != caller)
                    && !self.excluded_ids.contains(&connection.id)
                    && tests
                        .all(|(test, wanted)| test.holds(connection, node.gateway.now) == *wanted)
            });
        let by_id = BTreeMap::from_iter(fitting.map(|(client, it)| (it.id, (client, it))));
        match &self.ids[..] {
            [] => by_id.into_values().collect(),
            ids => ids.iter().filter_map(|id| by_id.get(id).copied()).collect(),
        }
    }

    pub(super) fn has_ids(&self) -> bool {
        !self.ids.is_empty()
    }

    pub(super) fn id_count(&self) -> usize {
        BTreeSet::from_iter(&self.ids).len()
    }

    pub(super) fn has_addr(&self) -> bool {
        self.tests.contains_key(&b"addr"[..])
    }

    /// Returns false if the range of a node has none of the wanted ids.
    pub(super) fn may_select_in(&self, range: IdRange) -> bool {
        !self.has_ids() || self.ids.iter().any(|id| range.contains(*id))
    }
}

/// Parses one id or more, and returns the remaining arguments.
fn parse_ids<'a, 'b>(
    args: &'b [&'a [u8]],
    purpose: Purpose,
    ids: &mut impl Extend<u64>,
) -> Result<&'b [&'a [u8]], &'static str> {
    let numbers = Vec::from_iter(args.iter().map_while(|word| integer(word)));
    let rest = &args[numbers.len()..];
    match purpose {
        Purpose::List if numbers.is_empty() || rest.len() == 1 => Err("ERR Invalid client ID"),
        Purpose::Kill if numbers.is_empty() || numbers.iter().any(|id| *id <= 0) => {
            Err("ERR client-id should be greater than 0")
        }
        _ => {
            // No client has the id 0.
            ids.extend(numbers.iter().map(|id| u64::try_from(*id).unwrap_or(0)));
            Ok(rest)
        }
    }
}

impl<'a> Test<'a> {
    /// Parses an option whose name is in lower case. The test ignores a leading `not-`.
    fn parse(node: &Node, name: &[u8], value: &'a [u8]) -> Result<Test<'a>, Vec<u8>> {
        let negated = name.strip_prefix(b"not-");
        let quoted = |text: &str| [text.as_bytes(), value, b"'"].concat();
        let unknown = |noun: &str| {
            let filter = match negated {
                Some(_) => name.to_ascii_uppercase(),
                None => b"provided".into(),
            };
            [
                b"ERR Unknown ",
                noun.as_bytes(),
                b" found in the ",
                &filter,
                b" filter: ",
                value,
            ]
            .concat()
        };
        Ok(match negated.unwrap_or(name) {
            b"type" => Test::Type(
                ClientType::parse(value).ok_or_else(|| quoted("ERR Unknown client type '"))?,
            ),
            b"user" => Test::User(
                node.user(value)
                    .ok_or_else(|| quoted("ERR No such user '"))?
                    .id(),
            ),
            b"addr" => Test::Addr(value),
            b"laddr" => Test::LocalAddr(value),
            b"ip" => Test::Ip(value),
            b"name" => Test::Name(value),
            b"lib-name" => Test::LibraryName(value),
            b"lib-ver" => Test::LibraryVersion(value),
            b"db" => Test::Database(parse_database(name, value)?),
            b"flags" if value.iter().all(|it| FLAG_LETTERS.contains(it)) => {
                Test::Flags(value.iter().copied().collect())
            }
            b"flags" => return Err(unknown("flags")),
            b"capa" if value.iter().all(|it| *it == b'r') => Test::Capabilities(value),
            b"capa" => return Err(unknown("capa")),
            b"maxage" if negated.is_none() => Test::Age(parse_seconds("maxage", value)?),
            b"idle" if negated.is_none() => Test::Idle(parse_seconds("idle", value)?),
            _ => return Err(SYNTAX.into()),
        })
    }

    fn holds(&self, connection: &Connection, now: Now) -> bool {
        let seconds_since = |us: u64| now.mono_us.saturating_sub(us) / 1_000_000;
        // A client without a label matches no text.
        let is_label = |label: &Label, text: &[u8]| !text.is_empty() && label.bytes() == text;
        match *self {
            Test::Type(wanted) => ClientType::of(connection) == wanted,
            Test::User(user) => connection.login.user() == user,
            Test::Addr(addr) => connection.info.peer_addr.as_bytes() == addr,
            Test::LocalAddr(addr) => connection.info.local_addr.as_bytes() == addr,
            Test::Ip(ip) => host_and_port(&connection.info.peer_addr).0.as_bytes() == ip,
            Test::Name(name) => is_label(&connection.name, name),
            Test::LibraryName(name) => is_label(&connection.client_library_name, name),
            Test::LibraryVersion(version) => is_label(&connection.client_library_version, version),
            Test::Database(number) => connection.db() == number,
            Test::Flags(ref wanted) => wanted.is_subset(&flags(connection).bytes().collect()),
            Test::Capabilities(wanted) => wanted.is_empty() || connection.can_redirect,
            Test::Age(seconds) => seconds_since(connection.connected_us) >= seconds,
            Test::Idle(seconds) => seconds_since(connection.active_us) >= seconds,
        }
    }
}

fn parse_database(option: &[u8], value: &[u8]) -> Result<u8, String> {
    let option = String::from_utf8_lossy(option).to_ascii_uppercase();
    let number =
        integer(value).ok_or_else(|| format!("ERR {option} is not an integer or out of range"))?;
    let last = kv::DATABASE_COUNT - 1;
    let number = u8::try_from(number).ok().filter(|number| *number <= last);
    number.ok_or_else(|| format!("ERR {option} number should be between 0 and {last}"))
}

fn parse_seconds(option: &str, value: &[u8]) -> Result<u64, String> {
    match integer(value) {
        Some(seconds @ 1..) => Ok(seconds.cast_unsigned()),
        Some(_) => Err(format!("ERR {option} should be greater than 0")),
        None => Err(format!("ERR {option} is not an integer or out of range")),
    }
}

/// The client types of CLIENT LIST and CLIENT KILL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientType {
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
    fn parse(name: &[u8]) -> Option<Self> {
        Some(match name {
            name if is(name, "normal") => ClientType::Normal,
            name if is(name, "pubsub") => ClientType::PubSub,
            name if is(name, "master") || is(name, "primary") => ClientType::Master,
            name if is(name, "replica") || is(name, "slave") => ClientType::Replica,
            _ => return None,
        })
    }

    fn of(connection: &Connection) -> Self {
        match connection.subscription_count() + connection.shard_channels.len() {
            _ if connection.is_attached => ClientType::Replica,
            0 => ClientType::Normal,
            _ => ClientType::PubSub,
        }
    }
}

/// One letter per fact, in the order of Redis; N for none.
pub(super) fn flags(connection: &Connection) -> String {
    let tracker = connection.tracker.as_deref();
    let facts = [
        (connection.is_monitor, 'O'),
        (connection.is_attached, 'S'),
        (ClientType::of(connection) == ClientType::PubSub, 'P'),
        (connection.multi().is_some(), 'x'),
        (connection.is_blocked(), 'b'),
        (tracker.is_some(), 't'),
        (tracker.is_some_and(|it| it.is_redirect_broken), 'R'),
        (tracker.is_some_and(|it| it.mode == Mode::Broadcast), 'B'),
        (connection.is_closing(), 'c'),
        (connection.no_evict, 'e'),
        (connection.no_touch, 'T'),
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
