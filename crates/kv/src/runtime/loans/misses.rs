//! Finds the keys of an operation that this shard does not serve, and words the *miss* that tells a relay of them.
//!
//! A miss travels to its relay as an error. Behind its text and a `|`, it has one word for each key: the shard to ask, a colon, and the
//! key in hex. Shard 0 stands for a loan. The word `*` says that the operation needs databases 1 to 15. A `?` in place of
//! the shard marks a pattern whose keys must be listed. A word that begins with `~` has a script's [`Draws`]. Release
//! 0.4.0 takes it for `*`.
//!
//! Two forms appear only once any shard may borrow. `>3vc` in place of the shard stands for a loan to shard 3. Its
//! letters name the [`Access`] that the loan lacks: `v` for the value, and `c` for changes. The word `=9` gives a weight.
//! In `=3 =9`, that weight is at shard 3. Release 0.5.0 reads only the last such word.
//!
//! From level 9, `>+3` stands for a loan that only a pipeline has asked for. Earlier releases read the same number.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use data_encoding::HEXLOWER;
use shards::loans::Access;
use shards::{Route, SLOT_COUNT, ShardId, Standing};

use super::copies::{has_stub, is_copy_readable};
use super::growth::check_fullness;
use super::listed::{check_counts, find_pattern_miss, find_sort_listing_misses};
use super::sizes::full_home;
use super::{Draws, Loan, Loans};
use crate::data::{Value, key_slot};
use crate::runtime::routing::{Need, Reach, Refusal, sort_options};
use crate::runtime::{CommandSpec, Rejection, ShardRule, State};
use crate::syntax::split_pattern;
use crate::work::meter;

const TEXT: &str = "ELSEWHERE another shard has a key that this command uses, nothing was read or written; \
    declare all keys of a script, or send the command alone |";

/// A miss names no more keys once their names have this size. The next attempt finds the others.
const NAMED_BYTES_MAX: usize = 1 << 20;

/// The most keys that the patterns of one SORT name one by one. That walk cannot pause, so more need a listing.
const PATTERN_KEYS_MAX: usize = 50_000;

/// The data of an operation that is elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misses {
    /// Each key with the owner of its slot, or with `None` if it is lent.
    pub keys: BTreeMap<Vec<u8>, Option<ShardId>>,
    /// The borrower of each lent key, and the access that its loan lacks. See [`Misses::loan`].
    loans: BTreeMap<Vec<u8>, (ShardId, Access)>,
    /// The lent keys that only a pipeline has asked for.
    of_pipelines: BTreeSet<Vec<u8>>,
    /// The weight with which the shard has refused to pass the keys on. Otherwise 0, unless a write may not enlarge them here.
    pub weight: u64,
    /// The shard that has this weight, if the key only passes its home on the way there.
    pub promised_to: Option<ShardId>,
    /// True if the operation uses databases 1 to 15.
    pub needs_first: bool,
    /// The patterns of KEYS and SCAN that the relay has not listed.
    pub patterns: BTreeSet<Vec<u8>>,
    /// True if this shard is closed, or knows no owner of a slot.
    is_down: bool,
    /// A home that has no room for the growth of a borrowed key.
    full_home: Option<ShardId>,
    named_bytes: usize,
    pub(super) draws: Draws,
}

impl Misses {
    /// Returns `None` unless the error is a well-formed miss.
    pub fn decode(error: &[u8]) -> Option<Misses> {
        let words = str::from_utf8(error.strip_prefix(TEXT.as_bytes())?).ok()?;
        let mut misses = Misses::default();
        for word in words.split_ascii_whitespace() {
            if let Some(hex) = word.strip_prefix('~') {
                misses.draws = borsh::from_slice(&HEXLOWER.decode(hex.as_bytes()).ok()?).ok()?;
                continue;
            }
            if let Some(weight) = word.strip_prefix('=') {
                let shard = std::mem::replace(&mut misses.weight, weight.parse().ok()?);
                misses.promised_to = (shard > 0).then_some(ShardId(shard.try_into().ok()?));
                continue;
            }
            let Some((shard, hex)) = word.split_once(':') else {
                misses.needs_first = true;
                continue;
            };
            let key = HEXLOWER.decode(hex.as_bytes()).ok()?;
            if shard == "?" {
                misses.patterns.insert(key);
                continue;
            }
            if let Some(loan) = shard.strip_prefix('>') {
                let borrower = ShardId(loan.trim_end_matches(['v', 'c']).parse().ok()?);
                let (needs_value, changes) = (loan.contains('v'), loan.contains('c'));
                let lacking = Access {
                    needs_value,
                    changes,
                };
                if loan.starts_with('+') {
                    misses.of_pipelines.insert(key.clone());
                }
                misses.loans.insert(key.clone(), (borrower, lacking));
                misses.keys.insert(key, None);
                continue;
            }
            let shard = ShardId(shard.parse().ok()?);
            misses.keys.insert(key, (shard.0 != 0).then_some(shard));
        }
        Some(misses)
    }

