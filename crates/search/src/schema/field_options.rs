//! The arguments that define one field, in both directions.
//!
//! No word separates two fields, so the order of the options matters: those of the type come
//! first, and then SORTABLE and NOINDEX. The first other word begins the next field.

use resp::format_double;

use super::{Field, FieldKind, Source, TagOptions, TextOptions, VectorOptions};
use crate::arguments::{Arguments, MALFORMED, OUT_OF_BOUNDS, bad, is, shown};
use crate::vector::{DIMENSION_MAX, ElementType, Metric, Shape};
use crate::{Error, Path};

const TYPES: [&str; 5] = ["TAG", "NUMERIC", "TEXT", "GEO", "VECTOR"];

/// The words that can follow a type.
const OPTIONS: [&str; 11] = [
    "CASESENSITIVE",
    "INDEXEMPTY",
    "INDEXMISSING",
    "NOINDEX",
    "NOSTEM",
    "PHONETIC",
    "SEPARATOR",
    "SORTABLE",
    "UNF",
    "WEIGHT",
    "WITHSUFFIXTRIE",
];

const UNKNOWN: &str = "Unknown argument";

impl Field {
    /// Reads the arguments behind a field's path. The caller numbers the TEXT fields.
    pub(super) fn read(
        path: &[u8],
        source: Source,
        args: &mut Arguments<'_>,
    ) -> Result<Field, Error> {
        let name = match args.accept("AS") {
            true => args
                .take()
                .ok_or(Error::invalid("AS requires an argument"))?,
            false => path,
        };
        let mut field = Field {
            path: Path::new(path),
            name: name.to_vec(),
            kind: read_kind(name, source, args)?,
            is_sortable: false,
            is_unnormalized: false,
            is_indexed: true,
            indexes_missing: false,
            indexes_empty: false,
            has_suffix_trie: false,
        };
        while field.read_type_option(args)? {}
        while !matches!(field.kind, FieldKind::Vector(_)) {
            if accept(args, "SORTABLE") {
                field.is_sortable = true;
                field.is_unnormalized |= accept(args, "UNF")
                    || source == Source::Json
                    || field.kind.has_no_normal_form();
            } else if accept(args, "NOINDEX") {
                field.is_indexed = false;
            } else {
                break;
            }
        }
        if field.indexes_missing && !field.is_indexed {
            let name = shown(name);
            return Err(Error::invalid(format!(
                "Field `{name}` cannot be defined with both `NOINDEX` and `INDEXMISSING`"
            )));
        }
        Ok(field)
    }

