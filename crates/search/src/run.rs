//! Runs each kind of request on an index.

use crate::aggregate::{Aggregation, Match, Rows};
use crate::{Budget, Error, Index, Part, Request, Scope};

impl Index {
    /// Runs a query. The caller has called [`Index::expire`] with its time.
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

    fn aggregate(
        &self,
        aggregation: &Aggregation,
        scope: Scope<'_>,
        budget: &mut Budget,
    ) -> Result<Rows, Error> {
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
}
