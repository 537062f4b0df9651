//! The words of texts, the documents that fail, expiry, and the fields of a row.

use search::schema::Language;

use crate::common::{Fixture, Plain, Value};

fn keys(fixture: &Fixture, query: &str) -> String {
    let rows = fixture.hits(query, "DIALECT 2 LIMIT 0 100").unwrap().rows;
    let mut keys = Vec::from_iter(rows.iter().map(|it| it.key.escape_ascii().to_string()));
    keys.sort();
    keys.join(" ")
}

fn fields(fixture: &Fixture, query: &str, options: &str) -> String {
    let row = fixture.hits(query, options).unwrap().rows.remove(0);
    let pairs = row.fields.into_iter().map(|it| [it.0, it.1].join(&b'='));
    String::from_utf8_lossy(&Vec::from_iter(pairs).join(&b' ')).into()
}

#[test]
fn punctuation_and_line_ends_divide_words_unless_they_are_escaped() {
    let mut fixture = Fixture::new("SCHEMA t TEXT");
    let text = "a\\-b c_d one\ntwo 12.5 ÜBER g\\h be\u{7}ll back\\\\slash The end\\";
    fixture.put(Plain::hash("k", &[("t", text)]));
    for word in [
        "a\\-b",
        "c_d",
        "one",
        "two",
        "12",
        "über",
        "gh",
        "bell",
        "back\\\\slash",
        "end",
    ] {
        assert_eq!(keys(&fixture, word), "k", "{word}");
    }
    assert_eq!(keys(&fixture, "b | c | onetwo | slash | th*"), "");
    fixture.view();
    assert_eq!(fixture.index.figures().fields[0].term_count, 11);
}

#[test]
fn a_prefix_finds_all_of_its_many_terms() {
    let mut fixture = Fixture::new("SCHEMA t TEXT g TAG");
    for number in 0..1000 {
        let word = format!("w{number}");
        fixture.put(Plain::hash(&word, &[("t", &word), ("g", &word)]));
    }
    for query in ["w*", "@g:{w*}", "w'w*'", "%%%w1%%%"] {
        assert_eq!(
            fixture.hits(query, "DIALECT 2").unwrap().total,
            1000,
            "{query}"
        );
    }
}

#[test]
fn no_stemmer_panics_on_odd_words() {
    let alphabets = [
        "aeiouysngltd'äßéñõőøıâ",
        "аеиоуыяюйьнстлвшё",
        "الويةهمنتكبفـًأ",
        "அஇஉகஙசடணதநபமயரலவளறனாிுேை்",
    ];
    let names = "arabic danish dutch english finnish french german hungarian italian norwegian \
        portuguese romanian russian spanish swedish tamil turkish";
    let count = std::env::var("QUORATE_TEST_SEEDS").map_or(10, |it| it.parse().unwrap()) * 30;
    let mut state = 1_usize;
    let mut below = |count: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) % count
    };
    for language in names
        .split(' ')
        .map(|it| Language::named(it.as_bytes()).unwrap())
    {
        let mut text = String::new();
        for _ in 0..count {
            let mut letters = Vec::from_iter(alphabets[below(alphabets.len())].chars());
            letters.extend(['x', 'é', '€', '😀']);
            text.extend(
                (0..2 + below(8))
                    .map(|_| letters[below(letters.len())])
                    .chain([' ']),
            );
        }
        let mut fixture = Fixture::new(&format!("LANGUAGE {} SCHEMA t TEXT", language.name()));
        fixture.put(Plain::hash("k", &[("t", &text)]));
        assert_eq!(fixture.index.figures().document_count, 1);
    }
}

