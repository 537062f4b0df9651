//! The arguments of FT.CREATE and FT.ALTER, in both directions.

use std::collections::BTreeSet;

use resp::format_double;

use super::{Definition, Field, FieldKind, Flags, Language, Source};
use crate::arguments::{Arguments, is, number, shown};
use crate::{Error, Path};

const FIELDS_MAX: usize = 1_024;

/// A query holds a set of TEXT fields in 128 bits.
const TEXT_FIELDS_MAX: u8 = 128;

impl Definition {
    /// Parses the arguments of FT.CREATE, from the index's name on. `is_path` checks a JSON path.
    ///
    /// # Errors
    /// Fails if an argument is malformed, or names a feature that is left out.
    pub fn parse(args: &[&[u8]], is_path: fn(&[u8]) -> bool) -> Result<Definition, Error> {
        Definition::read(args)?.checked(is_path)
    }

    /// Applies the arguments of FT.ALTER behind the index's name.
    ///
    /// # Errors
    /// Fails like [`Definition::parse`].
    pub fn alter(&self, args: &[&[u8]], is_path: fn(&[u8]) -> bool) -> Result<Definition, Error> {
        let mut args = Arguments::new(args);
        args.refuse(&["SKIPINITIALSCAN"])?;
        if !args.accept("SCHEMA") {
            return Err(Error::invalid("ALTER must be followed by SCHEMA"));
        } else if !args.accept("ADD") {
            return Err(Error::invalid("Unknown action passed to ALTER SCHEMA"));
        }
        let mut altered = self.clone();
        altered.read_fields(args)?;
        altered.checked(is_path)
    }