    /// Returns the error. One without keys says only that the command has not run.
    pub fn encode(&self) -> String {
        let mut error = TEXT.to_owned();
        if self.needs_first {
            error.push_str(" *");
        }
        if let Some(shard) = self.promised_to {
            _ = write!(error, " ={shard}");
        }
        if self.weight > 0 {
            _ = write!(error, " ={}", self.weight);
        }
        for (key, shard) in &self.keys {
            _ = match self.loans.get(key) {
                Some((borrower, lacking)) => {
                    let value = if lacking.needs_value { "v" } else { "" };
                    let changes = if lacking.changes { "c" } else { "" };
                    let sign = if self.is_of_pipeline(key) { "+" } else { "" };
                    write!(error, " >{sign}{borrower}{value}{changes}:")
                }
                None => write!(error, " {}:", shard.map_or(0, |it| it.0)),
            };
            HEXLOWER.encode_append(key, &mut error);
        }
        for pattern in &self.patterns {
            error.push_str(" ?:");
            HEXLOWER.encode_append(pattern, &mut error);
        }
        if !self.draws.is_empty() {
            error.push_str(" ~");
            HEXLOWER.encode_append(&super::encode(&self.draws), &mut error);
        }
        error
    }

    /// Returns true if the miss names nothing.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
            && self.patterns.is_empty()
            && !self.needs_first
            && !self.is_down
            && self.full_home.is_none()
    }

    /// Returns the borrower of a key that is named as lent, and the access that its loan lacks.
    pub fn loan(&self, key: &[u8]) -> (ShardId, Access) {
        let first = (ShardId::FIRST, Access::default());
        self.loans.get(key).copied().unwrap_or(first)
    }

    /// Returns true if a key is named as lent only for a pipeline.
    pub fn is_of_pipeline(&self, key: &[u8]) -> bool {
        self.of_pipelines.contains(key)
    }

    /// Adds the keys of another miss.
    pub fn append(&mut self, other: Misses) {
        self.keys.extend(other.keys);
        self.loans.extend(other.loans);
        self.of_pipelines.extend(other.of_pipelines);
    }

    /// Names a lent key, and the access that its loan lacks.
    pub(crate) fn add_lent(&mut self, state: &State, key: &[u8], loan: &Loan, lacking: Access) {
        self.add_loan(key, loan.borrower(), lacking);
        if loan.is_of_pipeline()
            && state.feature_level() >= levels::PIPELINE_RETURNS
            && self.keys.contains_key(key)
        {
            self.loans.insert(key.to_vec(), self.loan(key));
            self.of_pipelines.insert(key.to_vec());
        }
    }

    fn add_loan(&mut self, key: &[u8], borrower: ShardId, lacking: Access) {
        self.add(key, None);
        let known = self.loan(key);
        let loan = (borrower, lacking.with(known.1));
        if loan != known && self.keys.contains_key(key) {
            self.loans.insert(key.to_vec(), loan);
        }
    }

    pub(crate) fn add(&mut self, key: &[u8], shard: Option<ShardId>) {
        if self.named_bytes < NAMED_BYTES_MAX && self.keys.insert(key.to_vec(), shard).is_none() {
            self.named_bytes += key.len() + 8;
        }
    }

    pub(super) fn add_pattern(&mut self, pattern: &[u8]) {
        if self.named_bytes < NAMED_BYTES_MAX && self.patterns.insert(pattern.to_vec()) {
            self.named_bytes += pattern.len() + 8;
        }
    }
}

impl Loans {
    /// Returns true from the first `add-shard` until its first slot departs. The log may still get scripts that their
    /// nodes have sent without a relay, because they knew of no shards.
    fn is_undivided(&self, shards: &shards::State) -> bool {
        self.has_begun
            && (shards.epoch(), shards.slots().count()) == (1, SLOT_COUNT)
            && shards.is_first()
    }
}

