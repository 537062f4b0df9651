//! A field of vectors, with queries for the nearest documents and for those within a radius.

mod element;

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

pub use self::element::ElementType;
use crate::{Budget, Error};

/// The largest `DIM` of a field.
pub const DIMENSION_MAX: usize = 32_768;

/// The definition of a distance, as in RediSearch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    Ip,
    /// One minus the cosine. The zero vector has the distance 1 from every vector.
    Cosine,
}

impl Metric {
    pub const ALL: [Metric; 3] = [Metric::L2, Metric::Ip, Metric::Cosine];

    pub fn parse(name: &[u8]) -> Option<Metric> {
        (Self::ALL.into_iter()).find(|it| name.eq_ignore_ascii_case(it.name().as_bytes()))
    }

    pub fn name(self) -> &'static str {
        match self {
            Metric::L2 => "L2",
            Metric::Ip => "IP",
            Metric::Cosine => "COSINE",
        }
    }
}

/// The part of a field's definition that decides its answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    pub element_type: ElementType,
    /// From 1 to [`DIMENSION_MAX`].
    pub dimension: usize,
    pub metric: Metric,
    /// True for `HNSW`, which allows approximate neighbours once the field is large.
    pub is_approximate: bool,
}

impl Shape {
    /// Returns the bytes of one vector.
    pub fn blob_size(&self) -> usize {
        self.dimension * self.element_type.size()
    }
}

/// Rereads a document: visits blobs that together hold the vectors that were inserted for it.
pub type Originals<'a> =
    dyn FnMut(u32, &mut Budget, &mut dyn FnMut(&[u8])) -> Result<(), Error> + 'a;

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

/// A document with the distance of its nearest vector.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Neighbour {
    pub document: u32,
    /// Never NaN, and the same on every processor.
    pub distance: f64,
}

/// The vectors of one field. Its memory grows with the highest document number.
#[derive(Debug)]
pub struct VectorField {
    shape: Shape,
    counts: BTreeMap<u32, usize>,
    vector_count: usize,
}

impl VectorField {
    pub fn new(shape: Shape) -> VectorField {
        VectorField {
            shape,
            counts: BTreeMap::new(),
            vector_count: 0,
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
        budget.charge(blobs.len() / 16)?;
        for blob in blobs.chunks(self.shape.blob_size()) {
            self.shape.element_type.check(blob, self.shape.dimension)?;
        }
        let count = blobs.len() / self.shape.blob_size();
        *self.counts.entry(document).or_default() += count;
        self.vector_count += count;
        Ok(())
    }

    /// Removes all vectors of the document, if it has any.
    pub fn remove(&mut self, document: u32) {
        self.vector_count -= self.counts.remove(&document).unwrap_or(0);
    }

    /// Does about `steps` of the work that only makes queries faster. Returns true if more remains.
    pub fn tend(&mut self, _steps: u64) -> bool {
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
        let mut all = self.within(probe, f64::INFINITY, originals, budget)?;
        let last = all[..count.min(all.len())].last().map(|it| it.distance);
        all.retain(|it| Some(it.distance) <= last);
        Ok(all)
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
        let Shape {
            element_type,
            dimension,
            metric,
            ..
        } = self.shape;
        element_type.check(probe.blob, dimension)?;
        let (mut query, mut other) = (vec![0.0; dimension], vec![0.0; dimension]);
        element_type.decode(probe.blob, &mut query);
        let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
        let mut found = Vec::new();
        for (&document, count) in &self.counts {
            if probe.filter.is_some_and(|it| !it.contains(document)) {
                continue;
            }
            budget.charge(count * (1 + dimension / 32))?;
            let mut least = f64::NAN;
            originals(document, budget, &mut |blobs| {
                for blob in blobs.chunks_exact(self.shape.blob_size()) {
                    element_type.decode(blob, &mut other);
                    let norms = dot(&query, &query).sqrt() * dot(&other, &other).sqrt();
                    least = least.min(match metric {
                        Metric::L2 => query
                            .iter()
                            .zip(&other)
                            .map(|(a, b)| (a - b) * (a - b))
                            .sum(),
                        Metric::Ip => 1.0 - dot(&query, &other),
                        Metric::Cosine if norms == 0.0 => 1.0,
                        Metric::Cosine => 1.0 - dot(&query, &other) / norms,
                    });
                }
            })?;
            if least <= radius {
                found.push(Neighbour {
                    document,
                    distance: least,
                });
            }
        }
        found.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        Ok(found)
    }

    pub fn vector_count(&self) -> usize {
        self.vector_count
    }

    /// Returns the field's memory, in constant time.
    pub fn bytes(&self) -> usize {
        self.counts.len() * 24
    }

    /// Returns a word for FT.INFO: `exact`, or `partitions`.
    pub fn method(&self) -> &'static str {
        "exact"
    }
}