    /// Returns arguments from which [`Definition::parse`], and RediSearch, make the same definition.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut args = vec![self.name.clone()];
        let mut push = |it: &[u8]| args.push(it.to_vec());
        push(b"ON");
        push(self.source.name().as_bytes());
        let lists = [
            ("PREFIX", Some(&self.prefixes)),
            ("STOPWORDS", self.stop_words.as_ref()),
        ];
        for (option, list) in lists {
            if let Some(list) = list {
                push(option.as_bytes());
                push(list.len().to_string().as_bytes());
                list.iter().for_each(|it| push(it));
            }
        }
        if self.language != Language::default() {
            push(b"LANGUAGE");
            push(self.language.name().as_bytes());
        }
        if self.score != 1.0 {
            push(b"SCORE");
            push(format_double(self.score).as_bytes());
        }
        for (option, path) in [
            ("LANGUAGE_FIELD", &self.language_field),
            ("SCORE_FIELD", &self.score_field),
        ] {
            if let Some(path) = path {
                push(option.as_bytes());
                push(path.text());
            }
        }
        self.flags.names().iter().for_each(|it| push(it.as_bytes()));
        push(b"SCHEMA");
        self.fields.iter().for_each(|it| it.write(&mut push));
        args
    }

    fn read(args: &[&[u8]]) -> Result<Definition, Error> {
        let mut args = Arguments::new(args);
        let mut definition = Definition {
            name: args.value("FT.CREATE")?.to_vec(),
            source: Source::Hash,
            prefixes: Vec::new(),
            language: Language::default(),
            language_field: None,
            score: 1.0,
            score_field: None,
            stop_words: None,
            flags: Flags::default(),
            fields: Vec::new(),
        };
        while !args.accept("SCHEMA") {
            definition.read_option(&mut args)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.read_fields(args)?;
        Ok(definition)
    }

    fn read_option(&mut self, args: &mut Arguments<'_>) -> Result<(), Error> {
        args.refuse(&["FILTER", "PAYLOAD_FIELD", "SKIPINITIALSCAN", "TEMPORARY"])?;
        let option = args.take().ok_or(Error::invalid("No schema found"))?;
        match &option.to_ascii_uppercase()[..] {
            b"ON" => {
                let name = args.value("ON")?;
                let found = [Source::Hash, Source::Json]
                    .into_iter()
                    .find(|it| is(name, it.name()));
                self.source = found
                    .ok_or_else(|| Error::invalid(format!("Invalid rule type: {}", shown(name))))?;
            }
            b"PREFIX" => {
                self.prefixes = args.list("PREFIX")?.iter().map(|it| it.to_vec()).collect()
            }
            b"LANGUAGE" => {
                self.language = Language::parse(args.value("LANGUAGE")?, "Invalid language")?
            }
            b"LANGUAGE_FIELD" => {
                self.language_field = Some(Path::new(args.value("LANGUAGE_FIELD")?))
            }
            b"SCORE" => {
                let score = number(args.value("SCORE")?).filter(|it| (0.0..=1.0).contains(it));
                self.score = score.ok_or(Error::invalid("Invalid score"))?;
            }
            b"SCORE_FIELD" => self.score_field = Some(Path::new(args.value("SCORE_FIELD")?)),
            b"STOPWORDS" => {
                let words = args
                    .list("STOPWORDS")?
                    .iter()
                    .map(|it| it.to_ascii_lowercase());
                self.stop_words = Some(Vec::from_iter(BTreeSet::from_iter(words)));
            }
            b"NOOFFSETS" => (self.flags.no_offsets, self.flags.no_highlights) = (true, true),
            b"NOHL" => self.flags.no_highlights = true,
            b"NOFIELDS" => self.flags.no_fields = true,
            b"NOFREQS" => self.flags.no_frequencies = true,
            b"MAXTEXTFIELDS" => self.flags.max_text_fields = true,
            // These two change only the speed of RediSearch.
            b"ASYNC" => {}
            b"INDEXALL" if args.accept("ENABLE") || args.accept("DISABLE") => {}
            _ => {
                return Err(Error::invalid(format!(
                    "Unknown argument `{}`",
                    shown(option)
                )));
            }
        }
        Ok(())
    }

    /// Adds at least one field.
    fn read_fields(&mut self, mut args: Arguments<'_>) -> Result<(), Error> {
        if args.peek().is_none() {
            return Err(Error::invalid("Fields arguments are missing"));
        }
        while let Some(path) = args.take() {
            if self.fields.len() == FIELDS_MAX {
                return Err(Error::invalid(format!(
                    "Schema is limited to {FIELDS_MAX} fields"
                )));
            }
            self.fields.push(Field::read(path, self.source, &mut args)?);
        }
        let (mut names, mut text_count) = (BTreeSet::new(), 0);
        for Field { name, kind, .. } in &mut self.fields {
            if !names.insert(&name[..]) {
                return Err(Error::invalid(format!(
                    "Duplicate field in schema - {}",
                    shown(name)
                )));
            }
            if let FieldKind::Text(text) = kind {
                if text_count == TEXT_FIELDS_MAX {
                    return Err(Error::invalid(format!(
                        "Schema is limited to {TEXT_FIELDS_MAX} TEXT fields"
                    )));
                }
                text.ordinal = text_count;
                text_count += 1;
            }
        }
        Ok(())
    }

    /// Checks the paths, and that the stored arguments give this definition again.
    fn checked(self, is_path: fn(&[u8]) -> bool) -> Result<Definition, Error> {
        let paths = self.fields.iter().map(|it| &it.path);
        let mut paths = paths.chain(&self.language_field).chain(&self.score_field);
        if self.source == Source::Json
            && let Some(path) = paths.find(|it| !is_path(it.text()))
        {
            return Err(Error::invalid(format!(
                "Invalid JSONPath '{}'",
                shown(path.text())
            )));
        }
        let args = self.to_args();
        match Definition::read(&Vec::from_iter(args.iter().map(Vec::as_slice))) {
            Ok(again) if again == self => Ok(self),
            _ => Err(Error::invalid(
                "ERR the name of a field reads as an option of the field before it, nothing was changed; rename it",
            )),
        }
    }
}

impl Source {
    pub fn name(self) -> &'static str {
        match self {
            Source::Hash => "HASH",
            Source::Json => "JSON",
        }
    }
}

impl Flags {
    /// Returns the options that are set, in the order of FT.INFO.
    pub(crate) fn names(self) -> Vec<&'static str> {
        let all = [
            ("NOFREQS", self.no_frequencies),
            ("NOFIELDS", self.no_fields),
            ("NOOFFSETS", self.no_offsets),
            ("NOHL", self.no_highlights),
            ("MAXTEXTFIELDS", self.max_text_fields),
        ];
        all.iter().filter(|it| it.1).map(|it| it.0).collect()
    }
}
