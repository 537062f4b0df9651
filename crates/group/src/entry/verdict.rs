//! The payload of a ScriptVerdict entry: `u64 script`, little-endian, then 1 to kill or 0 to proceed.

use kv::Verdict;
use raft::{Entry, EntryKind};

pub(crate) fn encode(script: u64, verdict: Verdict) -> [u8; 9] {
    let mut payload = [u8::from(verdict == Verdict::Kill); 9];
    payload[..8].copy_from_slice(&script.to_le_bytes());
    payload
}

/// Returns the verdict that an entry states on this script.
pub(crate) fn verdict_on(script: u64, entry: &Entry) -> Option<Verdict> {
    let is_stated = |verdict: &Verdict| {
        entry.kind == EntryKind::ScriptVerdict && entry.payload[..] == encode(script, *verdict)
    };
    [Verdict::Kill, Verdict::Proceed]
        .into_iter()
        .find(is_stated)
}
