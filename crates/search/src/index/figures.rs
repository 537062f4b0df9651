//! The sizes and failures of an index, and the memory of the containers that it uses.

use borsh::{BorshDeserialize, BorshSerialize};
use roaring::RoaringBitmap;

/// The size of an index. Those of several shards can be added.
#[derive(Clone, Debug, Default, PartialEq, BorshSerialize, BorshDeserialize)]
pub struct Figures {
    pub document_count: u64,
    /// The documents that are covered but not indexed.
    pub failure_count: u64,
    /// The one of them that changed last.
    pub last_failure: Option<Failure>,
    /// All memory that the index does not share with the keyspace, with that of its fields.
    pub bytes: u64,
    /// In the order of the schema. It is empty until the index has been made.
    pub fields: Vec<FieldFigures>,
}

/// A document that is covered but not indexed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub struct Failure {
    pub version: u64,
    pub key: Vec<u8>,
    pub error: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct FieldFigures {
    /// The distinct words, stems, tags or numbers of each segment, with those that only hidden documents have.
    pub term_count: u64,
    /// The pairs of a document and a term, number, place or vector. Hidden documents count until a merge.
    pub record_count: u64,
    pub bytes: u64,
    /// The way in which a field of vectors is searched. It is empty for other fields.
    pub method: String,
}

impl Figures {
    /// Adds the figures of another shard. A term counts once for each shard that has it.
    pub fn add(&mut self, other: Figures) {
        self.document_count = self.document_count.saturating_add(other.document_count);
        self.failure_count = self.failure_count.saturating_add(other.failure_count);
        self.last_failure = self.last_failure.take().max(other.last_failure);
        self.bytes = self.bytes.saturating_add(other.bytes);
        let count = self.fields.len().max(other.fields.len());
        self.fields.resize_with(count, FieldFigures::default);
        for (sum, field) in self.fields.iter_mut().zip(other.fields) {
            sum.term_count = sum.term_count.saturating_add(field.term_count);
            sum.record_count = sum.record_count.saturating_add(field.record_count);
            sum.bytes = sum.bytes.saturating_add(field.bytes);
            // An approximate method sorts behind `exact`, and one such shard makes the answer approximate.
            sum.method = field.method.max(std::mem::take(&mut sum.method));
        }
    }
}

/// Estimates the memory of a B-tree with entries of type `T`. Its nodes are little more than half full.
pub(super) fn tree_bytes<T>(count: usize) -> usize {
    count * (size_of::<T>() + 2) * 7 / 4
}

/// Estimates the memory of a bitmap. Its arrays grow by doubling.
pub(super) fn bitmap_bytes(bitmap: &RoaringBitmap) -> usize {
    let parts = bitmap.statistics();
    let arrays = parts.n_values_array_containers as usize * 3;
    parts.n_containers as usize * 48 + arrays + parts.n_bitset_containers as usize * 8192
}