#[test]
fn a_failed_document_is_counted_until_it_is_mended() {
    let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    let hash = format!("SCHEMA t TEXT n NUMERIC p GEO v {vector}");
    let json = format!("ON JSON SCHEMA $.t TEXT $.n NUMERIC $.v {vector}");
    let nested = Value::Array(vec![Value::Array(vec![])]);
    let cases = [
        ("n", Value::text("1 "), "Invalid numeric value: '1 '"),
        ("n", Value::text("nan"), "Invalid numeric value: 'nan'"),
        ("p", Value::text("1"), "Invalid geo string"),
        (
            "p",
            Value::text("1,86"),
            "Invalid geo coordinates: 1.000000, 86.000000",
        ),
        (
            "v",
            Value::blob(&[1.0; 4]),
            "Could not add vector with blob size 16",
        ),
        ("v", Value::blob(&[1.0, f32::NAN]), "Invalid vector element"),
        ("$.t", Value::Number(1.0), "Invalid JSON type: Numeric type"),
        (
            "$.t",
            nested,
            "TEXT/TAG fields can only contain strings or nulls",
        ),
        ("$.n", Value::text("1"), "Invalid JSON type: String type"),
        (
            "$.v",
            Value::numbers(&[1.0; 4]),
            "Invalid vector length. Expected 2, got 4",
        ),
        (
            "$.v",
            Value::numbers(&[1.0, 1e60]),
            "Invalid vector element",
        ),
    ];
    for (name, value, error) in cases {
        let (mut fixture, good) = match name.starts_with('$') {
            true => (
                Fixture::new(&json),
                Plain::json("k", &[("$.t", Value::text("word"))]),
            ),
            false => (Fixture::new(&hash), Plain::hash("k", &[("t", "word")])),
        };
        fixture.put(good.clone());
        fixture.put(good.clone().with(name, value));
        let figures = fixture.index.figures();
        assert_eq!(
            (figures.document_count, figures.failure_count),
            (0, 1),
            "{error}"
        );
        let failure = figures.last_failure.unwrap();
        assert!(
            failure.key == b"k" && failure.error.starts_with(error),
            "{failure:?}"
        );
        assert_eq!(keys(&fixture, "word | -word"), "");
        fixture.put(good);
        assert_eq!(keys(&fixture, "word"), "k");
        assert_eq!(fixture.index.figures().last_failure, None);
    }
}

#[test]
fn fields_and_keys_expire_at_their_time() {
    let mut fixture = Fixture::new("SCHEMA t TEXT INDEXMISSING n NUMERIC");
    let mut plain = Plain::hash("k", &[("n", "wrong"), ("t", "word"), ("other", "1")]);
    (plain.fields[0].expiry_ms, plain.fields[1].expiry_ms) = (Some(10), Some(20));
    plain.expiry_ms = Some(30);
    fixture.put(plain);
    for (time_ms, found) in [
        (9, ["", ""]),
        (10, ["k", ""]),
        (19, ["k", ""]),
        (20, ["", "k"]),
        (30, ["", ""]),
    ] {
        fixture.advance_to(time_ms);
        assert_eq!(
            ["word", "ismissing(@t)"].map(|it| keys(&fixture, it)),
            found,
            "{time_ms}"
        );
    }
}

#[test]
fn a_row_of_a_hash_has_its_distance_its_sort_field_and_its_other_fields() {
    let mut fixture = Fixture::new(
        "SCHEMA title AS t TEXT n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC COSINE",
    );
    fixture.put(Plain::hash(
        "k",
        &[("title", "Word"), ("n", "1.50"), ("v", "00")],
    ));
    assert_eq!(fields(&fixture, "*", "SORTBY n"), "n=1.50 title=Word v=00");
    assert_eq!(
        fields(&fixture, "*", "SORTBY t"),
        "t=Word title=Word n=1.50 v=00"
    );
    assert_eq!(
        fields(&fixture, "*", "RETURN 6 t none n AS m v"),
        "t=Word m=1.50 v=00"
    );
    assert_eq!(fields(&fixture, "*", "NOCONTENT"), "");
    let nearest = fields(&fixture, "*=>[KNN 1 @v $v]", "PARAMS 2 v $H DIALECT 2");
    assert_eq!(nearest, "__v_score=0.0513167008758 title=Word n=1.50 v=00");
}

