//! The documents that one shard has found.

use std::cmp::Ordering;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::budget::fields_bytes;

#[derive(Clone, Debug, Default, PartialEq, BorshSerialize, BorshDeserialize)]
pub struct Hits {
    /// The number of matching documents.
    pub total: u64,
    /// The first [`super::Search::rows_max`] of them, in any order. The offset is not yet applied.
    pub rows: Vec<Row>,
}

impl Hits {
    pub(crate) fn bytes(&self) -> usize {
        let held = self.rows.iter().map(|row| {
            let sort_bytes = match &row.sort_value {
                SortValue::Text(text) => text.len(),
                _ => 0,
            };
            row.key.len() + sort_bytes + fields_bytes(&row.fields)
        });
        self.rows.capacity() * size_of::<Row>() + held.sum::<usize>()
    }
}

/// One document of an answer. No number in it is NaN, which Borsh cannot encode.
#[derive(Clone, Debug, Default, PartialEq, BorshSerialize, BorshDeserialize)]
pub struct Row {
    pub key: Vec<u8>,
    pub version: u64,
    pub score: f64,
    /// The distance of KNN, or 0.
    pub distance: f64,
    pub sort_value: SortValue,
    /// Names and values, as the reply has them.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A document's value for SORTBY.
#[derive(Clone, Debug, Default, PartialEq, BorshSerialize, BorshDeserialize)]
pub enum SortValue {
    #[default]
    Missing,
    Number(f64),
    Text(Vec<u8>),
}

impl SortValue {
    /// Orders two values as the reply does. A missing one comes last in both directions.
    pub fn order(&self, other: &SortValue, is_descending: bool) -> Ordering {
        use SortValue::{Missing, Number, Text};
        let ascending = match (self, other) {
            (Missing, Missing) => return Ordering::Equal,
            (Missing, _) => return Ordering::Greater,
            (_, Missing) => return Ordering::Less,
            // The sum turns -0 into 0.
            (Number(left), Number(right)) => (left + 0.0).total_cmp(&(right + 0.0)),
            (Text(left), Text(right)) => left.cmp(right),
            (Number(_), Text(_)) => Ordering::Less,
            (Text(_), Number(_)) => Ordering::Greater,
        };
        if is_descending {
            ascending.reverse()
        } else {
            ascending
        }
    }
}
