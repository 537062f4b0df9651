//! A query's tree, with its terms looked up in one index.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::ops::{Range, RangeInclusive};

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::column::number_key;
use super::fields::{FieldIndex, text_options, whole_weight};
use super::patterns::Matcher;
use super::terms::{Part, Postings, STEM_MARK, Terms};
use super::{View, places, words};
use crate::query::{Circle, Clause, Node, Pattern, Proximity, TextFields, VectorRange};
use crate::schema::{FieldKind, Language};
use crate::{Budget, Error};

/// The steps for finding a term in a large segment.
const LOOKUP_STEPS: usize = 12;

/// A stem counts less than its word in a field with a great weight.
const STEM_FACTOR: f64 = 0.2;

pub(super) struct Plan<'a> {
    pub(super) kind: Kind<'a>,
    pub(super) weight: f64,
}

pub(super) enum Kind<'a> {
    All,
    /// Ordered by text, and distinct.
    Words(Vec<Term<'a>>),
    Tags(Vec<Term<'a>>),
    Keys(Keys<'a>),
    Missing(&'a RoaringBitmap),
    VectorRange(&'a VectorRange),
    And(Vec<Plan<'a>>, Option<Proximity>),
    Or(Vec<Plan<'a>>),
    Not(Box<Plan<'a>>),
    Optional(Box<Plan<'a>>),
}

/// A word, a stem or a tag that at least one searched field has.
pub(super) struct Term<'a> {
    /// A stem begins with [`STEM_MARK`].
    pub(super) text: Cow<'a, [u8]>,
    pub(super) lists: SmallVec<List<'a>, 1>,
    /// The inverse frequency, once a scorer has needed it.
    pub(super) idf: OnceCell<Option<f64>>,
}

/// The documents that have a term in one segment of one field.
pub(super) struct List<'a> {
    pub(super) postings: Postings<'a>,
    pub(super) field: u32,
    /// The factor of the counts.
    pub(super) weight: u32,
    /// False if the query does not search the field. The list then only adds to scores, as in RediSearch.
    pub(super) is_searched: bool,
}

/// A condition on numbers or places.
pub(super) struct Keys<'a> {
    pub(super) field: &'a FieldIndex,
    /// They hold all keys that match. None is empty.
    pub(super) ranges: Vec<RangeInclusive<u64>>,
    pub(super) circle: Option<Circle>,
}

/// One field in which a clause looks for terms.
#[derive(Clone, Copy)]
struct Source<'a> {
    terms: &'a Terms,
    field: u32,
    weight: f64,
    is_searched: bool,
    is_stemmed: bool,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        view: &'a View,
        node: &'a Node,
        language: Language,
        budget: &mut Budget,
    ) -> Result<Plan<'a>, Error> {
        budget.charge(2)?;
        budget.charge_bytes(2 * size_of::<Plan<'_>>())?;
        let mut plan = |node| Plan::new(view, node, language, budget);
        let kind = match &node.clause {
            Clause::All => Kind::All,
            Clause::Nothing => Kind::Tags(Vec::new()),
            Clause::Text {
                pattern,
                fields,
                is_stemmed,
            } => {
                let language = is_stemmed.then_some(language);
                Kind::Words(find_words(view, pattern, *fields, language, budget)?)
            }
            Clause::Tag { field, patterns } => {
                Kind::Tags(find_tags(view, *field, patterns, budget)?)
            }
            Clause::Numeric { field, range } => {
                let keys = number_key(range.min)..=number_key(range.max);
                Kind::Keys(Keys {
                    field: view.fields.at(*field),
                    ranges: Vec::from_iter((!keys.is_empty()).then_some(keys)),
                    circle: None,
                })
            }
            Clause::Geo { field, circle } => {
                let mut ranges = places::ranges(*circle);
                ranges.retain(|it| !it.is_empty());
                budget.charge(10 + ranges.len())?;
                budget.charge_bytes(2 * size_of_val(&ranges[..]))?;
                let (field, circle) = (view.fields.at(*field), Some(*circle));
                Kind::Keys(Keys {
                    field,
                    ranges,
                    circle,
                })
            }
            Clause::Missing { field } => Kind::Missing(&view.fields.at(*field).missing),
            Clause::VectorRange(range) => Kind::VectorRange(range),
            Clause::And { nodes, proximity } => {
                let plans = nodes.iter().map(plan).collect::<Result<_, _>>()?;
                Kind::And(plans, *proximity)
            }
            Clause::Or(nodes) => Kind::Or(nodes.iter().map(plan).collect::<Result<_, _>>()?),
            Clause::Not(node) => Kind::Not(Box::new(plan(node)?)),
            Clause::Optional(node) => Kind::Optional(Box::new(plan(node)?)),
        };
        let weight = node.weight;
        Ok(Plan { kind, weight })
    }

    /// Returns the parts whose matches count for this plan. The part of a negation does not.
    pub(super) fn parts(&self) -> &[Plan<'a>] {
        match &self.kind {
            Kind::And(plans, _) | Kind::Or(plans) => plans,
            Kind::Optional(plan) => std::slice::from_ref(plan),
            _ => &[],
        }
    }

    /// Returns the terms of a clause of words or tags.
    pub(super) fn terms(&self) -> Option<&[Term<'a>]> {
        match &self.kind {
            Kind::Words(terms) | Kind::Tags(terms) => Some(terms),
            _ => None,
        }
    }

    /// Returns true if the plan or one of its parts, at any depth, passes a test.
    pub(super) fn has(&self, test: fn(&Kind<'_>) -> bool) -> bool {
        test(&self.kind) || self.parts().iter().any(|it| it.has(test))
    }

    pub(super) fn has_words(&self) -> bool {
        self.has(|it| matches!(it, Kind::Words(_)))
    }
}

impl<'a> Term<'a> {
    pub(super) fn searched(&self) -> impl Iterator<Item = Postings<'a>> {
        let searched = self.lists.iter().filter(|it| it.is_searched);
        searched.map(|it| it.postings)
    }

    /// Returns true if no document can be in two lists.
    pub(super) fn is_in_one_field(&self) -> bool {
        self.lists.iter().all(|it| it.field == self.lists[0].field)
    }
}

impl<'a> Keys<'a> {
    /// Returns the ranks of the keys of each range in each segment.
    pub(super) fn spans(&self) -> impl Iterator<Item = (&'a Part, Range<usize>)> {
        self.field.terms.parts().iter().flat_map(|part| {
            self.ranges.iter().map(move |keys| {
                let start = part.seek(&keys.start().to_be_bytes(), part.ranks());
                // No number or place has the greatest key.
                let behind = keys.end().saturating_add(1).to_be_bytes();
                (part, start..part.seek(&behind, start..part.ranks().end))
            })
        })
    }

    pub(super) fn accepts(&self, key: u64) -> bool {
        match self.circle {
            Some(circle) => places::contains(circle, key),
            None => self.ranges.iter().any(|it| it.contains(&key)),
        }
    }

    /// Returns the steps of [`Keys::accepts`], with the way to its key.
    pub(super) fn test_steps(&self) -> usize {
        if self.circle.is_some() { 5 } else { 1 }
    }
}

/// Returns the terms of a pattern. With a language, an exact word brings its stem, both as a word and as a stem.
fn find_words<'a>(
    view: &'a View,
    pattern: &Pattern,
    fields: TextFields,
    language: Option<Language>,
    budget: &mut Budget,
) -> Result<Vec<Term<'a>>, Error> {
    budget.charge(view.fields.count() / 4)?;
    let all = view.definition.fields[..view.fields.count()]
        .iter()
        .enumerate();
    let sources = Vec::from_iter(all.filter_map(|(at, field)| {
        text_options(field).map(|options| Source {
            terms: &view.fields.at(at).terms,
            field: at as u32,
            weight: options.weight,
            is_searched: fields.contains(options.ordinal),
            is_stemmed: options.is_stemmed,
        })
    }));
    let (mut matcher, mut found) = (Matcher::new(pattern, false, budget)?, Found::default());
    let Some(word) = matcher.exact() else {
        for source in sources.iter().filter(|it| it.is_searched) {
            // The stems come before all words.
            found.expand(&mut matcher, *source, &[STEM_MARK + 1], budget)?;
        }
        let mut terms = found.into_terms(budget)?;
        for source in sources.iter().filter(|it| !it.is_searched) {
            for term in &mut terms {
                term.lists.extend(source.find(&term.text, budget)?);
            }
        }
        return Ok(terms);
    };
    if word.first() == Some(&STEM_MARK) {
        return Ok(Vec::new());
    }
    budget.charge(language.map_or(0, |_| 30))?;
    let stem = language.and_then(|it| words::stem(word, it));
    let marked = language.map(|_| [&[STEM_MARK], stem.as_deref().unwrap_or(word)].concat());
    for source in sources {
        let stemmed = Source {
            is_searched: source.is_searched && source.is_stemmed,
            ..source
        };
        found.look_up(word, source, budget)?;
        if let Some(stem) = &stem {
            found.look_up(stem, stemmed, budget)?;
        }
        if let Some(marked) = &marked {
            let weight = source.weight * STEM_FACTOR;
            found.look_up(marked, Source { weight, ..stemmed }, budget)?;
        }
    }
    found.into_terms(budget)
}

fn find_tags<'a>(
    view: &'a View,
    field: usize,
    patterns: &[Pattern],
    budget: &mut Budget,
) -> Result<Vec<Term<'a>>, Error> {
    let kind = &view.definition.fields[field].kind;
    let is_case_sensitive = matches!(kind, FieldKind::Tag(it) if it.is_case_sensitive);
    let source = Source {
        terms: &view.fields.at(field).terms,
        field: field as u32,
        weight: 1.0,
        is_searched: true,
        is_stemmed: false,
    };
    let mut found = Found::default();
    for pattern in patterns {
        let mut matcher = Matcher::new(pattern, is_case_sensitive, budget)?;
        match matcher.exact() {
            Some(tag) => found.look_up(tag, source, budget)?,
            // The empty tag only matches exactly.
            None => found.expand(&mut matcher, source, &[0], budget)?,
        }
    }
    found.into_terms(budget)
}

