use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;
use crate::Error;

/// Splits at blanks. `''` is the empty argument.
pub(crate) fn words(line: &str) -> Vec<&[u8]> {
    let words = line
        .split_whitespace()
        .map(|it| if it == "''" { "" } else { it });
    words.map(str::as_bytes).collect()
}

pub(crate) fn define(line: &str) -> Result<Definition, Error> {
    Definition::parse(&words(line), is_path)
}

pub(crate) fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(43),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

fn is_path(text: &[u8]) -> bool {
    !text.ends_with(b"[")
}

fn printed(definition: &Definition) -> String {
    String::from_utf8(definition.to_args().join(&b' ')).unwrap()
}

fn assert_round_trip(definition: &Definition) {
    let args = definition.to_args();
    let again = Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice)), is_path);
    assert_eq!(again.as_ref(), Ok(definition));
}

#[test]
fn greek_outlasts_a_record_and_an_alteration() {
    let greek = define("i LANGUAGE GREEK SCHEMA n NUMERIC").unwrap();
    assert_ne!(greek, define("i SCHEMA n NUMERIC").unwrap());
    let altered = greek.alter(&words("SCHEMA ADD t TEXT"), is_path).unwrap();
    assert!(printed(&altered).ends_with("LANGUAGE greek SCHEMA n NUMERIC t TEXT"));
    assert!(altered.extends(&greek));
    let replaced = define("i LANGUAGE greek LANGUAGE german SCHEMA t TEXT").unwrap();
    assert_eq!(replaced.language, Language::German);
}

#[test]
fn definitions_have_one_form() {
    let vector = "TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    let fields = [
        ("a tag", "a TAG SEPARATOR ,"),
        (
            "a AS b Tag IndexEmpty separator | withsuffixtrie",
            "a AS b TAG SEPARATOR | WITHSUFFIXTRIE INDEXEMPTY",
        ),
        (
            "a TAG CASESENSITIVE SORTABLE",
            "a TAG SEPARATOR , CASESENSITIVE SORTABLE UNF",
        ),
        (
            "a TEXT INDEXMISSING NOSTEM WEIGHT 0.50 SORTABLE",
            "a TEXT WEIGHT 0.5 NOSTEM INDEXMISSING SORTABLE",
        ),
        ("a TEXT WEIGHT 1.0 SORTABLE UNF", "a TEXT SORTABLE UNF"),
        (
            "a NUMERIC NOINDEX SORTABLE b GEO",
            "a NUMERIC SORTABLE UNF NOINDEX b GEO",
        ),
        ("a AS b GEO a AS c GEO", "a AS b GEO a AS c GEO"),
        ("a TEXT SORTABLE text TEXT", "a TEXT SORTABLE text TEXT"),
        (
            "a TEXT SORTABLE weight NUMERIC",
            "a TEXT SORTABLE weight AS weight NUMERIC",
        ),
        (
            "v VECTOR flat 10 dim 2 INITIAL_CAP 0 type float32 BLOCK_SIZE 9 distance_metric l2 INDEXMISSING",
            &format!("v VECTOR FLAT 6 {vector} INDEXMISSING"),
        ),
        (
            &format!("v VECTOR HNSW 10 {vector} EF_RUNTIME 50 M 4"),
            &format!(
                "v VECTOR HNSW 14 {vector} M 4 EF_CONSTRUCTION 200 EF_RUNTIME 50 EPSILON 0.01"
            ),
        ),
    ];
    for (given, expected) in fields {
        let definition = define(&format!("i PREFIX 1 p SCHEMA {given}")).unwrap();
        assert_eq!(
            printed(&definition),
            format!("i ON HASH PREFIX 1 p SCHEMA {expected}")
        );
    }
    let options = [
        (
            "PREFIX 0 SCORE 1.0 LANGUAGE English ASYNC",
            "ON HASH PREFIX 1  SCHEMA $.a TAG SEPARATOR , SORTABLE",
        ),
        (
            "on json PREFIX 2 b a STOPWORDS 0",
            "ON JSON PREFIX 2 b a STOPWORDS 0 SCHEMA $.a TAG SORTABLE UNF",
        ),
        (
            "MAXTEXTFIELDS NOOFFSETS NOFIELDS NOFREQS SCORE_FIELD s LANGUAGE_FIELD l SCORE .5 LANGUAGE German STOPWORDS 3 Z a z PREFIX 1 SCHEMA",
            "ON HASH PREFIX 1 SCHEMA STOPWORDS 2 a z LANGUAGE german SCORE 0.5 LANGUAGE_FIELD l SCORE_FIELD s \
             NOFREQS NOFIELDS NOOFFSETS NOHL MAXTEXTFIELDS SCHEMA $.a TAG SEPARATOR , SORTABLE",
        ),
    ];
    for (given, expected) in options {
        let definition = define(&format!("i {given} SCHEMA $.a TAG SORTABLE")).unwrap();
        assert_eq!(printed(&definition), format!("i {expected}"));
    }
}

