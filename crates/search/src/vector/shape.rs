//! The definition of a field of vectors.

use super::element::ElementType;
use super::kernels::PADDING;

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

    /// Returns the elements of a vector with its padding.
    pub(super) fn width(&self) -> usize {
        self.dimension.next_multiple_of(PADDING)
    }

    /// Returns the steps for comparing a query with this many codes.
    pub(super) fn code_steps(&self, count: usize) -> usize {
        count.saturating_mul(self.width() + 128).div_ceil(1024)
    }

    /// Returns the steps for one pass over a vector of floats.
    pub(super) fn pass_steps(&self) -> usize {
        1 + self.width() / 64
    }
}
