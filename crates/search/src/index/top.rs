//! Finds the first matches of an FT.SEARCH in a heap, and makes their rows.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::load::Pairs;
use super::{Match, Matches, Scope, View};
use crate::hits::{Content, Hits, Origin, Row, Search, Sort, SortKey, SortValue};
use crate::{Budget, Error};

/// A match that orders like its row in [`Search::order`].
struct Ranked<'a> {
    of: Match,
    view: &'a View,
    value: SortValue,
    /// The charge for `value`.
    value_bytes: usize,
    sort: &'a Option<Sort>,
}

impl View {
    /// Returns this index's share of an FT.SEARCH.
    pub(crate) fn search(
        &self,
        search: &Search,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Hits, Error> {
        let matches = self.matches(&search.query, scope, false, budget)?;
        let best = matches.best(search, budget)?;
        budget.charge_bytes(best.len() * size_of::<Row>())?;
        let mut rows = Vec::with_capacity(best.len());
        for ranked in best {
            rows.push(matches.row(search, ranked, budget)?);
        }
        let total = matches.count();
        Ok(Hits { total, rows })
    }
}

impl<'a> Matches<'a> {
    /// Returns the first [`Search::rows_max`] matches in their order.
    fn best(&self, search: &'a Search, budget: &mut Budget) -> Result<Vec<Ranked<'a>>, Error> {
        let count = search.rows_max().min(self.count() as usize);
        let Some(sort) = search.sort.filter(|_| count > 0) else {
            let highest = match count {
                0 => Vec::new(),
                _ => self.highest(count, search.count > 0, budget)?,
            };
            return self.sort(search, &mut highest.into_iter(), count, budget);
        };
        let mut best = match self.first_candidates(sort, count, budget)? {
            Some(candidates) => self.sort(search, &mut candidates.into_iter(), count, budget)?,
            None => self.sort(search, &mut self.unordered(), count, budget)?,
        };
        if search.with_scores && search.count > 0 {
            let scored = self.scored(&best.iter().map(|it| it.of.number).collect(), budget)?;
            for it in &mut best {
                it.of = scored[scored.partition_point(|other| other.number < it.of.number)];
            }
        }
        Ok(best)
    }

    /// Returns the first `count` candidates in their order.
    fn sort(
        &self,
        search: &'a Search,
        candidates: &mut dyn Iterator<Item = Match>,
        count: usize,
        budget: &mut Budget,
    ) -> Result<Vec<Ranked<'a>>, Error> {
        budget.charge_bytes(count * size_of::<Ranked<'_>>())?;
        let (mut heap, heap_steps) = (
            BinaryHeap::with_capacity(count),
            1 + count.max(1).ilog2() as usize,
        );
        budget.charge(count * heap_steps)?;
        for of in candidates {
            // In the worst order, each passes through the heap.
            budget.charge(heap_steps.div_ceil(2))?;
            let left = budget.bytes_left();
            let value = match search.sort.map(|it| it.key) {
                None => SortValue::Missing,
                Some(SortKey::Field(position)) => self.sort_value(of, position, budget)?,
                Some(SortKey::Distance(position)) => {
                    (self.distance(of, position)).map_or(SortValue::Missing, SortValue::Number)
                }
            };
            let mut ranked = Ranked {
                of,
                view: self.view,
                value,
                value_bytes: (left - budget.bytes_left()) as usize,
                sort: &search.sort,
            };
            if heap.len() < count {
                heap.push(ranked);
                continue;
            }
            if let Some(mut last) = heap.peek_mut().filter(|it| ranked < **it) {
                std::mem::swap(&mut *last, &mut ranked);
            }
            budget.release_bytes(ranked.value_bytes);
        }
        Ok(heap.into_sorted_vec())
    }

    fn row(&self, search: &Search, ranked: Ranked<'_>, budget: &mut Budget) -> Result<Row, Error> {
        let (of, key) = (ranked.of, self.document(ranked.of).key());
        budget.charge(4 + key.len() / 32)?;
        budget.charge_bytes(key.len())?;
        let fields = match &search.content {
            Content::Nothing => Vec::new(),
            Content::Everything => self.everything(search, &ranked, budget)?,
            Content::Chosen(chosen) => {
                let mut fields = Vec::new();
                for it in chosen {
                    budget.charge(1)?;
                    let value = match &it.origin {
                        Origin::Distance(position) => {
                            self.distance(of, *position).map(distance_text)
                        }
                        Origin::Key => Some(key.to_vec()),
                        Origin::Path(path) => self.load_text(of, path, budget)?,
                        Origin::Field(position) => self.load_text(
                            of,
                            &self.view.definition.fields[*position].path,
                            budget,
                        )?,
                    };
                    push_field(&mut fields, &it.name, value, budget)?;
                }
                fields
            }
        };
        let nearest = search.query.nearest.as_ref();
        let distance = nearest.and_then(|it| self.distance(of, it.distance));
        Ok(Row {
            key: key.to_vec(),
            version: *self.view.versions.at(of.number),
            score: of.score,
            distance: distance.unwrap_or(0.0),
            sort_value: ranked.value,
            fields,
        })
    }

    /// Returns the distances, the field of SORTBY, and the document's fields.
    fn everything(
        &self,
        search: &Search,
        ranked: &Ranked<'_>,
        budget: &mut Budget,
    ) -> Result<Pairs, Error> {
        let (of, mut fields) = (ranked.of, Vec::new());
        for (position, name) in search.query.distance_names.iter().enumerate() {
            push_field(
                &mut fields,
                name,
                self.distance(of, position).map(distance_text),
                budget,
            )?;
        }
        if let Some(SortKey::Field(position)) = search.sort.map(|it| it.key) {
            let field = &self.view.definition.fields[position];
            let is_shown = !self.view.definition.hides(&field.name);
            let value = self
                .load_text(of, &field.path, budget)?
                .filter(|_| is_shown);
            push_field(&mut fields, &field.name, value, budget)?;
        }
        let mut own = self.load_all(of, budget)?;
        budget.charge(own.len() * fields.len() / 4)?;
        own.retain(|own| fields.iter().all(|it| it.0 != own.0));
        fields.append(&mut own);
        Ok(fields)
    }
}

fn push_field(
    fields: &mut Vec<(Vec<u8>, Vec<u8>)>,
    name: &[u8],
    value: Option<Vec<u8>>,
    budget: &mut Budget,
) -> Result<(), Error> {
    budget.charge(1)?;
    if let Some(value) = value {
        budget.charge(4 + name.len() / 32)?;
        budget.charge_bytes(128 + name.len())?;
        fields.push((name.to_vec(), value));
    }
    Ok(())
}

/// Prints twelve significant digits, as RediSearch does.
fn distance_text(distance: f64) -> Vec<u8> {
    let rounded = format!("{distance:.11e}").parse().unwrap_or(distance);
    resp::format_double(rounded).into_bytes()
}

impl Ord for Ranked<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_age = || self.view.cmp_age(self.of.number, other.of.number);
        match self.sort {
            None => other.of.score.total_cmp(&self.of.score).then_with(by_age),
            Some(Sort {
                is_descending: false,
                ..
            }) => self.value.order(&other.value, false).then_with(by_age),
            Some(_) => (self.value.order(&other.value, true)).then_with(|| by_age().reverse()),
        }
    }
}

impl PartialOrd for Ranked<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.of.number == other.of.number
    }
}

impl Eq for Ranked<'_> {}
