//! The model of commands that all judges of histories use. It shares no code with the product.
//!
//! A command becomes a [`Step`] for each of its keys, and a step changes that key's [`Contents`]. The model has no clock: it
//! only knows that a key may expire. The witness judge adds times and versions from the log.

pub mod blocking;
mod collections;
mod encoded;
mod json;
pub mod parse;
pub mod search;
pub mod size;
mod stream;
pub mod typed;

use crate::history::Reply;
use crate::model::typed::{Collection, Typed};

/// The condition under which a SET takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Condition {
    /// Always.
    Always,
    /// If there is no such key (NX).
    Absent,
    /// If there is (XX).
    Present,
}

/// A command's effect on a key's expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Expiry {
    /// Takes it away.
    Clear,
    /// Leaves it (KEEPTTL).
    Keep,
    /// Sets one.
    Set,
}

/// A command on one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    Get,
    /// A watched key: the rest of the transaction is done only if the key holds this.
    Holds(Option<Vec<u8>>),
    /// A command whose argument is not the number that it should be.
    Refused,
    Strlen,
    Exists,
    /// TTL and its like. Of the reply only -2, -1 and "some time" are told apart.
    TimeLeft,
    Set {
        value: Vec<u8>,
        condition: Condition,
        /// The reply is the previous value.
        get: bool,
        expiry: Expiry,
    },
    /// SETNX: SET with a condition, and a number for a reply.
    SetNx(Vec<u8>),
    /// GETEX.
    GetEx(Expiry),
    GetDel,
    Del,
    Append(Vec<u8>),
    Add(i64),
    /// EXPIRE and its like.
    Expire,
    Persist,
    /// A command of another type than plain strings.
    Typed(Typed),
    /// A blocking command names the key. That makes it a queue, which has judges of its own.
    Blocking,
}

/// A command on one key, with its reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Step {
    /// The number of the key.
    pub key: u32,
    pub kind: Kind,
    pub expect: Expect,
}

/// The recorded reply to a step.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Expect {
    /// The reply is unknown.
    Any,
    /// Exactly this reply.
    Reply(Reply),
    /// A part of a sum that a later step replies (DEL of several keys).
    Part,
    /// The sum of the parts and of this.
    Total(i64),
}

/// The error for a value that is not an integer.
pub const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
/// The error of a number that grows too large.
pub const OVERFLOW: &str = "ERR increment or decrement would overflow";
/// The error of a command on a key of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE";

/// The contents of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contents {
    /// The value, if it is a string.
    pub value: Option<Vec<u8>>,
    /// The value, if it has another type. Invariant: at most one of the two is set.
    pub collection: Option<Collection>,
    /// An expiry is set: the key may be gone at any moment.
    pub may_expire: bool,
}

impl Contents {
    /// Returns a string without an expiry, or nothing.
    pub fn string(value: Option<Vec<u8>>) -> Contents {
        Contents {
            value,
            ..Contents::default()
        }
    }

    /// Returns true if the key exists.
    pub fn is_present(&self) -> bool {
        self.value.is_some() || self.collection.is_some()
    }
}

impl Kind {
    /// Returns true if it never changes anything.
    pub fn is_read(&self) -> bool {
        matches!(
            self,
            Kind::Get
                | Kind::Holds(_)
                | Kind::Refused
                | Kind::Strlen
                | Kind::Exists
                | Kind::TimeLeft
                | Kind::Typed(Typed { is_read: true, .. })
        )
    }

    /// Returns true if it may set an expiry.
    pub fn sets_expiry(&self) -> bool {
        match self {
            Kind::Set { expiry, .. } | Kind::GetEx(expiry) => *expiry == Expiry::Set,
            Kind::Expire => true,
            _ => false,
        }
    }

    /// The value that it writes whatever was there before, if it writes at all.
    pub fn written(&self) -> Option<&[u8]> {
        match self {
            Kind::Set { value, .. } | Kind::SetNx(value) => Some(value),
            _ => None,
        }
    }

