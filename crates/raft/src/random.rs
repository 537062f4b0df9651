//! The crate's only source of randomness. It is seeded, so that runs are repeatable.

use crate::types::NodeId;

/// SplitMix64 (Steele, Lea and Flood, 2014): 64 bits of state, every seed is good.
#[derive(Clone, Debug, Hash)]
pub struct Random {
    state: u64,
}

impl Random {
    /// Creates a generator. Equal seeds give equal sequences.
    pub fn new(seed: u64) -> Random {
        Random { state: seed }
    }

    /// Mixes in the node id, so that nodes with the same seed draw different timeouts.
    pub(crate) fn for_node(seed: u64, node: NodeId) -> Random {
        let mut random = Random::new(seed);
        random.state = random.next_u64() ^ node.0;
        random
    }

    /// Returns the next number of the sequence.
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number from `min` to `max`, both included. The slight bias does not matter here.
    pub(crate) fn between(&mut self, min: u32, max: u32) -> u32 {
        let span = u64::from(max - min) + 1;
        min + u32::try_from(self.next_u64() % span).unwrap_or(0)
    }
}
