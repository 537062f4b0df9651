//! The sizes of loans, and their place in the memory limit.
//!
//! From [`levels::CREDITS`] on, `maxmemory` counts a key at its home, with the size with which it was lent. Its borrower
//! counts only its growth. So only a write can make a shard evict or refuse, and a home has room for the return. A key
//! that is lent for its deletion counts nowhere. The credits protect the real memory of both shards.

use std::collections::BTreeMap;

use shards::ShardId;
use shards::loans::Credit;

use super::{Loan, Loans, Role, encode};
use crate::data::{Count, EntryRef, entry_bytes};
use crate::runtime::State;
use crate::system::{MAXMEMORY, SYSTEM_DATABASE, tables};
use crate::work::meter;

/// The bytes of small keys that a home lends beyond any credit. Clients need them to empty a full shard.
pub(crate) const CREDIT_BYTES_MIN: u64 = 1 << 20;

/// The size up to which a key moves although no operation needs that.
pub(crate) const OPTIONAL_BYTES_MAX: u64 = 8 << 10;

/// The sums of the loans in each role, with each shard.
#[derive(Debug, Default)]
pub(super) struct Sizes(BTreeMap<(Role, ShardId), Sums>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sums {
    pub(crate) key_count: u64,
    /// The loans for large operations, and for pipelines.
    pub(crate) large_count: u64,
    pub(super) pipeline_count: u64,
    /// The sums of [`Loan::bytes`] and of [`Loan::shipped_bytes`].
    pub(crate) bytes: u64,
    pub(crate) shipped_bytes: u64,
    /// The shipped bytes of the loans that are within [`CREDIT_BYTES_MIN`].
    pub(crate) small_bytes: u64,
    /// The bytes of the copies that count.
    kept_bytes: u64,
}

impl Sizes {
    pub(super) fn change(
        &mut self,
        role: Role,
        (key, loan): (&[u8], &Loan),
        apply: impl Fn(&mut u64, u64),
    ) {
        let peer = match role {
            Role::Home => loan.borrower(),
            Role::Borrower => loan.home,
        };
        let shipped_bytes = loan.shipped_bytes(key);
        let is_kept = loan.version != 0 && loan.terms.is_some_and(|it| it.access.needs_value);
        let sums = self.0.entry((role, peer)).or_default();
        apply(&mut sums.key_count, 1);
        apply(&mut sums.large_count, loan.is_of_large().into());
        apply(&mut sums.pipeline_count, loan.is_of_pipeline().into());
        apply(&mut sums.bytes, loan.bytes);
        apply(&mut sums.shipped_bytes, shipped_bytes);
        apply(&mut sums.kept_bytes, loan.bytes * u64::from(is_kept));
        if shipped_bytes <= CREDIT_BYTES_MIN {
            apply(&mut sums.small_bytes, shipped_bytes);
        }
        if sums.key_count == 0 {
            self.0.remove(&(role, peer));
        }
    }

    fn of(&self, role: Role) -> impl Iterator<Item = &Sums> {
        let sums = self.0.iter().filter(move |((it, _), _)| *it == role);
        sums.map(|(_, sums)| sums)
    }
}

impl Loans {
    /// Adds up one figure of all loans in a role.
    pub(crate) fn sum(&self, role: Role, figure: impl Fn(&Sums) -> u64) -> u64 {
        self.sizes.of(role).map(figure).sum()
    }

    pub(crate) fn sums(&self, role: Role, peer: ShardId) -> Sums {
        self.sizes.0.get(&(role, peer)).copied().unwrap_or_default()
    }

    pub(crate) fn credit(&self, borrower: ShardId) -> Credit {
        let known = self.credits.get(&borrower).copied();
        known.unwrap_or(Credit::unlimited(borrower))
    }

    /// Returns true if a borrower may get more bytes now, and false if the request should wait.
    /// Returns the client's error if waiting is of no use.
    pub(crate) fn check_credit(&self, borrower: ShardId, bytes: u64) -> Result<bool, String> {
        let credit = self.credit(borrower);
        if credit.is_suspended() {
            return credit.refusal().map_or(Ok(false), Err);
        }
        let bytes_max = credit.bytes_max.max(CREDIT_BYTES_MIN);
        if bytes > bytes_max {
            return Err(format!(
                "OOM shard {borrower} cannot borrow the command's keys, because it has room for {bytes_max} bytes \
                 of one shard and they have {bytes}, nothing was read or written; use fewer keys at a time, give \
                 them the same hash tag, or free that shard's memory or disk"
            ));
        }
        let lent = self.sums(Role::Home, borrower);
        Ok(lent.shipped_bytes + bytes <= bytes_max || lent.small_bytes + bytes <= CREDIT_BYTES_MIN)
    }

    pub(crate) fn lent_bytes(&self) -> u64 {
        self.sum(Role::Home, |it| it.bytes)
    }

    pub(crate) fn borrowed_bytes(&self) -> u64 {
        self.sum(Role::Borrower, |it| it.shipped_bytes)
    }

    /// Returns true if eviction should pass a key over, because only its home knows its use.
    pub(in crate::runtime) fn spares_borrowed(&self, level: u32, database: u8, key: &[u8]) -> bool {
        database == 0 && self.borrowed.get(key).is_some() && level >= levels::CREDITS
    }
}

pub(crate) fn set_credit(state: &mut State, credit: Credit) {
    let name = encode(&credit.borrower);
    state.set_record(&tables::LOAN_CREDITS, &name, Some(&credit.encode()));
    state.loans.credits.insert(credit.borrower, credit);
    state.loans.raise_stamp(state.applied());
}

/// Returns the bytes by which a borrowed key has grown.
pub(super) fn growth_bytes(state: &State, key: &[u8], loan: &Loan) -> u64 {
    let bytes = meter::free(|| loan_bytes(state.feature_level(), key, state.database(0).raw(key)));
    bytes.saturating_sub(loan.bytes)
}

/// Returns a home that has no room for the further growth of one of some keys.
pub(super) fn full_home<'a>(
    state: &State,
    keys: impl Iterator<Item = &'a [u8]>,
    only_moves: bool,
) -> Option<ShardId> {
    let mut loans = keys.filter_map(|key| Some((key, state.loans.borrowed.get(key)?)));
    let full = loans.find(|(key, it)| {
        let bytes_max = match state.loans.credit(it.home).growth_bytes_max {
            bytes if state.feature_level() < levels::MOVES => bytes,
            bytes @ 1.. if only_moves => bytes.max(CREDIT_BYTES_MIN),
            Credit::ONLY_MOVES => 0,
            bytes => bytes,
        };
        growth_bytes(state, key, it) >= bytes_max
    });
    full.map(|(_, loan)| loan.home)
}

/// Returns [`Loan::bytes`] for a key and its entry.
pub(crate) fn loan_bytes(level: u32, key: &[u8], entry: Option<EntryRef<'_>>) -> u64 {
    match entry {
        None => key.len() as u64,
        Some(entry) if level < levels::CREDITS => entry_bytes(entry),
        Some(entry) => {
            let mut count = Count::default();
            count.add(entry, None);
            count.at_level(level)
        }
    }
}

/// Returns the bytes by which loans may take the data beyond `maxmemory`.
#[inline]
pub(in crate::runtime) fn exempt_bytes(state: &State) -> u64 {
    let record_bytes = state.database(SYSTEM_DATABASE).keys().count().loan_bytes;
    if record_bytes == 0 || state.feature_level() < levels::CREDITS {
        return 0;
    }
    // Otherwise a key could grow without end, by one `maxmemory` in each of its loans.
    let (limit, loans) = (state.setting(&MAXMEMORY), &state.loans);
    let borrowed_bytes = loans.sum(Role::Borrower, |it| it.bytes.min(limit));
    (record_bytes + borrowed_bytes).saturating_sub(loans.sum(Role::Home, |it| it.kept_bytes))
}
