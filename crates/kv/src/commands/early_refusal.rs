//! Finds the malformed requests that may hold a password, so that a gateway can keep them out of the log.
//!
//! The log and the archive also keep a write that its handler refuses. These checks are the handlers' own.

use super::{settings, sources};
use crate::runtime::{CommandSpec, FEATURE_LEVEL};
use crate::syntax::errors;

/// Returns the error reply, if the handler would refuse the arguments. The caller has checked the arity.
pub fn early_refusal(spec: &CommandSpec, args: &[&[u8]]) -> Option<Vec<u8>> {
    match (spec.container, spec.name) {
        ("config" | "quorate", "set") if sources::is_login(&args[2..]) => {
            sources::parse_login(&args[2..]).err()
        }
        ("quorate", "set") if !args.len().is_multiple_of(2) => Some(errors::SYNTAX.into()),
        // The log decides about the level, because this node may lag.
        ("quorate", "set") => settings::parse(&args[2..], FEATURE_LEVEL).err(),
        ("quorate", "follow") => sources::parse_follow(args).err().map(Vec::from),
        ("", "replicaof" | "slaveof") => sources::parse_replicaof(args).err().map(Vec::from),
        _ => None,
    }
}
