//! The blocked clients of slots that leave this shard, and their elements.

use shards::Effect;

use crate::runtime::Effects;
use crate::store::Store;

impl Store {
    /// Follows a step that the state of the shard has applied. No key has moved yet.
    pub(super) fn adapt_waits(&mut self, _effect: &Effect, _effects: &mut dyn Effects) {}
}
