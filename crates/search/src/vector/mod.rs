//! A field of vectors, with queries for the nearest documents and for those within a radius.
//!
//! The field keeps a *code* for each vector: one byte a dimension, and a bound on the rounding
//! error. A query compares the codes that pass its filter, and rereads only the originals that the
//! bounds cannot rule out. So its answer is exact.
//!
//! A large `HNSW` field also has *partitions*, which choose the codes that a query compares. They
//! can miss a neighbour, but every reported distance is exact. [`VectorField::tend`] builds them,
//! and builds them anew once the field has changed much. Meanwhile the old ones answer.

mod element;
mod shape;

mod code;
mod distance;
mod kernels;
mod shortlist;
mod store;

mod centroids;
mod list;
mod partitions;
mod space;

use roaring::RoaringBitmap;

use self::centroids::Training;
pub use self::element::ElementType;
pub(crate) use self::list::Filter;
use self::partitions::Partitions;
pub use self::shape::{DIMENSION_MAX, Metric, Shape};
use self::shortlist::Shortlist;
pub use self::shortlist::{Neighbour, Originals};
use self::store::{Row, Store};
use crate::{Budget, Error};

/// An `HNSW` field gets partitions at this many vectors, and loses them below half as many.
const LARGE_COUNT: usize = 10_000;
/// The passes over a vector that put it into its partitions, apart from ranking the centroids.
const PLACING_PASSES: usize = 48;
/// The `EPSILON` up to which a range query has the field's effort. This is RediSearch's default.
const PLAIN_EPSILON: f64 = 0.01;
/// An insert is charged for this many centroids, so its charge does not depend on the node.
const CHARGED_CENTROID_COUNT: usize = 1024;
/// The most bytes that a query needs for each dimension.
const QUERY_BYTES: usize = 64;

/// The part of a query that both kinds share.
#[derive(Clone, Copy, Debug)]
pub struct Probe<'a> {
    /// One vector.
    pub blob: &'a [u8],
    /// The documents that may be found. It may name documents without a vector.
    pub filter: Option<&'a RoaringBitmap>,
    /// `EF_RUNTIME` of the query, or else of the field. RediSearch's default is 10.
    pub effort: usize,
}

impl Probe<'_> {
    /// Raises the effort with the square root of a range's `EPSILON`.
    pub(crate) fn widened(self, epsilon: f64) -> Self {
        let factor = (epsilon / PLAIN_EPSILON).max(1.0).sqrt();
        let effort = (self.effort as f64 * factor) as usize;
        Probe { effort, ..self }
    }
}

/// The vectors of one field. Its memory grows with the highest document number.
#[derive(Debug)]
pub struct VectorField {
    shape: Shape,
    store: Store,
    /// Finished partitions, which have every vector.
    partitions: Option<Box<Partitions>>,
    build: Option<Build>,
    /// The vectors at the start of the last build, and the inserts since then.
    built_count: usize,
    insert_count: usize,
    /// [`LARGE_COUNT`], except in tests.
    large_count: usize,
}

/// The next partitions.
#[derive(Debug)]
enum Build {
    Training(Box<Training>),
    Filling(Box<Partitions>),
}

impl VectorField {
    /// # Panics
    /// If the dimension is out of range.
    pub fn new(shape: Shape) -> VectorField {
        assert!((1..=DIMENSION_MAX).contains(&shape.dimension), "{shape:?}");
        VectorField {
            shape,
            store: Store::new(shape.width()),
            partitions: None,
            build: None,
            built_count: 0,
            insert_count: 0,
            large_count: LARGE_COUNT,
        }
    }

