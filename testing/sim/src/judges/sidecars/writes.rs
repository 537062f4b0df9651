//! No write runs twice, a refused write has not run, and no cache keeps a value that a write has replaced.

use std::collections::{BTreeMap, BTreeSet};

use super::broken;
use super::pauses::Circumstances;
use crate::judges::Violation;

/// The tokens that clients append to strings. Each is sent once.
#[derive(Debug, Default)]
pub struct Tokens {
    refused: BTreeSet<u64>,
    seen: BTreeSet<u64>,
}

impl Tokens {
    /// Checks a write whose error says that nothing was done.
    ///
    /// # Errors
    /// If a client has read its token.
    pub fn refuse(&mut self, token: u64) -> Result<(), Violation> {
        self.refused.insert(token);
        self.check_refusal(token)
    }

    /// Checks the tokens of a string that a client has read.
    ///
    /// # Errors
    /// If a property is broken.
    pub fn read(&mut self, tokens: &[u64]) -> Result<(), Violation> {
        let mut distinct = BTreeSet::new();
        for &token in tokens {
            if !distinct.insert(token) {
                return broken("runs once", format!("{token} is twice in {tokens:?}"));
            }
            self.seen.insert(token);
            self.check_refusal(token)?;
        }
        Ok(())
    }

    fn check_refusal(&self, token: u64) -> Result<(), Violation> {
        if self.refused.contains(&token) && self.seen.contains(&token) {
            let detail = format!("the write of {token} was refused, and has taken effect");
            return broken("true errors", detail);
        }
        Ok(())
    }
}

/// A counter that clients increase and cache.
#[derive(Debug, Default)]
pub struct Counter {
    /// The time at which each value was acknowledged.
    values: BTreeMap<i64, u64>,
}

impl Counter {
    pub fn note(&mut self, value: i64, now_us: u64) {
        self.values.entry(value).or_insert(now_us);
    }

    /// Checks a value that a client has cached since `cached_us`.
    ///
    /// # Errors
    /// If its invalidation is overdue.
    pub fn check(&self, cached: i64, cached_us: u64, all: &Circumstances) -> Result<(), Violation> {
        match self.values.range(cached + 1..).next() {
            Some((value, at_us)) if all.has_settled(cached_us.max(*at_us)) => broken(
                "fresh cache",
                format!("a client still caches {cached}, and the key has {value} since {at_us} us"),
            ),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_once_and_only_if_its_write_may_have_run() {
        let mut tokens = Tokens::default();
        let property = |it: Result<(), Violation>| it.err().map(|it| it.property);
        assert_eq!(property(tokens.read(&[1, 2])), None);
        assert_eq!(property(tokens.read(&[1, 2, 1])), Some("runs once"));
        assert_eq!(property(tokens.refuse(3)), None);
        assert_eq!(property(tokens.read(&[1, 3])), Some("true errors"));
        assert_eq!(property(tokens.refuse(2)), Some("true errors"));
    }

    #[test]
    fn a_cache_may_lag_only_for_a_pause() {
        let mut counter = Counter::default();
        counter.note(5, 1_000_000);
        let at = |now_us| Circumstances {
            now_us,
            calm_us: Some(0),
            ..Circumstances::default()
        };
        assert_eq!(counter.check(4, 0, &at(3_000_000)), Ok(()));
        assert!(counter.check(4, 0, &at(4_000_000)).is_err());
        assert_eq!(counter.check(5, 0, &at(4_000_000)), Ok(()));
    }
}
