//! Completes the state of one home for a restore, with the changes of the keys that it had lent.
//!
//! The values are in the borrowers' states of the same moment, or in flight. A running borrower may have returned
//! them long ago, so they would be lost with the home. The marks of the loans stay: if a borrower still has a key, its
//! return replaces the value from here before the home serves anything.

use std::collections::{BTreeMap, BTreeSet};

use shards::ShardId;

use super::in_flight::{CutError, LoanRecords};
use crate::data::{Entry, EntryRef};
use crate::runtime::loans::{self, Arrival, Loan, Passage};
use crate::store::{BlockKeys, Store};

/// Collects the values of one home's lent keys from its borrowers.
#[derive(Debug)]
pub struct LentValues {
    number: ShardId,
    home: LoanRecords,
    /// The loans under which a key may have changed. The home's copies of the others are current.
    loans: BTreeMap<Vec<u8>, Loan>,
    /// The records of each borrower, and its entries of those keys.
    borrowers: Vec<(LoanRecords, BTreeMap<Vec<u8>, Entry>)>,
}

/// The last known state of a lent key.
enum Found {
    Copy,
    /// `None` stands for a key that is absent.
    Value(Option<Entry>),
}

impl LentValues {
    /// Begins the search for a home's keys. Returns `None` if it has lent none that may have changed.
    pub fn of(home: &Store) -> Option<LentValues> {
        let loans = home
            .state
            .loans
            .lent
            .all()
            .filter(|it| it.1.access().changes);
        let loans = BTreeMap::from_iter(loans.map(|(key, loan, _)| (key.to_vec(), *loan)));
        Some(LentValues {
            number: home.shards().number().filter(|_| !loans.is_empty())?,
            home: LoanRecords::of(home),
            loans,
            borrowers: Vec::new(),
        })
    }

    /// Reads the state of a borrower.
    pub fn add_store(&mut self, borrower: &Store) {
        self.borrowers
            .push((LoanRecords::of(borrower), BTreeMap::new()));
        for key in borrower.loaned_keys() {
            let entry = borrower.state.database(0).raw(key);
            if let Some(entry) = entry {
                self.add(entry);
            }
        }
    }

    /// Begins the blocks of another borrower.
    pub fn begin_borrower(&mut self) {
        self.borrowers.push(Default::default());
    }

    /// Reads a block of a borrower's snapshot.
    pub fn add_block(&mut self, keys: &BlockKeys) {
        match self.borrowers.last_mut() {
            Some((records, _)) => records.add_block(keys),
            None => {
                self.begin_borrower();
                return self.add_block(keys);
            }
        }
        let entries = keys.entries().filter(|(database, _)| *database == 0);
        entries.for_each(|(_, entry)| self.add(entry));
    }

    /// Returns the shards whose states are needed.
    pub fn borrowers(&self) -> BTreeSet<ShardId> {
        self.loans.values().map(Loan::borrower).collect()
    }

    /// Returns the number of the sought keys, also of the absent ones.
    pub fn key_count(&self) -> usize {
        self.loans.len()
    }

    fn add(&mut self, entry: EntryRef<'_>) {
        if self.loans.contains_key(entry.key)
            && let Some((_, entries)) = self.borrowers.last_mut()
        {
            entries.insert(entry.key.to_vec(), entry.to_entry());
        }
    }

    /// Returns the last known state of each loan. It needs no exact cut, because a loan has a number.
    fn finish(mut self) -> Result<BTreeMap<Vec<u8>, Found>, CutError> {
        let travelling = |borrower: ShardId, from: ShardId, arrival: Arrival| {
            let Arrival::Key(head, entry) = arrival else {
                return None;
            };
            let loan = self.loans.get(&head.key)?;
            let is_it = (loan.borrower(), loan.number) == (borrower, head.number)
                && head.is_return(from) == (from == borrower);
            is_it.then_some(match head.passage {
                Passage::Whole | Passage::Returned => (head.key, Found::Value(entry)),
                Passage::Lent { .. } | Passage::Kept => (head.key, Found::Copy),
                Passage::Widened(_) => return None,
            })
        };
        let mut found = BTreeMap::new();
        for borrower in self.borrowers() {
            let lent = self.home.sent(borrower, 0)?.into_iter();
            found.extend(lent.filter_map(|it| travelling(borrower, self.number, it)));
        }
        for (records, mut entries) in std::mem::take(&mut self.borrowers) {
            let Some(borrower) = records.state().number() else {
                continue;
            };
            for (key, loan) in self.loans.iter().filter(|it| it.1.borrower() == borrower) {
                if records.has_stub(key) && records.has_loan(key, loan) {
                    found.insert(key.clone(), Found::Copy);
                } else if records.has_loan(key, loan) {
                    found.insert(key.clone(), Found::Value(entries.remove(key)));
                }
            }
            let returned = records.sent(self.number, 0)?.into_iter();
            found.extend(returned.filter_map(|it| travelling(borrower, borrower, it)));
        }
        Ok(found)
    }
}

impl Store {
    /// Puts the values into the state of their home, outside of any log. Close that shard before it runs.
    /// Returns the number of lent keys whose state was not found.
    ///
    /// # Errors
    /// Fails, and changes nothing, if a bundle is malformed.
    pub fn add_lent_values(&mut self, values: LentValues) -> Result<usize, CutError> {
        let (key_count, found) = (values.key_count(), values.finish()?);
        let missing_count = key_count - found.len();
        for (key, state) in found {
            let entry = match state {
                Found::Copy => self.state.loans.copy_of(self.state.system(), &key),
                Found::Value(entry) => entry,
            };
            loans::drop_copy(&mut self.state, &key);
            if let Some(entry) = entry {
                self.put_outside_log(entry);
            }
        }
        Ok(missing_count)
    }
}
