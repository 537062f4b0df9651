//! Definitions that come from another server: its replicated commands, and its files.

use search::Definition;

use crate::runtime::indexes::is_path;

/// The names under which RediSearch replicates its commands, and our own.
const NAMES: [(&str, &str); 7] = [
    ("FT._CREATEIFNX", "FT.CREATE"),
    ("FT._ALTERIFNX", "FT.ALTER"),
    ("FT._DROPINDEXIFX", "FT.DROPINDEX"),
    ("FT._DROPIFX", "FT.DROP"),
    ("FT._ALIASADDIFNX", "FT.ALIASADD"),
    ("FT._ALIASDELIFX", "FT.ALIASDEL"),
    ("FT.ALIASUPDATE", "FT.ALIASUPDATE"),
];

/// Turns a command that RediSearch has replicated into a request of ours. Returns `None` for any other command.
///
/// These commands succeed if they have nothing to do, and so do ours while they repeat a Redis.
#[inline]
pub fn index_request<'a>(args: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let (name, mut rest) = args.split_first()?;
    // A master of a cluster puts `_` before the name.
    let name = name.strip_prefix(b"_").unwrap_or(name);
    let (_, ours) = NAMES
        .iter()
        .find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()))?;
    // The source has sent a DEL for each document that it has deleted.
    if let ("FT.DROPINDEX", [_, b"_FORCEKEEPDOCS"]) = (*ours, rest) {
        rest = &rest[..1];
    }
    Some([&[ours.as_bytes()], rest].concat())
}

/// Checks the definition in an FT.CREATE, or the fields in an FT.ALTER. Equal definitions return equal arguments.
/// Any other request returns none.
///
/// # Errors
/// Returns the reason why Quorate refuses the definition.
pub fn check_definition(request: &[&[u8]]) -> Result<Vec<Vec<u8>>, String> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let args = match *request {
        [command, ref args @ ..] if is(command, "ft.create") => args.to_vec(),
        [command, name, ref args @ ..] if is(command, "ft.alter") => {
            let add = args
                .iter()
                .position(|it| is(it, "add"))
                .unwrap_or(args.len());
            [
                &[name],
                &args[..add],
                args.get(add + 1..).unwrap_or_default(),
            ]
            .concat()
        }
        _ => return Ok(Vec::new()),
    };
    match Definition::parse(&args, is_path) {
        Ok(definition) => Ok(definition.to_args()),
        Err(search::Error::Unsupported(part)) => {
            Err(format!("Quorate's search does not support {part}"))
        }
        Err(error) => Err(error.to_string()),
    }
}
