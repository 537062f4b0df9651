//! Sources of scripts: keys of the system database.
//!
//! Clients send a script once and then call it by digest on any node. Scripts from SCRIPT LOAD stay
//! until SCRIPT FLUSH. Scripts from EVAL are evicted by last use, because some clients generate one
//! for each call.

use super::{DIGEST_LENGTH, Digest};
use crate::context::WriteContext;
use crate::database::{Database, Expiry};
use crate::events::KeyEvent;
use crate::keyspace::Entry;
use crate::store::{SYSTEM_DATABASE, VERSION_OPERATION_BITS};
use crate::types::{StringValue, Value, Variant as _};

/// The prefix of a script's digest in the system database.
const PREFIX: &[u8] = b"script:";

/// The key with the digests of scripts that only EVAL has brought, the least recently used first.
const EVALUATED: &[u8] = b"evaluated";

/// The most scripts that EVAL alone keeps, as in Redis 7.4.
const EVALUATED_MAX: usize = 500;

/// Use is recorded once in this many entries, so that most calls of a script do not pay for it.
const NOTED_EVERY_ENTRIES: u64 = 100;

fn name(digest: &[u8]) -> [u8; PREFIX.len() + DIGEST_LENGTH] {
    let mut name = [0; PREFIX.len() + DIGEST_LENGTH];
    name[..PREFIX.len()].copy_from_slice(PREFIX);
    name[PREFIX.len()..].copy_from_slice(digest);
    name
}

/// Reads a digest in upper or lower case. A text of another length matches no script.
pub(super) fn digest_of(text: &[u8]) -> Digest {
    let mut digest = Digest::try_from(text).unwrap_or([0; DIGEST_LENGTH]);
    digest.make_ascii_lowercase();
    digest
}

/// Computes the digest of a source.
pub(super) fn digest_of_source(source: &[u8]) -> Digest {
    digest_of(script::sha1_hex(source).as_bytes())
}

/// The entry of a script in the system database.
pub(super) fn find<'a>(system: &'a Database, digest: &Digest) -> Option<&'a Entry> {
    system.raw(&name(digest))
}

/// The number of scripts that are kept.
pub(crate) fn count(system: &Database) -> usize {
    system
        .keys()
        .entries()
        .filter(|entry| entry.key.starts_with(PREFIX))
        .count()
}

/// The text that a value of the system database holds.
pub(crate) fn text_of(value: &Value) -> Vec<u8> {
    let text = StringValue::of(value).map(|text| text.with_bytes(<[u8]>::to_vec));
    text.unwrap_or_default()
}

/// Keeps a script until SCRIPT FLUSH.
pub(super) fn keep(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    let mut system = context.in_database(SYSTEM_DATABASE);
    let name = name(digest);
    if system.exists(&name) {
        change_evaluated(&mut system, |digests| {
            take(digests, digest);
        });
    } else {
        system.set(KeyEvent::SET, &name, source, Expiry::Clear);
    }
}

/// Stores a script that EVAL has run, evicting the least recently used one if necessary. A full
/// store keeps no new one.
pub(super) fn keep_evaluated(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    if use_source(context, digest).is_some() || context.store().is_rationed() {
        return;
    }
    let mut system = context.in_database(SYSTEM_DATABASE);
    let name_of_new = name(digest);
    system.set(KeyEvent::SET, &name_of_new, source, Expiry::Clear);
    let mut oldest = None;
    change_evaluated(&mut system, |digests| {
        digests.extend_from_slice(digest);
        if digests.len() > EVALUATED_MAX * DIGEST_LENGTH {
            oldest = Some(digests.drain(..DIGEST_LENGTH).collect::<Vec<u8>>());
        }
    });
    if let Some(oldest) = oldest {
        system.remove(KeyEvent::DEL, &name(&oldest));
    }
}

/// Returns the source of a script, and records its use unless that was done a short while ago.
pub(super) fn use_source(context: &mut WriteContext<'_>, digest: &Digest) -> Option<Value> {
    let entry = find(context.store().database(SYSTEM_DATABASE), digest)?;
    let value = entry.value.clone();
    let entries = context.version().saturating_sub(entry.version) >> VERSION_OPERATION_BITS;
    if entries >= NOTED_EVERY_ENTRIES {
        note_use(context, digest, &text_of(&value));
    }
    Some(value)
}

fn note_use(context: &mut WriteContext<'_>, digest: &Digest, source: &[u8]) {
    let mut system = context.in_database(SYSTEM_DATABASE);
    // This gives the key its version.
    let name = name(digest);
    system.set(KeyEvent::SET, &name, source, Expiry::Clear);
    change_evaluated(&mut system, |digests| {
        if take(digests, digest) {
            digests.extend_from_slice(digest);
        }
    });
}

/// Forgets all scripts.
pub(super) fn flush(context: &mut WriteContext<'_>) {
    let system = context.store().database(SYSTEM_DATABASE);
    let keys = system.keys().entries().map(|entry| entry.key.to_vec());
    let keys: Vec<Vec<u8>> = keys
        .filter(|key| key.starts_with(PREFIX) || key == EVALUATED)
        .collect();
    let mut system = context.in_database(SYSTEM_DATABASE);
    for key in keys {
        system.remove(KeyEvent::DEL, &key);
    }
}

/// Removes a digest. Returns true if it existed.
fn take(digests: &mut Vec<u8>, digest: &Digest) -> bool {
    let mut each = digests.chunks_exact(DIGEST_LENGTH);
    let place = each.position(|other| other == digest);
    if let Some(place) = place {
        digests.drain(place * DIGEST_LENGTH..(place + 1) * DIGEST_LENGTH);
    }
    place.is_some()
}

fn change_evaluated(system: &mut WriteContext<'_>, change: impl FnOnce(&mut Vec<u8>)) {
    let before = system.get(EVALUATED).map(text_of).unwrap_or_default();
    let mut digests = before.clone();
    change(&mut digests);
    if digests.is_empty() {
        system.remove(KeyEvent::DEL, EVALUATED);
    } else if digests != before {
        system.set(KeyEvent::SET, EVALUATED, &digests[..], Expiry::Clear);
    }
}
