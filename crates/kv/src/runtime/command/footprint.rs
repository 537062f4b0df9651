//! The keys that a sequence of writes may change, found without executing them.
//!
//! While a write is paused, any other key already has the value that it will have afterwards. So
//! reads of those keys need not wait.

use super::spec::{AclCategories, CommandFlags, CommandSpec, Handler};

/// The most keys in a footprint. This bounds its memory, and the time to sort it.
const KEYS_MAX: usize = 1 << 20;

/// A superset of the keys that some writes change.
///
/// It holds hashes of names and ignores databases. A collision only makes a read wait.
#[derive(Debug, Default)]
pub struct Footprint {
    hashes: Vec<u64>,
    is_sorted: bool,
}

impl Footprint {
    /// Returns the footprint of keys that may change without being named.
    pub(crate) fn of_keys<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Footprint {
        Footprint {
            hashes: keys.map(hash).collect(),
            is_sorted: false,
        }
    }

    /// Adds a write. Returns false if its arguments do not bound its effects, or name too many keys.
    /// The footprint must then not be used for that write.
    #[must_use]
    pub fn add(&mut self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        if spec.flags.contains(CommandFlags::PUBSUB) {
            return true;
        }
        let keys = possible_keys(spec, args);
        if !names_all_keys(spec) || self.hashes.len() + keys.len() > KEYS_MAX {
            return false;
        }
        self.hashes.extend(keys.map(hash));
        self.is_sorted = false;
        true
    }

    /// Returns true if the writes cannot change the reply of this read.
    pub fn is_independent(&mut self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        names_all_keys(spec) && !possible_keys(spec, args).any(|key| self.contains(key))
    }

    pub(crate) fn add_keys(&mut self, keys: &[&[u8]]) {
        self.hashes.extend(keys.iter().copied().map(hash));
        self.is_sorted = false;
    }

    /// Returns true if the writes may change this key.
    pub(crate) fn contains(&mut self, key: &[u8]) -> bool {
        if !std::mem::replace(&mut self.is_sorted, true) {
            // The stable sort merges new hashes into the sorted ones in linear time.
            self.hashes.sort();
        }
        self.hashes.binary_search(&hash(key)).is_ok()
    }
}

/// Returns true if the command touches only keys among its arguments, and leaves no wait behind.
fn names_all_keys(spec: &CommandSpec) -> bool {
    let others = AclCategories::SCRIPTING | AclCategories::DANGEROUS | AclCategories::BLOCKING;
    !matches!(spec.handler, Handler::Session)
        && !spec.flags.contains(CommandFlags::PUBSUB)
        && !spec.key_specs.is_empty()
        && !spec.acl.intersects(others)
}

/// Returns the keys of a request, or all its arguments if the keys are not one fixed range.
pub(crate) fn possible_keys<'a>(
    spec: &CommandSpec,
    args: &'a [&'a [u8]],
) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
    let is_fixed = spec.key_specs.len() == 1
        && spec.first_key > 0
        && !spec.flags.contains(CommandFlags::MOVABLEKEYS);
    let (first, last, step) = match is_fixed {
        true => (spec.first_key, spec.last_key, spec.key_step),
        false => (1, -1, 1),
    };
    let end = usize::try_from(last).map_or(args.len(), |last| last + 1);
    args.iter()
        .copied()
        .take(end)
        .skip(first as usize)
        .step_by(step as usize)
}

/// Hashes a key with FNV-1a. A long key contributes its length and both ends.
fn hash(key: &[u8]) -> u64 {
    const END_BYTES: usize = 64;
    let (head, rest) = key.split_at(key.len().min(END_BYTES));
    let tail = &rest[rest.len().saturating_sub(END_BYTES)..];
    let start = 0xcbf2_9ce4_8422_2325 ^ ((key.len() as u64) << 32);
    head.iter().chain(tail).fold(start, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_independent(write: &str, read: &str) -> bool {
        let [write, read] =
            [write, read].map(|line| Vec::from_iter(line.split(' ').map(str::as_bytes)));
        let spec = |args: &[&[u8]]| crate::lookup_request(args).expect("a command");
        let mut footprint = Footprint::default();
        footprint.add(spec(&write), &write) && footprint.is_independent(spec(&read), &read)
    }

    #[test]
    fn a_read_depends_on_every_write_that_can_reach_its_key() {
        for write in [
            "MSET a 1 k 2",
            "MSETEX 2 a 1 k 2",
            "DEL a k",
            "RENAME a k",
            "COPY a k DB 1",
            "MOVE k 1",
            "LMPOP 2 a k LEFT",
            "BITOP NOT k a",
            "XGROUP CREATE k g $ MKSTREAM",
            "GEORADIUS a 0 0 1 km STORE b STORE k",
            "SORT a STORE k",
            "EVAL script 1 a",
            "FCALL f 1 a",
            "FLUSHDB",
            "SWAPDB 0 1",
            "QUORATE SET maxmemory 1",
        ] {
            assert!(!is_independent(write, "GET k"), "{write}");
        }
        for write in ["MSET a k b k", "HSET a k k", "PUBLISH k k", "RENAME a b"] {
            assert!(is_independent(write, "GET k"), "{write}");
        }
    }

    #[test]
    fn a_read_must_name_all_its_keys() {
        for read in [
            "MGET a k",
            "ZUNION 2 a k",
            "DBSIZE",
            "SCAN 0",
            "SORT_RO a GET *",
            "EVAL_RO script 1 a",
            "XREAD BLOCK 0 STREAMS a $",
        ] {
            assert!(!is_independent("SET k v", read), "{read}");
        }
    }
}