/// Adds the data of an operation that is elsewhere. With `renews`, its borrowed keys count as used.
pub(crate) fn find_misses(state: &State, reach: &Reach<'_>, renews: bool, misses: &mut Misses) {
    if reach.needs_first() {
        match state.shards.standing() {
            Standing::Open | Standing::Retired if !state.shards.is_first() => {
                misses.needs_first = true;
            }
            standing => misses.is_down |= standing != Standing::Open,
        }
    }
    let uses = (reach.uses()).filter(|it| reach.needs_originals || !is_copy_readable(state, it.0));
    uses.for_each(|it| find_miss(state, it, renews, misses));
    // As in a full store, a transaction or script that has begun to write runs to its end.
    if reach.needs_memory && !state.is_in_transaction() && !state.has_changes() {
        let changed = reach.uses().filter(|(_, access)| access.changes);
        misses.full_home =
            misses
                .full_home
                .or(full_home(state, changed.map(|it| it.0), !reach.adds_data));
        check_fullness(state, reach, misses);
    }
    (reach.patterns().iter()).for_each(|pattern| find_pattern_miss(state, pattern, misses));
}

/// Does the same for one command, with the keys that the patterns of SORT name.
pub(crate) fn find_misses_of(
    state: &State,
    (spec, database, args): (&CommandSpec, u8, &[&[u8]]),
    renews: bool,
    misses: &mut Misses,
) -> Result<(), Refusal> {
    let mut reach = Reach::default();
    reach.add(spec, database, args)?;
    check_counts(state.feature_level(), &reach)?;
    find_misses(state, &reach, renews, misses);
    if spec.shard_rule == ShardRule::Sort
        && !has_stub(state, args[1])
        && database == 0
        && let Some(source) = state.database(0).live(args[1], state.time_ms())
    {
        let visit = |key: &[u8]| find_miss(state, (key, Access::READ), renews, misses);
        if !visit_pattern_keys(args, &source.value.unpack(), visit) {
            return find_sort_listing_misses(state, args, misses);
        }
    }
    Ok(())
}

/// Checks a command that a script calls. `need` is that of the script's own request.
///
/// The script goes on after a miss as if the key were absent, so that one attempt finds most of its keys.
#[inline]
pub(in crate::runtime) fn check_call(
    state: &State,
    (need, is_relayed): (Need, bool),
    (spec, database, args): (&CommandSpec, u8, &[&[u8]]),
    misses: &mut Misses,
) -> Result<(), Refusal> {
    let verdict = need.check_call(spec, database, args);
    match (verdict, need) {
        (Ok(()), Need::Slot(slot)) if state.loans.touches(slot) => {}
        (Err(_), _) if is_relayed || state.loans.is_undivided(state.shards()) => {}
        _ => return verdict,
    }
    let was_refused = misses.full_home.is_some();
    find_misses_of(state, (spec, database, args), verdict.is_err(), misses)?;
    if !was_refused
        && misses.full_home.is_some()
        && state.feature_level() >= levels::MOVES
        && meter::free(|| state.renews_lock(spec, database, args))
    {
        misses.full_home = full_home(state, std::iter::once(args[1]), true);
    }
    misses.full_home.take_if(|_| state.script_allows_oom());
    Ok(())
}

/// Returns the rejection of an operation with these misses. Only a relay understands a miss.
pub(crate) fn miss_error(state: &State, misses: &Misses, is_relayed: bool) -> Option<Rejection> {
    if let Some(home) = misses.full_home {
        return Some(Rejection::Unserved(format!(
            "OOM shard {home} has no room for the growth of a key that it has lent, nothing was written; try \
             again, delete keys of that shard, or give it more memory"
        )));
    }
    if misses.is_empty() {
        return None;
    }
    Some(match misses.keys.first_key_value() {
        _ if misses.is_down => Rejection::Unserved(state.down_error()),
        _ if is_relayed => Rejection::Missed(Box::new(misses.clone())),
        _ if !misses.patterns.is_empty() => Rejection::Refused(Refusal::WholeKeyspace),
        // The home relays the next request for a lent key.
        Some((key, owner)) => {
            let owner = owner.or(state.shards.number());
            state.moved(key_slot(key), owner.unwrap_or(ShardId::FIRST))
        }
        None => Rejection::Unserved(state.first_shard_error()),
    })
}

