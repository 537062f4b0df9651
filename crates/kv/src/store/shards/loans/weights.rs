//! The weights of keys, which decide where an operation runs: see [`Anchor`].

use shards::loans::{Access, Anchor};
use shards::{ShardId, Status};

use super::gather::{Mode, bytes_to_ship, is_stream_of_feed};
use crate::runtime::State;
use crate::runtime::loans::{self, Loan, OPTIONAL_BYTES_MAX};
use crate::store::Store;

/// The bytes that one journey of a key costs in links and logs, beside the key itself.
const JOURNEY_BYTES: u64 = 4 << 10;

/// The highest weight of a key that can move.
const SETTLED: u64 = Anchor::FIXED - 1;

impl Store {
    /// Returns the weight with which an own key resists a loan, apart from its hold.
    pub(super) fn own_weight(&self, key: &[u8], access: Access, is_optional: bool) -> u64 {
        if is_stream_of_feed(&self.state, key) {
            return Anchor::FIXED;
        }
        let bytes = bytes_to_ship(&self.state, key, access);
        let size = heavy_only(bytes);
        match keeps_light_keys(&self.state) {
            true if is_optional && bytes > OPTIONAL_BYTES_MAX => size.max(Anchor::IN_USE),
            true => size.max(self.weight_of_waits(key)),
            false => size,
        }
    }

    /// Returns the weight with which a borrowed key resists its return for another shard.
    pub(super) fn borrowed_weight(&self, key: &[u8]) -> u64 {
        let size = heavy_only(loans::loan_bytes(
            self.feature_level(),
            key,
            self.state.database(0).raw(key),
        ));
        let lent = self.state.loans.borrowed.get(key).map_or(0, Loan::weight);
        match keeps_light_keys(&self.state) {
            true => size.max(lent).max(self.weight_of_waits(key)),
            false => size.max(heavy_only(lent)),
        }
    }

    fn weight_of_waits(&self, key: &[u8]) -> u64 {
        Anchor::IN_USE * u64::from(self.is_awaited(key))
    }
}

/// Returns the anchor for which a key that is at home is held, if that can take operations.
pub(super) fn holder(state: &State, key: &[u8]) -> Option<Anchor> {
    loans::hold(state, key).filter(|it| {
        state.loans.lent.get(key).is_none()
            && stays(state, it.shard)
            && !state.loans.credit(it.shard).is_suspended()
    })
}

/// Returns the weight that an own key takes along when it is lent to an anchor.
pub(super) fn take_weight(
    state: &mut State,
    (key, access): (&[u8], Access),
    anchor: Anchor,
    mode: Mode,
) -> u64 {
    let bytes = bytes_to_ship(state, key, access);
    if state.feature_level() < levels::SETTLING {
        return weight_at_level_7(anchor, bytes);
    }
    let hold = loans::hold(state, key);
    let held = hold.map_or(0, |it| it.weight);
    // A greater weight stays, in case the key returns before the next anchor has asked its home.
    if held == Anchor::IN_USE {
        loans::drop_hold(state, key);
    }
    // A hold for this anchor has counted the journey already.
    let before = hold.filter(|it| it.shard != anchor.shard);
    after_journey((before.map_or(0, |it| it.weight), bytes), anchor, mode).max(held)
}

/// Gives a hold to an own key that another shard has, if the anchor will get it from there.
pub(super) fn expect_return(state: &mut State, key: &[u8], anchor: Anchor, mode: Mode) {
    let Some(loan) = state.loans.lent.get(key) else {
        return;
    };
    let (shard, weight) = (loan.borrower(), loan.weight());
    if state.feature_level() < levels::SETTLING
        || anchor.weight == 0
        || !anchor.outweighs(Anchor { shard, weight })
    {
        return;
    }
    let weight = after_journey((weight, loan.shipped_bytes(key)), anchor, mode);
    let hold = Anchor { weight, ..anchor };
    if loans::hold(state, key).is_none_or(|it| !it.outweighs(hold)) {
        loans::set_hold(state, key, hold);
    }
}

/// Returns true if light keys have weight here.
fn keeps_light_keys(state: &State) -> bool {
    state.feature_level() >= levels::SETTLING
        && state.shards().number().is_some_and(|it| stays(state, it))
}

/// Returns false for a shard that leaves, and so must draw no operations.
fn stays(state: &State, shard: ShardId) -> bool {
    state.shards().roster().status(shard) == Some(Status::Active)
}

/// Returns the weight of a key that has travelled to an anchor with so many bytes.
fn after_journey((weight, bytes): (u64, u64), anchor: Anchor, mode: Mode) -> u64 {
    let gain = match mode {
        Mode::Insist => u64::MAX,
        Mode::Lend | Mode::Gather => bytes.saturating_add(JOURNEY_BYTES),
    };
    let weight = weight.max(heavy_only(bytes)).saturating_add(gain);
    weight.min(anchor.weight).min(SETTLED)
}

/// Below [`levels::SETTLING`], a key takes the whole weight of its anchor, unless it is light and that is fixed.
fn weight_at_level_7(anchor: Anchor, bytes: u64) -> u64 {
    match anchor.weight {
        weight if weight < SETTLED => weight,
        _ if bytes > Anchor::LIGHT_BYTES_MAX => SETTLED,
        _ => 0,
    }
}

fn heavy_only(bytes: u64) -> u64 {
    bytes * u64::from(bytes > Anchor::LIGHT_BYTES_MAX)
}
