//! Sends what a Redis holds beside its keys: function libraries and users.

use resp::Value;

use super::target::{Answer, Existing, Target};
use crate::failure::Failure;

/// The longest first line of a library that a message shows.
const TITLE_BYTES_MAX: usize = 64;
pub(super) const TAKEN: &str = "add --replace or --keep";

/// Loads function libraries from their sources.
pub(super) fn send_libraries(target: &mut Target, sources: &[Vec<u8>]) -> Result<(), Failure> {
    for source in sources {
        let words: &[&[u8]] = match target.existing() {
            Existing::Replace => &[b"FUNCTION", b"LOAD", b"REPLACE", source],
            _ => &[b"FUNCTION", b"LOAD", source],
        };
        let Answer::Refused(reason) = target.insist(words)? else {
            target.tally.libraries += 1;
            continue;
        };
        let line = source.split(|byte| matches!(byte, b'\r' | b'\n')).next();
        let title = line.unwrap_or_default().escape_ascii();
        let title = String::from_iter(title.take(TITLE_BYTES_MAX).map(char::from));
        let what = format!("the function library \"{title}\"");
        let exists = reason.starts_with("ERR Library ") && reason.ends_with("already exists");
        if !exists {
            target.tally.omit(format!("{what}: {reason}"));
        } else if has_library(target, source)? {
            // An earlier attempt or import has loaded it.
            target.tally.libraries += 1;
        } else if target.existing() == Existing::Keep {
            target.tally.keep(what);
        } else {
            let reason = format!("{what}: another one has its name, {TAKEN}");
            target.tally.omit(reason);
        }
    }
    Ok(())
}

fn has_library(target: &mut Target, source: &[u8]) -> Result<bool, Failure> {
    Ok(match target.insist(&[b"FUNCTION", b"DUMP"])? {
        Answer::Reply(dump) => {
            libraries_in(&dump).is_some_and(|all| all.iter().any(|it| it == source))
        }
        Answer::Refused(_) => false,
    })
}

/// Returns the sources in a reply of FUNCTION DUMP.
pub(super) fn libraries_in(dump: &Value) -> Option<Vec<Vec<u8>>> {
    let payload = rdb::newer::open(dump.as_bytes()?)?;
    rdb::functions::read(&payload).ok()
}

/// Creates users from the lines of ACL LIST.
///
/// The default user and the user of this import stay as they are. A change could lock the import
/// out, and Redis's default user without a password would open the cluster.
pub(super) fn send_users(target: &mut Target, lines: &[Vec<u8>]) -> Result<(), Failure> {
    for line in lines {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [b"user", name, rules @ ..] = &words[..] else {
            let what = "a user: its line in ACL LIST cannot be read";
            target.tally.omit(what.to_owned());
            continue;
        };
        let what = format!("the user {}", name.escape_ascii());
        if *name == kv::users::DEFAULT_NAME || Some(*name) == target.user() {
            target.tally.keep(what);
            continue;
        }
        let before = target.insist(&[b"ACL", b"GETUSER", name])?;
        let exists = matches!(before, Answer::Reply(user) if !user.is_null());
        match target.existing() {
            Existing::Keep if exists => target.tally.keep(what),
            Existing::Refuse if exists => target.tally.omit(format!("{what}: it exists, {TAKEN}")),
            _ => match target.insist(&set_user(name, rules))? {
                Answer::Reply(_) => target.tally.users += 1,
                Answer::Refused(reason) => target.tally.omit(format!("{what}: {reason}")),
            },
        }
    }
    Ok(())
}

fn set_user<'a>(name: &'a [u8], rules: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let mut words: Vec<&[u8]> = vec![b"ACL", b"SETUSER", name, b"reset"];
    // Redis 6.0 has no rules for channels, and allows all. Later releases always list one.
    let names_channels = |rule: &&[u8]| rule.starts_with(b"&") || *rule == b"resetchannels";
    if !rules.iter().any(names_channels) {
        words.push(b"allchannels");
    }
    words.extend(rules);
    words
}
