//! FUNCTION DUMP and FUNCTION RESTORE.

use std::collections::BTreeSet;

use rdb::{crc64, functions, payload};
use resp::Encoder;

use super::{already_exists, forget_all, keep, wrong_arguments};
use crate::commands::dump::open_payload;
use crate::runtime::{ReadContext, State, WriteContext};
use crate::syntax::or_reply;
use crate::system::{Library, source_of};

/// Steps that the programs of all libraries of one payload may take.
const RESTORE_STEPS_MAX: u64 = 10_000_000;

/// The treatment of existing libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    /// All are deleted.
    Flush,
    /// They stay: a library of the same name is an error.
    Append,
    /// New libraries replace existing ones of the same name.
    Replace,
}

impl Policy {
    fn named(name: &[u8]) -> Option<Policy> {
        Some(match &name.to_ascii_lowercase()[..] {
            b"flush" => Policy::Flush,
            b"append" => Policy::Append,
            b"replace" => Policy::Replace,
            _ => return None,
        })
    }
}

/// `FUNCTION DUMP`
pub(crate) fn dump(context: &ReadContext<'_>, _: &[&[u8]], out: &mut Encoder<'_>) {
    let state = context.state();
    let names = state.functions().names();
    let sources: Vec<Vec<u8>> = names
        .iter()
        .map(|name| source_of(state.system(), name))
        .collect();
    out.bulk(&functions::dump(sources.iter().map(Vec::as_slice)));
}

/// `FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]`
pub(crate) fn restore(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 4 {
        return out.error(wrong_arguments(args));
    }
    let Some(policy) = args
        .get(3)
        .map_or(Some(Policy::Append), |it| Policy::named(it))
    else {
        return out.error(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        );
    };
    let sum = crc64(0, payload::summed(args[2]));
    let payload = or_reply!(out, open_payload(args[2], sum, context.feature_level()));
    let sources = match functions::read(&payload) {
        Ok(sources) => sources,
        Err(error) => return out.error(format!("ERR {error}")),
    };
    match load_all(context.state(), &sources, policy) {
        Ok(libraries) => {
            if policy == Policy::Flush {
                forget_all(context);
            }
            for library in libraries {
                keep(context, library);
            }
            // The payload may have a version that the replica does not read.
            context.propagate(|changes| {
                let payload = functions::dump(sources.iter().map(Vec::as_slice));
                let policy = args.get(3).copied().unwrap_or(b"APPEND");
                changes.command(&[b"FUNCTION", b"RESTORE", &payload, policy]);
            });
            out.ok();
        }
        Err(error) => out.error(error),
    }
}

/// Loads the libraries of a payload, if all of them can be added.
fn load_all(state: &State, sources: &[Vec<u8>], policy: Policy) -> Result<Vec<Library>, Vec<u8>> {
    let mut libraries: Vec<Library> = Vec::new();
    let (mut names, mut functions) = (BTreeSet::new(), BTreeSet::new());
    let mut steps_left = RESTORE_STEPS_MAX;
    let level = state.feature_level();
    for source in sources {
        let mut library = Library::load(source, level, steps_left, |name| names.contains(name))?;
        // Engines take much more memory than sources, so they are created on demand.
        if let Some(engine) = library.engine.take() {
            steps_left = steps_left.saturating_sub(engine.steps());
        }
        for function in &library.functions {
            if !functions.insert(function.name.to_ascii_lowercase()) {
                return Err(already_exists(function));
            }
        }
        names.insert(library.name.clone());
        libraries.push(library);
    }
    let catalogue = state.functions();
    if policy == Policy::Append
        && let Some(library) = libraries.iter().find(|it| catalogue.has_library(&it.name))
    {
        return Err([b"ERR Library ", &library.name[..], b" already exists"].concat());
    }
    let stays = |other: &[u8]| policy != Policy::Flush && !names.contains(other);
    match libraries
        .iter()
        .find_map(|library| catalogue.taken(library, stays))
    {
        Some(function) => Err(already_exists(function)),
        None => Ok(libraries),
    }
}