pub(super) fn find_miss(
    state: &State,
    (key, access): (&[u8], Access),
    renews: bool,
    misses: &mut Misses,
) {
    let (slot, is_open) = (key_slot(key), state.shards.standing() == Standing::Open);
    if let Some((loan, used_ms)) = state.loans.borrowed.find(slot, key)
        && is_open
    {
        // An operation is checked several times, and counts once.
        if renews && used_ms.replace(state.time_ms()) != state.time_ms() {
            let mut prefixes = state.loans.counts.prefixes.borrow_mut();
            prefixes.add(key, state.time_ms());
        }
        let mut allowed = loan.access();
        allowed.needs_value = allowed.needs_value || !has_stub(state, key);
        if !allowed.covers(access) {
            misses.add_lent(state, key, loan, access);
        }
        return;
    }
    match (state.shards.route(slot), state.loans.lent.find(slot, key)) {
        (Route::Here, None) if !state.loans.is_in_doubt => {}
        (Route::Here, Some((loan, _))) => {
            misses.add_lent(state, key, loan, Access::default());
        }
        (Route::Here, None) => misses.add(key, None),
        (Route::Arriving(owner) | Route::Elsewhere(owner), _) => misses.add(key, Some(owner)),
        (Route::Nowhere, _) => misses.is_down = true,
    }
}

/// Visits the keys that the patterns of SORT name for the elements of `source`. Returns false if they are too many.
fn visit_pattern_keys(args: &[&[u8]], source: &Value, mut visit: impl FnMut(&[u8])) -> bool {
    let patterns = sort_options(args).filter(|(is_pattern, _)| *is_pattern);
    let patterns = Vec::from_iter(patterns.filter_map(|(_, text)| split_pattern(text)));
    let count = source.element_count();
    if patterns.is_empty() || count.saturating_mul(patterns.len()) > PATTERN_KEYS_MAX {
        return patterns.is_empty();
    }
    let mut visit_all = |element: &[u8]| {
        (patterns.iter()).for_each(|it| visit(&[it.before, element, it.behind].concat()));
    };
    match source {
        Value::List(list) => list.range(0..count).for_each(visit_all),
        Value::SortedSet(zset) => zset.range(0..count).for_each(|it| visit_all(it.0)),
        Value::Set(set) => set.iter_from(0).for_each(|member| visit_all(&member)),
        _ => {}
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_reads_back_and_no_other_text_does() {
        let mut misses = Misses::default();
        misses.add(b"", None);
        misses.add(b"a \r\n\xff:", Some(ShardId(12)));
        misses.add_pattern(b"a*");
        misses.needs_first = true;
        let error = misses.encode();
        assert!(
            error.starts_with("ELSEWHERE ") && error.ends_with("| * 0: 12:61200d0aff3a ?:612a")
        );
        let decoded = Misses::decode(error.as_bytes()).expect("a miss");
        assert_eq!(decoded.patterns, misses.patterns);
        assert_eq!((&decoded.keys, decoded.needs_first), (&misses.keys, true));
        misses = Misses::default();
        misses.add_loan(b"a", ShardId::FIRST, Access::default());
        misses.add_loan(b"b", ShardId(3), Access::default());
        misses.add_loan(b"c", ShardId::FIRST, Access::READ);
        misses.add_loan(b"c", ShardId::FIRST, Access::REPLACE);
        misses.weight = 9;
        let error = misses.encode();
        assert!(error.ends_with("| =9 0:61 >3:62 >1vc:63"), "{error}");
        let decoded = Misses::decode(error.as_bytes()).expect("a miss");
        assert_eq!(
            (decoded.loan(b"c"), decoded.weight),
            ((ShardId::FIRST, Access::WRITE), 9)
        );
        assert_eq!(
            (&decoded.keys, &decoded.loans),
            (&misses.keys, &misses.loans)
        );
        misses.of_pipelines.insert(b"b".to_vec());
        let error = misses.encode();
        assert!(error.contains(" >+3:62 "), "{error}");
        let decoded = Misses::decode(error.as_bytes()).expect("a miss");
        assert_eq!(decoded.loan(b"b").0, ShardId(3));
        assert_eq!(decoded.of_pipelines, misses.of_pipelines);
        misses = Misses::default();
        (misses.promised_to, misses.weight) = (Some(ShardId(3)), 9);
        assert!(misses.encode().ends_with("| =3 =9"));
        assert_eq!(Misses::decode(misses.encode().as_bytes()), Some(misses));
        for words in [
            " =x",
            " >v:61",
            " 1:6",
            " 1:zz",
            " x:61",
            " 1:6é",
            " ~",
            " ~ffffffff",
        ] {
            assert_eq!(Misses::decode([TEXT, words].concat().as_bytes()), None);
        }
    }
}
