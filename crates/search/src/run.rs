//! Runs each kind of request on an index.

use resp::Encoder;

use crate::aggregate::{Aggregation, Match, Pipeline, Place, Rows, Sink, visit_in_order};
use crate::{Budget, Cursor, Error, Index, Part, Request, Scope};

impl Index {
    /// Runs a query on one of several shards. The caller has called [`Index::expire`] with its time.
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
    /// The reply is that of [`Index::run`] and [`Request::finish`], but an aggregation holds only its result.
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
        let query = &aggregation.query;
        let matches = self.matches(query, scope, aggregation.needs_scores(), budget)?;
        let (mut rows, mut distances) = (Rows::default(), Vec::new());
        for of in matches.unordered() {
            budget.charge(1 + query.distance_names.len())?;
            distances.clear();
            distances.extend((0..query.distance_names.len()).map(|it| matches.distance(of, it)));
            let found = Match {
                document: &**matches.document(of),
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
        let query = &aggregation.query;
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
            distances.clear();
            distances.extend((0..query.distance_names.len()).map(|it| matches.distance(of, it)));
            let found = Match {
                document: &**matches.document(of),
                time_ms: scope.time_ms,
                score: of.score,
                distances: &distances,
            };
            pipeline.add(matches.document(of), &found, budget)
        })?;
        end(pipeline, budget)
    }
}
