//! Joins the parts in which release 9a34a21 sends a write of many keys through the log.
//!
//! A node sends one such write at a time. Its parts form one string in the system database, so
//! snapshots contain them. The string expires if the node does not continue it.

use crate::context::{Effects, WriteContext};
use crate::database::Expiry;
use crate::events::KeyEvent;
use crate::memory::entry_bytes;
use crate::store::{SYSTEM_DATABASE, Store};
use crate::types::{StringValue, Variant as _};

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
        if offset > 0 && self.stored_parts(gateway).map(StringValue::length) != Some(offset) {
            return false;
        }
        let (name, expiry_ms) = (name(gateway), self.time_ms().saturating_add(PARTS_KEPT_MS));
        let (version, effects) = (self.current_version(), &mut Unobserved);
        let mut system = WriteContext::new(self, SYSTEM_DATABASE, version, effects);
        if offset == 0 {
            system.set(KeyEvent::SET, &name, bytes, Expiry::At(expiry_ms));
        } else {
            system.try_update(&name, |parts: &mut StringValue| {
                parts.write(offset, bytes);
                ((), Some(KeyEvent::SET))
            });
            system.set_expire_at(&name, Some(expiry_ms));
        }
        true
    }

    pub fn remove_parts(&mut self, gateway: u64) {
        self.database_mut(SYSTEM_DATABASE)
            .restore(&name(gateway), None);
    }

    /// Appends a node's stored parts to `out`, from `offset` on.
    pub fn copy_parts(&self, gateway: u64, offset: usize, out: &mut Vec<u8>) {
        if let Some(parts) = self.stored_parts(gateway) {
            let range = offset..StringValue::length(parts);
            parts.for_each_slice(range, |_, slice| out.extend_from_slice(slice));
        }
    }

    /// Returns the size of all parts. They do not count towards `maxmemory`, or a DEL could exceed it.
    pub(crate) fn parts_bytes(&self) -> u64 {
        // No other key of the system database expires.
        let system = self.database(SYSTEM_DATABASE);
        let names = system.volatile().iter();
        let entries = names.filter_map(|(_, name)| system.raw(name));
        entries.map(entry_bytes).sum()
    }

    fn stored_parts(&self, gateway: u64) -> Option<&StringValue> {
        let system = self.database(SYSTEM_DATABASE);
        StringValue::of(&system.live(&name(gateway), self.time_ms())?.value)
    }
}

fn name(gateway: u64) -> Vec<u8> {
    format!("parts:{gateway}").into_bytes()
}
