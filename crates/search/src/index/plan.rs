//! A query's tree, with its terms looked up in one index.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;

use super::column::{Column, number_key};
use super::fields::{text_options, whole_weight};
use super::patterns::Matcher;
use super::terms::Postings;
use super::{Index, places, words};
use crate::query::{Circle, Clause, Node, Pattern, Proximity, TextFields, VectorRange};
use crate::schema::{FieldKind, Language};
use crate::{Budget, Error};

/// The steps for finding a term in a large map.
const LOOKUP_STEPS: usize = 12;

/// A stem counts less than its word in a field with a great weight.
const STEM_FACTOR: f64 = 0.2;

pub(super) struct Plan<'a> {
    pub(super) kind: Kind<'a>,
    pub(super) weight: f64,
}

pub(super) enum Kind<'a> {
    All,
    /// Ordered by `is_stem` and text, and distinct.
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

/// A word, a stem or a tag that at least one field has.
pub(super) struct Term<'a> {
    pub(super) is_stem: bool,
    pub(super) text: Cow<'a, [u8]>,
    pub(super) lists: Vec<List<'a>>,
}

/// The documents that have a term in one field.
pub(super) struct List<'a> {
    pub(super) postings: &'a Postings,
    pub(super) field: usize,
    /// The factor of the counts.
    pub(super) weight: u32,
    /// False if the query does not search the field. The list then only adds to scores, as in RediSearch.
    pub(super) is_searched: bool,
}

/// A condition on numbers or places.
pub(super) struct Keys<'a> {
    pub(super) column: &'a Column,
    /// They hold all keys that match. None is empty.
    pub(super) ranges: Vec<RangeInclusive<u64>>,
    pub(super) circle: Option<Circle>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        index: &'a Index,
        node: &'a Node,
        language: Language,
        budget: &mut Budget,
    ) -> Result<Plan<'a>, Error> {
        budget.charge(2)?;
        budget.charge_bytes(2 * size_of::<Plan<'_>>())?;
        let mut plan = |node| Plan::new(index, node, language, budget);
        let kind = match &node.clause {
            Clause::All => Kind::All,
            Clause::Nothing => Kind::Tags(Vec::new()),
            Clause::Text {
                pattern,
                fields,
                is_stemmed,
            } => {
                let language = is_stemmed.then_some(language);
                Kind::Words(find_words(index, pattern, *fields, language, budget)?)
            }
            Clause::Tag { field, patterns } => {
                Kind::Tags(find_tags(index, *field, patterns, budget)?)
            }
            Clause::Numeric { field, range } => {
                let keys = number_key(range.min)..=number_key(range.max);
                Kind::Keys(Keys {
                    column: &index.fields.at(*field).column,
                    ranges: Vec::from_iter((!keys.is_empty()).then_some(keys)),
                    circle: None,
                })
            }
            Clause::Geo { field, circle } => {
                let mut ranges = places::ranges(*circle);
                ranges.retain(|it| !it.is_empty());
                budget.charge(10 + ranges.len())?;
                budget.charge_bytes(2 * size_of_val(&ranges[..]))?;
                let (column, circle) = (&index.fields.at(*field).column, Some(*circle));
                Kind::Keys(Keys {
                    column,
                    ranges,
                    circle,
                })
            }
            Clause::Missing { field } => Kind::Missing(&index.fields.at(*field).missing),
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

    /// Returns true if the plan or one of its parts, at any depth, passes a test.
    pub(super) fn has(&self, test: fn(&Kind<'_>) -> bool) -> bool {
        test(&self.kind) || self.parts().iter().any(|it| it.has(test))
    }

    pub(super) fn has_words(&self) -> bool {
        self.has(|it| matches!(it, Kind::Words(_)))
    }
}

impl Term<'_> {
    pub(super) fn searched(&self) -> impl Iterator<Item = &List<'_>> {
        self.lists.iter().filter(|it| it.is_searched)
    }
}

