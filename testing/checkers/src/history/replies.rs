//! Classifies a reply as a result, a definite failure or an unknown outcome.

use resp::Value;

use crate::history::{Outcome, Reply};

/// The meaning of an error reply for its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// It was executed, and failed.
    Executed,
    /// It certainly took no effect.
    Refused,
    /// It may or may not have taken effect.
    Uncertain,
    /// No command of the clients is answered like this.
    Unexpected,
}

/// Reads an error as the documentation of the server tells its users to.
pub fn error_kind(text: &[u8]) -> ErrorKind {
    const EXECUTED: [&[u8]; 7] = [
        b"ERR could not perform this operation on a key that doesn't exist",
        b"ERR new objects must be created at the root",
        b"NOGROUP ",
        b"BUSYGROUP ",
        b"WRONGTYPE ",
        b"ERR value is not an integer or out of range",
        b"ERR increment or decrement would overflow",
    ];
    const REFUSED: [&[u8]; 4] = [b"LOADING ", b"NOQUORUM ", b"DISKFULL ", b"EXECABORT "];
    const REFUSED_PARTS: [&str; 3] = [
        ", nothing was written",
        ", nothing was read",
        " needs feature level ",
    ];
    let line = String::from_utf8_lossy(text);
    if EXECUTED.iter().any(|start| text.starts_with(start)) {
        ErrorKind::Executed
    } else if text.starts_with(b"UNCERTAIN ") {
        ErrorKind::Uncertain
    } else if REFUSED.iter().any(|start| text.starts_with(start))
        || REFUSED_PARTS.iter().any(|part| line.contains(part))
        || is_stopped(&line)
        || is_out_of_memory(&line)
    {
        ErrorKind::Refused
    } else {
        ErrorKind::Unexpected
    }
}

/// Returns true if an error promises that its write precedes every write that is sent afterwards, or never takes effect.
pub fn is_final_uncertain(error: &str) -> bool {
    error.starts_with("UNCERTAIN ") && !error.ends_with("even after later writes")
}

/// Returns true for the error of a command, transaction or script that exceeded its budget.
pub fn is_stopped(error: &str) -> bool {
    error.contains("and was stopped: nothing that it did took effect")
}

/// Returns true for the error of a write that a full store refused.
pub fn is_out_of_memory(error: &str) -> bool {
    let reason = error.strip_prefix("EXECABORT Transaction discarded because of: ");
    reason.unwrap_or(error).starts_with("OOM ") && !is_stopped(error)
}

/// The outcome of an operation of one command.
///
/// # Errors
/// The reply, if no command of the clients is answered like this.
pub fn command_outcome(value: Value) -> Result<Outcome, Value> {
    match value {
        Value::Error(text) => error_outcome(text),
        value => into_reply(value).map(|reply| Outcome::Done(vec![reply])),
    }
}

/// Returns a transaction's outcome from the reply to EXEC. If a watched key has changed, it is a
/// single null.
///
/// # Errors
/// The reply, if no transaction of the clients is answered like this.
pub fn exec_outcome(value: Value, commands: usize, watches: usize) -> Result<Outcome, Value> {
    match value {
        Value::Null | Value::NullArray if watches > 0 => Ok(Outcome::Done(vec![Reply::Null])),
        Value::Array(values) if values.len() == commands => {
            let mut replies = vec![Reply::Text(b"OK".to_vec()); watches];
            for value in values {
                replies.push(match value {
                    // The reads of a transaction have a budget of their own.
                    Value::Error(text) if is_stopped(&String::from_utf8_lossy(&text)) => {
                        Reply::Error(into_text(text))
                    }
                    value => into_reply(value)?,
                });
            }
            Ok(Outcome::Done(replies))
        }
        Value::Error(text) if error_kind(&text) != ErrorKind::Executed => error_outcome(text),
        value => Err(value),
    }
}

/// An error reply as the outcome of its operation.
///
/// # Errors
/// The reply, if no command of the clients is answered like this.
fn error_outcome(text: Vec<u8>) -> Result<Outcome, Value> {
    match error_kind(&text) {
        ErrorKind::Executed => Ok(Outcome::Done(vec![Reply::Error(into_text(text))])),
        ErrorKind::Refused => Ok(Outcome::Failed(into_text(text))),
        ErrorKind::Uncertain => Ok(Outcome::Unknown(into_text(text))),
        ErrorKind::Unexpected => Err(Value::Error(text)),
    }
}

/// A reply of a command that was executed.
///
/// # Errors
/// The value, or the part of it, that no command of the clients replies.
fn into_reply(value: Value) -> Result<Reply, Value> {
    Ok(match value {
        Value::Simple(text) | Value::Bulk(text) => Reply::Text(text),
        Value::Integer(number) => Reply::Integer(number),
        Value::Null | Value::NullArray => Reply::Null,
        Value::Double(number) => Reply::Text(number.to_string().into_bytes()),
        Value::Map(pairs) => {
            let values = pairs.into_iter().flat_map(<[Value; 2]>::from);
            into_reply(Value::Array(values.collect()))?
        }
        Value::Array(values) | Value::Set(values) => Reply::List(
            values
                .into_iter()
                .map(into_reply)
                .collect::<Result<Vec<Reply>, Value>>()?,
        ),
        Value::Error(text) if error_kind(&text) == ErrorKind::Executed => {
            Reply::Error(into_text(text))
        }
        other => return Err(other),
    })
}

fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().escape_ascii().to_string())
}
