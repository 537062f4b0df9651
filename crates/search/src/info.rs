//! The reply of FT.INFO.
//!
//! node-redis 4 reads the entries up to `stopwords_list` by their position. So the reply also has
//! RediSearch's figures for structures that an index here lacks, and they are 0.

use resp::{Encoder, Protocol};

use crate::index::FieldFigures;
use crate::schema::{Field, FieldKind, Language};
use crate::{Definition, Figures};

const COLLECTOR: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

/// Cursors belong to a node, and not to an index.
const CURSORS: [&str; 4] = [
    "global_idle",
    "global_total",
    "index_capacity",
    "index_total",
];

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
    let mut entries = vec![
        ("index_name", Text(&definition.name)),
        ("index_options", words(&definition.flags.names())),
        ("index_definition", Map(rule(definition))),
        (
            "attributes",
            List(definition.fields.iter().map(attribute).collect()),
        ),
    ];
    entries.extend(sizes(definition, figures));
    entries.extend([
        ("hash_indexing_failures", Count(figures.failure_count)),
        ("indexing", Count(built.is_some().into())),
        // Clients wait for 1, so only a finished build reports it.
        (
            "percent_indexed",
            Number(built.map_or(1.0, |it| it.min(0.99))),
        ),
        ("gc_stats", zeros(&COLLECTOR)),
        ("cursor_stats", zeros(&CURSORS)),
    ]);
    entries.extend(
        definition
            .stop_words
            .as_ref()
            .map(|it| ("stopwords_list", texts(it))),
    );
    let fields = definition.fields.iter().zip(&figures.fields);
    entries.extend([
        ("total_index_memory_sz_mb", megabytes(figures.bytes)),
        ("Index Errors", Map(failures(figures))),
        ("field statistics", List(fields.map(statistics).collect())),
    ]);
    Map(entries).write(out);
}

fn sizes(definition: &Definition, figures: &Figures) -> [(&'static str, Value<'static>); 15] {
    use Value::{Count, Number};
    let sum = |figure: fn(&FieldKind, &FieldFigures) -> u64| {
        let fields = definition.fields.iter().zip(&figures.fields);
        fields.fold(0, |sum: u64, (field, it)| {
            sum.saturating_add(figure(&field.kind, it))
        })
    };
    let term_count = sum(|kind, it| u64::from(matches!(kind, FieldKind::Text(_))) * it.term_count);
    let vector_bytes = sum(|kind, it| u64::from(matches!(kind, FieldKind::Vector(_))) * it.bytes);
    let (record_count, field_bytes) = (sum(|_, it| it.record_count), sum(|_, it| it.bytes));
    let mean = |sum: u64, count: u64| {
        Number(if count == 0 {
            0.0
        } else {
            sum as f64 / count as f64
        })
    };
    [
        ("num_docs", Count(figures.document_count)),
        ("max_doc_id", Count(figures.document_count)),
        ("num_terms", Count(term_count)),
        ("num_records", Count(record_count)),
        ("inverted_sz_mb", megabytes(field_bytes - vector_bytes)),
        ("vector_index_sz_mb", megabytes(vector_bytes)),
        ("total_inverted_index_blocks", Count(0)),
        ("offset_vectors_sz_mb", Number(0.0)),
        (
            "doc_table_size_mb",
            megabytes(figures.bytes.saturating_sub(field_bytes)),
        ),
        ("sortable_values_size_mb", Number(0.0)),
        ("key_table_size_mb", Number(0.0)),
        (
            "records_per_doc_avg",
            mean(record_count, figures.document_count),
        ),
        ("bytes_per_record_avg", mean(field_bytes, record_count)),
        ("offsets_per_term_avg", Number(0.0)),
        ("offset_bits_per_record_avg", Number(0.0)),
    ]
}

fn failures(figures: &Figures) -> Entries<'_> {
    let (error, key) = match &figures.last_failure {
        Some(failure) => (failure.error.as_bytes(), &failure.key[..]),
        None => (&b"N/A"[..], &b"N/A"[..]),
    };
    vec![
        ("indexing failures", Value::Count(figures.failure_count)),
        ("last indexing error", Value::Text(error)),
        ("last indexing error key", Value::Text(key)),
    ]
}

fn statistics<'a>((field, figures): (&'a Field, &'a FieldFigures)) -> Value<'a> {
    let mut entries = vec![
        ("identifier", Value::Text(field.path.text())),
        ("attribute", Value::Text(&field.name)),
        ("num_records", Value::Count(figures.record_count)),
        ("memory", Value::Count(figures.bytes)),
    ];
    if !figures.method.is_empty() {
        entries.push(("method", Value::Text(figures.method.as_bytes())));
    }
    Value::Map(entries)
}

