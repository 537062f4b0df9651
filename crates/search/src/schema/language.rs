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

const NAMES: [(&str, Language); 17] = [
    ("arabic", Language::Arabic),
    ("danish", Language::Danish),
    ("dutch", Language::Dutch),
    ("english", Language::English),
    ("finnish", Language::Finnish),
    ("french", Language::French),
    ("german", Language::German),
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

/// RediSearch also knows these. `rust-stemmers` has Greek, but that stemmer panics on ordinary words.
const LEFT_OUT: [&str; 12] = [
    "armenian",
    "basque",
    "catalan",
    "chinese",
    "greek",
    "hindi",
    "indonesian",
    "irish",
    "lithuanian",
    "nepali",
    "serbian",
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

    /// Reads the argument of LANGUAGE. `unknown` is the error for a word that names no language.
    pub(crate) fn parse(name: &[u8], unknown: &'static str) -> Result<Language, Error> {
        Language::named(name).ok_or_else(|| match LEFT_OUT.iter().find(|it| is(name, it)) {
            Some(name) => Error::Unsupported(format!("the language {name}").into()),
            None => Error::invalid(unknown),
        })
    }

    pub fn name(self) -> &'static str {
        NAMES[self as usize].0
    }
}
