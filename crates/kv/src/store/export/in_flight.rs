//! Finds the keys that are *in flight* at a cut of all shards: a [loan](shards::loans) has taken them out of one
//! shard's database, and has not put them into another's.
//!
//! Its value is in a bundle that its sender keeps, and whose last piece the receiver has not taken. The receiver's
//! beginning of a bundle does not matter, because the sender has the whole. If no bundle has the value, the home's copy
//! is current. That holds for a key that the borrower has as a stub too.

use std::collections::{BTreeMap, BTreeSet};

use shards::ShardId;
use shards::loans::{Lives, Pair, Piece, takes_return};

use crate::data::{Entry, EntryRef, StoredValue};
use crate::runtime::loans::{self, Arrival, Item, Loan, Passage, Unpacker};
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
    pub(super) loans: BTreeMap<Vec<u8>, Loan>,
    copies: BTreeMap<Vec<u8>, StoredValue>,
    /// The borrowed keys whose values have stayed at home.
    stubs: BTreeSet<Vec<u8>>,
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

    /// Takes the records of all shards. Nothing travels in a lone one. A shard whose clock is ahead may not have
    /// joined by the cut, although a key is on its way to it.
    ///
    /// # Errors
    /// Fails if the records are of no cut.
    pub fn among(shards: &[LoanRecords]) -> Result<InFlight, CutError> {
        let mut in_flight = InFlight::default();
        let members = shards.iter().filter_map(|records| {
            let state = records.state();
            Some((state.number()?, Member { records, state }))
        });
        let members = BTreeMap::from_iter(members);
        for (number, home) in members.iter().filter(|_| shards.len() > 1) {
            in_flight.add_copies(*number, home.records, &members);
        }
        for (from, sender) in &members {
            for (to, receiver) in members.iter().filter(|(to, _)| *to != from) {
                in_flight.add_queue((*from, sender), (*to, receiver))?;
            }
        }
        Ok(in_flight)
    }

    /// Returns the names of the keys in ascending order. Absent keys travel too, but are left out.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.entries().map(|entry| entry.key)
    }

    /// Returns an unsharded store that has these keys in database 0, so that checkers can read their values. Its time is 0.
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

    /// Adds a home's copies of the keys whose values no borrower has.
    fn add_copies(
        &mut self,
        number: ShardId,
        home: &LoanRecords,
        members: &BTreeMap<ShardId, Member<'_>>,
    ) {
        for (key, loan) in home.loans.iter().filter(|(_, it)| it.home == number) {
            let borrower = members.get(&loan.borrower()).map(|it| it.records);
            if !borrower.is_some_and(|it| it.has_loan(key, loan) && !it.has_stub(key))
                && let Some(value) = home.copies.get(key)
            {
                (self.keys).insert(key.clone(), Some(loan.entry(key, value.clone())));
            }
        }
    }

    /// Adds the contents of the bundles that one shard has not taken from another.
    fn add_queue(
        &mut self,
        (from, sender): (ShardId, &Member<'_>),
        (to, receiver): (ShardId, &Member<'_>),
    ) -> Result<(), CutError> {
        let taken = receiver.records.pair(from).taken.number;
        // A restored shard has forgotten a part of the exchange, so the numbers differ until the pair agrees again.
        if sender.has_agreed((from, to), receiver) || receiver.has_agreed((to, from), sender) {
            sender.records.check((from, to), taken)?;
        }
        for arrival in sender.records.sent(to, taken)? {
            match arrival {
                Arrival::Key(head, entry)
                    if matches!(head.passage, Passage::Whole | Passage::Returned) =>
                {
                    let (home, borrower) = match head.is_return(from) {
                        true => (receiver, from),
                        false => (sender, to),
                    };
                    let mark = home.records.loans.get(&head.key);
                    let is_marked = mark
                        .is_some_and(|it| (it.borrower(), it.number) == (borrower, head.number));
                    let is_in_doubt = home.records.pair(borrower).is_in_doubt;
                    if takes_return(
                        &home.state,
                        crate::key_slot(&head.key),
                        is_in_doubt,
                        is_marked,
                    ) {
                        self.keys.insert(head.key, entry);
                    }
                }
                Arrival::Other(Item::Parcel(record)) => self.parcels.push(record),
                _ => {}
            }
        }
        Ok(())
    }
}

/// One shard of a cut.
struct Member<'a> {
    records: &'a LoanRecords,
    state: shards::State,
}

impl Member<'_> {
    /// Returns true if this home has agreed with a borrower on the lives that both know.
    fn has_agreed(&self, (home, to): (ShardId, ShardId), borrower: &Member<'_>) -> bool {
        let agreed = Some(self.records.pair(to).agreed);
        home != ShardId::FIRST
            && Lives::of(&borrower.state, home) == agreed
            && Lives::of(&self.state, to) == agreed
    }
}

impl LoanRecords {
    /// Reads a store that is between two entries.
    pub fn of(store: &Store) -> LoanRecords {
        let mut records = LoanRecords::default();
        for (_, entry) in tables::ANY.entries(store.state.system()) {
            records.add(SYSTEM_DATABASE, entry);
        }
        let stubs = store
            .loaned_keys()
            .filter(|key| loans::has_stub(&store.state, key));
        records.stubs = stubs.map(Vec::from).collect();
        records
    }

    /// Reads a block of the shard's snapshot. Without those of database 0, a stub counts as its key.
    pub fn add_block(&mut self, keys: &BlockKeys) {
        (keys.entries()).for_each(|(database, entry)| self.add(database, entry));
    }

    pub(super) fn add(&mut self, database: u8, entry: EntryRef<'_>) {
        fn decode<T: borsh::BorshDeserialize>(bytes: &[u8]) -> Option<T> {
            borsh::from_slice(bytes).ok()
        }
        if database != SYSTEM_DATABASE {
            self.stubs
                .extend(entry.is_stub().then(|| entry.key.to_vec()));
        } else if let Some((key, record)) = tables::LOANS.record(entry) {
            (self.loans).extend(Loan::decode(&record).map(|it| (key.to_vec(), it)));
        } else if let Some(key) = tables::LOAN_COPIES.key_of(entry) {
            self.copies.insert(key.to_vec(), entry.to_entry().value);
        } else if let Some((name, record)) = tables::LOAN_PIECES.record(entry) {
            self.pieces.extend(decode(name).zip(decode(&record)));
        } else if let Some((name, record)) = tables::LOAN_PAIRS.record(entry) {
            self.pairs.extend(decode(name).zip(decode(&record)));
        } else if let Some((name, record)) = tables::SHARD.record(entry) {
            self.shard.insert(name.to_vec(), record);
        }
    }

    /// Returns true if the shard may have a value outside of its database 0.
    pub(super) fn has_hidden_values(&self) -> bool {
        !self.pieces.is_empty() || !self.copies.is_empty()
    }

    /// Returns true if this borrower has the loan that a home has marked.
    pub(super) fn has_loan(&self, key: &[u8], mark: &Loan) -> bool {
        let loan = self.loans.get(key);
        loan.is_some_and(|it| (it.home, it.number) == (mark.home, mark.number))
    }

    pub(super) fn has_stub(&self, key: &[u8]) -> bool {
        self.stubs.contains(key)
    }

    pub(super) fn lent_count(&self) -> usize {
        let own = self.state().number();
        self.loans
            .values()
            .filter(|it| Some(it.home) == own)
            .count()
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
