//! Takes the steps of a [`Cutter`] to the leaders of all shards, over their clients' ports.

use std::time::Duration;

use resp::{Value, encode_request};
use shards::{Contact, CutStep, Cutter, ShardId, Share, State};

use super::{PATIENCE, accepted};
use crate::{
    client::{CONNECT_TIMEOUT, ClientError, Connection},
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

/// The leader of a shard, with the facts of its mark as far as they are known.
pub(super) struct Marked {
    pub(super) connection: Connection,
    /// The name of the mark.
    pub(super) mark: u64,
    /// The last entry in its snapshot.
    pub(super) index: u64,
    pub(super) owner: (u64, u64),
    number: ShardId,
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
pub(super) fn mark(
    cutter: &mut Cutter,
    known: &mut State,
    login: &Login,
) -> Result<Vec<(Marked, Share)>, Setback> {
    let (mut leaders, hold_ms) = (Vec::<Marked>::new(), cutter.hold_ms().to_string());
    let mut setback = None;
    loop {
        match cutter.step {
            CutStep::Find => {
                for (number, shard) in known.roster().clone().shards() {
                    leaders.push(find_leader(known, number, &shard.contact, login)?);
                }
            }
            CutStep::Mark => {
                for Marked { connection, .. } in &mut leaders {
                    send(connection, &[&["QUORATE", "BACKUP", "MARK", &hold_ms]]);
                }
                // After a failure, the next step only ends the pause of the other shards.
                leaders.retain_mut(|leader| {
                    let reply = receive(leader).map(|it| leader.mark = number_in(&it));
                    reply.map_err(|it| _ = setback.get_or_insert(it)).is_ok()
                });
            }
            CutStep::Release => {
                for leader in &mut leaders {
                    let release = ["QUORATE", "BACKUP", "RELEASE", &leader.mark.to_string()];
                    send(&mut leader.connection, &[&DESCRIBE, &release]);
                }
                setback.take().map_or(Ok(()), Err)?;
                for leader in &mut leaders {
                    let (description, index) = (receive(leader)?, receive(leader)?);
                    let seen = seen_in(&leader.connection, &description)?;
                    (leader.index, leader.owner) = (number_in(&index), seen.owner);
                    cutter.states.push(seen.state);
                }
            }
        }
        if let Some(shares) = cutter.advance().map_err(Setback::Passing)? {
            return Ok(leaders.into_iter().zip(shares).collect());
        }
    }
}

/// An unexpected reply gives 0, which names no mark.
fn number_in(reply: &Value) -> u64 {
    reply.as_integer().unwrap_or(0).cast_unsigned()
}

/// Asks the nodes of a shard, its last known leader first, until one can set a mark.
fn find_leader(
    known: &mut State,
    number: ShardId,
    contact: &Contact,
    login: &Login,
) -> Result<Marked, Setback> {
    let (cluster, mut members) = (known.cluster(), Vec::from_iter(&contact.members));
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
            if number == ShardId::FIRST {
                *known = seen.state;
            }
            return Ok(Marked {
                connection,
                mark: 0,
                index: 0,
                owner: seen.owner,
                number,
            });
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

fn receive(leader: &mut Marked) -> Result<Value, Setback> {
    let reply = leader.connection.receive(Some(STEP_PATIENCE), None);
    judge(leader.number, &leader.connection, reply)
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
