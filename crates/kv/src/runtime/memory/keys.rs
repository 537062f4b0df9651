//! Recognises the commands that enlarge keys without the flag `denyoom`.

use crate::data::Database;
use crate::runtime::CommandSpec;
use crate::runtime::facts::Growth;

/// Returns true if a command can add a time to live, a longer name or a key.
pub(super) fn enlarges_key(spec: &CommandSpec, args: &[&[u8]], database: &Database) -> bool {
    let Some(entry) = args.get(1).and_then(|key| database.raw(key)) else {
        return false;
    };
    let deletes = |time: &[u8]| time == b"0" || time.starts_with(b"-");
    let is_lasting = entry.expire_at.is_none();
    match (spec.growth(), &args[1..]) {
        (Growth::Expiry, [_, time, ..]) | (Growth::ExpiryOption, [_, _, time]) => {
            is_lasting && !deletes(time)
        }
        (Growth::FieldExpiry, [_, time, ..]) => !deletes(time),
        (Growth::FieldExpiryOption, [_, option, ..]) => {
            !option.eq_ignore_ascii_case(b"fields") && !option.eq_ignore_ascii_case(b"persist")
        }
        (Growth::Name, [old, new]) => new.len() > old.len(),
        (Growth::Destination, [_, destination, _]) => database.raw(destination).is_none(),
        _ => false,
    }
}
