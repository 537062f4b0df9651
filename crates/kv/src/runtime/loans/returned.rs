//! Finds the changed keys that have come home in a log, for the list of the writes that a failover has lost.

use std::collections::BTreeMap;

use shards::ShardId;
use shards::loans::{Entry as LoanEntry, Shipment};

use super::{Arrival, Passage, Unpacker};
use crate::data::Skew;

/// Reads the entries of loans in the order of a log.
#[derive(Debug, Default)]
pub struct ReturnReader {
    /// The last piece of each sender, and its unfinished bundle, unless the beginning of that is missing.
    senders: BTreeMap<ShardId, (u64, Option<Vec<u8>>)>,
}

/// A key that a borrower has changed and returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReturnedKey {
    pub key: Vec<u8>,
    /// The value as `DUMP` has it, and its expiry or 0. `None` if the key was deleted.
    pub value: Option<(Vec<u8>, u64)>,
}

impl ReturnReader {
    /// Takes the argument of a [`SHARD_LOAN`](crate::SHARD_LOAN). Returns the keys of the bundles that it completes.
    pub fn read(&mut self, bytes: &[u8]) -> Vec<ReturnedKey> {
        let Some(LoanEntry::Take(Shipment { from, pieces, .. })) = LoanEntry::decode(bytes) else {
            return Vec::new();
        };
        let ((last, bundle), mut keys) = (self.senders.entry(from).or_default(), Vec::new());
        for piece in pieces {
            // A piece that has overtaken another is not taken, and comes again.
            let is_next = piece.begins_bundle || piece.number == *last + 1;
            if piece.number <= *last || !is_next {
                continue;
            }
            *last = piece.number;
            if piece.begins_bundle {
                *bundle = Some(Vec::new());
            }
            bundle.iter_mut().for_each(|it| it.extend(&piece.bytes));
            if let Some(whole) = bundle.take_if(|_| piece.ends_bundle) {
                unpack(from, whole, &mut keys);
            }
        }
        keys
    }
}

fn unpack(sender: ShardId, bundle: Vec<u8>, keys: &mut Vec<ReturnedKey>) {
    let mut unpacker = Unpacker::new(bundle);
    while let Ok(arrival) = unpacker.step() {
        if let Arrival::Key(head, entry) = arrival
            && head.is_return(sender)
            && head.passage != Passage::Kept
            && !head.is_unchanged
        {
            let value = entry.map(|it| {
                let expiry_ms = it.expire_at.map_or(0, u64::from);
                (it.value.open().payload(Skew::default()), expiry_ms)
            });
            keys.push(ReturnedKey {
                key: head.key,
                value,
            });
        }
    }
}