    /// Adds the vectors in `blobs`, which follow each other, to those of the document.
    ///
    /// # Errors
    /// Fails without a change if [`ElementType::check`] fails for one, or the budget is used up.
    pub fn insert(
        &mut self,
        document: u32,
        blobs: &[u8],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (shape, width) = (self.shape, self.shape.width());
        let count = blobs.len().div_ceil(shape.blob_size());
        let (mut steps, mut bytes) = (4 * shape.pass_steps(), width + size_of::<Row>());
        if shape.is_approximate {
            steps += self.placing_steps(CHARGED_CENTROID_COUNT);
            bytes += Partitions::vector_bytes(shape);
        }
        budget.charge(count.saturating_mul(steps))?;
        budget.charge_bytes(count.saturating_mul(bytes))?;
        for blob in blobs.chunks(shape.blob_size()) {
            shape.element_type.check(blob, shape.dimension)?;
        }
        if count > Store::COUNT_MAX - self.store.count() {
            return Err(Error::invalid("Could not add vector: the field is full"));
        }
        let mut numbers = vec![0.0; width];
        for blob in blobs.chunks(shape.blob_size()) {
            distance::decode(shape, blob, &mut numbers);
            self.store
                .push(document, &numbers, shape.metric == Metric::Cosine);
            if let Some(partitions) = &mut self.partitions {
                partitions.push(&self.store);
            }
        }
        self.insert_count = self.insert_count.saturating_add(count);
        Ok(())
    }

    /// Removes all vectors of the document, if it has any.
    pub fn remove(&mut self, document: u32) {
        while let Some(slot) = self.store.pop(document) {
            if let Some(partitions) = &mut self.partitions {
                partitions.pop(&self.store, slot);
            }
            if let Some(Build::Filling(partitions)) = &mut self.build {
                partitions.pop(&self.store, slot);
            }
        }
        if self.store.count() < self.large_count / 2 {
            (self.partitions, self.build) = (None, None);
        }
    }

    /// Returns a field that shares the vectors of this one, and only answers queries.
    pub(crate) fn share(&self) -> VectorField {
        VectorField {
            store: self.store.clone(),
            partitions: self.partitions.as_ref().map(|it| Box::new(it.share())),
            build: None,
            ..*self
        }
    }

    /// Frees the room for numbers that no document has any more.
    pub(crate) fn truncate(&mut self, slot_count: usize) {
        self.store.truncate(slot_count);
    }

    /// Does about `steps` of the work that only makes queries faster. Returns true if more remains.
    pub fn tend(&mut self, steps: u64) -> bool {
        let mut taken = 0;
        while self.has_work() {
            if taken >= steps {
                return true;
            }
            taken += self.build_step() as u64;
        }
        false
    }

    /// Returns the `count` nearest documents, ordered by distance and number. All that tie with the
    /// last one follow it, so that the caller can choose among them.
    ///
    /// # Errors
    /// Fails if the probe's blob is no vector of this field, or the budget is used up.
    pub fn nearest(
        &self,
        probe: Probe<'_>,
        count: usize,
        originals: &mut Originals<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        self.nearest_passing(probe, None, count, originals, budget)
    }

    /// Like [`VectorField::nearest`], but a `wide` filter can replace that of the probe.
    /// More than [`VectorField::few_count`] documents must pass it.
    pub(crate) fn nearest_passing(
        &self,
        probe: Probe<'_>,
        wide: Option<&dyn Filter>,
        count: usize,
        originals: &mut Originals<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        let radius = if count == 0 {
            f64::NEG_INFINITY
        } else {
            f64::INFINITY
        };
        self.search(probe, wide, Some(count), radius, originals, budget)
    }

    /// Returns the documents at a distance of at most `radius`, ordered by distance and number.
    ///
    /// # Errors
    /// Fails like [`VectorField::nearest`].
    pub fn within(
        &self,
        probe: Probe<'_>,
        radius: f64,
        originals: &mut Originals<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        self.search(probe, None, None, radius, originals, budget)
    }

    pub fn vector_count(&self) -> usize {
        self.store.count()
    }

    /// Returns the field's memory, in constant time.
    pub fn bytes(&self) -> usize {
        let build = match &self.build {
            Some(Build::Training(training)) => training.bytes(),
            Some(Build::Filling(partitions)) => partitions.bytes(),
            None => 0,
        };
        self.store.bytes() + self.partitions.as_ref().map_or(0, |it| it.bytes()) + build
    }

