//! Recognises the commands that enlarge keys without the flag `denyoom`.

use crate::data::Database;
use crate::runtime::CommandSpec;

/// Returns true if a command can add a time to live, a longer name or a key.
pub(super) fn enlarges_key(spec: &CommandSpec, args: &[&[u8]], database: &Database) -> bool {
    let Some(entry) = args.get(1).and_then(|key| database.raw(key)) else {
        return false;
    };
    let deletes = |time: &[u8]| time == b"0" || time.starts_with(b"-");
    let is_lasting = entry.expire_at.is_none();
    match (spec.name, &args[1..]) {
        ("expire" | "pexpire" | "expireat" | "pexpireat", [_, time, ..])
        | ("getex", [_, _, time]) => is_lasting && !deletes(time),
        ("hexpire" | "hpexpire" | "hexpireat" | "hpexpireat", [_, time, ..]) => !deletes(time),
        ("hgetex", [_, option, ..]) => {
            !option.eq_ignore_ascii_case(b"fields") && !option.eq_ignore_ascii_case(b"persist")
        }
        ("rename" | "renamenx", [old, new]) => new.len() > old.len(),
        ("smove", [_, destination, _]) => database.raw(destination).is_none(),
        _ => false,
    }
}
