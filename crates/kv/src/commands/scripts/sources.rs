//! Keeps and evicts the sources of scripts.
//!
//! Clients send a script once and then call it by digest on any node. Scripts from SCRIPT LOAD stay
//! until SCRIPT FLUSH. Scripts from EVAL are evicted by last use, because some clients generate one
//! for each call.

use crate::data::StringValue;
use crate::runtime::{VERSION_OPERATION_BITS, WriteContext};
use crate::system::{DIGEST_LENGTH, Digest, tables};

/// The most scripts that EVAL alone keeps, as in Redis 7.4.
const EVALUATED_MAX: usize = 500;

/// Use is recorded once in this many entries, so that most calls of a script do not pay for it.
const NOTED_EVERY_ENTRIES: u64 = 100;

/// Keeps a script until SCRIPT FLUSH.
pub(super) fn keep(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    if context.fetch(&tables::SCRIPTS, digest).is_some() {
        change_evaluated(context, |digests| {
            take(digests, digest);
        });
    } else {
        context.put(&tables::SCRIPTS, digest, source);
    }
}

/// Stores a script that EVAL has run, evicting the least recently used one if necessary.
pub(super) fn keep_evaluated(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    if use_source(context, digest).is_some() || !context.state().may_keep_script(source.len()) {
        return;
    }
    context.put(&tables::SCRIPTS, digest, source);
    let mut oldest = None;
    change_evaluated(context, |digests| {
        digests.extend_from_slice(digest);
        if digests.len() > EVALUATED_MAX * DIGEST_LENGTH {
            oldest = Some(digests.drain(..DIGEST_LENGTH).collect::<Vec<u8>>());
        }
    });
    if let Some(oldest) = oldest {
        context.delete(&tables::SCRIPTS, &oldest);
    }
}

/// Returns the source of a script, and records its use unless that was done a short while ago.
pub(super) fn use_source(context: &mut WriteContext<'_>, digest: &Digest) -> Option<StringValue> {
    let entry = tables::SCRIPTS.entry(context.state().system(), digest)?;
    let value = entry.value.system_record()?.clone();
    let entries = context.version().saturating_sub(entry.version) >> VERSION_OPERATION_BITS;
    if entries >= NOTED_EVERY_ENTRIES {
        note_use(context, digest, &value.with_bytes(<[u8]>::to_vec));
    }
    Some(value)
}

fn note_use(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    // This gives the key its version.
    context.put(&tables::SCRIPTS, digest, source);
    change_evaluated(context, |digests| {
        if take(digests, digest) {
            digests.extend_from_slice(digest);
        }
    });
}

/// Forgets all scripts.
pub(super) fn flush(context: &mut WriteContext<'_>) {
    let scripts = tables::SCRIPTS.entries(context.state().system());
    for digest in Vec::from_iter(scripts.map(|(digest, _)| digest.to_vec())) {
        context.delete(&tables::SCRIPTS, &digest);
    }
    if tables::EVALUATED
        .entry(context.state().system(), &())
        .is_some()
    {
        context.delete(&tables::EVALUATED, &());
    }
}

/// Removes a digest. Returns true if it existed.
fn take(digests: &mut Vec<u8>, digest: &Digest) -> bool {
    let mut each = digests.as_chunks::<DIGEST_LENGTH>().0.iter();
    let place = each.position(|other| other == digest);
    if let Some(place) = place {
        digests.drain(place * DIGEST_LENGTH..(place + 1) * DIGEST_LENGTH);
    }
    place.is_some()
}

fn change_evaluated(context: &mut WriteContext<'_>, change: impl FnOnce(&mut Vec<u8>)) {
    let entry = context.fetch(&tables::EVALUATED, &());
    let before = entry
        .and_then(|entry| tables::EVALUATED.decode(entry))
        .unwrap_or_default();
    let mut digests = before.clone();
    change(&mut digests);
    if digests.is_empty() {
        context.delete(&tables::EVALUATED, &());
    } else if digests != before {
        context.put(&tables::EVALUATED, &(), &digests);
    }
}
