//! Brings the leaders of all shards to one moment of the cluster, by the marks of crate `group`.
//!
//! Each leader holds new writes back from its mark until all have marked. So a backup that has a write also
//! has every write that was acknowledged before that one began, in whichever shard.

use std::time::Duration;

use resp::{Value, encode_request};
use shards::{Contact, ShardId, Share, State};

use super::{PATIENCE, accepted};
use crate::{
    client::{ClientError, Connection},
    cluster::CONNECT_TIMEOUT,
    failure::Failure,
    login::Login,
};

/// The timeout for a step of a mark. The node gives up earlier.
const STEP_PATIENCE: Duration = Duration::from_secs(10);

const DESCRIBE: [&str; 3] = ["QUORATE", "BACKUP", "SHARD"];

/// A node's description of its shard.
pub(super) struct Seen {
    can_mark: bool,
    /// The cluster id and the history of its group.
    pub(super) owner: (u64, u64),
    pub(super) state: State,
}

/// The leader of a shard, with a confirmed mark.
pub(super) struct Marked {
    pub(super) connection: Connection,
    /// The name of the mark.
    pub(super) mark: u64,
    /// The last entry in its snapshot.
    pub(super) index: u64,
    pub(super) owner: (u64, u64),
    pub(super) share: Share,
}

/// The reason why an attempt has failed.
pub(super) enum Setback {
    /// Another attempt may succeed.
    Passing(String),
    Final(Failure),
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Self {
        Setback::Final(failure)
    }
}

/// Asks a node about its shard. Returns `None` if its cluster is not sharded.
pub(super) fn describe(connection: &mut Connection) -> Result<Option<Box<Seen>>, Failure> {
    match connection.call(&DESCRIBE, PATIENCE) {
        // A release without shards does not know the request.
        Ok(Value::Error(text)) if text == b"ERR syntax error" => Ok(None),
        reply => match accepted(connection, "QUORATE BACKUP", reply)? {
            Value::Null => Ok(None),
            reply => Ok(Some(Box::new(seen_in(connection, &reply)?))),
        },
    }
}

fn seen_in(connection: &Connection, reply: &Value) -> Result<Seen, Failure> {
    let read = || {
        let [can_mark, cluster, history, state] = reply.as_slice()? else {
            return None;
        };
        let number = |value: &Value| value.as_integer().map(i64::cast_unsigned);
        Some(Seen {
            can_mark: can_mark.as_integer()? == 1,
            owner: (number(cluster)?, number(history)?),
            state: State::from_bytes(state.as_bytes()?)?,
        })
    };
    read().ok_or_else(|| {
        let address = connection.address();
        Failure::running(format!(
            "cannot read the shards that {address} lists; use the quorate of the cluster's release"
        ))
    })
}

/// Makes one attempt. `known` is the state of any shard, and is kept up to date.
pub(super) fn mark(known: &mut State, login: &Login, hold_ms: u64) -> Result<Vec<Marked>, Setback> {
    let (roster, mut leaders) = (known.roster().clone(), Vec::new());
    for (number, shard) in roster.shards() {
        let (connection, seen) = find_leader(known.cluster(), number, &shard.contact, login)?;
        if number == ShardId::FIRST {
            *known = seen.state;
        }
        leaders.push((number, connection));
    }
    let hold_ms = hold_ms.to_string();
    for (_, connection) in &mut leaders {
        send(connection, &[&["QUORATE", "BACKUP", "MARK", &hold_ms]]);
    }
    let replies = (leaders.iter_mut()).map(|(number, connection)| receive(*number, connection));
    let marks = Vec::from_iter(replies.map(|reply| reply.map(|it| number_in(&it))));
    // After a failure, this only ends the pause of the other shards.
    for ((_, connection), mark) in leaders.iter_mut().zip(&marks) {
        if let Ok(mark) = mark {
            let release = ["QUORATE", "BACKUP", "RELEASE", &mark.to_string()];
            send(connection, &[&DESCRIBE, &release]);
        }
    }
    let marks: Vec<u64> = marks.into_iter().collect::<Result<_, _>>()?;
    let (mut confirmed, mut states) = (Vec::new(), Vec::new());
    for ((number, mut connection), mark) in leaders.into_iter().zip(marks) {
        let description = receive(number, &mut connection)?;
        let index = number_in(&receive(number, &mut connection)?);
        let seen = seen_in(&connection, &description)?;
        confirmed.push((connection, mark, index, seen.owner));
        states.push(seen.state);
    }
    let shares = shards::shares(&states).map_err(Setback::Passing)?;
    let marked = confirmed.into_iter().zip(shares);
    let marked = marked.map(|((connection, mark, index, owner), share)| Marked {
        connection,
        mark,
        index,
        owner,
        share,
    });
    Ok(marked.collect())
}