#[test]
fn malformed_definitions_are_refused() {
    let table = "
        NOHL                                   → No schema found
        SCHEMA                                 → Fields arguments are missing
        ON x SCHEMA a TAG                      → Invalid rule type: x
        FOO SCHEMA a TAG                       → Unknown argument `FOO`
        PREFIX x SCHEMA a TAG                  → Bad arguments for PREFIX: Could not convert
        PREFIX 9999999999999 SCHEMA a TAG      → Bad arguments for PREFIX: Expected an argument
        SCORE 2 SCHEMA a TAG                   → Invalid score
        LANGUAGE x SCHEMA a TAG                → Invalid language
        ON JSON SCHEMA $[ TAG                  → Invalid JSONPath '$['
        ON JSON SCORE_FIELD $[ SCHEMA a TAG    → Invalid JSONPath '$['
        SCHEMA a FOO                           → Invalid field type for field `a`
        SCHEMA a AS                            → AS requires an argument
        SCHEMA a TAG b AS a TEXT               → Duplicate field in schema - a
        SCHEMA a TAG SEPARATOR ab              → Tag separator must be a single character. Got `ab`
        SCHEMA a TEXT WEIGHT inf               → Bad arguments for weight
        SCHEMA a TEXT SORTABLE NOSTEM          → Field `NOSTEM` does not have a type
        SCHEMA a NUMERIC INDEXEMPTY            → Field `INDEXEMPTY` does not have a type
        SCHEMA a GEO INDEXMISSING NOINDEX      → both `NOINDEX` and `INDEXMISSING`
        SCHEMA v VECTOR FOO 0                  → Bad arguments for vector similarity algorithm
        SCHEMA v VECTOR FLAT 1 DIM             → got 1 but expected even number
        SCHEMA v VECTOR FLAT 2 DIM 2           → cannot create FLAT index without specifying TYPE
        SCHEMA v VECTOR FLAT 2 DIM 0           → FLAT index dim: Value is outside
        SCHEMA v VECTOR HNSW 2 DIM 32769       → HNSW index dim: Value is outside
        SCHEMA v VECTOR FLAT 2 TYPE x          → FLAT index type: Unknown argument
        SCHEMA v VECTOR FLAT 2 M 3             → Bad arguments for algorithm FLAT: M
        FILTER @a==1 SCHEMA a TAG              → does not support FILTER
        PAYLOAD_FIELD p SCHEMA a TAG           → does not support PAYLOAD_FIELD
        skipinitialscan SCHEMA a TAG           → does not support SKIPINITIALSCAN
        TEMPORARY 5 SCHEMA a TAG               → does not support TEMPORARY
        LANGUAGE Chinese SCHEMA a TAG          → does not support the language chinese
        SCHEMA a TEXT PHONETIC dm:en           → does not support PHONETIC
        SCHEMA a GEOSHAPE                      → does not support GEOSHAPE
        SCHEMA v VECTOR SVS-VAMANA 0           → does not support SVS-VAMANA";
    for (given, expected) in table.lines().filter_map(|it| it.split_once(" → ")) {
        let error = define(&format!("i {given}")).expect_err(given).to_string();
        assert!(error.contains(expected), "{given}: {error}");
    }
}

#[test]
fn the_number_of_fields_is_limited() {
    for (kind, max) in [("TEXT", 128), ("GEO", 1_024)] {
        let fields = String::from_iter((0..max).map(|it| format!(" f{it} {kind}")));
        let full = define(&format!("i SCHEMA{fields}")).unwrap();
        let error = full
            .alter(&words(&format!("SCHEMA ADD more {kind}")), is_path)
            .unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("Schema is limited to {max} "))
        );
    }
}

#[test]
fn alter_appends_fields() {
    let old = define("i ON JSON SCHEMA a TEXT").unwrap();
    let alter = |line| {
        old.alter(&words(line), is_path)
            .map_err(|it| it.to_string())
    };
    assert_eq!(
        alter("schema add b TAG c TEXT").ok(),
        define("i ON JSON SCHEMA a TEXT b TAG c TEXT").ok()
    );
    assert_eq!(
        alter("SCHEMA ADD a TAG").unwrap_err(),
        "Duplicate field in schema - a"
    );
    assert_eq!(
        alter("SCHEMA DROP a").unwrap_err(),
        "Unknown action passed to ALTER SCHEMA"
    );
    assert_eq!(
        alter("ADD b TAG").unwrap_err(),
        "ALTER must be followed by SCHEMA"
    );
    assert_eq!(
        alter("SCHEMA ADD $[ TAG").unwrap_err(),
        "Invalid JSONPath '$['"
    );
}

