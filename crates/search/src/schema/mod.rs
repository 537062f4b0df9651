//! The definition of an index: the keys that it covers, and its fields.

mod create;
mod field;
mod field_options;
mod language;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;

use crate::Path;

pub use self::field::{Field, FieldKind, TagOptions, TextOptions, VectorOptions};
pub use self::language::Language;
pub(crate) use self::language::is_greek;

/// The words that an index ignores, unless STOPWORDS names others. They are sorted.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it",
    "no", "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these",
    "they", "this", "to", "was", "will", "with",
];

/// The arguments of FT.CREATE. Replicas must agree on which are valid, so that is part of the log's meaning.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    pub name: Vec<u8>,
    pub source: Source,
    /// At least one. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    /// The language of documents that name none, and of queries.
    pub language: Language,
    pub language_field: Option<Path>,
    /// The factor, from 0 to 1, in the scores of documents that have none of their own.
    pub score: f64,
    pub score_field: Option<Path>,
    /// The words of STOPWORDS, sorted and with ASCII letters in lower case.
    pub stop_words: Option<Vec<Vec<u8>>>,
    pub flags: Flags,
    /// A query names a field by its position here.
    pub fields: Vec<Field>,
}

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Hash,
    Json,
}

/// The options with which RediSearch trades features for memory. Only `no_frequencies` concerns an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    pub no_offsets: bool,
    pub no_highlights: bool,
    pub no_fields: bool,
    /// Each word of a document counts once in its score.
    pub no_frequencies: bool,
    pub max_text_fields: bool,
}

impl Definition {
    /// Puts all letters of the stop words into lower case. Parsing does that only for ASCII, because old logs replay with it.
    pub fn lower_stop_words(&mut self) {
        if let Some(words) = &mut self.stop_words {
            *words = Vec::from_iter(BTreeSet::from_iter(words.iter().map(|it| lowered(it))));
        }
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|it| key.starts_with(it))
    }

    /// Returns the position of the field that queries call `name`.
    pub fn position(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|it| it.name == name)
    }

    /// Returns true for the names of LANGUAGE_FIELD and SCORE_FIELD. A reply has no field of such a name.
    pub(crate) fn hides(&self, name: &[u8]) -> bool {
        let mut paths = self.language_field.iter().chain(&self.score_field);
        paths.any(|it| it.text() == name)
    }

    /// Tests a word that is in lower case.
    pub fn is_stop_word(&self, word: &[u8]) -> bool {
        match &self.stop_words {
            Some(words) => words.binary_search_by(|it| it[..].cmp(word)).is_ok(),
            None => {
                word.len() <= 5
                    && STOP_WORDS
                        .binary_search_by(|it| it.as_bytes().cmp(word))
                        .is_ok()
            }
        }
    }
}

/// Returns a word in lower case, letter by letter as an index has it.
pub(crate) fn lowered(word: &[u8]) -> Vec<u8> {
    match str::from_utf8(word) {
        Ok(text) => String::from_iter(text.chars().flat_map(char::to_lowercase)).into_bytes(),
        Err(_) => word.to_ascii_lowercase(),
    }
}
