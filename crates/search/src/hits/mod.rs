//! FT.SEARCH: its options, the rows that a shard finds, and the reply.

mod options;
mod reply;
mod row;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use crate::Path;
use crate::query::Query;

pub use self::row::{Hits, Row, SortValue};

/// A checked FT.SEARCH.
#[derive(Clone, Debug, PartialEq)]
pub struct Search {
    pub query: Query,
    /// Without SORTBY, the highest score comes first.
    pub sort: Option<Sort>,
    pub offset: usize,
    pub count: usize,
    pub content: Content,
    pub with_scores: bool,
    pub with_sort_keys: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sort {
    pub key: SortKey,
    pub is_descending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortKey {
    /// A position in the schema. The field need not be SORTABLE.
    Field(usize),
    /// A position in [`Query::distance_names`].
    Distance(usize),
}

/// The fields that a row carries.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// NOCONTENT, or `RETURN 0`.
    Nothing,
    /// The distances, the field of SORTBY, and then the document's other fields.
    Everything,
    /// RETURN. The names are distinct. A row leaves out those without a value.
    Chosen(Vec<Returned>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Returned {
    /// The name in the reply.
    pub name: Vec<u8>,
    pub origin: Origin,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Origin {
    /// `__key`
    Key,
    /// A position in the schema.
    Field(usize),
    /// A position in [`Query::distance_names`].
    Distance(usize),
    /// A field of a hash or a JSON path that is not in the schema. It may be malformed.
    Path(Path),
}

impl Search {
    /// Returns the most rows that a shard sends. With KNN it sends all its neighbours, because
    /// only the nearest of all shards are sorted and paged.
    pub fn rows_max(&self) -> usize {
        match &self.query.nearest {
            Some(nearest) => nearest.count,
            None if self.count == 0 => 0,
            None => self.offset.saturating_add(self.count),
        }
    }

    /// Orders rows as the reply does. Ties follow the version and then the key, backwards with DESC.
    pub fn order(&self, left: &Row, right: &Row) -> Ordering {
        let age = || (left.version, &left.key).cmp(&(right.version, &right.key));
        let Some(Sort { is_descending, .. }) = self.sort else {
            return right.score.total_cmp(&left.score).then_with(age);
        };
        let by_value = left.sort_value.order(&right.sort_value, is_descending);
        by_value.then_with(|| {
            if is_descending {
                age().reverse()
            } else {
                age()
            }
        })
    }
}