impl Keys<'_> {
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
    index: &'a Index,
    pattern: &Pattern,
    fields: TextFields,
    language: Option<Language>,
    budget: &mut Budget,
) -> Result<Vec<Term<'a>>, Error> {
    budget.charge(index.definition.fields.len() / 4)?;
    let texts = index.definition.fields.iter().enumerate();
    let texts = Vec::from_iter(texts.filter_map(|(at, it)| Some((at, text_options(it)?))));
    let mut matcher = Matcher::new(pattern, false, budget)?;
    // Each is a text, true for a stem, and true if it only matches in stemmed fields.
    let mut wanted: Vec<(Cow<'a, [u8]>, bool, bool)> = Vec::new();
    if let Some(word) = matcher.exact() {
        wanted.push((word.to_vec().into(), false, false));
        if let Some(language) = language {
            budget.charge(30)?;
            let stem = words::stem(word, language);
            wanted.extend(stem.clone().map(|it| (it.into(), false, true)));
            wanted.push((stem.unwrap_or_else(|| word.to_vec()).into(), true, true));
        }
    } else {
        let mut found = Vec::new();
        for (field, _) in texts.iter().filter(|it| fields.contains(it.1.ordinal)) {
            matcher.expand(&index.fields.at(*field).terms, &mut found, budget)?;
        }
        budget.charge(found.len() * 4)?;
        budget.charge_bytes(found.len() * size_of::<Term<'_>>())?;
        wanted.extend(found.into_iter().map(|it| (it.into(), false, false)));
    }
    wanted.sort_by(|left, right| (left.1, &left.0).cmp(&(right.1, &right.0)));
    wanted.dedup();
    let mut terms = Vec::new();
    for (text, is_stem, needs_stemming) in wanted {
        budget.charge(texts.len() * (LOOKUP_STEPS + text.len() / 16))?;
        let lists = texts.iter().filter_map(|&(field, options)| {
            let (terms, weight) = match is_stem {
                true => (&index.fields.at(field).stems, options.weight * STEM_FACTOR),
                false => (&index.fields.at(field).terms, options.weight),
            };
            Some(List {
                postings: terms.find(&text)?,
                field,
                weight: whole_weight(weight),
                is_searched: fields.contains(options.ordinal)
                    && (options.is_stemmed || !needs_stemming),
            })
        });
        let lists = lists.collect();
        push_term(
            &mut terms,
            Term {
                is_stem,
                text,
                lists,
            },
            budget,
        )?;
    }
    Ok(terms)
}

fn find_tags<'a>(
    index: &'a Index,
    field: usize,
    patterns: &[Pattern],
    budget: &mut Budget,
) -> Result<Vec<Term<'a>>, Error> {
    let kind = &index.definition.fields[field].kind;
    let is_case_sensitive = matches!(kind, FieldKind::Tag(it) if it.is_case_sensitive);
    let (tags, mut wanted) = (&index.fields.at(field).terms, Vec::<Cow<'a, [u8]>>::new());
    for pattern in patterns {
        let (mut matcher, mut found) = (Matcher::new(pattern, is_case_sensitive, budget)?, vec![]);
        match matcher.exact() {
            Some(tag) => wanted.push(tag.to_vec().into()),
            None => matcher.expand(tags, &mut found, budget)?,
        }
        budget.charge(4 + found.len() * 4)?;
        budget.charge_bytes((1 + found.len()) * size_of::<Term<'_>>())?;
        wanted.extend(found.into_iter().map(Cow::Borrowed));
    }
    wanted.sort();
    wanted.dedup();
    let mut terms = Vec::new();
    for text in wanted {
        budget.charge(LOOKUP_STEPS + text.len() / 16)?;
        let (weight, is_searched, is_stem) = (1, true, false);
        let list = (tags.find(&text)).map(|postings| List {
            postings,
            field,
            weight,
            is_searched,
        });
        let lists = Vec::from_iter(list);
        push_term(
            &mut terms,
            Term {
                is_stem,
                text,
                lists,
            },
            budget,
        )?;
    }
    Ok(terms)
}

/// Keeps a term if a searched field has it.
fn push_term<'a>(
    terms: &mut Vec<Term<'a>>,
    term: Term<'a>,
    budget: &mut Budget,
) -> Result<(), Error> {
    if term.searched().next().is_some() {
        let list_bytes = term.lists.capacity() * size_of::<List<'_>>();
        budget.charge_bytes(2 * size_of::<Term<'_>>() + list_bytes)?;
        terms.push(term);
    }
    Ok(())
}
