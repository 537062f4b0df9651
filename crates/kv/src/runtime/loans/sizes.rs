//! The sizes of loans, and their place in the memory limit.
//!
//! From [`Credit::LEVEL`] on, `maxmemory` omits the records of loans, and the size with which borrowed keys have
//! arrived. So only a write can make a shard evict or refuse. The borrower's credit protects its real memory.

use std::collections::BTreeMap;

use shards::ShardId;
use shards::loans::Credit;

use super::{Loan, encode};
use crate::data::{Count, EntryRef, entry_bytes};
use crate::runtime::State;
use crate::system::{MAXMEMORY, SYSTEM_DATABASE, tables};

/// The bytes of small keys that a home lends beyond any credit. Clients need them to empty a full shard.
const RESERVE_BYTES: u64 = 1 << 20;

/// Sums of [`Loan::bytes`].
#[derive(Debug, Default)]
pub(super) struct Sizes {
    by_home: BTreeMap<ShardId, u64>,
    /// The loans that would fit into the reserve.
    small_bytes: u64,
}

impl Sizes {
    pub(super) fn change(&mut self, loan: &Loan, apply: impl Fn(&mut u64, u64)) {
        apply(self.by_home.entry(loan.home).or_default(), loan.bytes);
        if loan.bytes <= RESERVE_BYTES {
            apply(&mut self.small_bytes, loan.bytes);
        }
        self.by_home.retain(|_, bytes| *bytes > 0);
    }

    pub(super) fn total(&self) -> u64 {
        self.by_home.values().sum()
    }
}

impl State {
    pub(crate) fn set_credit(&mut self, credit: Credit) {
        let name = encode(&credit.borrower);
        self.set_record(&tables::LOAN_CREDITS, &name, Some(&credit.encode()));
        self.raise_stamp();
    }

    pub(crate) fn credit(&self, borrower: ShardId) -> Credit {
        let record = tables::LOAN_CREDITS.get(self.system(), &encode(&borrower));
        (record.and_then(|it| Credit::decode(&it))).unwrap_or(Credit::unlimited(borrower))
    }

    /// Returns true if a borrower may get more bytes now, and false if the request should wait.
    /// Returns the client's error if waiting is of no use.
    pub(crate) fn check_credit(&self, borrower: ShardId, bytes: u64) -> Result<bool, String> {
        let credit = self.credit(borrower);
        if credit.is_suspended() {
            return credit.refusal().map_or(Ok(false), Err);
        }
        let bytes_max = credit.bytes_max.max(RESERVE_BYTES);
        if bytes > bytes_max {
            return Err(format!(
                "OOM shard {borrower} cannot borrow the command's keys, because it has room for {bytes_max} bytes \
                 of one shard and they have {bytes}, nothing was read or written; use fewer keys at a time, give \
                 them the same hash tag, or free that shard's memory or disk"
            ));
        }
        Ok(self.lent_bytes() + bytes <= bytes_max
            || self.loans.sizes.small_bytes + bytes <= RESERVE_BYTES)
    }

    /// Returns [`Loan::bytes`] for a key and its entry.
    pub(crate) fn loan_bytes(&self, key: &[u8], entry: Option<EntryRef<'_>>) -> u64 {
        match entry {
            None => key.len() as u64,
            Some(entry) if self.feature_level() < Credit::LEVEL => entry_bytes(entry),
            Some(entry) => {
                let mut count = Count::default();
                count.add(entry, None);
                count.at_level(self.feature_level())
            }
        }
    }

    pub(crate) fn lent_bytes(&self) -> u64 {
        self.loans.sizes.total() - self.borrowed_bytes()
    }

    pub(crate) fn borrowed_bytes(&self) -> u64 {
        self.borrowed_by_home().sum()
    }

    /// Returns the bytes by which loans may take the data beyond `maxmemory`.
    #[inline]
    pub(crate) fn exempt_bytes(&self) -> u64 {
        let record_bytes = self.database(SYSTEM_DATABASE).keys().count().loan_bytes;
        if record_bytes == 0 || self.feature_level() < Credit::LEVEL {
            return 0;
        }
        // Otherwise a key could grow without end, by one `maxmemory` in each of its loans.
        let limit = self.setting(&MAXMEMORY);
        record_bytes + self.borrowed_by_home().map(|it| it.min(limit)).sum::<u64>()
    }

    /// Returns true if LRU, LFU and LRM should pass a key over, because only its home knows its use.
    pub(crate) fn spares_borrowed(&self, database: u8, key: &[u8]) -> bool {
        database == 0 && self.loans.get(key).is_some() && self.feature_level() >= Credit::LEVEL
    }

    fn borrowed_by_home(&self) -> impl Iterator<Item = u64> {
        let (own, sums) = (self.shards.number(), self.loans.sizes.by_home.iter());
        sums.filter(move |it| Some(*it.0) != own).map(|it| *it.1)
    }
}
