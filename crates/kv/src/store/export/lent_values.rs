//! Completes the state of one home for a restore, with the values of the keys that it had lent.
//!
//! The values are in the first shard's state of the same moment, or in flight. The running first shard may have
//! returned them long ago, so they would be lost with the home. The marks of the loans stay: if the first shard still
//! has a key, its return replaces the value from here before the home serves anything.

use std::collections::BTreeMap;

use shards::ShardId;

use super::in_flight::{CutError, LoanRecords};
use crate::data::{Entry, EntryRef};
use crate::runtime::loans::Arrival;
use crate::store::{BlockKeys, Store};

/// Collects the values of one home's lent keys from the first shard.
#[derive(Debug)]
pub struct LentValues {
    number: ShardId,
    home: LoanRecords,
    first: LoanRecords,
    /// The first shard's entries of those keys.
    borrowed: BTreeMap<Vec<u8>, Entry>,
}

impl LentValues {
    /// Begins the search for a home's keys. Returns `None` if the store has lent none.
    pub fn of(home: &Store) -> Option<LentValues> {
        let number = home.shards().number().filter(|it| *it != ShardId::FIRST)?;
        let home = LoanRecords::of(home);
        (!home.loans.is_empty()).then(|| LentValues {
            number,
            home,
            first: LoanRecords::default(),
            borrowed: BTreeMap::new(),
        })
    }

    /// Reads the first shard's state.
    pub fn add_store(&mut self, first: &Store) {
        self.first = LoanRecords::of(first);
        for key in first.loaned_keys() {
            let entry = first.state.database(0).raw(key);
            entry.into_iter().for_each(|entry| self.add(entry));
        }
    }

    /// Reads a block of the first shard's snapshot.
    pub fn add_block(&mut self, keys: &BlockKeys) {
        self.first.add_block(keys);
        let entries = keys.entries().filter(|(database, _)| *database == 0);
        entries.for_each(|(_, entry)| self.add(entry));
    }

    /// Returns the number of the home's lent keys, also of the absent ones.
    pub fn key_count(&self) -> usize {
        self.home.loans.len()
    }

    fn add(&mut self, entry: EntryRef<'_>) {
        if self.home.loans.contains_key(entry.key) {
            self.borrowed.insert(entry.key.to_vec(), entry.to_entry());
        }
    }

    /// Returns the last known state of each loan. It needs no exact cut, because a loan has a number.
    fn finish(mut self) -> Result<BTreeMap<Vec<u8>, Option<Entry>>, CutError> {
        let is_current = |key: &[u8], number: u64| self.home.loans.get(key) == Some(&number);
        let travelling = |arrival| match arrival {
            Arrival::Key(head, entry) if is_current(&head.key, head.number) => {
                Some((head.key, entry))
            }
            _ => None,
        };
        let lent = self.home.sent(ShardId::FIRST, 0)?;
        let mut values = BTreeMap::from_iter(lent.into_iter().filter_map(travelling));
        for (key, number) in &self.first.loans {
            if is_current(key, *number) {
                values.insert(key.clone(), self.borrowed.remove(key));
            }
        }
        let returned = self.first.sent(self.number, 0)?;
        values.extend(returned.into_iter().filter_map(travelling));
        Ok(values)
    }
}

impl Store {
    /// Puts the values into the state of their home, outside of any log. Close that shard before it runs.
    /// Returns the number of lent keys whose state was not found.
    ///
    /// # Errors
    /// Fails, and changes nothing, if a bundle is malformed.
    pub fn add_lent_values(&mut self, values: LentValues) -> Result<usize, CutError> {
        let (key_count, values) = (values.key_count(), values.finish()?);
        let missing_count = key_count - values.len();
        for entry in values.into_values().flatten() {
            self.put_outside_log(entry);
        }
        Ok(missing_count)
    }
}