    /// Returns a word for FT.INFO: `exact`, or `partitions`.
    pub fn method(&self) -> &'static str {
        match self.partitions {
            Some(_) => "partitions",
            None => "exact",
        }
    }

    /// Returns the most documents of a filter that a query compares one by one, because the partitions would save little.
    /// Returns `None` if it does so for any filter.
    pub(crate) fn few_count(&self, effort: usize) -> Option<u64> {
        let count = self.store.count() as u64;
        let least = (effort.max(1) as u64).saturating_mul(5 * count.isqrt());
        // The partitions would pass about `least * count / passing` vectors, each for a quarter of a code.
        (self.partitions.is_some() && count > least).then(|| least.max((least * count / 4).isqrt()))
    }

    /// Returns true if the field is large enough for partitions, and has none yet.
    pub(crate) fn lacks_partitions(&self) -> bool {
        self.partitions.is_none() && self.has_work()
    }

    /// Returns true if [`VectorField::tend`] has work.
    pub(crate) fn has_work(&self) -> bool {
        self.build.is_some() || self.needs_build()
    }

    fn needs_build(&self) -> bool {
        let count = self.store.count();
        // Each insert thus pays for a constant share of a build, and so does each removal.
        let is_stale = self.insert_count > self.built_count || count < self.built_count / 2;
        self.shape.is_approximate
            && count >= self.large_count
            && (self.partitions.is_none() || is_stale)
    }

    /// Returns the steps that it took.
    fn build_step(&mut self) -> usize {
        let (build, centroid_count) = match self.build.take() {
            None => {
                (self.built_count, self.insert_count) = (self.store.count(), 0);
                self.build = Some(Build::Training(Box::new(Training::new(
                    &self.store,
                    self.shape.width(),
                ))));
                return space::SAMPLE_COUNT * self.placing_steps(0) / 4;
            }
            Some(Build::Training(mut training)) => {
                let count = training.centroids.count();
                match training.step(&self.store) {
                    true => (Build::Training(training), count),
                    false => (
                        Build::Filling(Box::new(Partitions::new(self.shape, training.centroids))),
                        count,
                    ),
                }
            }
            Some(Build::Filling(partitions)) if partitions.count() == self.store.count() => {
                self.partitions = Some(partitions);
                return 1;
            }
            Some(Build::Filling(mut partitions)) => {
                partitions.push(&self.store);
                let count = partitions.centroid_count();
                (Build::Filling(partitions), count)
            }
        };
        self.build = Some(build);
        self.placing_steps(centroid_count)
    }

    fn placing_steps(&self, centroid_count: usize) -> usize {
        // A ranking estimates all centroids, and measures few.
        let measured_count = centroid_count.min(2 * centroids::BATCH_COUNT);
        let ranking_steps = self.shape.code_steps(centroid_count / 4 + measured_count);
        ranking_steps + PLACING_PASSES * self.shape.pass_steps()
    }

    fn search(
        &self,
        probe: Probe<'_>,
        wide: Option<&dyn Filter>,
        count: Option<usize>,
        radius: f64,
        originals: &mut Originals<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        let shape = self.shape;
        // Partitions need a ranking of the centroids, and at most a bit for each offered vector.
        let partition_bytes = (self.partitions.as_ref()).map_or(0, |it| {
            it.centroid_count() * 3 * size_of::<Neighbour>() + self.store.count() / 8
        });
        let bytes = shape.width() * QUERY_BYTES + partition_bytes;
        budget.charge(4 * shape.pass_steps())?;
        budget.charge_bytes(bytes)?;
        shape.element_type.check(probe.blob, shape.dimension)?;
        let mut shortlist = Shortlist::new(shape, &self.store, probe.blob, count, radius);
        let has_many = self
            .few_count(probe.effort)
            .is_some_and(|few| probe.filter.is_none_or(|it| it.len() > few));
        assert!(
            has_many || wide.is_none(),
            "only partitions test a wide filter"
        );
        match (&self.partitions, probe.filter) {
            (Some(partitions), filter) if has_many => {
                let filter = wide.or(filter.map(|it| it as &dyn Filter));
                partitions.search(&mut shortlist, filter, probe.effort, budget)?;
            }
            (_, Some(filter)) => shortlist.offer_documents(filter, budget)?,
            (_, None) => shortlist.offer_all(budget)?,
        }
        let found = shortlist.finish(originals, budget)?;
        budget.release_bytes(bytes);
        Ok(found)
    }
}

#[cfg(test)]
mod tests;