    /// Returns false if the next argument is no option of this type.
    fn read_type_option(&mut self, args: &mut Arguments<'_>) -> Result<bool, Error> {
        use FieldKind::{Tag, Text};
        match &mut self.kind {
            Text(text) if accept(args, "NOSTEM") => text.is_stemmed = false,
            Text(text) if accept(args, "WEIGHT") => text.weight = finite(args, "weight")?,
            Text(_) if accept(args, "PHONETIC") => {
                return Err(Error::Unsupported("PHONETIC".into()));
            }
            Tag(tag) if accept(args, "CASESENSITIVE") => tag.is_case_sensitive = true,
            Tag(tag) if accept(args, "SEPARATOR") => tag.separator = Some(read_separator(args)?),
            Text(_) | Tag(_) if accept(args, "WITHSUFFIXTRIE") => self.has_suffix_trie = true,
            Text(_) | Tag(_) if accept(args, "INDEXEMPTY") => self.indexes_empty = true,
            _ if accept(args, "INDEXMISSING") => self.indexes_missing = true,
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn write(&self, push: &mut dyn FnMut(&[u8])) {
        let path = self.path.text();
        push(path);
        if self.name != path || OPTIONS.iter().any(|it| is(path, it)) {
            push(b"AS");
            push(&self.name);
        }
        push(self.kind.name().as_bytes());
        match self.kind {
            FieldKind::Tag(TagOptions {
                separator: Some(separator),
                ..
            }) => {
                push(b"SEPARATOR");
                push(&[separator]);
            }
            FieldKind::Text(text) if text.weight != 1.0 => {
                push(b"WEIGHT");
                push(format_double(text.weight).as_bytes());
            }
            FieldKind::Vector(vector) => vector.write(push),
            _ => {}
        }
        let mut flags = self.flag_names();
        flags.sort_by_key(|it| ["SORTABLE", "UNF", "NOINDEX"].contains(it));
        flags.iter().for_each(|it| push(it.as_bytes()));
    }

    /// Returns the options without a value that are set, in the order of FT.INFO.
    pub(crate) fn flag_names(&self) -> Vec<&'static str> {
        let all = [
            (
                "CASESENSITIVE",
                matches!(self.kind, FieldKind::Tag(tag) if tag.is_case_sensitive),
            ),
            ("SORTABLE", self.is_sortable),
            ("UNF", self.is_unnormalized),
            (
                "NOSTEM",
                matches!(self.kind, FieldKind::Text(text) if !text.is_stemmed),
            ),
            ("NOINDEX", !self.is_indexed),
            ("WITHSUFFIXTRIE", self.has_suffix_trie),
            ("INDEXEMPTY", self.indexes_empty),
            ("INDEXMISSING", self.indexes_missing),
        ];
        all.iter().filter(|it| it.1).map(|it| it.0).collect()
    }
}

/// Takes an option, unless the word begins a field, as in `weight AS weight NUMERIC`.
/// FT.ALTER can put such a field behind any other.
fn accept(args: &mut Arguments<'_>, option: &str) -> bool {
    let begins_field = matches!(args.rest(), [_, word, name, kind, ..]
        if is(word, "AS") && !is(name, "AS") && TYPES.iter().any(|it| is(kind, it)));
    !begins_field && args.accept(option)
}

fn read_kind(name: &[u8], source: Source, args: &mut Arguments<'_>) -> Result<FieldKind, Error> {
    args.refuse(&["GEOSHAPE"])?;
    let name = shown(name);
    let Some(word) = args.take() else {
        return Err(Error::invalid(format!(
            "Field `{name}` does not have a type"
        )));
    };
    Ok(match &word.to_ascii_uppercase()[..] {
        b"TAG" => FieldKind::Tag(TagOptions {
            separator: (source == Source::Hash).then_some(b','),
            is_case_sensitive: false,
        }),
        b"NUMERIC" => FieldKind::Numeric,
        b"TEXT" => FieldKind::Text(TextOptions {
            ordinal: 0,
            weight: 1.0,
            is_stemmed: true,
        }),
        b"GEO" => FieldKind::Geo,
        b"VECTOR" => FieldKind::Vector(VectorOptions::read(args)?),
        _ => {
            return Err(Error::invalid(format!(
                "Invalid field type for field `{name}`"
            )));
        }
    })
}

fn read_separator(args: &mut Arguments<'_>) -> Result<u8, Error> {
    match args.take() {
        Some(&[separator]) => Ok(separator),
        Some(other) => Err(Error::invalid(format!(
            "Tag separator must be a single character. Got `{}`",
            shown(other)
        ))),
        None => Err(Error::invalid("SEPARATOR requires an argument")),
    }
}

fn finite(args: &mut Arguments<'_>, option: &str) -> Result<f64, Error> {
    let number = Some(args.number(option)?).filter(|it| it.is_finite());
    number.ok_or_else(|| bad(option, MALFORMED))
}

fn positive(args: &mut Arguments<'_>, option: &str, max: usize) -> Result<u32, Error> {
    let number = u32::try_from(args.unsigned(option)?).ok();
    number
        .filter(|&it| (1..=max).contains(&(it as usize)))
        .ok_or_else(|| bad(option, OUT_OF_BOUNDS))
}

impl FieldKind {
    pub fn name(&self) -> &'static str {
        match self {
            FieldKind::Tag(_) => "TAG",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Text(_) => "TEXT",
            FieldKind::Geo => "GEO",
            FieldKind::Vector(_) => "VECTOR",
        }
    }

    /// Returns true if SORTABLE implies UNF.
    fn has_no_normal_form(&self) -> bool {
        matches!(
            self,
            FieldKind::Numeric
                | FieldKind::Tag(TagOptions {
                    is_case_sensitive: true,
                    ..
                })
        )
    }
}

