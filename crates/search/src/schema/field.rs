//! One field of a schema.

use crate::Path;
use crate::vector::Shape;

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The place of the value in a document.
    pub path: Path,
    /// The name in queries: the one behind AS, or else the path.
    pub name: Vec<u8>,
    pub kind: FieldKind,
    pub is_sortable: bool,
    /// UNF: the field sorts by its text as it is, and not in lower case.
    pub is_unnormalized: bool,
    /// False with NOINDEX. No clause then matches the field.
    pub is_indexed: bool,
    /// INDEXMISSING: `ismissing` finds the documents that lack the field.
    pub indexes_missing: bool,
    /// INDEXEMPTY: the empty string is a tag or a word.
    pub indexes_empty: bool,
    /// WITHSUFFIXTRIE. It changes no answer.
    pub has_suffix_trie: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum FieldKind {
    Tag(TagOptions),
    Numeric,
    Text(TextOptions),
    Geo,
    Vector(VectorOptions),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TagOptions {
    /// A comma for hashes and none for JSON, unless SEPARATOR names one.
    pub separator: Option<u8>,
    pub is_case_sensitive: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TextOptions {
    /// The number of TEXT fields before this one. It is below 128.
    pub ordinal: u8,
    pub weight: f64,
    /// False with NOSTEM.
    pub is_stemmed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct VectorOptions {
    pub shape: Shape,
    /// The effort of a query that names none.
    pub ef_runtime: u32,
    /// The settings of RediSearch's graph. They are only reported.
    pub m: u32,
    pub ef_construction: u32,
    pub epsilon: f64,
}
