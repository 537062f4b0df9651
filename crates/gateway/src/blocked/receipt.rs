//! The record by which a restarted node knows the popped elements that it never sent.
//!
//! `crates/wal/FORMAT.md` has the encoding.

use std::collections::{BTreeMap, BTreeSet};

use kv::PopId;

/// The number of incarnations that a receipt describes at most.
const INCARNATIONS_MAX: usize = 16;

/// The number of unsent pops that the encoding lists at most. Others count as sent, so none is delivered twice.
const UNSENT_MAX: usize = 400;

/// The largest size of a receipt.
pub const RECEIPT_BYTES_MAX: usize = 8 * (2 + 2 * INCARNATIONS_MAX + UNSENT_MAX);

/// Says which pops in this node's batches may have reached a client.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Receipt {
    /// No reply to a later pop was offered to a socket.
    pub(super) last_sent: PopId,
    /// Applied pops that are neither sent nor returned. Only those up to `last_sent` are encoded.
    pub(super) unsent: BTreeSet<PopId>,
    /// By incarnation, the last batch that may hold a blocking command or a claim.
    pub(super) incarnations: BTreeMap<u64, u64>,
}

impl Receipt {
    /// Returns `None` if the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Receipt> {
        let words = bytes.chunks(8);
        let mut words = words.map(|word| word.try_into().ok().map(u64::from_le_bytes));
        let last_sent = PopId(words.next()??);
        let mut incarnations = BTreeMap::new();
        for _ in 0..words.next()?? {
            incarnations.insert(words.next()??, words.next()??);
        }
        let unsent = words.map(|word| word.map(PopId)).collect::<Option<_>>()?;
        (incarnations.len() <= INCARNATIONS_MAX).then_some(Receipt {
            last_sent,
            unsent,
            incarnations,
        })
    }

    /// Records that an incarnation's batches up to `sequence` may hold pops.
    pub(super) fn announce(&mut self, incarnation: u64, sequence: u64) {
        self.incarnations.insert(incarnation, sequence);
        if self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.pop_first();
        }
    }

    pub(super) fn mark_sent(&mut self, pop: PopId) {
        self.unsent.remove(&pop);
        self.last_sent = self.last_sent.max(pop);
    }

    /// Returns true if a pop of this incarnation has certainly reached no client.
    pub(super) fn is_unsent(&self, incarnation: u64, pop: PopId) -> bool {
        self.incarnations.contains_key(&incarnation)
            && (pop > self.last_sent || self.unsent.contains(&pop))
    }

    /// Returns true if this batch, which has a blocking command or a claim, was sent after the receipt was written.
    pub(super) fn predates(&self, incarnation: u64, sequence: u64) -> bool {
        let mut incarnations = self.incarnations.range(..=incarnation);
        incarnations
            .next_back()
            .is_some_and(|(&known, &last)| (known, last) < (incarnation, sequence))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let head = [self.last_sent.0, self.incarnations.len() as u64];
        let incarnations = self
            .incarnations
            .iter()
            .flat_map(|(&incarnation, &last)| [incarnation, last]);
        let unsent = self.unsent.range(..=self.last_sent).take(UNSENT_MAX);
        for word in head
            .into_iter()
            .chain(incarnations)
            .chain(unsent.map(|pop| pop.0))
        {
            out.extend_from_slice(&word.to_le_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_as_documented() {
        let receipt = Receipt {
            last_sent: PopId(9),
            unsent: [PopId(7)].into(),
            incarnations: [(2, 5)].into(),
        };
        let mut bytes = Vec::new();
        receipt.encode(&mut bytes);
        assert_eq!(bytes, [9, 1, 2, 5, 7].map(u64::to_le_bytes).concat());
        assert_eq!(Receipt::decode(&bytes), Some(receipt));
        for length in [0, 8, 24, 39] {
            assert_eq!(Receipt::decode(&bytes[..length]), None);
        }
    }

    #[test]
    fn pops_that_do_not_fit_count_as_sent() {
        let mut receipt = Receipt::default();
        for number in 1..=1_000 {
            receipt.announce(number, 1);
            receipt.unsent.insert(PopId(number));
        }
        receipt.mark_sent(PopId(900));
        let mut bytes = Vec::new();
        receipt.encode(&mut bytes);
        assert_eq!(bytes.len(), RECEIPT_BYTES_MAX);
        let read = Receipt::decode(&bytes).expect("a receipt");
        let unsent = [400, 401, 900, 901].map(|pop| read.is_unsent(1_000, PopId(pop)));
        assert_eq!(unsent, [true, false, false, true]);
        assert!(!read.is_unsent(1, PopId(901)));
    }
}