/// An unexpected reply gives 0, which names no mark.
fn number_in(reply: &Value) -> u64 {
    reply.as_integer().unwrap_or(0).cast_unsigned()
}

/// Asks the nodes of a shard, its last known leader first, until one can set a mark.
fn find_leader(
    cluster: u64,
    number: ShardId,
    contact: &Contact,
    login: &Login,
) -> Result<(Connection, Box<Seen>), Setback> {
    let mut members = Vec::from_iter(&contact.members);
    members.sort_by_key(|member| member.id != contact.leader);
    let direct = members.iter().map(|it| &it.direct_address);
    let addresses = direct.chain(members.iter().map(|it| &it.client_address));
    let (mut has_answered, mut trouble) = (false, None);
    for address in addresses.filter_map(|text| text.parse().ok()) {
        let mut connection = match Connection::open(&address, login, CONNECT_TIMEOUT) {
            Ok(connection) => connection,
            Err(error) if error.is_of_the_login() => return Err(Failure::running(error).into()),
            Err(error) => {
                trouble.get_or_insert(format!("shard {number}: {error}"));
                continue;
            }
        };
        let reply = connection.call(&DESCRIBE, CONNECT_TIMEOUT);
        let seen = match judge(number, &connection, reply) {
            // Another cluster may have taken the address.
            Ok(Value::Null) => continue,
            Ok(reply) => seen_in(&connection, &reply)?,
            Err(Setback::Passing(reason)) => {
                trouble.get_or_insert(reason);
                continue;
            }
            Err(setback) => return Err(setback),
        };
        let is_member = (seen.state.cluster(), seen.state.number()) == (cluster, Some(number));
        if is_member && seen.can_mark {
            return Ok((connection, Box::new(seen)));
        }
        has_answered |= is_member;
    }
    Err(Setback::Passing(match trouble.filter(|_| !has_answered) {
        Some(reason) => reason,
        None => format!("shard {number} has no leader, or runs a long script"),
    }))
}

/// Sends requests together. A failure shows when their replies are due.
pub(super) fn send(connection: &mut Connection, requests: &[&[&str]]) {
    let mut bytes = Vec::new();
    for words in requests {
        encode_request(&mut bytes, words);
    }
    let _ = connection.send(&bytes);
}

fn receive(number: ShardId, connection: &mut Connection) -> Result<Value, Setback> {
    let reply = connection.receive(Some(STEP_PATIENCE), None);
    judge(number, connection, reply)
}

/// Tells the failures of a node that pass from those that do not.
pub(super) fn judge(
    number: ShardId,
    connection: &Connection,
    reply: Result<Value, ClientError>,
) -> Result<Value, Setback> {
    let is_final = match &reply {
        Ok(Value::Error(text)) => [&b"NOAUTH"[..], b"NOPERM", b"ERR"]
            .iter()
            .any(|code| text.starts_with(code)),
        Ok(_) => false,
        Err(error) => error.is_of_the_login(),
    };
    accepted(connection, "QUORATE BACKUP", reply).map_err(|failure| match is_final {
        true => Setback::Final(failure),
        false => Setback::Passing(format!("shard {number}: {}", failure.into_line())),
    })
}