fn rule(definition: &Definition) -> Entries<'_> {
    let Definition {
        language_field,
        score_field,
        ..
    } = definition;
    let language = definition.language;
    let entries = [
        ("key_type", Some(Value::Word(definition.source.name()))),
        ("prefixes", Some(texts(&definition.prefixes))),
        (
            "default_language",
            (language != Language::default()).then(|| Value::Word(language.name())),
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

fn megabytes(bytes: u64) -> Value<'static> {
    Value::Number(bytes as f64 / f64::from(1 << 20))
}

fn zeros(names: &[&'static str]) -> Value<'static> {
    Value::Map(names.iter().map(|it| (*it, Value::Count(0))).collect())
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

#[cfg(test)]
mod tests {
    use resp::{ReplyParser, Value as Reply};

    use super::*;
    use crate::index::Failure;
    use crate::schema::tests::define;

    /// Returns the reply's entries, each as its name and its value.
    fn info(line: &str, figures: &Figures, built: Option<f64>, protocol: Protocol) -> Vec<String> {
        let mut bytes = Vec::new();
        write_info(
            &define(line).unwrap(),
            figures,
            built,
            &mut Encoder::new(&mut bytes, protocol),
        );
        let (reply, length) = ReplyParser::new().parse(&bytes).unwrap().unwrap();
        assert_eq!(length, bytes.len());
        items(&reply).chunks(2).map(|it| it.join(" ")).collect()
    }

    fn items(reply: &Reply) -> Vec<String> {
        let print = |item: &Reply| match item {
            Reply::Simple(text) | Reply::Bulk(text) => String::from_utf8_lossy(text).into(),
            Reply::Integer(number) => number.to_string(),
            Reply::Double(number) => number.to_string(),
            Reply::Map(_) => format!("{{{}}}", items(item).join(" ")),
            _ => format!("[{}]", items(item).join(" ")),
        };
        match reply {
            Reply::Array(items) => items.iter().map(print).collect(),
            Reply::Map(pairs) => pairs
                .iter()
                .flat_map(|it| [print(&it.0), print(&it.1)])
                .collect(),
            _ => panic!("{reply:?}"),
        }
    }

    #[test]
    fn the_definition_has_the_shape_of_redisearch() {
        let line = "i ON JSON PREFIX 2 a b LANGUAGE german SCORE 0.5 NOOFFSETS STOPWORDS 1 x SCHEMA $.t AS t TEXT WEIGHT 2 \
                    NOSTEM SORTABLE g TAG SEPARATOR ; v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 INDEXMISSING";
        let vector = "identifier v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 2 distance_metric L2 \
                      M 16 ef_construction 200 ef_runtime 10";
        let (text, tag) = (
            "identifier $.t attribute t type TEXT WEIGHT 2",
            "identifier g attribute g type TAG SEPARATOR ;",
        );
        let rule = "key_type JSON prefixes [a b] default_language german default_score 0.5";
        let [old, new] =
            [Protocol::Resp2, Protocol::Resp3].map(|it| info(line, &Figures::default(), None, it));
        assert_eq!(old[..2], ["index_name i", "index_options [NOOFFSETS NOHL]"]);
        assert_eq!(old[2], format!("index_definition [{rule}]"));
        assert_eq!(new[2], format!("index_definition {{{rule}}}"));
        assert_eq!(
            old[3],
            format!("attributes [[{text} SORTABLE UNF NOSTEM] [{tag}] [{vector} INDEXMISSING]]")
        );
        assert_eq!(
            new[3],
            format!(
                "attributes [{{{text} flags [SORTABLE UNF NOSTEM]}} {{{tag} flags []}} {{{vector} flags [INDEXMISSING]}}]"
            )
        );
        assert_eq!(old[24], "stopwords_list [x]");
    }

    #[test]
    fn figures_and_progress_keep_their_positions() {
        let line = "i SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
        let field = |term_count, bytes, method: &str| FieldFigures {
            term_count,
            record_count: 4,
            bytes,
            method: method.into(),
        };
        let figures = Figures {
            document_count: 4,
            failure_count: 1,
            last_failure: Some(Failure {
                version: 1,
                key: b"k".to_vec(),
                error: "bad".into(),
            }),
            bytes: 7 << 20,
            fields: vec![field(3, 1 << 20, ""), field(0, 2 << 20, "exact")],
        };
        let done = info(line, &figures, None, Protocol::Resp2);
        let sizes = "num_docs 4, max_doc_id 4, num_terms 3, num_records 8, inverted_sz_mb 1, vector_index_sz_mb 2";
        assert_eq!(done[4..10].join(", "), sizes);
        assert_eq!(
            done[19..22],
            [
                "hash_indexing_failures 1",
                "indexing 0",
                "percent_indexed 1"
            ]
        );
        assert_eq!(
            done[25],
            "Index Errors [indexing failures 1 last indexing error bad last indexing error key k]"
        );
        assert!(
            done[26]
                .ends_with("[identifier v attribute v num_records 4 memory 2097152 method exact]]")
        );
        for (built, expected) in [
            (0.25, "percent_indexed 0.25"),
            (1.0, "percent_indexed 0.99"),
        ] {
            assert_eq!(
                info(line, &figures, Some(built), Protocol::Resp2)[20..22],
                ["indexing 1", expected]
            );
        }
    }
}
