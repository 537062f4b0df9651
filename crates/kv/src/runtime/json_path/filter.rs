//! The conditions of `[?(…)]`.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::Segment;
use super::pattern::Pattern;
use super::rules::{Rules, VERSION_8_8};
use super::search::{Found, Search};
use crate::data::values::json::{Json, Stop};
use crate::work::{Quantum, meter};

/// The most steps of testing one value, about a third of a second. A test cannot pause.
const TEST_STEPS_MAX: u64 = 10_000_000;

const TOO_LONG: &str = "ERR a filter in the path took more than 10000000 steps for one value, \
    and nothing was changed; use a simpler filter";

#[derive(Debug)]
pub(crate) enum Filter {
    /// `a && b || c`
    AnyOfAll(Vec<Vec<Filter>>),
    Exists(Term),
    /// Holds if it holds for any pair of values. `!=` holds if `==` does not.
    Compare(Box<[Term; 2]>, Operator),
    /// `=~` with a literal.
    Matches(Box<(Term, Pattern)>),
}

#[derive(Debug)]
pub(crate) enum Term {
    Literal(Json),
    /// A path from `@`.
    Current(Vec<Segment>),
    /// A path from `$`.
    Root(Vec<Segment>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Matches,
}

impl Filter {
    /// Tests a value of the document `root`. `outer` is the limit of the test that this one is a part of.
    pub(super) fn accepts(
        &self,
        current: &Json,
        root: &Json,
        rules: Rules,
        outer: Option<&Quantum>,
    ) -> Result<bool, Stop> {
        let own = Quantum::new(TEST_STEPS_MAX);
        let limit = outer.unwrap_or(&own);
        let test = Test {
            current,
            root,
            rules,
            limit,
        };
        test.holds(self).map_err(|stop| match stop {
            Stop::Paused => TOO_LONG.into(),
            error => error,
        })
    }
}

struct Test<'a> {
    current: &'a Json,
    root: &'a Json,
    rules: Rules,
    limit: &'a Quantum,
}

impl Test<'_> {
    fn holds(&self, filter: &Filter) -> Result<bool, Stop> {
        meter::charge(1);
        match filter {
            Filter::AnyOfAll(alternatives) => self.any(alternatives, |conditions| {
                let has_failed = self.any(conditions, |it| Ok(!self.holds(it)?))?;
                Ok(!has_failed)
            }),
            Filter::Exists(term) => Ok(!self.values(term)?.is_empty()),
            Filter::Compare(terms, operator) => {
                let (left, right) = (self.values(&terms[0])?, self.values(&terms[1])?);
                let has_pair = self.any(&left, |left| {
                    self.any(&right, |right| self.compare(left, *operator, right))
                })?;
                Ok(has_pair != (*operator == Operator::NotEqual))
            }
            Filter::Matches(parts) => {
                let (term, pattern) = &**parts;
                self.any(&self.values(term)?, |it| self.matches(it, pattern))
            }
        }
    }

    /// Compares two values. `!=` counts as `==` here.
    fn compare(&self, left: &Json, operator: Operator, right: &Json) -> Result<bool, Stop> {
        let is_ordered = |test: fn(Ordering) -> bool| left.compare(right).is_some_and(test);
        Ok(match (operator, right) {
            (Operator::Equal | Operator::NotEqual, Json::Array(_) | Json::Object(_)) => {
                left.equals(right)
            }
            (Operator::Equal | Operator::NotEqual, _) => is_ordered(Ordering::is_eq),
            (Operator::Less, _) => is_ordered(Ordering::is_lt),
            (Operator::AtMost, _) => is_ordered(Ordering::is_le),
            (Operator::Greater, _) => is_ordered(Ordering::is_gt),
            (Operator::AtLeast, _) => is_ordered(Ordering::is_ge),
            (Operator::Matches, Json::String(text)) => {
                self.matches(left, &Pattern::new(text, self.rules, false)?)?
            }
            (Operator::Matches, _) => false,
        })
    }

    fn matches(&self, value: &Json, pattern: &Pattern) -> Result<bool, Stop> {
        let Json::String(text) = value else {
            return Ok(false);
        };
        meter::charge(pattern.steps(text).min(TEST_STEPS_MAX as usize));
        Stop::check(self.limit)?;
        if self.rules.is_source() && pattern.depends_on_dialect(text) {
            self.rules.require(|_| false, "this regular expression")?;
        }
        Ok(pattern.matches(text))
    }

    fn values(&self, term: &Term) -> Result<Found, Stop> {
        let search =
            |start, path| Search::in_filter(start, path, self.root, self.rules, self.limit);
        let values = match term {
            Term::Literal(value) => SmallVec::from([value.clone()]),
            Term::Current(path) => search(self.current, path)?,
            Term::Root(path) => search(self.root, path)?,
        };
        if values.len() > 1 {
            let subject = "a filter whose operand has several values";
            self.rules.require(|it| it >= VERSION_8_8, subject)?;
        }
        Ok(values)
    }

    fn any<T>(&self, items: &[T], test: impl Fn(&T) -> Result<bool, Stop>) -> Result<bool, Stop> {
        for item in items {
            meter::charge(1);
            Stop::check(self.limit)?;
            if test(item)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
