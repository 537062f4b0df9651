//! The *share* of one shard in the answer to a query. A relay collects the shares, and the client's node joins them.
//!
//! A share covers the wanted slots that the shard serves at the query's place in its log, and names their lent keys. The
//! relay then wants those keys of all shards. So a query recalls no loan, and delays no write.

use borsh::{BorshDeserialize, BorshSerialize};
use resp::{Encoder, Protocol};
use search::{Definition, Visible};
use shards::SlotSet;

use crate::data::key_slot;
use crate::runtime::{State, loans};

/// The first byte of a share. It changes with the encoding of its body.
const FORMAT: u8 = 1;

/// The most bytes around a bulk string.
const FRAME_BYTES_MAX: usize = 32;

/// The keys that a relay wants of a shard, or that a share covers.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Extent {
    Slots(SlotSet),
    Keys(Vec<Vec<u8>>),
}

impl Extent {
    pub fn is_empty(&self) -> bool {
        match self {
            Extent::Slots(slots) => slots.is_empty(),
            Extent::Keys(keys) => keys.is_empty(),
        }
    }
}

/// A share, as a relay reads it.
#[derive(Debug)]
pub struct Share<'a> {
    pub covered: Extent,
    /// The keys of the covered slots that the share lacks, because they are lent.
    pub lent: Vec<Vec<u8>>,
    /// True for FT.INFO. Its figures include all slots of the shard, so a later share replaces an earlier one.
    pub describes_shard: bool,
    /// The record of the index's definition. Only shares with equal records can be joined.
    pub definition: &'a [u8],
    /// A [`search::Part`], or the figures and the progress of the build.
    pub(super) body: &'a [u8],
}

impl<'a> Share<'a> {
    /// Returns a client's request as a relay sends it, so that each shard reduces its own groups.
    pub fn request<'r>(args: &[&'r [u8]]) -> Vec<&'r [u8]> {
        match args {
            [name, _, _, steps @ ..] if name.eq_ignore_ascii_case(b"FT.AGGREGATE") => {
                [&args[..3], &[search::aggregate::TOTALS], steps].concat()
            }
            _ => args.to_vec(),
        }
    }

    /// Takes a share from the front of some bytes. Returns `None` if they are malformed.
    pub fn read(bytes: &mut &'a [u8]) -> Option<Share<'a>> {
        *bytes = bytes.strip_prefix(&[FORMAT])?;
        let (covered, lent, describes_shard) = BorshDeserialize::deserialize(bytes).ok()?;
        let mut take = || {
            let length = u64::deserialize(bytes).ok()?;
            bytes.split_off(..usize::try_from(length).ok()?)
        };
        Some(Share {
            covered,
            lent,
            describes_shard,
            definition: take()?,
            body: take()?,
        })
    }
}

/// A share without its body.
#[derive(Debug)]
pub(crate) struct Portion {
    covered: Extent,
    lent: Vec<Vec<u8>>,
    describes_shard: bool,
    definition: Vec<u8>,
    /// The keys that the shard has borrowed. They are no part of its slots.
    borrowed: Vec<Vec<u8>>,
    /// True if the shard has more slots than the share covers.
    has_other_slots: bool,
}

impl Portion {
    /// Plans the share of FT.INFO. It counts borrowed keys where they are.
    pub(crate) fn of_figures(
        state: &State,
        database: u8,
        wanted: &Extent,
        record: &[u8],
    ) -> Portion {
        let covered = match wanted {
            _ if database != 0 => wanted.clone(),
            Extent::Slots(slots) => Extent::Slots(slots.within(state.shards().slots())),
            // No index has a stub.
            Extent::Keys(_) => match state.covered(wanted) {
                Extent::Keys(keys) => Extent::Keys(
                    keys.into_iter()
                        .filter(|it| loans::holds(state, it))
                        .collect(),
                ),
                none => none,
            },
        };
        Portion {
            covered,
            lent: Vec::new(),
            describes_shard: true,
            definition: record.to_vec(),
            borrowed: Vec::new(),
            has_other_slots: false,
        }
    }

    /// Plans the share of a query.
    pub(crate) fn of_query(
        state: &State,
        database: u8,
        wanted: &Extent,
        (definition, record): (&Definition, &[u8]),
    ) -> Portion {
        let mut portion = Portion::of_figures(state, database, wanted, record);
        portion.describes_shard = false;
        if database == 0 && matches!(wanted, Extent::Slots(_)) {
            portion.covered = state.covered(wanted);
        }
        if let (0, Extent::Slots(slots)) = (database, &portion.covered) {
            let name = |key: &[u8]| definition.covers(key).then(|| key.to_vec());
            portion.lent = state.lent_keys(slots.ranges()).filter_map(name).collect();
            portion.borrowed = state.borrowed_keys().filter_map(name).collect();
            portion.has_other_slots = slots != state.shards().slots();
        }
        portion
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.covered.is_empty()
    }

    /// Runs a query on the keys of the share.
    pub(super) fn with_keys<R>(&self, query: impl FnOnce(Visible<'_>) -> R) -> R {
        match &self.covered {
            Extent::Keys(keys) => query(Visible::Only(keys)),
            Extent::Slots(slots) if self.has_other_slots => {
                query(Visible::Accepted(&|key| slots.contains(key_slot(key))))
            }
            Extent::Slots(_) => query(Visible::Except(&self.borrowed)),
        }
    }

    /// Returns the reply to the relay.
    pub(crate) fn reply(&self, body: &impl BorshSerialize) -> Vec<u8> {
        let head = (FORMAT, &self.covered, &self.lent, self.describes_shard);
        let mut share = borsh::to_vec(&head).expect("a vector takes all bytes");
        share.extend((self.definition.len() as u64).to_le_bytes());
        share.extend_from_slice(&self.definition);
        let mut reply = Vec::new();
        match borsh::object_length(body) {
            Ok(length) => {
                share.extend((length as u64).to_le_bytes());
                reply.reserve_exact(share.len() + length + FRAME_BYTES_MAX);
                Encoder::new(&mut reply, Protocol::Resp2).begin_bulk(share.len() + length);
                reply.append(&mut share);
                body.serialize(&mut reply).expect("the body has a length");
                Encoder::new(&mut reply, Protocol::Resp2).end_bulk();
            }
            Err(error) => Encoder::new(&mut reply, Protocol::Resp2).error(format!(
                "ERR a shard cannot send its rows ({error}), nothing was read"
            )),
        }
        reply
    }

    /// Returns the memory of its names and its definition.
    pub(crate) fn bytes(&self) -> usize {
        let wanted = match &self.covered {
            Extent::Keys(keys) => &keys[..],
            Extent::Slots(_) => &[],
        };
        let names = wanted.iter().chain(&self.lent).chain(&self.borrowed);
        self.definition.len() + names.map(|it| size_of_val(it) + it.len()).sum::<usize>()
    }
}
