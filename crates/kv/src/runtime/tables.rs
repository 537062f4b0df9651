//! Changes the records of system [tables](crate::system::tables).

use super::context::WriteContext;
use super::state::State;
use crate::data::{EntryRef, Expiry, KeyEvent, StringValue};
use crate::system::{SYSTEM_DATABASE, Table, TableKey, TableValue};

/// A command changes records as it changes keys: they are charged, and its journal can undo them.
impl WriteContext<'_> {
    pub(crate) fn put<S, K: TableKey + ?Sized, V: TableValue + ?Sized>(
        &mut self,
        table: &Table<S, K, V>,
        key: &K,
        value: &V,
    ) {
        let (mut system, name) = (self.in_database(SYSTEM_DATABASE), table.name(key));
        value.encode(|value| system.set(KeyEvent::SET, &name, value, Expiry::Clear));
        self.state_mut().note_record(&name);
    }

    /// Writes bytes at the end of a record, and sets its expiry. Offset 0 replaces the record.
    pub(crate) fn append<S, K: TableKey + ?Sized>(
        &mut self,
        table: &Table<S, K, [u8]>,
        key: &K,
        (offset, bytes): (usize, &[u8]),
        expiry_ms: u64,
    ) {
        let (mut system, name) = (self.in_database(SYSTEM_DATABASE), table.name(key));
        if offset == 0 {
            return system.set(KeyEvent::SET, &name, bytes, Expiry::At(expiry_ms));
        }
        system.try_update(&name, |record: &mut StringValue| {
            record.write(offset, bytes);
            ((), Some(KeyEvent::SET))
        });
        system.set_expire_at(&name, Some(expiry_ms));
    }

    /// Removes a record. Returns true if it existed.
    pub(crate) fn delete<S, K: TableKey + ?Sized, V: TableValue + ?Sized>(
        &mut self,
        table: &Table<S, K, V>,
        key: &K,
    ) -> bool {
        let (mut system, name) = (self.in_database(SYSTEM_DATABASE), table.name(key));
        let existed = system.remove(KeyEvent::DEL, &name);
        if existed {
            self.state_mut().note_record(&name);
        }
        existed
    }

    /// Returns a record, and charges for the lookup as for a key.
    pub(crate) fn fetch<S, K: TableKey + ?Sized, V: TableValue + ?Sized>(
        &self,
        table: &Table<S, K, V>,
        key: &K,
    ) -> Option<EntryRef<'_>> {
        self.entry_in(SYSTEM_DATABASE, &table.name(key))
    }
}

impl State {
    /// Appends bytes to a record outside of any command, like [`State::set_record`].
    pub(crate) fn extend_record<S, K: TableKey + ?Sized>(
        &mut self,
        table: &Table<S, K, [u8]>,
        key: &K,
        bytes: &[u8],
    ) {
        let (version, time_ms) = (self.current_version(), self.time_ms());
        let (system, name) = (self.database_mut(SYSTEM_DATABASE), table.name(key));
        if !bytes.is_empty() {
            system.update(&name, version, time_ms, |record: &mut StringValue| {
                record.write(StringValue::length(record), bytes);
                ((), Some(KeyEvent::SET))
            });
        }
    }

    /// Sets or removes a record outside of any command. No journal undoes this, and no event reports it.
    pub(crate) fn set_record<S, K: TableKey + ?Sized, V: TableValue + ?Sized>(
        &mut self,
        table: &Table<S, K, V>,
        key: &K,
        value: Option<&V>,
    ) {
        let (version, time_ms) = (self.current_version(), self.time_ms());
        let (system, name) = (self.database_mut(SYSTEM_DATABASE), table.name(key));
        match value {
            Some(value) => {
                value.encode(|value| _ = system.set(&name, value, Expiry::Clear, version, time_ms))
            }
            None => system.restore(&name, None),
        }
    }
}
