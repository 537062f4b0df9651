//! The languages whose words can be stemmed.

use crate::Error;
use crate::arguments::is;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    Arabic,
    Danish,
    Dutch,
    #[default]
    English,
    Finnish,
    French,
    German,
    Greek,
    Hungarian,
    Italian,
    Norwegian,
    Portuguese,
    Romanian,
    Russian,
    Spanish,
    Swedish,
    Tamil,
    Turkish,
}

const NAMES: [(&str, Language); 18] = [
    ("arabic", Language::Arabic),
    ("danish", Language::Danish),
    ("dutch", Language::Dutch),
    ("english", Language::English),
    ("finnish", Language::Finnish),
    ("french", Language::French),
    ("german", Language::German),
    ("greek", Language::Greek),
    ("hungarian", Language::Hungarian),
    ("italian", Language::Italian),
    ("norwegian", Language::Norwegian),
    ("portuguese", Language::Portuguese),
    ("romanian", Language::Romanian),
    ("russian", Language::Russian),
    ("spanish", Language::Spanish),
    ("swedish", Language::Swedish),
    ("tamil", Language::Tamil),
    ("turkish", Language::Turkish),
];

/// RediSearch also knows these.
const LEFT_OUT: [&str; 12] = [
    "armenian",
    "basque",
    "catalan",
    "chinese",
    "hindi",
    "indonesian",
    "irish",
    "lithuanian",
    "nepali",
    "serbian",
    "tagalog",
    "yiddish",
];

impl Language {
    /// Finds a language by its English name, in any case.
    pub fn named(name: &[u8]) -> Option<Language> {
        let found = NAMES
            .iter()
            .find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()));
        found.map(|it| it.1)
    }

    pub fn name(self) -> &'static str {
        NAMES[self as usize].0
    }

    /// Reads the argument of LANGUAGE. `unknown` is the error for a word that names no language.
    pub(crate) fn parse(name: &[u8], unknown: &'static str) -> Result<Language, Error> {
        Language::named(name).ok_or_else(|| match LEFT_OUT.iter().find(|it| is(name, it)) {
            Some(name) => Error::Unsupported(format!("the language {name}").into()),
            None => Error::invalid(unknown),
        })
    }

    /// Returns true if the stemmer knows the alphabet of a word.
    pub(crate) fn knows(self, word: &[u8]) -> bool {
        is_greek(word) == (self == Language::Greek)
    }
}

/// Returns true if a word ends with a Greek letter, from U+0380 to U+03FF.
pub(crate) fn is_greek(word: &[u8]) -> bool {
    matches!(word, [.., 0xce | 0xcf, _])
}
