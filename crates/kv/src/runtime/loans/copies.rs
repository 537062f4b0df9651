//! The *copy* that a home keeps of a lent key, and the *stub* that stands for a value which has stayed there.
//!
//! A copy is a record of the system database. It shares a large value with the key that leaves. Reads use it while the
//! borrower is silent and may only read. Only the home's log can allow more, so such a read misses no write.
//!
//! A stub is a string in the borrower's database 0, with the key's expiry and the name of its type. Only a command that
//! needs no value runs on it. That command's write ends the stub, and an undo brings it back, like any other value.

use shards::Route;

use crate::data::{Entry, EntryRef, Key, StoredValue, StringValue, Value, key_slot};
use crate::runtime::{State, VERSION_OPERATION_BITS};
use crate::system::{SYSTEM_DATABASE, System, tables};
use crate::work::meter;

use super::{Loan, Loans};

/// The version of every stub. It lies before the first entry of a log.
pub(crate) const STUB_VERSION: u64 = (1 << VERSION_OPERATION_BITS) - 1;

/// A key expires by its borrower's time. So no read uses a copy that expires within this time, plus the most by which
/// two logs can have drifted apart during the loan.
const EXPIRY_MARGIN_MS: u64 = 10_000;
const DRIFT_PERCENT_MAX: u64 = 2;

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
    pub(crate) fn entry(&self, key: &[u8], value: StoredValue) -> Entry {
        Entry {
            key: Key::new(key),
            value,
            version: self.version,
            expire_at: self.terms.and_then(|it| it.expire_at),
        }
    }
}

impl Loans {
    /// Returns a lent key as it has left, or `None` if it was absent or has no copy.
    pub(crate) fn copy_of(&self, system: System<'_>, key: &[u8]) -> Option<Entry> {
        let copy = tables::LOAN_COPIES.entry(system, key)?;
        Some(self.lent.get(key)?.entry(key, copy.to_stored().value))
    }

    /// Returns true for a borrowed key whose home may answer reads from its copy.
    pub(crate) fn must_stay_unchanged(&self, level: u32, key: &[u8]) -> bool {
        (self.borrowed.get(key)).is_some_and(|it| !it.access().changes)
            && level >= levels::READ_COPIES
    }

    fn view_copy<'a>(&self, system: System<'a>, key: &[u8]) -> Option<EntryRef<'a>> {
        let copy = meter::free(|| tables::LOAN_COPIES.entry(system, key))?;
        let loan = self.lent.get(key)?;
        Some(EntryRef {
            key: tables::LOAN_COPIES.key_of(copy)?,
            value: copy.value,
            version: loan.version,
            expire_at: loan.terms.and_then(|it| it.expire_at),
        })
    }
}

pub(crate) fn keep_copy(state: &mut State, entry: Entry) {
    let name = tables::LOAN_COPIES.name(&entry.key);
    let copy = Entry {
        key: Key::new(&name),
        expire_at: None,
        ..entry
    };
    (state.database_mut(SYSTEM_DATABASE)).restore(&name, Some(copy));
}

/// Returns true if reads of a lent key may use its copy, or its absence.
pub(super) fn is_copy_readable(state: &State, key: &[u8]) -> bool {
    let terms = state.loans.lent.get(key).and_then(|it| it.terms);
    let Some(terms) = terms.filter(|it| !it.access.changes) else {
        return false;
    };
    let is_lasting = |copy: EntryRef<'_>| {
        let age_ms = state.time_ms().saturating_sub(terms.held_until_ms);
        let until_ms = state.time_ms() + EXPIRY_MARGIN_MS + age_ms * DRIFT_PERCENT_MAX / 100;
        !copy.is_expired(until_ms) && copy.value.next_expiry(0).is_none_or(|it| it > until_ms)
    };
    state.loans.credit(terms.anchor.shard).is_silent()
        && state.feature_level() >= levels::READ_COPIES
        && !state.loans.is_in_doubt()
        && state.shards.route(key_slot(key)) == Route::Here
        && state
            .loans
            .view_copy(state.system(), key)
            .is_none_or(is_lasting)
}

/// Returns the entry that a read finds in place of a key that database 0 lacks.
#[inline(never)]
pub(in crate::runtime) fn readable_copy<'a>(state: &'a State, key: &[u8]) -> Option<EntryRef<'a>> {
    is_copy_readable(state, key).then(|| state.loans.view_copy(state.system(), key))?
}

pub(crate) fn drop_copy(state: &mut State, key: &[u8]) {
    if tables::LOAN_COPIES.entry(state.system(), key).is_some() {
        state.set_record(&tables::LOAN_COPIES, key, None);
    }
}

/// Returns true if a key of database 0 is a stub.
pub(crate) fn has_stub(state: &State, key: &[u8]) -> bool {
    let entry = meter::free(|| state.database(0).raw(key));
    entry.is_some_and(EntryRef::is_stub)
}
