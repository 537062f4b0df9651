//! Decides which keys of a relay's request go to its anchor.
//!
//! The shard lends its own keys, widens their loans, and returns those that it has borrowed. Its answer names each key
//! that is not on its way to the anchor. An empty miss says that the whole request must wait.

use std::collections::{BTreeMap, BTreeSet};

use shards::loans::{Access, Anchor, LARGE_KEY_COUNT, Request};
use shards::{Route, ShardId, SlotRange, SlotSet, Standing};

use super::home::outdate_copy;
use super::weights::{expect_return, holder, take_weight};
use crate::data::{Key, entry_bytes, key_slot};
use crate::runtime::loans::{self, Item, Loan, Misses, Role, STUB_BYTES};
use crate::runtime::{Effects, State};
use crate::store::Store;

/// A home lends no more keys than this, beside those of one operation. Large operations have as many again, so that
/// the others do not wait for them.
const LENT_KEYS_MAX: u64 = 32_768;

/// A shard adds nothing to an outbox of this size.
pub(super) const UNCONFIRMED_BYTES_MAX: usize = 32 << 20;

/// The size of the largest key that [`Entry::Lend`](shards::loans::Entry::Lend) lends.
const KEY_BYTES_MAX: u64 = 256 << 20;

/// The kind of entry that has brought a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Its loans have no copy and no weight.
    Lend,
    Gather,
    Insist,
}

/// The keys of a request, by their next step.
#[derive(Debug, Default)]
struct Plan {
    /// The own keys that the anchor lacks, or for which it lacks an access.
    own: BTreeMap<Key, Access>,
    borrowed: BTreeMap<Key, Access>,
    /// The own keys that another borrower has.
    contested: Vec<Key>,
    /// The keys that this shard cannot pass on.
    misses: Misses,
}

impl Store {
    /// Applies a request. Returns the error unless all its keys are on their way.
    pub(super) fn gather(
        &mut self,
        request: &Request,
        mode: Mode,
        effects: &mut dyn Effects,
    ) -> Option<String> {
        let is_directive = mode != Mode::Lend;
        let (Some(mut plan), Some(shard)) = (plan(&self.state, request), self.shards().number())
        else {
            return Some(self.state.down_error());
        };
        if let Some(error) =
            (plan.own.keys()).find_map(|it| refusal(&self.state, it, request, is_directive))
        {
            return Some(error);
        }
        let heaviest = self.weigh(&plan, shard, request);
        if is_directive
            && (heaviest.weight == Anchor::FIXED || heaviest.outweighs(request.anchor))
            && heaviest.weight > 0
        {
            plan.misses.weight = heaviest.weight;
            plan.misses.promised_to = Some(heaviest.shard).filter(|it| *it != shard);
            let keys = plan.own.iter().chain(&plan.borrowed);
            keys.for_each(|(key, access)| {
                name_place(&self.state, (key, *access), &mut plan.misses)
            });
            return Some(plan.misses.encode());
        }
        for key in &plan.contested {
            expect_return(&mut self.state, key, request.anchor, mode);
        }
        let anchor = request.anchor.shard;
        let mut free = Vec::from_iter(plan.borrowed.keys().cloned());
        free.retain(|key| {
            loans::passes_turns(&mut self.state, key, anchor) && !is_held(&self.state, key)
        });
        self.send_home(free, effects);
        for key in plan.borrowed.keys() {
            name_place(&self.state, (key, Access::default()), &mut plan.misses);
        }
        match may_lend(&mut self.state, &plan.own, request) {
            Ok(true) if is_turn_of(&mut self.state, anchor, &plan.own) => {}
            Ok(_) => return Some(Misses::default().encode()),
            Err(error) => return Some(error),
        }
        let own = Vec::from_iter(plan.own.keys().cloned());
        self.drop_waits_for(&own, effects);
        for (key, access) in &plan.own {
            // The elements of a dropped wait may have returned to the key.
            let access = granted(&self.state, key, *access);
            let weight = take_weight(&mut self.state, (key, access), request.anchor, mode);
            let anchor = Anchor {
                weight,
                ..request.anchor
            };
            outdate_copy(&self.state, key, effects);
            let terms = is_directive.then_some((anchor, access));
            match self.state.loans.lent.get(key) {
                Some(loan) => self.widen(key, *loan, access),
                None => self.lend_key(key, (terms, request.needed_count), effects),
            }
        }
        (!plan.misses.is_empty()).then(|| plan.misses.encode())
    }

