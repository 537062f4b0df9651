//! MIGRATE with keys of several slots runs once for each slot.
//!
//! It borrows nothing. The command is not atomic without shards either, and a loan could end during a transfer.

use std::collections::BTreeMap;

use kv::{CommandSpec, ShardRule, key_slot};

use super::join::failure_of;
use super::{Job, Join, Kind, Part, Target};

/// Begins the error of a MIGRATE whose target has refused a key.
pub const TARGET_REFUSED_KEY: &str = "ERR Target instance replied with error";

/// Begins the error of a MIGRATE whose key has changed during its transfer.
pub const MIGRATED_KEY_CHANGED: &str = "ERR another command changed";

const NO_KEY: &[u8] = b"+NOKEY\r\n";

/// Returns true for a MIGRATE with a list of keys.
pub fn migrates_keys(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    spec.shard_rule == ShardRule::Migrate && first_key(args) < args.len()
}

/// Returns the place behind the option KEYS, or at least the number of arguments. A password may look like an option.
fn first_key(args: &[&[u8]]) -> usize {
    let mut at = if args[3].is_empty() { 6 } else { args.len() };
    while let Some(option) = args.get(at) {
        at += match &option.to_ascii_lowercase()[..] {
            b"keys" => return at + 1,
            b"auth" => 2,
            b"auth2" => 3,
            _ => 1,
        };
    }
    at
}

/// Makes the job of a request that [`migrates_keys`].
pub(super) fn job(spec: &CommandSpec, args: &[&[u8]]) -> Job {
    let (head, keys) = args.split_at(first_key(args));
    let mut requests = BTreeMap::new();
    for key in keys {
        let request = requests.entry(key_slot(key));
        request.or_insert_with(|| head.to_vec()).push(*key);
    }
    let parts = requests
        .into_iter()
        .map(|(slot, args)| Part::new(Target::Slot(slot), &args));
    Job::of_command(spec, Kind::Plain, (Join::Migrate, parts.collect()))
}

/// Joins the replies of the parts.
pub(super) fn reply(parts: &[Part]) -> Vec<u8> {
    let replies = || parts.iter().map(Part::reply).filter(|it| *it != NO_KEY);
    // These errors concern single keys, so they do not claim that the others have stayed.
    let is_of_key = |reply: &&[u8]| {
        let error = reply.strip_prefix(b"-").unwrap_or_default();
        [TARGET_REFUSED_KEY, MIGRATED_KEY_CHANGED]
            .iter()
            .any(|it| error.starts_with(it.as_bytes()))
    };
    let others = replies().filter(|it| !is_of_key(it));
    let has_moved = replies().any(|it| is_of_key(&it));
    failure_of(others, true, has_moved).unwrap_or_else(|| {
        let reply = replies().find(is_of_key).or_else(|| replies().next());
        reply.unwrap_or(NO_KEY).to_vec()
    })
}