    /// Returns true if it fails on a key that is no string.
    fn needs_string(&self) -> bool {
        matches!(
            self,
            Kind::Get
                | Kind::Strlen
                | Kind::Set { get: true, .. }
                | Kind::GetEx(_)
                | Kind::GetDel
                | Kind::Append(_)
                | Kind::Add(_)
        )
    }

    /// Executes it. Where a server has a choice, as in SPOP, the model follows the reply that was `told` if that is allowed.
    pub fn apply(&self, contents: &mut Contents, told: Option<&Reply>) -> Reply {
        let is_present = contents.is_present();
        match (&contents.collection, self, told) {
            (Some(Collection::UnknownSet), Kind::Del | Kind::Exists, Some(Reply::Integer(0))) => {
                *contents = Contents::default();
                return Reply::Integer(0);
            }
            // A HyperLogLog is a string, and its bytes are the server's choice.
            (Some(Collection::Sketch(_)), Kind::Get | Kind::Strlen, Some(told)) => {
                return told.clone();
            }
            (Some(_), ..) if self.needs_string() => return Reply::Error(WRONG_TYPE.to_owned()),
            _ => {}
        }
        match self {
            Kind::Typed(command) => command.apply(contents, told),
            Kind::Blocking => unreachable!("the steps on queues are left out"),
            Kind::Get => text(contents.value.as_deref()),
            Kind::Holds(value) => Reply::Integer(i64::from(*value == contents.value)),
            Kind::Refused => Reply::Error(NOT_AN_INTEGER.to_owned()),
            Kind::Strlen => Reply::Integer(contents.value.as_deref().map_or(0, <[u8]>::len) as i64),
            Kind::Exists => Reply::Integer(i64::from(is_present)),
            Kind::TimeLeft => Reply::Integer(match (is_present, contents.may_expire) {
                (false, _) => -2,
                (true, false) => -1,
                (true, true) => 0,
            }),
            Kind::Set {
                value,
                condition,
                get,
                expiry,
            } => set(contents, value, *condition, *get, *expiry),
            Kind::SetNx(value) => {
                if !is_present {
                    set(contents, value, Condition::Always, false, Expiry::Clear);
                }
                Reply::Integer(i64::from(!is_present))
            }
            Kind::GetEx(expiry) => {
                if is_present {
                    change_expiry(contents, *expiry);
                }
                text(contents.value.as_deref())
            }
            Kind::GetDel => {
                let before = std::mem::take(contents);
                text(before.value.as_deref())
            }
            Kind::Del => {
                *contents = Contents::default();
                Reply::Integer(i64::from(is_present))
            }
            Kind::Append(token) => {
                let value = contents.value.get_or_insert_default();
                value.extend_from_slice(token);
                Reply::Integer(value.len() as i64)
            }
            Kind::Add(amount) => add(contents, *amount),
            Kind::Expire => {
                contents.may_expire |= is_present;
                Reply::Integer(i64::from(is_present))
            }
            Kind::Persist => {
                let had = std::mem::take(&mut contents.may_expire);
                Reply::Integer(i64::from(had))
            }
        }
    }
}

impl Step {
    /// Executes it, and returns the model's reply.
    pub fn apply(&self, contents: &mut Contents) -> Reply {
        match &self.expect {
            Expect::Reply(told) => self.kind.apply(contents, Some(told)),
            _ => self.kind.apply(contents, None),
        }
    }

    /// Returns true if its reply says that it changed nothing.
    pub fn is_pure(&self) -> bool {
        if self.kind.is_read() {
            return true;
        }
        let Expect::Reply(reply) = &self.expect else {
            return false;
        };
        match (&self.kind, reply) {
            (_, Reply::Error(_)) => true,
            (Kind::Set { condition, get, .. }, reply) => match (condition, get) {
                (Condition::Always, _) => false,
                (Condition::Absent, true) => *reply != Reply::Null,
                (Condition::Absent, false) | (Condition::Present, _) => *reply == Reply::Null,
            },
            (Kind::GetDel | Kind::GetEx(_), reply) => *reply == Reply::Null,
            (Kind::SetNx(_) | Kind::Del | Kind::Expire | Kind::Persist, Reply::Integer(0)) => true,
            _ => false,
        }
    }