#[test]
fn an_added_field_may_have_the_name_of_an_option() {
    let old = define("i SCHEMA a TEXT").unwrap();
    let altered = old
        .alter(&words("SCHEMA ADD weight NUMERIC"), is_path)
        .unwrap();
    assert_eq!(altered.position(b"weight"), Some(1));
    assert_round_trip(&altered);
    // No arguments can state this one, so a node could not load it.
    let error = old
        .alter(&words("SCHEMA ADD weight AS as NUMERIC"), is_path)
        .unwrap_err();
    assert!(error.to_string().contains("reads as an option"));
}

#[test]
fn stop_words_replace_the_default_ones() {
    let (default, own) = (
        define("i SCHEMA a TEXT").unwrap(),
        define("i STOPWORDS 2 Z y SCHEMA a TEXT").unwrap(),
    );
    assert!(
        STOP_WORDS
            .iter()
            .all(|it| default.is_stop_word(it.as_bytes()) && !own.is_stop_word(it.as_bytes()))
    );
    assert!(own.is_stop_word(b"z") && own.is_stop_word(b"y") && !default.is_stop_word(b"z"));
}

fn pieces(list: &'static str, count_max: usize) -> impl Strategy<Value = String> {
    prop::collection::vec(select(Vec::from_iter(list.split('/'))), 0..=count_max)
        .prop_map(|it| it.join(" "))
}

fn field() -> impl Strategy<Value = String> {
    let names = || {
        select(
            &[
                "a", "b", "c", "$.d", "''", "é", "weight", "SORTABLE", "unf", "text", "SCHEMA",
            ][..],
        )
    };
    let kind = prop_oneof![
        pieces(
            "NOSTEM/WEIGHT 1e-7/WEIGHT 0.1/WEIGHT 1e300/INDEXEMPTY/WITHSUFFIXTRIE",
            3
        )
        .prop_map(|it| format!("TEXT {it}")),
        pieces("CASESENSITIVE/SEPARATOR ;/INDEXEMPTY/WITHSUFFIXTRIE", 3)
            .prop_map(|it| format!("TAG {it}")),
        select(&["NUMERIC", "GEO"][..]).prop_map(String::from),
    ];
    let scalar = (
        kind,
        select(&["", "INDEXMISSING", "NOINDEX"][..]),
        pieces("SORTABLE/SORTABLE UNF", 1),
    );
    let vector = pieces(
        "M 3/EPSILON 0.3/EF_RUNTIME 7/EF_CONSTRUCTION 9/TYPE BFLOAT16/DIM 768",
        3,
    )
    .prop_map(|it| {
        format!(
            "VECTOR HNSW {} TYPE INT8 DIM 3 DISTANCE_METRIC IP {it}",
            6 + words(&it).len()
        )
    });
    let rest = prop_oneof![4 => scalar.prop_map(|(a, b, c)| format!("{a} {b} {c}")), 1 => vector];
    (names(), prop::option::of(names()), rest).prop_map(|(path, name, rest)| match name {
        Some(name) => format!("{path} AS {name} {rest}"),
        None => format!("{path} {rest}"),
    })
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn definitions_survive_their_arguments(
        options in pieces("ON JSON/PREFIX 2 '' x/STOPWORDS 2 B a/SCORE 0.3/LANGUAGE tamil/LANGUAGE_FIELD l/SCORE_FIELD SCHEMA/NOOFFSETS/NOHL/NOFREQS", 4),
        first in field(),
        added in prop::collection::vec(field(), 0..4),
    ) {
        let mut definition = define(&format!("i {options} SCHEMA {first}")).unwrap();
        assert_round_trip(&definition);
        for field in added {
            match definition.alter(&words(&format!("SCHEMA ADD {field}")), is_path) {
                Ok(altered) => definition = altered,
                Err(error) => prop_assert!(error.to_string().starts_with("Duplicate field"), "{error}"),
            }
            assert_round_trip(&definition);
        }
    }

    #[test]
    fn no_arguments_cause_a_panic(
        options in pieces("ON/PREFIX/STOPWORDS/SCORE/LANGUAGE/INDEXALL/1/-1/nan/''", 1),
        fields in pieces("a/a TEXT/b TAG/v VECTOR HNSW/AS/GEO/SORTABLE/UNF/WEIGHT/SEPARATOR/DIM/0/2/-1/99999999999999999999/''", 6),
    ) {
        if let Ok(definition) = define(&format!("i {options} SCHEMA {fields}")) {
            assert_round_trip(&definition);
        }
    }
}
