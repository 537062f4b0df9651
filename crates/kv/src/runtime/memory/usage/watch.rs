//! Tells the leader which of its victims may have been used, without a lookup of each.

use super::table::KeyHash;

/// The bits take 16 KiB, and so stay in the processor's cache.
const WORD_COUNT: usize = 2_048;

/// One bit for each class of hashes. The leader sets it, and any use of a key of that class clears it.
#[derive(Debug, Default)]
pub(in crate::runtime::memory) struct Watch {
    /// Empty until the node has led.
    words: Vec<u64>,
}

impl Watch {
    pub(in crate::runtime::memory) fn begin(&mut self, hash: KeyHash) {
        let (word, bit) = locate(hash);
        self.words.resize(WORD_COUNT, 0);
        self.words[word] |= bit;
    }

    pub(super) fn disturb(&mut self, hash: KeyHash) {
        let (word, bit) = locate(hash);
        if let Some(word) = self.words.get_mut(word) {
            *word &= !bit;
        }
    }

    /// Returns false if the key was neither read nor written since [`Watch::begin`] for its class.
    pub(in crate::runtime::memory) fn is_disturbed(&self, hash: KeyHash) -> bool {
        let (word, bit) = locate(hash);
        self.words.get(word).is_none_or(|it| it & bit == 0)
    }
}

fn locate(hash: KeyHash) -> (usize, u64) {
    (
        (hash.tag / u64::BITS) as usize % WORD_COUNT,
        1 << (hash.tag % u64::BITS),
    )
}