    /// Returns the anchor of the heaviest key that this shard would have to pass on.
    fn weigh(&self, plan: &Plan, shard: ShardId, request: &Request) -> Anchor {
        let (borrower, is_optional) = (request.anchor.shard, request.needed_count == 0);
        let own = (plan.own.iter()).map(|(key, access)| self.own_weight(key, *access, is_optional));
        let borrowed = plan.borrowed.keys().map(|key| self.borrowed_weight(key));
        let weight = own.chain(borrowed).max().unwrap_or(0);
        let holders = plan.own.keys().filter_map(|key| holder(&self.state, key));
        let heavier = |one: Anchor, other: Anchor| if other.outweighs(one) { other } else { one };
        (holders.filter(|it| it.shard != borrower)).fold(Anchor { shard, weight }, heavier)
    }
}

/// Returns `None` if this shard is closed, or knows no owner of a slot.
fn plan(state: &State, request: &Request) -> Option<Plan> {
    let (shards, loans, mut plan) = (state.shards(), &state.loans, Plan::default());
    let is_anchor = shards.number() == Some(request.anchor.shard);
    for (key, access) in &request.keys {
        let add_to = |keys: &mut BTreeMap<Key, Access>| {
            let known = keys.entry(Key::new(key)).or_default();
            *known = known.with(*access);
        };
        let is_borrowed = loans.borrowed.get(key).is_some() && shards.standing() == Standing::Open;
        match (shards.route(key_slot(key)), loans.lent.get(key)) {
            _ if is_borrowed && is_anchor => {}
            _ if is_borrowed => add_to(&mut plan.borrowed),
            (Route::Here, Some(loan)) if loan.borrower() != request.anchor.shard => {
                plan.contested.push(Key::new(key));
                (plan.misses).add_lent(state, key, loan, Access::default());
            }
            (Route::Here, Some(loan)) if loan.access().covers(*access) => {}
            (Route::Here, _) if is_anchor => {}
            (Route::Here, _) => add_to(&mut plan.own),
            (Route::Arriving(owner) | Route::Elsewhere(owner), _) => {
                plan.misses.add(key, Some(owner));
            }
            (Route::Nowhere, _) => return None,
        }
    }
    Some(plan)
}

fn refusal(state: &State, key: &[u8], request: &Request, is_directive: bool) -> Option<String> {
    let reason = match state.database(0).raw(key).map_or(0, entry_bytes) {
        _ if request.anchor.weight != Anchor::FIXED => return None,
        _ if is_stream_of_feed(state, key) => "the stream of a change feed",
        bytes if bytes > KEY_BYTES_MAX && !is_directive => "a key of over 256 MiB",
        _ => return None,
    };
    Some(format!(
        "CROSSSLOT {reason} cannot leave its shard, and the command's other data cannot go there, nothing was \
         read or written; use that key alone, or give the keys the same hash tag"
    ))
}

/// Returns true if the own keys of a request may leave now. Returns the client's error if waiting is of no use.
fn may_lend(
    state: &mut State,
    keys: &BTreeMap<Key, Access>,
    request: &Request,
) -> Result<bool, String> {
    if keys.is_empty() {
        return Ok(true);
    }
    // An expired recall must not come into force again with the next loan.
    if state.loans.recalled_slots(state.time_ms()).is_none() {
        loans::change_pair(state, ShardId::FIRST, |it, _| {
            it.recall.slots = SlotSet::default()
        });
    }
    let (borrower, needed_count) = (request.anchor.shard, request.needed_count);
    let sizes = keys.iter().map(|(key, it)| bytes_to_ship(state, key, *it));
    if !state.loans.check_credit(borrower, sizes.sum())? {
        free_credit(state, request);
        return Ok(false);
    }
    let is_recalled = |slots: &SlotSet| keys.keys().any(|key| slots.contains(key_slot(key)));
    let is_large = needed_count > LARGE_KEY_COUNT;
    let like_count = state.loans.sum(Role::Home, |it| match is_large {
        true => it.large_count,
        false => it.key_count - it.large_count,
    });
    Ok(loans::seek_agreement(state, borrower)
        && !state.loans.is_in_doubt()
        && !(state.loans.recalled_slots(state.time_ms())).is_some_and(is_recalled)
        && like_count < LENT_KEYS_MAX.saturating_add(needed_count)
        && state.loans.kept(borrower).bytes < UNCONFIRMED_BYTES_MAX)
}

