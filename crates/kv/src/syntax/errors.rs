//! The error replies that several commands share, in the words of Redis.
//!
//! Clients and their tests match these texts, so they are part of the interface.

/// The key holds another type than the command needs.
pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
/// Options that do not parse or that contradict each other.
pub(crate) const SYNTAX: &str = "ERR syntax error";
/// A number that is not a signed 64-bit integer.
pub(crate) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
/// A number that is not a floating point number.
pub(crate) const NOT_A_FLOAT: &str = "ERR value is not a valid float";
/// A number that is not a signed 32-bit integer.
pub(crate) const NOT_AN_INT: &str =
    "ERR value is out of range, value must between -2147483648 and 2147483647";
/// A count of random picks that cannot be negated (`i64::MIN`).
pub(crate) const NOT_A_COUNT: &str =
    "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
/// A required key is missing.
pub(crate) const NO_SUCH_KEY: &str = "ERR no such key";
/// A key that would be moved or copied to itself.
pub(crate) const SAME_OBJECT: &str = "ERR source and destination objects are the same";
/// A database number that does not exist.
pub(crate) const DATABASE_OUT_OF_RANGE: &str = "ERR DB index is out of range";

/// The reply to a request that fails the arity check. `full_name` is the name in lower case, with
/// `container|` in front for a subcommand.
pub(crate) fn wrong_number_of_arguments(full_name: &str) -> String {
    format!("ERR wrong number of arguments for '{full_name}' command")
}

/// The reply to an expiry that is not positive where it has to be, or that does not fit.
pub(crate) fn invalid_expire_time(command: &str) -> String {
    format!("ERR invalid expire time in '{command}' command")
}

/// Unwraps a `Result`. For an error, replies it and returns from the handler.
macro_rules! or_reply {
    ($out:expr, $result:expr) => {
        match $result {
            Ok(value) => value,
            Err(error) => return $out.error(error),
        }
    };
}

/// Unwraps the value that a lookup has found. Otherwise returns from the handler: after `missing` if
/// there is no such key, or at once if the lookup has replied that the type is wrong.
macro_rules! existing {
    ($lookup:expr, $missing:expr) => {
        match $lookup {
            Ok(Some(value)) => value,
            Ok(None) => return $missing,
            Err(_) => return,
        }
    };
}

/// Unwraps the result of a function that replies its own error. For an error, returns from the handler.
macro_rules! or_return {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(_) => return,
        }
    };
}

pub(crate) use {existing, or_reply, or_return};