    /// Returns the contents of the key afterwards, if they do not depend on those before.
    pub fn leaves(&self) -> Option<Contents> {
        let value = match &self.kind {
            Kind::Del | Kind::GetDel => None,
            Kind::Set {
                value,
                condition: Condition::Always,
                ..
            } => Some(value.clone()),
            Kind::Set { value, get, .. } => {
                let ok = Expect::Reply(Reply::Text(b"OK".to_vec()));
                (!get && self.expect == ok)
                    .then(|| value.clone())
                    .map(Some)?
            }
            Kind::SetNx(value) => {
                let was_set = Expect::Reply(Reply::Integer(1));
                (self.expect == was_set).then(|| value.clone()).map(Some)?
            }
            _ => return None,
        };
        Some(Contents::string(value))
    }

    /// Returns the key's value before the step, if the reply reveals it. `Some(None)` means absent.
    pub fn demands(&self) -> Option<Option<Vec<u8>>> {
        let Expect::Reply(reply) = &self.expect else {
            return None;
        };
        match (&self.kind, reply) {
            (Kind::Holds(value), _) => Some(value.clone()),
            (_, Reply::Error(_)) => None,
            (
                Kind::Get | Kind::GetEx(_) | Kind::GetDel | Kind::Set { get: true, .. },
                Reply::Text(value),
            ) => Some(Some(value.clone())),
            (
                Kind::Get | Kind::GetEx(_) | Kind::GetDel | Kind::Set { get: true, .. },
                Reply::Null,
            ) => Some(None),
            (
                Kind::Set {
                    condition: Condition::Absent,
                    ..
                },
                Reply::Text(_),
            )
            | (
                Kind::Set {
                    condition: Condition::Present,
                    ..
                },
                Reply::Null,
            )
            | (Kind::Exists | Kind::Del, Reply::Integer(0))
            | (Kind::TimeLeft, Reply::Integer(-2))
            | (Kind::SetNx(_), Reply::Integer(1)) => Some(None),
            (Kind::Add(amount), Reply::Integer(after)) => match after.checked_sub(*amount)? {
                0 => None,
                before => Some(Some(before.to_string().into_bytes())),
            },
            _ => None,
        }
    }
}

fn set(
    contents: &mut Contents,
    value: &[u8],
    condition: Condition,
    get: bool,
    expiry: Expiry,
) -> Reply {
    let before = get.then(|| text(contents.value.as_deref()));
    let goes = match condition {
        Condition::Always => true,
        Condition::Absent => !contents.is_present(),
        Condition::Present => contents.is_present(),
    };
    if goes {
        contents.value = Some(value.to_vec());
        contents.collection = None;
        change_expiry(contents, expiry);
    }
    match before {
        Some(before) => before,
        None if goes => Reply::Text(b"OK".to_vec()),
        None => Reply::Null,
    }
}

fn change_expiry(contents: &mut Contents, expiry: Expiry) {
    match expiry {
        Expiry::Clear => contents.may_expire = false,
        Expiry::Keep => {}
        Expiry::Set => contents.may_expire = true,
    }
}

fn add(contents: &mut Contents, amount: i64) -> Reply {
    let before = match contents.value.as_deref() {
        None => 0,
        Some(value) => match integer(value) {
            Some(before) => before,
            None => return Reply::Error(NOT_AN_INTEGER.to_owned()),
        },
    };
    match before.checked_add(amount) {
        None => Reply::Error(OVERFLOW.to_owned()),
        Some(after) => {
            contents.value = Some(after.to_string().into_bytes());
            Reply::Integer(after)
        }
    }
}

/// Parses an integer in canonical form: no plus sign and no leading zeros.
pub fn integer(value: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(value).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == value).then_some(number)
}

fn natural(value: &[u8]) -> Option<usize> {
    usize::try_from(integer(value)?).ok()
}

fn count(count: usize) -> Reply {
    Reply::Integer(count as i64)
}

fn text(value: Option<&[u8]>) -> Reply {
    match value {
        Some(value) => Reply::Text(value.to_vec()),
        None => Reply::Null,
    }
}