/// Returns true unless an own key that is at home must stay for the turn of another anchor.
fn is_turn_of(state: &mut State, anchor: ShardId, keys: &BTreeMap<Key, Access>) -> bool {
    (keys.keys())
        .all(|key| state.loans.lent.get(key).is_some() || loans::passes_turns(state, key, anchor))
}

/// Recalls the heavy keys that the anchor has had for a while, because their leases are long.
fn free_credit(state: &mut State, request: &Request) {
    let (borrower, time_ms) = (request.anchor.shard, state.time_ms());
    if state.loans.credit(borrower).is_suspended() {
        return;
    }
    let needed = BTreeSet::from_iter(request.keys.iter().map(|(key, _)| &key[..]));
    let is_spare = |(key, loan, _): &(&Key, &Loan, u64)| {
        loan.borrower() == borrower
            && loan.shipped_bytes(key) > Anchor::LIGHT_BYTES_MAX
            && loan.terms.is_none_or(|it| it.held_until_ms <= time_ms)
            && !needed.contains(&key[..])
    };
    let spare = state.loans.lent.all().filter(is_spare);
    let slots = spare.map(|(key, ..)| key_slot(key));
    let slots = SlotSet::from_iter(slots.map(|it| SlotRange::new(it, it)));
    if !slots.is_empty() {
        loans::tell(state, borrower, Item::Recall(slots));
    }
}

/// Returns the size with which an own key would reach the anchor.
pub(super) fn bytes_to_ship(state: &State, key: &[u8], access: Access) -> u64 {
    match state.loans.lent.get(key) {
        Some(loan) if access.needs_value && !loan.access().needs_value => loan.bytes,
        Some(_) => 0,
        None if granted(state, key, access).needs_value => {
            loans::loan_bytes(state.feature_level(), key, state.database(0).raw(key))
        }
        None => key.len() as u64 + STUB_BYTES,
    }
}

/// Returns the access that an own key's loan gets. A stub cannot stand for every key.
fn granted(state: &State, key: &[u8], mut access: Access) -> Access {
    access.needs_value |= match state.database(0).raw(key) {
        // A hash ends with the expiry of its last field.
        Some(entry) => entry.value.next_expiry(0).is_some() || state.feeds.show_value(entry),
        None => state.loans.lent.get(key).is_none(),
    };
    access
}

/// Returns true if a borrowed key must stay, because the operation that has asked for it may not have run yet.
fn is_held(state: &State, key: &[u8]) -> bool {
    state.loans.borrowed.get(key).is_some_and(|loan| {
        let until_ms = loan.terms.map_or(0, |it| it.held_until_ms);
        state.time_ms() < until_ms && state.version(0, key) == loan.version
    })
}

/// Tells a relay where a key is.
fn name_place(state: &State, (key, access): (&[u8], Access), misses: &mut Misses) {
    let (loans, shards) = (&state.loans, state.shards());
    match (
        loans.lent.get(key),
        loans.borrowed.get(key),
        shards.route(key_slot(key)),
    ) {
        (Some(loan), ..) => misses.add_lent(state, key, loan, access),
        (_, Some(loan), _) => misses.add_lent(state, key, loan, Access::default()),
        (.., Route::Arriving(owner) | Route::Elsewhere(owner)) => misses.add(key, Some(owner)),
        _ => misses.add(key, shards.number()),
    }
}

pub(super) fn is_stream_of_feed(state: &State, key: &[u8]) -> bool {
    let is_merged = (state.feeds.merged_feed(key)).is_some_and(|it| it.place.database == 0);
    is_merged || state.feeds.is_stream(0, key)
}