impl VectorOptions {
    /// Reads `algorithm count name value ...`.
    fn read(args: &mut Arguments<'_>) -> Result<VectorOptions, Error> {
        args.refuse(&["SVS-VAMANA"])?;
        let is_approximate = args.accept("HNSW");
        if !is_approximate && !args.accept("FLAT") {
            return Err(bad("vector similarity algorithm", UNKNOWN));
        }
        let algorithm = algorithm_name(is_approximate);
        let mut pairs = read_pairs(args)?;
        let (mut element_type, mut dimension, mut metric) = (None, None, None);
        let (mut m, mut ef_construction, mut ef_runtime, mut epsilon) = (16, 200, 10, 0.01);
        while let Some(name) = pairs.take() {
            let lower = shown(name).to_ascii_lowercase();
            let option = &format!("vector similarity {algorithm} index {lower}");
            let unknown = || bad(option, UNKNOWN);
            match &lower[..] {
                "type" => {
                    element_type =
                        Some(ElementType::parse(pairs.value(option)?).ok_or_else(unknown)?)
                }
                "dim" => dimension = Some(positive(&mut pairs, option, DIMENSION_MAX)? as usize),
                "distance_metric" => {
                    metric = Some(Metric::parse(pairs.value(option)?).ok_or_else(unknown)?)
                }
                // An index takes memory as it grows.
                "initial_cap" | "block_size" => _ = pairs.unsigned(option)?,
                "m" if is_approximate => m = positive(&mut pairs, option, usize::MAX)?,
                "ef_construction" if is_approximate => {
                    ef_construction = positive(&mut pairs, option, usize::MAX)?
                }
                "ef_runtime" if is_approximate => {
                    ef_runtime = positive(&mut pairs, option, usize::MAX)?
                }
                "epsilon" if is_approximate => epsilon = finite(&mut pairs, option)?,
                _ => return Err(bad(&format!("algorithm {algorithm}"), &shown(name))),
            }
        }
        let missing = |name: &str| {
            Error::invalid(format!(
                "Missing mandatory parameter: cannot create {algorithm} index without specifying {name} argument"
            ))
        };
        let shape = Shape {
            element_type: element_type.ok_or_else(|| missing("TYPE"))?,
            dimension: dimension.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            is_approximate,
        };
        Ok(VectorOptions {
            shape,
            ef_runtime,
            m,
            ef_construction,
            epsilon,
        })
    }

    /// Returns `FLAT` or `HNSW`.
    pub fn algorithm(&self) -> &'static str {
        algorithm_name(self.shape.is_approximate)
    }

    fn write(&self, push: &mut dyn FnMut(&[u8])) {
        let all = [
            ("TYPE", self.shape.element_type.name().to_owned()),
            ("DIM", self.shape.dimension.to_string()),
            ("DISTANCE_METRIC", self.shape.metric.name().to_owned()),
            ("M", self.m.to_string()),
            ("EF_CONSTRUCTION", self.ef_construction.to_string()),
            ("EF_RUNTIME", self.ef_runtime.to_string()),
            ("EPSILON", format_double(self.epsilon)),
        ];
        let pairs = if self.shape.is_approximate {
            &all[..]
        } else {
            &all[..3]
        };
        push(self.algorithm().as_bytes());
        push((2 * pairs.len()).to_string().as_bytes());
        for (name, value) in pairs {
            push(name.as_bytes());
            push(value.as_bytes());
        }
    }
}

fn algorithm_name(is_approximate: bool) -> &'static str {
    if is_approximate { "HNSW" } else { "FLAT" }
}

fn read_pairs<'a>(args: &mut Arguments<'a>) -> Result<Arguments<'a>, Error> {
    let pairs = args.list("vector similarity number of parameters")?;
    match pairs.len() {
        count if count % 2 == 1 => Err(Error::invalid(format!(
            "Bad number of arguments for vector similarity index: got {count} but expected even number as algorithm parameters (should be submitted as named arguments)"
        ))),
        _ => Ok(Arguments::new(pairs)),
    }
}