#[test]
fn a_json_path_gives_its_first_value_or_with_dialect_3_all() {
    let mut fixture = Fixture::new("ON JSON SCHEMA $.t AS t TEXT");
    let members = [
        ("$.t", Value::text("one")),
        ("$.t", Value::text("two")),
        ("$.a", Value::numbers(&[1.5, 2.0])),
        ("$.b", Value::Boolean(true)),
        ("$.n", Value::Number(0.123_456_789_012_345)),
        ("$.z", Value::Null),
    ];
    fixture.put(Plain::json("k", &members));
    let chosen = |dialect| {
        fields(
            &fixture,
            "two",
            &format!("RETURN 6 t $.a $.b $.n $.z $.none DIALECT {dialect}"),
        )
    };
    assert_eq!(chosen(2), "t=one $.a=[1.5,2] $.b=1 $.n=0.123456789012345");
    assert_eq!(
        chosen(3),
        r#"t=["one","two"] $.a=[[1.5,2]] $.b=[true] $.n=[0.123456789012345] $.z=[null]"#
    );
    assert!(fields(&fixture, "*", "DIALECT 2").starts_with(r#"$={"t":"one""#));
    assert!(fields(&fixture, "*", "DIALECT 3").starts_with(r#"$=[{"t":"one""#));
}

#[test]
fn filter_and_geofilter_narrow_a_query() {
    let mut fixture = Fixture::new("SCHEMA n NUMERIC p GEO");
    for (key, n, p) in [
        ("palermo", "1", "13.361389,38.115556"),
        ("catania", "2", "15.087269,37.502669"),
    ] {
        fixture.put(Plain::hash(key, &[("n", n), ("p", p)]));
    }
    // Redis measures 166,274.15 m between the two.
    for (options, total) in [
        ("GEOFILTER p 13.361389 38.115556 166273 m", 1),
        ("GEOFILTER p 13.361389 38.115556 166275 m", 2),
        ("GEOFILTER p 13.361389 38.115556 166275 m FILTER n (1 2", 1),
    ] {
        assert_eq!(
            fixture.hits("*", options).unwrap().total,
            total,
            "{options}"
        );
    }
}

#[test]
fn greek_words_have_stems_only_in_greek() {
    let found = |fixture: &Fixture, query: &str, options: &str| {
        fixture.hits(query, options).unwrap().total == 1
    };
    let text = ("t", "Οι άνθρωποι αντίθετε running");
    for (options, is_default) in [("LANGUAGE Greek", true), ("LANGUAGE_FIELD l", false)] {
        let mut fixture = Fixture::new(&format!("{options} SCHEMA t TEXT"));
        fixture.put(Plain::hash("k", &[("l", "greek"), text]));
        assert_eq!(found(&fixture, "ΑΝΘΡΏΠΩΝ", ""), is_default);
        assert!(found(
            &fixture,
            "ανθρώπων αντίθετε",
            "LANGUAGE greek SLOP 0"
        ));
        assert!(found(&fixture, "άνθρωποι running", "LANGUAGE english"));
        assert!(!found(&fixture, "ανθρώπων", "LANGUAGE english"));
        assert!(!found(&fixture, "ανθρώπων", "LANGUAGE greek VERBATIM"));
        assert!(!found(&fixture, "runs", "LANGUAGE english"));
    }
    let mut english = Fixture::new("SCHEMA t TEXT");
    english.put(Plain::hash("k", &[text]));
    assert!(!found(&english, "ανθρώπων", "LANGUAGE greek"));
    assert!(!found(&english, "runs", "LANGUAGE greek"));
}

#[test]
fn the_greek_stemmer_takes_any_chain_of_its_endings() {
    let parts = "αν τιθ ετε ανε ικα αγαμε ουσα ιζα ματα ε θ ς ά ΐ x €";
    let parts = Vec::from_iter(parts.split(' '));
    let mut text = String::new();
    for number in 0..parts.len().pow(3) {
        let part = |place| parts[number / parts.len().pow(place) % parts.len()];
        text.extend([part(0), part(1), part(2), " "]);
    }
    let mut fixture = Fixture::new("LANGUAGE greek SCHEMA t TEXT");
    fixture.put(Plain::hash("k", &[("t", &text)]));
    assert_eq!(keys(&fixture, "αντιθετε"), "k");
}

#[test]
fn a_row_omits_the_fields_of_the_language_and_the_score() {
    let mut fixture = Fixture::new("LANGUAGE_FIELD l SCORE_FIELD s SCHEMA t TEXT");
    fixture.put(Plain::hash("k", &[("l", "german"), ("s", "1"), ("t", "x")]));
    assert_eq!(fields(&fixture, "*", "DIALECT 2"), "t=x");
    assert_eq!(fields(&fixture, "*", "RETURN 4 l s AS score"), "score=1");
}

#[test]
fn the_distance_and_the_sorted_field_come_first_in_a_row() {
    let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let mut fixture = Fixture::new(&format!("SCHEMA t TEXT n NUMERIC v {vector}"));
    fixture.put(Plain::hash("k", &[("t", "x"), ("n", "1"), ("v", "aaaa")]));
    let options = "PARAMS 2 v aaaa SORTBY n RETURN 3 t n d";
    assert_eq!(
        fields(&fixture, "*=>[KNN 1 @v $v AS d]", options),
        "d=0 n=1 t=x"
    );
}
