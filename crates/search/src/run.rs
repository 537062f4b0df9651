//! Runs each kind of request on a view of an index.

use std::borrow::Cow;
use std::collections::BTreeMap;

use resp::Encoder;

use crate::aggregate::{Aggregation, Match, Pipeline, Place, Rows, Sink, visit_in_order};
use crate::hits::{Search, SortValue};
use crate::query::Query;
use crate::{Budget, Cursor, Error, Part, Request, Scope, View};

/// The matches of an aggregation.
struct Wanted<'a> {
    query: Cow<'a, Query>,
    /// The text's score and the vector's distance for each key of FT.HYBRID.
    ranked: BTreeMap<Vec<u8>, [Option<f64>; 2]>,
}

impl Wanted<'_> {
    /// Replaces the distances by those of a document. `distance` returns those of the query.
    fn fill(
        &self,
        distances: &mut Vec<Option<f64>>,
        key: &[u8],
        distance: impl Fn(usize) -> Option<f64>,
    ) {
        distances.clear();
        distances.extend((0..self.query.distance_names.len()).map(distance));
        distances.extend(self.ranked.get(key).into_iter().flatten());
    }
}

impl View {
    /// Runs a query on one of several shards. The index has had [`expire`](crate::Index::expire) with its time.
    ///
    /// # Errors
    /// Fails if the budget is used up, or a vector of the query has no distances.
    pub fn run(
        &self,
        request: &Request,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Part, Error> {
        match request {
            Request::Search(search) => self.search(search, scope, budget).map(Part::Hits),
            Request::Aggregate(it) => self.aggregate(it, scope, budget).map(Part::Rows),
        }
    }

    /// Runs a query on the only shard, and writes the reply. With WITHCURSOR, returns the rows instead.
    ///
    /// The reply is that of [`View::run`] and [`Request::finish`], but an aggregation holds only its result.
    ///
    /// # Errors
    /// Fails like those, and then writes nothing.
    pub fn answer(
        &self,
        request: &Request,
        scope: Scope<'_>,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<Option<Cursor>, Error> {
        let Request::Aggregate(aggregation) = request else {
            let part = self.run(request, scope, budget)?;
            return request.finish(vec![part], budget, out);
        };
        let pipeline = aggregation.to_client(out.protocol());
        self.stream(aggregation, pipeline, scope, budget, |pipeline, budget| {
            pipeline.reply(budget, out)
        })
    }

    /// Returns one shard's rows.
    fn aggregate(
        &self,
        aggregation: &Aggregation,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Rows, Error> {
        if let Some(pipeline) = aggregation.to_node() {
            return self.stream(aggregation, pipeline, scope, budget, |it, budget| {
                it.share(budget)
            });
        }
        let wanted = self.wanted(aggregation, scope, budget)?;
        let query = &*wanted.query;
        let matches = self.matches(query, scope, aggregation.needs_scores(), budget)?;
        let (mut rows, mut distances) = (Rows::default(), Vec::new());
        for of in matches.unordered() {
            budget.charge(1 + query.distance_names.len())?;
            let document = matches.document(of);
            wanted.fill(&mut distances, document.key(), |it| {
                matches.distance(of, it)
            });
            let found = Match {
                document: &**document,
                time_ms: scope.time_ms,
                score: of.score,
                distances: &distances,
            };
            aggregation.load(&found, &mut rows, budget)?;
        }
        Ok(rows)
    }

    /// Adds the matches to a pipeline in their order, and then calls `end`.
    fn stream<S: Sink, R>(
        &self,
        aggregation: &Aggregation,
        pipeline: Pipeline<'_, S>,
        scope: Scope<'_>,
        budget: &mut Budget,
        end: impl FnOnce(Pipeline<'_, S>, &mut Budget) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let wanted = self.wanted(aggregation, scope, budget)?;
        let query = &*wanted.query;
        let matches = self.matches(query, scope, aggregation.needs_scores(), budget)?;
        let (mut pipeline, mut distances): (Pipeline<'_, S>, _) = (pipeline, Vec::new());
        let placed = |of| {
            let (document, nearest) = (matches.document(of), query.nearest.as_ref());
            let distance = nearest.and_then(|it| matches.distance(of, it.distance));
            let place = Place {
                distance: distance.unwrap_or(0.0),
                version: document.version(),
                key: document.key(),
            };
            (place, of)
        };
        let all = || matches.unordered().map(placed);
        let count = pipeline.wanted_of(matches.count() as usize);
        visit_in_order(all, count, budget, |of, budget| {
            budget.charge(1 + query.distance_names.len())?;
            let document = matches.document(of);
            wanted.fill(&mut distances, document.key(), |it| {
                matches.distance(of, it)
            });
            let found = Match {
                document: &**document,
                time_ms: scope.time_ms,
                score: of.score,
                distances: &distances,
            };
            pipeline.add(document, &found, budget)
        })?;
        end(pipeline, budget)
    }

    /// Runs the two searches of FT.HYBRID, if it is one, and returns a query for the keys that they have found.
    fn wanted<'a>(
        &self,
        aggregation: &'a Aggregation,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Wanted<'a>, Error> {
        let mut query = Cow::Borrowed(&aggregation.query);
        let mut ranked = BTreeMap::<_, [Option<f64>; 2]>::new();
        let sides: &[Search] = aggregation.sides.as_deref().map_or(&[], |it| it);
        for (position, side) in sides.iter().enumerate() {
            for row in self.search(side, scope, budget)?.rows {
                budget.charge(32 + row.key.len() / 4)?;
                budget.charge_bytes(160 + row.key.len())?;
                ranked.entry(row.key).or_default()[position] = Some(match row.sort_value {
                    SortValue::Number(distance) => distance,
                    _ => row.score,
                });
            }
        }
        if !sides.is_empty() {
            query.to_mut().keys = Some(ranked.keys().cloned().collect());
        }
        Ok(Wanted { query, ranked })
    }
}
