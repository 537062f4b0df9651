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
        let answer = match target.is_preview() && target.existing() != Existing::Replace {
            true => foresee_load(target, source)?,
            false => target.define(words)?,
        };
        let Answer::Refused(reason) = answer else {
            target.tally.libraries += 1;
            continue;
        };
        let what = library_title(source);
        let exists = reason.starts_with("ERR Library ") && reason.ends_with("already exists");
        if !exists {
            target.tally.omit(format!("{what}: {reason}"));
        } else if own_libraries(target)?.contains(source) {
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

/// Names the libraries that the cluster lacks.
pub(super) fn name_absent_libraries(
    target: &mut Target,
    sources: &[Vec<u8>],
) -> Result<(), Failure> {
    let own = own_libraries(target)?;
    for source in sources.iter().filter(|it| !own.contains(it)) {
        let what = library_title(source);
        target.tally.leave_out(format!(
            "{what}: an import without --match, --db and --prefix brings it"
        ));
    }
    Ok(())
}

/// Returns the answer that FUNCTION LOAD would give.
fn foresee_load(target: &mut Target, source: &[u8]) -> Result<Answer, Failure> {
    let own = own_libraries(target)?;
    Ok(
        match own.iter().any(|it| first_line(it) == first_line(source)) {
            true => Answer::Refused("ERR Library already exists".into()),
            false => Answer::Reply(Value::Null),
        },
    )
}

/// Returns the line that names a library.
fn first_line(source: &[u8]) -> &[u8] {
    source
        .split(|byte| matches!(byte, b'\r' | b'\n'))
        .next()
        .unwrap_or_default()
}

fn library_title(source: &[u8]) -> String {
    let title = first_line(source).escape_ascii().take(TITLE_BYTES_MAX);
    format!(
        "the function library \"{}\"",
        String::from_iter(title.map(char::from))
    )
}

/// Returns the sources of the cluster's libraries, if this user may read them.
fn own_libraries(target: &mut Target) -> Result<Vec<Vec<u8>>, Failure> {
    Ok(match target.insist(&[b"FUNCTION", b"DUMP"])? {
        Answer::Reply(dump) => libraries_in(&dump).unwrap_or_default(),
        Answer::Refused(_) => Vec::new(),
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
            _ => match target.define(&set_user(name, rules))? {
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
