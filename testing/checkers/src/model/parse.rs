//! Translates the commands of a history into steps of the model.

use std::collections::HashMap;

use crate::history::{Operation, Outcome, Reply};
use crate::model::blocking::Blocking;
use crate::model::json::NO_DOCUMENT;
use crate::model::typed::Typed;
use crate::model::{
    Condition, Expect, Expiry, Kind, NOT_AN_INTEGER, OVERFLOW, Step, WRONG_TYPE, integer,
};

/// Commands without keys, and those whose effect or reply says nothing of one key's contents.
const PASSED_OVER: &[&str] = &[
    "AUTH",
    "CLIENT",
    "COMMAND",
    "CONFIG",
    "DBSIZE",
    "DEBUG",
    "DISCARD",
    "ECHO",
    "EXEC",
    "HELLO",
    "INFO",
    "KEYS",
    "LASTSAVE",
    "MEMORY",
    "MULTI",
    "OBJECT",
    "PING",
    "PSUBSCRIBE",
    "PUBLISH",
    "PUBSUB",
    "PUNSUBSCRIBE",
    "QUIT",
    "RANDOMKEY",
    "READONLY",
    "READWRITE",
    "RESET",
    "ROLE",
    "SCAN",
    "SLOWLOG",
    "SPUBLISH",
    "SSUBSCRIBE",
    "SUBSCRIBE",
    "SUNSUBSCRIBE",
    "TIME",
    "TOUCH",
    "TYPE",
    "DUMP",
    "GETRANGE",
    "SUBSTR",
    "BITCOUNT",
    "BITPOS",
    "GETBIT",
    "LCS",
    "SINTERCARD",
    "UNSUBSCRIBE",
    "UNWATCH",
    "WAIT",
    "WATCH",
];

/// A key: its database and its name.
pub type Key = (u32, Vec<u8>);

/// The keys of a history, numbered.
#[derive(Default)]
pub struct Keys {
    numbers: HashMap<Key, u32>,
    /// By number.
    pub names: Vec<Key>,
}

impl Keys {
    fn number(&mut self, database: u32, name: &[u8]) -> u32 {
        let key = (database, name.to_vec());
        if let Some(&number) = self.numbers.get(&key) {
            return number;
        }
        let number = self.names.len() as u32;
        self.names.push(key.clone());
        self.numbers.insert(key, number);
        number
    }

    /// Formats a key's name.
    pub fn shown(&self, number: u32) -> String {
        let (database, name) = &self.names[number as usize];
        let name = String::from_utf8_lossy(name);
        match database {
            0 => format!("{name:?}"),
            _ => format!("{name:?} of database {database}"),
        }
    }
}

/// A command that the model does not know. Its arguments may be keys.
pub struct Unmodelled;

/// The steps of an operation. Empty if nothing in it can be judged or have an effect.
pub fn steps(operation: &Operation, keys: &mut Keys) -> Result<Vec<Step>, Unmodelled> {
    let replies = match &operation.outcome {
        Outcome::Failed(_) => return Ok(Vec::new()),
        Outcome::Open | Outcome::Unknown(_) => None,
        // EXEC after a watched key changed: nothing happened.
        Outcome::Done(replies) if replies.len() != operation.commands.len() => {
            return Ok(Vec::new());
        }
        Outcome::Done(replies) => Some(replies),
    };
    let mut steps = Vec::new();
    let mut database = 0;
    for (place, command) in operation.commands.iter().enumerate() {
        let name = command
            .first()
            .map(|name| String::from_utf8_lossy(name).to_ascii_uppercase())
            .unwrap_or_default();
        if name == "SELECT" {
            database = number(command, 1)
                .and_then(|number| u32::try_from(number).ok())
                .ok_or(Unmodelled)?;
            continue;
        }
        if name == "WATCH" && operation.commands.len() > 1 {
            watched(command, database, keys, &mut steps).ok_or(Unmodelled)?;
            continue;
        }
        let reply = match replies {
            None => None,
            Some(replies) => match known_error(&replies[place]) {
                // The error is unrelated to the key's contents, so it changes and reveals nothing.
                Some(None) => continue,
                Some(Some(error)) => Some(Reply::Error(error)),
                None => Some(replies[place].clone()),
            },
        };
        let args: Vec<&[u8]> = command.iter().skip(1).map(Vec::as_slice).collect();
        let is_known = step(&name, &args, database, reply, keys, &mut steps).is_some();
        if !is_known && !PASSED_OVER.contains(&name.as_str()) {
            return Err(Unmodelled);
        }
    }
    if replies.is_none() && steps.iter().all(|step| step.kind.is_read()) {
        steps.clear();
    }
    Ok(steps)
}

/// A WATCH among the commands of a transaction: the key, and what it held when it was watched.
fn watched(
    command: &[Vec<u8>],
    database: u32,
    keys: &mut Keys,
    steps: &mut Vec<Step>,
) -> Option<()> {
    let (key, value) = match command {
        [_, key] => (key, None),
        [_, key, value] => (key, Some(value.clone())),
        _ => return None,
    };
    steps.push(Step {
        key: keys.number(database, key),
        kind: Kind::Holds(value),
        expect: Expect::Reply(Reply::Integer(1)),
    });
    Some(())
}

