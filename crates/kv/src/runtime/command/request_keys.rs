//! Finds the keys of a request, by the key specifications of its command.

use thiserror::Error;

use super::spec::{CommandFlags, CommandSpec};
use crate::syntax::KeyFlags;

/// The reason why a request's keys cannot be determined. The texts are those of COMMAND GETKEYS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum KeysError {
    /// The command takes no keys.
    #[error("The command has no key arguments")]
    NoKeys,
    /// The command takes another number of arguments.
    #[error("Invalid number of arguments specified for command")]
    WrongArgumentCount,
    /// The arguments end before the keys do.
    #[error("Invalid arguments specified for command")]
    BadArguments,
}

/// Returns the indexes of the keys in `args`. For a container, `spec` must be the subcommand.
pub fn command_keys(spec: &CommandSpec, args: &[&[u8]]) -> Result<Vec<usize>, KeysError> {
    let keys = command_keys_and_flags(spec, args)?;
    Ok(keys.into_iter().map(|(place, _)| place).collect())
}

/// Returns the indexes of a request's keys, with the access flags of each.
pub fn command_keys_and_flags(
    spec: &CommandSpec,
    args: &[&[u8]],
) -> Result<Vec<(usize, KeyFlags)>, KeysError> {
    if !takes_keys(spec) {
        return Err(KeysError::NoKeys);
    }
    if !spec.accepts_argument_count(args.len()) {
        return Err(KeysError::WrongArgumentCount);
    }
    let mut keys = Vec::new();
    for key_spec in spec.key_specs {
        if key_spec.flags.contains(KeyFlags::NOT_KEY) {
            continue;
        }
        let flags = actual_flags(spec, key_spec.flags, args);
        let places = match key_spec.places(args) {
            Some(places) => places,
            None if spec.flags.contains(CommandFlags::NO_MANDATORY_KEYS) => return Ok(Vec::new()),
            None => return Err(KeysError::BadArguments),
        };
        keys.extend(places.map(|place| (place, flags)));
    }
    if spec.name == "sort" {
        let flags = KeyFlags::OW.union(KeyFlags::UPDATE);
        keys.extend(sort_destination(args).map(|place| (place, flags)));
    }
    if keys.is_empty() {
        Err(KeysError::NoKeys)
    } else {
        Ok(keys)
    }
}

/// Returns true if the command has keys. Shard channels do not count.
fn takes_keys(spec: &CommandSpec) -> bool {
    spec.key_specs
        .iter()
        .any(|key_spec| !key_spec.flags.contains(KeyFlags::NOT_KEY))
}

/// Resolves [`KeyFlags::VARIABLE_FLAGS`]. SET reads the old value only to return or compare it, and
/// BITFIELD may be read-only.
pub(crate) fn actual_flags(spec: &CommandSpec, flags: KeyFlags, args: &[&[u8]]) -> KeyFlags {
    if !flags.contains(KeyFlags::VARIABLE_FLAGS) {
        return flags;
    }
    let has_option = |first: usize, names: &[&str]| {
        let is_named = |word: &&[u8]| {
            names
                .iter()
                .any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
        };
        args.iter().skip(first).any(is_named)
    };
    match spec.name {
        "set" if !has_option(3, &["get", "ifeq", "ifne", "ifdeq", "ifdne"]) => {
            KeyFlags::OW.union(KeyFlags::UPDATE)
        }
        "delex" if !has_option(2, &["ifeq", "ifne", "ifdeq", "ifdne"]) => {
            KeyFlags::RM.union(KeyFlags::DELETE)
        }
        "bitfield" if bitfield_only_reads(&args[2..]) => KeyFlags::RO.union(KeyFlags::ACCESS),
        _ => flags.difference(KeyFlags::VARIABLE_FLAGS),
    }
}

/// Returns the index of the key after SORT's last STORE, which no specification can describe.
fn sort_destination(args: &[&[u8]]) -> Option<usize> {
    let (mut destination, mut at) = (None, 2);
    while at < args.len() {
        let is = |name: &str| args[at].eq_ignore_ascii_case(name.as_bytes());
        let value_count = match () {
            () if is("limit") => 2,
            () if is("by") || is("get") => 1,
            () => 0,
        };
        if is("store") && at + 1 < args.len() {
            destination = Some(at + 1);
        }
        at += 1 + value_count;
    }
    destination
}

/// Returns true if a BITFIELD with these subcommands changes nothing. Their arguments need not be valid.
fn bitfield_only_reads(mut args: &[&[u8]]) -> bool {
    while let Some((name, rest)) = args.split_first() {
        let argument_count = match () {
            () if name.eq_ignore_ascii_case(b"GET") => 2,
            () if name.eq_ignore_ascii_case(b"OVERFLOW") => 1,
            () => return false,
        };
        match rest.get(argument_count..) {
            Some(rest) => args = rest,
            None => return false,
        }
    }
    true
}