impl<'a> Source<'a> {
    /// Returns the lists of a term.
    fn find(self, text: &[u8], budget: &mut Budget) -> Result<SmallVec<List<'a>, 4>, Error> {
        budget.charge(1 + self.terms.parts().len() * (LOOKUP_STEPS + text.len() / 16))?;
        let lists = SmallVec::from_iter(self.terms.find(text).map(|it| self.list(it)));
        budget.charge_bytes(2 * size_of_val(&lists[..]))?;
        Ok(lists)
    }

    fn list(self, postings: Postings<'a>) -> List<'a> {
        List {
            postings,
            field: self.field,
            weight: whole_weight(self.weight),
            is_searched: self.is_searched,
        }
    }
}

/// The lists of one clause, each with its term.
#[derive(Default)]
struct Found<'a>(Vec<(Cow<'a, [u8]>, List<'a>)>);

impl<'a> Found<'a> {
    /// The memory of a list here and in its term.
    const LIST_BYTES: usize = 3 * size_of::<Term<'_>>();

    fn look_up(
        &mut self,
        text: &[u8],
        source: Source<'a>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        for list in source.find(text, budget)? {
            budget.charge_bytes(Found::LIST_BYTES + text.len())?;
            self.0.push((text.to_vec().into(), list));
        }
        Ok(())
    }

    /// Adds the matching terms from `least` on.
    fn expand(
        &mut self,
        matcher: &mut Matcher,
        source: Source<'a>,
        least: &[u8],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        for part in source.terms.parts() {
            matcher.expand(part, least, budget, &mut |rank, budget| {
                budget.charge_bytes(Found::LIST_BYTES)?;
                self.0
                    .push((part.term(rank).into(), source.list(part.postings(rank))));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Keeps the terms that a searched field has.
    fn into_terms(mut self, budget: &mut Budget) -> Result<Vec<Term<'a>>, Error> {
        budget.charge(self.0.len() * 6)?;
        self.0.sort_by(|left, right| left.0.cmp(&right.0));
        let mut terms = Vec::<Term<'a>>::new();
        for (text, list) in self.0 {
            match terms.last_mut().filter(|it| it.text == text) {
                // Several patterns can find the same tag.
                Some(term) if term.lists.iter().any(|it| it.postings.is(&list.postings)) => {}
                Some(term) => term.lists.push(list),
                None => terms.push(Term {
                    text,
                    lists: [list].into(),
                    idf: OnceCell::new(),
                }),
            }
        }
        terms.retain(|it| it.searched().next().is_some());
        Ok(terms)
    }
}
