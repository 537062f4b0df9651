//! Finds the keys that are *in flight* at a cut of all shards: a [loan](shards::loans) has taken them out of one
//! shard's database, and has not put them into another's.
//!
//! Such a key is in a bundle that its sender keeps, and whose last piece the receiver has not taken. Earlier bundles
//! are copies. The receiver's beginning of a bundle does not matter, because the sender has the whole.

use std::collections::BTreeMap;

use shards::ShardId;
use shards::loans::{self, Lives, Pair, Piece};

use crate::data::{Entry, EntryRef};
use crate::runtime::loans::{Arrival, Item, Loan, Unpacker};
use crate::store::{BlockKeys, Store};
use crate::system::{SYSTEM_DATABASE, tables};

/// The keys and popped elements that travel between shards at one cut.
#[derive(Debug, Default)]
pub struct InFlight {
    /// `None` stands for a key that is absent.
    keys: BTreeMap<Vec<u8>, Option<Entry>>,
    /// The encoded record of each wait whose elements follow their key.
    pub(super) parcels: Vec<Vec<u8>>,
}

/// The records of loans in the state of one shard.
#[derive(Debug, Default)]
pub struct LoanRecords {
    /// The records of [`shards::State`], by name.
    shard: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The number of each key's loan.
    pub(super) loans: BTreeMap<Vec<u8>, u64>,
    pairs: BTreeMap<ShardId, Pair>,
    pieces: BTreeMap<(ShardId, u64), Piece>,
}

/// The reason why some states do not hold each lent key once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CutError {
    /// Caller: the states are of different moments.
    #[error("shard {receiver} has keys that shard {sender} has not sent yet")]
    Doubled { sender: ShardId, receiver: ShardId },
    /// Caller: the states are of different moments.
    #[error("shard {sender} has dropped keys that have not reached shard {receiver} yet")]
    Lost { sender: ShardId, receiver: ShardId },
    /// This program has written a bundle that it cannot read.
    #[error("the keys on their way to shard {receiver} are malformed")]
    Malformed { receiver: ShardId },
}

impl InFlight {
    /// Takes the stores of all shards, each between two entries.
    ///
    /// # Errors
    /// Fails if the stores are no cut.
    pub fn of<'a>(stores: impl IntoIterator<Item = &'a Store>) -> Result<InFlight, CutError> {
        InFlight::among(&Vec::from_iter(stores.into_iter().map(LoanRecords::of)))
    }

    /// Takes the records of all shards. Nothing travels without the first shard.
    ///
    /// # Errors
    /// Fails if the records are of no cut.
    pub fn among(shards: &[LoanRecords]) -> Result<InFlight, CutError> {
        let mut in_flight = InFlight::default();
        let shards = Vec::from_iter(shards.iter().map(|it| (it, it.state())));
        let (firsts, homes): (Vec<_>, Vec<_>) = shards.iter().partition(|(_, it)| it.is_first());
        if let Some((first, first_state)) = firsts.first() {
            for (home, home_state) in homes {
                in_flight.add_pair((first, first_state), (home, home_state))?;
            }
        }
        Ok(in_flight)
    }

    /// Returns the names of the keys in ascending order. Absent keys travel too, but are left out.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.entries().map(|entry| entry.key)
    }

    /// Returns an unsharded store that has these keys in database 0, for reading their values. Its time is 0.
    pub fn to_store(&self) -> Store {
        let mut store = Store::new();
        for entry in self.keys.values().flatten() {
            store.put_outside_log(entry.clone());
        }
        store
    }

    /// Returns true if a key travels, with or without a value.
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.keys.values().flatten().map(Entry::view)
    }

    fn add_pair(
        &mut self,
        (first, first_state): (&LoanRecords, &shards::State),
        (home, home_state): (&LoanRecords, &shards::State),
    ) -> Result<(), CutError> {
        let Some(number) = home_state.number() else {
            return Ok(());
        };
        let (at_home, at_first) = (home.pair(ShardId::FIRST), first.pair(number));
        // A restored shard has forgotten a part of the exchange, so the numbers differ until the pair agrees again.
        if Lives::of(first_state, number) == Some(at_home.agreed) {
            home.check((number, ShardId::FIRST), at_first.taken.number)?;
            first.check((ShardId::FIRST, number), at_home.taken.number)?;
        }
        let lent = home.sent(ShardId::FIRST, at_first.taken.number)?;
        let returned = first.sent(number, at_home.taken.number)?;
        for arrival in lent.into_iter().chain(returned) {
            match arrival {
                Arrival::Key(head, entry) => {
                    let slot = crate::key_slot(&head.key);
                    let is_marked = home.loans.get(&head.key) == Some(&head.number);
                    if loans::takes_return(home_state, slot, at_home.is_in_doubt, is_marked) {
                        self.keys.insert(head.key, entry);
                    }
                }
                Arrival::Other(Item::Parcel(record)) => self.parcels.push(record),
                Arrival::Other(_) | Arrival::Unfinished => {}
            }
        }
        Ok(())
    }
}