/// Returns `None` if the reply is not an error, and `Some(None)` for an error outside the model.
fn known_error(reply: &Reply) -> Option<Option<String>> {
    let Reply::Error(text) = reply else {
        return None;
    };
    let kinds = [
        ("not an integer", NOT_AN_INTEGER),
        ("overflow", OVERFLOW),
        (WRONG_TYPE, WRONG_TYPE),
        ("a key that doesn't exist", NO_DOCUMENT),
        ("must be created at the root", NO_DOCUMENT),
    ];
    let kind = kinds.into_iter().find(|(part, _)| text.contains(part));
    Some(kind.map(|(_, error)| error.to_owned()))
}

fn number(command: &[Vec<u8>], place: usize) -> Option<i64> {
    integer(command.get(place)?)
}

/// Adds the steps of a command. `None` if the model does not know it.
fn step(
    name: &str,
    args: &[&[u8]],
    database: u32,
    reply: Option<Reply>,
    keys: &mut Keys,
    steps: &mut Vec<Step>,
) -> Option<()> {
    let parts = parts(name, args)?;
    let count = parts.len();
    for (place, (key, kind)) in parts.into_iter().enumerate() {
        let expect = match (&kind, &reply) {
            (_, None) => Expect::Any,
            (Kind::Typed(command), Some(reply)) => Expect::Reply(command.normalize(reply)),
            (Kind::TimeLeft, Some(Reply::Integer(left))) => {
                Expect::Reply(Reply::Integer((*left).min(0)))
            }
            (_, Some(Reply::List(replies))) if name == "MGET" && replies.len() == count => {
                Expect::Reply(replies[place].clone())
            }
            (Kind::Del | Kind::Exists, Some(Reply::Integer(sum))) => match *sum {
                0 => Expect::Reply(Reply::Integer(0)),
                sum if sum == count as i64 => Expect::Reply(Reply::Integer(1)),
                sum if place + 1 == count => Expect::Total(sum),
                _ => Expect::Part,
            },
            (_, Some(reply)) => Expect::Reply(reply.clone()),
        };
        let key = keys.number(database, key);
        steps.push(Step { key, kind, expect });
    }
    Some(())
}

/// Returns the keys of a command, each with its part of the command. `None` if the model does not know the command.
pub fn parts<'a>(name: &str, args: &[&'a [u8]]) -> Option<Vec<(&'a [u8], Kind)>> {
    let each = |keys: &[&'a [u8]], kind: Kind| -> Vec<_> {
        keys.iter().map(|key| (*key, kind.clone())).collect()
    };
    if let Some(mut blocking) = Blocking::new(name, args) {
        blocking
            .keys
            .extend(blocking.destination.map(|(key, _)| key));
        return Some(each(&blocking.keys, Kind::Blocking));
    }
    Some(match (name, args) {
        (_, []) => return None,
        ("MGET", keys) => each(keys, Kind::Get),
        ("EXISTS", keys) => each(keys, Kind::Exists),
        ("DEL" | "UNLINK", keys) => each(keys, Kind::Del),
        ("MSET", pairs) => {
            let part = |pair: &[&'a [u8]]| Some((pair[0], set(pair.get(1)?, &[])?));
            pairs.chunks(2).map(part).collect::<Option<_>>()?
        }
        ("XGROUP", [action, key, rest @ ..]) => {
            vec![(*key, kind(name, &[&[*action][..], rest].concat())?)]
        }
        (_, [key, rest @ ..]) => vec![(*key, kind(name, rest)?)],
    })
}

/// Reads a command on one key. `args` are its other arguments.
fn kind(name: &str, args: &[&[u8]]) -> Option<Kind> {
    Some(match (name, args) {
        ("GET", []) => Kind::Get,
        ("STRLEN", []) => Kind::Strlen,
        ("TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME", []) => Kind::TimeLeft,
        ("SET", [value, options @ ..]) => set(value, options)?,
        ("SETEX" | "PSETEX", [time, value]) => set(value, &[b"EX", time])?,
        ("GETSET", [value]) => set(value, &[b"GET"])?,
        ("SETNX", [value]) => Kind::SetNx(value.to_vec()),
        ("GETDEL", []) => Kind::GetDel,
        ("GETEX", []) => Kind::GetEx(Expiry::Keep),
        ("GETEX", [_]) => Kind::GetEx(Expiry::Clear),
        ("GETEX", [_, _]) => Kind::GetEx(Expiry::Set),
        ("APPEND", [tail]) => Kind::Append(tail.to_vec()),
        ("INCR", []) => Kind::Add(1),
        ("DECR", []) => Kind::Add(-1),
        ("INCRBY", [amount]) => integer(amount).map_or(Kind::Refused, Kind::Add),
        ("DECRBY", [amount]) => match integer(amount) {
            Some(amount) => Kind::Add(amount.checked_neg()?),
            None => Kind::Refused,
        },
        ("EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT", [_]) => Kind::Expire,
        ("PERSIST", []) => Kind::Persist,
        _ => Kind::Typed(Typed::new(name, args)?),
    })
}

fn set(value: &[u8], options: &[&[u8]]) -> Option<Kind> {
    let mut condition = Condition::Always;
    let mut get = false;
    let mut expiry = Expiry::Clear;
    let mut options = options.iter();
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => condition = Condition::Absent,
            b"XX" => condition = Condition::Present,
            b"GET" => get = true,
            b"KEEPTTL" => expiry = Expiry::Keep,
            b"EX" | b"PX" | b"EXAT" | b"PXAT" => {
                options.next()?;
                expiry = Expiry::Set;
            }
            _ => return None,
        }
    }
    Some(Kind::Set {
        value: value.to_vec(),
        condition,
        get,
        expiry,
    })
}
