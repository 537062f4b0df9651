//! The reply of FT.INFO.

use resp::{Encoder, Protocol};

use crate::schema::{Field, FieldKind, Language};
use crate::{Definition, Figures};

/// A part of the reply. A map learns its length from its entries.
enum Value<'a> {
    Word(&'static str),
    Text(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<Value<'a>>),
    Map(Entries<'a>),
    /// The entries and the flags of a field. RESP2 appends the flags, and RESP3 has a list of them.
    Flagged(Entries<'a>, Vec<&'static str>),
}

type Entries<'a> = Vec<(&'static str, Value<'a>)>;

/// Writes the reply of FT.INFO. `built` is the share of the keys that an unfinished build has passed.
pub fn write_info(
    definition: &Definition,
    figures: &Figures,
    built: Option<f64>,
    out: &mut Encoder<'_>,
) {
    use Value::{Count, List, Map, Number, Text};
    let megabytes = |bytes: u64| Number(bytes as f64 / f64::from(1 << 20));
    let mut entries = vec![
        ("index_name", Text(&definition.name)),
        ("index_options", words(&definition.flags.names())),
        ("index_definition", Map(rule(definition))),
        (
            "attributes",
            List(definition.fields.iter().map(attribute).collect()),
        ),
        ("num_docs", Count(figures.document_count)),
        ("total_index_memory_sz_mb", megabytes(figures.bytes)),
        ("hash_indexing_failures", Count(figures.failure_count)),
        ("indexing", Count(built.is_some().into())),
        // Clients wait for 1, so only a finished build reports it.
        (
            "percent_indexed",
            Number(built.map_or(1.0, |it| it.min(0.99))),
        ),
    ];
    entries.extend(
        definition
            .stop_words
            .as_ref()
            .map(|it| ("stopwords_list", texts(it))),
    );
    entries.push((
        "Index Errors",
        Map(vec![("indexing failures", Count(figures.failure_count))]),
    ));
    Map(entries).write(out);
}

fn rule(definition: &Definition) -> Entries<'_> {
    let Definition {
        language,
        language_field,
        score_field,
        ..
    } = definition;
    let entries = [
        ("key_type", Some(Value::Word(definition.source.name()))),
        ("prefixes", Some(texts(&definition.prefixes))),
        (
            "default_language",
            (*language != Language::default()).then(|| Value::Word(language.name())),
        ),
        (
            "language_field",
            language_field.as_ref().map(|it| Value::Text(it.text())),
        ),
        ("default_score", Some(Value::Number(definition.score))),
        (
            "score_field",
            score_field.as_ref().map(|it| Value::Text(it.text())),
        ),
    ];
    entries
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

/// Clients read the first three entries by their position.
fn attribute(field: &Field) -> Value<'_> {
    use Value::{Count, Number, Text, Word};
    let mut entries = vec![
        ("identifier", Text(field.path.text())),
        ("attribute", Text(&field.name)),
        ("type", Word(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Tag(tag) => entries.push(("SEPARATOR", Text(tag.separator.as_slice()))),
        FieldKind::Text(text) => entries.push(("WEIGHT", Number(text.weight))),
        FieldKind::Numeric | FieldKind::Geo => {}
        FieldKind::Vector(vector) => {
            entries.extend([
                ("algorithm", Word(vector.algorithm())),
                ("data_type", Word(vector.shape.element_type.name())),
                ("dim", Count(vector.shape.dimension as u64)),
                ("distance_metric", Word(vector.shape.metric.name())),
            ]);
            if vector.shape.is_approximate {
                entries.extend([
                    ("M", Count(vector.m.into())),
                    ("ef_construction", Count(vector.ef_construction.into())),
                    ("ef_runtime", Count(vector.ef_runtime.into())),
                ]);
            }
        }
    }
    Value::Flagged(entries, field.flag_names())
}

fn words(words: &[&'static str]) -> Value<'static> {
    Value::List(words.iter().map(|it| Value::Word(it)).collect())
}

fn texts(texts: &[Vec<u8>]) -> Value<'_> {
    Value::List(texts.iter().map(|it| Value::Text(it)).collect())
}

impl Value<'_> {
    fn write(&self, out: &mut Encoder<'_>) {
        match self {
            Value::Word(word) => out.simple(word),
            Value::Text(text) => out.bulk(text),
            Value::Count(count) => out.integer(i64::try_from(*count).unwrap_or(i64::MAX)),
            Value::Number(number) => out.double(*number),
            Value::List(values) => {
                out.array(values.len());
                values.iter().for_each(|it| it.write(out));
            }
            Value::Map(entries) => {
                out.map(entries.len());
                write_entries(entries, out);
            }
            Value::Flagged(entries, flags) if out.protocol() == Protocol::Resp2 => {
                out.array(2 * entries.len() + flags.len());
                write_entries(entries, out);
                flags.iter().for_each(|it| out.simple(it));
            }
            Value::Flagged(entries, flags) => {
                out.map(entries.len() + 1);
                write_entries(entries, out);
                write_entries(&[("flags", words(flags))], out);
            }
        }
    }
}

fn write_entries(entries: &[(&str, Value<'_>)], out: &mut Encoder<'_>) {
    for (name, value) in entries {
        out.simple(name);
        value.write(out);
    }
}