impl LoanRecords {
    /// Reads a store that is between two entries.
    pub fn of(store: &Store) -> LoanRecords {
        let mut records = LoanRecords::default();
        for (_, entry) in tables::ANY.entries(store.state.system()) {
            records.add(entry);
        }
        records
    }

    /// Reads a block of the shard's snapshot. Only those of the system database matter.
    pub fn add_block(&mut self, keys: &BlockKeys) {
        let entries = keys.entries().filter(|it| it.0 == SYSTEM_DATABASE);
        entries.for_each(|(_, entry)| self.add(entry));
    }

    /// Reads a record of the system database.
    pub(super) fn add(&mut self, entry: EntryRef<'_>) {
        fn decode<T: borsh::BorshDeserialize>(bytes: &[u8]) -> Option<T> {
            borsh::from_slice(bytes).ok()
        }
        if let Some((key, record)) = tables::LOANS.record(entry) {
            let loan = decode::<Loan>(&record);
            self.loans.extend(loan.map(|it| (key.to_vec(), it.number)));
        } else if let Some((name, record)) = tables::LOAN_PIECES.record(entry) {
            self.pieces.extend(decode(name).zip(decode(&record)));
        } else if let Some((name, record)) = tables::LOAN_PAIRS.record(entry) {
            self.pairs.extend(decode(name).zip(decode(&record)));
        } else if let Some((name, record)) = tables::SHARD.record(entry) {
            self.shard.insert(name.to_vec(), record);
        }
    }

    pub(super) fn has_pieces(&self) -> bool {
        !self.pieces.is_empty()
    }

    pub(super) fn state(&self) -> shards::State {
        shards::State::load(|record| self.shard.get(record.name().as_bytes()).cloned())
    }

    /// Returns the items of the kept bundles for a shard that end after the piece `taken`.
    pub(super) fn sent(&self, receiver: ShardId, taken: u64) -> Result<Vec<Arrival>, CutError> {
        let (mut arrivals, mut bundle) = (Vec::new(), Vec::new());
        for (_, piece) in self.pieces.range((receiver, 0)..=(receiver, u64::MAX)) {
            if piece.begins_bundle {
                bundle.clear();
            }
            bundle.extend_from_slice(&piece.bytes);
            if !piece.ends_bundle || piece.number <= taken {
                continue;
            }
            let mut unpacker = Unpacker::new(std::mem::take(&mut bundle));
            while unpacker.bytes_left() > 0 {
                let arrival = unpacker.step();
                arrivals.push(arrival.map_err(|_| CutError::Malformed { receiver })?);
            }
        }
        Ok(arrivals)
    }

    fn pair(&self, peer: ShardId) -> Pair {
        self.pairs.get(&peer).cloned().unwrap_or_default()
    }

    /// Checks that this sender has made the receiver's last piece, and keeps all later ones.
    fn check(&self, (sender, receiver): (ShardId, ShardId), taken: u64) -> Result<(), CutError> {
        let made = self.pair(receiver).last_number;
        if taken > made {
            return Err(CutError::Doubled { sender, receiver });
        }
        match taken == made || self.pieces.contains_key(&(receiver, taken + 1)) {
            true => Ok(()),
            false => Err(CutError::Lost { sender, receiver }),
        }
    }
}

impl Store {
    /// Sets a key of database 0. It gets the oldest version, because no entry of this log has written it.
    pub(super) fn put_outside_log(&mut self, entry: Entry) {
        let (key, version) = (entry.key.clone(), 1);
        (self.state.database_mut(0)).restore(&key, Some(Entry { version, ..entry }));
    }
}
