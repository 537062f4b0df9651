//! A parsed query. Its parameters are filled in, and its fields are positions in the schema.
//!
//! Words and tags are unescaped, but keep their case. Stop words are gone. Each clause names a field of the right kind.

use crate::schema::Language;

/// The greatest height of a tree, so that a function may recurse over it.
pub const DEPTH_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// Selects the documents. It includes the options FILTER and GEOFILTER.
    pub root: Node,
    /// Keeps only the nearest of the selected documents.
    pub nearest: Option<Nearest>,
    /// The names of the distances that the query yields. A clause has a position in this list.
    pub distance_names: Vec<Vec<u8>>,
    /// INKEYS: the only keys that may match, sorted and distinct.
    pub keys: Option<Vec<Vec<u8>>>,
    /// The language in which the query's words are stemmed.
    pub language: Language,
    pub scorer: Scorer,
    pub dialect: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scorer {
    TfIdf,
    /// `TFIDF.DOCNORM` divides by the document's length, and not by its greatest frequency.
    TfIdfDocNorm,
    Bm25,
    Bm25Std,
    /// Adds the frequencies of the words, and takes the greatest of a union.
    DisMax,
    /// The document's own score.
    DocScore,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub clause: Clause,
    /// The factor of the clause's score. It is 1 without `$weight`.
    pub weight: f64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Clause {
    All,
    Nothing,
    /// Matches a word in one of the fields. With `is_stemmed`, a [`Pattern::Exact`] also matches words with its stem.
    ///
    /// The empty word matches an empty text in a field with INDEXEMPTY.
    Text {
        pattern: Pattern,
        fields: TextFields,
        is_stemmed: bool,
    },
    /// Matches one of the patterns. None is fuzzy.
    Tag {
        field: usize,
        patterns: Vec<Pattern>,
    },
    Numeric {
        field: usize,
        range: NumberRange,
    },
    Geo {
        field: usize,
        circle: Circle,
    },
    Missing {
        field: usize,
    },
    VectorRange(VectorRange),
    /// Matches all of at least two nodes. A phrase is its words with [`Proximity::PHRASE`].
    And {
        nodes: Vec<Node>,
        proximity: Option<Proximity>,
    },
    /// Matches one of at least two nodes.
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Matches every document, and adds to the score of those that the node matches.
    Optional(Box<Node>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    Exact(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// `*` is any text, `?` is one character, and a backslash makes the next byte literal.
    Wildcard(Vec<u8>),
    /// Matches words within a Levenshtein distance of 1 to 3.
    Fuzzy {
        word: Vec<u8>,
        distance: u8,
    },
}

/// A set of TEXT fields, with one bit for each ordinal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextFields(pub u128);

/// A condition on the positions of the words that an intersection matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proximity {
    /// The most other words between them, in total. `u32::MAX` is no limit.
    pub slop: u32,
    pub is_ordered: bool,
}

/// The numbers from `min` to `max`, with both ends. Neither is NaN, but `min` may exceed `max`.
///
/// An open end has become the next number inside the range.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NumberRange {
    pub min: f64,
    pub max: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Circle {
    pub longitude: f64,
    pub latitude: f64,
    pub radius_meters: f64,
}

/// `@field:[VECTOR_RANGE radius $vector]`
#[derive(Clone, Debug, PartialEq)]
pub struct VectorRange {
    pub field: usize,
    /// It has the size of the field's vectors.
    pub vector: Vec<u8>,
    pub radius: f64,
    pub epsilon: Option<f64>,
    /// The position in [`Query::distance_names`], with `$yield_distance_as`.
    pub distance: Option<usize>,
}

/// `=>[KNN count @field $vector]`
#[derive(Clone, Debug, PartialEq)]
pub struct Nearest {
    pub field: usize,
    /// It has the size of the field's vectors.
    pub vector: Vec<u8>,
    /// It may be 0, or far more than there are documents.
    pub count: usize,
    pub ef_runtime: Option<u32>,
    /// The position in [`Query::distance_names`].
    pub distance: usize,
}

impl Node {
    pub fn new(clause: Clause) -> Node {
        Node {
            clause,
            weight: 1.0,
        }
    }
}

impl TextFields {
    pub const ALL: TextFields = TextFields(u128::MAX);

    pub fn contains(self, ordinal: u8) -> bool {
        self.0 >> ordinal & 1 == 1
    }
}

impl Proximity {
    /// No condition. A finished tree has `None` in its place.
    pub(super) const ANY: Proximity = Proximity {
        slop: u32::MAX,
        is_ordered: false,
    };

    pub const PHRASE: Proximity = Proximity {
        slop: 0,
        is_ordered: true,
    };
}

impl NumberRange {
    pub fn contains(self, number: f64) -> bool {
        self.min <= number && number <= self.max
    }
}
