//! Turns a command of the replication stream into a write of the log.

use gateway::{COMMANDS, SourceWrites};
use kv::DATABASE_COUNT;
use rdb::newer;

use super::steps::End;

/// The most bytes of a name that a failure shows.
const NAME_BYTES_SHOWN: usize = 64;

/// Adds a command to `writes`, unless it changes nothing. Fails if Quorate lacks it.
pub(super) fn push(writes: &mut SourceWrites, selected: u32, args: &[&[u8]]) -> Result<(), End> {
    if let Some((place, payload)) = known_payload(args)? {
        let mut args = args.to_vec();
        args[place] = &payload;
        return push(writes, selected, &args);
    }
    let spec = COMMANDS.lookup_request(args);
    let spec = spec.filter(|spec| spec.accepts_argument_count(args.len()));
    match spec {
        // PFCOUNT stores its estimate in Redis, and only reads here.
        Some(spec) if spec.name == "pfcount" => {}
        Some(spec) if spec.is_data_write() => writes.push(spec, database(selected)?, args),
        _ => {
            let words: Vec<String> = args.iter().take(2).map(|word| shown(word)).collect();
            let command = words.join(" ");
            return Err(End::Stopped(format!(
                "the source ran {command}, a command that Quorate lacks"
            )));
        }
    }
    Ok(())
}

/// Returns the place of a newer payload in a command, and a copy that every feature level accepts.
fn known_payload(args: &[&[u8]]) -> Result<Option<(usize, Vec<u8>)>, End> {
    let place = match *args {
        [name, key, _, payload, ..] if is(name, "restore") || is(name, "restore-asking") => {
            if let Some(unknown) = newer::unknown_type(payload) {
                return Err(End::Stopped(unknown.explain(key)));
            }
            3
        }
        [name, verb, _, ..] if is(name, "function") && is(verb, "restore") => 2,
        _ => return Ok(None),
    };
    Ok(newer::with_known_version(args[place]).map(|payload| (place, payload)))
}

pub(super) fn database(number: u32) -> Result<u8, End> {
    let known = u8::try_from(number).ok().filter(|it| *it < DATABASE_COUNT);
    known.ok_or_else(|| {
        End::Stopped(format!(
            "the source uses database {number}, and Quorate has {DATABASE_COUNT}"
        ))
    })
}

/// Makes a FUNCTION LOAD or RESTORE replace its libraries. Other subcommands stay as they are.
/// All masters of a cluster load the same libraries.
pub(super) fn replacing<'a>(args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    match *args {
        [_, load, code] if is(load, "load") => vec![args[0], load, b"REPLACE", code],
        [_, restore, payload, ref policy @ ..]
            if is(restore, "restore") && policy.iter().all(|it| is(it, "append")) =>
        {
            vec![args[0], restore, payload, b"REPLACE"]
        }
        _ => args.to_vec(),
    }
}

pub(super) fn is(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

pub(super) fn shown(name: &[u8]) -> String {
    name[..name.len().min(NAME_BYTES_SHOWN)]
        .escape_ascii()
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<&[u8]> {
        line.split(' ').map(str::as_bytes).collect()
    }

    #[test]
    fn a_source_cannot_administer_the_cluster() {
        for line in [
            "REPLICAOF NO ONE",
            "QUORATE SET maxmemory 1",
            "ACL SETUSER a",
            "GET",
            "CF.ADD k v",
        ] {
            let pushed = push(&mut SourceWrites::default(), 0, &words(line));
            assert!(matches!(pushed, Err(End::Stopped(_))), "{line}");
        }
    }
}
