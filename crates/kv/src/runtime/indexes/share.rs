//! The *share* of one shard in the answer to a query. A relay collects the shares, and the client's node joins them.
//!
//! A share covers the wanted slots that the shard serves at the query's place in its log. A slot in which a document is
//! lent is not covered: the home recalls it, and the relay asks again. So the first shard hides its borrowed keys.

use borsh::{BorshDeserialize, BorshSerialize};
use resp::{Encoder, Protocol};
use search::Definition;
use shards::{SlotRange, SlotSet};

use crate::data::key_slot;
use crate::runtime::State;

/// The first byte of a share. It changes with the encoding of its body.
const FORMAT: u8 = 1;

/// The reply to a query that its node has accepted before it knew of shards.
pub const ONE_SHARD_ONLY: &str = "TRYAGAIN the cluster has just got its second shard, nothing was read; repeat \
    the command";

/// A share, as a relay reads it.
#[derive(Debug)]
pub struct Share<'a> {
    pub covered: SlotSet,
    /// True for FT.INFO. Its figures include all slots of the shard, so a later share replaces an earlier one.
    pub describes_shard: bool,
    /// The record of the index's definition. Only shares with equal records can be joined.
    pub definition: &'a [u8],
    /// A [`search::Part`], or the figures and the progress of the build.
    pub(super) body: &'a [u8],
}

impl<'a> Share<'a> {
    /// Takes a share from the front of some bytes. Returns `None` if they are malformed.
    pub fn read(bytes: &mut &'a [u8]) -> Option<Share<'a>> {
        *bytes = bytes.strip_prefix(&[FORMAT])?;
        let (covered, describes_shard) = BorshDeserialize::deserialize(bytes).ok()?;
        let mut take = || {
            let length = u64::deserialize(bytes).ok()?;
            bytes.split_off(..usize::try_from(length).ok()?)
        };
        Some(Share {
            covered,
            describes_shard,
            definition: take()?,
            body: take()?,
        })
    }
}

/// A share without its body.
#[derive(Debug)]
pub(crate) struct Portion {
    covered: SlotSet,
    describes_shard: bool,
    definition: Vec<u8>,
    /// True if the database may have documents in other slots.
    hides_keys: bool,
}

impl Portion {
    /// Plans the share of FT.INFO. It counts borrowed keys where they are, so that monitoring recalls none.
    pub(crate) fn of_figures(
        state: &State,
        database: u8,
        wanted: &SlotSet,
        record: &[u8],
    ) -> Portion {
        let covered = match database {
            0 => wanted.within(state.shards().slots()),
            _ => wanted.clone(),
        };
        Portion {
            covered,
            describes_shard: true,
            definition: record.to_vec(),
            hides_keys: false,
        }
    }

    /// Plans the share of a query. Also returns the slots that it lacks because of loans.
    pub(crate) fn of_query(
        state: &State,
        database: u8,
        wanted: &SlotSet,
        (definition, record): (&Definition, &[u8]),
    ) -> (Portion, SlotSet) {
        let mut portion = Portion::of_figures(state, database, wanted, record);
        portion.describes_shard = false;
        let (shards, loans, mut lent) = (state.shards(), &state.loans, SlotSet::default());
        if database != 0 {
            return (portion, lent);
        } else if loans.is_in_doubt() {
            portion.covered = SlotSet::default();
        }
        for (key, ..) in loans.within(portion.covered.ranges()) {
            if definition.covers(key) {
                lent.insert(SlotRange::new(key_slot(key), key_slot(key)));
            }
        }
        portion.covered = portion.covered.without(&lent);
        // Hiding costs a pass over all matches. The loans of a job queue must not slow other queries.
        let has_borrowed = || loans.all().any(|(key, ..)| definition.covers(key));
        portion.hides_keys =
            portion.covered != *shards.slots() || (shards.is_first() && has_borrowed());
        (portion, lent)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.covered.is_empty()
    }

    /// Returns the filter of [`search::Scope`], if the query needs one.
    pub(super) fn filter(&self) -> Option<impl Fn(&[u8]) -> bool> {
        (self.hides_keys).then_some(|key: &[u8]| self.covered.contains(key_slot(key)))
    }

    /// Returns the reply to the relay.
    pub(crate) fn reply(&self, body: &impl BorshSerialize) -> Vec<u8> {
        let head = (FORMAT, &self.covered, self.describes_shard);
        let mut share = borsh::to_vec(&head).expect("a vector takes all bytes");
        share.extend((self.definition.len() as u64).to_le_bytes());
        share.extend_from_slice(&self.definition);
        let start = share.len() + size_of::<u64>();
        share.resize(start, 0);
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
        match body.serialize(&mut share) {
            Ok(()) => {
                let length = (share.len() - start) as u64;
                share[start - size_of::<u64>()..start].copy_from_slice(&length.to_le_bytes());
                out.bulk(&share);
            }
            Err(error) => out.error(format!(
                "ERR a shard cannot send its rows ({error}), nothing was read"
            )),
        }
        reply
    }
}
