//! Joins the parts in which release 9a34a21 sends a write of many keys through the log.
//!
//! A node sends one such write at a time. Its parts form one string in the system database, so
//! snapshots contain them. The string expires if the node does not continue it.

use super::Store;
use crate::data::StringValue;
use crate::runtime::{Effects, State, WriteContext};
use crate::system::tables;

/// The log time after a write's latest part at which its parts are dropped.
pub const PARTS_KEPT_MS: u64 = 60_000;

/// Drops the effects of changes that no client can see.
struct Unobserved;

impl Effects for Unobserved {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }
}

impl Store {
    /// Stores a part of a node's write. Offset 0 begins a new write. Returns false, and changes
    /// nothing, if the stored parts do not end at `offset`.
    pub fn append_part(&mut self, gateway: u64, offset: usize, bytes: &[u8]) -> bool {
        if offset > 0 && stored_parts(&self.state, gateway).map(StringValue::length) != Some(offset)
        {
            return false;
        }
        let expiry_ms = self.time_ms().saturating_add(PARTS_KEPT_MS);
        let (version, effects) = (self.state.current_version(), &mut Unobserved);
        let mut context = WriteContext::new(&mut self.state, 0, version, effects);
        context.append(&tables::PARTS, &gateway, (offset, bytes), expiry_ms);
        true
    }

    pub fn remove_parts(&mut self, gateway: u64) {
        self.state.set_record(&tables::PARTS, &gateway, None);
    }

    /// Appends a node's stored parts to `out`, from `offset` on.
    pub fn copy_parts(&self, gateway: u64, offset: usize, out: &mut Vec<u8>) {
        if let Some(parts) = stored_parts(&self.state, gateway) {
            let range = offset..StringValue::length(parts);
            parts.for_each_slice(range, |_, slice| out.extend_from_slice(slice));
        }
    }
}

fn stored_parts(state: &State, gateway: u64) -> Option<&StringValue> {
    let entry = tables::PARTS.entry(state.system(), &gateway)?;
    entry
        .value
        .system_record()
        .filter(|_| !entry.is_expired(state.time_ms()))
}
