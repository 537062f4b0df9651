//! The *copy* that a home keeps of a lent key, and the *stub* that stands for a value which has stayed there.
//!
//! A copy is a record of the system database, so no command sees it. It shares a large value with the key that leaves.
//! A stub is a string in the borrower's database 0, with the key's expiry and the name of its type. Only a command that
//! needs no value runs on it. That command's write ends the stub, and an undo brings it back, like any other value.

use crate::data::{Entry, EntryRef, Key, StringValue, Value};
use crate::runtime::{State, VERSION_OPERATION_BITS};
use crate::system::{SYSTEM_DATABASE, tables};

use super::Loan;

/// The version of every stub. It lies before the first entry of a log.
pub(crate) const STUB_VERSION: u64 = (1 << VERSION_OPERATION_BITS) - 1;

impl EntryRef<'_> {
    #[inline]
    pub(crate) fn is_stub(self) -> bool {
        self.version == STUB_VERSION
    }

    /// Returns the name of the key's type, also for a stub.
    pub(crate) fn true_type_name(self) -> &'static str {
        let named = self.is_stub().then(|| match &*self.value.unpack() {
            Value::String(name) => name.with_bytes(|it| Value::empty(str::from_utf8(it).ok()?)),
            _ => None,
        });
        (named.flatten()).map_or(self.value.type_name(), |it| it.type_name())
    }

    pub(crate) fn to_stub(self) -> Entry {
        Entry {
            key: Key::new(self.key),
            value: StringValue::from_bytes(self.value.type_name().as_bytes()).into(),
            version: STUB_VERSION,
            expire_at: self.expire_at,
        }
    }
}

impl Loan {
    /// Returns the key as it was lent, from the value of its copy.
    pub(crate) fn entry(&self, key: &[u8], value: Value) -> Entry {
        Entry {
            key: Key::new(key),
            value,
            version: self.version,
            expire_at: self.terms.and_then(|it| it.expire_at),
        }
    }
}

impl State {
    pub(crate) fn keep_copy(&mut self, entry: Entry) {
        let name = tables::LOAN_COPIES.name(&entry.key);
        let copy = Entry {
            key: Key::new(&name),
            expire_at: None,
            ..entry
        };
        (self.database_mut(SYSTEM_DATABASE)).restore(&name, Some(copy));
    }

    /// Returns a lent key as it has left, or `None` if it was absent or has no copy.
    pub(crate) fn copy_of(&self, key: &[u8]) -> Option<Entry> {
        let copy = tables::LOAN_COPIES.entry(self.system(), key)?;
        Some(self.loans.lent.get(key)?.entry(key, copy.to_entry().value))
    }

    pub(crate) fn drop_copy(&mut self, key: &[u8]) {
        if tables::LOAN_COPIES.entry(self.system(), key).is_some() {
            self.set_record(&tables::LOAN_COPIES, key, None);
        }
    }

    /// Returns true if a key of database 0 is a stub.
    pub(crate) fn has_stub(&self, key: &[u8]) -> bool {
        let entry = crate::work::meter::free(|| self.database(0).raw(key));
        entry.is_some_and(EntryRef::is_stub)
    }
}
