//! Splits texts into words, and finds their stems.

use std::borrow::Cow;

use rust_stemmers::{Algorithm, Stemmer};
use waken_snowball::{SnowballEnv, algorithms::greek_stemmer};

use crate::Definition;
use crate::schema::{Language, is_greek};

/// A shorter word of a document has no stem, as in RediSearch.
const STEMMED_SIZE_MIN: usize = 4;

/// No language has longer words, and a stemmer's time may grow with the square of the size.
const STEMMED_SIZE_MAX: usize = 128;

/// Visits the words of a text in lower case, without the stop words.
///
/// Spaces and punctuation end a word, unless a backslash precedes them. An underscore is a letter.
pub(super) fn split(definition: &Definition, text: &[u8], visit: &mut dyn FnMut(&[u8])) {
    let (mut word, mut is_escaped) = (Vec::new(), false);
    let mut finish = |word: &mut Vec<u8>| {
        lower(word);
        if !word.is_empty() && !definition.is_stop_word(word) {
            visit(word);
        }
        word.clear();
    };
    for &byte in text {
        let was_escaped = std::mem::replace(&mut is_escaped, false);
        if byte == b'\\' && !was_escaped {
            is_escaped = true;
        } else if is_separator(byte) && !was_escaped {
            finish(&mut word);
        } else if !byte.is_ascii_control() || is_separator(byte) {
            word.push(byte);
        }
    }
    finish(&mut word);
}

/// Returns at least the number of words in a text, and is much faster than [`split`].
pub(super) fn count_max(text: &[u8]) -> usize {
    let ends = (text.windows(2)).filter(|it| is_separator(it[1]) && !is_separator(it[0]));
    let escapes = memchr::memchr_iter(b'\\', text);
    1 + ends.count() + escapes.count()
}

#[inline]
fn is_separator(byte: u8) -> bool {
    static SEPARATORS: [bool; 256] = {
        let (mut all, mut byte) = ([false; 256], 0_u8);
        while byte.is_ascii() {
            all[byte as usize] =
                (byte.is_ascii_punctuation() && byte != b'_' && byte != b'\\') || is_space(byte);
            byte += 1;
        }
        all
    };
    SEPARATORS[usize::from(byte)]
}

pub(super) const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Puts a text into lower case, letter by letter. Bytes that are not UTF-8 stay.
pub(super) fn lower(text: &mut Vec<u8>) {
    if text.is_ascii() {
        return text.make_ascii_lowercase();
    }
    let mut lowered = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            lowered.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lowered.extend(chunk.invalid());
    }
    *text = lowered;
}

/// Returns the stem under which a document's word is indexed too.
pub(super) fn indexed_stem(word: &[u8], language: Language) -> Option<Vec<u8>> {
    (word.len() >= STEMMED_SIZE_MIN && language.knows(word)).then(|| stem(word, language))?
}

/// Returns the stem of a word in lower case, unless the word is its own stem. A Greek word needs no `language`.
pub(super) fn stem(word: &[u8], language: Language) -> Option<Vec<u8>> {
    if word.len() > STEMMED_SIZE_MAX {
        return None;
    }
    let text = str::from_utf8(word).ok()?;
    let stem = if is_greek(word) {
        // The Greek stemmer of `rust-stemmers` panics on ordinary words.
        let mut state = SnowballEnv::create(text);
        greek_stemmer::stem(&mut state);
        state.get_current()
    } else {
        Stemmer::create(algorithm(language)).stem(text)
    };
    match stem {
        Cow::Owned(stem) if stem.as_bytes() != word && !stem.is_empty() => Some(stem.into_bytes()),
        _ => None,
    }
}

fn algorithm(language: Language) -> Algorithm {
    match language {
        Language::Arabic => Algorithm::Arabic,
        Language::Danish => Algorithm::Danish,
        Language::Dutch => Algorithm::Dutch,
        // A Greek query gets here only if its word has lost its Greek ending in lower case.
        Language::English | Language::Greek => Algorithm::English,
        Language::Finnish => Algorithm::Finnish,
        Language::French => Algorithm::French,
        Language::German => Algorithm::German,
        Language::Hungarian => Algorithm::Hungarian,
        Language::Italian => Algorithm::Italian,
        Language::Norwegian => Algorithm::Norwegian,
        Language::Portuguese => Algorithm::Portuguese,
        Language::Romanian => Algorithm::Romanian,
        Language::Russian => Algorithm::Russian,
        Language::Spanish => Algorithm::Spanish,
        Language::Swedish => Algorithm::Swedish,
        Language::Tamil => Algorithm::Tamil,
        Language::Turkish => Algorithm::Turkish,
    }
}
