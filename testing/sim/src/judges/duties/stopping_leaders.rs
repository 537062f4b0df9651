//! Stopping nodes do not pass leadership among themselves. Each would lead for some milliseconds,
//! in a term of its own, and take no proposals while it hands over again.

use raft::{Role, Term};

use crate::judges::{Fact, Judge, Shadow, Violation, violation};

/// The limit on consecutive terms led by stopping nodes. A shutdown notice may be late, and a
/// leader that misses it is obeyed when it asks again.
const TERMS_MAX: u32 = 2;

#[derive(Debug, Default)]
pub struct StoppingLeaders {
    /// The latest term whose leader was seen.
    latest: Term,
    /// Terms in a row, up to the latest, that began under a node that was stopping.
    terms: u32,
}

impl StoppingLeaders {
    fn leads(&mut self, term: Term, is_stopping: bool) -> Result<(), Violation> {
        if term <= self.latest {
            return Ok(());
        }
        self.latest = term;
        self.terms = if is_stopping { self.terms + 1 } else { 0 };
        if self.terms <= TERMS_MAX {
            return Ok(());
        }
        violation(self, || {
            format!("stopping nodes have led {TERMS_MAX} terms in a row, and now {term}")
        })
    }
}

impl Judge for StoppingLeaders {
    fn property(&self) -> &'static str {
        "stopping_leaders"
    }

    fn see(&mut self, fact: &Fact<'_>, _shadow: &Shadow) -> Result<(), Violation> {
        match *fact {
            Fact::Stepped { view, replica, .. } if view.role == Role::Leader => {
                self.leads(view.term, replica.raft().is_stopping())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_terms_are_well_and_many_are_noticed() {
        let mut judge = StoppingLeaders::default();
        for term in 1..=2 {
            assert_eq!(judge.leads(Term(term), true), Ok(()));
            assert_eq!(judge.leads(Term(term), true), Ok(()), "it still leads");
        }
        assert_eq!(judge.leads(Term(3), false), Ok(()), "one that stays");
        for term in 4..=5 {
            assert_eq!(judge.leads(Term(term), true), Ok(()));
        }
        let violation = judge.leads(Term(6), true).expect_err("too many");
        assert_eq!(violation.property, "stopping_leaders");
    }
}
